//! Tests that the editor sends only a person's own edits.

use crate::browser::{Browser, Page};
use crate::environment::{Environment, ROOM};
use app::cards::Card;
use bot::serve;
use ledger::testing::eventually;
use model::RequestId;
use serde_json::Value;

const ANN: &str = "[[console.person]]\nperson = \"ann\"\ntoken_env = \"ann\"\n";
const EDIT: &str = "/commands/apply?target=ns/shop&cluster=prod-eu&edit=deployment/checkout";
const IMAGE: &str = "/spec/template/spec/containers/0/image";
const FIXED: &str = "shop/checkout:security-fix";

/// The form of `apply`, as a browser holds it.
struct Editor {
    fields: Vec<(String, String)>,
    text: String,
}

impl Editor {
    fn of(page: &str) -> Editor {
        let plain = |html: &str| html.replace("&quot;", "\"").replace("&gt;", ">").replace("&amp;", "&");
        let form = page.split_once("data-command=\"apply\"").unwrap_or_else(|| panic!("no form: {page}")).1;
        let field = |tag: &str| {
            let attribute = |name| tag.split_once(&format!(" {name}=\""))?.1.split('"').next().map(plain);
            attribute("name").zip(attribute("value"))
        };
        let form = form.split("</form>").next().unwrap();
        let fields = form.split('<').filter(|tag| tag.starts_with("input")).filter_map(field).collect();
        Editor { fields, text: plain(form.split("</textarea>").next().unwrap().rsplit('>').next().unwrap()) }
    }

    fn replace(mut self, old: &str, new: &str) -> Editor {
        assert!(self.text.contains(old), "{}", self.text);
        self.text = self.text.replace(old, new);
        self
    }

    async fn send(&self, browser: &Browser) -> Page {
        let fields = self.fields.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let text = self.text.replace('\n', "\r\n");
        let fields: Vec<_> = fields.chain([("manifests", text.as_str())]).collect();
        browser.post("/commands/apply", &fields, "text/html").await
    }
}

async fn open(name: &str) -> (Environment, Browser, Editor) {
    let env = Environment::with(name, &format!("{ROOM}{ANN}")).await;
    let ann = Browser::sign_in(serve::router(env.app.clone()), "ann").await;
    env.is_known().await;
    let editor = Editor::of(&editor_with(&ann, "replicas: 3").await);
    (env, ann, editor)
}

async fn editor_with(browser: &Browser, text: &str) -> String {
    eventually(text, async || Some(browser.get(EDIT).await.text).filter(|page| page.contains(text))).await
}

fn checkout(env: &Environment) -> Value {
    env.object("apps/v1", "Deployment", "checkout")
}

fn image(env: &Environment) -> String {
    checkout(env).pointer(IMAGE).unwrap().as_str().unwrap().into()
}

async fn fix_image(env: &Environment, browser: &Browser) {
    let mut object = checkout(env);
    *object.pointer_mut(IMAGE).unwrap() = FIXED.into();
    env.apply(object);
    env.settled().await;
    editor_with(browser, FIXED).await;
}

