//! Verifies responses of passkeys (Web Authentication, level 2, sections 7.1 and 7.2). Accepts only
//! ES256 and RS256, and only passkeys that verify their user with a fingerprint or a PIN.
//!
//! Petrel requires no attestation, so it can use the public key that the browser has decoded.
//!
//! No library fits. Windows Hello needs RS256, which `passkey-auth` lacks. `webauthn-rs` 0.6,
//! `webauthn_rp` 0.3 and `structured-webauthn` 0.1 need the crate `rsa`, whose vulnerability
//! RUSTSEC-2023-0071 has no fix, and `deny.toml` accepts none. `passki` 0.5 needs `rsa`, the banned
//! `aws-lc-rs`, or `graviola`, which calls itself very new and does not run on every x86-64 or arm64 node.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use ledger::Passkey;
use reqwest::Url;
use ring::signature::{
    ECDSA_P256_SHA256_ASN1, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey, VerificationAlgorithm,
};
use serde::Deserialize;
use sha2::{Digest, Sha256};

/// Flags for "user present" and "user verified".
const CHECKED: u8 = 0b101;
/// The header of each public key on the curve P-256 (RFC 5480).
const P256: [u8; 26] = [
    0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a, 0x86,
    0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
];
/// The size of an uncompressed point on that curve.
const POINT_BYTES: usize = 65;
/// The header of each RSA key with 2,048 bits (RFC 3279). Windows Hello often has only such keys.
const RSA_2048: [u8; 24] = [
    0x30, 0x82, 0x01, 0x22, 0x30, 0x0d, 0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01,
    0x05, 0x00, 0x03, 0x82, 0x01, 0x0f, 0x00,
];
const RSA_KEY_BYTES: usize = 270;

/// The signed data from the browser and the passkey, in Base64url.
#[derive(Deserialize)]
pub struct PasskeyStatement {
    pub client_data: String,
    pub authenticator: String,
}

#[derive(Deserialize)]
struct ClientData {
    r#type: String,
    challenge: String,
    origin: String,
}

fn bytes(text: &str) -> Result<Vec<u8>, &'static str> {
    URL_SAFE_NO_PAD.decode(text).map_err(|_| "The passkey's answer is not valid. Load the page again.")
}

