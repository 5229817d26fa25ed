//! Tests of the SASL and principal mapping keys.

use std::collections::BTreeMap;

use security::sasl::{Login, Mechanism};

use super::tests::{combined, loaded, refused, settings};
use super::*;

const JAAS_KEY: &str = "listener.name.inside.plain.sasl.jaas.config";
const JAAS: &str =
    r#"x.PlainLoginModule required username="node" password="hush" user_node="hush";"#;

/// A SASL inter-broker listener, with `changes`.
fn sasl<'a>(changes: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    let base = [
        ("listeners", "INSIDE://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093"),
        ("listener.security.protocol.map", "INSIDE:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ("inter.broker.listener.name", "INSIDE"),
        ("sasl.enabled.mechanisms", "PLAIN, SCRAM-SHA-256"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        (JAAS_KEY, JAAS),
    ];
    [&base[..], changes].concat()
}

fn login(config: &BrokerConfig, listener: &str) -> Option<Login> {
    config.authentication().unwrap().listeners[listener].login.clone()
}

#[test]
fn inline_jaas_wins_over_the_listener_section_and_then_the_general_one() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("jaas.conf");
    let section = |name: &str| format!("{name} {{ {} }};", JAAS.replace("node", name));
    let user = |file: &str, inline: &str| {
        std::fs::write(&path, file).unwrap();
        let changes =
            [(authentication_keys::JAAS_FILE, path.to_str().unwrap()), (JAAS_KEY, inline)];
        let (config, warnings) = loaded(&sasl(&changes));
        assert_eq!(warnings, []);
        assert!(!format!("{config:?} {:?}", config.authentication()).contains("hush"));
        login(&config, "INSIDE").unwrap().user().to_owned()
    };
    let both = section("KafkaServer") + &section("inside.KafkaServer");
    assert_eq!(user(&both, JAAS), "node");
    assert_eq!(user(&both, ""), "inside.KafkaServer");
    assert_eq!(user(&section("KafkaServer"), ""), "KafkaServer");
}

#[test]
fn unusable_sasl_settings_prevent_startup_and_name_the_cause() {
    let handler = "listener.name.inside.plain.sasl.server.callback.handler.class";
    for (key, value, cause) in [
        ("sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER", "no JAAS configuration for OAUTHBEARER"),
        ("listener.name.inside.sasl.enabled.mechanisms", "GSSAPI", "GSSAPI is not supported"),
        ("sasl.mechanism.inter.broker.protocol", "GSSAPI", "GSSAPI is not supported"),
        ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512", "must be in the sasl.enabled"),
        ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-256", "scram-sha-256.sasl.jaas.config"),
        (JAAS_KEY, "", "has no JAAS configuration for PLAIN"),
        (JAAS_KEY, r#"M required password="hush""#, "a semicolon"),
        (JAAS_KEY, r#"M required user_a="hush";"#, "username and password"),
        ("sasl.enabled.mechanisms", "PLAIN,GSSAPI,PLANE", "PLANE is not supported"),
        (handler, "com.example.Ldap", handler),
        ("listener.name.inside.plain.connections.max.reauth.ms", "soon", "must be an integer"),
        (
            authentication_keys::INITIAL_USERS,
            "SCRAM-SHA-256=[name=a,password=b];hush",
            "user number 2",
        ),
    ] {
        let error = refused(&sasl(&[(key, value)]));
        assert!(error.contains(cause) && !error.contains("hush"), "{key}={value}: {error}");
    }
}

#[test]
fn an_unusable_jaas_file_is_an_error_only_if_a_listener_needs_it() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("malformed"), "KafkaServer { hush").unwrap();
    for name in ["missing", "malformed"] {
        let path = dir.path().join(name).display().to_string();
        let (file, cause) =
            ((authentication_keys::JAAS_FILE, &*path), format!("JAAS file {path}: "));
        let (config, warnings) = loaded(&sasl(&[file]));
        assert_eq!(login(&config, "INSIDE").unwrap().user(), "node");
        assert!(matches!(&warnings[..], [one] if one.to_string().contains(&cause)), "{warnings:?}");
        let error = refused(&sasl(&[file, (JAAS_KEY, "")]));
        assert!(error.contains(&cause) && error.contains(JAAS_KEY), "{error}");
        assert!(!format!("{error} {warnings:?}").contains("hush"));
    }
}

