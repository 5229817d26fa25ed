//! Cross-key validation, matching Kafka 4.4's startup checks.

use std::path::Path;

use controller::config::ConfigLayers;
use controller::internal::{check_local_retention, remote_dir_key};

use controller::internal::{KAFKA_VERSION_KEY, RULES_KEY};
use protocol::KafkaVersion;
use replication::Rules;

use super::broker_config::BrokerConfig;
use super::reader::Reader;

/// The class name that selects the built-in remote store.
const LOCAL_TIERED_STORAGE: &str = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage";

/// Adds errors to `reader`.
pub(super) fn check(config: &BrokerConfig, reader: &mut Reader<'_>) {
    check_quorum(config, reader);
    check_replication(config, reader);
    check_log(config, reader);
    check_remote_storage(config, reader);
    check_sockets(config, reader);
    check_agent(reader);
    if let Some(text) = config.properties.get(RULES_KEY)
        && let Err(reason) = text.parse::<Rules>()
    {
        reader.reject(RULES_KEY, text, reason);
    }
    if let Some(text) = config.properties.get(KAFKA_VERSION_KEY)
        && let Err(reason) = text.parse::<KafkaVersion>()
    {
        reader.reject(KAFKA_VERSION_KEY, text, reason);
    }
    if let Err(invalid) = security::acl::Authorizer::from_properties(&config.properties) {
        reader.reject(invalid.key, invalid.value, invalid.reason);
    }
    #[cfg(feature = "host")]
    super::authentication::read(reader, &config.listeners);
}

/// The agent link is not encrypted, so it must not leave the machine.
fn check_agent(reader: &mut Reader<'_>) {
    const KEY: &str = "highwater.agent.address";
    if let Some(text) = reader.text(KEY)
        && !text.parse::<std::net::SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
    {
        reader.reject(KEY, text, "it must be a loopback address and port, such as 127.0.0.1:4000");
    }
}

fn check_quorum(config: &BrokerConfig, reader: &mut Reader<'_>) {
    let (voters, id) = (&config.quorum.voters, config.node_id);
    let ids = voters.iter().map(|voter| voter.id.to_string()).collect::<Vec<_>>().join(",");
    let is_voter = voters.iter().any(|voter| voter.id == id);
    let twice = voters
        .iter()
        .enumerate()
        .find(|(index, voter)| voters[..*index].iter().any(|earlier| earlier.id == voter.id));
    if let Some((_, voter)) = twice {
        reader.reject(
            "controller.quorum.voters",
            &ids,
            format!("node {} is listed twice", voter.id),
        );
    }
    let may_change = !config.quorum.bootstrap_servers.is_empty();
    if voters.is_empty() && config.roles.controller && !may_change {
        reader.reject(
            "controller.quorum.voters",
            "",
            "a controller must list all voters, including itself, as id@host:port; \
             to join a running quorum, set controller.quorum.bootstrap.servers instead",
        );
    } else if voters.is_empty() && !may_change {
        reader.reject(
            "controller.quorum.voters",
            "",
            "list the controllers here as id@host:port, or in controller.quorum.bootstrap.servers as host:port",
        );
    }
    if voters.is_empty() {
        return;
    }
    if config.roles.controller && !is_voter && !may_change {
        reader.reject(
            "controller.quorum.voters",
            &ids,
            format!("it must contain node.id {id}, since this node has the controller role"),
        );
    } else if config.roles.broker && !config.roles.controller && is_voter {
        reader.reject(
            "controller.quorum.voters",
            &ids,
            format!("it must not contain node.id {id}, since this node is not a controller"),
        );
    }
}

fn check_replication(config: &BrokerConfig, reader: &mut Reader<'_>) {
    let replication = &config.replication;
    let wait = replication.fetch_wait_max.as_millis();
    if replication.fetch_wait_max > replication.lag_time_max {
        let lag = replication.lag_time_max.as_millis();
        reader.conflict(format!(
            "replica.fetch.wait.max.ms ({wait}) must be at most replica.lag.time.max.ms ({lag}), or idle followers drop out of the ISR"
        ));
    }
    if replication.fetch_wait_max > replication.socket_timeout {
        let timeout = replication.socket_timeout.as_millis();
        reader.conflict(format!(
            "replica.socket.timeout.ms ({timeout}) must be at least replica.fetch.wait.max.ms ({wait}), or long polls time out"
        ));
    }
}

