//! Signing in with a token, and signing out. The token is only in the body of a form, never in a
//! URL or a log.

use super::form::{VerifiedForm, same_origin};
use super::session;
use super::viewer::SessionUser;
use crate::console::draw::{icon, layout};
use crate::console::problem::ErrorPage;
use crate::server::{ClientAddress, network};
use app::cards::visible;
use app::{App, address};
use axum::{
    Extension, Form,
    extract::{Query, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Redirect, Response},
};
use jiff::Timestamp;
use ledger::LedgerError;
use maud::{Html, html};
use model::{Actor, entry_kind};
use serde::Deserialize;
use serde_json::json;
use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};
use tokio::sync::Notify;

/// Maximum number of failed attempts per network within `WINDOW`.
const MAX_FAILURES: u32 = 10;
const WINDOW: Duration = Duration::from_secs(60);
/// Maximum number of networks to remember.
const MAX_NETWORKS: usize = 10_000;

/// Counts failed attempts per network, because one client can have many addresses.
#[derive(Debug, Default)]
pub struct Failures {
    counts: Mutex<HashMap<IpAddr, (u32, Instant)>>,
    /// The number of running attempts per network. Lock it before `counts`.
    running: Mutex<HashMap<IpAddr, u32>>,
    attempt_ended: Notify,
}

/// An attempt that calls the identity provider. Dropping it counts as a failure, so that a client
/// cannot avoid the limit by disconnecting.
pub(crate) struct RunningAttempt<'a> {
    failures: &'a Failures,
    from: IpAddr,
    has_succeeded: bool,
}

impl RunningAttempt<'_> {
    pub(crate) fn succeed(mut self) {
        self.has_succeeded = true;
        drop(self);
    }
}

impl Drop for RunningAttempt<'_> {
    fn drop(&mut self) {
        let mut running = self.failures.running.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.has_succeeded {
            self.failures.add(self.from, Instant::now());
        }
        if let Some(count) = running.remove(&self.from).filter(|count| *count > 1) {
            running.insert(self.from, count - 1);
        }
        self.failures.attempt_ended.notify_waiters();
    }
}

impl Failures {
    fn count(&self, from: IpAddr, now: Instant) -> u32 {
        let all = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(&from).filter(|(_, since)| now.duration_since(*since) < WINDOW).map_or(0, |(count, _)| *count)
    }

    fn too_many(&self, from: IpAddr, now: Instant) -> bool {
        self.count(from, now) >= MAX_FAILURES
    }

    /// Starts an attempt, or returns `None` if too many have failed. Waits while the running
    /// attempts of the network could still reach the limit.
    pub(crate) async fn start(&self, from: IpAddr) -> Option<RunningAttempt<'_>> {
        loop {
            let attempt_ended = self.attempt_ended.notified();
            {
                let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
                let failed = self.count(from, Instant::now());
                if failed >= MAX_FAILURES {
                    return None;
                }
                let count = running.entry(from).or_insert(0);
                if failed + *count < MAX_FAILURES {
                    *count += 1;
                    return Some(RunningAttempt { failures: self, from, has_succeeded: false });
                }
            }
            attempt_ended.await;
        }
    }

    fn add(&self, from: IpAddr, now: Instant) {
        let mut all = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= MAX_NETWORKS {
            all.retain(|_, (_, since)| now.duration_since(*since) < WINDOW);
        }
        if all.len() >= MAX_NETWORKS && !all.contains_key(&from) {
            // The table of failed sign-ins is still full, which suggests an attack. Clear it, so
            // that it cannot grow without limit.
            all.clear();
        }
        let entry = all.entry(from).or_insert((0, now));
        if now.duration_since(entry.1) >= WINDOW {
            *entry = (0, now);
        }
        entry.0 += 1;
    }
}

#[derive(Deserialize)]
pub(crate) struct Onward {
    pub to: Option<String>,
}

/// Returns the path if it belongs to the console, or else `/`. This prevents links to the sign-in
/// page that redirect to other sites.
pub(crate) fn safe_redirect_path(to: Option<&str>) -> &str {
    let fits = |path: &&str| {
        path.starts_with('/')
            && !path.starts_with("//")
            && path.bytes().all(|b| b.is_ascii_graphic() && b != b'\\')
            // A second sign-in would end the session and its terminals, without a click.
            && !path.contains("/sign-in/")
    };
    to.filter(fits).unwrap_or("/")
}

