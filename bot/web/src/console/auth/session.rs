//! Browser sessions. The session cookie is signed with a key that depends on the person's token. So
//! a session survives restarts, works on every replica, and ends when the token changes. The
//! cookie also needs a signed row in the database, because the holder of a token could compute a
//! cookie without signing in.
//!
//! People who signed in through the identity provider have no token. Their cookie contains the
//! secret of a session in the database. It is valid only with the same issuer and client id.

use super::viewer::{SessionUser, Viewer};
use crate::console::menu::Menu;
use crate::console::problem::ErrorPage;
use crate::server::bearer;
use app::App;
use app::commands::people::actors_of;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, header};
use hmac::{Hmac, KeyInit, Mac};
use jiff::{SignedDuration, Timestamp};
use ledger::LedgerError;
use model::Actor;
use rand::Rng;
use secrecy::{ExposeSecret, SecretString};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

/// The duration of a session, which is enough for one shift.
pub const SESSION_LASTS: SignedDuration = SignedDuration::from_hours(12);
/// How long people can answer the question "Sign in as somebody else?".
const QUESTION_LASTS: SignedDuration = SignedDuration::from_mins(5);

/// The purpose of a signed text. A text for one purpose is not valid for another.
#[derive(Clone, Copy)]
enum Purpose {
    Session,
    /// The CSRF token in a hidden field of every form.
    Form,
    /// Proof that somebody entered a person's token, kept while the console asks "Sign in as
    /// somebody else?".
    Instead,
}

impl Purpose {
    fn as_str(self) -> &'static str {
        match self {
            Purpose::Session => "session",
            Purpose::Form => "form",
            Purpose::Instead => "instead",
        }
    }
}

/// The verified content of a session cookie.
#[derive(Clone, Debug, PartialEq, Eq)]
struct CookieContent {
    person: String,
    expires: i64,
    nonce: String,
}

impl CookieContent {
    fn new(person: &str, now: Timestamp, lasts: SignedDuration) -> CookieContent {
        let mut nonce = [0u8; 16];
        rand::rng().fill_bytes(&mut nonce);
        CookieContent {
            person: person.into(),
            expires: now.as_second() + lasts.as_secs(),
            nonce: hex::encode(nonce),
        }
    }

    /// Returns a signed text with the format `person.expires.nonce.signature`.
    fn sign(&self, token: &SecretString, purpose: Purpose) -> String {
        let signature = hex::encode(self.mac(token, purpose));
        format!("{}.{}.{}.{signature}", self.person, self.expires, self.nonce)
    }

    fn csrf(&self, token: &SecretString) -> String {
        hex::encode(self.mac(token, Purpose::Form))
    }

    fn mac(&self, token: &SecretString, purpose: Purpose) -> [u8; 32] {
        let purpose = purpose.as_str();
        let mut mac = hmac(token.expose_secret().as_bytes());
        mac.update(
            format!("petrel console 1\0{purpose}\0{}\0{}\0{}", self.person, self.expires, self.nonce)
                .as_bytes(),
        );
        mac.finalize().into_bytes().into()
    }

    /// Verifies a text that [`CookieContent::sign`] has signed for this purpose. The callback
    /// `token` looks up a person's token.
    fn verify<'a>(
        signed: &str,
        purpose: Purpose,
        now: Timestamp,
        token: impl Fn(&str) -> Option<&'a SecretString>,
    ) -> Option<(CookieContent, &'a SecretString)> {
        // Split from the end, because names of people can contain dots.
        let mut parts = signed.rsplitn(4, '.');
        let (signature, nonce, expires, person) =
            (parts.next()?, parts.next()?, parts.next()?, parts.next()?);
        let session =
            CookieContent { person: person.into(), expires: expires.parse().ok()?, nonce: nonce.into() };
        let token = token(person)?;
        let good: bool = session.mac(token, purpose).ct_eq(&hex::decode(signature).ok()?).into();
        (good && now.as_second() < session.expires).then_some((session, token))
    }
}

