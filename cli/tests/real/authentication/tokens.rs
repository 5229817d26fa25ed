//! OAUTHBEARER on a real node. Apache Kafka must produce the same transcript.

use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use protocol::ErrorCode;
use protocol::messages::SaslAuthenticateRequest;
use testkit::client::{Client, Login, Mechanism};

use super::wire::{handshake, state, wait_for_expiry};
use crate::support::process::text;
use crate::support::secured::{AUTHORIZER, Secured, Setup, login, token_jaas};
use crate::support::{BINARY, TIMEOUT, permit};

const JAAS_KEY: &str = "listener.name.client.oauthbearer.sasl.jaas.config";
const UNSECURED: &str = r#"{"alg":"none"}"#;

const EXPECTED: &str = r#"valid: NONE 60 min, open
own authorization id and extensions: NONE 60 min, open
other authorization id: SASL_AUTHENTICATION_FAILED Authentication failed: Client requested an authorization id (bob) that is different from the token's principal name (alice), closed
invalid extension: SASL_AUTHENTICATION_FAILED Authentication failed during authentication due to invalid credentials with SASL mechanism OAUTHBEARER, closed
expired: challenge {"status":"invalid_token"}, SASL_AUTHENTICATION_FAILED {"status":"invalid_token"}, closed
expired within the skew: NONE 0 min, closed
issued within the skew: NONE 60 min, open
issued later: challenge {"status":"invalid_token"}, SASL_AUTHENTICATION_FAILED {"status":"invalid_token"}, closed
not before later: NONE 60 min, open
numeric subject: challenge {"status":"invalid_token"}, SASL_AUTHENTICATION_FAILED {"status":"invalid_token"}, closed
scopes in one string: challenge {"status":"insufficient_scope", "scope":"[kafka]"}, SASL_AUTHENTICATION_FAILED {"status":"insufficient_scope", "scope":"[kafka]"}, closed
signed: challenge {"status":"invalid_token"}, SASL_AUTHENTICATION_FAILED {"status":"invalid_token"}, closed
second token: challenge {"status":"invalid_token"}, NONE 60 min, open
v0: [Some(0)], open
v0 expired: [Some(26), None], closed
again as alice: ok, open
again as bob: Cannot change principals during re-authentication from User.alice: User.bob, closed
after expiry: renewed open, not renewed closed
"#;

/// A token for alice that expires after `seconds`. Later `claims` replace earlier ones.
fn token(header: &str, seconds: i64, claims: &str) -> String {
    let expiry = from_now(seconds);
    let claims = format!(r#"{{"sub":"alice","scope":"kafka","exp":{expiry}{claims}}}"#);
    format!("{}.{}.", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims))
}

fn from_now(seconds: i64) -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs() as i64 + seconds
}

fn message(token: &str) -> String {
    format!("n,,\x01auth=Bearer {token}\x01\x01")
}

/// Sends `messages`, acknowledges a final challenge, and describes the responses. Lifetimes are
/// rounded up to ten minutes.
fn exchange(nodes: &Secured, messages: &[String]) -> String {
    let mut client = Client::connect(&nodes.address(1), TIMEOUT).expect("connected");
    handshake(&mut client, 1, "OAUTHBEARER");
    let mut text = String::new();
    for message in messages.iter().map(String::as_str).chain(["\x01"]) {
        let auth_bytes = message.to_owned().into();
        let request = SaslAuthenticateRequest { auth_bytes, ..Default::default() };
        let response = client.call(2, request).expect("a response");
        let error = ErrorCode::from_code(response.error_code);
        if error == ErrorCode::None && !response.auth_bytes.is_empty() {
            text += &format!("challenge {}, ", String::from_utf8_lossy(&response.auth_bytes));
            continue;
        }
        let detail = match error {
            ErrorCode::None => {
                format!(
                    "{} min",
                    response.session_lifetime_ms.unsigned_abs().div_ceil(600_000) * 10
                )
            }
            _ => response.error_message.unwrap_or_default(),
        };
        text += &format!("{} {detail}, ", error.kafka_name());
        break;
    }
    text + state(&mut client)
}

