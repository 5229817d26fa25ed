//! Test fixture: a broker with a temporary log directory, a fake controller that records requests,
//! and metadata built from records.
//!
//! Broker 1 is under test, broker 2 is live in rack `b`, and broker 3 is fenced. All advertise
//! `PLAINTEXT` at `host<id>:909<id>`. Tests add their own topics.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use controller::records::{
    Config, Deletions, Endpoint, Partition, PartitionChange, RegisterBroker, Topic,
};
use controller::{ClusterImage, ImageDelta, MetadataRecord};
use parking_lot::Mutex;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{AlterPartitionResponse, ProduceRequest, alter_partition_request};
use protocol::records::{BatchBuilder, ProducerStamp};
use protocol::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, Records, Request, RequestBody, ResponseBody,
    TopicIdPartition, TopicPartition, Uuid,
};
use replication::internal::proposed_deletion;
use replication::time::{Instant, Now};
use replication::trace::NoTrace;
use security::Principal;
use storage::{DynDisk, Identity, RealDisk};

use controller::image::ConfigMap;

use crate::core::coordinators::groups::GroupConfig;
use crate::core::coordinators::transactions::TransactionSettings;
use crate::core::host::{
    CallError, Certificates, ClientIdentity, Clock, ControllerLink, ControllerReply, FetcherLink,
    FollowedPartition, Host, PeerLink,
};
use crate::core::internal_topics::{SHARE_STATE_CONFIGS, SHARE_STATE_TOPIC};
use crate::core::lifecycle::{BrokerLifecycle, LifecycleConfig};
use crate::core::log_manager::{OpenReplicas, open_dirs};
use crate::core::replica_manager::{ReplicaManager, ReplicaManagerConfig};
use crate::core::reply::Outcome;
use crate::core::settings::StaticConfigs;
use crate::core::{Broker, CallContext, ClientGone, HandlerConfig};

/// The listener that requests come in on.
pub(crate) const LISTENER: &str = "PLAINTEXT";
/// The wall clock of the tests.
pub(crate) const NOW_MS: i64 = 1_700_000_000_000;

/// An outgoing request that stays pending until the test completes it.
pub(crate) struct Call {
    /// The request's API version.
    pub version: i16,
    /// The request body.
    pub request: RequestBody,
    /// The client on whose behalf the request is sent.
    pub client: Option<ClientIdentity>,
    /// How long the broker would wait.
    pub timeout: Duration,
    reply: ControllerReply,
}

impl Call {
    /// Completes the call with a response.
    pub(crate) fn respond(self, response: impl Into<ResponseBody>) {
        (self.reply)(Ok(response.into()));
    }

    /// Completes the call with an error.
    pub(crate) fn fail(self, error: CallError) {
        (self.reply)(Err(error));
    }
}

/// Records requests to the controller.
#[derive(Default)]
struct FakeController(Mutex<Vec<Call>>);

impl ControllerLink for FakeController {
    fn call(
        &self,
        client: Option<ClientIdentity>,
        version: i16,
        request: RequestBody,
        timeout: Duration,
        reply: ControllerReply,
    ) {
        self.0.lock().push(Call { client, version, request, timeout, reply });
    }
}

/// A pending request to another broker.
pub(crate) type PeerCall = (NodeId, Call);

/// Records requests to other brokers.
#[derive(Default)]
struct FakePeers(Mutex<Vec<PeerCall>>);

impl PeerLink for FakePeers {
    fn call(
        &self,
        peer: NodeId,
        version: i16,
        request: RequestBody,
        timeout: Duration,
        reply: ControllerReply,
    ) {
        self.0.lock().push((peer, Call { client: None, version, request, timeout, reply }));
    }
}

/// A clock that is frozen by default and can advance on every read.
#[derive(Default)]
pub struct TestClock {
    now_ms: AtomicU64,
    step_ms: AtomicU64,
}

impl TestClock {
    /// Advances the clock once.
    pub fn advance(&self, by_ms: u64) {
        self.now_ms.fetch_add(by_ms, Ordering::Relaxed);
    }

