//! Tests the editor while a colleague changes the same object.

use super::driver::DESKTOP;
use super::{CHECKOUT, start_in_room, url};
use serde_json::json;

const EDITOR: &str = "#manifests";

#[tokio::test]
async fn a_conflict_is_shown_before_the_request_and_the_typed_text_stays() {
    let Some((ann, env)) = start_in_room("ann", DESKTOP, &[CHECKOUT]).await else { return };
    let namespace = &env.cluster.namespace;
    let edit = url(&env, &format!("/commands/apply?target=ns/{namespace}&cluster=test&edit=deploy/checkout"));
    let newest = async |text: &str| {
        let script = format!(
            "const call = new XMLHttpRequest(); call.open('GET', '{edit}', false); call.send();
             return call.responseText.includes('{text}')"
        );
        ann.wait_for_script(text, &script).await;
    };
    newest("replicas: 2").await;
    ann.open(&edit).await;
    let typing = "const editor = document.querySelector('#manifests');
        const start = editor.value.indexOf('replicas: 2');
        editor.focus();
        editor.setSelectionRange(start, start + 'replicas: 2'.length);
        document.execCommand('insertText', false, 'replicas: 4 # for the sale');";
    ann.run_script(typing).await;
    let typed = ann.value_of(EDITOR).await;

    let theirs = json!({"metadata": {"labels": {"team": "pay"}}, "spec": {"replicas": 3}});
    env.cluster.patch_as_someone_else("apps/v1", "Deployment", "checkout", theirs).await.expect("a patch");
    newest("team: pay").await;
    ann.click_on("Only show the plan").await;
    ann.wait_for_text("[data-notice]", "spec.replicas").await;
    let theirs = ann.text_of("[data-notice]").await;
    assert!(theirs.contains("replicas: 3"), "their value is visible without a click: {theirs}");
    assert_eq!(ann.value_of(EDITOR).await, typed);
    ann.assert_accessible("a conflict").await;
    ann.screenshot("conflict.png").await;

    ann.click_on("Only show the plan").await;
    ann.wait_for_text("main", "Nothing was changed. Click").await;
    let plan = ann.text_of("main pre").await;
    assert!(plan.contains("+  replicas: 4") && !plan.contains("-    team"), "{plan}");
    ann.close().await;
}
