//! Passkeys: people register theirs, and use them for approvals that the policy protects. Each
//! confirmation applies to one vote on one plan or question, in one session.

mod proof;

use super::form::VerifiedForm;
use super::viewer::{Viewer, in_page_queue};
use crate::console::assets;
use crate::console::chat::room::check_rate;
use crate::console::draw::card::card;
use crate::console::draw::layout::{CurrentPage, page};
use crate::console::draw::parts::time;
use crate::console::draw::request::plan as plan_section;
use crate::console::pages::requests::readable_card;
use crate::console::problem::ErrorPage;
use app::App;
use app::cards::visible;
use app::commands::people::add_passkey;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::http::header::HOST;
use axum::response::Redirect;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use engine::gate::{Ballot, RunAnswer};
use ledger::{DecisionOutcome, Passkey, RequestView};
use maud::{Html, html};
use model::{Decision, QuestionKind, RequestId, RunChoice, RunQuestion, Verdict};
use proof::PasskeyStatement;
use reqwest::Url;
use serde::Deserialize;
use sha2::{Digest, Sha256};

const NO_SUCH: ErrorPage = ErrorPage::NotFound("This request does not exist.");
/// Returns the subject of the challenge for adding a passkey. It contains the number of existing
/// passkeys, so a challenge cannot be reused for a further passkey.
fn registration_subject(count: usize) -> String {
    format!("add {count}")
}
/// Maximum number of passkeys per person.
const MAX_PASSKEYS: usize = 10;

/// The WebAuthn assertion that the browser sends when a person uses a passkey.
#[derive(Deserialize)]
struct PasskeyAssertion {
    id: String,
    signature: String,
    #[serde(flatten)]
    statement: PasskeyStatement,
}

/// Returns the console's URL as the browser sees it.
fn console(app: &App, headers: &HeaderMap) -> Result<Url, ErrorPage> {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let address = app.config.server.public_url.clone().unwrap_or_else(|| format!("http://{host}"));
    Url::parse(&address).map_err(|_| ErrorPage::Bad("The browser sent no valid Host header.".into()))
}

/// Returns the challenge for a passkey. It is bound to a purpose and to the session of the viewer.
fn challenge(viewer: &Viewer, about: &str) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(format!("petrel passkey 1\0{}\0{about}", viewer.session)))
}

/// Verifies a response from one of the viewer's passkeys, and stores the passkey's new counter.
/// `challenge` must identify exactly what is approved, because responses of passkeys without a
/// counter can be replayed.
async fn check(
    app: &App,
    viewer: &Viewer,
    used: &PasskeyAssertion,
    challenge: &str,
    console: &Url,
) -> Result<(), ErrorPage> {
    let person = viewer.who().person;
    let known = app.ledger.people().passkeys(&person).await?;
    let known = known.iter().find(|known| known.id == used.id);
    let known = known.ok_or_else(|| ErrorPage::Bad("This passkey is not one of yours.".into()))?;
    let checked = used.statement.verify(&used.signature, known, challenge, console);
    let checked = checked.map_err(|why| ErrorPage::Bad(why.into()))?;
    match app.ledger.people().store_passkey_counter(&person, &checked).await? {
        true => Ok(()),
        false => Err(ErrorPage::Bad(
            "This passkey may have been copied: its signature counter is too low. Use another one.".into(),
        )),
    }
}

/// Draws a form that the script completes with the response of a passkey. If `person` is set, the
/// script also creates a new passkey for them.
fn form(viewer: &Viewer, about: &str, known: &[Passkey], person: Option<&str>, rest: Html) -> Html {
    let ids: Vec<&str> = known.iter().map(|passkey| passkey.id.as_str()).collect();
    let new = ["new_id", "new_client_data", "new_authenticator", "new_key"];
    let fields = ["id", "client_data", "authenticator", "signature"];
    html! {
        form method="post" data-passkey=(challenge(viewer, about)) data-known=(ids.join(" ")) data-person=[person] {
            input type="hidden" name="csrf" value=(viewer.csrf);
            @for name in fields.iter().chain(new.iter().filter(|_| person.is_some())) { input type="hidden" name=(name); }
            (rest)
            p.error role="alert" {}
        }
        script src=(assets::path("passkey.js")) defer {}
    }
}

