//! Tests of the images' conventions, in a temporary root directory.

use std::path::PathBuf;

use tempfile::TempDir;

use super::*;
use crate::config::BrokerConfig;
use crate::tls::ClientAuth;

const DEFAULT_NODE: &str =
    include_str!("../../../../docker/compatible/root/etc/kafka/docker/server.properties");

const BITNAMI: &str = "KAFKA_CFG_NODE_ID=0 KAFKA_CFG_PROCESS_ROLES=controller,broker";
const ZOOKEEPER: &str = "KAFKA_ZOOKEEPER_CONNECT=z:2181";
const APACHE: &str = "KAFKA_NODE_ID=1 KAFKA_PROCESS_ROLES=broker KAFKA_CONTROLLER_LISTENER_NAMES=C \
                      KAFKA_CONTROLLER_QUORUM_VOTERS=2@c:9093";

pub(super) struct Image(TempDir);

impl Image {
    pub(super) fn new() -> Image {
        let image = Image(tempfile::tempdir().unwrap());
        image.write("etc/kafka/docker/server.properties", DEFAULT_NODE);
        image
    }

    pub(super) fn write(&self, path: &str, content: impl AsRef<[u8]>) {
        let path = self.0.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }

    fn copy(&self, fixture: &str, path: &str) {
        let fixture = format!("{}/../testdata/tls/{fixture}", env!("CARGO_MANIFEST_DIR"));
        self.write(path, std::fs::read(fixture).unwrap());
    }

    fn mount(&self, points: &str) {
        let line = |point| format!("36 35 98:0 /volume {point} rw - ext4 /dev/root rw\n");
        let lines = ["/", "/etc/hosts"].into_iter().chain(points.split_whitespace()).map(line);
        self.write("proc/self/mountinfo", lines.collect::<String>());
    }

    /// `variables` are `NAME=value` pairs, separated by spaces.
    pub(super) fn sources(&self, variables: &str) -> Sources {
        let pairs = variables.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        let sources = Sources::new(pairs.map(|(name, value)| (name.into(), value.into()))).unwrap();
        Sources { is_container: true, root: self.0.path().to_owned(), ..sources }
    }

    pub(super) fn assemble(&self, variables: &str) -> Assembled {
        self.sources(variables).assemble().unwrap()
    }

    /// The configuration, which must be valid and cause no warning.
    #[track_caller]
    fn config(&self, variables: &str) -> BrokerConfig {
        let read = BrokerConfig::from_settings(&self.assemble(variables).settings);
        let (config, warnings) = read.unwrap_or_else(|errors| panic!("{errors}"));
        assert_eq!(warnings, []);
        config
    }
}

#[test]
fn an_image_without_settings_is_one_node() {
    let config = Image::new().config("KAFKA_HEAP_OPTS=-Xmx1g KAFKA_NUM_PARTITIONS=3");
    assert!(config.roles.broker && config.roles.controller);
    assert_eq!(config.listeners.advertised[0].to_string(), "PLAINTEXT://localhost:9092");
    assert_eq!((config.topics.offsets_replication_factor, config.topics.partitions), (1, 3));
}

#[test]
fn the_sample_file_is_the_default_node_unless_an_override_selects_zookeeper() {
    let image = Image::new();
    let default = image.assemble("KAFKA_HOME=/opt/kafka");
    let mut sources = image.sources("");
    sources.file = Some(image.0.path().join("etc/kafka/docker/server.properties"));
    let sample = sources.clone().assemble().unwrap();
    assert_eq!(sample.settings, default.settings);
    assert!(default.is_default && !sample.is_default);
    assert!(!image.assemble("KAFKA_NUM_PARTITIONS=3").is_default);
    sources.overrides.insert("zookeeper.connect".to_owned(), "z:2181".to_owned());
    let settings = sources.assemble().unwrap().settings;
    assert!(!settings.contains_key("process.roles") && !settings.contains_key("node.id"));
    assert_eq!(settings["offsets.topic.replication.factor"], "1");
}

#[test]
fn bitnami_names_win_and_bring_the_cluster_id_and_defaults() {
    let image = Image::new();
    let variables = format!(
        "{BITNAMI} KAFKA_BROKER_ID=1 KAFKA_LOG_DIRS=/a KAFKA_CFG_LOG_DIRS=/b KAFKA_ENABLE_KRAFT=yes \
         KAFKA_KRAFT_CLUSTER_ID=old"
    );
    let config = image.config(&variables);
    assert_eq!((config.node_id.0, config.log.dirs), (0, vec![PathBuf::from("/b")]));
    assert_eq!(config.quorum.bootstrap_servers[0].to_string(), "localhost:9093");
    assert_eq!(config.topics.offsets_replication_factor, 1);
    assert_eq!(image.assemble(&variables).cluster_id.unwrap(), "old");
    image.write("run/id", "new\n");
    let variables = format!("{variables} KAFKA_CLUSTER_ID_FILE=/run/id");
    assert_eq!(image.assemble(&variables).cluster_id.unwrap(), "new");
}