fn hmac(key: &[u8]) -> Hmac<Sha256> {
    // Hash the key first, so that a token of any length fits into one block.
    let mut block = [0u8; 64];
    block[..32].copy_from_slice(&Sha256::digest(key));
    Hmac::<Sha256>::new(&block.into())
}

/// Returns the person with this token. Compares every token in constant time, so that the timing
/// reveals nothing.
pub fn person_of<'a>(app: &'a App, offered: &str) -> Option<&'a str> {
    let offered = Sha256::digest(offered.as_bytes());
    let mut found = None;
    for known in &app.config.people {
        if Sha256::digest(known.token.expose_secret().as_bytes()).ct_eq(&offered).into() {
            found = Some(known.person.as_str());
        }
    }
    found
}

pub(crate) fn is_https(app: &App) -> bool {
    app.config.server.public_url.as_deref().is_some_and(|url| url.starts_with("https://"))
}

/// Returns the cookie's name. With the prefix `__Host-`, browsers accept it only from this host
/// over HTTPS.
fn cookie_name(app: &App) -> &'static str {
    if is_https(app) { "__Host-petrel" } else { "petrel" }
}

fn cookie(app: &App, value: &str, seconds: i64) -> String {
    let secure = if is_https(app) { "; Secure" } else { "" };
    format!("{}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}", cookie_name(app))
}

/// Starts a session for a person with a token. Returns its cookie.
pub async fn begin(app: &App, person: &str, now: Timestamp) -> Result<String, ErrorPage> {
    let token = token_of(app, person).ok_or(ErrorPage::SignedOut)?;
    let content = CookieContent::new(person, now, SESSION_LASTS);
    let (actor, expires) = (actor_of(person)?, now + SESSION_LASTS);
    let session = ledger::Session { actor, groups: Vec::new(), expires, token: None };
    app.ledger.people().begin_session(&content.nonce, &session).await?;
    Ok(cookie(app, &content.sign(token, Purpose::Session), SESSION_LASTS.as_secs()))
}

fn actor_of(person: &str) -> Result<Actor, ErrorPage> {
    let actor = format!("console:{person}").parse::<Actor>();
    actor.map_err(|_| {
        ErrorPage::Bad(format!("{person} is not a valid user name for the console. Ask an administrator."))
    })
}

/// Starts a session for a person from the identity provider. Returns its cookie.
pub async fn begin_oidc(
    app: &App,
    actor: Actor,
    groups: Vec<String>,
    now: Timestamp,
) -> Result<String, LedgerError> {
    // All sessions of an identity share its groups, so a stolen one would gain each new group.
    app.ledger.people().end_sessions_with_other_groups(&actor, &groups).await?;
    let secret = bearer::new_secret();
    let token = bearer::sign_in_proof(app, &actor);
    let session = ledger::Session { actor, groups, expires: now + SESSION_LASTS, token };
    app.ledger.people().begin_session(&bearer::browser_id(&secret), &session).await?;
    Ok(cookie(app, &secret, SESSION_LASTS.as_secs()))
}

/// Ends all sessions of a person, in browsers and terminals. Returns a cookie that replaces the old
/// one.
pub async fn end(app: &App, holder: &SessionUser) -> Result<String, LedgerError> {
    let mut actors = vec![holder.actor.clone()];
    if let Some(who) = app.gate.who(&holder.actor).await? {
        actors.extend(actors_of(app, &who.person).await?);
    }
    app.ledger.people().end_session(&holder.session, &actors).await?;
    Ok(cookie(app, "", 0))
}

/// Returns a short-lived proof that somebody has entered the token of this person. If there is a
/// `current` session, the proof is valid only in that session, which ends when the proof is used.
pub fn sign_token_proof(
    app: &App,
    current: Option<&SessionUser>,
    person: &str,
    now: Timestamp,
) -> Option<String> {
    let nonce = current.map(|current| current.csrf.clone()).unwrap_or_default();
    let content = CookieContent { nonce, ..CookieContent::new(person, now, QUESTION_LASTS) };
    Some(content.sign(token_of(app, person)?, Purpose::Instead))
}

