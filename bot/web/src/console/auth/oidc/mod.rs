//! Signing in through the company's identity provider (OpenID Connect), with the authorization code
//! flow and PKCE.
//!
//! Each attempt stores its data in a cookie of the browser that started it. So nobody can make
//! another browser finish the attempt, and any replica can handle each step.

mod backend;
mod provider;
mod token;

use super::session::{cookie_value, is_https};
use super::sign_in::{Failures, Onward, safe_redirect_path, too_many_failures};
use super::{session, sign_in};
use crate::console::draw::layout;
use crate::console::problem::ErrorPage;
use crate::server::{ClientAddress, network};
use app::cache::Cache;
use app::chat::check::CheckLine;
use app::settings::{Config, Oidc};
use app::{App, address};
use axum::{
    Extension,
    extract::{Query, State},
    http::{HeaderMap, StatusCode, header::SET_COOKIE},
    response::{AppendHeaders, IntoResponse, Redirect, Response},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use futures::TryFutureExt;
use model::{Actor, entry_kind};
use provider::{Exchange, Provider};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};
use std::{sync::Arc, time::Duration};
use subtle::ConstantTimeEq;

/// How long a person can take to sign in at the provider, in seconds.
const ATTEMPT_LASTS: i64 = 600;
/// How long Petrel caches the provider's description.
const FRESH: Duration = Duration::from_secs(30);
const PATIENCE: Duration = Duration::from_secs(6);
/// Maximum number of groups of a person.
const MAX_GROUPS: usize = 500;

/// The path to which the provider redirects people.
const REDIRECT: &str = "/sign-in/oidc/done";
const NONE: ErrorPage = ErrorPage::NotFound("Single sign-on is not configured. Sign in with a token.");

/// The cached discovery document of the identity provider, or the error from reading it. The cache
/// keeps anonymous visits of the sign-in page from flooding the provider.
pub(crate) type ProviderCache = Cache<(), Result<Provider, String>>;

/// An attempt to sign in. The provider and the page see only hashes of its secret.
struct SignInAttempt {
    secret: String,
    /// The path that the person wanted to open.
    to: String,
    /// The session cookie at the start of the attempt, or an empty text. The browser omits that
    /// cookie when it returns from the provider, because of `SameSite=Strict`.
    old_session: String,
}

impl SignInAttempt {
    fn derive(&self, purpose: &str) -> String {
        URL_SAFE_NO_PAD.encode(Sha256::digest(format!("{purpose} {}", self.secret)))
    }

    fn cookie_name(app: &App) -> &'static str {
        if is_https(app) { "__Host-petrel-oidc" } else { "petrel-oidc" }
    }

    /// Returns the cookie of an attempt. Uses `SameSite=Lax`, because the browser returns from
    /// another site.
    fn cookie(app: &App, value: &str, seconds: i64) -> String {
        let (name, secure) = (SignInAttempt::cookie_name(app), if is_https(app) { "; Secure" } else { "" });
        format!("{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}")
    }

    fn read(app: &App, headers: &HeaderMap) -> Option<SignInAttempt> {
        let mut parts = cookie_value(headers, SignInAttempt::cookie_name(app))?.splitn(3, '.');
        let (secret, to) = (parts.next()?.into(), String::from_utf8(hex::decode(parts.next()?).ok()?).ok()?);
        let old_session = parts.next().unwrap_or_default().into();
        Some(SignInAttempt { secret, to: safe_redirect_path(Some(&to)).into(), old_session })
    }
}

/// Returns the identity provider's metadata from the cache, or fetches it.
async fn discover(oidc: &Oidc, known: &ProviderCache) -> Result<Provider, String> {
    // Log here, so that anonymous visits write at most one line per `FRESH`.
    let read = Provider::discover(oidc.clone())
        .inspect_err(|why| tracing::warn!(why, "cannot read the description of the identity provider"));
    let provider = known.get((), FRESH, PATIENCE, read).await;
    provider.unwrap_or_else(|| Err("the provider does not answer".into()))
}

