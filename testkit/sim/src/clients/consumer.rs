//! A single-partition consumer.
//!
//! It fetches through a fetch session, refreshes metadata after errors and periodically requests
//! the latest offset (KIP-207). With a rack, it reads from the preferred read replica (KIP-392),
//! returning to the leader periodically and on errors.
//!
//! It detects log truncation (KIP-320) in one of two ways. With [`ConsumerSettings::validates`] it
//! sends OffsetForLeaderEpoch after each epoch change, like Kafka's Java consumer. Otherwise it
//! relies on the diverging epoch in Fetch responses.

use std::time::Duration;

use bytes::Bytes;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsResponse, OffsetForLeaderEpochResponse,
};
use protocol::records::{Batches, ReadBuffer};
use protocol::{ErrorCode, LeaderEpoch, NodeId, Offset, ResponseBody, SessionId, TopicIdPartition};
use replication::fetch_session::{
    FetchSessionHandler, PartitionFetch, PartitionKey, ResponseVerdict, TopicKey,
};
use testkit_client::{Aborted, epoch_end_request, list_offsets_request, rack_of};

use super::{Effect, LeaderView, REQUEST_TIMEOUT};

const FETCH_VERSION: i16 = 17;
const LIST_OFFSETS_VERSION: i16 = 8;
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_RECORDS_BYTES: usize = 1 << 20;
const EPOCH_END_VERSION: i16 = 4;
/// Number of fetches sent to a preferred read replica before checking with the leader again.
const READ_REPLICA_FETCHES: u32 = 25;

/// Configuration of a [`SimConsumer`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConsumerSettings {
    /// `fetch.max.wait.ms`.
    pub max_wait: Duration,
    /// Delay between a response and the next request.
    pub interval: Duration,
    /// Every n-th request is a ListOffsets for the latest offset; 0 disables this.
    pub latest_every: u32,
    /// The node whose rack the consumer uses as `client.rack`.
    pub near: Option<NodeId>,
    /// Validate the position with OffsetForLeaderEpoch instead of sending the last fetched epoch.
    pub validates: bool,
    /// Use `isolation.level=read_committed`.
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
enum InFlight {
    Nothing,
    Metadata,
    Fetch,
    ListOffsets,
    EpochEnd,
}

/// The preferred read replica chosen by the leader.
#[derive(Clone, Copy, Debug)]
struct ReadReplica {
    node: NodeId,
    /// Fetches left before returning to the leader.
    fetches: u32,
}

