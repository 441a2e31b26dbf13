//! Tests which buttons of changes a person gets.

use crate::browser::Browser;
use crate::environment::{actor, app, ledger};
use app::cards::{Button, Card, Tone};
use app::commands::suggest::nearest::without_refused;

const POLICY: &str = r#"
person = [
    { name = "ann", identities = ["console:ann"], groups = ["dev"] },
    { name = "bob", identities = ["console:bob"], groups = ["sre"] },
]
rule = [{ name = "sre restarts", action = "restart", when = '"sre" in actor.groups', decide = "allow" }]
"#;

#[tokio::test]
async fn nobody_is_offered_a_change_that_the_policy_refuses_them() {
    let config = "[[cluster]]\nname = \"prod\"\nserver = \"http://127.0.0.1:9\"\n";
    let app = app(ledger("refused_buttons").await, config, POLICY);
    let button = |name: &str| Button::command(name, name, format!("{name} deploy/web -n shop -c prod"));
    let card = Card { buttons: vec![button("restart"), button("logs")], ..Card::titled(Tone::Bad, "Sick") };
    for (name, expected) in [("ann", vec!["logs"]), ("bob", vec!["restart", "logs"])] {
        let who = app.gate.who(&actor(name)).await.unwrap().unwrap();
        let shown = without_refused(&app, &actor(name), &who, card.clone(), app.now());
        assert_eq!(Vec::from_iter(shown.buttons.iter().map(|button| button.id.as_str())), expected);
    }
}

#[tokio::test]
async fn a_page_offers_a_form_only_where_the_policy_could_allow_it() {
    let policy = r#"
person = [
    { name = "ann", identities = ["console:ann"], groups = ["dev"] },
    { name = "bob", identities = ["console:bob"], groups = ["sre"] },
]
rule = [
    { name = "rules", action = "drill", when = 'healing_rule != "" || actor.kind == "alert"', decide = "allow" },
    { name = "sre", action = "drill", when = '"sre" in actor.groups && !cluster.production', decide = "allow" },
    { name = "no silence", action = "silence", when = '"dev" in actor.groups', decide = "refuse" },
]
"#;
    let config = r#"
[[cluster]]
name = "prod"
server = "http://127.0.0.1:9"
[[room]]
id = "console:ops"
[console]
person = [{ person = "ann", token_env = "ann" }, { person = "bob", token_env = "bob" }]
"#;
    let app = app(ledger("refused_forms").await, config, policy);
    for (name, is_offered) in [("ann", false), ("bob", true)] {
        let browser = Browser::sign_in(bot::serve::router(app.clone()), name).await;
        for (path, form) in [("/drills", "/commands/drill"), ("/calendar", "/commands/maintenance")] {
            let page = browser.get(path).await.text;
            assert_eq!(page.contains(&format!("href=\"{form}\"")), is_offered, "{name}: {page}");
        }
    }
}