/// Handles `GET /sign-in/oidc`, which redirects the browser to the provider.
pub(crate) async fn begin(
    State(app): State<App>,
    Extension(all): Extension<ProviderCache>,
    headers: HeaderMap,
    Query(query): Query<Onward>,
) -> Result<Response, ErrorPage> {
    let oidc = app.config.oidc.clone().ok_or(NONE)?;
    let to = safe_redirect_path(query.to.as_deref());
    // A sign-in ends the browser's session, so another site must not start it without a click.
    if !super::form::same_origin(&headers) || super::form::is_prefetch(&headers) {
        return Ok(Redirect::to(&format!("/sign-in?{}", address::query([("to", to)]))).into_response());
    }
    let Ok(provider) = discover(&oidc, &all).await else { return Ok(failed(&oidc, to)) };
    let old_session = session::cookie_of(&app, &headers).unwrap_or_default().into();
    let attempt =
        SignInAttempt { secret: hex::encode(rand::random::<[u8; 32]>()), to: to.into(), old_session };
    let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(attempt.derive("verifier")));
    let query = address::query([
        ("response_type", "code"),
        ("client_id", &oidc.client_id),
        ("redirect_uri", &app.config.address(REDIRECT)),
        ("scope", oidc.scope.as_deref().unwrap_or(provider.default_scope())),
        ("state", &attempt.derive("state")),
        ("nonce", &attempt.derive("nonce")),
        ("code_challenge", &challenge),
        ("code_challenge_method", "S256"),
    ]);
    let first = if provider.authorization_endpoint.contains('?') { '&' } else { '?' };
    let value = format!("{}.{}.{}", attempt.secret, hex::encode(&attempt.to), attempt.old_session);
    let cookie = SignInAttempt::cookie(&app, &value, ATTEMPT_LASTS);
    let there = Redirect::to(&format!("{}{first}{query}", provider.authorization_endpoint));
    Ok(([(SET_COOKIE, cookie)], there).into_response())
}

/// Checks for `petrel check` whether the provider responds.
pub async fn check(config: &Config) -> Vec<CheckLine> {
    let Some(oidc) = &config.oidc else { return Vec::new() };
    let (what, issuer) = ("identity provider", &oidc.issuer);
    vec![match Provider::discover(oidc.clone()).await {
        Ok(_) => CheckLine::good(
            what,
            format!("{issuer}; allow the redirect URL {} there", config.address(REDIRECT)),
        ),
        Err(why) => CheckLine::bad(
            what,
            format!("{issuer} cannot be used: {why}"),
            "set [oidc] issuer to the provider's exact issuer URL, and ca_file if it has a private CA",
        ),
    }]
}

