//! `consume`: fetches one partition without a session, and checks the response.

use anyhow::{Context, ensure};
use protocol::messages::FetchResponse;
use protocol::messages::fetch_response::PartitionData;
use protocol::{ApiKey, ErrorCode, ResponseBody, Uuid};
use testkit_client::{
    Aborted, error_name, fetch_partition, fetch_request, intact_batches, metadata_request,
};

use super::requests::{REQUEST_TIMEOUT, epoch_text, expect, expect_error, mismatch};
use super::state::node_name;
use super::topics::{MAX_PENDING, log_start};
use super::{Run, outcome};
use crate::action::{
    Consume, CurrentLeader, EpochOffset, FETCH_BY_NAME, MAX_VALUES, MAX_WAIT_MS, Text,
};
use crate::driver::{Pending, Request};
use crate::error::{Error, Result};
use crate::text::{count, list};
use crate::{NodeId, Outcome, Record};

/// The first Fetch version that has the follower's id in `replica_state` (KIP-903).
const FETCH_WITH_REPLICA_STATE: i16 = 15;

/// The first Fetch request of a `consume`, whose response has not been read.
#[derive(Debug)]
pub(super) struct InFlight {
    consume: Consume,
    node: NodeId,
    topic_id: Option<Uuid>,
    from: i64,
    pending: Sent,
}

impl InFlight {
    pub(super) fn has_response(&self, driver: &mut dyn crate::Driver) -> bool {
        driver.has_response(&self.pending.0)
    }
}

/// A Fetch request, with its number if the observer knows it.
type Sent = (Pending, Option<u64>);

/// Appends the data records at or after `from`, and returns the offset after the last batch.
pub(super) fn decode(
    data: &PartitionData,
    from: i64,
    records: &mut Vec<Record>,
) -> anyhow::Result<i64> {
    decode_up_to(data, from, usize::MAX, records)
}

/// Like [`decode`], but stops after the batch with which the records reach `max_bytes`. Compressed
/// records can be a thousand times as large as their response.
pub(super) fn decode_up_to(
    data: &PartitionData,
    from: i64,
    max_bytes: usize,
    records: &mut Vec<Record>,
) -> anyhow::Result<i64> {
    ensure!(data.error_code == 0, "fetch failed: error {}", error_name(data.error_code));
    let bytes = data.records.clone().unwrap_or_default().read()?;
    let (mut batches, damage) = intact_batches(&bytes, from);
    if let Some(damage) = damage.filter(|damage| !damage.is_incomplete) {
        return Err(damage.into());
    }
    let next = batches.last().map_or(from, |last| last.next_offset().get());
    let mut aborted = Aborted::new(data.aborted_transactions.clone());
    batches.retain(|batch| !aborted.covers(batch));
    let mut size_bytes = 0;
    for batch in batches.chunks(1) {
        Record::decode_all(batch, from, |record| {
            size_bytes += record.size_bytes();
            records.push(record);
        })?;
        if size_bytes >= max_bytes {
            return Ok(batch[0].next_offset().get());
        }
    }
    Ok(next)
}

pub(super) fn expect_values(expected: &Option<Vec<Text>>, records: &[Record]) -> Result<()> {
    let values: Vec<&str> =
        records.iter().map(|it| it.value_text().map_or("", String::as_str)).collect();
    match expected {
        Some(expected) if !expected.iter().map(|it| it.0.as_str()).eq(values.iter().copied()) => {
            Err(mismatch("values", &list(expected), &list(&values)))
        }
        _ => Ok(()),
    }
}

/// Checks the leader that accompanies an error, and that its endpoint does too (KIP-951).
pub(super) fn expect_leader(
    expected: Option<CurrentLeader>,
    (node, epoch): (NodeId, i32),
    endpoints: &[NodeId],
) -> Result<()> {
    let Some(expected) = expected else { return Ok(()) };
    let text = |node, epoch| format!("node {node}, epoch {epoch}");
    expect("current_leader", Some(text(expected.node, expected.epoch)), text(node, epoch))?;
    let leader = Some(node).filter(|node| *node >= 0);
    expect("endpoints", Some(list(leader.as_slice())), list(endpoints))
}