/// Returns the person of a proof from [`sign_token_proof`].
pub fn verify_token_proof(
    app: &App,
    current: Option<&SessionUser>,
    proof: &str,
    now: Timestamp,
) -> Option<String> {
    let (content, _) = CookieContent::verify(proof, Purpose::Instead, now, |person| token_of(app, person))?;
    (content.nonce == current.map_or("", |current| &current.csrf)).then_some(content.person)
}

fn token_of<'a>(app: &'a App, person: &str) -> Option<&'a SecretString> {
    app.config.people.iter().find(|known| known.person == person).map(|known| &known.token)
}

pub(crate) fn cookie_value<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // Decode each cookie separately, because those of a sibling subdomain can contain any bytes.
    let cookies = headers.get_all(header::COOKIE).iter();
    let pairs = cookies.flat_map(|cookies| cookies.as_bytes().split(|byte| *byte == b';'));
    let mut pairs = pairs.filter_map(|pair| std::str::from_utf8(pair).ok());
    // Do not trim Unicode spaces. A sibling subdomain can set `__Host-petrel` with one in front.
    pairs.find_map(|pair| pair.trim_ascii().strip_prefix(name)?.strip_prefix('='))
}

impl FromRequestParts<App> for SessionUser {
    type Rejection = ErrorPage;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<SessionUser, ErrorPage> {
        // Browsers send the cookie also if a sibling subdomain loads an image or prefetches a page.
        // That must not mark a room as read.
        let is_embedded =
            header(parts, "sec-fetch-site") == "same-site" && header(parts, "sec-fetch-dest") != "document";
        if is_embedded || super::form::is_prefetch(&parts.headers) {
            return Err(ErrorPage::Forged);
        }
        let Some(cookie) = cookie_of(app, &parts.headers) else { return Err(sign_in_first(parts)) };
        user_of(app, cookie).await?.ok_or_else(|| sign_in_first(parts))
    }
}

/// Returns the value of a request's session cookie.
pub(crate) fn cookie_of<'a>(app: &App, headers: &'a HeaderMap) -> Option<&'a str> {
    cookie_value(headers, cookie_name(app))
}

/// Returns the user of a session cookie, or `None` if the cookie is not valid.
pub(crate) async fn user_of(app: &App, cookie: &str) -> Result<Option<SessionUser>, ErrorPage> {
    let now = app.now();
    if let Some(ledger::Session { actor, expires, .. }) = bearer::browser(app, cookie, now).await? {
        let csrf = hex::encode(Sha256::digest(format!("form {cookie}")));
        return Ok(Some(SessionUser { actor, csrf, session: bearer::browser_id(cookie), expires }));
    }
    let session = CookieContent::verify(cookie, Purpose::Session, now, |person| token_of(app, person));
    let Some((session, token)) = session else { return Ok(None) };
    let actor = actor_of(&session.person)?;
    // Accept only a browser's session. A stored session with a token belongs to a terminal.
    let is_own = |stored: &ledger::Session| stored.actor == actor && stored.token.is_none();
    let stored = app.ledger.people().session(&session.nonce, now).await?.filter(is_own);
    // Use the exact expiry time from the database. A terminal that signs in through this browser
    // session inherits that time, by which Petrel matches the two sessions at a sign-out.
    let Some(ledger::Session { expires, .. }) = stored else { return Ok(None) };
    Ok(Some(SessionUser { actor, csrf: session.csrf(token), session: session.nonce, expires }))
}

impl FromRequestParts<App> for Viewer {
    type Rejection = ErrorPage;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Viewer, ErrorPage> {
        let holder = SessionUser::from_request_parts(parts, app).await?;
        // Check the policy for each request, so that removing a person takes effect immediately.
        let Some(who) = app.gate.who(&holder.actor).await? else {
            return Err(ErrorPage::UnknownIdentity(holder));
        };
        let SessionUser { actor, csrf, session, expires } = holder;
        let menu = match wants_page(parts) {
            true => Menu::read(app, &actor, &who, app.now()).await?,
            false => Menu::default(),
        };
        Ok(Viewer { actor, name: who.person.0, groups: who.groups, csrf, session, expires, menu })
    }
}

