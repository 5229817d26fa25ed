//! The four messages of a SCRAM exchange. Errors are fixed texts that quote no input.

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use subtle::ConstantTimeEq;

use super::{Password, ScramCredential, ScramMechanism};

const MALFORMED: &str = "malformed SCRAM message";
/// The header `n,,` in base64: no channel binding and no authorization id.
const PLAIN_HEADER: &str = "biws";

/// The value of the next attribute, which must start with `name`.
fn attribute<'a>(
    attributes: &mut std::str::Split<'a, char>,
    name: &str,
) -> Result<&'a str, &'static str> {
    let value = attributes.next().and_then(|attribute| attribute.strip_prefix(name));
    value.filter(|value| !value.is_empty()).ok_or(MALFORMED)
}

fn text(message: &[u8]) -> Result<&str, &'static str> {
    std::str::from_utf8(message).map_err(|_| MALFORMED)
}

fn decode(value: &str) -> Result<Vec<u8>, &'static str> {
    BASE64.decode(value).map_err(|_| MALFORMED)
}

fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(escaped: &str) -> Result<String, &'static str> {
    let name = escaped.replace("=2C", ",").replace("=3D", "=");
    if escape(&name) == escaped { Ok(name) } else { Err(MALFORMED) }
}

fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    one.iter().zip(other).map(|(one, other)| one ^ other).collect()
}

/// The client's first message, as the server reads it.
pub(crate) struct ClientFirst {
    pub(crate) user: String,
    /// The identity that the client wants to assume, if it names one.
    pub(crate) authorization_id: Option<String>,
    header: String,
    bare: String,
    nonce: String,
}

impl ClientFirst {
    pub(crate) fn parse(message: &[u8]) -> Result<ClientFirst, &'static str> {
        let message = text(message)?;
        let (identity, bare) =
            message.strip_prefix("n,").and_then(|rest| rest.split_once(',')).ok_or(MALFORMED)?;
        let authorization_id = match identity {
            "" => None,
            _ => Some(unescape(identity.strip_prefix("a=").ok_or(MALFORMED)?)?),
        };
        let mut attributes = bare.split(',');
        let user = unescape(attribute(&mut attributes, "n=")?)?;
        let nonce = attribute(&mut attributes, "r=")?.to_owned();
        if attributes.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true")) {
            return Err("delegation tokens are not supported");
        }
        let header = BASE64.encode(format!("n,{identity},"));
        Ok(ClientFirst { user, authorization_id, header, bare: bare.to_owned(), nonce })
    }

    pub(crate) fn challenge(
        self,
        mechanism: ScramMechanism,
        credential: ScramCredential,
        server_nonce: &str,
    ) -> Challenge {
        let nonce = format!("{}{server_nonce}", self.nonce);
        let salt = BASE64.encode(&credential.salt);
        let message = format!("r={nonce},s={salt},i={}", credential.iterations);
        Challenge { first: self, mechanism, credential, nonce, message }
    }
}

/// The server's first message, and what it needs to verify the client's proof.
pub(crate) struct Challenge {
    pub(crate) first: ClientFirst,
    pub(crate) message: String,
    mechanism: ScramMechanism,
    credential: ScramCredential,
    nonce: String,
}

impl Challenge {
    /// Verifies the client's final message and returns the server's.
    pub(crate) fn verify(&self, message: &[u8]) -> Result<String, &'static str> {
        let (signed, proof) = text(message)?.rsplit_once(",p=").ok_or(MALFORMED)?;
        let mut attributes = signed.split(',');
        let header = attribute(&mut attributes, "c=")?;
        // Before 2.6.1, librdkafka repeats its own nonce in front. Kafka accepts that too.
        let is_same_exchange = attribute(&mut attributes, "r=")?.ends_with(&self.nonce);
        if !is_same_exchange || (header != self.first.header && header != PLAIN_HEADER) {
            return Err("the final SCRAM message belongs to another exchange");
        }
        let transcript = format!("{},{},{signed}", self.first.bare, self.message);
        let (mechanism, credential) = (self.mechanism, &self.credential);
        let signature = mechanism.hmac(&credential.stored_key, transcript.as_bytes());
        let proof = decode(proof)?;
        let stored_key = mechanism.hash(&xor(&proof, &signature));
        if proof.len() != signature.len() || !bool::from(stored_key.ct_eq(&credential.stored_key)) {
            return Err("wrong password");
        }
        let signature = mechanism.hmac(&credential.server_key, transcript.as_bytes());
        Ok(format!("v={}", BASE64.encode(signature)))
    }
}

/// The client's side of an exchange.
pub(crate) struct ScramClient {
    mechanism: ScramMechanism,
    bare: String,
    nonce: String,
    /// The signature that the server must send. `None` until the challenge has arrived.
    server_signature: Option<Vec<u8>>,
}

impl ScramClient {
    /// Starts an exchange and returns the first message.
    pub(crate) fn start(mechanism: ScramMechanism, user: &str, nonce: &str) -> (Self, String) {
        let bare = format!("n={},r={nonce}", escape(user));
        let message = format!("n,,{bare}");
        (ScramClient { mechanism, bare, nonce: nonce.to_owned(), server_signature: None }, message)
    }

