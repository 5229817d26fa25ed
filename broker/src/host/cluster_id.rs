//! Determines the cluster ID of a node that was not given one: from its own directories, from the
//! controllers, or from the initial quorum if the cluster is new.

use std::collections::BTreeSet;
use std::hash::Hasher;
use std::pin::Pin;

use controller::rpc::Discovery;
use protocol::Uuid;
use siphasher::sip::SipHasher13;
use storage::{LogError, RealDisk, checkpoint};

use super::errors::StartError;
use super::initial_voters::{log_if_joining, with_initial_voters};
use super::kafka_data;
use super::quorum::{bind_controller, host_and_port};
use super::security::NodeSecurity;
use crate::config::BrokerConfig;

/// The cluster ID stored in the node's directories, or else the one derived from its initial quorum.
/// A node that may be joining an existing cluster needs [`find_cluster_id`] instead.
///
/// # Errors
/// A `meta.properties` file is malformed.
pub fn cluster_id_of(config: &BrokerConfig) -> Result<String, LogError> {
    Ok(stored_id(config)?.unwrap_or_else(|| derive_cluster_id(&initial_quorum(config))))
}

/// Like [`cluster_id_of`], but a node without a stored ID takes that of the controllers, and waits
/// for them if necessary. Only the lowest voter of a new cluster derives one.
///
/// # Errors
/// A `meta.properties` file is malformed, or the controller listener or its TLS keys are unusable.
#[inline(never)]
pub fn find_cluster_id(
    config: &BrokerConfig,
) -> Pin<Box<dyn Future<Output = Result<String, StartError>> + Send + '_>> {
    Box::pin(async move {
        if let Some(id) = stored_cluster_id(config)? {
            return Ok(id);
        }
        let config = &with_initial_voters(config.clone()).await?;
        let quorum = &config.quorum;
        let is_voter =
            config.roles.controller && quorum.voters.iter().any(|voter| voter.id == config.node_id);
        let others = quorum.voters.iter().filter(|voter| !is_voter || voter.id != config.node_id);
        let mut controllers: BTreeSet<_> =
            others.map(|voter| host_and_port(&voter.address)).collect();
        if !is_voter {
            controllers.extend(quorum.bootstrap_servers.iter().map(host_and_port));
        }
        let mut found = None;
        if !controllers.is_empty() {
            let security = NodeSecurity::of(config)?.control.clone();
            let mut discovery = Discovery::new(config.node_id, controllers, security);
            if is_voter {
                let is_lowest = quorum.voters.iter().all(|voter| voter.id >= config.node_id);
                discovery = discovery.for_voter(bind_controller(config).await?, is_lowest);
            } else {
                log_if_joining(config);
            }
            found = discovery.run().await;
        }
        Ok(found.unwrap_or_else(|| derive_cluster_id(&initial_quorum(config))))
    })
}

/// The cluster ID in the node's directories, if one of them is formatted.
///
/// # Errors
/// A directory holds Apache Kafka's data, or a `meta.properties` file is malformed.
pub fn stored_cluster_id(config: &BrokerConfig) -> Result<Option<String>, StartError> {
    kafka_data::reject_in(config)?;
    Ok(stored_id(config)?)
}

/// The ID of a new cluster whose sorted voters or bootstrap servers are spelled `quorum`.
///
/// Data directories outlive releases, so the result must never change.
pub fn derive_cluster_id(quorum: &str) -> String {
    let mut bytes = [0; 16];
    for (at, half) in (0_u64..).zip(bytes.chunks_mut(8)) {
        let mut hasher = SipHasher13::new();
        for part in [&at.to_le_bytes()[..], b"highwater\xff", quorum.as_bytes(), b"\xff"] {
            hasher.write(part);
        }
        half.copy_from_slice(&hasher.finish().to_be_bytes());
    }
    Uuid(bytes).to_base64()
}

fn stored_id(config: &BrokerConfig) -> Result<Option<String>, LogError> {
    let metadata_dir = config.roles.controller.then_some(&config.log.metadata_dir);
    for dir in metadata_dir.into_iter().chain(&config.log.dirs) {
        match checkpoint::read_meta_properties(&RealDisk, dir) {
            Ok(Some(meta)) => return Ok(Some(meta.cluster_id)),
            // Unformatted or offline; try the next directory.
            Ok(None) | Err(LogError::Storage { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// The initial quorum in a spelling that does not depend on order or white space. Bootstrap servers
/// come first, because a controller that joins later has no `controller.quorum.voters`.
fn initial_quorum(config: &BrokerConfig) -> String {
    let mut servers: Vec<_> = config.quorum.bootstrap_servers.iter().collect();
    servers.sort_by_key(|server| (&server.host, server.port));
    let mut entries: Vec<_> = servers.into_iter().map(host_and_port).collect();
    if entries.is_empty() {
        let mut voters: Vec<_> = config.quorum.voters.iter().collect();
        voters.sort_by_key(|voter| voter.id);
        entries.extend(voters.iter().map(|v| format!("{}@{}", v.id, host_and_port(&v.address))));
    }
    entries.dedup();
    entries.join(",")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;

    use super::*;
    use crate::config::merge;

    const VOTERS: &str = "1@127.0.0.1:17093,2@127.0.0.1:17095,3@127.0.0.1:17097";
    /// The ID in `testdata/released`, whose cluster had these voters.
    const RELEASED_ID: &str = "jAJBXY5Awe63HdLMD0QInA";

    fn id_with(dir: &Path, key: &str, value: &str) -> String {
        let (logs, metadata) = (dir.join("logs"), dir.join("metadata"));
        let settings = [
            ("node.id", "1"),
            ("process.roles", "broker,controller"),
            ("listeners", "PLAINTEXT://127.0.0.1:17092,CONTROLLER://127.0.0.1:17093"),
            ("controller.listener.names", "CONTROLLER"),
            ("log.dirs", logs.to_str().unwrap()),
            ("metadata.log.dir", metadata.to_str().unwrap()),
            (key, value),
        ];
        let settings = BTreeMap::from(settings.map(|(key, value)| (key.into(), value.into())));
        cluster_id_of(&BrokerConfig::from_settings(&merge([&settings])).unwrap().0).unwrap()
    }

    #[test]
    fn derived_id_matches_the_release_and_ignores_order_and_spaces() {
        let dir = tempfile::tempdir().unwrap();
        let by_voters = |voters| id_with(dir.path(), "controller.quorum.voters", voters);
        assert_eq!(by_voters(VOTERS), RELEASED_ID);
        assert_eq!(
            by_voters("3@127.0.0.1:17097, 1@127.0.0.1:17093,2@127.0.0.1:17095"),
            RELEASED_ID
        );
        assert_ne!(by_voters("1@127.0.0.1:17093"), RELEASED_ID);
        let by_servers =
            |servers| id_with(dir.path(), "controller.quorum.bootstrap.servers", servers);
        assert_eq!(by_servers("b:1, a:10,a:9"), derive_cluster_id("a:9,a:10,b:1"));
    }

    #[test]
    fn id_in_the_metadata_directory_wins_when_the_log_directories_are_empty() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("metadata")).unwrap();
        let meta = "version=1\nnode.id=1\ncluster.id=stored\n";
        std::fs::write(dir.path().join("metadata/meta.properties"), meta).unwrap();
        assert_eq!(id_with(dir.path(), "controller.quorum.voters", VOTERS), "stored");
    }
}
