//! A consumer of one partition: it reads on from where it is, in a fetch session, looks for the leader when it has lost
//! it, and asks for the latest offset now and then (KIP-207). With a rack it reads from the replica to which the leader
//! sends it (KIP-392), and asks the leader again after a while, and when that replica fails it. With
//! [`ConsumerSettings::validates`] it asks where its epoch ends whenever another one began (KIP-320), as Kafka's own
//! consumer does; the others learn it from the fetch itself.

use std::time::Duration;

use bytes::Bytes;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
    OffsetForLeaderEpochResponse,
};
use protocol::records::{Batches, ReadBuffer};
use protocol::{ErrorCode, LeaderEpoch, NodeId, Offset, ResponseBody, SessionId, TopicIdPartition};
use replication::fetch_session::{
    FetchSessionHandler, PartitionFetch, PartitionKey, ResponseVerdict, TopicKey,
};

use super::{Effect, LeaderView, PATIENCE};
use testkit_client::rack_of;
use testkit_client::{Aborted, epoch_end_request};

const FETCH_VERSION: i16 = 17;
const LIST_OFFSETS_VERSION: i16 = 8;
const PAUSE: Duration = Duration::from_millis(50);
const LATEST: i64 = -1;
const MAX_RECORDS_BYTES: usize = 1 << 20;
const EPOCH_END_VERSION: i16 = 4;
/// So often a nearer replica is asked before the leader may say otherwise.
const NEAR_FETCHES: u32 = 25;

/// How a consumer reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConsumerSettings {
    /// The longest wait of a fetch.
    pub max_wait: Duration,
    /// The pause after an answer.
    pub interval: Duration,
    /// After so many fetches it asks for the latest offset; 0 for never.
    pub latest_every: u32,
    /// The node in whose rack it is, if racks are known.
    pub near: Option<NodeId>,
    /// Whether it asks where its epoch ends, and does not tell its epoch when it fetches.
    pub validates: bool,
    /// Whether it reads committed transactions only: `isolation.level` read_committed.
    pub committed: bool,
}

