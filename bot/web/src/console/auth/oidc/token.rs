//! Verifies ID tokens (OpenID Connect Core 1.0, section 3.1.3.7).

use super::backend;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{Jwk, JwkSet, PublicKeyUse};
use jsonwebtoken::{DecodingKey, Validation, decode, decode_header};
use serde_json::{Map, Value};

const NO_KEY: &str = "no key of the provider has signed the token with RS256 or ES256";
const OTHER_CLIENT: &str = "the token is for another client";

/// The values that an ID token must contain.
pub struct RequiredClaims<'a> {
    pub issuer: &'a str,
    pub client_id: &'a str,
    pub nonce: &'a str,
}

/// Returns the claims of a valid token. The error names the problem. The provider's clock may differ
/// from that of the system by a minute.
pub fn verify(
    token: &str,
    keys: &JwkSet,
    expected: &RequiredClaims<'_>,
) -> Result<Map<String, Value>, String> {
    backend::install();
    let header = decode_header(token).map_err(|_| NO_KEY)?;
    let mut validation = Validation::new(header.alg);
    validation.set_issuer(&[expected.issuer]);
    validation.set_audience(&[expected.client_id]);
    validation.set_required_spec_claims(&["iss", "aud", "exp"]);
    validation.validate_nbf = true;
    let fits = |key: &&Jwk| {
        key.common.public_key_use != Some(PublicKeyUse::Encryption)
            && (header.kid.is_none() || key.common.key_id == header.kid)
    };
    let keys = keys.keys.iter().filter(fits).filter_map(|key| DecodingKey::from_jwk(key).ok());
    let mut results = keys
        .map(|key| decode::<Map<String, Value>>(token, &key, &validation).map_err(|error| error.into_kind()));
    let by_signer = results
        .find(|result| !matches!(result, Err(ErrorKind::InvalidSignature | ErrorKind::InvalidAlgorithm)));
    let claims = by_signer.ok_or(NO_KEY)?.map_err(describe)?.claims;

    // OpenID Connect adds these rules to those of a JWT.
    let is = |name: &str, value: &str| claims.get(name).and_then(Value::as_str) == Some(value);
    let audiences = claims.get("aud").and_then(Value::as_array);
    let has_other_audience = audiences.is_some_and(|all| all.iter().any(|one| one != expected.client_id));
    if (has_other_audience || claims.contains_key("azp")) && !is("azp", expected.client_id) {
        Err(OTHER_CLIENT.into())
    } else if !is("nonce", expected.nonce) {
        Err("the token is from another attempt to sign in".into())
    } else {
        Ok(claims)
    }
}

fn describe(error: ErrorKind) -> String {
    match error {
        ErrorKind::InvalidIssuer => "the token is from another issuer".into(),
        ErrorKind::InvalidAudience => OTHER_CLIENT.into(),
        ErrorKind::ExpiredSignature => "the token has expired".into(),
        ErrorKind::ImmatureSignature => "the token is not valid yet; check the clocks".into(),
        other => format!("the token is malformed: {}", jsonwebtoken::errors::new_error(other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
    use ring::rand::SystemRandom;
    use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
    use serde_json::json;

    fn sign(key: &EcdsaKeyPair, header: &Value, claims: &Value) -> String {
        let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let message = format!("{}.{}", part(header), part(claims));
        let signature = key.sign(&SystemRandom::new(), message.as_bytes()).unwrap();
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    #[test]
    fn only_a_fresh_token_of_this_issuer_for_this_client_and_attempt_is_valid() {
        let random = SystemRandom::new();
        let new = || {
            let document = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &random).unwrap();
            EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, document.as_ref(), &random).unwrap()
        };
        let (key, other) = (new(), new());
        let point = key.public_key().as_ref();
        let number = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        let keys = json!({"keys": [
            {"kty": "AKP", "kid": "other", "alg": "ML-DSA-44", "pub": "AQAB"},
            {"kty": "RSA", "kid": "encrypts", "use": "enc", "alg": "RSA-OAEP", "n": "AQAB", "e": "AQAB"},
            {"kty": "RSA", "kid": "old", "n": "AQAB", "e": "AQAB"},
            {"kty": "EC", "kid": "new", "crv": "P-256", "x": number(&point[1..33]), "y": number(&point[33..])},
        ]});
        let keys: JwkSet = serde_json::from_value(keys).unwrap();
        let expected = RequiredClaims { issuer: "https://id.example.org", client_id: "petrel", nonce: "n" };
        let now = jsonwebtoken::get_current_timestamp();
        let good = json!({
            "iss": "https://id.example.org", "aud": "petrel", "sub": "1", "nonce": "n", "exp": now + 600, "iat": now,
        });
        let check = |token: &str| verify(token, &keys, &expected);
        let header = json!({"alg": "ES256", "kid": "new"});
        let with = |name: &str, value: Value| {
            let mut claims = good.clone();
            claims[name] = value;
            check(&sign(&key, &header, &claims)).map(|_| ())
        };
        assert_eq!(check(&sign(&key, &header, &good)).unwrap()["sub"], "1");
        assert_eq!(with("aud", json!(["petrel"])), Ok(()));
        assert_eq!(with("azp", json!("petrel")), Ok(()));
        for (name, value, why) in [
            ("iss", json!("https://id.example.org/"), "issuer"),
            ("aud", json!("other"), "client"),
            ("aud", json!(["petrel", "other"]), "client"),
            ("azp", json!("other"), "client"),
            ("nonce", json!("m"), "attempt"),
            ("exp", json!(now - 61), "expired"),
            ("exp", json!(null), "exp"),
            ("nbf", json!(now + 600), "clocks"),
        ] {
            assert!(with(name, value.clone()).unwrap_err().contains(why), "{name} {value}");
        }
        assert!(check(&sign(&key, &json!({"alg": "ES256", "kid": "new", "crit": ["x"]}), &good)).is_err());
        assert!(check(&sign(&key, &json!({"alg": "ES256"}), &good)).is_ok(), "without the id of its key");
        let token = sign(&key, &header, &good);
        let (message, _) = token.rsplit_once('.').unwrap();
        let forged = [
            sign(&other, &header, &good),
            sign(&key, &json!({"alg": "ES256", "kid": "old"}), &good),
            sign(&key, &json!({"alg": "HS256"}), &good),
            format!(
                "{}.{}.",
                URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#),
                message.split('.').nth(1).unwrap()
            ),
        ];
        for token in forged {
            assert!(check(&token).unwrap_err().contains("no key"), "{token}");
        }
    }
}
