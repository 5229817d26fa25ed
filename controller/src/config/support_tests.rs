//! Tests of key classification, and of the rules for access restrictions and secrets.

use std::collections::BTreeMap;

use protocol::{LeaderEpoch, NodeId, Offset};

use super::*;
use crate::records::{Config, MetadataRecord};
use crate::state::ControllerConfig;
use crate::{ClusterImage, ImageDelta};

fn alter(key: &str, value: Option<&str>) -> Result<(), String> {
    let changes = BTreeMap::from([(key.to_owned(), value.map(str::to_owned))]);
    validate_broker_changes(false, &changes).map_err(|error| error.to_string())
}

#[test]
fn an_unclassified_key_does_not_load() {
    assert!(catalogue::read_line("a.b\tint\t=1\t\tlow\t\tstatic\t\tno").is_some());
    assert!(catalogue::read_line("a.b\tint\t=1\t\tlow\t\tstatic\t\t").is_none());
    assert!(catalogue::read_line("a.b\tint\t=1\t\tlow\t\tstatic\t\tmaybe").is_none());
}

#[test]
fn a_topic_or_group_key_is_classified_like_its_broker_defaults() {
    for def in ConfigCatalogue::topic().iter().chain(ConfigCatalogue::group().iter()) {
        for fallback in &def.fallbacks {
            let default = ConfigCatalogue::broker().get(fallback.key).unwrap();
            assert_eq!(default.honoured, def.honoured, "{} and {}", default.name, def.name);
        }
    }
}

#[test]
fn dynamic_restrictions_that_would_not_be_enforced_are_rejected() {
    for (key, value) in [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("listener.name.out.principal.builder.class", "com.example.Builder"),
        ("listener.name.out.plain.sasl.jaas.config", "PlainLoginModule required;"),
        ("listener.name.out.sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.out.oauthbearer.sasl.server.callback.handler.class", "com.example.Jwt"),
        ("listener.name.out.ssl.client.auth", "required"),
        ("listener.name.out.ssl.principal.mapping.rules", "RULE:^CN=(.*),OU=ops$/$1/"),
        ("listener.security.protocol.map", "PLAINTEXT:SSL"),
        ("listeners", "PLAINTEXT://127.0.0.1:9092"),
        ("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384"),
        ("ssl.client.auth", "required"),
        ("ssl.enabled.protocols", "TLSv1.3"),
        ("ssl.engine.factory.class", "com.example.Factory"),
        ("ssl.trustmanager.algorithm", "SPIFFE"),
    ] {
        assert!(alter(key, Some(value)).expect_err(key).contains(key), "{key}");
        assert_eq!(alter(key, None), Ok(()), "a stored {key} can be removed");
    }
    for (key, value) in
        [("ssl.engine.factory.class", ""), ("ssl.trustmanager.algorithm", "SunX509")]
    {
        assert_eq!(alter(key, Some(value)), Ok(()), "{key}={value} restricts nothing");
    }
}

#[test]
fn a_secret_under_the_wrong_key_is_never_quoted() {
    let der = format!("MIIEhush{}", "A".repeat(60));
    let secrets =
        ["-----BEGIN PRIVATE KEY----- hush", "1ssl.key.password = hush", "x password=hush", &der];
    let prefixed = ["listener.name.out.ssl.keystore.location"].into_iter().chain(QUOTAS);
    for secret in secrets {
        for key in ConfigCatalogue::broker().iter().map(|def| def.name).chain(prefixed.clone()) {
            let error = alter(key, Some(secret)).err().unwrap_or_default();
            assert!(!error.contains("hush"), "{error}");
        }
        for def in ConfigCatalogue::topic().iter().chain(ConfigCatalogue::group().iter()) {
            assert!(!format!("{:?}", def.validate(secret).err()).contains("hush"), "{}", def.name);
        }
        assert!(alter("listener.name.out.ssl.keystore.location", Some(secret)).is_err());
    }
    let path = Some("/run/secrets/ssl.keystore.key");
    assert_eq!(alter("listener.name.out.ssl.keystore.location", path), Ok(()));
}

#[test]
fn debug_output_hides_secrets() {
    let key = "listener.name.out.ssl.key.password";
    let record = MetadataRecord::from(Config {
        resource_type: 4,
        resource_name: "1".to_owned(),
        key: key.to_owned(),
        value: Some("hush".to_owned()),
    });
    let mut image = ClusterImage::default();
    let records = [record];
    image.apply_batch(Offset::ZERO, LeaderEpoch(1), &records, &mut ImageDelta::default()).unwrap();
    let pairs = [("ssl.key.password", "hush"), ("plugin.token", "hush"), ("hush+A", "=")];
    let properties = BTreeMap::from(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let layers = ConfigLayers { static_broker: Some(&properties), ..Default::default() };
    let def = ConfigCatalogue::broker().get("ssl.key.password").unwrap();
    let config = ControllerConfig::from_properties("c", NodeId(1), 0, &properties).unwrap();
    let (effective, value) = (layers.broker_config(def), layers.broker_value(def.name));
    let text = format!("{records:?} {image:?} {layers:?} {config:?} {effective:?} {value:?}");
    assert!(text.contains(key) && !text.contains("hush"), "{text}");
}
