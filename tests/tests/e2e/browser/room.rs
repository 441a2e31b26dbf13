//! Tests how a room shows messages: suggestions, scrolling and hostile text.

use super::driver::{Browser, DESKTOP, Screen};
use super::{CHECKOUT, start_environment, start_in_room, url};
use tests::environment::{Environment, token};

const PRIVATE_ANSWER: &str = "li[data-whisper]";

#[tokio::test]
async fn a_mistyped_command_is_corrected_with_one_click() {
    let Some(ann) = Browser::start(DESKTOP).await else { return };
    let env = start_environment(&[CHECKOUT]).await;
    sign_in_with_a_link(&ann, &env, "ann").await;
    ann.open(&url(&env, "/rooms/ops")).await;

    ann.send_command(&format!("restart checkout{}", env.scope_options())).await;
    let suggestion = format!("{PRIVATE_ANSWER} form.command button");
    ann.find(&suggestion).await;
    ann.assert_accessible("a suggestion").await;
    ann.screenshot("suggestion.png").await;
    ann.click(&suggestion).await;

    let request = ann.newest_request().await;
    ann.wait_until_gone(PRIVATE_ANSWER).await;
    ann.open(&url(&env, &format!("/requests/{request}"))).await;
    let page = ann.text_of("main").await;
    assert!(page.contains("restart deploy/checkout"), "{page}");
    ann.close().await;
}

#[tokio::test]
async fn after_a_lost_answer_only_the_same_command_counts_as_a_retry() {
    const LOSE_ANSWERS: &str = "
        const send = window.fetch;
        window.keys = [];
        window.fetch = async (address, options) => {
            const answer = await send(address, options);
            if (options?.method !== 'POST' || !options.body?.has?.('text')) return answer;
            keys.push(options.body.get('key'));
            throw new TypeError();
        };";
    let Some((ann, _env)) = start_in_room("ann", DESKTOP, &[CHECKOUT]).await else { return };
    ann.run_script(LOSE_ANSWERS).await;
    // After each failure, the command line shows the command again.
    for (sent, typed) in ["help", "", " scale"].into_iter().enumerate() {
        ann.run_script(&format!(
            "const form = document.querySelector('form[data-composer]');
             form.elements.namedItem('text').value += '{typed}';
             form.requestSubmit();"
        ))
        .await;
        ann.wait_for_script("the failure", &format!("return keys.length > {sent}")).await;
    }
    assert_eq!(ann.run_script("return keys[0] === keys[1] && keys[1] !== keys[2]").await, true);
    ann.close().await;
}

/// The link must work even if the sign-in page is already open.
async fn sign_in_with_a_link(browser: &Browser, env: &Environment, name: &str) {
    browser.open(&url(env, "/sign-in")).await;
    browser.open(&url(env, &format!("/sign-in#token={}", token(name)))).await;
    browser.click("[name=instead] + button").await;
    assert_eq!(browser.text_of("[data-me]").await, name);
}

// Conditions in JavaScript. `scrollTop` is 0 at the newest message, and negative above it.
const AT_NEWEST_MESSAGE: &str = "document.querySelector('.stream').scrollTop > -5";
const SCROLLED_BACK: &str = "document.querySelector('.stream').scrollTop < -100";
const HINT_IS_HIDDEN: &str = "document.querySelector('[data-unseen]').hidden";

#[tokio::test]
async fn a_room_follows_new_messages_until_its_reader_scrolls_back() {
    let small = Screen { width: 900, height: 500, ..DESKTOP };
    let Some((ann, env)) = start_in_room("ann", small, &[("cart", 20)]).await else { return };

    ann.send_command(&format!("get pods{}", env.scope_options())).await;
    ann.wait_for_script("the start of the long answer", &format!("return {SCROLLED_BACK}")).await;
    post_in_background(&ann, "first0123456789").await;
    ann.wait_for_script("the room to follow", &format!("return {AT_NEWEST_MESSAGE}")).await;

    ann.run_script("document.querySelector('.stream').scrollTop = -300").await;
    post_in_background(&ann, "second0123456789").await;
    let stays_with_hint = format!("return {SCROLLED_BACK} && !{HINT_IS_HIDDEN}");
    ann.wait_for_script("a hint about new messages", &stays_with_hint).await;
    ann.screenshot("new-messages.png").await;

    ann.click("[data-unseen]").await;
    let follows_again = format!("return {AT_NEWEST_MESSAGE} && {HINT_IS_HIDDEN}");
    ann.wait_for_script("the newest message", &follows_again).await;
    ann.close().await;
}

/// Posts a message without typing it, as if it came from somebody else.
async fn post_in_background(browser: &Browser, idempotency_key: &str) {
    let script = format!(
        "const body = new URLSearchParams(new FormData(document.querySelector('[data-composer]')));
         body.set('text', 'requests');
         body.set('key', '{idempotency_key}');
         fetch('/say', {{method: 'POST', body}});"
    );
    browser.run_script(&script).await;
}

#[tokio::test]
async fn hostile_text_is_shown_as_text() {
    let Some((ann, env)) = start_in_room("ann", DESKTOP, &[]).await else { return };

    assert_markup_is_escaped(&ann).await;
    assert_a_long_line_cannot_hide_its_end(&ann, &env).await;
    ann.close().await;
}

async fn assert_markup_is_escaped(browser: &Browser) {
    browser.send_command("restart <img/src=x/onerror=document.title='owned'> -n shop").await;
    browser.find(PRIVATE_ANSWER).await;
    assert!(browser.try_find("li.message img[src=x]").await.is_none(), "the page contains the markup");
    assert_ne!(browser.title().await, "owned");
}

async fn assert_a_long_line_cannot_hide_its_end(browser: &Browser, env: &Environment) {
    const DIFF_FITS: &str = "
        const diff = document.querySelector('pre.diff');
        return diff.clientWidth > 0 && diff.scrollWidth <= diff.clientWidth;";
    let padding = "x".repeat(900);
    let manifest = format!(
        r#"{{apiVersion: v1, kind: ConfigMap, metadata: {{name: a}}, data: {{a: "{padding}; reboot"}}}}"#
    );
    let line = format!("apply {} -c test --why cleanup\n{manifest}", env.cluster.namespace);
    let request = env.api("ann").request_for(&line).await;

    browser.open(&url(env, &format!("/requests/{request}"))).await;
    browser.find("pre.diff").await;
    assert_eq!(browser.run_script(DIFF_FITS).await, true);
}
