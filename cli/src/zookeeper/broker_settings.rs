//! Translates the settings of a broker in ZooKeeper mode into those of KRaft mode.

use anyhow::{Context, Result, ensure};
use broker::config::GeneratedLogin;
use controller::config::{is_printable_key, split_list};
use controller::stand_in::FIRST_NODE_ID;
use kafka_tools::zookeeper::ConnectString;

use crate::settings::Settings;

const CONNECT: &str = "zookeeper.connect";
/// Not `CONTROLLER`, which was a common name for the brokers' control plane listener.
const CONTROLLER_LISTENER: &str = "HIGHWATER_CONTROLLER";
/// The user as which a broker that serves alone logs in to its own controller.
const OWN_USER: &str = "highwater-broker";
/// Keys that have no meaning in KRaft mode, or had none in ZooKeeper mode, besides `zookeeper.*`.
const OBSOLETE_KEYS: [&str; 10] = [
    "control.plane.listener.name",
    "controlled.shutdown.max.retries",
    "controlled.shutdown.retry.backoff.ms",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "inter.broker.protocol.version",
    "leader.imbalance.per.broker.percentage",
    "log.message.downconversion.enable",
    "log.message.format.version",
];
const OLD_AUTHORIZERS: [&str; 2] =
    ["kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"];
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// Kafka 4 raised the minimum to this.
const MIN_SEGMENT_BYTES: u32 = 1024 * 1024;

/// Whether the settings name a ZooKeeper and no KRaft role.
pub fn is_zookeeper_mode(settings: &Settings) -> bool {
    let is_set = |key: &str| settings.get(key).is_some_and(|value| !value.trim().is_empty());
    is_set(CONNECT) && !is_set("process.roles")
}

/// A broker in ZooKeeper mode.
pub(super) struct BrokerSettings {
    pub(super) connect: ConnectString,
    /// `broker.id`, unless it is to be generated.
    pub(super) id: Option<i32>,
    /// The lowest id that may be generated.
    pub(super) first_generated_id: i32,
    pub(super) generates_id: bool,
    /// `zookeeper.set.acl`, with which only authenticated brokers may change the metadata.
    pub(super) sets_acls: bool,
    pub(super) warnings: Vec<String>,
    /// The KRaft settings, without an id, roles or a quorum.
    rest: Settings,
}

/// Where a broker's controllers are.
pub(super) enum Quorum {
    /// In its own process, on this loopback port.
    Own(u16),
    /// At these voters, as `id@host:port`, and at further addresses.
    StandIn { voters: Vec<String>, others: Vec<String> },
}

impl BrokerSettings {
    pub(super) fn parse(settings: &Settings) -> Result<BrokerSettings> {
        let mut rest = settings.clone();
        let mut take = |key: &str| rest.remove(key).map(|value| value.trim().to_owned());
        let connect = ConnectString::parse(&take(CONNECT).unwrap_or_default()).context(CONNECT)?;
        let generates_id = take("broker.id.generation.enable")
            .is_none_or(|value| !value.eq_ignore_ascii_case("false"));
        let mut number = |key: &str| -> Result<Option<i32>> {
            let Some(text) = take(key) else { return Ok(None) };
            let number = text.parse().unwrap_or(i32::MIN);
            let max = FIRST_NODE_ID - 1;
            ensure!((-1..=max).contains(&number), "{key} is {text:?}; it must be -1 to {max}");
            Ok(Some(number).filter(|number| *number >= 0))
        };
        let id = number("broker.id")?.or(number("node.id")?);
        // Files raise this as far as it goes, to allow large explicit ids.
        let reserved = take("reserved.broker.max.id").and_then(|text| text.parse::<i32>().ok());
        let first_generated_id = reserved.unwrap_or(1000).saturating_add(1).max(0);
        let text = |key: &str| rest.get(key).map(|value| value.trim().to_uppercase());
        // The second key is a variable of Bitnami's.
        for (key, with_tls) in
            [("zookeeper.ssl.client.enable", "TRUE"), ("zookeeper.protocol", "SSL")]
        {
            ensure!(
                !text(key).is_some_and(|value| value.ends_with(with_tls)),
                "{key} cannot be enforced: the connection to {CONNECT} has no TLS. Use KRaft mode \
                 with a secured controller listener, or remove the setting to connect in plaintext"
            );
        }
        let sets_acls = text("zookeeper.set.acl").is_some_and(|value| value == "TRUE");
        let warnings = modernize(&mut rest);
        Ok(BrokerSettings {
            connect,
            id,
            first_generated_id,
            generates_id,
            sets_acls,
            warnings,
            rest,
        })
    }

