//! Controls Chromium. The methods wait for their elements, because pages update themselves.

use fantoccini::{Client, ClientBuilder, Locator, elements::Element, key::Key};
use hyper_util::client::legacy::connect::HttpConnector;
use serde_json::{Map, Value, json};
use standins::{http, wait};
use std::{fs, path::Path, process::Stdio};
use tempfile::TempDir;
use tests::environment::token;
use tokio::process::{Child, Command};

pub struct Screen {
    pub width: u32,
    pub height: u32,
    pub is_dark: bool,
}

pub const DESKTOP: Screen = Screen { width: 1280, height: 900, is_dark: false };
pub const DARK_PHONE: Screen = Screen { width: 390, height: 844, is_dark: true };

/// The field in which people type commands.
pub const COMMAND_LINE: &str = "#line";

const CHROMIUM_FLAGS: [&str; 9] = [
    "--headless=new",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-sync",
    "--disable-background-networking",
    "--disable-component-update",
    "--hide-scrollbars",
];

/// Returns the selector of an element on the card of a request.
pub fn on_card(request: &str, css: &str) -> String {
    format!("article[data-request='{request}'] {css}")
}

pub struct Browser {
    client: Client,
    driver_url: String,
    _driver: Child,
    _profile: TempDir,
}

/// The session and its settings.
impl Browser {
    /// Returns `None` if Chromium is not installed, which skips the test.
    pub async fn start(screen: Screen) -> Option<Browser> {
        let port = simulator::free_port().expect("a port");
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
        let capabilities = capabilities(&screen, profile.path());
        let driver_url = format!("http://127.0.0.1:{port}");
        let client = wait::until("the browser", || async {
            let mut builder = ClientBuilder::new(HttpConnector::new());
            builder.capabilities(capabilities.clone()).connect(&driver_url).await.ok()
        })
        .await;
        Some(Browser { client, driver_url, _driver: driver, _profile: profile })
    }

    pub async fn close(self) {
        let _ = self.client.close().await;
    }

    /// Adds a simulated passkey reader whose user always confirms.
    pub async fn add_authenticator(&self) {
        let authenticator = json!({
            "protocol": "ctap2",
            "transport": "internal",
            "hasResidentKey": true,
            "hasUserVerification": true,
            "isUserVerified": true,
        });
        self.post_to_session("webauthn/authenticator", authenticator).await;
    }

    /// Allows notifications from the site that is open.
    pub async fn allow_notifications(&self) {
        let permission = json!({"descriptor": {"name": "notifications"}, "state": "granted"});
        self.post_to_session("permissions", permission).await;
    }

    pub async fn set_time_zone(&self, name: &str) {
        let command = json!({"cmd": "Emulation.setTimezoneOverride", "params": {"timezoneId": name}});
        self.post_to_session("goog/cdp/execute", command).await;
    }

    pub async fn hide_tab(&self) {
        self.client.minimize_window().await.expect("a hidden tab");
    }

    pub async fn show_tab(&self) {
        self.client.maximize_window().await.expect("a visible tab");
    }

    /// Sends a WebDriver command that fantoccini does not support.
    async fn post_to_session(&self, path: &str, body: Value) {
        let session = self.client.session_id().await.expect("a session").expect("its id");
        let url = format!("{}/session/{session}/{path}", self.driver_url);
        let answer = http::client().post(url).json(&body).send().await.expect("an answer");
        assert!(answer.status().is_success(), "{}", answer.text().await.unwrap_or_default());
    }
}

fn capabilities(screen: &Screen, profile: &Path) -> Map<String, Value> {
    let mut flags = CHROMIUM_FLAGS.map(String::from).to_vec();
    flags.push(format!("--window-size={},{}", screen.width, screen.height));
    flags.push(format!("--user-data-dir={}", profile.display()));
    if screen.is_dark {
        flags.push("--blink-settings=preferredColorScheme=0".into());
    }
    Map::from_iter([("goog:chromeOptions".to_string(), json!({"args": flags}))])
}

/// Reading and using any page.
impl Browser {
    pub async fn open(&self, url: &str) {
        self.client.goto(url).await.expect(url);
    }

    pub async fn title(&self) -> String {
        self.client.title().await.expect("a title")
    }

    pub async fn find(&self, css: &str) -> Element {
        wait::until(&format!("{css} on the page"), || self.try_find(css)).await
    }

    /// Looks for an element without waiting.
    pub async fn try_find(&self, css: &str) -> Option<Element> {
        self.client.find(Locator::Css(css)).await.ok()
    }

    /// Waits up to 30 seconds for an element. Returns `None` if it does not appear.
    pub async fn find_soon(&self, css: &str) -> Option<Element> {
        self.client.wait().for_element(Locator::Css(css)).await.ok()
    }

    pub async fn wait_until_gone(&self, css: &str) {
        wait::until(&format!("{css} to disappear"), || async {
            self.client.find_all(Locator::Css(css)).await.ok()?.is_empty().then_some(())
        })
        .await;
    }

    pub async fn text_of(&self, css: &str) -> String {
        self.find(css).await.text().await.expect("a text")
    }

