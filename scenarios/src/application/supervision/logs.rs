//! Reads how far the program is through its input, and what its output topics hold.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::Path;

use anyhow::{Context, Result};
use testkit::harness::{Harness, Host};
use testkit::model::internal::{PartitionId, read_page, record_line};
use testkit::model::snapshot::{Partition, Replica, State};
use testkit::model::{self, Role, Snapshot};

use super::activity::Activity;
use super::decision::Input;
use super::repairs::has_tier_fault;
use super::shares;
use crate::output::{Expectation, MAX_READ_RECORDS, Record};

/// The most that is kept of a key or value, before and after [`WHOLE_BYTES`] have been kept in all.
const RECORD_BYTES: [usize; 2] = [16 << 10, 128];
const WHOLE_BYTES: usize = 16 << 20;

/// Writes the `read_committed` records of each topic to `TOPIC.jsonl`. A topic that lacks a leader
/// gets no file, so that a check cannot take a part of it for the whole.
pub(crate) fn write_topics(cluster: &mut Harness<dyn Host + '_>, directory: &Path) -> Result<()> {
    let Ok(mut logs) = Logs::of(cluster) else { return Ok(()) };
    for topic in logs.snapshot.topics.clone().iter().filter(|it| !it.name.starts_with("__")) {
        let path = directory.join(format!("{}.jsonl", topic.name));
        let is_served = |it: &Partition| {
            logs.snapshot.node(it.leader).is_some_and(|it| it.state == State::Running)
        };
        if logs.snapshot.stale || !topic.partitions.iter().all(is_served) {
            let _ = fs::remove_file(path);
            continue;
        }
        let mut file =
            BufWriter::new(File::create(path).context("cannot write to $HIGHWATER_OUTPUT")?);
        for partition in topic.partitions.iter().map(|it| it.partition) {
            logs.visit(&(topic.name.clone(), partition), |it| {
                let (key, value) = (it.key_bytes(), it.value_bytes());
                let line = record_line(
                    partition,
                    it.offset,
                    key.as_deref(),
                    value.as_deref(),
                    &it.headers,
                );
                Ok(writeln!(file, "{line}").map(|()| true)?)
            })?;
        }
        file.flush()?;
    }
    Ok(())
}

/// The logs at one moment.
pub(super) struct Logs<'c, 'h> {
    cluster: &'c mut Harness<dyn Host + 'h>,
    snapshot: Snapshot,
}

impl<'c, 'h> Logs<'c, 'h> {
    pub(super) fn of(cluster: &'c mut Harness<dyn Host + 'h>) -> Result<Self> {
        Ok(Self { snapshot: cluster.snapshot(true)?, cluster })
    }

    /// Whether every partition, including those of the coordinators, has a leader that is serving,
    /// and the remote tier has no fault. Only then does a read return promptly.
    pub(super) fn is_available(&self) -> bool {
        let mut partitions = self.snapshot.topics.iter().flat_map(|topic| &topic.partitions);
        !self.snapshot.stale
            && !has_tier_fault(&self.snapshot)
            && partitions.all(|partition| self.leader(partition).is_some())
    }

    /// Whether, in addition, every partition has enough in-sync replicas that are running.
    pub(super) fn is_writable(&self) -> bool {
        let is_running =
            |node: &&i32| self.snapshot.node(**node).is_some_and(|it| it.state == State::Running);
        let mut partitions = self.snapshot.topics.iter().flat_map(|topic| &topic.partitions);
        self.is_available()
            && partitions.all(|partition| {
                let min_isr = self.leader(partition).and_then(|leader| leader.min_isr);
                min_isr.is_some_and(|min_isr| {
                    partition.isr.iter().filter(is_running).count() >= min_isr
                })
            })
    }

    /// A node that has exited by itself.
    pub(super) fn failed_node(&self) -> Option<i32> {
        self.snapshot.nodes.iter().find(|node| node.state == State::Failed).map(|node| node.id)
    }