#[test]
fn a_bitnami_name_that_overrides_an_ordinary_setting_warns_without_secrets() {
    let assembled = Image::new().assemble(&format!(
        "{APACHE} KAFKA_NUM_PARTITIONS=1 KAFKA_CFG_NUM_PARTITIONS=3 \
         KAFKA_MIN_INSYNC_REPLICAS=2 KAFKA_CFG_MIN_INSYNC_REPLICAS=2 \
         KAFKA_DELETE_TOPIC_ENABLE=True KAFKA_CFG_DELETE_TOPIC_ENABLE=true \
         KAFKA_LISTENERS=PLAINTEXT://:1 KAFKA_CFG_LISTENERS=PLAINTEXT://:2 \
         KAFKA_PLUGIN_TOKEN=hush1 KAFKA_CFG_PLUGIN_TOKEN=hush2"
    ));
    assert_eq!(assembled.settings["num.partitions"], "3");
    let mut warnings = assembled.warnings;
    warnings.retain(|warning| warning.contains("overrides"));
    assert_eq!(
        warnings,
        [
            r#"KAFKA_CFG_LISTENERS="PLAINTEXT://:2" overrides KAFKA_LISTENERS="PLAINTEXT://:1""#,
            r#"KAFKA_CFG_NUM_PARTITIONS="3" overrides KAFKA_NUM_PARTITIONS="1""#,
            r#"KAFKA_CFG_PLUGIN_TOKEN="[hidden]" overrides KAFKA_PLUGIN_TOKEN="[hidden]""#,
        ]
    );
}

#[test]
fn two_variables_for_a_security_or_durability_setting_are_an_error() {
    for (name, one, other) in [
        ("AUTHORIZER_CLASS_NAME", security::acl::STANDARD_AUTHORIZER, ""),
        ("AUTHORIZER_CLASS_NAME", "", security::acl::STANDARD_AUTHORIZER),
        ("SUPER_USERS", "User:admin", "User:ANONYMOUS"),
        ("ALLOW_EVERYONE_IF_NO_ACL_FOUND", "false", "true"),
        ("LISTENERS", "SASL_SSL://:9092", "PLAINTEXT://:9092"),
        ("LISTENER_SECURITY_PROTOCOL_MAP", "A:SSL", "A:PLAINTEXT"),
        ("SSL_CLIENT_AUTH", "required", "none"),
        ("SSL_KEY_PASSWORD", "hush", "HUSH"),
        ("LISTENER_NAME_A_PLAIN_SASL_JAAS_CONFIG", "hush1", "hush2"),
        ("CREATE_TOPIC_POLICY_CLASS_NAME", "com.example.Policy", ""),
        ("ZOOKEEPER_SET_ACL", "true", "false"),
        ("MIN_INSYNC_REPLICAS", "2", "1"),
        ("DEFAULT_REPLICATION_FACTOR", "3", "1"),
        ("UNCLEAN_LEADER_ELECTION_ENABLE", "false", "true"),
        ("LOG_RETENTION_MS", "-1", "1000"),
        ("LOG_FLUSH_INTERVAL_MESSAGES", "1", "1000"),
    ] {
        let names = [format!("KAFKA_{name}="), format!("KAFKA_CFG_{name}=")];
        let variables = format!("{APACHE} {}{one} {}{other}", names[0], names[1]);
        let error = Image::new().sources(&variables).assemble().err().expect(name).to_string();
        assert!(names.iter().all(|name| error.contains(name)), "{error}");
        assert!(!error.to_lowercase().contains("hush"), "{error}");
    }
}

#[test]
fn a_variable_overrides_a_security_setting_of_the_file_unless_it_is_empty() {
    let image = Image::new();
    let file = format!("{DEFAULT_NODE}authorizer.class.name=a\nsuper.users=User:a");
    image.write("mnt/shared/config/server.properties", file);
    let mut sources = image.sources("KAFKA_SUPER_USERS=User:b");
    sources.overrides.insert("authorizer.class.name".to_owned(), String::new());
    let settings = sources.assemble().unwrap().settings;
    assert_eq!([&settings["super.users"], &settings["authorizer.class.name"]], ["User:b", ""]);
    let error = image.sources("KAFKA_AUTHORIZER_CLASS_NAME=").assemble().err().unwrap().to_string();
    assert!(error.starts_with("KAFKA_AUTHORIZER_CLASS_NAME is empty"), "{error}");
}