    /// The complete settings of node `id`.
    pub(super) fn for_node(&self, id: i32, quorum: &Quorum) -> Settings {
        let mut settings = self.rest.clone();
        if let Some(map) = settings.get_mut("listener.security.protocol.map") {
            append(map, format!("{CONTROLLER_LISTENER}:PLAINTEXT"));
        }
        let (roles, voters) = match quorum {
            Quorum::Own(port) => {
                let default = || "PLAINTEXT://:9092".to_owned();
                let listeners = settings.entry("listeners".to_owned()).or_insert_with(default);
                append(listeners, format!("{CONTROLLER_LISTENER}://127.0.0.1:{port}"));
                ("broker,controller", format!("{id}@127.0.0.1:{port}"))
            }
            Quorum::StandIn { voters, others } => {
                if !others.is_empty() {
                    settings.insert("controller.quorum.bootstrap.servers".into(), others.join(","));
                }
                ("broker", voters.join(","))
            }
        };
        settings.extend([
            ("node.id".to_owned(), id.to_string()),
            ("process.roles".to_owned(), roles.to_owned()),
            ("controller.listener.names".to_owned(), CONTROLLER_LISTENER.to_owned()),
            ("controller.quorum.voters".to_owned(), voters),
        ]);
        if matches!(quorum, Quorum::Own(_)) {
            GeneratedLogin::new(OWN_USER).authenticate_node(&mut settings);
        }
        settings
    }
}

fn append(list: &mut String, entry: String) {
    let mut entries = split_list(list);
    entries.retain(|entry| !entry.is_empty());
    entries.push(entry);
    *list = entries.join(",");
}

/// Removes or replaces what Kafka 4 no longer accepts, and returns the warnings.
fn modernize(settings: &mut Settings) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut removed = Vec::new();
    settings.retain(|key, value| {
        let is_obsolete = OBSOLETE_KEYS.contains(&key.as_str())
            || key.starts_with("zookeeper.") && is_printable_key(key, value);
        removed.extend(is_obsolete.then(|| key.clone()));
        !is_obsolete
    });
    if !removed.is_empty() {
        warnings.push(format!("these settings have no effect: {}", removed.join(", ")));
    }
    let authorizer = settings.get_mut("authorizer.class.name");
    if let Some(class) = authorizer.filter(|class| OLD_AUTHORIZERS.contains(&class.trim())) {
        STANDARD_AUTHORIZER.clone_into(class);
    }
    if let Some(limit) = settings.remove("log.message.timestamp.difference.max.ms") {
        for side in ["before", "after"] {
            settings.entry(format!("log.message.timestamp.{side}.max.ms")).or_insert(limit.clone());
        }
    }
    if let Some(bytes) = settings.get_mut("log.segment.bytes")
        && bytes.trim().parse().is_ok_and(|bytes: u32| bytes < MIN_SEGMENT_BYTES)
    {
        warnings.push(format!("log.segment.bytes is raised from {bytes} to {MIN_SEGMENT_BYTES}"));
        *bytes = MIN_SEGMENT_BYTES.to_string();
    }
    warnings
}

#[cfg(test)]
mod tests {
    use broker::config::{BrokerConfig, properties};

    use super::*;

    fn parse(text: &str) -> Result<BrokerSettings> {
        BrokerSettings::parse(&properties::parse(&format!("{CONNECT}=zk\n{text}")).unwrap())
    }

    #[test]
    fn zookeeper_era_file_becomes_valid_with_either_quorum() {
        let broker = parse(
            "listeners=CONTROLLER://:9091,PLAINTEXT://:9092
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,
             control.plane.listener.name=CONTROLLER
             authorizer.class.name=kafka.security.authorizer.AclAuthorizer
             inter.broker.protocol.version=2.8
             log.message.format.version=2.8
             log.message.timestamp.difference.max.ms=5
             log.segment.bytes=1024
             zookeeper.connection.timeout.ms=6000",
        )
        .unwrap();
        let stand_in = Quorum::StandIn { voters: vec!["9@zk:1".to_owned()], others: Vec::new() };
        for quorum in [Quorum::Own(1), stand_in] {
            let (config, warnings) =
                BrokerConfig::from_settings(&broker.for_node(0, &quorum)).unwrap();
            assert!(warnings.is_empty(), "{warnings:?}");
            assert_eq!(config.listeners.advertised.len(), 2);
            assert_eq!(config.properties["log.message.timestamp.after.max.ms"], "5");
        }
        assert_eq!(broker.warnings.len(), 2, "{:?}", broker.warnings);
    }

    #[test]
    fn tls_to_zookeeper_is_refused() {
        for text in ["zookeeper.ssl.client.enable=true", "zookeeper.protocol=SASL_SSL"] {
            let error = parse(text).err().expect(text).to_string();
            assert!(error.contains("cannot be enforced"), "{error}");
        }
        parse("zookeeper.ssl.client.enable=false\nzookeeper.protocol=PLAINTEXT").unwrap();
    }

    #[test]
    fn id_is_generated_only_if_missing_or_minus_one() {
        for (text, id) in [("", None), ("broker.id=-1", None), ("broker.id=0", Some(0))] {
            assert_eq!(parse(text).unwrap().id, id, "{text}");
        }
        for text in ["broker.id=-2", "broker.id=one", "broker.id=2000000001"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn kraft_roles_win_over_a_stray_zookeeper_connect() {
        let mode = |text| is_zookeeper_mode(&properties::parse(text).unwrap());
        assert!(mode("zookeeper.connect=zk\nprocess.roles="));
        assert!(!mode("zookeeper.connect=zk\nprocess.roles=broker") && !mode("zookeeper.connect="));
    }
}