    /// Makes each subsequent read advance the clock by `step_ms`.
    pub fn run(&self, step_ms: u64) {
        self.step_ms.store(step_ms, Ordering::Relaxed);
    }
}

impl Clock for TestClock {
    fn now(&self) -> Now {
        let step_ms = self.step_ms.load(Ordering::Relaxed);
        let now = Duration::from_millis(1000 + self.now_ms.fetch_add(step_ms, Ordering::Relaxed));
        Now { monotonic: Instant(now), wall_clock_ms: NOW_MS }
    }
}

struct NoFetchers;

impl FetcherLink for NoFetchers {
    fn change(&self, _stop: Vec<TopicIdPartition>, _start: Vec<FollowedPartition>) {}
}

/// Rejects any config set to [`UNUSABLE`], echoing its arguments in the error.
struct FakeCertificates;

/// A keystore path that fails validation.
pub(crate) const UNUSABLE: &str = "/unusable.pem";

impl Certificates for FakeCertificates {
    fn check(&self, configs: &ConfigMap, changed: &[&str]) -> Result<(), String> {
        match configs.iter().find(|(_, value)| *value == UNUSABLE) {
            Some((key, _)) => {
                Err(format!("{key} is unusable in {configs:?}; changed: {changed:?}"))
            }
            None => Ok(()),
        }
    }
}

type Callback = Box<dyn FnOnce() + Send>;

/// The client side of a request: receives the outcome and can signal a disconnect.
#[derive(Clone, Default)]
pub(crate) struct Inbox(Arc<Mutex<Option<Outcome>>>, Arc<Mutex<Option<Callback>>>, Principal);

impl ClientGone for Inbox {
    fn on_gone(&self, callback: Callback) {
        *self.1.lock() = Some(callback);
    }

    fn principal(&self) -> &Principal {
        &self.2
    }
}

impl Inbox {
    /// Simulates the client closing its side of the connection.
    pub(crate) fn disconnect(&self) {
        let callback = self.1.lock().take();
        callback.expect("a disconnect callback is registered")();
    }

    /// Whether there is no outcome to take.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_none()
    }

    /// Takes the outcome, if it has arrived.
    pub(crate) fn take(&self) -> Option<Outcome> {
        self.0.lock().take()
    }
}