fn transcript(nodes: &Secured) -> String {
    let with = |seconds, claims: &str| message(&token(UNSECURED, seconds, claims));
    let (valid, expired) = (with(3600, ""), with(-700, ""));
    let extended = |pair: &str| valid.replace("\x01\x01", &format!("\x01{pair}\x01\x01"));
    let mut text = String::new();
    for (name, messages) in [
        ("valid", vec![valid.clone()]),
        (
            "own authorization id and extensions",
            vec![extended("id=a=1 2").replace("n,,", "n,a=alice,")],
        ),
        ("other authorization id", vec![valid.replace("n,,", "n,a=bob,")]),
        ("invalid extension", vec![extended("id1=1")]),
        ("expired", vec![expired.clone()]),
        ("expired within the skew", vec![with(-1, "")]),
        ("issued within the skew", vec![with(3600, &format!(r#","iat":{}"#, from_now(500)))]),
        ("issued later", vec![with(3600, &format!(r#","iat":{}"#, from_now(3000)))]),
        ("not before later", vec![with(3600, &format!(r#","nbf":{}"#, from_now(3000)))]),
        ("numeric subject", vec![with(3600, r#","sub":7"#)]),
        ("scopes in one string", vec![with(3600, r#","scope":"kafka other""#)]),
        ("signed", vec![message(&(token(r#"{"alg":"RS256"}"#, 3600, "") + "c2ln"))]),
        ("second token", vec![expired.clone(), valid.clone()]),
    ] {
        text += &format!("{name}: {}\n", exchange(nodes, &messages));
    }
    for (name, messages) in [("v0", &[&*valid][..]), ("v0 expired", &[&*expired, "\x01"])] {
        let mut client = Client::connect(&nodes.address(1), TIMEOUT).expect("connected");
        handshake(&mut client, 0, "OAUTHBEARER");
        let sizes = messages.iter().map(|it| {
            client.send_raw(&[&(it.len() as i32).to_be_bytes(), it.as_bytes()]).expect("sent");
            client.read_frame().ok().map(|frame| frame.len())
        });
        let sizes: Vec<_> = sizes.collect();
        text += &format!("{name}: {sizes:?}, {}\n", state(&mut client));
    }
    text + &sessions(nodes)
}

fn sessions(nodes: &Secured) -> String {
    let mut text = String::new();
    for user in ["alice", "bob"] {
        let mut client = nodes.connect(1, &login(Mechanism::OAuthBearer, "alice")).expect("alice");
        let result = client.authenticate(&login(Mechanism::OAuthBearer, user));
        let result = result.map_or_else(|error| error.to_string(), |()| "ok".into());
        text += &format!("again as {user}: {result}, {}\n", state(&mut client));
    }
    let jaas = token_jaas("alice", r#"unsecuredLoginLifetimeSeconds="2""#);
    let login = Login::from_jaas("OAUTHBEARER", &jaas).expect("a login");
    let [mut renewed, mut expired] = [(); 2].map(|()| nodes.connect(1, &login).expect("alice"));
    wait_for_expiry(&mut expired);
    text + &format!("after expiry: renewed {}, not renewed closed\n", state(&mut renewed))
}

fn start(is_kafka: bool, settings: &[(&str, &str)]) -> Secured {
    let jaas = token_jaas("admin", r#"unsecuredValidatorAllowableClockSkewMs="600000""#);
    let settings = &[settings, &[(JAAS_KEY, &jaas)]].concat();
    let mechanism = Mechanism::OAuthBearer;
    Secured::with(Setup { is_kafka, mechanism, settings, ..Setup::default() })
}

#[test]
fn token_exchanges_follow_kafka_and_log_no_token() {
    let _permit = permit::shared();
    let mut nodes = start(false, &[("highwater.request.log.enable", "true")]);
    assert_eq!(transcript(&nodes), EXPECTED);
    nodes.process(1).wait_for_output("the token has expired");
    let output = nodes.process(1).output();
    assert_eq!(output.matches("for tests only").count(), 1, "{output}");
    // Every header and set of claims starts like this in base64.
    assert!(!output.contains("eyJ"), "{output}");
}

#[test]
#[ignore = "needs Java and Kafka"]
fn live_kafka_token_exchanges_are_the_expected_ones() {
    let _permit = permit::heavy();
    assert_eq!(transcript(&start(true, &[])), EXPECTED);
    let limit = [("listener.name.client.oauthbearer.connections.max.reauth.ms", "1200000")];
    for is_kafka in [false, true] {
        let nodes = start(is_kafka, &limit);
        for (seconds, expected) in [(3600, "NONE 20 min, open"), (600, "NONE 10 min, open")] {
            assert_eq!(exchange(&nodes, &[message(&token(UNSECURED, seconds, ""))]), expected);
        }
    }
}

#[test]
fn tools_log_in_with_a_token_whose_user_is_authorized() {
    let _permit = permit::shared();
    let nodes = start(false, &AUTHORIZER);
    let create_topic = |user: &str, more: &str| {
        let jaas = token_jaas(user, "");
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
             sasl.jaas.config={jaas}\n{more}"
        );
        nodes.certificates.write("client.properties", &properties);
        let mut command = Command::new(BINARY);
        command.args(["topics", "--create", "--topic", "t", "--bootstrap-server"]);
        command.arg(nodes.address(1)).arg("--command-config");
        let output = command.arg(nodes.certificates.path("client.properties")).output();
        let output = output.expect("the tool runs");
        (output.status.success(), text(&output.stdout) + &text(&output.stderr))
    };
    let expired = format!(
        "sasl.jaas.config={}",
        token_jaas("admin", r#"unsecuredLoginLifetimeSeconds="-3600""#)
    );
    let signed = "sasl.oauthbearer.token.endpoint.url=file:///no/such/token";
    for (user, more, expected) in [
        ("alice", "", "TopicAuthorizationException"),
        ("admin", &expired, "the broker rejected the token"),
        ("admin", signed, "sasl.oauthbearer.token.endpoint.url"),
        ("admin", "", "Created topic t"),
    ] {
        let (is_created, output) = create_topic(user, more);
        assert!(output.contains(expected), "{output}");
        assert_eq!(is_created, expected.starts_with("Created"), "{output}");
    }
}
