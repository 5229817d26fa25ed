//! Runs the client and server state machines against each other.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::RequestBody;
use protocol::frame::{encode_request, request_header};
use protocol::messages::{
    ApiVersionsRequest, MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};

use super::*;
use crate::Principal;
use crate::jaas::LoginModule;
use crate::scram::ScramCredential;

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const START: Duration = Duration::ZERO;
/// The time since the Unix epoch at [`START`].
pub(super) const UNIX_START: Duration = Duration::from_secs(1000);

fn session(mechanisms: &[Mechanism], lifetime: Option<Duration>) -> ServerSession {
    let jaas = r#"a.PlainLoginModule required username="node" password="hush" user_tim="tanstaaftanstaaf"
                  user_Kurt="xipj3plmq" user_alice="hush" user_bob="hush";"#;
    let modules = [LoginModule::parse(jaas).unwrap()];
    let mut settings = SaslSettings::new(1024, Duration::ZERO);
    for mechanism in mechanisms {
        settings.try_enable(*mechanism, lifetime, &modules).unwrap();
    }
    ServerSession::new(Arc::new(settings))
}

fn frame(version: i16, body: impl Into<RequestBody>) -> Bytes {
    let body = body.into();
    let header = request_header(body.api_key(), version, 1, None);
    protocol::join_parts(encode_request(header, &body).unwrap()).unwrap().slice(4..)
}

fn handshake(version: i16) -> Bytes {
    frame(version, SaslHandshakeRequest { mechanism: "PLAIN".into() })
}

pub(super) fn metadata() -> Bytes {
    frame(12, MetadataRequest::default())
}

/// Returns when the client would renew its session, or its error and the server's cause.
pub(super) fn authenticate(
    server: &mut ServerSession,
    login: &Login,
    now: Duration,
) -> Result<Option<Duration>, String> {
    let (mut client, mut request) =
        ClientHandshake::start_at(login, "test", "abc".into(), UNIX_START + now).unwrap();
    loop {
        let mut step = server.on_frame_at(&request.slice(4..), now, UNIX_START + now);
        if let ServerStep::FindCredential(user, mechanism) = step {
            let credential = || ScramCredential::from_password(mechanism, "hush", b"salt", 4096);
            step = server.on_credential(["alice", "bob"].contains(&&*user).then(credential), "xyz");
        }
        let (response, cause) = match step {
            ServerStep::Respond(response) => (response, String::new()),
            ServerStep::Fail { response: Some(response), cause } => (response, cause),
            ServerStep::Fail { cause, .. } | ServerStep::Close(cause) => return Err(cause),
            ServerStep::Serve | ServerStep::FindCredential(..) => return Err("served".into()),
        };
        match client.on_response(response.slice(4..)) {
            Ok(ClientStep::Send(next)) => request = next,
            Ok(ClientStep::Done { renew_after }) => return Ok(renew_after),
            Err(error) => return Err(format!("{error} / {cause}")),
        }
    }
}

pub(super) fn is_served(server: &mut ServerSession, frame: &Bytes, now: Duration) -> bool {
    matches!(server.on_frame_at(frame, now, UNIX_START + now), ServerStep::Serve)
}

#[test]
fn each_mechanism_accepts_only_the_right_password() {
    for mechanism in Mechanism::WITH_PASSWORD {
        let mut server = session(&Mechanism::WITH_PASSWORD, None);
        let login = Login::new(mechanism, "alice", "hush");
        assert_eq!(authenticate(&mut server, &login, START), Ok(None));
        assert_eq!(server.principal(), Some(&Principal::user("alice")));
        assert!(server.is_final() && is_served(&mut server, &metadata(), 1000 * SECOND));
        assert!(!format!("{login:?} {:?}", server.settings()).contains("hush"));
        let mut messages = Vec::new();
        for (user, password) in [("alice", "hush!"), ("hush", "alice"), ("node", "hush")] {
            let mut server = session(&Mechanism::WITH_PASSWORD, None);
            let login = Login::new(mechanism, user, password);
            let error = authenticate(&mut server, &login, START).unwrap_err();
            assert!(!error.contains("hush"), "{error}");
            assert!(server.principal().is_none() && !is_served(&mut server, &metadata(), START));
            messages.push(error.split(" / ").next().unwrap().to_owned());
        }
        messages.dedup();
        assert_eq!(messages.len(), 1, "an unknown user gets the message of a wrong password");
    }
}

