//! The SASL exchange, request by request. Apache Kafka must produce the same transcript.

use std::time::{Duration, Instant};

use protocol::ErrorCode;
use protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use testkit::client::{Client, Login, Mechanism, SaslError};

use crate::support::secured::{Secured, Setup, login};
use crate::support::{TIMEOUT, permit, wait_for};

const FAILURE_DELAY: Duration = Duration::from_millis(200);
const SETTINGS: &[(&str, &str)] = &[
    ("connection.failed.authentication.delay.ms", "200"),
    ("listener.name.client.scram-sha-256.connections.max.reauth.ms", "3600000"),
    ("listener.name.client.scram-sha-512.connections.max.reauth.ms", "2000"),
];

const EXPECTED: &str = "\
metadata first: closed
oversized frame: closed
GSSAPI: UNSUPPORTED_SASL_MECHANISM [PLAIN, SCRAM-SHA-256, SCRAM-SHA-512], closed
v0 alice-secret: Some(0), open
v0 wrong: None, closed
v2 \"alice|alice|alice-secret\": NONE Some(\"\") 0, open
v2 \"bob|alice|alice-secret\": SASL_AUTHENTICATION_FAILED Some(\"Authentication failed: Client requested an authorization id that is different from username\") 0, closed
v2 \"|alice|\": SASL_AUTHENTICATION_FAILED Some(\"Authentication failed: password not specified\") 0, closed
v2 \"alice\": SASL_AUTHENTICATION_FAILED Some(\"Invalid SASL/PLAIN response: expected 3 tokens, got 1\") 0, closed
PLAIN alice: Authentication failed: Invalid username or password
PLAIN nobody: Authentication failed: Invalid username or password
SCRAM-SHA-256 alice: Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256
SCRAM-SHA-256 nobody: Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256
SCRAM-SHA-512 alice: Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-512
SCRAM-SHA-512 nobody: Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-512
handshake without expiry: ILLEGAL_SASL_STATE [], open
again as alice: ok, open
again as bob: Cannot change principals during re-authentication from User.alice: User.bob, closed
after expiry: renewed open, not renewed closed
";

pub(super) fn state(client: &mut Client) -> &'static str {
    if client.metadata().is_ok() { "open" } else { "closed" }
}

pub(super) fn handshake(client: &mut Client, version: i16, mechanism: &str) -> String {
    let response = client.call(version, SaslHandshakeRequest { mechanism: mechanism.into() });
    let mut response = response.expect("a response");
    response.mechanisms.sort();
    format!(
        "{} [{}]",
        ErrorCode::from_code(response.error_code).kafka_name(),
        response.mechanisms.join(", ")
    )
}

/// Waits until the broker closes the connection because its session has expired.
pub(super) fn wait_for_expiry(client: &mut Client) {
    // Unlike `call`, `send` does not renew the session.
    wait_for("the session to expire", || {
        let sent = client.send(12, testkit::client::metadata_request(None).into());
        sent.and_then(|_| client.read_frame()).is_err()
    });
}

fn before_authentication(connect: &dyn Fn() -> Client) -> String {
    let mut text = format!("metadata first: {}\n", state(&mut connect()));
    let mut client = connect();
    client.send_raw(&[&524_289_i32.to_be_bytes()]).expect("sent");
    let started = Instant::now();
    assert!(client.is_closed() && started.elapsed() < TIMEOUT, "the size alone is rejected");
    text += "oversized frame: closed\n";
    let mut client = connect();
    text += &format!("GSSAPI: {}, {}\n", handshake(&mut client, 1, "GSSAPI"), state(&mut client));
    for password in ["alice-secret", "wrong"] {
        let (mut client, token) = (connect(), format!("\0alice\0{password}"));
        handshake(&mut client, 0, "PLAIN");
        client.send_raw(&[&(token.len() as i32).to_be_bytes(), token.as_bytes()]).expect("sent");
        let size = client.read_frame().ok().map(|frame| frame.len());
        text += &format!("v0 {password}: {size:?}, {}\n", state(&mut client));
    }
    for token in ["alice|alice|alice-secret", "bob|alice|alice-secret", "|alice|", "alice"] {
        let (mut client, auth_bytes) = (connect(), token.replace('|', "\0").into());
        handshake(&mut client, 1, "PLAIN");
        let request = SaslAuthenticateRequest { auth_bytes, ..Default::default() };
        let response = client.call(2, request).expect("a response");
        let (error, lifetime) =
            (ErrorCode::from_code(response.error_code).kafka_name(), response.session_lifetime_ms);
        let message = response.error_message;
        text += &format!("v2 {token:?}: {error} {message:?} {lifetime}, {}\n", state(&mut client));
    }
    text
}