/// Handles `GET /passkeys`.
pub(crate) async fn list(State(app): State<App>, viewer: Viewer) -> Result<Html, ErrorPage> {
    let known = app.ledger.people().passkeys(&viewer.who().person).await?;
    let add = html! { button.button.primary { "Add a passkey" } };
    Ok(page(
        "Passkeys",
        CurrentPage::Search,
        &viewer,
        html! {
            h1 { "Passkeys" }
            p { "Some changes can be approved only with a passkey: your fingerprint, your face, or a key with a PIN." }
            ul { @for passkey in &known { li data-known-passkey { "Added " (time(passkey.added_at)) } } }
            @if !known.is_empty() { p.small { "Your browser creates the new passkey, and then asks you to confirm with an existing one." } }
            (form(&viewer, &registration_subject(known.len()), &known, Some(&viewer.name), add))
        },
    ))
}

#[derive(Deserialize)]
pub(crate) struct NewPasskeyForm {
    new_id: String,
    new_client_data: String,
    new_authenticator: String,
    new_key: String,
    #[serde(flatten)]
    used: PasskeyAssertion,
}

/// Handles `POST /passkeys`. To add another passkey, the person must confirm with an existing
/// passkey.
pub(crate) async fn add(
    State(app): State<App>,
    headers: HeaderMap,
    VerifiedForm(viewer, add): VerifiedForm<NewPasskeyForm>,
) -> Result<Redirect, ErrorPage> {
    check_rate(&app, &viewer, "")?;
    let (person, console) = (viewer.who().person, console(&app, &headers)?);
    let count = app.ledger.people().count_passkeys(&person).await?;
    // The passkey of a thief's linked identity would outlast `people unlink` (G4).
    if count == 0 && app.policy.current().who(&viewer.actor).is_none() {
        return Err(ErrorPage::Bad(format!(
            "A linked identity cannot add your first passkey. Ask an administrator to add {} to the policy file.",
            viewer.actor
        )));
    }
    if !(1..=1_400).contains(&add.new_id.len()) || URL_SAFE_NO_PAD.decode(&add.new_id).is_err() {
        return Err(ErrorPage::Bad(
            "The id of this passkey is too long or invalid. Use another device.".into(),
        ));
    }
    if count >= MAX_PASSKEYS {
        return Err(ErrorPage::Bad(format!("A person can have at most {MAX_PASSKEYS} passkeys.")));
    }
    let challenge =
        challenge(&viewer, &registration_subject(app.ledger.people().passkeys(&person).await?.len()));
    if count > 0 {
        // The confirmation covers the new key, so that a copied confirmation cannot add another
        // key.
        let with_key = URL_SAFE_NO_PAD.encode(format!("{challenge}{}", add.new_key));
        check(&app, &viewer, &add.used, &with_key, &console).await?;
    }
    let statement =
        PasskeyStatement { client_data: add.new_client_data, authenticator: add.new_authenticator };
    let made = statement.new_key(&add.new_key, &challenge, &console);
    let (key, counter) = made.map_err(|why| ErrorPage::Bad(why.into()))?;
    let passkey = Passkey { id: add.new_id, key, counter, added_at: app.now() };
    if !add_passkey(&app, person, viewer.actor, passkey, count).await? {
        let why = "This passkey is already registered, or your passkeys have changed. Reload the page.";
        return Err(ErrorPage::Bad(why.into()));
    }
    Ok(Redirect::to("/passkeys"))
}

async fn readable(app: &App, viewer: &Viewer, id: &str) -> Result<RequestView, ErrorPage> {
    let id: RequestId = id.parse().map_err(|_| NO_SUCH)?;
    app.view_for(&viewer.who(), id, app.now()).await?.ok_or(NO_SUCH)
}

/// Returns the question of a started run, and the answer to it that needs a passkey.
fn protected(view: &RequestView) -> Option<(&RunQuestion, RunChoice)> {
    let asked = view.asks()?;
    Some((asked, asked.needs_passkey(&view.request.decision)?))
}

/// Handles `GET /requests/{id}/passkey`: shows the plan with a button that approves it with a
/// passkey. If its run asks a question, the button approves the rest or skips the failed step.
pub(crate) async fn question(
    State(app): State<App>,
    viewer: Viewer,
    Path(id): Path<String>,
) -> Result<Html, ErrorPage> {
    in_page_queue(&viewer.who(), Box::pin(draw_question(app, viewer, id))).await
}