async fn request(env: &Environment, sent: Page) -> Card {
    assert!(sent.location.starts_with("/requests/"), "{}", sent.text);
    env.card("ops", "Needs 1 approval").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edit_keeps_what_a_colleague_has_changed_since_the_editor_was_opened() {
    let (env, ann, editor) = open("editor_keeps").await;
    fix_image(&env, &ann).await;
    let card = request(&env, editor.replace("replicas: 3", "replicas: 4").send(&ann).await).await;
    env.approve(&card).await;
    assert_eq!((env.replicas(), image(&env).as_str()), (4, FIXED));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edit_keeps_what_a_colleague_changes_while_it_waits_for_approval() {
    let (env, ann, editor) = open("editor_waits").await;
    let card = request(&env, editor.replace("replicas: 3", "replicas: 4").send(&ann).await).await;
    fix_image(&env, &ann).await;
    assert_eq!(env.click("bob", "approve", &card).await, None);
    eventually("the edit, or a new plan", async || {
        let cards = env.cards("ops", "ann").await;
        env.replicas() == 4 || cards.iter().any(|new| new.digest.is_some() && new.digest != card.digest)
    })
    .await;
    assert_eq!((env.replicas(), image(&env).as_str()), (4, FIXED));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edit_of_the_same_field_shows_the_conflict_and_keeps_the_text() {
    let (env, ann, editor) = open("editor_conflict").await;
    let editor = editor.replace(&image(&env), "shop/checkout:mine # for the sale");
    fix_image(&env, &ann).await;
    let page = editor.send(&ann).await;
    assert_eq!(page.location, "", "there is no request");
    assert!(page.text.contains("containers.checkout.image") && page.text.contains(FIXED), "{}", page.text);
    assert!(env.records("request.submitted").await.is_empty());

    let again = Editor::of(&page.text.replace('\r', ""));
    assert_eq!(again.text, editor.text);
    env.approve(&request(&env, again.send(&ann).await).await).await;
    assert_eq!(image(&env), "shop/checkout:mine");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_conflict_after_the_request_ends_it_without_a_change() {
    let (env, ann, editor) = open("editor_late_conflict").await;
    let sent = editor.replace(&image(&env), "shop/checkout:mine").send(&ann).await;
    let id = RequestId(sent.location.trim_start_matches("/requests/").parse().unwrap());
    let card = request(&env, sent).await;
    fix_image(&env, &ann).await;
    assert_eq!(env.click("bob", "approve", &card).await, None);
    let view = eventually("the end, or a new plan", async || {
        let view = env.app.ledger.requests().view(id).await.unwrap().unwrap();
        (view.request.state.is_final() || view.request.revision > 1).then_some(view)
    })
    .await;
    assert!(view.request.state.is_final(), "nobody is asked to overwrite the fix");
    assert_eq!(image(&env), FIXED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edit_removes_a_field_that_another_tool_has_set() {
    let (env, ann, _) = open("editor_removes").await;
    let mut object = checkout(&env);
    object["metadata"]["labels"]["canary"] = "first".into();
    env.apply(object);
    let editor = Editor::of(&editor_with(&ann, "canary: first").await).replace("    canary: first\n", "");
    env.approve(&request(&env, editor.send(&ann).await).await).await;
    assert_eq!(checkout(&env)["metadata"]["labels"].get("canary"), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edit_does_not_bring_back_a_deleted_object() {
    let (env, ann, editor) = open("editor_deleted").await;
    env.delete("apps/v1", "Deployment", Some("shop"), "checkout");
    let page = editor.replace("replicas: 3", "replicas: 4").send(&ann).await;
    assert!(page.text.contains("has deleted Deployment checkout"), "{}", page.text);
    assert!(Editor::of(&page.text).text.contains("replicas: 4"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edit_does_not_reveal_the_copy_of_a_secret_that_a_colleague_has_added() {
    let (env, ann, editor) = open("editor_copy").await;
    let mut object = checkout(&env);
    object["spec"]["template"]["spec"]["containers"][0]["env"] = serde_json::json!([
        {"name": "DB_PASSWORD", "value": "correcthorse"}, {"name": "LOGIN", "value": "app/correcthorse"}
    ]);
    env.apply(object);
    env.settled().await;
    let page = editor.replace(&image(&env), "shop/checkout:mine").send(&ann).await;
    assert!(page.text.contains("contains the copy of a secret"), "{}: {}", page.location, page.text);
    assert!(!page.text.contains("correcthorse"), "{}", page.text);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_editor_says_when_it_only_guesses_the_secrets_of_a_helm_release() {
    let (env, ann, _) = open("editor_guesses").await;
    let mut object = checkout(&env);
    object["metadata"]["annotations"]["meta.helm.sh/release-name"] = "unreadable".into();
    for (argument, shown) in [("orders2026", "- orders2026"), ("Zq7rT2mX", "so it guesses")] {
        object["spec"]["template"]["spec"]["containers"][0]["args"] = serde_json::json!([argument]);
        env.apply(object.clone());
        assert!(!editor_with(&ann, shown).await.contains("Zq7rT2mX"));
    }
}
