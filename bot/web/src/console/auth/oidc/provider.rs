//! Calls the identity provider for its description, its tokens and its claims about a person.

use super::token::{RequiredClaims, verify};
use app::settings::Oidc;
use connect::endpoint::{Login, ServiceRoute};
use connect::webhook::send;
use jsonwebtoken::jwk::JwkSet;
use reqwest::{Client, RequestBuilder};
use secrecy::ExposeSecret;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value};
use text::json;

/// The fields that Petrel needs from the provider's description (OpenID Connect Discovery 1.0).
#[derive(Clone, Deserialize)]
pub struct Provider {
    issuer: String,
    pub authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    #[serde(default)]
    scopes_supported: Vec<String>,
    /// The supported ways to send the client secret. If this field is missing, the provider accepts
    /// `client_secret_basic`.
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct TokenResponse {
    id_token: String,
    access_token: Option<String>,
}

/// The authorization code, with the secrets of the attempt to sign in.
pub struct Exchange<'a> {
    pub code: &'a str,
    pub verifier: &'a str,
    pub nonce: &'a str,
    pub redirect_uri: &'a str,
}

impl Provider {
    pub async fn discover(oidc: Oidc) -> Result<Provider, String> {
        let address = format!("{}/.well-known/openid-configuration", oidc.issuer.trim_end_matches('/'));
        let provider: Provider = read(client(&oidc).await?.get(address)).await?;
        match provider.issuer == oidc.issuer {
            true => Ok(provider),
            false => Err(format!("the provider reports the issuer {}", provider.issuer)),
        }
    }

    /// Returns the default scope. `groups` is not a standard scope, but some providers require it
    /// for the groups claim.
    pub fn default_scope(&self) -> &'static str {
        match self.scopes_supported.iter().any(|scope| scope == "groups") {
            true => "openid email groups",
            false => "openid email",
        }
    }

    /// Returns the provider's claims about the person who has signed in.
    pub async fn claims(&self, oidc: &Oidc, exchange: &Exchange<'_>) -> Result<Map<String, Value>, String> {
        let http = client(oidc).await?;
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", exchange.code),
            ("code_verifier", exchange.verifier),
            ("redirect_uri", exchange.redirect_uri),
        ];
        let mut request = http.post(&self.token_endpoint);
        let methods = self.token_endpoint_auth_methods_supported.as_ref();
        let takes_header = methods.is_none_or(|all| all.iter().any(|method| method == "client_secret_basic"));
        match &oidc.client_secret {
            Some(secret) if takes_header => {
                let (id, secret) = (escape(&oidc.client_id), escape(secret.expose_secret()));
                request = request.basic_auth(id, Some(secret));
            }
            Some(secret) => {
                form.extend([
                    ("client_id", oidc.client_id.as_str()),
                    ("client_secret", secret.expose_secret()),
                ]);
            }
            None => form.push(("client_id", oidc.client_id.as_str())),
        }
        let tokens: TokenResponse = read(request.form(&form)).await?;
        // Do not cache the keys, because providers replace them.
        let keys: JwkSet = read(http.get(&self.jwks_uri)).await?;
        let expected =
            RequiredClaims { issuer: &self.issuer, client_id: &oidc.client_id, nonce: exchange.nonce };
        let claims = verify(&tokens.id_token, &keys, &expected);
        let mut claims = claims.map_err(|why| format!("invalid ID token: {why}"))?;
        claims.retain(|_, value| !value.is_null());
        let is_complete =
            ["email", oidc.groups_claim.as_str()].into_iter().all(|name| claims.contains_key(name));
        let needs_more = !is_complete || !claims.contains_key("email_verified");
        if let (Some(address), Some(token), true) = (&self.userinfo_endpoint, tokens.access_token, needs_more)
        {
            let more: Map<String, Value> = match read(http.get(address).bearer_auth(token)).await {
                // Without `email_verified`, people can still sign in with their subject.
                Err(_) if is_complete => return Ok(claims),
                more => more?,
            };
            if more.get("sub") != claims.get("sub") {
                return Err("the user info and the ID token have different subjects".into());
            }
            add_claims(&mut claims, more);
        }
        Ok(claims)
    }
}

/// Adds the user info to the claims of the ID token, which take precedence.
fn add_claims(claims: &mut Map<String, Value>, mut more: Map<String, Value>) {
    // Keep `email_verified` only if it comes from the same source as the e-mail address that Petrel
    // uses.
    match claims.get("email") {
        None => drop(claims.remove("email_verified")),
        own if own != more.get("email") => drop(more.remove("email_verified")),
        Some(_) => {}
    }
    for (name, value) in more {
        claims.entry(name).or_insert(value);
    }
}

async fn client(oidc: &Oidc) -> Result<Client, String> {
    let login = Login {
        url: &oidc.issuer,
        token_file: None,
        token_env: None,
        user: None,
        password_file: None,
        ca_file: oidc.ca_file.as_deref(),
    };
    login.client(ServiceRoute::MayUseProxy).await
}

async fn read<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, String> {
    json::read(&send(request, "").await?).map_err(|error| format!("invalid provider response: {error}"))
}

/// Escapes a text as in an HTML form (RFC 6749, section 2.3.1).
fn escape(text: &str) -> String {
    let pair = serde_urlencoded::to_string([("", text)]).unwrap_or_default();
    pair.trim_start_matches('=').to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_address_is_not_verified_by_the_claim_for_another_one() {
        let is_verified = |token: Value, info: Value| {
            let mut claims = token.as_object().unwrap().clone();
            add_claims(&mut claims, info.as_object().unwrap().clone());
            claims.contains_key("email_verified")
        };
        let eve = json!({"email": "eve@example.org", "email_verified": true});
        assert!(is_verified(json!({}), eve.clone()));
        assert!(is_verified(json!({"email": "eve@example.org"}), eve.clone()));
        assert!(!is_verified(json!({"email": "kat@example.org"}), eve));
        assert!(!is_verified(json!({"email_verified": true}), json!({"email": "kat@example.org"})));
    }
}
