//! The production controller, with one partition. Its records commit at once.
//!
//! A broker epoch is a metadata offset, which depends on the whole history. The rest of the model
//! counts each broker's incarnations instead, and this module translates.

use broker::core::metadata_cache::{MetadataCache, registration};
use controller::internal::{
    INITIAL_ELR_KEY, Timeout, fire, hash_state, must_report_log, must_report_missing,
};
use controller::log_reports::{LogReport, LogReports, PartitionKey, intact_incarnations_field};
use controller::state::{ControllerConfig, ControllerState, RequestContext};
use controller::{ConfigResource, MetadataRecord, PartitionImage};
use protocol::messages::assign_replicas_to_dirs_request as assign;
use protocol::messages::{
    AlterPartitionRequest, AssignReplicasToDirsRequest, BrokerHeartbeatRequest,
    BrokerRegistrationRequest, alter_partition_request,
};
use protocol::{
    BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch, RequestBody, ResponseBody, TopicId, Uuid,
};
use replication::internal::{alter_partition_entry, alter_partition_result};
use replication::{AlterPartitionResponse, BrokerMetadata, BrokerStatus, IsrProposal};
use testkit::client::create_topic_request;
use testkit::invariants::PartitionFacts;
use testkit::sim::internal::partition_facts;

use crate::cluster::{Ids, NOW};
use crate::log::Shutdown;
use crate::messages::{Heartbeat, Metadata};
use crate::operation::Operation;
use crate::settings::{MIN_ISR, Settings, TOPIC};
use crate::shape::{Describe, ShapeBuilder};
use crate::shared::Shared;

const CLUSTER_ID: &str = "model";

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Input {
    Register(NodeId, Shutdown),
    /// A broker reports the new directory of its replica.
    AssignDirectory(NodeId),
    Heartbeat(NodeId, Shared<Heartbeat>),
    AlterPartition(NodeId, Shared<IsrProposal>),
    Timeout(Timeout),
    Operation(Operation),
}

#[derive(Clone)]
pub(crate) struct Controller {
    state: ControllerState,
    topic: TopicId,
    /// Each broker's latest incarnation and log directory, which outlive its registration.
    brokers: Vec<(u8, Uuid)>,
    pub(crate) partition: PartitionImage,
    pub(crate) min_isr: u8,
    active: Ids,
    pub(crate) facts: PartitionFacts,
}

impl Describe for Controller {
    fn describe(&self, shape: &mut ShapeBuilder) {
        // The topic's id is constant, and the others repeat the state.
        let Self { state, topic: _, brokers, partition, min_isr, active: _, facts: _ } = self;
        let PartitionImage {
            replicas,
            directories,
            isr,
            eligible_leader_replicas,
            last_known_elr,
            is_last_leader_intact,
            adding_replicas,
            removing_replicas,
            leader,
            leader_epoch,
            partition_epoch,
            leader_recovery_state,
            deletions,
        } = partition;
        shape.optional(deletions.as_ref());
        shape.value((replicas, adding_replicas, removing_replicas, min_isr));
        shape.value((
            leader,
            isr,
            eligible_leader_replicas,
            last_known_elr,
            is_last_leader_intact,
            leader_recovery_state.code(),
        ));
        shape.leader_epoch(*leader_epoch);
        shape.partition_epoch(*partition_epoch);
        for (id, (incarnation, directory)) in (1..).zip(brokers) {
            shape.broker_epoch(NodeId(id), BrokerEpoch((*incarnation).into()));
            shape.value(directories.contains(directory));
        }
        hash_state(state, NOW.monotonic, shape, ShapeBuilder::leader_epoch);
    }
}

/// The result of an [`Input`].
#[derive(Default)]
pub(crate) struct Output {
    /// For each metadata batch, what each broker makes of it, unless it can ignore the batch.
    pub(crate) updates: Vec<(NodeId, Metadata)>,
    pub(crate) response: Option<AlterPartitionResponse>,
}

fn uuid(kind: u8, broker: NodeId, incarnation: u8) -> Uuid {
    let mut bytes = [kind; 16];
    (bytes[8], bytes[15]) = (broker.get() as u8, incarnation);
    Uuid(bytes)
}