async fn draw_question(app: App, viewer: Viewer, id: String) -> Result<Html, ErrorPage> {
    let view = readable(&app, &viewer, &id).await?;
    let (request, asked) = (&view.request, protected(&view).map(|(asked, _)| asked));
    let known = app.ledger.people().passkeys(&viewer.who().person).await?;
    let (plan, digest) =
        (&request.plan, asked.map_or(request.digest_for_votes(), RunQuestion::digest).to_string());
    let types =
        asked.is_none() && matches!(&request.decision, Decision::Needs { quorum, .. } if quorum.type_cluster);
    // The card and the digest come from the same view, so the person confirms what they read (G3).
    let (mut shown, clicks) = readable_card(&app, &viewer, &view, app.now()).await?.ok_or(NO_SUCH)?;
    shown.buttons.clear();
    let lacks_diff = shown.code.as_ref().is_none_or(|code| code.text != plan.diff);
    let rest = html! {
        input type="hidden" name="digest" value=(digest);
        @if types {
            label { span { "Type " strong { (plan.target.cluster) } " to confirm" } input name="typed" required autocapitalize="none"; }
        }
        @if let Some(RunQuestion { step, asks: QuestionKind::Failure { why }, .. }) = asked {
            p { "Step " (step + 1) " failed: " (visible::line(why)) }
            label { span { "Reason for skipping this step" } input name="reason" required; }
            button.button.primary { "Skip with your passkey" }
        } @else if let Some(RunQuestion { asks: QuestionKind::Approval { .. }, .. }) = asked {
            button.button.primary { "Approve the next steps with your passkey" }
        } @else {
            button.button.primary { "Approve with your passkey" }
        }
    };
    Ok(page(
        "Approve",
        CurrentPage::Requests,
        &viewer,
        html! {
            h1 { "Approve request " code { (request.id.short()) } }
            div {
                (card(&shown, &clicks, None))
                (plan_section(plan, lacks_diff))
                section.passkey {
                    p { "Command: " code { (visible::line(&request.ask.line)) } }
                    @if known.is_empty() {
                        p { "You have no passkey yet. " a href="/passkeys" { "Add one" } ", and come back." }
                    } @else { (form(&viewer, &format!("{} {digest}", request.id), &known, None, rest)) }
                    p { a href={ "/requests/" (request.id) } { "All details" } }
                }
            }
        },
    ))
}

#[derive(Deserialize)]
pub(crate) struct PasskeyApproval {
    digest: String,
    typed: Option<String>,
    reason: Option<String>,
    #[serde(flatten)]
    used: PasskeyAssertion,
}

/// Handles `POST /requests/{id}/passkey`.
pub(crate) async fn approve(
    State(app): State<App>,
    Path(id): Path<String>,
    headers: HeaderMap,
    VerifiedForm(viewer, form): VerifiedForm<PasskeyApproval>,
) -> Result<Redirect, ErrorPage> {
    check_rate(&app, &viewer, "")?;
    let view = readable(&app, &viewer, &id).await?;
    let request = view.request.id;
    let digest: model::Digest =
        form.digest.parse().map_err(|_| ErrorPage::Bad("The form is invalid. Reload the page.".into()))?;
    let challenge = challenge(&viewer, &format!("{request} {}", form.digest));
    check(&app, &viewer, &form.used, &challenge, &console(&app, &headers)?).await?;
    let now = app.now();
    // Check whether the viewer can still read the request after answering. Somebody who could read
    // it only as an approver of the run's question loses access.
    let keeps_access = app.may_read(&viewer.who(), &app::access::guard::Guard::request(&view.request), now);
    let outcome = if let Some((_, choice)) = protected(&view) {
        let why = form.reason.as_deref().filter(|why| !why.trim().is_empty());
        let answer = RunAnswer {
            request,
            actor: &viewer.actor,
            choice,
            question: Some(digest),
            why,
            passkey_for: Some(digest),
        };
        app.gate.answer(answer, now).await?
    } else {
        let ballot = Ballot {
            request,
            actor: viewer.actor.clone(),
            verdict: Verdict::Approve,
            digest: Some(form.digest),
            reason: None,
            typed: form.typed,
            passkey_for: Some(digest),
        };
        app.gate.vote(&ballot, now).await?
    };
    match outcome {
        DecisionOutcome::Refused(refusal) => {
            let refusal = app.refusal_for(&viewer.actor, request, refusal, now).await?;
            Err(ErrorPage::Bad(refusal.to_string()))
        }
        _ if keeps_access => Ok(Redirect::to(&format!("/requests/{request}"))),
        _ => Ok(Redirect::to("/")),
    }
}