fn check_log(config: &BrokerConfig, reader: &mut Reader<'_>) {
    if config.log.dirs.is_empty() {
        reader.reject("log.dirs", "", "it must name at least one directory");
    }
    for (key, lowest) in [("log.roll.ms", 1), ("log.roll.jitter.ms", 0)] {
        if let Some(number) = reader.optional_number(key).filter(|number| *number < lowest) {
            reader.reject(key, number.to_string(), format!("it must be at least {lowest}"));
        }
    }
    // The finest unit that is set takes precedence. A negative value means unlimited.
    let retention = ["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
    let decides = retention.into_iter().find(|key| reader.optional_number(key).is_some());
    if let Some(key) = decides.filter(|key| reader.number(key) == 0) {
        reader.reject(key, "0", "it must be at least 1, or -1 for no limit");
    }
}

/// A controller needs only the switch, since it never opens the remote store.
pub(super) fn check_remote_storage(config: &BrokerConfig, reader: &mut Reader<'_>) {
    const CLASS: &str = "remote.log.storage.manager.class.name";
    let Some(key) = remote_dir_key(&config.properties).filter(|_| config.roles.broker) else {
        return;
    };
    let layers = ConfigLayers { static_broker: Some(&config.properties), ..Default::default() };
    reader.errors.extend(check_local_retention(&layers, None, "log.").err());
    let dir = reader.raw(&key).unwrap_or_default().trim();
    let mut own_dirs = config.log.dirs.iter().chain([&config.log.metadata_dir]);
    if let Some(class) = reader.text(CLASS).filter(|class| class != LOCAL_TIERED_STORAGE) {
        let remedy = format!("use {LOCAL_TIERED_STORAGE}, with a shared directory in {key}");
        reader.reject(CLASS, class, format!("plug-in classes cannot be loaded; {remedy}"));
    } else if dir.is_empty() {
        reader.conflict(format!(
            "remote.log.storage.system.enable is true, but {key} is not set; set it to a directory \
             that all brokers share"
        ));
    } else if own_dirs.any(|own| Path::new(dir).starts_with(own)) {
        reader.conflict(format!(
            "{key} is inside a log directory, which belongs to one broker; set it to a directory \
             that all brokers share"
        ));
    }
}

fn check_sockets(config: &BrokerConfig, reader: &mut Reader<'_>) {
    // Validates the limits that the listeners read from the properties once they are running.
    super::connections::read(reader, &config.properties);
    for key in config.properties.keys() {
        if let Err(reason) = super::connections::reject_controller_limit(&config.properties, key) {
            reader.conflict(reason);
        }
    }
    let limits = &config.network.limits;
    if limits.per_ip == 0 && limits.per_ip_overrides.is_empty() {
        reader.reject(
            "max.connections.per.ip",
            "0",
            "it may be 0 only if max.connections.per.ip.overrides is set",
        );
    }
    // With a limit of 0, the overrides are a list of the hosts that may connect.
    let is_loopback = |host: &str| {
        host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback())
    };
    if limits.per_ip == 0
        && let Some(controller) = config.listeners.controller.first()
        && !is_loopback(&controller.host)
    {
        reader.conflict(format!(
            "max.connections.per.ip=0 cannot be enforced on {controller}: controller listeners \
             have no connection limits; bind it to loopback, or remove the setting from this node"
        ));
    }
    let queued = reader.number("queued.max.request.bytes");
    let frame = config.network.max_request_bytes as i64;
    if queued > 0 && queued < frame {
        reader.conflict(format!(
            "queued.max.request.bytes ({queued}) must be at least socket.request.max.bytes ({frame}), or at most 0"
        ));
    }
}
