//! Takes a broker in ZooKeeper mode to the point where it can start: as a member of a stand-in's
//! cluster or, beside a real ZooKeeper, as a cluster of its own.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use broker::config::{Assembled, BrokerConfig, HostAndPort};
use broker::core::Broker;
use broker::core::lifecycle::LifecycleState;
use broker::host::{FatalError, stored_cluster_id};
use controller::client::{CallError, ControllerClient, ControllerClientConfig};
use controller::stand_in::{FIRST_NODE_ID, JOIN_VERSION, JoinRequest, JoinResponse, is_adopted};
use kafka_tools::random_uuid;
use protocol::{ErrorCode, NodeId};
use storage::{METADATA_DIR, RealDisk, checkpoint};

use super::broker_settings::{BrokerSettings, Quorum};
use super::free_loopback_port;
use super::probe::{Service, StandIn, identify};

const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const START_EMPTY: &str = "delete the broker's data directory, volume or container to start empty";
const LOST_DATA: &str = "the stand-in has lost its data, or zookeeper.connect names another one. \
    Restore its data directory, which belongs on a volume";

/// What a broker keeps from its join.
pub struct Membership {
    session_timeout: Duration,
}

/// The broker before it knows its cluster.
struct Candidate {
    settings: BrokerSettings,
    /// Valid apart from the id and the quorum, which are placeholders.
    config: BrokerConfig,
    /// The configured id, or else the stored one.
    id: Option<i32>,
    stored_cluster_id: Option<String>,
    incarnation: String,
}

/// Waits for `zookeeper.connect`, and rewrites `assembled` for KRaft mode.
///
/// The first line of output has to name the remedy if the broker exits beside a real ZooKeeper, so
/// nothing may be logged before this returns.
pub async fn join(assembled: &mut Assembled) -> Result<Membership> {
    let candidate = Candidate::new(BrokerSettings::parse(&assembled.settings)?)?;
    let hint = match candidate.config.topics.offsets_replication_factor {
        1 => "",
        _ => "; if it is a real ZooKeeper, change the ZooKeeper image too",
    };
    assembled.warnings.extend_from_slice(&candidate.settings.warnings);
    loop {
        match identify(&candidate.settings.connect.servers, hint).await? {
            Service::ZooKeeper(address) => return candidate.serve_alone(&address, assembled),
            Service::StandIn(stand_in) => {
                if let Some(membership) = candidate.join(stand_in, assembled).await? {
                    return Ok(membership);
                }
            }
        }
    }
}

impl Candidate {
    fn new(settings: BrokerSettings) -> Result<Candidate> {
        let voters = vec![format!("{FIRST_NODE_ID}@{}", settings.connect.servers[0])];
        let placeholder = settings.for_node(0, &Quorum::StandIn { voters, others: Vec::new() });
        let (config, _) = BrokerConfig::from_settings(&placeholder)?;
        let stored_cluster_id = stored_cluster_id(&config)?;
        let stored = config.log.dirs.iter().find_map(|dir| {
            Some(checkpoint::read_meta_properties(&RealDisk, dir).ok()??.node_id.get())
        });
        let id = settings.id.or(stored);
        ensure!(
            id.is_some() || settings.generates_id,
            "broker.id must be set, because broker.id.generation.enable is false"
        );
        let incarnation = random_uuid().to_base64();
        Ok(Candidate { settings, config, id, stored_cluster_id, incarnation })
    }

    fn has_own_metadata(&self) -> bool {
        self.config.log.metadata_dir.join(METADATA_DIR).exists()
    }

    fn serve_alone(&self, address: &HostAndPort, assembled: &mut Assembled) -> Result<Membership> {
        let factor = self.config.topics.offsets_replication_factor;
        ensure!(
            factor == 1,
            "change the ZooKeeper image too: {address} is a real ZooKeeper, through which \
             Highwater brokers cannot form a cluster, and with \
             offsets.topic.replication.factor={factor} this broker cannot serve alone"
        );
        ensure!(
            self.stored_cluster_id.is_none() || self.has_own_metadata(),
            "change the ZooKeeper image too: {address} is a real ZooKeeper, but the topics in {} \
             belong to the cluster of a stand-in",
            self.config.log.metadata_dir.display()
        );
        let id = self.id.unwrap_or(self.settings.first_generated_id);
        // This must be seen at any log level.
        eprintln!(
            "highwater: {address} is a real ZooKeeper, which Highwater does not use, so broker {id} \
             serves alone; to form a cluster with other brokers, change the ZooKeeper image too"
        );
        assembled.settings = self.settings.for_node(id, &Quorum::Own(free_loopback_port()?));
        let stored = self.stored_cluster_id.clone();
        assembled.cluster_id = stored.or_else(|| Some(random_uuid().to_base64()));
        Ok(Membership { session_timeout: self.config.liveness.session_timeout })
    }

