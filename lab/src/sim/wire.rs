//! Decodes the simulator's requests and responses into recorded messages.

use controller::node::{CallOutcome, MetadataRead};
use protocol::messages::{FetchRequest, FetchResponse, OffsetCommitRequest};
use protocol::records::{BatchViews, ReadBuffer};
use protocol::{ErrorCode, Records, RequestBody, ResponseBody, TopicPartition, Uuid};
use replication::trace::FetchInfo;
use testkit::client::{INTERNAL_CLIENT_ID, consumer_protocol};
use testkit::model::action::Payload;
use testkit::sim::{Address, RpcOutcome, RpcRequest, Simulation};

use crate::recording::Recording;
use crate::recording::messages::{Api, Client, Endpoint, Fetched, Message, Part, Produced};

/// A batch that decompresses to more than this is shown without its values.
const MAX_BATCH_BYTES: usize = 4 << 20;

/// Resolves the partitions that messages name.
pub(super) struct Decoder<'a> {
    pub(super) simulation: &'a Simulation,
    pub(super) recording: &'a Recording,
    pub(super) now_us: u64,
}

/// The offsets that a set of batches covers, with an exclusive end.
fn offsets_of(records: Option<&Records>) -> Option<(i64, i64)> {
    let Some(Records::Bytes(bytes)) = records else { return None };
    let batches = BatchViews::new(bytes).map_while(Result::ok);
    let ranges = batches.map(|batch| (batch.base_offset().get(), batch.next_offset().get()));
    ranges.reduce(|first, last| (first.0, last.1))
}

/// The first sequence number in a produce request's batch, if its producer is idempotent.
fn sequence_of(records: Option<&Records>) -> Option<i32> {
    let Some(Records::Bytes(bytes)) = records else { return None };
    Some(BatchViews::new(bytes).next()?.ok()?.base_sequence()).filter(|it| *it >= 0)
}

/// The values in a produce request's batch.
fn values_of(records: Option<&Records>) -> Option<Produced> {
    let Some(Records::Bytes(bytes)) = records else { return None };
    let (batch, mut buffer) = (BatchViews::new(bytes).next()?.ok()?, ReadBuffer::default());
    let records = batch.records(&mut buffer, MAX_BATCH_BYTES).ok()?.map_while(Result::ok);
    Some(Produced::values(records.map(|record| record.value.map(Payload::text_of))))
}

/// The result that a producer sees if its request fails without a response.
pub(super) fn failed(request: &Message, error: ErrorCode, now_us: u64) -> Message {
    let mut response = request.response(now_us);
    let produced = request.parts.iter().filter_map(|(index, part, _)| match part {
        Part::ProduceRequest { acks, .. } => Some((
            *index,
            Part::ProduceResponse { error: error.code(), acks: *acks, written: None },
            true,
        )),
        _ => None,
    });
    response.parts = produced.collect();
    response
}

