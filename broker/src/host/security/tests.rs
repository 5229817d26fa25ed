//! Tests of certificate reloading.

use std::path::Path;

use controller::records::{Config, MetadataRecord};
use protocol::{LeaderEpoch, Offset};
use rcgen::{CertificateParams, DnType, KeyPair};

use super::*;

const STORE: &str = "listener.name.ssl.ssl.keystore.location";

/// A node with an `SSL` listener whose key store is `node.pem` in a temporary directory.
struct Fixture {
    dir: tempfile::TempDir,
    security: NodeSecurity,
    image: ClusterImage,
}

fn write(path: &Path, owner: &str) {
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).expect("a name");
    params.distinguished_name.push(DnType::CommonName, owner);
    let key = KeyPair::generate().expect("a key");
    let chain = params.self_signed(&key).expect("signed").pem();
    std::fs::write(path, key.serialize_pem() + &chain).expect("written");
}

impl Fixture {
    fn new() -> Fixture {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let file = dir.path().join("node.pem");
        write(&file, "node");
        let file = file.display().to_string();
        let settings = [
            ("node.id", "1"),
            ("process.roles", "broker,controller"),
            ("listeners", "PLAIN://127.0.0.1:1,SSL://127.0.0.1:3,CONTROLLER://127.0.0.1:2"),
            ("listener.security.protocol.map", "PLAIN:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT"),
            ("inter.broker.listener.name", "PLAIN"),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", "1@127.0.0.1:2"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &file),
        ];
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let (config, _) = BrokerConfig::from_settings(&settings.into()).expect("valid settings");
        let security = NodeSecurity::of(&config).expect("valid certificates");
        Fixture { dir, security, image: ClusterImage::default() }
    }

    fn file(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    fn write(&self, name: &str, owner: &str) {
        write(&self.dir.path().join(name), owner);
    }

    /// Validates a change to a per-broker configuration key.
    fn check(&self, key: &str, value: &str) -> Result<(), String> {
        let own = ConfigResource::broker(NodeId(1));
        let mut configs = self.image.configs(&own).cloned().unwrap_or_default();
        configs.insert(key.to_owned(), value.to_owned());
        self.security.check(&configs, &[key])
    }

    /// Commits a broker configuration change and returns whether it replaced the certificate.
    fn commit(&mut self, broker: &str, key: &str, value: Option<&str>) -> bool {
        let record = Config {
            resource_type: 4,
            resource_name: broker.to_owned(),
            key: key.to_owned(),
            value: value.map(str::to_owned),
        };
        let mut delta = ImageDelta::default();
        let offset = self.image.offset().next();
        let record: MetadataRecord = record.into();
        self.image.apply_batch(offset, LeaderEpoch(1), &[record], &mut delta).expect("applied");
        let sender =
            self.security.listeners["SSL"].server.as_ref().expect("a server configuration");
        let before = sender.subscribe();
        self.security.on_metadata(&self.image, &delta);
        before.has_changed().expect("a sender")
    }
}

/// KIP-226.
#[test]
fn stores_are_reloaded_on_any_per_broker_config_change() {
    let mut fixture = Fixture::new();
    let file = fixture.file("node.pem");
    assert!(!fixture.commit("1", STORE, Some(&file)), "the same key");
    fixture.write("node.pem", "node");
    assert!(!fixture.commit("2", STORE, Some(&file)), "another broker's config");
    assert!(!fixture.commit("", "log.retention.ms", Some("9")), "cluster-wide config");
    assert!(fixture.commit("1", STORE, Some(&file)), "to the same value");
    fixture.write("node.pem", "node");
    assert!(fixture.commit("1", "log.retention.ms", Some("9")), "any per-broker key");
    fixture.write("other.pem", "node");
    assert!(fixture.commit("1", STORE, Some(&fixture.file("other.pem"))));
    assert!(fixture.commit("1", STORE, None), "back to the static config");
    assert!(fixture.image.offset() > Offset::ZERO);
}

#[test]
fn unusable_store_is_rejected_and_never_activated() {
    let mut fixture = Fixture::new();
    let file = fixture.file("node.pem");
    fixture.write("other.pem", "other");
    std::fs::write(fixture.file("empty.pem"), "").expect("written");
    for (name, why) in [
        ("none.pem", "cannot be read"),
        ("empty.pem", "no PEM"),
        ("other.pem", "ssl.allow.dn.changes"),
    ] {
        let refused = fixture.check(STORE, &fixture.file(name)).expect_err(name);
        assert!(refused.contains("SSL") && refused.contains(why), "{refused}");
        assert!(!fixture.commit("1", STORE, Some(&fixture.file(name))), "{name} after validation");
    }
    assert_eq!(fixture.check(STORE, &file), Ok(()));
    // A corrupt file must not block changes to unrelated keys.
    std::fs::write(&file, "no PEM").expect("written");
    assert!(fixture.check(STORE, &file).is_err(), "to the same value");
    assert_eq!(fixture.check("log.retention.ms", "9"), Ok(()));
    assert_eq!(fixture.check("listener.name.plain.ssl.keystore.location", "/none"), Ok(()));
    assert!(!fixture.commit("1", STORE, Some(&file)));
    fixture.write("node.pem", "node");
    assert!(fixture.commit("1", STORE, Some(&file)), "repaired");
}

#[test]
fn subject_may_change_if_configured() {
    let fixture = Fixture::new();
    let mut properties = fixture.security.properties.clone();
    properties.insert("listener.name.ssl.ssl.allow.dn.changes".into(), "true".into());
    fixture.write("other.pem", "other");
    let configs = ConfigMap::from([(STORE.to_owned(), fixture.file("other.pem"))]);
    let listener = &fixture.security.listeners["SSL"];
    assert!(listener.prepare(&properties, &configs, "SSL").is_ok_and(|found| found.is_some()));
    assert!(listener.prepare(&fixture.security.properties, &configs, "SSL").is_err());
}

#[test]
fn stores_for_a_listener_without_tls_are_reported() {
    let unused = "listener.name.plain.ssl.keystore.location";
    let configs = [STORE, unused, "log.retention.ms"].map(|key| (key.to_owned(), "9".to_owned()));
    assert_eq!(Fixture::new().security.unused_store_keys(&configs.into()), [unused]);
}