impl Controller {
    /// A controller whose brokers are unfenced, and whose partition has just been created.
    pub(crate) fn new(settings: &Settings) -> Self {
        let properties = [(INITIAL_ELR_KEY.to_owned(), settings.elr.to_string())].into();
        let config = ControllerConfig::from_properties(CLUSTER_ID, NodeId(0), 0, &properties);
        let config = config.expect("the properties are valid");
        let (state, _) =
            ControllerState::become_active(config, Default::default(), LeaderEpoch(1), NOW);
        let mut controller = Self {
            state,
            topic: Uuid::ZERO,
            brokers: vec![(0, Uuid::ZERO); settings.brokers.into()],
            partition: PartitionImage::default(),
            min_isr: settings.min_isr,
            active: Ids::default(),
            facts: partition_facts(&PartitionImage::default(), 0),
        };
        for id in settings.brokers() {
            controller.register(id, Shutdown::Wipe);
            controller.request(1, controller.heartbeat(id, &Heartbeat::default()));
        }
        let replicas = settings.assignment();
        let config = settings.topic_config();
        let config = Vec::from_iter(config.iter().map(|(key, value)| (*key, value.as_str())));
        controller.request(7, create_topic_request(TOPIC, &[&replicas], &config).into());
        controller.topic = controller.state.image().topic_id(TOPIC).expect("the topic is valid");
        controller.on_batch(&mut Output::default());
        controller
    }

    pub(crate) fn is_active(&self, id: NodeId) -> bool {
        self.active.contains(id)
    }

    /// Whether a heartbeat can do more than renew the broker's session.
    pub(crate) fn awaits_heartbeat(&self, id: NodeId) -> bool {
        !self.is_active(id) || self.partition.leader == NodeId::NONE
    }

    /// The replicas once any reassignment has completed.
    pub(crate) fn target(&self) -> impl Iterator<Item = NodeId> {
        let PartitionImage { replicas, removing_replicas, .. } = &self.partition;
        replicas.iter().copied().filter(|id| !removing_replicas.contains(id))
    }

    pub(crate) fn must_report_missing(&self, id: NodeId) -> bool {
        must_report_missing(&self.partition, id)
    }

    pub(crate) fn metadata(&self, id: NodeId) -> Metadata {
        let must_report_log = must_report_log(&self.partition, id);
        let mut partition = registration(&self.partition);
        if partition.leader != id {
            // A follower uses nothing about the other brokers, and its metadata is never stale.
            (partition.isr, partition.partition_epoch) = (Vec::new(), PartitionEpoch(i32::MAX));
            partition.leader_recovery_state = Default::default();
            partition.deletions = None;
            partition.replicas.retain(|replica| *replica == id);
            return Metadata {
                partition,
                brokers: Vec::new(),
                min_isr: 0,
                skips_epoch: false,
                must_report_log,
            };
        }
        let cache = MetadataCache { image: self.state.image().clone(), ..MetadataCache::empty() };
        let status = |id: NodeId| {
            Some(BrokerStatus {
                epoch: BrokerEpoch(self.incarnation(id).into()),
                ..cache.broker(id).filter(|_| partition.replicas.contains(&id))?
            })
        };
        Metadata {
            brokers: self.ids().map(status).collect(),
            min_isr: self.min_isr,
            skips_epoch: false,
            partition,
            must_report_log,
        }
    }

    pub(crate) fn apply(&mut self, input: Input) -> Output {
        let mut output = Output::default();
        let mut records = match input {
            Input::Register(id, shutdown) => self.register(id, shutdown),
            Input::AssignDirectory(id) => self.request(0, self.assignment(id)).0,
            Input::Heartbeat(id, heartbeat) => self.request(1, self.heartbeat(id, &heartbeat)).0,
            Input::Timeout(timeout) => fire(&mut self.state, timeout, NOW),
            Input::Operation(operation) => match operation.request() {
                Some(request) => self.request(0, request).0,
                None => fire(&mut self.state, Timeout::Failover, NOW),
            },
            Input::AlterPartition(id, proposal) => {
                let (records, response) = self.request(3, self.alter_partition(id, &proposal));
                let ResponseBody::AlterPartition(response) = response else { unreachable!() };
                output.response = Some(alter_partition_result(&response.topics[0].partitions[0]));
                records
            }
        };
        while !records.is_empty() {
            self.on_batch(&mut output);
            records = self.state.on_tick(NOW);
        }
        output
    }

