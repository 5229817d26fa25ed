//! OAUTHBEARER logins. Each input is sent both as a whole message and as the claims of a token.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use protocol::frame::{encode_request, request_header};
use protocol::messages::SaslHandshakeRequest;
use protocol::{ApiKey, RequestBody};
use security::jaas::LoginModule;
use security::sasl::{Mechanism, SaslSettings, ServerSession};

const JAAS: &str = r#"OAuthBearerLoginModule required unsecuredValidatorRequiredScope="a";"#;
const CLAIMS: &str = r#"{"sub":"alice","iat":1,"exp":2.5e3,"scope":["a","b"]}"#;

fn message(claims: &[u8]) -> Vec<u8> {
    let [header, claims] = [br#"{"alg":"none"}"#, claims].map(|it| URL_SAFE_NO_PAD.encode(it));
    format!("n,a=alice,\x01auth=Bearer {header}.{claims}.\x01key=value\x01\x01").into_bytes()
}

/// Whether a message logs in. After a version 0 handshake, messages have no request header.
fn logs_in(message: Vec<u8>) -> bool {
    let mut settings = SaslSettings::new(usize::MAX, Duration::ZERO);
    let modules = [LoginModule::parse(JAAS).unwrap()];
    settings.try_enable(Mechanism::OAuthBearer, None, &modules).unwrap();
    let mut session = ServerSession::new(Arc::new(settings));
    let body = RequestBody::from(SaslHandshakeRequest { mechanism: "OAUTHBEARER".into() });
    let parts = encode_request(request_header(ApiKey::SaslHandshake, 0, 1, None), &body).unwrap();
    for frame in [protocol::join_parts(parts).unwrap().slice(4..), message.into(), "\x01".into()] {
        session.on_frame_at(&frame, Duration::ZERO, Duration::from_secs(1000));
    }
    session.principal().is_some()
}

pub fn run(input: &[u8]) {
    logs_in(input.to_vec());
    logs_in(message(input));
}

pub fn seeds() -> Vec<Vec<u8>> {
    let valid = message(CLAIMS.as_bytes());
    assert!(logs_in(valid.clone()), "the seed is rejected");
    vec![valid, CLAIMS.into()]
}
