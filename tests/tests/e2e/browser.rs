//! Tests the console in headless Chromium, through WebDriver.

use fantoccini::{Client, ClientBuilder, Locator, elements::Element, key::Key};
use serde_json::{Value, json};
use std::{path::PathBuf, process::Stdio};
use tests::{
    console::Console,
    environment::{Environment, token},
    http, wait,
};
use tokio::process::{Child, Command};

/// The window of a browser.
struct Screen {
    width: u32,
    height: u32,
    is_dark: bool,
}

const DESKTOP: Screen = Screen { width: 1280, height: 900, is_dark: false };
const DARK_PHONE: Screen = Screen { width: 390, height: 844, is_dark: true };

struct Browser {
    client: Client,
    driver_url: String,
    _driver: Child,
    _profile: tempfile::TempDir,
}

impl Browser {
    /// Starts a browser. Returns `None` if Chromium is not installed, which skips the test.
    async fn start(Screen { width, height, is_dark }: Screen) -> Option<Browser> {
        let port = practice::free_port().expect("a port");
        let driver = Command::new("chromedriver")
            .arg(format!("--port={port}"))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn();
        let Ok(driver) = driver else {
            println!("skipped: no chromedriver here (./dev test installs it)");
            return None;
        };
        let profile = tempfile::tempdir().expect("a folder");
        let args = "--headless=new --no-sandbox --disable-gpu --disable-quic --no-first-run --disable-sync \
            --disable-background-networking --disable-component-update --hide-scrollbars";
        let mut args: Vec<String> = args.split(' ').map(String::from).collect();
        args.push(format!("--window-size={width},{height}"));
        args.push(format!("--user-data-dir={}", profile.path().display()));
        if is_dark {
            args.push("--blink-settings=preferredColorScheme=0".into());
        }
        let capabilities =
            json!({"goog:chromeOptions": {"args": args}}).as_object().expect("an object").clone();
        let address = format!("http://127.0.0.1:{port}");
        let client = wait::until("the browser", || async {
            ClientBuilder::new(hyper_util::client::legacy::connect::HttpConnector::new())
                .capabilities(capabilities.clone())
                .connect(&address)
                .await
                .ok()
        })
        .await;
        Some(Browser { client, driver_url: address, _driver: driver, _profile: profile })
    }

    /// Sends a WebDriver command that fantoccini does not support.
    async fn send_command(&self, what: &str, value: Value) {
        let session = self.client.session_id().await.expect("a session").expect("its id");
        let address = format!("{}/session/{session}/{what}", self.driver_url);
        let answer = http::client().post(address).json(&value).send().await.expect("an answer");
        assert!(answer.status().is_success(), "{}", answer.text().await.unwrap_or_default());
    }

    /// Adds a simulated passkey reader whose user always confirms.
    async fn add_authenticator(&self) {
        let reader = json!({
            "protocol": "ctap2", "transport": "internal", "hasResidentKey": true, "hasUserVerification": true,
            "isUserVerified": true,
        });
        self.send_command("webauthn/authenticator", reader).await;
    }

    /// Signs in and opens the room `ops`.
    async fn sign_in(&self, base: &str, name: &str) {
        self.open(&format!("{base}/sign-in?to=/rooms/ops")).await;
        self.find("input[name=token]")
            .await
            .send_keys(&format!("{}{}", token(name), char::from(Key::Enter)))
            .await
            .expect("typing");
        self.find("form[data-composer]").await;
    }

    async fn open(&self, url: &str) {
        self.client.goto(url).await.expect(url);
    }

    async fn run_script(&self, script: &str) -> Value {
        self.client.execute(script, Vec::new()).await.expect(script)
    }

    /// Waits until a script returns `true`.
    async fn wait_for_script(&self, what: &str, script: &str) {
        wait::until(what, || async {
            self.client.execute(script, Vec::new()).await.ok()?.as_bool()?.then_some(())
        })
        .await;
    }

    async fn find(&self, css: &str) -> Element {
        wait::until(&format!("{css} on the page"), || async {
            self.client.find(Locator::Css(css)).await.ok()
        })
        .await
    }

    /// Clicks an element. Tries again if the page replaces it at the same time.
    async fn click(&self, css: &str) {
        wait::until(&format!("a click on {css}"), || async {
            self.client.find(Locator::Css(css)).await.ok()?.click().await.ok()
        })
        .await;
    }

    async fn type_line(&self, line: &str) {
        let field = self.find("#line").await;
        field.send_keys(&format!("{line}{}", char::from(Key::Enter))).await.expect("typing");
    }