    /// Waits until an element contains a text, also in a folded part.
    pub async fn wait_for_text(&self, css: &str, text: &str) {
        self.wait_for_text_after(css, text, async || {}).await;
    }

    /// Opens a page again and again, until it contains a text.
    pub async fn open_until(&self, url: &str, text: &str) {
        self.wait_for_text_after("main", text, async || self.open(url).await).await;
    }

    async fn wait_for_text_after(&self, css: &str, text: &str, step: impl AsyncFn()) {
        let read = async || self.try_find(css).await?.prop("textContent").await.ok()?;
        let found = wait::within(wait::PATIENCE, || async {
            step().await;
            read().await.filter(|all| all.contains(text))
        });
        assert!(found.await.is_some(), "{css} lacks '{text}': {:?}", read().await);
    }

    /// Clicks the link or button with this text in the main part of the page.
    pub async fn click_on(&self, text: &str) {
        let path = format!("(//main//*[self::a or self::button][normalize-space()='{text}'])[last()]");
        wait::until(&format!("a click on {text}"), || async {
            self.client.find(Locator::XPath(&path)).await.ok()?.click().await.ok()
        })
        .await;
    }

    pub async fn value_of(&self, css: &str) -> String {
        self.find(css).await.prop("value").await.expect("a value").unwrap_or_default()
    }

    /// Clicks an element. Tries again if the page replaces it at the same time.
    pub async fn click(&self, css: &str) {
        wait::until(&format!("a click on {css}"), || async { self.try_find(css).await?.click().await.ok() })
            .await;
    }

    pub async fn type_into(&self, css: &str, text: &str) {
        self.find(css).await.send_keys(text).await.expect("typing");
    }

    /// Types a text and presses Enter.
    pub async fn submit(&self, css: &str, text: &str) {
        self.type_into(css, &format!("{text}{}", char::from(Key::Enter))).await;
    }

    pub async fn run_script(&self, script: &str) -> Value {
        self.client.execute(script, Vec::new()).await.expect(script)
    }

    /// Waits until a script returns `true`.
    pub async fn wait_for_script(&self, what: &str, script: &str) {
        wait::until(what, || async {
            self.client.execute(script, Vec::new()).await.ok()?.as_bool()?.then_some(())
        })
        .await;
    }

    /// Saves a picture in `<target>/tmp/screenshots`, for people who review the design.
    pub async fn screenshot(&self, name: &str) {
        let png = self.client.screenshot().await.expect("a screenshot");
        assert!(png.len() > 10_000, "an empty picture");
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("screenshots");
        fs::create_dir_all(&folder).expect("a folder");
        fs::write(folder.join(name), png).expect("the picture");
    }

    /// Fails the test if axe finds an accessibility problem. Does nothing if axe is not installed.
    pub async fn assert_accessible(&self, page: &str) {
        const LIST_VIOLATIONS: &str = "
            const done = arguments[0];
            const describe = (violation) => violation.id + ': ' + violation.nodes[0].html;
            axe.run({resultTypes: ['violations']}).then((result) => done(result.violations.map(describe)));";
        let axe = Path::new(env!("CARGO_TARGET_TMPDIR")).join("../tools/axe-core/axe.min.js");
        let Ok(axe) = fs::read_to_string(axe) else {
            return println!("skipped: no axe-core here (./dev test downloads it)");
        };
        let script = format!("{axe}; {LIST_VIOLATIONS}");
        let violations = self.client.execute_async(&script, Vec::new()).await.expect("axe");
        assert_eq!(violations, json!([]), "{page}");
    }
}

/// Using the rooms and cards of the console.
impl Browser {
    /// Signs in and opens the room `ops`.
    pub async fn sign_in(&self, base: &str, name: &str) {
        self.open(&format!("{base}/sign-in?to=/rooms/ops")).await;
        self.submit("input[name=token]", &token(name)).await;
        self.find("form[data-composer]").await;
    }

    pub async fn send_command(&self, line: &str) {
        self.submit(COMMAND_LINE, line).await;
    }

    /// Waits until the page shows the card of a request. Returns the id of the newest request.
    pub async fn newest_request(&self) -> String {
        wait::until("a request's card", || async {
            let cards = self.client.find_all(Locator::Css("article[data-request]")).await.ok()?;
            cards.last()?.attr("data-request").await.ok()?
        })
        .await
    }

    /// Scrolls to the card of a request, and clicks its button to approve.
    pub async fn approve(&self, request: &str) {
        const SCROLL: &str = "arguments[0].scrollIntoView({block: 'center'})";
        let css = on_card(request, "form[data-button=approve] button[name=button]");
        wait::until(&format!("a click on {css}"), || async {
            let button = self.try_find(&css).await?;
            self.client.execute(SCROLL, vec![json!(button)]).await.ok()?;
            button.click().await.ok()
        })
        .await;
    }

    pub async fn wait_for_status(&self, request: &str, status: &str) {
        let css = on_card(request, "[data-status]");
        wait::until(&format!("status '{status}'"), || async {
            // The property `textContent` includes text that has scrolled out of view.
            let text = self.try_find(&css).await?.prop("textContent").await.ok().flatten()?;
            text.to_lowercase().contains(status).then_some(())
        })
        .await;
    }
}
