//! What a consumer sees: the records that `read_committed` returns, and a group's lag.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::ErrorCode;
use testkit_client::{fetch_partition, fetch_request, list_offsets_request, responses};

use super::consume::decode_up_to;
use super::coordinators::{Offsets, check_code, serving_node};
use super::requests::LIST_OFFSETS_VERSION;
use super::state::{Observed, partition};
use super::topics::{MAX_RECORDS, log_start, too_many_records};
use super::{Engine, Run, outcome};
use crate::action::{FETCH_BY_NAME, ReadCommitted};
use crate::error::{Error, Result};
use crate::ledger::Findings;
use crate::text::count;
use crate::{Condition, Driver, NodeId, Outcome, Record, Snapshot};

/// The most that is decoded of one response, apart from its last batch.
const PAGE_BYTES: usize = 16 << 20;

/// The records of a partition that a `read_committed` consumer gets.
#[derive(Clone, PartialEq, Debug, Default)]
#[non_exhaustive]
pub struct CommittedRead {
    /// The records, in order.
    pub records: Vec<Record>,
    /// The offset at which a later read continues.
    pub next_offset: i64,
    /// The last stable offset when the read began.
    pub last_stable_offset: i64,
    /// The high watermark when the read began.
    pub high_watermark: i64,
}

/// A record that `produce` wrote in a transaction that has not been committed.
#[derive(Debug)]
pub(super) struct Uncommitted {
    /// The transactional id, until the transaction has ended.
    pub transaction: Option<String>,
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub value: String,
}

impl Engine {
    /// Reads up to `limit` records from a partition's leader as a `read_committed` consumer, from
    /// offset `from` or the log start. Client faults do not apply.
    ///
    /// # Errors
    /// The partition does not exist or gets no leader, or a batch is damaged.
    pub fn read_committed(
        &self,
        driver: &mut dyn Driver,
        topic: &str,
        partition: i32,
        from: i64,
        limit: usize,
    ) -> Result<CommittedRead> {
        self.read_committed_up_to(driver, (topic, partition), from, Some(limit))
    }

    /// Without a `limit`, reads what one Fetch returns, up to [`PAGE_BYTES`].
    pub(crate) fn read_committed_up_to(
        &self,
        driver: &mut dyn Driver,
        (topic, partition): (&str, i32),
        from: i64,
        limit: Option<usize>,
    ) -> Result<CommittedRead> {
        let (what, timeout) = (format!("the leader of {topic}-{partition}"), driver.timeout());
        self.inspect(driver, |run| {
            run.wait_until(&what, timeout, |run| {
                let snapshot = run.existing(topic, partition)?;
                let leader = observed!(serving_node(&snapshot, topic, partition));
                let start =
                    snapshot.partition(topic, partition).map_or(0, |it| log_start(it, leader));
                run.fetch_committed(leader, (topic, partition), from.max(start), limit)
            })
        })
    }
}