    /// Clicks a button on the card of a request. Scrolls to the card first.
    async fn click_on_card(&self, request: &str, button: &str) {
        let css = format!("article[data-request='{request}'] form[data-button={button}] button[name=button]");
        let script = "arguments[0].scrollIntoView({block: 'center'})";
        wait::until(&format!("a click on {css}"), || async {
            let element = self.client.find(Locator::Css(&css)).await.ok()?;
            let argument = serde_json::to_value(&element).ok()?;
            self.client.execute(script, vec![argument]).await.ok()?;
            element.click().await.ok()
        })
        .await;
    }

    /// Waits until the page shows the card of a request. Returns the id of the newest request.
    async fn newest_request(&self) -> String {
        wait::until("a request's card", || async {
            let cards = self.client.find_all(Locator::Css("article[data-request]")).await.ok()?;
            cards.last()?.attr("data-request").await.ok()?
        })
        .await
    }

    async fn wait_for_status(&self, request: &str, word: &str) {
        wait::until(&format!("status '{word}'"), || async {
            let css = format!("article[data-request='{request}'] [data-status]");
            // The property `textContent` includes text that has scrolled out of view.
            let text = self.client.find(Locator::Css(&css)).await.ok()?.prop("textContent").await.ok()??;
            text.to_lowercase().contains(word).then_some(())
        })
        .await;
    }

    async fn screenshot(&self, name: &str) {
        let png = self.client.screenshot().await.expect("a screenshot");
        assert!(png.len() > 10_000, "an empty picture");
        let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("screenshots");
        std::fs::create_dir_all(&folder).expect("a folder");
        std::fs::write(folder.join(name), png).expect("the picture");
    }

    /// Fails the test if axe finds a problem for people with disabilities.
    /// Skips this check if axe is not installed.
    async fn assert_accessible(&self, page: &str) {
        let axe = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("../tools/axe-core/axe.min.js");
        let Ok(axe) = std::fs::read_to_string(axe) else {
            return println!("skipped: no axe-core here (./dev test downloads it)");
        };
        let script = format!(
            "{axe}; const done = arguments[0]; \
             axe.run({{resultTypes: ['violations']}}) \
             .then((all) => done(all.violations.map((one) => one.id + ': ' + one.nodes[0].html)))"
        );
        let found = self.client.execute_async(&script, Vec::new()).await.expect("axe");
        assert_eq!(found, json!([]), "{page}");
    }

    async fn close(self) {
        let _ = self.client.close().await;
    }
}

#[tokio::test]
async fn one_person_requests_another_approves_and_both_see_the_result() {
    let Some(ann) = Browser::start(Screen { height: 1100, ..DESKTOP }).await else { return };
    let bob = Browser::start(DARK_PHONE).await.expect("a second browser");
    let env = Environment::with_replicas(1).await.expect("an environment");
    env.cluster.deployment("checkout", 2).await.expect("a deployment");
    let base = &env.replicas[0].base;
    ann.sign_in(base, "ann").await;
    bob.sign_in(base, "bob").await;

    let record = "const real = Element.prototype.animate; Element.prototype.animate = \
        function (change, time) { window.blocked = change.pointerEvents; return real.call(this, change, time); }";
    bob.run_script(record).await;
    ann.type_line(&format!("scale deploy/checkout 3 -n {} --why \"the sale\"", env.cluster.namespace)).await;
    let request = ann.newest_request().await;
    ann.wait_for_status(&request, "needs 1 approval").await;
    // The page in Bob's browser updates itself. It ignores clicks for a moment, because its buttons
    // have moved.
    assert_eq!(bob.newest_request().await, request);
    let blocked = bob.run_script("return window.blocked").await;
    assert_eq!(blocked, json!(["none", "none"]));
    // The menu updates itself too, and still marks the current page.
    bob.find("#menu[data-count='1'] nav a[aria-current=page]").await;
    bob.screenshot("room-waiting-phone-dark.png").await;
    // The buttons do not move when Bob opens the details below them.
    let top = "document.querySelector('form[data-button=approve]').getBoundingClientRect().top";
    bob.run_script(&format!("window.before = {top}")).await;
    bob.click("#messages details[data-keep=more] > summary").await;
    let stays = format!("return Math.abs({top} - window.before) < 2");
    bob.wait_for_script("the button at the same place", &stays).await;

    // Nobody may approve their own request, so Ann has no button for this. She opens the form to
    // withdraw the request, and closes it again.
    let own = format!("article[data-request='{request}'] ");
    let approve = format!("{own} form[data-button=approve]");
    assert!(
        ann.client.find(Locator::Css(&approve)).await.is_err(),
        "ann must not see a button that would refuse her"
    );
    ann.click(&format!("{own} summary[data-open=cancel]")).await;
    ann.screenshot("withdraw.png").await;
    ann.click(&format!("{own} form[data-button=cancel] [data-back]")).await;
    ann.wait_for_status(&request, "needs 1 approval").await;

    bob.click_on_card(&request, "approve").await;
    ann.wait_for_status(&request, "succeeded").await;
    bob.wait_for_status(&request, "succeeded").await;
    ann.screenshot("room-done.png").await;
    let replicas = env.cluster.get("apps/v1", "Deployment", "checkout").await["spec"]["replicas"].clone();
    assert_eq!(replicas, 3);

    assert_scrolling_on_phone(&bob, &env).await;
    ann.close().await;
    bob.close().await;
}