#[test]
fn a_file_may_repeat_a_security_or_durability_key_only_if_kafkas_sample_file_has_it() {
    let image = Image::new();
    let assemble = |key: &str, one: &str, other: &str| {
        image.write("mnt/shared/config/server.properties", format!("{key}={one}\n\n{key}={other}"));
        let assembled = image.sources("").assemble().map_err(|error| error.to_string());
        assembled.map(|assembled| assembled.settings[key].clone())
    };
    for key in ["num.partitions", "offsets.topic.replication.factor"] {
        assert_eq!(assemble(key, "1", "3").unwrap(), "3");
    }
    assert_eq!(assemble("min.insync.replicas", "2", "2").unwrap(), "2");
    for key in ["authorizer.class.name", "min.insync.replicas", "ssl.key.password"] {
        let error = assemble(key, "hush", "").unwrap_err();
        let cause = format!("lines 1 and 3 give two values for {key}");
        assert!(error.contains(&cause) && !error.contains("hush"), "{error}");
    }
}

#[test]
fn the_first_node_id_alone_is_enough() {
    for (variables, id) in [
        ("KAFKA_ENABLE_KRAFT=yes KAFKA_BROKER_ID= KAFKA_CFG_ZOOKEEPER_CONNECT=", 1),
        ("ALLOW_PLAINTEXT_LISTENER=yes KAFKA_BROKER_ID=1", 1),
        ("KAFKA_CFG_BROKER_ID=3 KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=3@kafka:9093", 3),
        ("KAFKA_CFG_NODE_ID=0", 0),
    ] {
        let config = Image::new().config(variables);
        assert_eq!((config.node_id.0, config.roles.controller), (id, true), "{variables}");
    }
}

#[test]
fn an_empty_variable_still_turns_off_host_name_checks() {
    let settings = Image::new().assemble("KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM=").settings;
    assert_eq!(settings["ssl.endpoint.identification.algorithm"], "");
}

#[test]
fn bitnami_initial_controllers_are_the_initial_voters() {
    let image = Image::new();
    let variables = format!("{BITNAMI} KAFKA_INITIAL_CONTROLLERS=0@a:9093:idA,1@[::1]:9093:idB");
    let settings = image.assemble(&variables).settings;
    assert_eq!(settings["controller.quorum.voters"], "0@a:9093,1@[::1]:9093");
    let error = image.sources(&variables.replace(":idA", "")).assemble().err().unwrap();
    assert!(error.to_string().contains("id@host:port:directory-id"), "{error}");
}

#[test]
fn bitnami_finds_its_certificates() {
    let listeners = format!(
        "{BITNAMI} KAFKA_CFG_LISTENERS=IN://:1,CONTROLLER://:2 KAFKA_CFG_INTER_BROKER_LISTENER_NAME=IN \
         KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=IN:SSL,CONTROLLER:SSL KAFKA_TLS_IN_CLIENT_AUTH=none"
    );
    let image = Image::new();
    image.copy("node.p12", "opt/bitnami/kafka/config/certs/kafka.keystore.jks");
    image.copy("trust.jks", "opt/bitnami/kafka/config/certs/kafka.truststore.jks");
    image.copy("node-pbe-3des.key", "bitnami/kafka/config/certs/kafka.keystore.key");
    image.copy("node.crt", "bitnami/kafka/config/certs/kafka.keystore.pem");
    image.copy("ca.crt", "bitnami/kafka/config/certs/kafka.truststore.pem");
    for tls in [
        "KAFKA_CERTIFICATE_PASSWORD=store-secret",
        "KAFKA_CERTIFICATE_PASSWORD=key-secret KAFKA_TLS_TYPE=PEM",
    ] {
        let tls = image.config(&format!("{listeners} {tls}")).listeners.tls;
        assert_eq!(tls["IN"].client_auth, ClientAuth::None);
        assert_eq!(tls["CONTROLLER"].client_auth, ClientAuth::Required);
    }
}