impl Run<'_> {
    pub(super) fn read_committed(&mut self, read: &ReadCommitted) -> Result<Outcome> {
        let timeout = read.timeout_ms.map_or(self.driver.timeout(), Duration::from_millis);
        let what = format!("the leaders of {}", read.topic);
        let mut reads = self.wait_until(&what, timeout, |run| run.read_leaders(read))?;
        // A producer's commit returns before its markers reach the leaders.
        let _ = self.poll(self.lag().min(timeout), |run| {
            if reads.iter().all(|read| read.last_stable_offset == read.high_watermark) {
                return Ok(Ok(()));
            }
            reads = observed!(run.read_leaders(read)?);
            Ok(Err("a transaction is open".to_owned()))
        })?;
        let records = Vec::from_iter(reads.into_iter().flat_map(|read| read.records));
        let summary = count(records.len(), "committed record");
        Ok(Outcome { records: Some(records), ..outcome(summary) })
    }

    /// Reads each of the chosen partitions once.
    fn read_leaders(&mut self, read: &ReadCommitted) -> Result<Observed<Vec<CommittedRead>>> {
        let (topic, first) = (read.topic.as_str(), read.partition.unwrap_or(0));
        let mut snapshot = self.driver.snapshot(true)?;
        // With a stale snapshot, `existing` would wait beyond the action's timeout.
        if !snapshot.stale && snapshot.partition(topic, first).is_none() {
            snapshot = self.existing(topic, first)?;
        }
        observed!(partition(&snapshot, topic, first));
        let known = snapshot.topics.iter().filter(|known| known.name == topic);
        let chosen = known
            .flat_map(|known| &known.partitions)
            .filter(|seen| read.partition.is_none_or(|index| index == seen.partition));
        let (mut reads, mut total) = (Vec::new(), 0);
        for seen in chosen {
            let leader = observed!(serving_node(&snapshot, topic, seen.partition));
            observed!(self.check_high_watermark(leader, topic, seen.partition)?);
            let (from, limit) = (log_start(seen, leader), Some(MAX_RECORDS + 1));
            let found =
                observed!(self.fetch_committed(leader, (topic, seen.partition), from, limit)?);
            total += found.records.len();
            if total > MAX_RECORDS {
                return Err(Error::wrong_state(format!(
                    "{topic} has more than {MAX_RECORDS} records; read it with a consumer"
                )));
            }
            reads.push(found);
        }
        Ok(Ok(reads))
    }

    /// A new leader's high watermark can trail the committed records. A fetch then succeeds
    /// without them, but a lookup of the latest offset fails (KIP-207).
    fn check_high_watermark(
        &mut self,
        leader: NodeId,
        topic: &str,
        index: i32,
    ) -> Result<Observed<()>> {
        let latest = list_offsets_request(topic, index, -1, -1);
        let response = observed!(self.try_call(leader, LIST_OFFSETS_VERSION, latest));
        check_code(leader, responses::of_list_offsets(response.into())?.0)
    }

    fn fetch_committed(
        &mut self,
        node: NodeId,
        (topic, index): (&str, i32),
        from: i64,
        limit: Option<usize>,
    ) -> Result<Observed<CommittedRead>> {
        let (mut records, mut next_offset, mut ends) = (Vec::new(), from, None);
        loop {
            let mut request = fetch_request(topic, index, next_offset);
            request.isolation_level = 1;
            let data = fetch_partition(observed!(self.try_call(node, FETCH_BY_NAME, request)))?;
            // Retention or an election can move the log's ends between two requests.
            if data.error_code == ErrorCode::OffsetOutOfRange.code() {
                return Ok(Err(format!("node {node} does not have offset {next_offset}")));
            }
            if data.error_code == ErrorCode::UnknownServerError.code() {
                let snapshot = self.driver.snapshot(true)?;
                if self.is_tiered(&snapshot, topic) {
                    return Ok(Err(format!(
                        "node {node} cannot read offset {next_offset} from the tier"
                    )));
                }
            }
            observed!(check_code(node, data.error_code)?);
            let (last_stable_offset, high_watermark) =
                *ends.get_or_insert((data.last_stable_offset, data.high_watermark));
            let offset = next_offset;
            next_offset =
                decode_up_to(&data, offset, PAGE_BYTES, &mut records).map_err(|error| {
                    Error::wrong_state(format!("{topic}-{index} on node {node}: {error:#}"))
                })?;
            let is_full = limit.map_or(next_offset > offset, |limit| records.len() > limit);
            let is_done = is_full || next_offset >= last_stable_offset;
            if let Some(limit) = limit.filter(|_| is_full) {
                next_offset = records[limit].offset;
                records.truncate(limit);
            }
            if is_done {
                return Ok(Ok(CommittedRead {
                    records,
                    next_offset,
                    last_stable_offset,
                    high_watermark,
                }));
            }
            if next_offset == offset {
                return Ok(Err(format!("node {node} returned no records at offset {offset}")));
            }
        }
    }

    /// Like [`Run::read_log`], for the records that a replica serves to a `read_committed` consumer.
    pub(super) fn read_committed_log(
        &mut self,
        node: NodeId,
        of: (&str, i32),
        from: i64,
    ) -> Result<Observed<Vec<Record>>> {
        let records =
            observed!(self.fetch_committed(node, of, from, Some(MAX_RECORDS + 1))?).records;
        if records.len() > MAX_RECORDS {
            Err(too_many_records(of.0, of.1))
        } else {
            Ok(Ok(records))
        }
    }

    /// Narrows the findings about a whole log to those that concern a `read_committed` consumer.
    pub(super) fn audit_committed(
        &mut self,
        node: NodeId,
        (topic, index): (&str, i32),
        from: i64,
        mut findings: Findings,
    ) -> Result<Observed<Findings>> {
        let mut visible = observed!(self.read_committed_log(node, (topic, index), from)?);
        let mut copies: BTreeMap<String, usize> = BTreeMap::new();
        for value in visible.iter().filter_map(|record| record.value_text().cloned()) {
            *copies.entry(value).or_default() += 1;
        }
        // An acknowledgement permits one copy, and that of a hidden record has used it up.
        let hidden = self.engine.ledger().lost(topic, index, from, &visible);
        visible
            .extend(hidden.into_iter().map(|it| Record { value: Some(it), ..Record::default() }));
        findings.duplicated = self.engine.ledger().duplicated(topic, index, &visible);
        findings.duplicated.retain(|value| copies.get(value).is_some_and(|copies| *copies > 1));
        if findings.lost.is_empty() {
            return Ok(Ok(findings));
        }
        let log = observed!(self.read_log(node, topic, index, from)?);
        for written in &self.engine.injected().uncommitted {
            let found = log.binary_search_by_key(&written.offset, |record| record.offset);
            let is_kept = found.is_ok_and(|at| log[at].value_text() == Some(&written.value));
            if (written.topic.as_str(), written.partition) == (topic, index)
                && written.offset >= from
                && !is_kept
                && let Some(at) = findings.lost.iter().position(|value| *value == written.value)
            {
                findings.lost.swap_remove(at);
            }
        }
        Ok(Ok(findings))
    }

    /// A group's total lag. Records are counted only until they exceed `expected`.
    pub(super) fn group_lag(
        &mut self,
        condition: &Condition,
        offsets: &Offsets,
        snapshot: &Snapshot,
        expected: u64,
    ) -> Result<Observed<u64>> {
        let topics: BTreeSet<&String> = match &condition.topic {
            Some(topic) => [topic].into(),
            None => offsets.keys().map(|(topic, _)| topic).collect(),
        };
        if topics.is_empty() {
            return Ok(Err("the group has committed no offset".to_owned()));
        }
        let mut lag = 0;
        for topic in topics {
            observed!(partition(snapshot, topic, 0));
            let known = snapshot.topics.iter().filter(|it| it.name == *topic);
            for seen in known.flat_map(|topic| &topic.partitions) {
                let (index, leader) = (seen.partition, seen.leader);
                observed!(serving_node(snapshot, topic, index));
                let end = seen.replica(leader).and_then(|replica| replica.high_watermark);
                let end = observed!(end.ok_or(format!("{topic}-{index} has no high watermark")));
                let committed = offsets.get(&(topic.clone(), index)).copied();
                let from = committed.unwrap_or(0).max(log_start(seen, leader));
                if from < end && condition.read_committed {
                    let limit = expected.min(MAX_RECORDS as u64) as usize + 1;
                    let limit = Some(limit);
                    let read =
                        observed!(self.fetch_committed(leader, (topic, index), from, limit)?);
                    lag += read.records.len() as u64;
                    if read.records.len() > MAX_RECORDS {
                        return Err(too_many_records(topic, index));
                    }
                    if lag > expected {
                        return Ok(Ok(lag));
                    }
                } else if from < end {
                    lag += end.abs_diff(from);
                }
            }
        }
        Ok(Ok(lag))
    }
}