/// The leader and replicas of each partition of a new topic. All replicas are in the ISR.
pub(crate) type Placement<'a> = &'a [(i32, &'a [i32])];

/// A broker whose controller, peers and clock are driven by the test.
pub(crate) struct TestBroker {
    /// The broker.
    pub core: Arc<Broker>,
    controller: Arc<FakeController>,
    peers: Arc<FakePeers>,
    image: Mutex<ClusterImage>,
    /// The broker's clock.
    pub clock: Arc<TestClock>,
    /// Its log directory.
    pub dir: tempfile::TempDir,
}

impl TestBroker {
    /// Broker 1 of three, with these static configs.
    pub(crate) fn with_configs(static_configs: &[(&str, &str)]) -> TestBroker {
        TestBroker::with_settings(static_configs, handler_config(), &[])
    }

    /// Broker 1 of three, with these log directories. Their ids are 16 bytes of 9, 10 and so on.
    pub(crate) fn with_log_dirs(log_dirs: &[PathBuf]) -> TestBroker {
        TestBroker::with_settings(&[], handler_config(), log_dirs)
    }

    /// Broker 1 of three, with transaction partition verification disabled.
    pub(crate) fn unverified() -> TestBroker {
        let mut config = handler_config();
        config.transactions.verifies = false;
        TestBroker::with_settings(&[], config, &[])
    }

    /// Like [`TestBroker::with_log_dirs`], on another file system.
    pub(crate) fn on_disk(disk: DynDisk, log_dirs: &[PathBuf]) -> TestBroker {
        TestBroker::start(&[], handler_config(), disk, log_dirs)
    }

    fn with_settings(
        static_configs: &[(&str, &str)],
        config: HandlerConfig,
        log_dirs: &[PathBuf],
    ) -> TestBroker {
        TestBroker::start(static_configs, config, DynDisk::new(RealDisk), log_dirs)
    }

    fn start(
        static_configs: &[(&str, &str)],
        config: HandlerConfig,
        disk: DynDisk,
        log_dirs: &[PathBuf],
    ) -> TestBroker {
        let dir = tempfile::tempdir().unwrap();
        let controller = Arc::new(FakeController::default());
        let peers = Arc::new(FakePeers::default());
        let clock = Arc::new(TestClock::default());
        let host = Host {
            clock: clock.clone(),
            controller: controller.clone(),
            peers: peers.clone(),
            fetchers: Arc::new(NoFetchers),
            certificates: Arc::new(FakeCertificates),
            trace: Arc::new(NoTrace),
            wake_by: Arc::new(|_| {}),
        };
        let static_configs: StaticConfigs = static_configs
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect();
        let own = [dir.path().to_path_buf()];
        let log_dirs = if log_dirs.is_empty() { &own } else { log_dirs };
        let replicas = open_replicas(disk, log_dirs, static_configs, host.clone());
        let lifecycle = BrokerLifecycle::new(lifecycle_config(), host.clone());
        let core = Broker::new("test-cluster".into(), config, host, replicas, lifecycle);
        let broker = TestBroker { core, controller, peers, image: Mutex::default(), clock, dir };
        broker.apply(&[
            register(1, None, false),
            register(2, Some("b"), false),
            register(3, None, true),
            share_version(1),
        ]);
        broker
    }

    /// Broker 1 of three.
    pub(crate) fn new() -> TestBroker {
        TestBroker::with_configs(&[])
    }

    /// Commits records as one batch.
    pub(crate) fn apply(&self, records: &[MetadataRecord]) {
        let mut image = self.image.lock();
        let mut delta = ImageDelta::default();
        let offset = Offset(image.offset().get() + 1);
        image.apply_batch(offset, LeaderEpoch(1), records, &mut delta).unwrap();
        self.core.on_metadata(image.clone(), &delta, false);
    }

    /// Commits a topic whose id is `id` in its last byte.
    pub(crate) fn add_topic(&self, name: &str, id: u8, placement: Placement<'_>) -> Uuid {
        let topic_id = topic_id(id);
        let mut records = vec![MetadataRecord::from(Topic {
            name: name.to_owned(),
            topic_id: Some(topic_id.into()),
        })];
        for (index, (leader, replicas)) in (0..).zip(placement) {
            records.push(
                Partition {
                    topic_id: Some(topic_id.into()),
                    partition: index,
                    replicas: replicas.to_vec(),
                    directories: replicas.iter().map(|_| Uuid([9; 16]).into()).collect(),
                    isr: replicas.to_vec(),
                    leader: *leader,
                    leader_epoch: 5,
                    ..Partition::default()
                }
                .into(),
            );
        }
        self.apply(&records);
        topic_id
    }

    /// Commits the share coordinator's topic with the configs that it is created with.
    pub(crate) fn add_share_state_topic(&self, id: u8, placement: Placement<'_>) -> Uuid {
        let topic_id = self.add_topic(SHARE_STATE_TOPIC, id, placement);
        for (key, value) in SHARE_STATE_CONFIGS {
            self.set_config(2, SHARE_STATE_TOPIC, key, value);
        }
        topic_id
    }

    /// Commits a leader change; -1 means no leader.
    pub(crate) fn elect(&self, topic_id: Uuid, partition: i32, leader: i32) {
        self.apply(&[PartitionChange {
            topic_id: Some(topic_id.into()),
            partition,
            leader: Some(leader),
            ..PartitionChange::default()
        }
        .into()]);
    }

    /// Commits a config.
    pub(crate) fn set_config(&self, resource_type: i32, name: &str, key: &str, value: &str) {
        self.apply(&[Config {
            resource_type,
            resource_name: name.to_owned(),
            key: key.to_owned(),
            value: Some(value.to_owned()),
        }
        .into()]);
    }

    /// Sends a request; its outcome may come later.
    pub(crate) fn send(&self, version: i16, request: impl Into<RequestBody>) -> Inbox {
        self.send_as(Principal::ANONYMOUS, version, request.into())
    }

    /// Sends a request from an authenticated client.
    pub(crate) fn send_as(&self, user: Principal, version: i16, request: RequestBody) -> Inbox {
        let inbox = Inbox(Arc::default(), Arc::default(), user);
        let outcome = inbox.clone();
        let context = CallContext {
            api_version: version,
            client_id: Some("tests".into()),
            listener: LISTENER.into(),
            peer: "127.0.0.1".into(),
            request_bytes: 1000,
            meter: None,
            gone: Box::new(inbox.clone()),
        };
        let reply = Box::new(move |result| {
            let before = outcome.0.lock().replace(result);
            assert!(before.is_none(), "responded twice");
        });
        crate::handlers::handle_request(&self.core, context, request, reply);
        inbox
    }

    /// Sends a request that must complete immediately, and checks that the response encodes.
    pub(crate) fn call<R: Request>(&self, version: i16, request: R) -> R::Response {
        let inbox = self.send(version, request);
        if R::KEY == protocol::ApiKey::DeleteRecords {
            self.commit_deletions(&self.core.replicas);
            self.core.replicas.on_flush_tick();
        }
        response_of::<R>(&inbox, version)
    }

    /// Has `replicas` send its proposals, and commits the deletions of records among them.
    pub(crate) fn commit_deletions(&self, replicas: &Arc<ReplicaManager>) {
        replicas.send_proposals(self.clock.now());
        for call in self.calls() {
            let RequestBody::AlterPartition(request) = &call.request else {
                self.controller.0.lock().push(call);
                continue;
            };
            for topic in &request.topics {
                for entry in &topic.partitions {
                    let (topic_id, partition) =
                        (Some(topic.topic_id.into()), entry.partition_index);
                    let deletions = deletions_in(entry);
                    assert!(deletions.is_some(), "an ISR change is pending too");
                    let change =
                        PartitionChange { topic_id, partition, deletions, ..Default::default() };
                    self.apply(&[change.into()]);
                }
            }
            call.respond(AlterPartitionResponse::default());
        }
    }

    /// Drains the recorded controller requests.
    pub(crate) fn calls(&self) -> Vec<Call> {
        std::mem::take(&mut *self.controller.0.lock())
    }

    /// Drains the recorded requests to other brokers.
    pub(crate) fn peer_calls(&self) -> Vec<PeerCall> {
        std::mem::take(&mut *self.peers.0.lock())
    }

    /// Takes the recorded controller request, asserting that there is exactly one.
    pub(crate) fn one_call(&self) -> Call {
        let mut calls = self.calls();
        assert_eq!(calls.len(), 1, "controller request count");
        calls.remove(0)
    }
}

/// The deletions that a controller would record for an entry of AlterPartition.
pub(crate) fn deletions_in(entry: &alter_partition_request::PartitionData) -> Option<Deletions> {
    proposed_deletion(entry).map(|below| Deletions { below: below.get(), since_epoch: 0 })
}

/// Takes the response and checks that it encodes in `version`.
pub(crate) fn response_of<R: Request>(inbox: &Inbox, version: i16) -> R::Response {
    match inbox.take() {
        Some(Outcome::Response(response)) => {
            protocol::frame::encode_response(1, R::KEY, version, &response)
                .unwrap_or_else(|error| panic!("{:?} in version {version}: {error}", R::KEY));
            response.try_into().unwrap()
        }
        other => panic!("expected a response, got {other:?}"),
    }
}

/// The topic id whose last byte is `id`.
pub(crate) fn topic_id(id: u8) -> Uuid {
    let mut bytes = [0; 16];
    bytes[15] = id;
    Uuid(bytes)
}

/// A batch of records with these timestamps.
pub(crate) fn batch(timestamps: &[i64], stamp: ProducerStamp) -> Bytes {
    let mut builder = BatchBuilder::new(Offset::ZERO).producer(stamp);
    for timestamp in timestamps {
        let headers: [(&[u8], Option<&[u8]>); 0] = [];
        builder.append(*timestamp, None, Some(b"value"), headers).unwrap();
    }
    builder.build().unwrap()
}

/// A batch of these keys and values.
pub(crate) fn keyed_batch(records: &[(&[u8], Option<&[u8]>)]) -> Bytes {
    let mut builder = BatchBuilder::new(Offset::ZERO);
    for (key, value) in records {
        builder.append(NOW_MS, Some(key), *value, []).unwrap();
    }
    builder.build().unwrap()
}

/// A request that writes these batches to partitions of `topic`.
pub(crate) fn produce(acks: i16, topic: &str, batches: &[(i32, Bytes)]) -> ProduceRequest {
    let partition_data = batches.iter().map(|(index, bytes)| PartitionProduceData {
        index: *index,
        records: Some(Records::Bytes(bytes.clone())),
        ..PartitionProduceData::default()
    });
    ProduceRequest {
        acks,
        timeout_ms: 1000,
        topic_data: vec![TopicProduceData {
            name: topic.to_owned(),
            partition_data: partition_data.collect(),
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    }
}

/// A partition's log end offset.
pub(crate) fn log_end(broker: &TestBroker, topic: &str, partition: i32) -> i64 {
    let name = TopicPartition::new(topic, partition);
    broker.core.replicas.log_end_offset(&name).unwrap().get()
}

/// The record that finalizes `share.version`.
pub(crate) fn share_version(level: i32) -> MetadataRecord {
    controller::records::FeatureLevel { name: "share.version".into(), level }.into()
}

fn register(id: i32, rack: Option<&str>, fenced: bool) -> MetadataRecord {
    RegisterBroker {
        broker_id: id,
        incarnation_id: Some(Uuid([id as u8; 16]).into()),
        broker_epoch: 0,
        endpoints: vec![Endpoint {
            listener: LISTENER.into(),
            host: format!("host{id}"),
            port: 9090 + id as u32,
            security_protocol: 0,
        }],
        rack: rack.map(str::to_owned),
        fenced,
        ..RegisterBroker::default()
    }
    .into()
}

fn open_replicas(
    disk: DynDisk,
    paths: &[PathBuf],
    static_configs: StaticConfigs,
    host: Host,
) -> Arc<ReplicaManager> {
    let hour = Duration::from_secs(3600);
    let config = ReplicaManagerConfig {
        replication_quota_window: Default::default(),
        node: NodeId(1),
        replica_lag_time_max: Duration::from_secs(30),
        fetch_max_bytes: 1 << 20,
        high_watermark_checkpoint_interval: hour,
        recovery_point_checkpoint_interval: hour,
        log_start_checkpoint_interval: hour,
        retention_check_interval: hour,
        rack_aware_selector: false,
        static_configs: Arc::new(static_configs),
        fetch_session_slots: 100,
        seed: 1,
    };
    let identity = Identity { cluster_id: "test-cluster".into(), node_id: NodeId(1) };
    let mut ids = (9..).map(|byte| Uuid([byte; 16]));
    let dirs = open_dirs(&disk, paths, &identity, || ids.next().unwrap()).unwrap();
    let open = OpenReplicas { disk: &disk, dirs, recovery_threads: 1 };
    ReplicaManager::open(open, config, host).unwrap()
}

fn handler_config() -> HandlerConfig {
    HandlerConfig {
        auto_create_topics: true,
        num_partitions: 4,
        default_replication_factor: 2,
        offsets_topic_partitions: 5,
        offsets_topic_replication_factor: 3,
        transaction_topic_partitions: 7,
        transaction_topic_replication_factor: 2,
        max_request_partitions: 2000,
        quota_window: Default::default(),
        groups: GroupConfig::default(),
        transactions: TransactionSettings::default(),
        request_timeout: Duration::from_secs(30),
    }
}

fn lifecycle_config() -> LifecycleConfig {
    LifecycleConfig {
        node: NodeId(1),
        cluster_id: "test-cluster".into(),
        incarnation: Uuid([1; 16]),
        listeners: Vec::new(),
        rack: None,
        log_dirs: Vec::new(),
        dir_failure_timeout: Duration::from_secs(30),
        heartbeat_interval: Duration::from_secs(2),
        session_timeout: Duration::from_secs(9),
        previous_broker_epoch: BrokerEpoch::NONE,
        intact_incarnations: Vec::new(),
    }
}