impl Decoder<'_> {
    fn add(&self, message: &mut Message, topic: (&str, Uuid), partition: i32, part: Part) {
        let name = match topic {
            ("", id) => self.simulation.cluster().topic_name(id).cloned(),
            (name, _) => Some(name.into()),
        };
        let index =
            name.and_then(|name| self.recording.names.get(&TopicPartition::new(name, partition)));
        message.parts.extend(index.map(|index| (*index, part, true)));
    }

    /// Returns `None` for a request that the lab does not show.
    pub(super) fn request(
        &self,
        from: Address,
        to: Address,
        request: &RpcRequest,
    ) -> Option<Message> {
        let Address::Node(server) = to else { return None };
        let start = |api, client: Client| {
            let sender = match from {
                Address::Node(node) => Endpoint::Node(node.get()),
                Address::Client(_) => Endpoint::Client(client),
            };
            Message::request(sender, Endpoint::Node(server.get()), api, self.now_us)
        };
        let plain = |api| start(api, Client::producer(None));
        let (RpcRequest::Kafka { body, .. } | RpcRequest::Call { body, .. }) = request else {
            return Some(plain(Api::Metadata));
        };
        let name = self.simulation.sender().filter(|name| *name != INTERNAL_CLIENT_ID);
        Some(match body {
            RequestBody::Fetch(fetch) => self.fetch_request(
                start(Api::Fetch, Client::consumer(name, fetch.isolation_level == 1)),
                fetch,
            ),
            RequestBody::Produce(produce) => {
                let mut message = plain(Api::Produce);
                message.max_wait_ms = Some(produce.timeout_ms.max(0) as u64);
                for topic in &produce.topic_data {
                    for data in &topic.partition_data {
                        let records =
                            offsets_of(data.records.as_ref()).map(|(from, end)| end - from);
                        let (acks, sequence) =
                            (Some(produce.acks), sequence_of(data.records.as_ref()));
                        let part = Part::ProduceRequest { acks, records, sequence };
                        let known = message.parts.len();
                        self.add(&mut message, (&topic.name, topic.topic_id), data.index, part);
                        let index = message.parts.get(known).map(|(index, ..)| *index);
                        message.produced.extend(index.zip(values_of(data.records.as_ref())));
                    }
                }
                message
            }
            RequestBody::AlterPartition(alter) => {
                let mut message = plain(Api::AlterPartition);
                for topic in &alter.topics {
                    for data in &topic.partitions {
                        let with_epochs = data.new_isr_with_epochs.iter().map(|it| it.broker_id);
                        let isr = data.new_isr.iter().copied().chain(with_epochs).collect();
                        let part = Part::AlterPartition { isr, error: None };
                        self.add(&mut message, ("", topic.topic_id), data.partition_index, part);
                    }
                }
                message
            }
            // A new member's first request only fetches its id.
            RequestBody::JoinGroup(join) if !join.member_id.is_empty() => {
                let mut message = start(Api::JoinGroup, Client::consumer(name, false));
                for topic in consumer_protocol::subscribed(&join.protocols.first()?.metadata) {
                    let indexes = self.recording.indexes_of(&topic);
                    message.parts.extend(indexes.map(|index| (index, Part::JoinRequest, true)));
                }
                message
            }
            RequestBody::OffsetCommit(commit) => {
                self.commit_request(start(Api::OffsetCommit, Client::consumer(name, false)), commit)
            }
            RequestBody::BrokerHeartbeat(_) => plain(Api::BrokerHeartbeat),
            RequestBody::EndTxn(_) => plain(Api::EndTxn),
            RequestBody::WriteTxnMarkers(_) => plain(Api::WriteTxnMarkers),
            _ => return None,
        })
    }

    fn commit_request(&self, mut message: Message, commit: &OffsetCommitRequest) -> Message {
        let generation = commit.generation_id_or_member_epoch;
        for topic in &commit.topics {
            for data in &topic.partitions {
                let part =
                    Part::OffsetCommit { offset: data.committed_offset, generation, error: None };
                self.add(&mut message, (&topic.name, topic.topic_id), data.partition_index, part);
            }
        }
        message
    }

    fn fetch_request(&self, mut message: Message, fetch: &FetchRequest) -> Message {
        for topic in &fetch.topics {
            for data in &topic.partitions {
                let part = Part::FetchRequest {
                    offset: data.fetch_offset,
                    last_epoch: Some(data.last_fetched_epoch),
                    leader_epoch: Some(data.current_leader_epoch),
                };
                self.add(&mut message, (&topic.topic, topic.topic_id), data.partition, part);
            }
        }
        let mut info = FetchInfo::default();
        (info.session_id, info.session_epoch) = (fetch.session_id, fetch.session_epoch);
        (info.min_bytes, info.max_wait_ms) = (fetch.min_bytes, fetch.max_wait_ms);
        info.read_committed = fetch.isolation_level == 1;
        info.listed_partitions = fetch.topics.iter().map(|topic| topic.partitions.len()).sum();
        (message.fetch, message.max_wait_ms) = (Some(info), Some(fetch.max_wait_ms.max(0) as u64));
        message
    }

    /// Returns `None` for a response that the lab does not show.
    pub(super) fn response(&self, request: &Message, response: &RpcOutcome) -> Option<Message> {
        let mut message = request.response(self.now_us);
        match response {
            RpcOutcome::Read { read: MetadataRead::Batches(batches), .. } => {
                return (!batches.is_empty()).then_some(message);
            }
            RpcOutcome::Read { .. } => {}
            _ if matches!(request.api, Api::Metadata | Api::BrokerHeartbeat) => return None,
            RpcOutcome::Silent => return None,
            RpcOutcome::Broken => {
                message = failed(request, ErrorCode::NetworkException, self.now_us);
                message.failure = Some("Connection closed");
            }
            RpcOutcome::Kafka(ResponseBody::Fetch(fetch)) => {
                self.fetch_response(&mut message, request, fetch)
            }
            RpcOutcome::Kafka(ResponseBody::Produce(produce)) => {
                let results = produce.responses.iter().flat_map(|it| &it.partition_responses);
                for (result, (index, part, _)) in results.zip(&request.parts) {
                    let Part::ProduceRequest { acks, records, .. } = *part else { continue };
                    let (error, from) = (result.error_code, result.base_offset);
                    let written = records.filter(|_| error == 0).map(|count| (from, from + count));
                    message.parts.push((
                        *index,
                        Part::ProduceResponse { error, acks, written },
                        true,
                    ));
                }
            }
            RpcOutcome::Kafka(ResponseBody::JoinGroup(join)) => {
                let (error, generation) = (join.error_code, join.generation_id);
                let part = Part::JoinResponse { error, generation };
                message.parts = request.parts.iter().map(|it| (it.0, part.clone(), true)).collect();
            }
            RpcOutcome::Kafka(ResponseBody::OffsetCommit(commit)) => {
                message.parts.clone_from(&request.parts);
                let results = commit.topics.iter().flat_map(|topic| &topic.partitions);
                for (result, (_, part, _)) in results.zip(&mut message.parts) {
                    if let Part::OffsetCommit { error, .. } = part {
                        *error = Some(result.error_code);
                    }
                }
            }
            RpcOutcome::Call(CallOutcome::Response(ResponseBody::AlterPartition(alter))) => {
                let mut results = alter.topics.iter().flat_map(|topic| &topic.partitions);
                for (index, part, _) in &request.parts {
                    let Part::AlterPartition { isr, .. } = part else { continue };
                    let error = Some(results.next().map_or(alter.error_code, |it| it.error_code));
                    message.parts.push((
                        *index,
                        Part::AlterPartition { isr: isr.clone(), error },
                        true,
                    ));
                }
            }
            _ => {}
        }
        Some(message)
    }

    fn fetch_response(&self, message: &mut Message, request: &Message, fetch: &FetchResponse) {
        for topic in &fetch.responses {
            for data in &topic.partitions {
                let diverging = &data.diverging_epoch;
                let fetched = Fetched {
                    error: data.error_code,
                    records: offsets_of(data.records.as_ref()),
                    high_watermark: Some(data.high_watermark),
                    last_stable: Some(data.last_stable_offset),
                    diverging: (diverging.end_offset >= 0)
                        .then_some((diverging.epoch, diverging.end_offset)),
                };
                let topic = (topic.topic.as_str(), topic.topic_id);
                self.add(message, topic, data.partition_index, Part::FetchResponse(fetched));
            }
        }
        // A consumer drops the part of the first batch that precedes its position.
        for (index, part, _) in message.parts.iter_mut().filter(|_| request.from.node().is_none()) {
            if let Part::FetchResponse(Fetched { records: Some((from, _)), .. }) = part
                && let Some(Part::FetchRequest { offset, .. }) = request.part(*index)
            {
                *from = (*from).max(*offset);
            }
        }
        if let Some(info) = &mut message.fetch {
            info.returned_partitions = fetch.responses.iter().map(|it| it.partitions.len()).sum();
        }
        if fetch.error_code != 0 {
            message.failure = Some(ErrorCode::from_code(fetch.error_code).kafka_name());
        }
    }
}
