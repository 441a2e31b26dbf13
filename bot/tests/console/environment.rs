//! A console for tests, with a cluster that never responds. The tests write the plans of requests
//! themselves.

use crate::{
    browser::Browser,
    environment::{app, ledger},
};
use app::App;
use app::chat::outbox;
use axum::Router;
use jiff::Timestamp;
use ledger::*;
use model::*;
use std::{net::TcpListener, sync::Arc};
use web::console;

pub const HOSTILE: &str = "\"><img src=x onerror=alert(1)><script>alert(2)</script>\u{202e}gpj.exe";

const POLICY: &str = r#"
person = [
    { name = "ann", identities = ["console:ann"], groups = ["oncall"] },
    { name = "bob", identities = ["console:bob"], groups = ["sre"] },
]
rule = [
    { name = "only sre handles incidents", action = ["take", "silence"], decide = "refuse",
      when = '"oncall" in actor.groups' },
    { name = "one of sre", action = "*", decide = "approve", votes = 1, from = ["sre"], within = "30m" },
]
"#;

const CONFIG: &str = r#"
[[cluster]]
name = "prod-eu"
server = "http://SILENT"
labels = { production = "true" }
[[room]]
id = "console:ops"
[console]
person = [
    { person = "ann", token_env = "ANN" },
    { person = "bob", token_env = "BOB" },
    { person = "eve", token_env = "EVE" },
]
"#;

/// The console's pages, and the worker that delivers cards. Both run until this value is dropped.
pub struct Console {
    pub app: App,
    pub router: Router,
    _silent: TcpListener,
}

impl Drop for Console {
    fn drop(&mut self) {
        self.app.stop.cancel();
    }
}

impl Console {
    pub async fn new(name: &str) -> Console {
        Console::with(name, str::to_string).await
    }

    /// Creates a console with an edited configuration.
    pub async fn with(name: &str, edit: impl FnOnce(&str) -> String) -> Console {
        // Accept connections but never respond.
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let config = edit(CONFIG).replace("SILENT", &silent.local_addr().unwrap().to_string());
        let app = app(ledger(name).await, &config, POLICY);
        tokio::spawn(outbox::work(
            app.clone(),
            Arc::new(app::chat::platform::ConsoleRooms(app.ledger.clone())),
        ));
        Console { router: console::router().with_state(app.clone()), app, _silent: silent }
    }

    pub fn signed_out(&self) -> Browser {
        Browser::new(self.router.clone())
    }

    pub async fn sign_in(&self, person: &str) -> Browser {
        Browser::sign_in(self.router.clone(), person).await
    }

    /// Stores a request by ann that needs an approval from the group sre. Its plan contains hostile
    /// texts.
    pub async fn request(&self, why: &str) -> Request {
        let plan = Plan {
            diff: format!("-old\n+{HOSTILE}\n"),
            effects: vec![MaskedEffect {
                object: Some(examples::object("checkout")),
                new: serde_json::json!({HOSTILE: 6}),
                ..MaskedEffect::default()
            }],
            blast: BlastRadius { notes: vec![model::Note::Worded(HOSTILE.into())], ..BlastRadius::default() },
            ..examples::plan("checkout")
        };
        let line = format!("scale deploy/checkout 6 --why \"{why}\"");
        let ask = Ask { line, why: Some(why.into()), ..examples::ask("checkout") };
        // Use a long expiry, so that Petrel sends no message about it during the test.
        let quorum = Quorum { within_s: 3_600, ..examples::quorum(1) };
        let (shown, decision) =
            (examples::masked_plan(&plan), Decision::Needs { rule: "prod".into(), quorum });
        let request = Request::new(RequestId::new(), ask, shown, decision, "test".into(), Timestamp::now());
        self.app.ledger.requests().submit(&request, &plan, &[], &RequestOrigin::Other).await.unwrap();
        request
    }
}
