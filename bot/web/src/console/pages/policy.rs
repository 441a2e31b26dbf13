//! The page `/policy`: people, the policy file, and explanations of the policy's decisions.

use crate::console::auth::form::VerifiedForm;
use crate::console::auth::viewer::Viewer;
use crate::console::chat::room::check_rate;
use crate::console::draw::layout::{CurrentPage, page};
use crate::console::problem::ErrorPage;
use app::App;
use app::cards::visible;
use app::commands::changes::explain::{ExplanationText, explain};
use app::commands::line;
use axum::extract::State;
use jiff::Timestamp;
use maud::{Html, html};
use model::{Actor, entry_kind};
use serde::Deserialize;
use serde_json::json;
use sha2::{Digest, Sha256};
use text::secret::hide_typed;

#[derive(Default, Deserialize)]
pub(crate) struct ExplainForm {
    /// The identity of the person who would type the command.
    #[serde(default, rename = "as")]
    actor: String,
    #[serde(default)]
    command: String,
}

/// Handles `GET /policy`.
pub(crate) async fn page_of(State(app): State<App>, viewer: Viewer) -> Result<Html, ErrorPage> {
    draw(app, viewer, ExplainForm::default()).await
}

/// Handles `POST /policy`. This is not a GET, because planning can run commands in pods, and a mere
/// link must not trigger that.
pub(crate) async fn explain_command(
    State(app): State<App>,
    VerifiedForm(viewer, asked): VerifiedForm<ExplainForm>,
) -> Result<Html, ErrorPage> {
    draw(app, viewer, asked).await
}

async fn draw(app: App, viewer: Viewer, asked: ExplainForm) -> Result<Html, ErrorPage> {
    let (who, now) = (viewer.who(), app.now());
    // The policy file names clusters, so only people who may read everything see its details.
    let may_read = app.may_read_everything(&who, now);
    let policy = app.policy.current();
    let file = if may_read { file(&app, policy.version()).await } else { None };
    // Hide identities such as `kubernetes:prod-eu:ann` from readers who may not see that cluster.
    let clusters = app.clusters_for(&who, now).listed;
    let is_shown = |identity: &&str| match identity.strip_prefix("kubernetes:") {
        Some(rest) => may_read || clusters.iter().any(|name| rest.split(':').next() == Some(name.as_str())),
        None => true,
    };
    // Each person is tested with their identity in the console, if they have one.
    let mut choices = vec![(viewer.actor.clone(), who.person.clone())];
    for (person, mut identities, _) in
        policy.people().into_iter().filter(|(person, ..)| *person != who.person)
    {
        identities.retain(|identity| is_shown(&identity.as_str()));
        let identity = identities.into_iter().min_by_key(|identity| identity.kind() != "console");
        choices.extend(identity.map(|identity| (identity, person)));
    }
    let chosen = if asked.actor.is_empty() { viewer.actor.as_str() } else { &asked.actor };
    let actor = chosen.parse::<Actor>().ok();
    let actor = actor.filter(|actor| may_read || choices.iter().any(|(offered, _)| offered == actor));
    let actor = actor.ok_or_else(|| ErrorPage::Bad("Choose a person from the list.".into()))?;
    let explained = answer(&app, &viewer, &actor, &asked, may_read, now).await?;
    Ok(page(
        "Policy",
        CurrentPage::Policy,
        &viewer,
        html! {
            h1 { "Policy" }
            section aria-labelledby="explain" {
                h2 id="explain" { "What would policy decide?" }
                form.fields method="post" action="/policy" {
                    input type="hidden" name="csrf" value=(viewer.csrf);
                    label { span { "Command to test (Petrel does not run it)" }
                        input name="command" value=(visible::line(&asked.command)) required maxlength="2000" autocapitalize="none" spellcheck="false"
                            placeholder="restart deploy/checkout -n shop -c prod-eu";
                    }
                    label { span { "Typed by" }
                        select name="as" { @for (identity, person) in &choices {
                            option value=(identity) selected[*identity == actor] { (visible::line(&person.0)) }
                        } }
                    }
                    button.button.primary { "Explain" }
                }
                @if let Some(explained) = &explained {
                    pre.code tabindex="0" data-allowed=(explained.is_allowed) { (visible::block(&explained.lines.join("\n"))) }
                }
            }
            section aria-labelledby="people" {
                h2 id="people" { "People" }
                div.scroll tabindex="0" role="group" aria-label="people" { table {
                    thead { tr { th scope="col" { "Name" } th scope="col" { "Groups" } th scope="col" { "Identities" } } }
                    tbody { @for (person, identities, groups) in policy.people() {
                        tr {
                            td { (visible::line(&person.0)) @if policy.is_machine(&person) { " (machine)" } }
                            td { (visible::line(&groups.join(", "))) }
                            td { (visible::line(&identities.iter().map(Actor::as_str).filter(is_shown).collect::<Vec<_>>().join(", "))) }
                        }
                    } }
                } }
            }
            (file_section(policy.version(), file.as_deref(), may_read))
        },
    ))
}

/// Shows the text of the policy file, or the reason why the text is missing.
fn file_section(version: &str, file: Option<&str>, may_read: bool) -> Html {
    html! {
        section aria-labelledby="file" {
            h2 id="file" { "Policy file" }
            p.small { "Version " code.id data-copy { (version) } }
            @match file {
                Some(text) => pre.code tabindex="0" { (visible::block(text)) },
                None if may_read => p.empty {
                    "The file on disk differs from the active policy. See Petrel's log for errors."
                },
                None => p.empty { "To see the policy file, you need the permission to read all clusters." },
            }
        }
    }
}

async fn answer(
    app: &App,
    viewer: &Viewer,
    actor: &Actor,
    asked: &ExplainForm,
    may_read: bool,
    now: Timestamp,
) -> Result<Option<ExplanationText>, ErrorPage> {
    if asked.command.trim().is_empty() {
        return Ok(None);
    }
    check_rate(app, viewer, &asked.command)?;
    let clusters = app.clusters_for(&viewer.who(), now);
    let context = line::context(app, None, &clusters);
    let body = json!({"line": hide_typed(&asked.command), "as": actor});
    app.ledger.audit().record(entry_kind::POLICY_EXPLAINED, viewer.actor.as_str(), None, &body, now).await?;
    Ok(Some(explain(app, &viewer.actor, actor, &asked.command, &context, may_read, now).await?))
}

/// Returns the text of the policy file, if it is the version in force.
async fn file(app: &App, version: &str) -> Option<String> {
    let text = text::file::decode(&tokio::fs::read(&app.config.policy).await.ok()?).ok()?;
    hex::encode(Sha256::digest(text.as_bytes())).starts_with(version).then_some(text)
}