    fn on_batch(&mut self, output: &mut Output) {
        let partition = self.state.image().partition(self.topic, 0).expect("the topic exists");
        let before = std::mem::replace(&mut self.partition, PartitionImage::clone(partition));
        let configs = self.state.image().configs(&ConfigResource::topic(TOPIC));
        self.min_isr =
            configs.and_then(|configs| configs[MIN_ISR].parse().ok()).expect("it is set");
        self.facts = partition_facts(&self.partition, self.min_isr.into());
        self.active = self
            .ids()
            .filter(|id| self.state.image().is_active(*id))
            .fold(Ids::default(), Ids::with);
        let elections = self.partition.leader_epoch.get() - before.leader_epoch.get();
        for id in self.ids() {
            let (leads, is_replica) =
                (id == self.partition.leader, self.partition.replicas.contains(&id));
            if leads || is_replica && elections > 0 || is_replica != before.replicas.contains(&id) {
                let skips_epoch = leads && elections > 1;
                output.updates.push((id, Metadata { skips_epoch, ..self.metadata(id) }));
            }
        }
    }

    fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.brokers.len() as i32).map(NodeId)
    }

    fn request(&mut self, version: i16, body: RequestBody) -> (Vec<MetadataRecord>, ResponseBody) {
        let decision = self.state.on_request(&RequestContext::default(), version, &body, NOW);
        (decision.records, decision.response)
    }

    fn incarnation(&self, id: NodeId) -> u8 {
        self.brokers[id.get() as usize - 1].0
    }

    fn broker_epoch(&self, id: NodeId) -> i64 {
        self.state.image().broker(id).map_or(-1, |broker| broker.epoch.get())
    }

    fn directory(&self, id: NodeId) -> Uuid {
        self.brokers[id.get() as usize - 1].1
    }

    fn register(&mut self, id: NodeId, shutdown: Shutdown) -> Vec<MetadataRecord> {
        let incarnation = self.incarnation(id) + 1;
        let is_new = shutdown == Shutdown::Wipe;
        let directory = if is_new { uuid(2, id, incarnation) } else { self.directory(id) };
        self.brokers[id.get() as usize - 1] = (incarnation, directory);
        let killed = (shutdown == Shutdown::Crash).then(|| uuid(1, id, incarnation - 1));
        let request = BrokerRegistrationRequest {
            unknown_tagged_fields: Vec::from_iter(intact_incarnations_field(killed.as_slice())),
            broker_id: id.get(),
            cluster_id: CLUSTER_ID.to_owned(),
            incarnation_id: uuid(1, id, incarnation),
            log_dirs: vec![directory],
            previous_broker_epoch: if shutdown == Shutdown::Clean {
                self.broker_epoch(id)
            } else {
                -1
            },
            ..Default::default()
        };
        self.request(4, request.into()).0
    }

    fn assignment(&self, id: NodeId) -> RequestBody {
        let partitions = vec![assign::PartitionData::default()];
        let topics =
            vec![assign::TopicData { topic_id: self.topic, partitions, ..Default::default() }];
        let request = AssignReplicasToDirsRequest {
            broker_id: id.get(),
            broker_epoch: self.broker_epoch(id),
            directories: vec![assign::DirectoryData {
                id: self.directory(id),
                topics,
                ..Default::default()
            }],
            ..Default::default()
        };
        request.into()
    }

    fn heartbeat(&self, id: NodeId, heartbeat: &Heartbeat) -> RequestBody {
        let key = PartitionKey::new(self.topic, 0);
        let mut reports = LogReports::default();
        reports.missing.extend(heartbeat.is_log_missing.then_some(key));
        reports.logs.extend(heartbeat.log.as_ref().map(|log| {
            LogReport::new(key, log.leader_epoch, &log.epochs, log.high_watermark, log.end)
                .with_last_deleted_epoch(log.last_deleted_epoch)
        }));
        let mut request = BrokerHeartbeatRequest {
            broker_id: id.get(),
            broker_epoch: self.broker_epoch(id),
            current_metadata_offset: self.broker_epoch(id),
            ..Default::default()
        };
        reports.attach_to(&mut request);
        request.into()
    }

    fn alter_partition(&self, id: NodeId, proposal: &IsrProposal) -> RequestBody {
        let mut entry = alter_partition_entry(0, proposal);
        for member in entry.new_isr_with_epochs.iter_mut().filter(|it| it.broker_epoch >= 0) {
            let id = NodeId(member.broker_id);
            let is_stale = member.broker_epoch < self.incarnation(id).into();
            member.broker_epoch = self.broker_epoch(id) - i64::from(is_stale);
        }
        let topic = alter_partition_request::TopicData {
            topic_id: self.topic,
            partitions: vec![entry],
            ..Default::default()
        };
        let request = AlterPartitionRequest {
            broker_id: id.get(),
            broker_epoch: self.broker_epoch(id),
            topics: vec![topic],
            ..Default::default()
        };
        request.into()
    }
}