#[test]
fn confluent_names_stores_and_password_files_and_binds_the_advertised_ports() {
    let image = Image::new();
    image.copy("node.jks", "etc/kafka/secrets/keys");
    image.copy("trust.jks", "etc/kafka/secrets/trust");
    image.write("etc/kafka/secrets/store", "store-secret\n");
    image.write("etc/kafka/secrets/key", "\u{feff}key-secret\r\n");
    let variables = format!(
        "{APACHE} KAFKA_ADVERTISED_LISTENERS=SSL://k:19093 KAFKA_SECURITY_INTER_BROKER_PROTOCOL=SSL \
         KAFKA_SSL_KEYSTORE_FILENAME=keys KAFKA_SSL_KEYSTORE_CREDENTIALS=store \
         KAFKA_SSL_TRUSTSTORE_FILENAME=trust KAFKA_SSL_TRUSTSTORE_CREDENTIALS=store"
    );
    let config = image.config(&format!("{variables} KAFKA_SSL_KEY_CREDENTIALS=key"));
    assert_eq!(config.listeners.broker[0].to_string(), "SSL://0.0.0.0:19093");
    let sources = image.sources(&format!("{variables} KAFKA_SSL_KEY_CREDENTIALS=hush"));
    let error = sources.assemble().err().unwrap().to_string();
    assert!(error.contains("KAFKA_SSL_KEY_CREDENTIALS") && !error.contains("hush"), "{error}");
}

#[test]
fn outside_an_image_a_plaintext_listener_keeps_its_default_port() {
    let image = Image::new();
    let sources = image.sources(&format!("{APACHE} KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://k:1"));
    assert_eq!(sources.clone().assemble().unwrap().settings["listeners"], "PLAINTEXT://0.0.0.0:1");
    let settings = Sources { is_container: false, ..sources }.assemble().unwrap().settings;
    assert!(!settings.contains_key("listeners") && !settings.contains_key("log.dirs"));
}

#[test]
fn variables_override_apaches_mounted_file_but_not_bitnamis() {
    let file = format!("{DEFAULT_NODE}log.dirs=/from/file\nnum.partitions=2");
    for (path, partitions) in [("mnt/shared/config", 3), ("bitnami/kafka/config", 2)] {
        let image = Image::new();
        image.write(&format!("{path}/server.properties"), &file);
        let config = image.config("KAFKA_NUM_PARTITIONS=3");
        assert_eq!(config.log.dirs, [PathBuf::from("/from/file")]);
        assert_eq!(config.topics.partitions, partitions, "{path}");
    }
}

#[test]
fn data_goes_to_the_mounted_volume() {
    let image = Image::new();
    for (mounts, variables, expected) in [
        ("", "", "/var/lib/kafka/data"),
        ("", BITNAMI, "/bitnami/kafka/data"),
        ("/bitnami", "", "/bitnami/kafka/data"),
        ("/tmp /var/lib/kafka", BITNAMI, "/var/lib/kafka/data"),
        ("/bitnami/kafka/config /var/lib/highwater", BITNAMI, "/var/lib/highwater"),
        ("/tmp /tmp/kafka-logs", "", "/tmp/kafka-logs"),
        ("/tmp", "", "/tmp/kraft-combined-logs"),
        ("/kafka", "KAFKA_ZOOKEEPER_CONNECT=z:2181", "/kafka/kafka-logs"),
        ("/var/lib/highwater-zookeeper", "", "/var/lib/kafka/data"),
        ("/var/lib/highwater-zookeeper", ZOOKEEPER, "/var/lib/highwater-zookeeper/kafka-logs"),
        ("/var/lib/highwater-zookeeper /var/lib/kafka", ZOOKEEPER, "/var/lib/kafka/data"),
        ("/kafka", "", "/var/lib/kafka/data"),
        ("/var/lib/kafka/data /bitnami/kafka", BITNAMI, "/bitnami/kafka/data"),
    ] {
        image.mount(mounts);
        let assembled =
            image.assemble(&format!("{variables} KAFKA_CONTROLLER_QUORUM_VOTERS=0@k:1"));
        assert_eq!((&*assembled.settings["log.dirs"], assembled.warnings.len()), (expected, 0));
    }
    image.write("var/lib/kafka/data/meta.properties", "");
    assert_eq!(image.assemble(BITNAMI).settings["log.dirs"], "/var/lib/kafka/data");
}

#[test]
fn log_dirs_beside_the_volume_is_kept_with_a_warning() {
    let image = Image::new();
    image.mount("/var/lib/kafka/data");
    let assembled = image.assemble("KAFKA_LOG_DIRS=/tmp/logs");
    assert_eq!(assembled.settings["log.dirs"], "/tmp/logs");
    assert!(assembled.warnings[0].ends_with("/var/lib/kafka/data"), "{:?}", assembled.warnings);
    assert!(image.assemble("KAFKA_LOG_DIRS=/var/lib/kafka/data/1").warnings.is_empty());
}