/// The first two tokens are the examples of RFC 4616.
#[test]
fn plain_tokens_are_checked_after_a_version_0_handshake() {
    for (token, is_accepted) in [
        ("\0tim\0tanstaaftanstaaf", true),
        ("Ursel\0Kurt\0xipj3plmq", false),
        ("Kurt\0Kurt\0xipj3plmq", true),
        ("\0Kurt\0xipj3plmq\0", false),
        ("\0Kurt\0", false),
        ("", false),
    ] {
        let mut server = session(&[Mechanism::Plain], None);
        assert!(matches!(
            server.on_frame_at(&handshake(0), START, UNIX_START),
            ServerStep::Respond(_)
        ));
        match server.on_frame_at(&token.into(), START, UNIX_START) {
            ServerStep::Respond(response) => assert!(is_accepted && response == [0_u8; 4][..]),
            step => {
                assert!(!is_accepted && matches!(step, ServerStep::Fail { response: None, .. }))
            }
        }
        assert_eq!(server.principal().is_some(), is_accepted, "{token:?}");
    }
}

#[test]
fn only_one_api_versions_request_is_served_before_authentication() {
    let versions = frame(0, ApiVersionsRequest::default());
    let auth_bytes = "\0alice\0hush".into();
    let token = frame(1, SaslAuthenticateRequest { auth_bytes, ..Default::default() });
    let closes = |frames: &[&Bytes]| {
        let mut server = session(&[Mechanism::Plain], None);
        let mut steps = frames.iter().map(|frame| server.on_frame_at(frame, START, UNIX_START));
        steps.position(|step| matches!(step, ServerStep::Close(_)))
    };
    assert_eq!(closes(&[&versions, &handshake(1), &token, &metadata(), &versions]), None);
    assert_eq!(closes(&[&metadata()]), Some(0));
    assert_eq!(closes(&[&Bytes::new()]), Some(0));
    assert_eq!(closes(&[&token]), Some(0));
    assert_eq!(closes(&[&versions, &versions]), Some(1));
    assert_eq!(closes(&[&handshake(1), &metadata()]), Some(1));
    assert_eq!(closes(&[&handshake(1), &handshake(1)]), Some(1));
}

#[test]
fn disabled_mechanism_is_reported_with_the_enabled_ones() {
    let mut server = session(&[Mechanism::ScramSha512], None);
    let error = authenticate(&mut server, &Login::new(Mechanism::Plain, "alice", "hush"), START);
    assert!(error.unwrap_err().contains("offers [SCRAM-SHA-512] / PLAIN is not in sasl.enabled"));
}

#[test]
fn session_expires_unless_the_same_user_reauthenticates() {
    let alice = Login::new(Mechanism::Plain, "alice", "hush");
    let authenticated = || {
        let mut server = session(&Mechanism::WITH_PASSWORD, Some(10 * SECOND));
        assert_eq!(authenticate(&mut server, &alice, START), Ok(Some(8 * SECOND)));
        server
    };
    let mut server = authenticated();
    assert!(!server.is_final() && is_served(&mut server, &metadata(), 10 * SECOND));
    assert!(!is_served(&mut server, &metadata(), 11 * SECOND));

    let mut server = authenticated();
    assert!(authenticate(&mut server, &alice, 20 * SECOND).is_ok(), "an idle client may be late");
    assert!(is_served(&mut server, &handshake(1), 20 * SECOND), "at most once a second");
    assert!(is_served(&mut server, &metadata(), 30 * SECOND));

    for (login, cause) in [
        (Login::new(Mechanism::Plain, "bob", "hush"), "from User.alice: User.bob"),
        (Login::new(Mechanism::ScramSha256, "alice", "hush"), "must keep the mechanism"),
        (Login::new(Mechanism::Plain, "alice", "old"), "wrong password"),
    ] {
        let mut server = authenticated();
        assert!(authenticate(&mut server, &login, SECOND).unwrap_err().contains(cause), "{cause}");
        assert!(server.principal().is_none() && !is_served(&mut server, &metadata(), SECOND));
    }
}