/// Query parameters that the provider adds to the redirect.
#[derive(Deserialize)]
pub(crate) struct RedirectQuery {
    code: Option<String>,
    state: Option<String>,
    iss: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

impl RedirectQuery {
    /// Returns why the provider has refused the sign-in, for the log. Shortens the text, because
    /// anybody can choose it.
    fn refusal(&self) -> Option<String> {
        let parts = [self.error.as_deref()?, self.error_description.as_deref().unwrap_or_default()];
        Some(parts.join(" ").trim_end().chars().take(300).collect())
    }
}

/// Handles `GET /sign-in/oidc/done`, to which the provider redirects the browser.
pub(crate) async fn handle_callback(
    State(app): State<App>,
    Extension(all): Extension<ProviderCache>,
    Extension(failures): Extension<Arc<Failures>>,
    ClientAddress(client): ClientAddress,
    headers: HeaderMap,
    Query(answer): Query<RedirectQuery>,
) -> Result<Response, ErrorPage> {
    let oidc = app.config.oidc.clone().ok_or(NONE)?;
    let provider = discover(&oidc, &all).await;
    let attempt = SignInAttempt::read(&app, &headers);
    let (refusal, state) = (answer.refusal(), answer.state.unwrap_or_default());
    let attempt = attempt.filter(|attempt| attempt.derive("state").as_bytes().ct_eq(state.as_bytes()).into());
    let Some(attempt) = attempt else {
        let why = "The sign-in took too long, or began in another browser. Sign in again.";
        return Ok((StatusCode::FORBIDDEN, sign_in::draw("/", Some(&oidc.name), Some(why))).into_response());
    };
    // Limit failed attempts, because anybody can start one and each calls the provider.
    let Some(running) = failures.start(network(client)).await else {
        return Ok(too_many_failures(&app, &attempt.to));
    };
    let now = app.now();
    let claims = match (provider, answer.code, refusal) {
        (Err(why), ..) | (_, _, Some(why)) => Err(why),
        _ if answer.iss.as_deref().is_some_and(|issuer| issuer != oidc.issuer) => {
            Err("the response is from another issuer".into())
        }
        (Ok(provider), Some(code), None) => {
            let (verifier, nonce) = (attempt.derive("verifier"), attempt.derive("nonce"));
            let redirect_uri = app.config.address(REDIRECT);
            let exchange =
                Exchange { code: &code, verifier: &verifier, nonce: &nonce, redirect_uri: &redirect_uri };
            provider.claims(&oidc, &exchange).await
        }
        (Ok(_), None, None) => Err("the provider sent no authorization code".into()),
    };
    let person = claims.and_then(|claims| {
        let actor = identity(&app, &oidc.name, &claims).ok_or("the claim `sub` is missing or invalid")?;
        Ok((actor, groups(&claims, &oidc.groups_claim)?))
    });
    let (actor, groups) = match person {
        Ok(person) => person,
        Err(why) => {
            tracing::warn!(provider = oidc.name, why, "cannot sign in with the identity provider");
            sign_in::count_refusal(&app, client, None, now).await?;
            return Ok(failed(&oidc, &attempt.to));
        }
    };
    let old_session = session::cookie_of(&app, &headers).unwrap_or(&attempt.old_session);
    if let Some(current) = session::user_of(&app, old_session).await? {
        // End the old session now, because the browser replaces its cookie.
        app.ledger.people().end_session(&current.session, &[]).await?;
    }
    if app.gate.who(&actor).await?.is_some() {
        running.succeed();
        let from = json!({ "address": client.to_string(), "groups": groups });
        app.ledger.audit().record(entry_kind::SIGN_IN_ACCEPTED, actor.as_str(), None, &from, now).await?;
    } else {
        // Anybody may have an account at the provider. Their session only lets them see their
        // identity and enter a link code, so this sign-in counts as failed.
        drop(running);
        sign_in::count_refusal(&app, client, Some(&actor), now).await?;
    }
    let cookie = session::begin_oidc(&app, actor, groups, now).await?;
    let cookies = AppendHeaders([(SET_COOKIE, cookie), (SET_COOKIE, SignInAttempt::cookie(&app, "", 0))]);
    Ok((cookies, layout::hop(&attempt.to)).into_response())
}

/// Reports a failure. Only the log contains the reason, which may name internal URLs of the
/// company.
fn failed(oidc: &Oidc, to: &str) -> Response {
    let text = "Signing in did not work. Try again, or ask an administrator: Petrel's log has the reason.";
    (StatusCode::BAD_GATEWAY, sign_in::draw(to, Some(&oidc.name), Some(text))).into_response()
}

/// Returns the identity of a person who signed in, normally from the OIDC claim `sub`. If the
/// policy file lists only their verified e-mail address, uses that address.
fn identity(app: &App, provider: &str, claims: &Map<String, Value>) -> Option<Actor> {
    let text = |name: &str| claims.get(name).and_then(Value::as_str);
    let subject: Actor = format!("oidc:{provider}:{}", text("sub")?).parse().ok()?;
    let email = verified_email(claims);
    // Convert only ASCII letters to lower case. Unicode rules would turn the Kelvin sign into `k`,
    // and so produce another person's address.
    let email = email.and_then(|email| format!("email:{}", email.to_ascii_lowercase()).parse::<Actor>().ok());
    let policy = app.policy.current();
    let is_named = |actor: &Actor| policy.who(actor).is_some();
    Some(email.filter(|email| !is_named(&subject) && is_named(email)).unwrap_or(subject))
}

/// Returns the person's e-mail address, if the provider has verified it.
fn verified_email(claims: &Map<String, Value>) -> Option<&str> {
    let email = claims.get("email")?.as_str()?;
    // A private Google account keeps a company's address as verified after its owner has lost the
    // mailbox. Only accounts that the company manages have the claim `hd`.
    let is_google = claims.get("iss").is_some_and(|issuer| issuer == "https://accounts.google.com");
    let is_gmail = email.ends_with("@gmail.com") || email.ends_with("@googlemail.com");
    let may_be_outdated = is_google && !claims.contains_key("hd") && !is_gmail;
    (claims.get("email_verified").is_some_and(is_true) && !may_be_outdated).then_some(email)
}

/// Reads a boolean claim. Some providers send it as a string.
fn is_true(claim: &Value) -> bool {
    *claim == true || *claim == "true"
}

/// Reads the groups claim, which is a list or a single group. Fails unless Petrel can store all
/// groups, because a missing group could bypass a rule that refuses its members.
fn groups(claims: &Map<String, Value>, claim: &str) -> Result<Vec<String>, String> {
    let groups: Option<Vec<&str>> = match claims.get(claim) {
        None | Some(Value::Null) => Some(Vec::new()),
        Some(Value::Array(groups)) => groups.iter().map(Value::as_str).collect(),
        Some(group) => group.as_str().map(|group| vec![group]),
    };
    let groups = groups.ok_or_else(|| format!("the claim `{claim}` is not a list of names"))?;
    // Entra ID sends only a reference, or only `hasgroups`, if a person has too many groups.
    let has_reference = claims.get("_claim_names").is_some_and(|names| names.get(claim).is_some())
        || (claim == "groups" && claims.get("hasgroups").is_some_and(is_true));
    if has_reference {
        return Err(format!("the provider sent a reference instead of the claim `{claim}`"));
    }
    if groups.len() > MAX_GROUPS {
        return Err(format!("the claim `{claim}` has more than {MAX_GROUPS} groups"));
    }
    if groups.iter().any(|group| group.contains('\0')) {
        return Err(format!("the claim `{claim}` contains a NUL character"));
    }
    Ok(groups.into_iter().map(String::from).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_gets_the_description_of_a_refusal() {
        let refusal = |query: &str| serde_urlencoded::from_str::<RedirectQuery>(query).unwrap().refusal();
        let described = refusal("error=access_denied&error_description=User+is+not+assigned");
        assert_eq!(described.unwrap(), "access_denied User is not assigned");
        assert_eq!(refusal(&format!("error={}", "x".repeat(9000))).unwrap().len(), 300);
        assert_eq!(refusal("code=x"), None);
    }

    #[test]
    fn a_private_google_account_does_not_prove_the_address_of_a_company() {
        let is_proven = |mut claims: Value| {
            (claims["iss"], claims["email_verified"]) = ("https://accounts.google.com".into(), true.into());
            verified_email(claims.as_object().unwrap()).is_some()
        };
        assert!(!is_proven(json!({"email": "ann@example.org"})));
        assert!(is_proven(json!({"email": "ann@example.org", "hd": "example.org"})));
        assert!(is_proven(json!({"email": "ann@gmail.com"})));
    }

    #[test]
    fn a_sign_in_fails_unless_all_groups_can_be_stored() {
        let read = |claims: Value| groups(claims.as_object().unwrap(), "groups");
        let mut all = vec!["sre"; MAX_GROUPS];
        assert_eq!(read(json!({"groups": all})).unwrap().len(), MAX_GROUPS);
        all.push("contractors");
        assert!(read(json!({"groups": all})).is_err());
        assert_eq!(read(json!({"groups": null})), Ok(Vec::new()));
        for unreadable in [
            json!({"groups": "s\0re"}),
            json!({"groups": ["sre", {"name": "contractors"}]}),
            json!({"groups": {"contractors": true}}),
            json!({"groups": [7]}),
            json!({"hasgroups": true}),
            json!({"_claim_names": {"groups": "src1"}}),
            json!({"_claim_names": {"groups": "src1"}, "groups": ["sre"]}),
        ] {
            assert!(read(unreadable.clone()).is_err(), "{unreadable}");
        }
    }
}