    fn leader<'p>(&self, partition: &'p Partition) -> Option<&'p Replica> {
        let is_running = self.snapshot.node(partition.leader)?.state == State::Running;
        partition.replica(partition.leader).filter(|it| is_running && it.role == Some(Role::Leader))
    }

    fn partitions<'s>(
        &'s self,
        topics: &'s BTreeSet<String>,
    ) -> impl Iterator<Item = (PartitionId, &'s Partition)> {
        let topics = self.snapshot.topics.iter().filter(|topic| topics.contains(&topic.name));
        topics.flat_map(|topic| {
            topic.partitions.iter().map(|it| ((topic.name.clone(), it.partition), it))
        })
    }

    /// The leader epoch, last stable offset, high watermark and log end of each partition.
    pub(super) fn offsets(&self, topics: &BTreeSet<String>) -> Vec<[Option<i64>; 4]> {
        let offsets = |partition: &Partition| {
            let it = self.leader(partition)?;
            let epoch = Some(partition.leader_epoch.into());
            Some([epoch, it.last_stable_offset, it.high_watermark, it.log_end])
        };
        self.partitions(topics).map(|(_, it)| offsets(it).unwrap_or_default()).collect()
    }

    /// Passes each `read_committed` record of a partition to `visit`, until that returns false. Only
    /// a few megabytes are in memory at a time.
    fn visit(
        &mut self,
        partition: &PartitionId,
        mut visit: impl FnMut(model::Record) -> Result<bool>,
    ) -> Result<()> {
        let (engine, mut from) = (self.cluster.engine().clone(), 0);
        loop {
            let page = self.cluster.drive(|driver| read_page(&engine, driver, partition, from))?;
            let is_last = page.next_offset >= page.last_stable_offset;
            from = page.next_offset;
            for record in page.records {
                if !visit(record)? {
                    return Ok(());
                }
            }
            if is_last {
                return Ok(());
            }
        }
    }

    /// Returns the `read_committed` records of those topics that exist, and whether there are more
    /// than the limit. Large ones are shortened, and keep their id.
    pub(super) fn read(
        &mut self,
        topics: &BTreeSet<String>,
        expectation: &Expectation,
    ) -> Result<(Vec<Record>, bool)> {
        let (mut records, mut size_bytes) = (Vec::new(), 0);
        for partition in Vec::from_iter(self.partitions(topics).map(|(id, _)| id)) {
            self.visit(&partition, |it| {
                let mut record = Record {
                    topic: partition.0.clone(),
                    partition: partition.1,
                    offset: it.offset,
                    key: it.key_bytes().map(Vec::from),
                    value: it.value_bytes().map(Vec::from),
                    headers: it
                        .headers
                        .into_iter()
                        .map(|it| (it.key, it.value.map(|it| it.0)))
                        .collect(),
                    shortened: None,
                };
                size_bytes += record
                    .shorten(expectation, RECORD_BYTES[usize::from(size_bytes > WHOLE_BYTES)]);
                records.push(record);
                Ok(records.len() <= MAX_READ_RECORDS)
            })?;
            if records.len() > MAX_READ_RECORDS {
                records.truncate(MAX_READ_RECORDS);
                return Ok((records, true));
            }
        }
        Ok((records, false))
    }

    /// `consumes` is whether the program is known to have input, even if it has fetched none. While
    /// its output `is_incomplete`, it may not have reached a partition whose leader was down.
    pub(super) fn input(
        &mut self,
        activity: &Activity,
        consumes: bool,
        is_incomplete: bool,
    ) -> Result<Input> {
        let history = &activity.history;
        let mut grouped: BTreeSet<PartitionId> = activity.committed.keys().cloned().collect();
        grouped.extend(self.partitions(&shares::subscribed(history, false)).map(|(id, _)| id));
        // A program may read its own output without a group, as Kafka Streams restores a store.
        let fetched = activity.positions.keys().filter(|id| !activity.written.contains(&id.0));
        let topics = &activity.fetched - &activity.written;
        let mut unreached: Vec<PartitionId> = self.partitions(&topics).map(|(id, _)| id).collect();
        unreached.retain(|_| is_incomplete && grouped.is_empty());
        let inputs: BTreeSet<&PartitionId> =
            grouped.iter().chain(fetched).chain(&unreached).collect();
        let shared =
            Vec::from_iter(self.partitions(&shares::subscribed(history, true)).map(|(id, _)| id));
        if inputs.is_empty() && !consumes && history.groups().is_empty() {
            return Ok(Input::None);
        } else if (inputs.is_empty() && shared.is_empty()) || !activity.has_fetched {
            return Ok(Input::Unread);
        }
        let has_no_group = grouped.is_empty() && !inputs.is_empty();
        let mut input = if has_no_group { Input::Fetched } else { Input::Committed };
        for id in &shared {
            for (undelivered, is_in_flight) in shares::progress(history, id) {
                // A group that starts at the latest offset may just not have got its records yet.
                let undelivered = undelivered.or(is_incomplete.then_some(0));
                if undelivered.map_or(Ok(false), |offset| self.has_records(id, offset))? {
                    return Ok(Input::Unread);
                } else if is_in_flight {
                    input = Input::Uncommitted;
                }
            }
        }
        for id in inputs {
            let committed = activity.committed.get(id).and_then(|groups| groups.values().min());
            let committed = committed.copied().unwrap_or(0);
            let position = committed.max(activity.positions.get(id).copied().unwrap_or(0));
            if self.has_records(id, position)? {
                return Ok(Input::Unread);
            } else if grouped.contains(id) && self.has_records(id, committed)? {
                input = Input::Uncommitted;
            }
        }
        Ok(input)
    }

    /// Whether a consumer would get a record from one of these topics.
    pub(super) fn has_any_record(&mut self, topics: &BTreeSet<String>) -> Result<bool> {
        for partition in Vec::from_iter(self.partitions(topics).map(|(id, _)| id)) {
            if self.has_records(&partition, 0)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a consumer at `offset` has records left. Markers and aborted records do not count.
    fn has_records(&mut self, (topic, index): &PartitionId, offset: i64) -> Result<bool> {
        let leader = self.snapshot.partition(topic, *index).and_then(|it| self.leader(it));
        let Some(Replica { log_start: Some(start), high_watermark: Some(end), .. }) = leader else {
            return Ok(false);
        };
        let (from, end) = (offset.max(*start), *end);
        Ok(from < end && !self.cluster.read_committed(topic, *index, from, 1)?.records.is_empty())
    }
}
