//! Tests of OAUTHBEARER: its messages, token validation, options and sessions.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::oauthbearer::{InitialResponse, TokenValidator};
use super::tests::{SECOND, START, UNIX_START, authenticate, is_served, metadata};
use super::*;
use crate::Principal;
use crate::jaas::LoginModule;

const ALICE: &str = r#"unsecuredLoginStringClaim_sub="alice""#;

fn modules(options: &str) -> [LoginModule; 1] {
    [LoginModule::parse(&format!("a.OAuthBearerLoginModule required {options};")).unwrap()]
}

fn login(options: &str) -> Result<Login, LoginError> {
    Login::from_modules(Mechanism::OAuthBearer, &modules(options))
}

fn session(options: &str, lifetime: Option<Duration>) -> ServerSession {
    let mut settings = SaslSettings::new(1024, Duration::ZERO);
    settings.try_enable(Mechanism::OAuthBearer, lifetime, &modules(options)).unwrap();
    ServerSession::new(Arc::new(settings))
}

fn jwt(header: &str, claims: &str) -> String {
    format!("{}.{}.", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims))
}

/// The user and remaining time at 1000 s, or the cause of the rejection.
fn validate(options: &str, token: &str) -> String {
    match TokenValidator::from_modules(&modules(options)).unwrap().validate(token, UNIX_START) {
        Ok(token) => format!("{} {:?}", token.user, token.remaining),
        Err(rejection) => rejection.cause.to_owned(),
    }
}

#[test]
fn initial_response_follows_the_grammar() {
    for (message, expected) in [
        ("n,,|auth=Bearer a.b.||", Some((None, "a.b."))),
        ("n,a=x=2Cy,|host=h|auth=bEaReR  a+/~==|k=a=b c||", Some((Some("x=2Cy"), "a+/~=="))),
        ("n,,|auth=Bearer a|auth=Bearer b||", Some((None, "b"))),
        ("n,,|auth=Bearer a|", None),
        ("n,,|auth=Bearer a|||", None),
        ("y,,|auth=Bearer a||", None),
        ("n,a=,|auth=Bearer a||", None),
        ("n,a=x=y,|auth=Bearer a||", None),
        ("n,a=é,|auth=Bearer a||", None),
        ("n,,|auth=Basic a||", None),
        ("n,,|auth=Bearer a=b||", None),
        ("n,,|auth=Bearer ||", None),
        ("n,,|auth=Bearer a|k1=v||", None),
        ("n,,|auth=Bearer a|k=||", None),
        ("n,,|k=v||", None),
        ("|", None),
        ("", None),
    ] {
        let bytes = message.replace('|', "\x01");
        let parsed = InitialResponse::parse(bytes.as_bytes()).ok();
        assert_eq!(parsed.map(|it| (it.authorization_id, it.token)), expected, "{message}");
    }
    let long = format!("n,,\x01auth=Bearer {}\x01\x01", "a".repeat(64 * 1024));
    assert!(InitialResponse::parse(long.as_bytes()).is_err_and(|cause| cause.contains("64 KiB")));
}