    /// Returns `None` if the stand-in has stopped responding.
    async fn join(
        &self,
        stand_in: StandIn,
        assembled: &mut Assembled,
    ) -> Result<Option<Membership>> {
        let StandIn { cluster_id, voters, absent } = stand_in;
        self.check_cluster(&cluster_id)?;
        let controllers = voters.iter().map(|(id, address)| (NodeId(*id), address.to_string()));
        let config = ControllerClientConfig::new(&cluster_id, NodeId::NONE, controllers.collect());
        let (client, request) = (ControllerClient::new(config)?, self.request().to_registration());
        let response = match client.call(JOIN_VERSION, request, JOIN_TIMEOUT).await {
            Err(error @ CallError::TimedOut { .. }) => {
                tracing::warn!("waiting to join the ZooKeeper stand-in ({error})");
                return Ok(None);
            }
            response => JoinResponse::of(&response?).context("the controller is no stand-in")?,
        };
        if let Some(error) = response.error {
            bail!("cannot join the ZooKeeper stand-in: {error}");
        }
        assembled.warnings.extend(response.warnings);
        let mut others: Vec<String> = absent.iter().map(HostAndPort::to_string).collect();
        if voters.len() == 1 && !others.is_empty() {
            assembled.warnings.push(format!(
                "zookeeper.connect also lists {}, but the stand-in is in no ensemble; brokers that \
                 reach a server there form a separate cluster",
                std::mem::take(&mut others).join(",")
            ));
        }
        let voters = voters.iter().map(|(id, address)| format!("{id}@{address}")).collect();
        let id = response.broker_id;
        tracing::info!(id, cluster_id, "joined the cluster of the ZooKeeper stand-in");
        assembled.settings = self.settings.for_node(id, &Quorum::StandIn { voters, others });
        assembled.cluster_id = Some(cluster_id);
        Ok(Some(Membership { session_timeout: Duration::from_millis(response.session_timeout_ms) }))
    }

    fn check_cluster(&self, cluster_id: &str) -> Result<()> {
        let Some(stored) = self.stored_cluster_id.as_ref().filter(|id| *id != cluster_id) else {
            return Ok(());
        };
        let cause = match self.has_own_metadata() {
            true => "this broker wrote it while it served alone. Go back to that setup",
            false => LOST_DATA,
        };
        bail!(
            "{} belongs to cluster {stored}, but the ZooKeeper stand-in holds cluster {cluster_id}: \
             {cause}, or {START_EMPTY}",
            self.config.log.metadata_dir.display()
        )
    }

    fn request(&self) -> JoinRequest {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let listeners = self.config.listeners.effective_advertised(&host, |_| None);
        let mut request = JoinRequest::default();
        request.chroot.clone_from(&self.settings.connect.chroot);
        request.broker_id = self.id;
        request.first_generated_id = self.settings.first_generated_id;
        request.incarnation.clone_from(&self.incarnation);
        request.listeners = listeners.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        request.is_empty = self.stored_cluster_id.is_none();
        request.settings.clone_from(&self.config.properties);
        request.settings.retain(|key, _| is_adopted(key));
        if let Some(users) = self.config.properties.get("highwater.initial.scram.users") {
            request.add_scram_users(users);
        }
        request
    }
}

/// Names the likely cause if a running broker fails because its controllers are of another cluster.
pub fn explain_failure(error: FatalError) -> anyhow::Error {
    match error.to_string().contains("belong to another cluster") {
        true => anyhow!("{LOST_DATA}, or {START_EMPTY}"),
        false => error.into(),
    }
}

impl Membership {
    /// Waits for the broker's registration, and returns the cause if it cannot succeed. As with
    /// ZooKeeper, the broker then exits, where a KRaft broker keeps trying.
    pub async fn rejection(self, core: Arc<Broker>) -> Option<anyhow::Error> {
        let mut duplicate_since = None;
        while core.lifecycle.state() == LifecycleState::Registering {
            // A predecessor that crashed keeps the id until its session expires, and a controller
            // failover renews that session once.
            if core.lifecycle.last_rejection() == Some(ErrorCode::DuplicateBrokerRegistration)
                && duplicate_since.get_or_insert_with(Instant::now).elapsed()
                    > 2 * self.session_timeout
            {
                return Some(anyhow!(
                    "another running broker has broker.id {}; give each broker its own id, or \
                     leave it unset",
                    core.node
                ));
            }
            if core.lifecycle.last_rejection() == Some(ErrorCode::InconsistentClusterId) {
                return Some(anyhow!(
                    "the ZooKeeper stand-in's data is older than this broker's; restore its data \
                     directory, or {START_EMPTY}"
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        None
    }
}