/// Checks that a phone shows the beginning of a long answer, and the current entry of the menu.
async fn assert_scrolling_on_phone(bob: &Browser, env: &Environment) {
    bob.type_line(&format!("describe deploy/checkout -n {}", env.cluster.namespace)).await;
    let begins = "const title = [...document.querySelectorAll('#messages h2')].pop(); \
        return title.textContent.startsWith('Deployment checkout') && title.getBoundingClientRect().top > 0";
    bob.wait_for_script("the beginning of the answer", begins).await;
    bob.screenshot("answer-phone-dark.png").await;
    bob.open(&format!("{}/audit", env.replicas[0].base)).await;
    let scrolled = "return document.querySelector('#menu nav').scrollLeft > 100";
    assert_eq!(bob.run_script(scrolled).await, true);
}

#[tokio::test]
async fn a_hidden_tab_counts_requests_and_notifies_people_who_want_that() {
    let Some(bob) = Browser::start(DESKTOP).await else { return };
    let env = Environment::with_replicas(1).await.expect("an environment");
    env.cluster.deployment("checkout", 2).await.expect("a deployment");
    bob.sign_in(&env.replicas[0].base, "bob").await;
    // Allow notifications after the sign-in, because the permission applies to the site that is
    // open.
    bob.send_command("permissions", json!({"descriptor": {"name": "notifications"}, "state": "granted"}))
        .await;
    let record = "window.told = []; const real = Notification; \
        window.Notification = class extends real { constructor(...all) { super(...all); told.push(all[0]); } }";
    bob.run_script(record).await;
    bob.client.minimize_window().await.expect("a hidden tab");
    env.api("ann").insist("count", &format!("pause deploy/checkout{}", env.scope_options())).await;
    let counts = || async { bob.client.title().await.ok()?.starts_with("(1) ").then_some(()) };
    wait::until("a number in the title", counts).await;
    bob.client.maximize_window().await.expect("a visible tab");
    bob.click("[data-notify]").await;
    bob.client.minimize_window().await.expect("a hidden tab");
    env.api("ann").insist("notify", &format!("scale deploy/checkout 3{}", env.scope_options())).await;
    wait::until("a notification", || async {
        let told = bob.client.execute("return told.join()", Vec::new()).await.ok()?;
        told.as_str()?.starts_with("Approve: Scale Deployment checkout").then_some(())
    })
    .await;
    bob.close().await;
}

#[tokio::test]
async fn people_find_a_workload_and_every_page_is_accessible() {
    let Some(ann) = Browser::start(DESKTOP).await else { return };
    let env = Environment::with_replicas(1).await.expect("an environment");
    env.cluster.deployment("checkout", 2).await.expect("a deployment");
    let base = &env.replicas[0].base;
    ann.sign_in(base, "ann").await;
    ann.type_line(&format!("restart deploy/checkout -n {} --why \"stale cache\"", env.cluster.namespace))
        .await;
    let request = ann.newest_request().await;
    ann.assert_accessible("the room").await;
    ann.screenshot("room.png").await;
    ann.click("a[data-search]").await;
    let search = ann.find("#search input").await;
    search.send_keys("checkout").await.expect("typing");
    ann.find("#search a[href*='/deployment/checkout']").await;
    // Enter opens the first result for the typed text, also before the list shows it.
    search.clear().await.expect("an empty field");
    search.send_keys(&format!("calendar{}", char::from(Key::Enter))).await.expect("typing");
    ann.find("#menu a[href='/calendar'][aria-current]").await;
    ann.click("a[data-search]").await;
    ann.find("#search input").await.send_keys("checkout").await.expect("typing");
    ann.click("#search a[href*='/deployment/checkout']").await;
    ann.find("#state").await;
    ann.assert_accessible("the page of the workload").await;
    ann.screenshot("workload.png").await;
    let pages = "incidents requests clusters clusters/test calendar releases inspections/test drills rules \
        policy audit help search?q=check";
    for page in pages.split(' ').chain(["", &format!("requests/{request}")]) {
        ann.open(&format!("{base}/{page}")).await;
        ann.find("main h1").await;
        ann.assert_accessible(page).await;
    }
    ann.open(base).await;
    ann.screenshot("home.png").await;
    ann.close().await;
}

