//! Takes a broker in ZooKeeper mode to the point where it can start: as a member of a stand-in's
//! cluster or, beside a real ZooKeeper, as a cluster of its own.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use broker::config::{Assembled, BrokerConfig, HostAndPort};
use broker::core::Broker;
use broker::core::lifecycle::LifecycleState;
use broker::host::{FatalError, stored_cluster_id};
use controller::client::{CallError, ControllerClient, ControllerClientConfig};
use controller::internal::{is_id_in_use, join_dry_run, join_registration_fields};
use controller::stand_in::{FIRST_NODE_ID, JOIN_VERSION, JoinRequest, JoinResponse, is_adopted};
use kafka_tools::random_uuid;
use protocol::{ErrorCode, NodeId, UnknownTaggedField};
use storage::{METADATA_DIR, RealDisk, checkpoint};

use super::broker_settings::{BrokerSettings, Quorum};
use super::lock::{Lock, LockError};
use super::probe::{Service, StandIn, identify};
use super::{free_loopback_port, security};
use crate::log_dirs;

const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const SESSION_RETRY_INTERVAL: Duration = Duration::from_secs(2);
const START_EMPTY: &str = "delete the broker's data directory, volume or container to start empty";
const LOST_DATA: &str = "the stand-in has lost its data, or zookeeper.connect names another one. \
    Restore its data directory, which belongs on a volume";

/// What a broker keeps from its join.
pub struct Membership {
    session_timeout: Duration,
    /// `None` for a broker that serves alone.
    join: Option<Join>,
    /// Held by a broker that serves alone, unless its ZooKeeper requires credentials.
    lock: Option<Lock>,
}