impl Default for ConsumerSettings {
    fn default() -> Self {
        Self {
            max_wait: Duration::from_millis(200),
            interval: Duration::from_millis(20),
            latest_every: 5,
            near: None,
            validates: false,
            committed: false,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Waiting {
    Nothing,
    Metadata,
    Fetch,
    Latest,
    EpochEnd,
}

/// The replica to which a consumer was sent.
#[derive(Clone, Copy, Debug)]
struct Nearer {
    node: NodeId,
    /// So often it is asked before the leader is.
    fetches: u32,
}

/// A consumer.
#[derive(Debug)]
pub struct SimConsumer {
    id: u32,
    view: LeaderView,
    settings: ConsumerSettings,
    offset: Offset,
    /// The epoch of the last record read.
    last_epoch: LeaderEpoch,
    /// Grows when the position was set back by the cluster.
    assignment: u32,
    fetches: u32,
    waiting: Waiting,
    records: Vec<(Offset, Bytes)>,
    nearer: Option<Nearer>,
    /// Fetches of a nearer replica that gave records.
    near_reads: u32,
    /// The leader's epoch up to which its position is known to be right.
    validated: LeaderEpoch,
    /// With the broker it asked last.
    session: (NodeId, FetchSessionHandler),
}

impl SimConsumer {
    pub(super) fn new(id: u32, view: LeaderView, settings: ConsumerSettings) -> Self {
        Self {
            id,
            view,
            settings,
            offset: Offset::ZERO,
            last_epoch: LeaderEpoch::NONE,
            assignment: 0,
            fetches: 0,
            waiting: Waiting::Nothing,
            records: Vec::new(),
            nearer: None,
            near_reads: 0,
            validated: LeaderEpoch::NONE,
            session: (NodeId::NONE, FetchSessionHandler::new()),
        }
    }

    pub(super) fn partition(&self) -> &TopicIdPartition {
        &self.view.partition
    }

    /// Whether it reads committed transactions only.
    pub fn reads_committed(&self) -> bool {
        self.settings.committed
    }

    /// The next offset it reads.
    pub fn position(&self) -> Offset {
        self.offset
    }

    /// What it read.
    pub fn records(&self) -> &[(Offset, Bytes)] {
        &self.records
    }

    /// How many answers of another replica than the leader gave it records.
    pub fn near_reads(&self) -> u32 {
        self.near_reads
    }

    /// How often the cluster took its position back.
    pub fn times_set_back(&self) -> u32 {
        self.assignment
    }

    pub(super) fn on_wake(&mut self) -> Vec<Effect> {
        if self.waiting != Waiting::Nothing {
            return Vec::new();
        }
        let Some(leader) = self.view.leader() else {
            self.waiting = Waiting::Metadata;
            return vec![self.view.ask()];
        };
        if self.settings.validates && self.validated < self.view.epoch {
            return self.validate(leader);
        }
        self.fetches += 1;
        if self.settings.latest_every > 0 && self.fetches.is_multiple_of(self.settings.latest_every)
        {
            return self.ask_latest(leader);
        }
        self.nearer = self.nearer.filter(|nearer| nearer.fetches > 0);
        match &mut self.nearer {
            Some(nearer) => {
                nearer.fetches -= 1;
                let node = nearer.node;
                self.fetch(node)
            }
            None => self.fetch(leader),
        }
    }

    fn fetch(&mut self, from: NodeId) -> Vec<Effect> {
        self.waiting = Waiting::Fetch;
        if self.session.0 != from {
            self.session = (from, FetchSessionHandler::new());
        }
        // A follower that is behind would take its own end for that of the epoch.
        let tells_epoch = self.nearer.is_none() && !self.settings.validates;
        let topic = TopicKey::Id(self.view.partition.topic_id);
        let partition = self.view.partition.topic_partition.partition;
        let wanted = PartitionFetch {
            fetch_offset: self.offset,
            log_start_offset: Offset::NONE,
            max_bytes: 1 << 20,
            current_leader_epoch: self.view.epoch,
            last_fetched_epoch: if tells_epoch { self.last_epoch } else { LeaderEpoch::NONE },
        };
        let session = &mut self.session.1;
        session.set(PartitionKey { topic, partition }, wanted);
        let fetch = session.build();
        let named = fetch.to_send.iter().map(|(key, wanted)| FetchTopic {
            topic_id: self.view.partition.topic_id,
            partitions: vec![FetchPartition {
                partition: key.partition,
                current_leader_epoch: wanted.current_leader_epoch.get(),
                fetch_offset: wanted.fetch_offset.get(),
                last_fetched_epoch: wanted.last_fetched_epoch.get(),
                log_start_offset: wanted.log_start_offset.get(),
                partition_max_bytes: wanted.max_bytes,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        });
        let request = FetchRequest {
            max_wait_ms: self.settings.max_wait.as_millis() as i32,
            min_bytes: 1,
            max_bytes: 1 << 20,
            session_id: fetch.metadata.id.get(),
            session_epoch: fetch.metadata.epoch.get(),
            isolation_level: i8::from(self.settings.committed),
            topics: named.collect(),
            rack_id: self.settings.near.map_or(String::new(), |node| rack_of(node.get())),
            ..FetchRequest::default()
        };
        vec![Effect::Send {
            to: from,
            version: FETCH_VERSION,
            body: request.into(),
            timeout: PATIENCE + self.settings.max_wait,
        }]
    }

    fn ask_latest(&mut self, leader: NodeId) -> Vec<Effect> {
        self.waiting = Waiting::Latest;
        let partition = &self.view.partition.topic_partition;
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![ListOffsetsTopic {
                name: partition.topic.to_string(),
                partitions: vec![ListOffsetsPartition {
                    partition_index: partition.partition,
                    current_leader_epoch: self.view.epoch.get(),
                    timestamp: LATEST,
                    ..ListOffsetsPartition::default()
                }],
                ..ListOffsetsTopic::default()
            }],
            ..ListOffsetsRequest::default()
        };
        let (version, timeout) = (LIST_OFFSETS_VERSION, PATIENCE);
        vec![Effect::Send { to: leader, version, body: request.into(), timeout }]
    }

    pub(super) fn on_answer(&mut self, answer: Option<ResponseBody>) -> Vec<Effect> {
        match std::mem::replace(&mut self.waiting, Waiting::Nothing) {
            Waiting::Metadata => match answer {
                Some(ResponseBody::Metadata(response)) if self.view.learn(&response) => {
                    self.on_wake()
                }
                _ => vec![Effect::Sleep(PAUSE)],
            },
            Waiting::Fetch => match answer {
                Some(ResponseBody::Fetch(response)) => self.on_fetched(response),
                _ => {
                    self.session.1.on_failure();
                    self.lost_leader()
                }
            },
            Waiting::Latest => match answer {
                Some(ResponseBody::ListOffsets(response)) => self.on_latest(&response),
                _ => self.lost_leader(),
            },
            Waiting::EpochEnd => match answer {
                Some(ResponseBody::OffsetForLeaderEpoch(response)) => self.on_epoch_end(&response),
                _ => self.lost_leader(),
            },
            Waiting::Nothing => Vec::new(),
        }
    }

    fn lost_leader(&mut self) -> Vec<Effect> {
        self.nearer = None;
        self.view.forget();
        vec![Effect::Sleep(PAUSE)]
    }

    fn on_latest(&mut self, response: &ListOffsetsResponse) -> Vec<Effect> {
        let answered = response.topics.first().and_then(|topic| topic.partitions.first());
        match answered {
            Some(answered) if answered.error_code == 0 => {
                let latest =
                    Effect::Latest(LeaderEpoch(answered.leader_epoch), Offset(answered.offset));
                vec![latest, Effect::Sleep(self.settings.interval)]
            }
            Some(answered)
                if ErrorCode::from_code(answered.error_code) == ErrorCode::OffsetNotAvailable =>
            {
                vec![Effect::Sleep(self.settings.interval)]
            }
            _ => self.lost_leader(),
        }
    }

    /// Asks the leader where the epoch of its last record ends.
    fn validate(&mut self, leader: NodeId) -> Vec<Effect> {
        if self.last_epoch == LeaderEpoch::NONE {
            self.validated = self.view.epoch;
            return self.on_wake();
        }
        self.waiting = Waiting::EpochEnd;
        let partition = &self.view.partition.topic_partition;
        let (current, last) = (self.view.epoch.get(), self.last_epoch.get());
        let body = epoch_end_request(&partition.topic, partition.partition, current, last).into();
        vec![Effect::Send { to: leader, version: EPOCH_END_VERSION, body, timeout: PATIENCE }]
    }

    fn on_epoch_end(&mut self, response: &OffsetForLeaderEpochResponse) -> Vec<Effect> {
        let answered = response.topics.first().and_then(|topic| topic.partitions.first());
        let Some(answered) = answered.filter(|answered| answered.error_code == 0) else {
            return self.lost_leader();
        };
        self.validated = self.view.epoch;
        let end = Offset(answered.end_offset);
        if end >= self.offset {
            return self.on_wake();
        }
        let lost = Effect::OutOfRange(self.offset);
        self.assignment += 1;
        self.offset = end.max(Offset::ZERO);
        self.last_epoch = LeaderEpoch(answered.leader_epoch);
        vec![lost, Effect::Sleep(PAUSE)]
    }

    fn on_fetched(&mut self, response: FetchResponse) -> Vec<Effect> {
        let told = response.responses.iter().flat_map(|topic| {
            let key = |partition: &PartitionData| PartitionKey {
                topic: TopicKey::Id(topic.topic_id),
                partition: partition.partition_index,
            };
            topic.partitions.iter().map(key)
        });
        let told: Vec<PartitionKey> = told.collect();
        let verdict = self.session.1.on_response(
            response.error_code,
            SessionId(response.session_id),
            false,
            told.iter(),
        );
        if verdict == ResponseVerdict::Reset {
            return vec![Effect::Sleep(PAUSE)];
        }
        let answered = response
            .responses
            .into_iter()
            .next()
            .and_then(|topic| topic.partitions.into_iter().next());
        // Within a session no news are no partition.
        let Some(data) = answered else {
            return vec![Effect::Sleep(self.settings.interval)];
        };
        match ErrorCode::from_code(data.error_code) {
            ErrorCode::None if data.diverging_epoch.epoch >= 0 => {
                let lost = Effect::OutOfRange(self.offset);
                self.assignment += 1;
                self.offset = Offset(data.diverging_epoch.end_offset).min(self.offset);
                self.last_epoch = LeaderEpoch(data.diverging_epoch.epoch);
                vec![lost, Effect::Sleep(PAUSE)]
            }
            ErrorCode::None if data.preferred_read_replica >= 0 => {
                let node = NodeId(data.preferred_read_replica);
                self.nearer = Some(Nearer { node, fetches: NEAR_FETCHES });
                self.on_wake()
            }
            ErrorCode::None => self.on_data(data),
            // Of a follower that is behind this says nothing: the leader must confirm it (K02).
            ErrorCode::OffsetOutOfRange if self.nearer.is_some() => {
                self.nearer = None;
                vec![Effect::Sleep(PAUSE)]
            }
            ErrorCode::OffsetOutOfRange => {
                let lost = Effect::OutOfRange(self.offset);
                self.assignment += 1;
                self.offset = Offset::ZERO;
                self.last_epoch = LeaderEpoch::NONE;
                vec![lost, Effect::Sleep(PAUSE)]
            }
            _ => self.lost_leader(),
        }
    }

    fn on_data(&mut self, data: PartitionData) -> Vec<Effect> {
        let bytes = data.records.and_then(|records| records.read().ok()).unwrap_or_default();
        let mut batch_bases = Vec::new();
        let mut records = Vec::new();
        let mut buffer = ReadBuffer::default();
        let (from, mut next) = (self.offset, self.offset);
        let mut aborted = Aborted::new(data.aborted_transactions);
        for batch in Batches::new(bytes) {
            let Ok(batch) = batch else { break };
            let view = batch.view();
            // As real clients do: what does not match its checksum is not read, and asked for again.
            if view.check_crc().is_err() {
                break;
            }
            let header = view.header();
            batch_bases.push(header.base_offset());
            next = header.next_offset();
            let is_skipped = aborted.covers(&view) && self.settings.committed;
            self.last_epoch = header.partition_leader_epoch();
            if view.is_control() || is_skipped {
                continue;
            }
            let Ok(read) = view.records(&mut buffer, MAX_RECORDS_BYTES) else { break };
            for record in read.flatten().filter(|record| record.offset >= self.offset) {
                let value = Bytes::copy_from_slice(record.value.unwrap_or_default());
                records.push((record.offset, value));
            }
        }
        self.offset = next;
        self.near_reads += u32::from(self.nearer.is_some() && !records.is_empty());
        self.records.extend(records.iter().cloned());
        let committed = self.settings.committed;
        let end = if committed { data.last_stable_offset } else { data.high_watermark };
        let read = Effect::Read {
            consumer: (self.id, self.assignment),
            high_watermark: Offset(end),
            committed_within: committed.then_some((from, next)),
            batch_bases,
            records,
        };
        vec![read, Effect::Sleep(self.settings.interval)]
    }
}