#[test]
fn bitnami_users_apply_only_if_the_jaas_file_is_missing() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("jaas.conf");
    let options = format!("-Djava.security.auth.login.config={}", path.display());
    let variables = settings(&[
        ("KAFKA_OPTS", &options),
        ("KAFKA_CLIENT_USERS", "variable"),
        ("KAFKA_CLIENT_PASSWORDS", "hush"),
    ]);
    let user = || {
        let mut merged = merge([&combined(), &settings(&sasl(&[]))]);
        merged.remove(JAAS_KEY);
        authentication_environment::apply(&variables, &mut merged);
        let (config, _) = BrokerConfig::from_settings(&merged).unwrap();
        login(&config, "INSIDE").unwrap().user().to_owned()
    };
    assert_eq!(user(), "variable");
    std::fs::write(&path, format!("KafkaServer {{ {JAAS} }};")).unwrap();
    assert_eq!(user(), "node");
}

#[test]
fn gssapi_beside_another_mechanism_warns() {
    for key in ["sasl.enabled.mechanisms", "listener.name.inside.sasl.enabled.mechanisms"] {
        let (_, warnings) = loaded(&sasl(&[(key, "GSSAPI, PLAIN")]));
        let expected = "GSSAPI is not supported, so listener INSIDE accepts only PLAIN";
        assert_eq!(warnings, [ConfigWarning::Advice(expected.to_owned())]);
    }
}

const TOKEN_JAAS_KEY: &str = "listener.name.inside.oauthbearer.sasl.jaas.config";

/// OAUTHBEARER between brokers, with `changes`.
fn tokens<'a>(changes: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    let base = [
        ("sasl.enabled.mechanisms", "PLAIN, OAUTHBEARER"),
        ("sasl.mechanism.inter.broker.protocol", "OAUTHBEARER"),
        (TOKEN_JAAS_KEY, "x.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=node;"),
    ];
    sasl(&[&base[..], changes].concat())
}

#[test]
fn unsecured_tokens_come_from_a_variable_or_a_file_with_one_warning() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("jaas.conf");
    let module = "x.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=other;";
    std::fs::write(&path, format!("KafkaServer {{ {JAAS} {module} }};")).unwrap();
    let variable = "KAFKA_LISTENER_NAME_INSIDE_OAUTHBEARER_SASL_JAAS_CONFIG";
    let key = environment::key_of_variable(variable).unwrap();
    for changes in [
        &[(key.as_str(), module)][..],
        &[(TOKEN_JAAS_KEY, ""), (authentication_keys::JAAS_FILE, path.to_str().unwrap())],
    ] {
        let (config, warnings) = loaded(&tokens(changes));
        assert_eq!(login(&config, "INSIDE"), Some(Login::new(Mechanism::OAuthBearer, "other", "")));
        let is_expected = |text: String| text.contains("tests only") && text.contains("INSIDE can");
        assert!(matches!(&warnings[..], [one] if is_expected(one.to_string())), "{warnings:?}");
    }
}

#[test]
fn an_expected_audience_or_issuer_warns_unless_tokens_are_to_be_signed() {
    for prefix in ["", "listener.name.inside.", "listener.name.inside.oauthbearer."] {
        for claim in ["audience", "issuer"] {
            let key = format!("{prefix}sasl.oauthbearer.expected.{claim}");
            let (_, warnings) = loaded(&tokens(&[(&key, "kafka")]));
            let first = warnings[0].to_string();
            assert!(first.contains(&key) && first.contains("are not checked"), "{warnings:?}");
            let keys = ("sasl.oauthbearer.jwks.endpoint.url", "file:/keys");
            assert!(refused(&tokens(&[(&key, "kafka"), keys])).contains(keys.0));
        }
    }
}