fn transcript(nodes: &Secured) -> String {
    let mut text = before_authentication(&|| Client::connect(&nodes.address(1), TIMEOUT).unwrap());
    for mechanism in Mechanism::WITH_PASSWORD {
        for user in ["alice", "nobody"] {
            let started = Instant::now();
            let error =
                nodes.connect(1, &Login::new(mechanism, user, "hush")).expect_err("rejected");
            // Kafka rounds the delay down to whole milliseconds.
            assert!(started.elapsed() >= FAILURE_DELAY / 2 && error.is::<SaslError>(), "{error:#}");
            text += &format!("{mechanism} {user}: {error}\n");
        }
    }
    let mut client = nodes.client("alice");
    let result = handshake(&mut client, 1, "PLAIN");
    text += &format!("handshake without expiry: {result}, {}\n", state(&mut client));
    for user in ["alice", "bob"] {
        let mut client = nodes.connect(1, &login(Mechanism::ScramSha256, "alice")).expect("alice");
        let result = client.authenticate(&login(Mechanism::ScramSha256, user));
        let result = result.map_or_else(|error| error.to_string(), |()| "ok".into());
        text += &format!("again as {user}: {result}, {}\n", state(&mut client));
    }
    let expiring = || nodes.connect(1, &login(Mechanism::ScramSha512, "alice")).expect("alice");
    let (mut renewed, mut expired) = (expiring(), expiring());
    wait_for_expiry(&mut expired);
    text + &format!("after expiry: renewed {}, not renewed closed\n", state(&mut renewed))
}

#[test]
fn exchanges_follow_kafka_and_log_no_secret() {
    let _permit = permit::shared();
    let settings = [SETTINGS, &[("highwater.request.log.enable", "true")]].concat();
    let mut nodes = Secured::start(&settings);
    assert_eq!(transcript(&nodes), EXPECTED);
    let mut anonymous = Client::connect(&nodes.address(1), TIMEOUT).expect("connected");
    let error = anonymous.metadata().expect_err("closed").to_string();
    assert!(error.contains("if the listener requires SASL"), "{error}");
    let mut describe = protocol::messages::DescribeConfigsRequest::default();
    describe.resources.push(Default::default());
    (describe.resources[0].resource_type, describe.resources[0].resource_name) = (4, "1".into());
    describe.resources[0].configuration_keys = None;
    let described = format!("{:?}", nodes.client("admin").call(4, describe).expect("configs"));
    let output = nodes.process(1).output();
    assert!(described.contains("plain.sasl.jaas.config") && !described.contains("admin-secret"));
    assert!(output.contains("the listener requires SASL"), "{output}");
    assert!(!output.contains("-secret") && !output.contains("hush"), "{output}");
}

#[test]
#[ignore = "needs Java and Kafka"]
fn live_kafka_exchanges_are_the_expected_ones() {
    let _permit = permit::heavy();
    let kafka = Secured::with(Setup { is_kafka: true, settings: SETTINGS, ..Setup::default() });
    assert_eq!(transcript(&kafka), EXPECTED);
}