/// Handles `GET /sign-in`.
pub(crate) async fn page(State(app): State<App>, Query(query): Query<Onward>) -> Html {
    draw(safe_redirect_path(query.to.as_deref()), provider(&app), None)
}

fn provider(app: &App) -> Option<&str> {
    app.config.oidc.as_ref().map(|oidc| oidc.name.as_str())
}

/// Draws the sign-in page. `provider` is the name of the identity provider, if there is one.
pub(crate) fn draw(to: &str, provider: Option<&str>, error: Option<&str>) -> Html {
    layout::bare(
        "Sign in",
        html! {
            (icon::petrel())
            div {
                h1 { "Sign in to Petrel" }
                p.small { "Use your token, or open the sign-in link that you received." }
            }
            @if let Some(error) = error { p.error role="alert" { (error) } }
            @if let Some(provider) = provider {
                a.button.primary href={ "/sign-in/oidc?" (address::query([("to", to)])) } { "Sign in with " (provider) }
            }
            form method="post" action="/sign-in" data-sign-in {
                // The page's script enables this field when it submits the token of a link.
                input type="hidden" name="from_link" value="true" disabled;
                input type="hidden" name="to" value=(to);
                label {
                    span { "Token" }
                    input type="password" name="token" required autofocus autocomplete="current-password" spellcheck="false";
                }
                button.button.primary { "Sign in" }
            }
            p.small { "Ask the person who runs Petrel for a token. If you installed Petrel, the output of Helm or the demo shows how to get yours." }
        },
    )
}

/// Asks for confirmation after a sign-in link, and before a new session replaces the `current` one.
/// Otherwise another site could silently sign the reader in as another person. Headers do not show
/// reliably who has opened a link. The form contains `proof` instead of the token.
fn ask_to_confirm(current: Option<&str>, person: &str, proof: &str, to: &str) -> Html {
    let (current, person) = (current.map(visible::line), visible::line(person));
    layout::bare(
        "Confirm the sign-in",
        html! {
            (icon::petrel())
            div {
                h1 { "Sign in as " (person) @if current.is_some() { " instead" } "?" }
                @match &current {
                    Some(current) => p { "You are signed in as " strong data-current { (current) } "." },
                    None => p { "Continue only if this sign-in link was meant for you." },
                }
            }
            form method="post" action="/sign-in" {
                input type="hidden" name="to" value=(to);
                input type="hidden" name="instead" value=(proof);
                button.button.primary { "Sign in as " (person) }
            }
            p { a href=(to) { @if let Some(current) = &current { "Stay signed in as " (current) } @else { "Cancel" } } }
        },
    )
}

/// The sign-in form: a token, or the answer to [`ask_to_confirm`].
#[derive(Deserialize)]
pub(crate) struct SignIn {
    #[serde(default)]
    token: String,
    #[serde(default)]
    from_link: bool,
    instead: Option<String>,
    to: Option<String>,
}

/// Returns the error page for a network with too many failed attempts.
pub(crate) fn too_many_failures(app: &App, to: &str) -> Response {
    let why = "Too many failed attempts from your network. Wait a minute and try again.";
    let page = draw(to, provider(app), Some(why));
    (StatusCode::TOO_MANY_REQUESTS, [(header::RETRY_AFTER, "60")], page).into_response()
}