impl PasskeyStatement {
    /// Verifies the data and returns the passkey's counter. `kind` is `webauthn.create` or
    /// `webauthn.get`.
    fn counter(&self, kind: &str, challenge: &str, console: &Url) -> Result<u32, &'static str> {
        let said: ClientData = serde_json::from_slice(&bytes(&self.client_data)?)
            .map_err(|_| "The passkey's answer is not valid. Load the page again.")?;
        let authenticator = bytes(&self.authenticator)?;
        let host = Sha256::digest(console.host_str().unwrap_or_default());
        let (Some(site), Some(&flags), Some(counter)) =
            (authenticator.get(..32), authenticator.get(32), authenticator.get(33..37))
        else {
            return Err("The passkey's answer is incomplete. Load the page again.");
        };
        if said.r#type != kind || said.challenge != challenge {
            Err("The passkey confirmed a different action. Load the page again.")
        } else if said.origin != console.origin().ascii_serialization() || site != host.as_slice() {
            Err(
                "The passkey answered for another site. Open the console at its public address and try again.",
            )
        } else if flags & CHECKED != CHECKED {
            Err("The passkey did not verify your identity. Use a passkey with a fingerprint or a PIN.")
        } else {
            Ok(u32::from_be_bytes(counter.try_into().unwrap_or_default()))
        }
    }

    /// Returns the public key and the counter of a new passkey. `key` has the format of RFC 5480.
    pub fn new_key(&self, key: &str, challenge: &str, console: &Url) -> Result<(Vec<u8>, u32), &'static str> {
        let counter = self.counter("webauthn.create", challenge, console)?;
        let key = bytes(key)?;
        let point = key.strip_prefix(&P256).filter(|point| point.len() == POINT_BYTES && point[0] == 4);
        let rsa = key.strip_prefix(&RSA_2048).filter(|key| key.len() == RSA_KEY_BYTES);
        let key = point
            .or(rsa)
            .ok_or("Petrel does not support the algorithm of this passkey. Use another device.")?;
        Ok((key.to_vec(), counter))
    }

    /// Verifies the signature. Returns the passkey with its new counter.
    pub fn verify(
        &self,
        signature: &str,
        passkey: &Passkey,
        challenge: &str,
        console: &Url,
    ) -> Result<Passkey, &'static str> {
        let counter = self.counter("webauthn.get", challenge, console)?;
        let message =
            [bytes(&self.authenticator)?, Sha256::digest(bytes(&self.client_data)?).to_vec()].concat();
        let algorithm: &dyn VerificationAlgorithm = match passkey.key.len() {
            POINT_BYTES => &ECDSA_P256_SHA256_ASN1,
            _ => &RSA_PKCS1_2048_8192_SHA256,
        };
        UnparsedPublicKey::new(algorithm, &passkey.key)
            .verify(&message, &bytes(signature)?)
            .map_err(|_| "The passkey's signature is not valid. Try again, or use another passkey.")?;
        Ok(Passkey { counter, ..passkey.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::Timestamp;
    use ring::rand::SystemRandom;
    use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
    use serde_json::json;

    fn statement(kind: &str, challenge: &str, origin: &str, host: &str, flags: u8) -> PasskeyStatement {
        let said = json!({"type": kind, "challenge": challenge, "origin": origin, "crossOrigin": false});
        let authenticator = [Sha256::digest(host).as_slice(), &[flags], &7u32.to_be_bytes()].concat();
        PasskeyStatement {
            client_data: URL_SAFE_NO_PAD.encode(said.to_string()),
            authenticator: URL_SAFE_NO_PAD.encode(authenticator),
        }
    }

    #[test]
    fn a_passkey_can_have_an_rsa_key() {
        // OpenSSL has made this key and its signature of the statement `used`.
        let spki = "\
            MIIBIjANBgkqhkiG9w0BAQEFAAOCAQ8AMIIBCgKCAQEAq_yqEBWFVP38Q4mZ37Ak7mo2lFAmAksGo_SpOs89zuYtcq\
            IMH0XmI3fkMnrWcBfo5z1f1fgHOe4PM-EoOLSwWHPsn-eK3GB6g2exwE5F8jfpNASq-zkxODaH5l4Zjr79RgNmhZs0\
            4wLpERfpln01OqA3oRPjFnbGt0HFPw4ZO4e_1xwIuC4IZqpm_nRRJ3Lo3am89HL0imyNs9t54yL-Tfs-LHZxa6Do63\
            6tf2CBBDgtVxz0Yon3mbMwaiBKmK2gaIyUv8YWd2un38ANtx5Bzj8dzAwrOSsK0bkJmikmiqBZyB_DZddjyzocUlk5\
            -ekrF-1hcoosrPnLPa7_FYqnIwIDAQAB";
        let signature = "\
            UTasJ7eXklM9zf6bJ1U1qFEvCOqWrwiU0Dlg-_3aTcPlZlg2xAHvjkcT13cnURD9852XOhgJRssh567YWvX0_twDXH\
            R_ufjO-r-Yc_g0SgTv8HzT-euvbR-gt6K90IXKaLy69esQB13yCT1A-2DOcjFQv1kaCOqS0fNQJDcij89HnuH9u93R\
            DoPXwdXhEC-jl4WSSZDpD1Atz_AKDmLif5WmvZec6pP6x_5VmCP0It1T8o6zPoiEufxylO7SXFieU_B_9itLIpCg-4\
            jGLHxXVGxyiiLjXGKmji_B7fAjn-dQZU4pF5AyMgaSEBULMZwgjKQ_NqYt9xOhGt3cp6KwmQ";
        let console = Url::parse("https://petrel.example.org/").unwrap();
        let made =
            statement("webauthn.create", "c1", "https://petrel.example.org", "petrel.example.org", CHECKED);
        let (key, counter) = made.new_key(spki, "c1", &console).unwrap();
        let passkey = Passkey { id: "k".into(), key, counter, added_at: Timestamp::UNIX_EPOCH };
        let said = r#"{"type":"webauthn.get","challenge":"c2","origin":"https://petrel.example.org"}"#;
        let used = PasskeyStatement { client_data: URL_SAFE_NO_PAD.encode(said), ..made };
        assert!(used.verify(signature, &passkey, "c2", &console).is_ok());
        assert!(used.verify(&signature.to_lowercase(), &passkey, "c2", &console).is_err());
    }

    #[test]
    fn a_passkey_confirms_one_question_on_this_site_after_it_checked_its_user() {
        let random = SystemRandom::new();
        let document = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &random).unwrap();
        let key =
            EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, document.as_ref(), &random).unwrap();
        let console = Url::parse("https://petrel.example.org/").unwrap();
        let (origin, host) = ("https://petrel.example.org", "petrel.example.org");
        let spki = URL_SAFE_NO_PAD.encode([&P256, key.public_key().as_ref()].concat());
        let made = statement("webauthn.create", "c1", origin, host, 0b1000101);
        let (point, counter) = made.new_key(&spki, "c1", &console).unwrap();
        assert!(made.new_key(&spki[4..], "c1", &console).is_err());
        let passkey = Passkey { id: "k".into(), key: point, counter, added_at: Timestamp::UNIX_EPOCH };

        let use_of = |statement: &PasskeyStatement| {
            let parts = [&statement.authenticator, &statement.client_data].map(|text| bytes(text).unwrap());
            let message = [parts[0].clone(), Sha256::digest(&parts[1]).to_vec()].concat();
            let signature = URL_SAFE_NO_PAD.encode(key.sign(&random, &message).unwrap());
            statement.verify(&signature, &passkey, "c2", &console)
        };
        let good = statement("webauthn.get", "c2", origin, host, CHECKED);
        assert_eq!(use_of(&good).unwrap().counter, 7);
        for (statement, why) in [
            (statement("webauthn.create", "c2", origin, host, CHECKED), "a different action"),
            (statement("webauthn.get", "c1", origin, host, CHECKED), "a different action"),
            (statement("webauthn.get", "c2", "https://evil.example", host, CHECKED), "another site"),
            (statement("webauthn.get", "c2", origin, "evil.example", CHECKED), "another site"),
            (statement("webauthn.get", "c2", origin, host, 1), "did not verify"),
        ] {
            assert!(use_of(&statement).unwrap_err().contains(why), "{why}");
        }
        let other = URL_SAFE_NO_PAD.encode(key.sign(&random, b"another message").unwrap());
        assert!(good.verify(&other, &passkey, "c2", &console).unwrap_err().contains("signature"));
    }
}
