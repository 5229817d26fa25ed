//! Tests that no access restriction is ignored and that no message contains a secret.

use std::collections::BTreeMap;

use controller::config::ConfigCatalogue;

use super::tests::{combined, loaded, refused, with};
use super::*;

#[test]
fn restrictions_that_are_not_enforced_prevent_startup() {
    for (key, value) in [
        ("alter.config.policy.class.name", "com.example.Policy"),
        ("client.quota.callback.class", "com.example.Quotas"),
        ("create.topic.policy.class.name", "com.example.Policy"),
        ("listener.name.plaintext.principal.builder.class", "com.example.Builder"),
        ("principal.builder.class", "com.example.Builder"),
        ("ssl.engine.factory.class", "com.example.Factory"),
        ("ssl.trustmanager.algorithm", "SPIFFE"),
    ] {
        let error = refused(&[(key, value)]);
        assert!(
            [key, value, "remove the setting"].iter().all(|part| error.contains(part)),
            "{error}"
        );
    }
}

#[test]
fn only_the_standard_authorizer_is_accepted() {
    let (key, standard) = ("authorizer.class.name", security::acl::STANDARD_AUTHORIZER);
    let other = "kafka.security.authorizer.AclAuthorizer";
    let error = refused(&[(key, other)]);
    assert!([key, other, standard].iter().all(|part| error.contains(part)), "{error}");
    assert!(refused(&[(key, standard), ("super.users", "admin")]).contains("User:admin"));
    let open = ("allow.everyone.if.no.acl.found", "true");
    assert_eq!(loaded(&[(key, standard), ("super.users", "User:a;User:b"), open]).1, []);
    assert_eq!(loaded(&[(key, "")]).1, [], "empty means no authorizer");
}

#[test]
fn connection_limits_are_not_silently_ignored_by_controllers() {
    let key = "listener.name.controller.max.connections";
    assert!(refused(&[(key, "5")]).starts_with(&format!("{key} cannot be enforced")));
    assert_eq!(loaded(&[("listener.name.plaintext.max.connections", "5")]).1, []);
    let (_, warnings) = loaded(&[
        ("process.roles", "controller"),
        ("listeners", "CONTROLLER://127.0.0.1:9093"),
        ("max.connections.per.ip", "5"),
    ]);
    assert!(matches!(&warnings[..], [one] if one.to_string().contains("no connection limits")));
}

#[test]
fn a_list_of_allowed_hosts_is_not_ignored_by_a_reachable_controller() {
    let allowed =
        [("max.connections.per.ip", "0"), ("max.connections.per.ip.overrides", "127.0.0.1:9")];
    assert_eq!(loaded(&allowed).1, []);
    let open = ("listeners", "PLAINTEXT://127.0.0.1:9092,CONTROLLER://:9093");
    let error = refused(&[allowed[0], allowed[1], open]);
    assert!(error.contains("max.connections.per.ip=0 cannot be enforced"), "{error}");
}

#[cfg(feature = "host")]
#[test]
fn a_session_lifetime_for_the_controller_listener_prevents_startup() {
    let mut settings = with(&[("connections.max.reauth.ms", "1000")]);
    GeneratedLogin::new("node").authenticate_node(&mut settings);
    assert_eq!(BrokerConfig::from_settings(&settings).unwrap().1, []);
    for mechanism in ["", "plain."] {
        let key = format!("listener.name.controller.{mechanism}connections.max.reauth.ms");
        let own = BTreeMap::from([(key.clone(), "1000".to_owned())]);
        let error = BrokerConfig::from_settings(&merge([&settings, &own])).unwrap_err().to_string();
        assert!(error.contains(&format!("{key} cannot be enforced")), "{error}");
    }
}

#[test]
fn a_listener_has_only_one_protocol() {
    let key = "listener.security.protocol.map";
    loaded(&[(key, "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,CONTROLLER:PLAINTEXT")]);
    let error = refused(&[(key, "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,controller:PLAINTEXT")]);
    assert!(error.contains("CONTROLLER has two protocols"), "{error}");
}

#[test]
fn a_broker_does_not_fall_back_to_plaintext_towards_its_controllers() {
    for (map, reason) in [
        ("PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL", "has the protocol SASL_SSL"),
        ("PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT", "sasl.mechanism.controller.protocol"),
        ("PLAINTEXT:PLAINTEXT", "no protocol for CONTROLLER"),
    ] {
        let error = refused(&[
            ("process.roles", "broker"),
            ("node.id", "11"),
            ("listeners", "PLAINTEXT://127.0.0.1:9092"),
            ("listener.security.protocol.map", map),
        ]);
        assert!(error.contains(reason), "{error}");
    }
}

/// Everything that reading `settings` could print.
fn printed(settings: &BTreeMap<String, String>) -> String {
    match BrokerConfig::from_settings(settings) {
        Ok((config, warnings)) => format!("{config:?} {warnings:?}"),
        Err(errors) => format!("{errors} {errors:?}"),
    }
}

#[test]
fn no_key_reveals_a_secret_that_is_assigned_to_it() {
    let others = ["plugin.token", "listener.name.plaintext.ssl.keystore.location"];
    for key in ConfigCatalogue::broker().iter().map(|def| def.name).chain(others) {
        let own = is_sensitive(key).then_some("hush");
        let strayed = ["1ssl.key.password=hush", "-----BEGIN PRIVATE KEY----- hush"];
        for secret in strayed.into_iter().chain(own) {
            let text = printed(&with(&[(key, secret)]));
            assert!(!text.to_lowercase().contains("hush"), "{key}: {text}");
        }
    }
}

#[test]
fn the_lines_of_a_secret_without_backslashes_are_not_reported_as_keys() {
    let file = properties::parse(
        "ssl.keystore.key=-----BEGIN PRIVATE KEY-----
         MIGHAgEAMBMhushGByqGSM49
         AgEG+hush/CCqGSM49
         hush1w==
         -----END PRIVATE KEY-----
         sasl.jaas.config=Module required
         \"hush\";
         ssl.key.password=
         hush",
    );
    let settings = merge([&combined(), &file.expect("well-formed")]);
    let text = printed(&settings);
    assert!(!text.contains("hush") && text.contains("ignored 5 line(s)"), "{text}");
}

#[test]
fn syntax_errors_and_the_environment_reveal_no_secret() {
    let error = properties::parse(r"ssl.key.password=a\uhush").expect_err("a malformed escape");
    let variables = [("KAFKA_SSL_KEY_PASSWORD".to_owned(), "hush".to_owned())];
    let text = format!("{error} {error:?} {:?}", environment::from_variables(variables));
    assert!(text.contains("line 1") && !text.contains("hush"), "{text}");
}