/// Handles `POST /sign-in`.
pub(crate) async fn submit(
    State(app): State<App>,
    Extension(failures): Extension<Arc<Failures>>,
    current: Result<SessionUser, ErrorPage>,
    ClientAddress(client): ClientAddress,
    headers: HeaderMap,
    Form(form): Form<SignIn>,
) -> Result<Response, ErrorPage> {
    if !same_origin(&headers) {
        return Err(ErrorPage::Forged);
    }
    let to = safe_redirect_path(form.to.as_deref());
    if failures.too_many(network(client), Instant::now()) {
        return Ok(too_many_failures(&app, to));
    }
    let now = app.now();
    let current = current.ok();
    let person = match &form.instead {
        Some(proof) => session::verify_token_proof(&app, current.as_ref(), proof, now),
        None => session::person_of(&app, form.token.trim()).map(String::from),
    };
    let Some(person) = person else {
        failures.add(network(client), Instant::now());
        count_refusal(&app, client, None, now).await?;
        let why = match form.instead {
            Some(_) => "The confirmation has expired. Sign in again.",
            None => "This token is not valid. Check that you copied all of it.",
        };
        return Ok((StatusCode::FORBIDDEN, draw(to, provider(&app), Some(why))).into_response());
    };
    let actor = format!("console:{person}");
    let must_confirm = current.as_ref().map_or(form.from_link, |current| current.actor.as_str() != actor);
    if must_confirm
        && form.instead.is_none()
        && let Some(proof) = session::sign_token_proof(&app, current.as_ref(), &person, now)
    {
        let current = current.as_ref().map(|current| current.name());
        return Ok(ask_to_confirm(current, &person, &proof, to).into_response());
    }
    if let Some(current) = current {
        // End the old session now, because the browser replaces its cookie.
        app.ledger.people().end_session(&current.session, &[]).await?;
    }
    let cookie = session::begin(&app, &person, now).await?;
    let from = json!({ "address": client.to_string() });
    app.ledger.audit().record(entry_kind::SIGN_IN_ACCEPTED, &actor, None, &from, now).await?;
    Ok(([(header::SET_COOKIE, cookie)], Redirect::to(to)).into_response())
}

/// Counts a failed sign-in. The audit log gets one entry per network and hour. `identity` is a
/// person whom the identity provider knows, and the policy does not.
pub(crate) async fn count_refusal(
    app: &App,
    client: IpAddr,
    identity: Option<&Actor>,
    now: Timestamp,
) -> Result<(), LedgerError> {
    let mut attempt = json!({ "address": client.to_string() });
    if let Some(identity) = identity {
        attempt["identity"] = identity.as_str().into();
    }
    let (kind, network) = (entry_kind::SIGN_IN_REFUSED, network(client).to_string());
    app.ledger
        .audit()
        .record_unknown_identity_refusal(kind, "console:unknown", Some(&network), &attempt, now)
        .await
}

#[derive(Deserialize)]
pub(crate) struct NoFields {}

/// Handles `POST /sign-out`.
pub(crate) async fn leave(
    State(app): State<App>,
    VerifiedForm(holder, NoFields {}): VerifiedForm<NoFields, SessionUser>,
) -> Result<Response, ErrorPage> {
    let cookie = session::end(&app, &holder).await?;
    Ok(([(header::SET_COOKIE, cookie)], Redirect::to("/sign-in")).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_signing_in_a_person_reaches_only_pages_of_the_console() {
        assert_eq!(safe_redirect_path(Some("/requests?state=open")), "/requests?state=open");
        assert_eq!(safe_redirect_path(Some("/./sign-in/oidc")), "/");
        for bad in
            ["https://evil.example", "//evil.example", "/\\evil.example", "javascript:x", "", "/a\r\nb", "/ü"]
        {
            assert_eq!(safe_redirect_path(Some(bad)), "/", "{bad}");
        }
    }

    #[test]
    fn ten_wrong_tokens_in_a_minute_block_only_their_own_network() {
        let (failures, start) = (Failures::default(), Instant::now());
        let (here, there) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        for _ in 0..MAX_FAILURES {
            assert!(!failures.too_many(here, start));
            failures.add(here, start);
        }
        assert!(failures.too_many(here, start));
        assert!(!failures.too_many(there, start));
        assert!(!failures.too_many(here, start + WINDOW));
    }

    #[tokio::test]
    async fn parallel_attempts_stop_at_the_limit_only_if_they_fail() {
        let (failures, here) = (&Failures::default(), IpAddr::from([10, 0, 0, 1]));
        for (succeeds, expected) in [(true, 100), (false, MAX_FAILURES)] {
            let attempts = (0..100).map(|_| async move {
                let Some(running) = failures.start(here).await else { return 0u32 };
                tokio::task::yield_now().await;
                if succeeds {
                    running.succeed();
                }
                1
            });
            assert_eq!(futures::future::join_all(attempts).await.into_iter().sum::<u32>(), expected);
        }
        assert!(failures.running.lock().unwrap().is_empty());
    }

    #[test]
    fn the_number_of_networks_in_memory_is_limited() {
        let (failures, start) = (Failures::default(), Instant::now());
        for n in 0..(MAX_NETWORKS as u32 + 10) {
            failures.add(IpAddr::from(n.to_be_bytes()), start);
        }
        assert!(failures.counts.lock().unwrap().len() <= MAX_NETWORKS);
    }
}