#[tokio::test]
async fn a_mistyped_command_is_corrected_with_one_click() {
    let Some(ann) = Browser::start(DESKTOP).await else { return };
    let env = Environment::with_replicas(1).await.expect("an environment");
    env.cluster.deployment("checkout", 2).await.expect("a deployment");
    let base = &env.replicas[0].base;
    // A sign-in link works even if the sign-in page is already open.
    ann.open(&format!("{base}/sign-in")).await;
    ann.open(&format!("{base}/sign-in#token={}", token("ann"))).await;
    assert_eq!(ann.find("[data-me]").await.text().await.expect("text"), "ann");
    ann.open(&format!("{base}/rooms/ops")).await;
    ann.type_line(&format!("restart checkout -c test -n {}", env.cluster.namespace)).await;
    let button = "li[data-whisper] form.command button";
    ann.find(button).await;
    ann.assert_accessible("a suggestion").await;
    ann.screenshot("suggestion.png").await;
    ann.click(button).await;
    let request = ann.newest_request().await;
    wait::until("the mistake to be gone", || async {
        ann.client.find_all(Locator::Css("li[data-whisper]")).await.ok()?.is_empty().then_some(())
    })
    .await;
    ann.open(&format!("{base}/requests/{request}")).await;
    let page = ann.find("main").await.text().await.expect("text");
    assert!(page.contains("restart deploy/checkout"), "{page}");
    ann.close().await;
}

#[tokio::test]
async fn a_room_follows_new_messages_until_its_reader_scrolls_back() {
    let Some(ann) = Browser::start(Screen { width: 900, height: 500, ..DESKTOP }).await else { return };
    let env = Environment::with_replicas(1).await.expect("an environment");
    env.cluster.deployment("cart", 20).await.expect("a deployment");
    ann.sign_in(&env.replicas[0].base, "ann").await;
    let wait_for = async |condition: &str| {
        let script = format!("const stream = document.querySelector('.stream'); return {condition}");
        ann.wait_for_script(condition, &script).await;
    };
    // Post a message without typing it, as if it came from somebody else.
    let send = async |key: &str| {
        let script = "const body = new URLSearchParams(new FormData(document.querySelector('[data-composer]'))); \
            body.set('text', 'requests'); body.set('key', arguments[0]); fetch('/say', {method: 'POST', body})";
        ann.client.execute(script, vec![key.into()]).await.expect("a message");
    };
    // The page shows the beginning of this long answer.
    ann.type_line(&format!("get pods{}", env.scope_options())).await;
    wait_for("stream.scrollTop < -100").await;
    send("first0123456789").await;
    wait_for("stream.scrollTop > -5").await;

    ann.run_script("document.querySelector('.stream').scrollTop = -300").await;
    send("second0123456789").await;
    wait_for("stream.scrollTop < -100 && !document.querySelector('[data-unseen]').hidden").await;
    ann.screenshot("new-messages.png").await;
    ann.click("[data-unseen]").await;
    wait_for("stream.scrollTop > -5 && document.querySelector('[data-unseen]').hidden").await;
    ann.close().await;
}