#[test]
fn signed_tokens_and_invalid_token_options_prevent_startup() {
    for key in [
        "sasl.oauthbearer.jwks.endpoint.url",
        "listener.name.inside.sasl.oauthbearer.jwt.validator.class",
        "listener.name.inside.oauthbearer.sasl.server.callback.handler.class",
        "listener.name.inside.oauthbearer.sasl.login.callback.handler.class",
        "listener.name.misspelled.oauthbearer.sasl.oauthbearer.jwks.endpoint.url",
    ] {
        let error = refused(&tokens(&[(key, "hush")]));
        assert!(
            error.contains(&format!("{key} is set, but")) && !error.contains("hush"),
            "{error}"
        );
        loaded(&sasl(&[(key, "hush")]));
    }
    for (jaas, cause) in [
        (JAAS, "needs an OAuthBearerLoginModule"),
        ("OAuthBearerLoginModule required;", "unsecuredLoginStringClaim_sub must be set"),
        (
            "OAuthBearerLoginModule required unsecuredValidatorAllowableClockSkewMs=x;",
            "SkewMs must",
        ),
    ] {
        let error = refused(&tokens(&[(TOKEN_JAAS_KEY, jaas)]));
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn sasl_keys_that_secure_nothing_warn() {
    for (key, value, reason) in [
        ("sasl.jaas.config", JAAS, "listener.name.LISTENER.MECHANISM.sasl.jaas.config"),
        ("listener.name.controller.plain.sasl.jaas.config", JAAS, "applies to no SASL"),
    ] {
        let (_, warnings) = loaded(&sasl(&[(key, value)]));
        assert!(matches!(&warnings[..], [one] if one.to_string().contains(reason)), "{warnings:?}");
    }
}

#[test]
fn bitnami_variables_define_users_and_logins() {
    let map = "CLIENT:SASL_PLAINTEXT,INSIDE:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT";
    let given = settings(&[
        ("listeners", "CLIENT://h:1,INSIDE://h:2,CONTROLLER://h:3"),
        ("listener.security.protocol.map", map),
        ("inter.broker.listener.name", "INSIDE"),
    ]);
    let variables = settings(&[
        ("KAFKA_CLIENT_USERS", "a@b.c"),
        ("KAFKA_CLIENT_PASSWORDS", r#"x"y\z"#),
        ("KAFKA_CONTROLLER_PASSWORD", "hush"),
    ]);
    let mut merged = merge([&combined(), &given]);
    authentication_environment::apply(&variables, &mut merged);
    let (config, warnings) = BrokerConfig::from_settings(&merged).unwrap();
    assert_eq!(warnings, []);
    let plain = |user, password| Some(Login::new(Mechanism::Plain, user, password));
    assert_eq!(login(&config, "CLIENT"), None);
    assert_eq!(login(&config, "INSIDE"), plain("a@b.c", r#"x"y\z"#));
    assert_eq!(login(&config, "CONTROLLER"), plain("controller_user", "hush"));
    let authentication = config.authentication().unwrap();
    assert_eq!(authentication.initial_users.len(), 2);
    let has_scram = |name: &str| {
        authentication.listeners[name].sasl.as_ref().unwrap().is_enabled(Mechanism::ScramSha256)
    };
    assert!(has_scram("CLIENT") && !has_scram("CONTROLLER"));

    let mut plaintext = combined();
    authentication_environment::apply(&variables, &mut plaintext);
    assert_eq!(plaintext, combined());
}

#[test]
fn kafka_opts_names_the_jaas_file() {
    let variables = settings(&[("KAFKA_OPTS", "-Djava.security.auth.login.config=/jaas.conf")]);
    let mut found = BTreeMap::new();
    authentication_environment::apply(&variables, &mut found);
    assert_eq!(found, settings(&[(authentication_keys::JAAS_FILE, "/jaas.conf")]));
}