fn sign_in_first(parts: &Parts) -> ErrorPage {
    // After signing in, return to the home page instead of the form's target, because the submitted
    // content is lost.
    let here = parts.uri.path_and_query().filter(|_| parts.method == Method::GET);
    let to = here.map_or("/", |path| path.as_str()).to_string();
    if !wants_page(parts) {
        ErrorPage::SignedOut
    } else if header(parts, "sec-fetch-site") == "cross-site" {
        ErrorPage::Hop(to)
    } else {
        ErrorPage::SignIn(to)
    }
}

/// Whether a browser requests a page. Scripts and streams request other content types.
fn wants_page(parts: &Parts) -> bool {
    header(parts, "accept").contains("text/html")
}

fn header<'a>(parts: &'a Parts, name: &str) -> &'a str {
    parts.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn session() -> CookieContent {
        CookieContent { person: "ann".into(), expires: 1_000, nonce: "n0".into() }
    }

    #[test]
    fn a_cookie_with_a_unicode_space_before_its_name_is_another_cookie() {
        for space in ['\u{85}', '\u{a0}', '\u{2000}'] {
            let cookies = format!("{space}__Host-petrel=planted; __Host-petrel=own");
            let cookies = axum::http::HeaderValue::from_bytes(cookies.as_bytes()).unwrap();
            let headers = HeaderMap::from_iter([(header::COOKIE, cookies)]);
            assert_eq!(cookie_value(&headers, "__Host-petrel"), Some("own"));
        }
    }

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn verify(cookie: &str, token: &SecretString, now: i64) -> bool {
        CookieContent::verify(cookie, Purpose::Session, at(now), |person| (person == "ann").then_some(token))
            .is_some()
    }

    #[test]
    fn a_session_is_valid_until_it_expires() {
        let token = SecretString::from("0123456789abcdef");
        let cookie = session().sign(&token, Purpose::Session);
        assert!(verify(&cookie, &token, 999));
        assert!(!verify(&cookie, &token, 1_000));
    }

    #[test]
    fn a_name_can_contain_dots() {
        let token = SecretString::from("0123456789abcdef");
        let cookie = CookieContent { person: "ann.b.lee".into(), ..session() }.sign(&token, Purpose::Session);
        let verified = CookieContent::verify(&cookie, Purpose::Session, at(1), |_| Some(&token));
        assert_eq!(verified.unwrap().0.person, "ann.b.lee");
    }

    #[test]
    fn a_changed_token_ends_sessions_of_the_old_token() {
        let cookie = session().sign(&"0123456789abcdef".into(), Purpose::Session);
        assert!(!verify(&cookie, &"0123456789abcdeF".into(), 1));
    }

    #[test]
    fn the_proof_of_an_entered_token_is_not_a_session() {
        let token = SecretString::from("0123456789abcdef");
        assert!(!verify(&session().sign(&token, Purpose::Instead), &token, 1));
    }

    #[test]
    fn the_form_token_is_not_the_cookie_and_differs_between_sessions() {
        let token = SecretString::from("0123456789abcdef");
        let other = CookieContent { nonce: "n1".into(), ..session() };
        assert!(!session().sign(&token, Purpose::Session).contains(&session().csrf(&token)));
        assert_ne!(session().csrf(&token), other.csrf(&token));
    }

    proptest! {
        #[test]
        fn a_changed_cookie_is_refused(at in 0usize..120, with in any::<char>()) {
            let token = SecretString::from("0123456789abcdef");
            let good = session().sign(&token, Purpose::Session);
            let mut chars: Vec<char> = good.chars().collect();
            let at = at % chars.len();
            // Skip changes between upper and lower case, because they do not alter a hexadecimal
            // digit.
            prop_assume!(!chars[at].eq_ignore_ascii_case(&with));
            chars[at] = with;
            prop_assert!(!verify(&chars.into_iter().collect::<String>(), &token, 1));
        }

        #[test]
        fn an_arbitrary_text_is_not_a_session(text in any::<String>()) {
            prop_assert!(!verify(&text, &"0123456789abcdef".into(), 0));
        }
    }
}