/// A simulated single-partition consumer.
#[derive(Debug)]
pub struct SimConsumer {
    id: u32,
    view: LeaderView,
    settings: ConsumerSettings,
    offset: Offset,
    /// Leader epoch of the last consumed batch.
    last_epoch: LeaderEpoch,
    /// Incremented whenever the position is reset.
    assignment: u32,
    fetches: u32,
    in_flight: InFlight,
    records: Vec<(Offset, Bytes)>,
    read_replica: Option<ReadReplica>,
    /// Number of non-empty responses from a preferred read replica.
    near_reads: u32,
    /// The latest leader epoch in which the position was validated.
    validated: LeaderEpoch,
    /// Fetch session with the most recently used broker.
    session: (NodeId, FetchSessionHandler),
    /// After `OFFSET_OUT_OF_RANGE`, request the earliest offset instead of assuming that it is 0.
    pub(super) resets_to_earliest: bool,
    awaits_earliest: bool,
    /// Number of records consumed before the last such request.
    records_before_reset: usize,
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
            in_flight: InFlight::Nothing,
            records: Vec::new(),
            read_replica: None,
            near_reads: 0,
            validated: LeaderEpoch::NONE,
            session: (NodeId::NONE, FetchSessionHandler::new()),
            resets_to_earliest: false,
            awaits_earliest: false,
            records_before_reset: 0,
        }
    }

    pub(super) fn partition(&self) -> &TopicIdPartition {
        &self.view.partition
    }

    /// Whether the isolation level is `read_committed`.
    pub fn reads_committed(&self) -> bool {
        self.settings.committed
    }

    /// The next offset to fetch.
    pub fn position(&self) -> Offset {
        self.offset
    }

    /// Offsets and values of all consumed records.
    pub fn records(&self) -> &[(Offset, Bytes)] {
        &self.records
    }

    /// Whether the consumer has read exactly `records`, apart from leading ones below `deleted_below`.
    pub(crate) fn has_read(&self, records: &[(Offset, Bytes)], deleted_below: Offset) -> bool {
        let skipped = records.strip_suffix(&self.records[self.records_before_reset..]);
        skipped.is_some_and(|skipped| skipped.iter().all(|(offset, _)| *offset < deleted_below))
    }

    /// Number of non-empty Fetch responses received from followers.
    pub fn near_reads(&self) -> u32 {
        self.near_reads
    }

    /// Number of position resets caused by truncation or `OFFSET_OUT_OF_RANGE`.
    pub fn times_set_back(&self) -> u32 {
        self.assignment
    }

    pub(super) fn on_wake(&mut self) -> Vec<Effect> {
        if self.in_flight != InFlight::Nothing {
            return Vec::new();
        }
        let Some(leader) = self.view.leader() else {
            self.in_flight = InFlight::Metadata;
            return vec![self.view.request_metadata()];
        };
        if self.awaits_earliest {
            return self.list_offset(leader, EARLIEST);
        }
        if self.settings.validates && self.validated < self.view.epoch {
            return self.validate(leader);
        }
        self.fetches += 1;
        if self.settings.latest_every > 0 && self.fetches.is_multiple_of(self.settings.latest_every)
        {
            return self.list_offset(leader, LATEST);
        }
        self.read_replica = self.read_replica.filter(|read_replica| read_replica.fetches > 0);
        match &mut self.read_replica {
            Some(read_replica) => {
                read_replica.fetches -= 1;
                let node = read_replica.node;
                self.fetch(node)
            }
            None => self.fetch(leader),
        }
    }

    fn fetch(&mut self, from: NodeId) -> Vec<Effect> {
        self.in_flight = InFlight::Fetch;
        if self.session.0 != from {
            self.session = (from, FetchSessionHandler::new());
        }
        // A lagging follower would report its own log end as the end of the epoch.
        let sends_epoch = self.read_replica.is_none() && !self.settings.validates;
        let topic = TopicKey::Id(self.view.partition.topic_id);
        let partition = self.view.partition.topic_partition.partition;
        let wanted = PartitionFetch {
            fetch_offset: self.offset,
            log_start_offset: Offset::NONE,
            max_bytes: 1 << 20,
            current_leader_epoch: self.view.epoch,
            last_fetched_epoch: if sends_epoch { self.last_epoch } else { LeaderEpoch::NONE },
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
            timeout: REQUEST_TIMEOUT + self.settings.max_wait,
        }]
    }

    fn list_offset(&mut self, leader: NodeId, timestamp: i64) -> Vec<Effect> {
        self.in_flight = InFlight::ListOffsets;
        let partition = &self.view.partition.topic_partition;
        let request = list_offsets_request(
            &partition.topic,
            partition.partition,
            self.view.epoch.get(),
            timestamp,
        );
        let (version, timeout) = (LIST_OFFSETS_VERSION, REQUEST_TIMEOUT);
        vec![Effect::Send { to: leader, version, body: request.into(), timeout }]
    }

    pub(super) fn on_response(&mut self, reply: Option<ResponseBody>) -> Vec<Effect> {
        match std::mem::replace(&mut self.in_flight, InFlight::Nothing) {
            InFlight::Metadata => match reply {
                Some(ResponseBody::Metadata(response)) if self.view.learn(&response) => {
                    self.on_wake()
                }
                _ => vec![Effect::Sleep(RETRY_BACKOFF)],
            },
            InFlight::Fetch => match reply {
                Some(ResponseBody::Fetch(response)) => self.on_fetched(response),
                _ => {
                    self.session.1.on_failure();
                    self.lost_leader()
                }
            },
            InFlight::ListOffsets => match reply {
                Some(ResponseBody::ListOffsets(response)) => self.on_offset(&response),
                _ => self.lost_leader(),
            },
            InFlight::EpochEnd => match reply {
                Some(ResponseBody::OffsetForLeaderEpoch(response)) => self.on_epoch_end(&response),
                _ => self.lost_leader(),
            },
            InFlight::Nothing => Vec::new(),
        }
    }

    fn lost_leader(&mut self) -> Vec<Effect> {
        self.read_replica = None;
        self.view.forget();
        vec![Effect::Sleep(RETRY_BACKOFF)]
    }

    fn on_offset(&mut self, response: &ListOffsetsResponse) -> Vec<Effect> {
        let result = response.topics.first().and_then(|topic| topic.partitions.first());
        match result {
            Some(result) if result.error_code == 0 && self.awaits_earliest => {
                (self.offset, self.awaits_earliest) = (Offset(result.offset), false);
                self.records_before_reset = self.records.len();
                self.on_wake()
            }
            Some(result) if result.error_code == 0 => {
                let latest =
                    Effect::Latest(LeaderEpoch(result.leader_epoch), Offset(result.offset));
                vec![latest, Effect::Sleep(self.settings.interval)]
            }
            Some(result)
                if ErrorCode::from_code(result.error_code) == ErrorCode::OffsetNotAvailable =>
            {
                vec![Effect::Sleep(self.settings.interval)]
            }
            _ => self.lost_leader(),
        }
    }

    /// Requests the end offset of the last consumed epoch from the leader.
    fn validate(&mut self, leader: NodeId) -> Vec<Effect> {
        if self.last_epoch == LeaderEpoch::NONE {
            self.validated = self.view.epoch;
            return self.on_wake();
        }
        self.in_flight = InFlight::EpochEnd;
        let partition = &self.view.partition.topic_partition;
        let (current, last) = (self.view.epoch.get(), self.last_epoch.get());
        let body = epoch_end_request(&partition.topic, partition.partition, current, last).into();
        vec![Effect::Send {
            to: leader,
            version: EPOCH_END_VERSION,
            body,
            timeout: REQUEST_TIMEOUT,
        }]
    }

    fn on_epoch_end(&mut self, response: &OffsetForLeaderEpochResponse) -> Vec<Effect> {
        let result = response.topics.first().and_then(|topic| topic.partitions.first());
        let Some(result) = result.filter(|result| result.error_code == 0) else {
            return self.lost_leader();
        };
        self.validated = self.view.epoch;
        let end = Offset(result.end_offset);
        if end >= self.offset {
            return self.on_wake();
        }
        let lost = Effect::OutOfRange(self.offset);
        self.assignment += 1;
        self.offset = end.max(Offset::ZERO);
        self.last_epoch = LeaderEpoch(result.leader_epoch);
        vec![lost, Effect::Sleep(RETRY_BACKOFF)]
    }

    fn on_fetched(&mut self, response: FetchResponse) -> Vec<Effect> {
        let returned = response.responses.iter().flat_map(|topic| {
            let key = |partition: &PartitionData| PartitionKey {
                topic: TopicKey::Id(topic.topic_id),
                partition: partition.partition_index,
            };
            topic.partitions.iter().map(key)
        });
        let returned: Vec<PartitionKey> = returned.collect();
        let verdict = self.session.1.on_response(
            response.error_code,
            SessionId(response.session_id),
            false,
            returned.iter(),
        );
        if verdict == ResponseVerdict::Reset {
            return vec![Effect::Sleep(RETRY_BACKOFF)];
        }
        let result = response
            .responses
            .into_iter()
            .next()
            .and_then(|topic| topic.partitions.into_iter().next());
        // An incremental response omits unchanged partitions.
        let Some(data) = result else {
            return vec![Effect::Sleep(self.settings.interval)];
        };
        match ErrorCode::from_code(data.error_code) {
            ErrorCode::None if data.diverging_epoch.epoch >= 0 => {
                let lost = Effect::OutOfRange(self.offset);
                self.assignment += 1;
                self.offset = Offset(data.diverging_epoch.end_offset).min(self.offset);
                self.last_epoch = LeaderEpoch(data.diverging_epoch.epoch);
                vec![lost, Effect::Sleep(RETRY_BACKOFF)]
            }
            ErrorCode::None if data.preferred_read_replica >= 0 => {
                let node = NodeId(data.preferred_read_replica);
                self.read_replica = Some(ReadReplica { node, fetches: READ_REPLICA_FETCHES });
                self.on_wake()
            }
            ErrorCode::None => self.on_data(data),
            // The follower may just be lagging, so the leader must confirm the error (K02).
            ErrorCode::OffsetOutOfRange if self.read_replica.is_some() => {
                self.read_replica = None;
                vec![Effect::Sleep(RETRY_BACKOFF)]
            }
            ErrorCode::OffsetOutOfRange => {
                let lost = Effect::OutOfRange(self.offset);
                self.assignment += 1;
                self.offset = Offset::ZERO;
                self.awaits_earliest = self.resets_to_earliest;
                self.last_epoch = LeaderEpoch::NONE;
                vec![lost, Effect::Sleep(RETRY_BACKOFF)]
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
            // Like a real client, discard a batch with a bad CRC and fetch it again.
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
        self.near_reads += u32::from(self.read_replica.is_some() && !records.is_empty());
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