/// A broker's request to join, and the stand-in that it is for.
struct Join {
    client: ControllerClient,
    request: JoinRequest,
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
/// nothing without it may be logged before this returns.
pub async fn join(assembled: &mut Assembled, is_container: bool) -> Result<Membership> {
    let candidate = Candidate::new(BrokerSettings::parse(&assembled.settings)?, is_container)?;
    let hint = match candidate.config.topics.offsets_replication_factor {
        1 => "",
        _ => "; if it is a real ZooKeeper, change the ZooKeeper image too",
    };
    assembled.warnings.extend_from_slice(&candidate.settings.warnings);
    loop {
        let membership = match identify(&candidate.settings.connect.servers, hint).await? {
            Service::ZooKeeper(address) => candidate.serve_alone(&address, assembled).await?,
            Service::StandIn(stand_in) => candidate.join(stand_in, assembled).await?,
        };
        if let Some(membership) = membership {
            return Ok(membership);
        }
    }
}

impl Candidate {
    fn new(mut settings: BrokerSettings, is_container: bool) -> Result<Candidate> {
        let voters = vec![format!("{FIRST_NODE_ID}@{}", settings.connect.servers[0])];
        let placeholder = settings.for_node(0, &Quorum::StandIn { voters, others: Vec::new() });
        let (config, _) = BrokerConfig::from_settings(&placeholder)?;
        let writable = is_container.then(|| log_dirs::make_writable(&config));
        let stored_cluster_id = stored_cluster_id(&config)?;
        settings.warnings.extend(writable.transpose()?.into_iter().flatten());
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

    /// Returns `None` if ZooKeeper is not serving requests.
    async fn serve_alone(
        &self,
        address: &HostAndPort,
        assembled: &mut Assembled,
    ) -> Result<Option<Membership>> {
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
        let stored = self.stored_cluster_id.clone();
        let cluster_id = stored.unwrap_or_else(|| random_uuid().to_base64());
        let dir = std::path::absolute(&self.config.log.metadata_dir)?;
        let holder = format!("{cluster_id} {}:{}", host_name(), dir.display());
        let lock = match Lock::acquire(&self.settings.connect, holder).await {
            Ok(lock) => Some(lock),
            Err(LockError::Held(error)) => return Err(error),
            Err(LockError::ZooKeeper(error)) if error.kind() == ErrorKind::PermissionDenied => {
                // Without the lock, only one id may begin a cluster.
                ensure!(
                    self.settings.id == Some(1) || self.has_own_metadata(),
                    "change the ZooKeeper image too: {address} is a real ZooKeeper and {error}, so \
                     this broker may be one of several; if it is the only one, set broker.id=1"
                );
                None
            }
            Err(LockError::ZooKeeper(error)) => {
                tracing::warn!(
                    "waiting for the real ZooKeeper to serve requests ({error}); to do without \
                     it, change the ZooKeeper image too"
                );
                tokio::time::sleep(SESSION_RETRY_INTERVAL).await;
                return Ok(None);
            }
        };
        // This must be seen at any log level.
        eprintln!(
            "highwater: {address} is a real ZooKeeper, which cannot hold Highwater's metadata, so \
             broker {id} serves alone; to form a cluster with other brokers, change the ZooKeeper \
             image too"
        );
        assembled.settings = self.settings.for_node(id, &Quorum::Own(free_loopback_port()?));
        assembled.cluster_id = Some(cluster_id);
        let session_timeout = self.config.liveness.session_timeout;
        Ok(Some(Membership { session_timeout, join: None, lock }))
    }

    /// Returns `None` if the stand-in has stopped responding.
    async fn join(
        &self,
        stand_in: StandIn,
        assembled: &mut Assembled,
    ) -> Result<Option<Membership>> {
        if self.settings.sets_acls {
            security::refuse(&["this broker's zookeeper.set.acl".to_owned()])?;
        }
        let StandIn { cluster_id, voters, absent } = stand_in;
        self.check_cluster(&cluster_id)?;
        let controllers = voters.iter().map(|(id, address)| (NodeId(*id), address.to_string()));
        let config = ControllerClientConfig::new(&cluster_id, NodeId::NONE, controllers.collect());
        let mut join = Join { client: ControllerClient::new(config)?, request: self.request() };
        let Some(response) = join.wait_for_id().await? else { return Ok(None) };
        join.request.broker_id = Some(response.broker_id);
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
        let session_timeout = Duration::from_millis(response.session_timeout_ms);
        Ok(Some(Membership { session_timeout, join: Some(join), lock: None }))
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
        let listeners = self.config.listeners.effective_advertised(&host_name(), |_| None);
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

fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

impl Join {
    /// Fails if the stand-in would refuse the broker. Returns `None` if it does not respond.
    async fn dry_run(&self) -> Result<Option<JoinResponse>> {
        let request = join_dry_run(&self.request);
        let response = match self.client.call(JOIN_VERSION, request, JOIN_TIMEOUT).await {
            Err(error @ CallError::TimedOut { .. }) => {
                tracing::warn!("waiting to join the ZooKeeper stand-in ({error})");
                return Ok(None);
            }
            response => JoinResponse::of(&response?).context("the controller is no stand-in")?,
        };
        if let Some(error) = response.error {
            bail!("cannot join the ZooKeeper stand-in: {error}");
        }
        Ok(Some(response))
    }

    /// Repeats the dry run until the id is free, so that a duplicate formats no directory with it.
    async fn wait_for_id(&self) -> Result<Option<JoinResponse>> {
        let mut duplicate = DuplicateId::default();
        loop {
            let response = self.dry_run().await?;
            let Some(busy) = response.as_ref().filter(|it| is_id_in_use(it)) else {
                return Ok(response);
            };
            duplicate.check(busy.broker_id, Duration::from_millis(busy.session_timeout_ms))?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// How long another process has had this broker's id.
#[derive(Default)]
struct DuplicateId {
    since: Option<Instant>,
}

impl DuplicateId {
    /// Fails once the other process must be running. A predecessor that crashed keeps the id until
    /// its session expires, and a controller failover renews that session once.
    fn check(&mut self, id: i32, session_timeout: Duration) -> Result<()> {
        let since = self.since.get_or_insert_with(|| {
            tracing::info!("waiting for the session of another broker {id} to expire");
            Instant::now()
        });
        ensure!(
            since.elapsed() <= 2 * session_timeout,
            "another running broker has broker.id {id}; give each broker its own id, or leave it unset"
        );
        Ok(())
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
    /// The tagged fields with which the broker's registration completes the join.
    pub fn registration_fields(&self) -> Vec<UnknownTaggedField> {
        self.join.iter().flat_map(|join| join_registration_fields(&join.request)).collect()
    }

    /// Returns the cause if the broker cannot register, or loses its lock to another one. As with
    /// ZooKeeper, the broker then exits, where a KRaft broker keeps trying.
    pub async fn rejection(&mut self, core: Arc<Broker>) -> Option<anyhow::Error> {
        if let Err(error) = self.wait_for_registration(&core).await {
            return Some(error);
        }
        self.lock.as_mut()?.lost().await
    }

    /// Lets another broker serve alone, once this one has stopped.
    pub async fn leave(self) {
        if let Some(lock) = self.lock {
            lock.release().await;
        }
    }

    /// Another broker may have registered since the dry run, with the same id or another chroot.
    async fn wait_for_registration(&self, core: &Broker) -> Result<()> {
        let mut duplicate = DuplicateId::default();
        while core.lifecycle.state() == LifecycleState::Registering {
            match (core.lifecycle.last_rejection(), &self.join) {
                (Some(ErrorCode::DuplicateBrokerRegistration), _) => {
                    duplicate.check(core.node.get(), self.session_timeout)?;
                }
                (Some(ErrorCode::InconsistentClusterId), _) => bail!(
                    "the ZooKeeper stand-in's data is older than this broker's; restore its data \
                     directory, or {START_EMPTY}"
                ),
                (Some(ErrorCode::InvalidRegistration), Some(join)) => drop(join.dry_run().await?),
                _ => {}
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
