//! Checks that every key in the catalogue is accepted, and that every key marked as honoured is
//! read.

use std::collections::BTreeSet;

use controller::config::{ConfigCatalogue, ConfigType};

use super::reader::Reader;
use super::tests::{combined, loaded, with};
use super::*;

/// A valid value for `key`.
fn sample(key: &str, kind: ConfigType, default: Option<&'static str>) -> String {
    let special = match key {
        "node.id" | "broker.id" => "1",
        "compression.gzip.level" => "5",
        "num.replica.alter.log.dirs.threads" => "1",
        "controller.quorum.bootstrap.servers" => "h:9093",
        "metadata.log.dir" => "/var/m",
        "advertised.listeners" => "PLAINTEXT://h:9092",
        "inter.broker.listener.name" => "PLAINTEXT",
        "highwater.metrics.listener" => "127.0.0.1:9404",
        "listener.security.protocol.map" => "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        key if combined().contains_key(key) => return combined()[key].clone(),
        _ => match default {
            Some(text) if !text.is_empty() => text,
            _ => match kind {
                ConfigType::Boolean => "true",
                ConfigType::Int | ConfigType::Long | ConfigType::Short => "7",
                ConfigType::Double => "0.5",
                _ if key == "max.connections.per.ip.overrides" => "10.0.0.1:5",
                _ => "text",
            },
        },
    };
    special.to_owned()
}

#[test]
fn every_key_of_kafka_is_accepted_with_at_most_one_warning() {
    let mut without_effect = 0;
    for def in ConfigCatalogue::broker().iter() {
        let value = sample(def.name, def.kind, def.default_text());
        let (_, warnings) = loaded(&[(def.name, &value)]);
        assert!(warnings.len() <= 1, "{}: {warnings:?}", def.name);
        let unknown = ConfigWarning::Unknown { key: def.name.to_owned() };
        assert!(!warnings.contains(&unknown), "{} is not known", def.name);
        without_effect += warnings.len();
    }
    assert!(without_effect > 0, "some keys of Kafka have no effect yet");
}

#[test]
fn every_key_of_the_reference_table_is_known() {
    let table = include_str!("../../../testdata/tables/broker-configs.tsv");
    let keys: BTreeSet<&str> =
        table.lines().skip(1).filter_map(|line| line.split('\t').next()).collect();
    assert!(keys.len() > 300, "only {} keys were read", keys.len());
    let known: BTreeSet<&str> = ConfigCatalogue::broker().iter().map(|def| def.name).collect();
    assert_eq!(keys.difference(&known).collect::<Vec<_>>(), Vec::<&&str>::new());
}

#[test]
fn every_honoured_key_is_read() {
    let given = with(&[
        ("advertised.listeners", "PLAINTEXT://h:9092"),
        // TLS keys are read only if a listener uses TLS.
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL"),
    ]);
    let mut reader = Reader::new(&given);
    BrokerConfig::read(&mut reader, given.clone());
    let topics: BTreeSet<&str> = ConfigCatalogue::topic()
        .iter()
        .flat_map(|def| def.fallbacks.iter().map(|fallback| fallback.key))
        .collect();
    let unread: Vec<&str> = ConfigCatalogue::broker()
        .iter()
        .filter(|def| def.honoured)
        .map(|def| def.name)
        .filter(|name| !reader.read_keys().contains(name) && !topics.contains(name))
        // These keys are dynamic, so the log cleaner reads them itself on each run.
        .filter(|name| !name.starts_with("log.cleaner."))
        // The Produce handler reads these when it retries.
        .filter(|name| !name.starts_with("add.partitions.to.txn."))
        .collect();
    assert_eq!(unread, Vec::<&str>::new());
}