#[tokio::test]
async fn a_manifest_is_written_with_the_keyboard() {
    let Some(ann) = Browser::start(DESKTOP).await else { return };
    let env = Environment::with_replicas(1).await.expect("an environment");
    let base = &env.replicas[0].base;
    for name in ["web-one", "web-two"] {
        env.cluster.deployment(name, 1).await.expect("a deployment");
    }
    ann.sign_in(base, "ann").await;
    // With two matching Deployments, Tab completes only the common prefix of their names.
    let line = ann.find("#line").await;
    wait::until("two completions", || async {
        line.clear().await.ok()?;
        line.send_keys("restart deploy/we").await.ok()?;
        ann.client.wait().for_element(Locator::Css("#options li:nth-child(2)")).await.ok()
    })
    .await;
    line.send_keys(&char::from(Key::Tab).to_string()).await.expect("typing");
    assert_eq!(line.prop("value").await.expect("a property").as_deref(), Some("restart deploy/web-"));

    ann.open(&format!("{base}/commands/apply?cluster=test")).await;
    let editor = ann.find("#manifests").await;
    let begin = ["apiVersion: apps/v1", "kind: Deployment", "spec:", "repl"];
    editor.send_keys(&begin.join(&char::from(Key::Enter).to_string())).await.expect("typing");
    ann.find("#choices [role=option]").await;
    ann.assert_accessible("suggestions").await;
    ann.screenshot("editor.png").await;
    editor.send_keys(&format!("{}two", char::from(Key::Tab))).await.expect("typing");
    ann.click("[data-problems] [data-line='4']").await;
    ann.assert_accessible("mistakes").await;
    // The click has selected the line with the mistake, so the typed text replaces it.
    editor.send_keys("  replicas: 2").await.expect("typing");
    let text = editor.prop("value").await.expect("a property").unwrap_or_default();
    assert_eq!(text, "apiVersion: apps/v1\nkind: Deployment\nspec:\n  replicas: 2");
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), format!("{text}\n  paused: true")).expect("text");
    ann.find("[data-upload]").await.send_keys(&file.path().display().to_string()).await.expect("an upload");
    wait::until("the text of the file", || async {
        editor.prop("value").await.ok()??.ends_with("paused: true").then_some(())
    })
    .await;
    wait::until("no mistakes", || async {
        let left = ann.client.find_all(Locator::Css("[data-problems] button")).await.ok()?;
        left.is_empty().then_some(())
    })
    .await;
    ann.close().await;
}

#[tokio::test]
async fn a_change_is_approved_with_a_passkey() {
    let Some(bob) = Browser::start(DESKTOP).await else { return };
    let env = Environment::with_replicas(1).await.expect("an environment");
    env.cluster.deployment("vault", 1).await.expect("a deployment");
    let line = format!("scale deploy/vault 2{}", env.scope_options());
    let request = env.api("ann").request_for(&line).await;
    let (_, refused) = env.api("bob").vote(&request, "approve", None).await.expect("an answer");
    assert!(refused.to_string().contains("passkey"), "{refused}");

    // Browsers accept passkeys only for a host name, not for an IP address.
    let base = env.replicas[0].base.replace("127.0.0.1", "localhost");
    bob.add_authenticator().await;
    bob.sign_in(&base, "bob").await;
    bob.open(&format!("{base}/passkeys")).await;
    bob.click("form[data-passkey] button").await;
    bob.find("[data-known-passkey]").await;
    let console = Console::sign_in(&env.replicas[0].base, &token("bob")).await.expect("signed in");
    wait::until("the message about the new passkey", || async {
        let messages = console.room().await.ok()?;
        messages.iter().any(|message| message.text.contains("A passkey was added")).then_some(())
    })
    .await;
    bob.open(&format!("{base}/requests/{request}/passkey")).await;
    bob.assert_accessible("approving with a passkey").await;
    bob.screenshot("passkey.png").await;
    bob.click("form[data-passkey] button").await;
    bob.wait_for_status(&request, "succeeded").await;
    bob.close().await;
}

#[tokio::test]
async fn hostile_text_is_shown_as_text() {
    let Some(browser) = Browser::start(DESKTOP).await else { return };
    let env = Environment::with_replicas(1).await.expect("an environment");
    browser.sign_in(&env.replicas[0].base, "ann").await;
    browser.type_line("restart <img/src=x/onerror=document.title='owned'> -n shop").await;
    browser.find("li[data-whisper]").await;
    assert!(
        browser.client.find(Locator::Css("li.message img[src=x]")).await.is_err(),
        "the page contains the markup"
    );
    assert_ne!(browser.client.title().await.expect("a title"), "owned");

    // The end of a long command is visible without scrolling.
    let (namespace, harmless) = (&env.cluster.namespace, "x".repeat(900));
    let file = format!(
        "{{apiVersion: v1, kind: ConfigMap, metadata: {{name: a}}, data: {{a: \"{harmless}; reboot\"}}}}"
    );
    let line = format!("apply {namespace} -c test --why cleanup\n{file}");
    let request = env.api("ann").request_for(&line).await;
    browser.open(&format!("{}/requests/{request}", env.replicas[0].base)).await;
    browser.find("pre.diff").await;
    let fits = "const diff = document.querySelector('pre.diff'); \
        return diff.clientWidth > 0 && diff.scrollWidth <= diff.clientWidth";
    assert_eq!(browser.run_script(fits).await, true);
    browser.close().await;
}
