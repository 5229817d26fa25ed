//! The production controller, with one partition. Its records commit at once.
//!
//! A broker epoch is a metadata offset, which depends on the whole history. The rest of the model
//! counts each broker's incarnations instead, and this module translates.

use broker::core::metadata_cache::{MetadataCache, registration};
use controller::internal::{Timeout, fire, hash_state, must_report_log, must_report_missing};
use controller::log_reports::{LogReport, LogReports, PartitionKey};
use controller::state::{ControllerConfig, ControllerState, RequestContext};
use controller::{MetadataRecord, PartitionImage};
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

use crate::cluster::NOW;
use crate::log::Shutdown;
use crate::messages::{Heartbeat, Metadata};
use crate::settings::{Settings, TOPIC};
use crate::shape::{Describe, ShapeBuilder};
use crate::shared::Shared;

const CLUSTER_ID: &str = "model";
const INCARNATION_BYTE: usize = 15;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Input {
    Register(NodeId, Shutdown),
    /// A broker reports the new directory of its replica.
    AssignDirectory(NodeId),
    Heartbeat(NodeId, Shared<Heartbeat>),
    AlterPartition(NodeId, Shared<IsrProposal>),
    Timeout(Timeout),
}

#[derive(Clone)]
pub(crate) struct Controller {
    state: ControllerState,
    topic: TopicId,
    pub(crate) partition: PartitionImage,
}

impl Describe for Controller {
    fn describe(&self, shape: &mut ShapeBuilder) {
        let it = &self.partition;
        shape.value((it.leader, &it.isr, &it.eligible_leader_replicas, &it.last_known_elr));
        shape.value(it.leader_recovery_state.code());
        shape.leader_epoch(it.leader_epoch);
        shape.partition_epoch(it.partition_epoch);
        for id in &it.replicas {
            shape.broker_epoch(*id, BrokerEpoch(self.incarnation(*id).into()));
            shape.value(it.directory_of(*id) == self.directory(*id));
        }
        hash_state(&self.state, NOW.monotonic, shape, ShapeBuilder::leader_epoch);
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
    (bytes[8], bytes[INCARNATION_BYTE]) = (broker.get() as u8, incarnation);
    Uuid(bytes)
}

impl Controller {
    /// A controller whose brokers are unfenced, and whose partition has just been created.
    pub(crate) fn new(settings: &Settings) -> Self {
        let config = ControllerConfig::new(CLUSTER_ID, NodeId(0), 0);
        let (state, _) =
            ControllerState::become_active(config, Default::default(), LeaderEpoch(1), NOW);
        let mut controller =
            Self { state, topic: Uuid::ZERO, partition: PartitionImage::default() };
        for id in settings.brokers() {
            controller.request(4, controller.registration(id, Shutdown::Wipe));
            controller.request(1, controller.heartbeat(id, &Heartbeat::default()));
        }
        let replicas: Vec<i32> = settings.brokers().map(NodeId::get).collect();
        let config = settings.topic_config();
        let config = Vec::from_iter(config.iter().map(|(key, value)| (*key, value.as_str())));
        controller.request(7, create_topic_request(TOPIC, &[&replicas], &config).into());
        controller.topic = controller.state.image().topic_id(TOPIC).expect("the topic is valid");
        controller.on_batch(&mut Output::default());
        controller
    }

    pub(crate) fn is_active(&self, id: NodeId) -> bool {
        self.state.image().is_active(id)
    }

    pub(crate) fn must_report_missing(&self, id: NodeId) -> bool {
        must_report_missing(&self.partition, id)
    }

    pub(crate) fn metadata(&self, id: NodeId) -> Metadata {
        let must_report_log = must_report_log(&self.partition, id);
        let mut partition = registration(&self.partition);
        if partition.leader != id {
            // A follower uses neither the ISR nor the brokers, and its metadata is never stale.
            (partition.isr, partition.partition_epoch) = (Vec::new(), PartitionEpoch(i32::MAX));
            partition.leader_recovery_state = Default::default();
            return Metadata { partition, brokers: Vec::new(), must_report_log };
        }
        let cache = MetadataCache { image: self.state.image().clone(), ..MetadataCache::empty() };
        let status = |id: &NodeId| {
            Some(BrokerStatus {
                epoch: BrokerEpoch(self.incarnation(*id).into()),
                ..cache.broker(*id)?
            })
        };
        Metadata {
            brokers: partition.replicas.iter().filter_map(status).collect(),
            partition,
            must_report_log,
        }
    }

    pub(crate) fn apply(&mut self, input: Input) -> Output {
        let mut output = Output::default();
        let mut records = match input {
            Input::Register(id, shutdown) => self.request(4, self.registration(id, shutdown)).0,
            Input::AssignDirectory(id) => self.request(0, self.assignment(id)).0,
            Input::Heartbeat(id, heartbeat) => self.request(1, self.heartbeat(id, &heartbeat)).0,
            Input::Timeout(timeout) => fire(&mut self.state, timeout, NOW.monotonic),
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
        let is_election = partition.leader_epoch != self.partition.leader_epoch;
        self.partition = PartitionImage::clone(partition);
        let replicas = self.partition.replicas.iter().copied();
        let concerned = replicas.filter(|id| is_election || *id == self.partition.leader);
        output.updates.extend(concerned.map(|id| (id, self.metadata(id))));
    }

    fn request(&mut self, version: i16, body: RequestBody) -> (Vec<MetadataRecord>, ResponseBody) {
        let decision = self.state.on_request(&RequestContext::default(), version, &body, NOW);
        (decision.records, decision.response)
    }

    fn incarnation(&self, id: NodeId) -> u8 {
        self.state.image().broker(id).map_or(0, |broker| broker.incarnation_id.0[INCARNATION_BYTE])
    }

    fn broker_epoch(&self, id: NodeId) -> i64 {
        self.state.image().broker(id).map_or(-1, |broker| broker.epoch.get())
    }

    fn directory(&self, id: NodeId) -> Uuid {
        self.state.image().broker(id).map_or(Uuid::ZERO, |broker| broker.log_dirs[0])
    }

    fn registration(&self, id: NodeId, shutdown: Shutdown) -> RequestBody {
        let incarnation = self.incarnation(id) + 1;
        let is_new = shutdown == Shutdown::Wipe;
        let request = BrokerRegistrationRequest {
            broker_id: id.get(),
            cluster_id: CLUSTER_ID.to_owned(),
            incarnation_id: uuid(1, id, incarnation),
            log_dirs: vec![if is_new { uuid(2, id, incarnation) } else { self.directory(id) }],
            previous_broker_epoch: if shutdown == Shutdown::Clean {
                self.broker_epoch(id)
            } else {
                -1
            },
            ..Default::default()
        };
        request.into()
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