    /// Returns the reply to a message, or `None` once the server has proved its identity.
    pub(crate) fn on_message(
        &mut self,
        message: &[u8],
        password: &Password,
    ) -> Result<Option<String>, &'static str> {
        let message = text(message)?;
        let mut attributes = message.split(',');
        if let Some(expected) = &self.server_signature {
            return match decode(attribute(&mut attributes, "v=")?)?.ct_eq(expected).into() {
                true => Ok(None),
                false => Err("the server's SCRAM signature is wrong"),
            };
        }
        let nonce = attribute(&mut attributes, "r=")?;
        let salt = decode(attribute(&mut attributes, "s=")?)?;
        let iterations = attribute(&mut attributes, "i=")?.parse().map_err(|_| MALFORMED)?;
        if !nonce.starts_with(&self.nonce) {
            return Err("the server's SCRAM challenge belongs to another exchange");
        }
        if !(ScramMechanism::MIN_ITERATIONS..=ScramMechanism::MAX_ITERATIONS).contains(&iterations)
        {
            return Err("the server's SCRAM iteration count is not between 4096 and 16384");
        }
        let mechanism = self.mechanism;
        let salted = password.salted(mechanism, &salt, iterations);
        let keys = ScramCredential::from_salted_password(mechanism, &salted, &salt, iterations);
        let signed = format!("c={PLAIN_HEADER},r={nonce}");
        let transcript = format!("{},{message},{signed}", self.bare);
        let signature = mechanism.hmac(&keys.stored_key, transcript.as_bytes());
        let proof = BASE64.encode(xor(&mechanism.client_key(&salted), &signature));
        self.server_signature = Some(mechanism.hmac(&keys.server_key, transcript.as_bytes()));
        Ok(Some(format!("{signed},p={proof}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";

    fn start(mechanism: ScramMechanism, user: &str) -> (ScramClient, Challenge) {
        let salt = decode(SALT).unwrap();
        let credential = ScramCredential::from_password(mechanism, "pencil", &salt, 4096);
        let (client, first) = ScramClient::start(mechanism, user, CLIENT_NONCE);
        let first = ClientFirst::parse(first.as_bytes()).unwrap();
        (client, first.challenge(mechanism, credential, SERVER_NONCE))
    }

    /// SHA-256 is the example of RFC 7677. SHA-512 has the same inputs, and was computed with
    /// Python's hashlib.
    #[test]
    fn both_sides_produce_the_test_vectors() {
        for (mechanism, proof, signature) in [
            (
                ScramMechanism::Sha256,
                "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
                "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
            ),
            (
                ScramMechanism::Sha512,
                "gMGXRcevScNtxZ6/8lQYpGtnsNAc3mGcmNomv+xnoOMw+3R2xNJdMNnzMlTN8PPC6wdp6dybEmDYXYTxwnYPJQ==",
                "ZQnYEgWQMFmmsM8aQMF0nDDCy/AgCzkwk8CmMZYcMg0vSVlKDanekLtifDSeVGT4+5ZxXnJq199RVG2rR7N7Zw==",
            ),
        ] {
            let (mut client, server) = start(mechanism, "user");
            let nonce = format!("{CLIENT_NONCE}{SERVER_NONCE}");
            assert_eq!(server.message, format!("r={nonce},s={SALT},i=4096"));
            let last = client
                .on_message(server.message.as_bytes(), &Password::new("pencil"))
                .unwrap()
                .unwrap();
            assert_eq!(last, format!("c=biws,r={nonce},p={proof}"));
            let verifier = server.verify(last.as_bytes()).unwrap();
            assert_eq!(verifier, format!("v={signature}"));
            assert_eq!(client.on_message(verifier.as_bytes(), &Password::new("pencil")), Ok(None));
        }
    }

    #[test]
    fn wrong_or_altered_proofs_are_rejected() {
        let (mut client, server) = start(ScramMechanism::Sha256, "user");
        let wrong =
            client.on_message(server.message.as_bytes(), &Password::new("pen")).unwrap().unwrap();
        assert_eq!(server.verify(wrong.as_bytes()), Err("wrong password"));
        let (mut client, server) = start(ScramMechanism::Sha256, "user");
        let right = client
            .on_message(server.message.as_bytes(), &Password::new("pencil"))
            .unwrap()
            .unwrap();
        let (signed, proof) = right.rsplit_once(",p=").unwrap();
        let longer = BASE64.encode([decode(proof).unwrap(), vec![0]].concat());
        for altered in [
            right.replace("$k0", "$k1"),
            right.replace("biws", "eSws"),
            format!("{signed},p="),
            format!("{signed},p={longer}"),
            signed.to_owned(),
        ] {
            assert!(server.verify(altered.as_bytes()).is_err(), "{altered}");
        }
    }

    #[test]
    fn client_rejects_a_server_that_does_not_know_the_credential() {
        let (mut client, server) = start(ScramMechanism::Sha256, "user");
        for challenge in [
            server.message.replace("4096", "1"),
            server.message.replace("4096", "2000000000"),
            server.message.replace("rOpr", "other"),
        ] {
            assert!(
                client.on_message(challenge.as_bytes(), &Password::new("pencil")).is_err(),
                "{challenge}"
            );
        }
        client.on_message(server.message.as_bytes(), &Password::new("pencil")).unwrap();
        assert!(client.on_message(b"v=AAAA", &Password::new("pencil")).is_err());
        assert!(client.on_message(b"", &Password::new("pencil")).is_err());
    }

    #[test]
    fn names_are_escaped_and_malformed_first_messages_are_rejected() {
        let user = "a,b=2C=é";
        assert_eq!(start(ScramMechanism::Sha256, user).1.first.user, user);
        let first = ClientFirst::parse(b"n,a=boss,n=u,r=x,other=1").unwrap();
        assert_eq!(first.authorization_id.as_deref(), Some("boss"));
        for message in
            ["", "n,,", "n,,n=,r=x", "n,,n=a=b,r=x", "p=x,,n=u,r=x", "n,,n=u,r=x,tokenauth=true"]
        {
            assert!(ClientFirst::parse(message.as_bytes()).is_err(), "{message}");
        }
    }
}