impl Run<'_> {
    pub(super) fn consume(&mut self, consume: &Consume) -> Result<Outcome> {
        if consume.pending && self.engine.injected().pending_consumes.len() >= MAX_PENDING {
            let message = format!("{MAX_PENDING} consumes are pending; use await-consume first");
            return Err(Error::wrong_state(message).at("pending"));
        }
        let (topic, index) = (consume.topic.as_str(), consume.partition);
        let node = self.recipient(&consume.node, topic, index)?;
        let from = match consume.offset {
            Some(offset) => offset,
            None => {
                let snapshot = self.driver.snapshot(true)?;
                snapshot.partition(topic, index).map_or(0, |known| log_start(known, node))
            }
        };
        let topic_id = match &consume.topic_id {
            _ if consume.version <= Some(FETCH_BY_NAME) => None,
            Some(id) => Uuid::from_base64(id),
            None => Some(self.topic_id(node, topic)?),
        };
        let pending = self.send_fetch(consume, node, topic_id, from)?;
        let sent = InFlight { consume: consume.clone(), node, topic_id, from, pending };
        if !consume.pending {
            return self.complete_consume(sent);
        }
        self.engine.injected().pending_consumes.push_back(sent);
        Ok(Outcome { node: Some(node), ..outcome(format!("node {node}: the response is pending")) })
    }

    pub(super) fn await_consume(&mut self) -> Result<Outcome> {
        let sent = self.engine.injected().pending_consumes.pop_front();
        let message = "no consume is pending; send one with `pending: true` first";
        self.complete_consume(sent.ok_or_else(|| Error::wrong_state(message))?)
    }

    pub(super) fn topic_id(&mut self, node: NodeId, topic: &str) -> Result<Uuid> {
        let known = match self.call(node, 12, metadata_request(Some(&[topic])).into())? {
            ResponseBody::Metadata(it) => it.topics.into_iter().find(|it| it.error_code == 0),
            _ => None,
        };
        let unknown = || Error::not_found(format!("node {node} does not know topic {topic}"));
        known.map(|topic| topic.topic_id).ok_or_else(unknown)
    }

    fn send_fetch(
        &mut self,
        consume: &Consume,
        node: NodeId,
        topic_id: Option<Uuid>,
        offset: i64,
    ) -> Result<Sent> {
        let version =
            consume.version.unwrap_or_else(|| self.negotiate(node, ApiKey::Fetch, FETCH_BY_NAME));
        let mut request = fetch_request(&consume.topic, consume.partition, offset);
        request.rack_id = consume.rack.clone().unwrap_or_default();
        request.isolation_level = i8::from(consume.read_committed);
        request.max_wait_ms = if consume.pending { MAX_WAIT_MS as i32 } else { 0 };
        match consume.replica {
            Some(id) if version < FETCH_WITH_REPLICA_STATE => request.replica_id = id,
            Some(id) => request.replica_state.replica_id = id,
            None => {}
        }
        let topic = &mut request.topics[0];
        if let Some(id) = topic_id {
            (topic.topic, topic.topic_id) = (String::new(), id);
        }
        topic.partitions[0].current_leader_epoch = consume.leader_epoch.unwrap_or(-1);
        topic.partitions[0].last_fetched_epoch = consume.last_epoch.unwrap_or(-1);
        let (body, timeout) = (request.into(), REQUEST_TIMEOUT);
        // Other reads are reported as a whole. Each of these has its own last stable offset.
        let number = (consume.read_committed && consume.replica.is_none()).then(|| {
            let number = self.engine.next_request_number();
            self.observer.on_pending_request(self.driver.now(), number, &body);
            number
        });
        Ok((self.driver.send(Request { node, is_client: true, version, body, timeout })?, number))
    }

    fn receive_fetch(&mut self, (pending, number): Sent) -> anyhow::Result<FetchResponse> {
        let response =
            self.driver.receive(pending).and_then(|it| it.context("the broker sent no response"));
        if let Some(number) = number {
            self.observer.on_pending_response(self.driver.now(), number, &response);
        }
        Ok(response?.try_into()?)
    }

    fn complete_consume(&mut self, sent: InFlight) -> Result<Outcome> {
        let InFlight { consume, node, topic_id, from, pending } = sent;
        let done = Outcome { node: Some(node), ..Outcome::default() };
        let deadline = self.driver.now() + REQUEST_TIMEOUT;
        self.waiting_for(format!("node {node} to respond to a fetch"));
        let response = match self.receive_fetch(pending) {
            // Like Kafka's consumer, report a missing response as an error code.
            Err(_) if consume.error.is_some() => {
                // A simulator reports an invariant violation during the request here.
                self.driver.sleep(std::time::Duration::ZERO)?;
                let error = match self.driver.now() >= deadline {
                    true => ErrorCode::RequestTimedOut,
                    false => ErrorCode::NetworkException,
                };
                let failed = expect_error(&consume.error, error.code())?;
                return Ok(Outcome { node: Some(node), ..failed.unwrap_or(done) });
            }
            response => response?,
        };
        let endpoints: Vec<NodeId> = response.node_endpoints.iter().map(|it| it.node_id).collect();
        let first = fetch_partition(response)?;
        let failed = expect_error(&consume.error, first.error_code)?;
        let leader = (first.current_leader.leader_id, first.current_leader.leader_epoch);
        expect_leader(consume.current_leader, leader, &endpoints)?;
        if let Some(failed) = failed {
            return Ok(Outcome { node: Some(node), ..failed });
        }
        let redirection = expect_position(&consume, &first)?;
        let high_watermark = first.high_watermark;
        let (mut records, stalled_at) = self.read_to_end(&consume, node, topic_id, from, first)?;
        let mut warning = None;
        if let Some(offset) = stalled_at.filter(|_| redirection.is_none()) {
            let snapshot = self.driver.snapshot(true)?;
            warning = self.is_tiered(&snapshot, &consume.topic).then(|| {
                format!("the fetch at offset {offset} returned no records; the tier may be slow")
            });
        }
        let is_whole_log =
            consume.node.is_none() && from == 0 && !consume.read_committed && warning.is_none();
        if is_whole_log && redirection.is_none() && consume.replica.is_none() {
            self.observer.on_read(self.driver.now(), &consume.topic, consume.partition, &records);
        }
        if let Some(key) = &consume.key {
            records.retain(|record| record.key_text() == Some(&key.0));
        }
        expect_values(&consume.values, &records)?;
        let summary = redirection.unwrap_or_else(|| {
            format!("{}, high watermark {high_watermark}", count(records.len(), "record"))
        });
        let topic_id = topic_id.map(|id| id.to_string());
        Ok(Outcome { summary, records: Some(records), topic_id, warning, ..done })
    }

    /// A response ends at a segment boundary or size limit, so more fetches may be needed. Also returns
    /// the offset before the end at which a fetch returned nothing, if one did.
    fn read_to_end(
        &mut self,
        consume: &Consume,
        node: NodeId,
        topic_id: Option<Uuid>,
        mut offset: i64,
        mut data: PartitionData,
    ) -> Result<(Vec<Record>, Option<i64>)> {
        let end =
            if consume.read_committed { data.last_stable_offset } else { data.high_watermark };
        let rest = Consume { last_epoch: None, pending: false, ..consume.clone() };
        let (mut records, mut aborted) = (Vec::new(), Vec::new());
        let next = loop {
            let next = decode(&data, offset, &mut records)?;
            aborted.extend(data.aborted_transactions.iter().flatten().map(|it| it.first_offset));
            if records.len() > MAX_VALUES {
                let message = format!("consume reads at most {MAX_VALUES} records; set `offset`");
                return Err(Error::wrong_state(message));
            }
            if next == offset || next >= end {
                break next;
            }
            offset = next;
            let pending = self.send_fetch(&rest, node, topic_id, offset)?;
            data = fetch_partition(self.receive_fetch(pending)?)?;
        };
        aborted.sort_unstable();
        aborted.dedup();
        match &consume.aborted {
            Some(expected) if *expected != aborted => {
                Err(mismatch("aborted", &list(expected), &list(&aborted)))
            }
            _ => Ok((records, (next < end).then_some(next))),
        }
    }
}

/// Checks a response's offsets. Describes it if it sends the consumer to another offset or broker.
fn expect_position(consume: &Consume, data: &PartitionData) -> Result<Option<String>> {
    let (epoch, end_offset) = (data.diverging_epoch.epoch, data.diverging_epoch.end_offset);
    let diverging = (epoch >= 0).then_some(EpochOffset { epoch, end_offset });
    expect("diverging", Some(epoch_text(consume.diverging)), epoch_text(diverging))?;
    let redirect = Some(data.preferred_read_replica).filter(|replica| *replica >= 0);
    expect("redirect", Some(node_name(consume.redirect)), node_name(redirect))?;
    expect("high_watermark", consume.high_watermark, data.high_watermark)?;
    expect("last_stable_offset", consume.last_stable_offset, data.last_stable_offset)?;
    expect("log_start", consume.log_start, data.log_start_offset)?;
    let diverging = diverging.map(|end| format!("diverging {}", epoch_text(Some(end))));
    Ok(diverging.or(redirect.map(|replica| format!("preferred read replica {replica}"))))
}
