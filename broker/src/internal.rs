//! Plumbing between Highwater's own crates, with no compatibility promise.

use std::collections::BTreeMap;

use crate::config::{BrokerConfig, ConfigErrors};
pub use crate::core::journal::data::short_hex;
pub use crate::core::replica_manager::remote::{
    RemoteBatches, RemoteStorageFault, read_remote, set_remote_disk, set_remote_storage_fault,
};
pub use crate::core::replica_manager::tasks::{ReplicaTask, run_task};
pub use crate::core::replica_manager::view::NodeReport;
pub use crate::handlers::describe_acls::describe_acls;
#[cfg(feature = "host")]
pub use crate::host::agent::tier::{TIER_FAULTS_KEY, TierFaults};
#[cfg(feature = "host")]
pub use crate::host::kafka_proxy::KafkaProxy;
#[cfg(feature = "host")]
use crate::host::{Node, NodeOptions, StartError};

/// The `client.id` with which a scenario streams input.
pub const INPUT_CLIENT_ID: &str = crate::core::client_faults::INPUT_CLIENT_ID;

/// Like [`BrokerConfig::from_settings`], for a tool that starts no node. It reads no JAAS
/// configuration and no TLS store.
///
/// # Errors
/// Another setting is invalid.
pub fn config_without_credentials(
    settings: &BTreeMap<String, String>,
) -> Result<BrokerConfig, ConfigErrors> {
    Ok(BrokerConfig::load(settings, true)?.0)
}

/// Like [`Node::start`]. The broker adds `registration_fields` to each BrokerRegistration request.
///
/// # Errors
/// See [`StartError`].
#[cfg(feature = "host")]
pub async fn start_node(
    config: BrokerConfig,
    options: NodeOptions,
    registration_fields: Vec<protocol::UnknownTaggedField>,
) -> Result<Node, StartError> {
    Node::start_boxed(config, options, registration_fields).await
}

/// The id that the client journal and client faults know a connection by. It includes both ports,
/// from which a supervisor on the same machine finds the client's process.
#[cfg(feature = "host")]
pub(crate) fn connection_id(connection: &crate::network::ConnectionInfo) -> u64 {
    let [local, peer] = [connection.local, connection.peer].map(|it| u64::from(it.port()));
    connection.id << 32 | local << 16 | peer
}

/// The broker's port and the client's port of a real connection with this id.
pub fn connection_ports(id: u64) -> (u16, u16) {
    ((id >> 16) as u16, id as u16)
}