#[test]
fn claims_are_checked_against_the_options_and_the_time() {
    let skew = r#"unsecuredValidatorAllowableClockSkewMs="2000""#;
    let scopes = r#"unsecuredValidatorRequiredScope="a  b""#;
    let renamed = r#"unsecuredValidatorPrincipalClaimName="name" unsecuredValidatorScopeClaimName="may"
                     unsecuredValidatorRequiredScope="a""#;
    for (options, claims, expected) in [
        ("", r#""exp":1000.001,"iat":1000,"nbf":5000"#, "alice 1ms"),
        ("", r#""exp":1e308"#, "alice 18446744073709551.615s"),
        ("", r#""exp":1000"#, "has expired"),
        ("", r#""exp":"2000""#, "no numeric exp"),
        ("", r#""iat":1"#, "no numeric exp"),
        ("", r#""exp":2000,"iat":1000.001"#, "in the future"),
        ("", r#""exp":2000,"iat":null"#, "iat is not a number"),
        ("", r#""exp":2000,"sub":" ""#, "names no user"),
        ("", r#""exp":2000,"sub":7"#, "names no user"),
        ("", r#""exp":2000,"sub":["a"]"#, "names no user"),
        ("", r#""exp":2000,"scope":7"#, "scope is a number"),
        (skew, r#""exp":998.001"#, "alice 0ns"),
        (skew, r#""exp":998"#, "has expired"),
        (skew, r#""exp":1003,"iat":1002"#, "alice 3s"),
        (skew, r#""exp":1003,"iat":1002.001"#, "in the future"),
        (skew, r#""exp":1001,"iat":1001"#, "not after its iat"),
        (scopes, r#""exp":1001,"scope":["c"," b ","a"]"#, "alice 1s"),
        (scopes, r#""exp":1001,"scope":"a b""#, "lacks a scope"),
        (scopes, r#""exp":1001,"scope":["a"]"#, "lacks a scope"),
        (renamed, r#""exp":1001,"name":"bob","may":"a""#, "bob 1s"),
        (renamed, r#""exp":1001,"name":"bob","scope":"a""#, "lacks a scope"),
        (renamed, r#""exp":1001,"may":"a""#, "names no user"),
    ] {
        let token = jwt(r#"{"alg":"none"}"#, &format!(r#"{{"sub":"alice",{claims}}}"#));
        let result = validate(options, &token);
        assert!(result.contains(expected), "{claims}: {result}");
    }
}

#[test]
fn only_an_unsecured_jwt_is_accepted() {
    let (header, claims) = (r#"{"alg":"none"}"#, r#"{"sub":"alice","exp":1001}"#);
    assert_eq!(validate("", &jwt(header, claims)), "alice 1s");
    for (token, cause) in [
        (jwt(r#"{"alg":"RS256"}"#, claims), "not an unsecured one"),
        (jwt("{}", claims), "not an unsecured one"),
        (jwt(header, claims) + "c2ln", "not an unsecured one"),
        (jwt(header, claims) + ".", "not a JWT"),
        (jwt(header, "[]"), "not a JWT"),
        (jwt(header, &r#"{"a":"#.repeat(9000)), "not a JWT"),
        ("opaque".to_owned(), "not a JWT"),
    ] {
        assert!(validate("", &token).contains(cause), "{token}");
    }
}

#[test]
fn session_ends_with_the_token_or_the_listeners_limit() {
    let alice = login(&format!(r#"{ALICE} unsecuredLoginLifetimeSeconds="10""#)).unwrap();
    for (limit, seconds) in [(None, 10), (Some(20 * SECOND), 10), (Some(5 * SECOND), 5)] {
        let (mut server, lifetime) = (session("", limit), seconds * SECOND);
        // Each token is new, so it is valid long after the previous one has expired.
        for now in [START, 100 * SECOND] {
            assert_eq!(authenticate(&mut server, &alice, now), Ok(Some(lifetime / 5 * 4)));
            assert_eq!(server.principal(), Some(&Principal::user("alice")));
            assert!(!server.is_final() && is_served(&mut server, &metadata(), now + lifetime));
        }
        assert!(!is_served(&mut server, &metadata(), 101 * SECOND + lifetime));
    }
    let mut server = session("", None);
    authenticate(&mut server, &alice, START).unwrap();
    let error = authenticate(&mut server, &Login::new(Mechanism::OAuthBearer, "bob", ""), SECOND);
    assert!(error.unwrap_err().contains("from User.alice: User.bob"));
}

#[test]
fn rejected_token_fails_with_the_acknowledged_challenge() {
    let required = r#"unsecuredValidatorRequiredScope="a b""#;
    for (options, expected) in [
        (r#"unsecuredLoginListClaim_scope="|b|a" unsecuredLoginExtension_id="1""#, None),
        (
            r#"unsecuredLoginLifetimeSeconds="-1""#,
            Some(r#"{"status":"invalid_token"} / the token has expired"#),
        ),
        (
            r#"unsecuredLoginListClaim_scope="|a,b""#,
            Some(r#"{"status":"insufficient_scope", "scope":"[a, b]"} / the token lacks"#),
        ),
    ] {
        let mut server = session(required, None);
        let result =
            authenticate(&mut server, &login(&format!("{ALICE} {options}")).unwrap(), START);
        match expected {
            None => assert_eq!(result, Ok(Some(2880 * SECOND))),
            Some(expected) => assert!(result.unwrap_err().starts_with(expected), "{expected}"),
        }
        assert_eq!(is_served(&mut server, &metadata(), START), expected.is_none());
    }
}

#[test]
fn login_options_become_claims_and_extensions() {
    let options = r#"unsecuredLoginPrincipalClaimName="name" unsecuredLoginStringClaim_name="a\"b"
        unsecuredLoginNumberClaim_n="1.5" unsecuredLoginListClaim_l=";x;y" unsecuredLoginListClaim_e=","
        unsecuredLoginExtension_traceId="1 2""#;
    let login = login(options).unwrap();
    assert_eq!(login.user(), "a\"b");
    let message = login.issuer.as_ref().unwrap().initial_response(UNIX_START);
    assert!(message.ends_with(".\x01traceId=1 2\x01\x01"));
    let claims = URL_SAFE_NO_PAD.decode(message.split('.').nth(1).unwrap()).unwrap();
    assert_eq!(
        serde_json::from_slice::<serde_json::Value>(&claims).unwrap(),
        serde_json::json!({"name": "a\"b", "n": 1.5, "l": ["x", "y"], "e": [], "exp": 4600.0})
    );
}

#[test]
fn invalid_options_are_named_without_their_values() {
    for option in [
        "unsecuredLoginLifetimeSeconds",
        "unsecuredLoginNumberClaim_n",
        "unsecuredLoginStringClaim_exp",
        "unsecuredLoginExtension_auth",
        "unsecuredLoginExtension_a1",
    ] {
        let error = login(&format!(r#"{ALICE} {option}="hush""#)).unwrap_err().to_string();
        assert!(error.contains(option) && !error.contains("hush"), "{error}");
    }
    assert!(login("").unwrap_err().to_string().contains("unsecuredLoginStringClaim_sub"));
    for (option, value) in [("AllowableClockSkewMs", "-1"), ("RequiredScope", r#"a\"b"#)] {
        let mut settings = SaslSettings::new(1024, Duration::ZERO);
        let modules = modules(&format!(r#"unsecuredValidator{option}="{value}""#));
        let error = settings.try_enable(Mechanism::OAuthBearer, None, &modules).unwrap_err();
        assert!(error.to_string().contains(option) && !settings.is_enabled(Mechanism::OAuthBearer));
    }
}
