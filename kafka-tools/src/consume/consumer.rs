//! Tracks a consumer's partitions and positions, and fetches their records.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use protocol::ErrorCode;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{FetchRequest, MetadataRequest, MetadataResponse};
use protocol::records::{Batches, ReadBuffer, ReadLimits};
use regex::Regex;
use testkit_client::{Aborted, auto_create_request};

use super::formatter::Formatter;
use super::member::Member;
use crate::cluster::{Cluster, METADATA_MAX_AGE, Target};
use crate::error::{at_leader, check, code_of, is_retriable};
use crate::offsets::{self, EARLIEST, LATEST, Partition, Position, leaders};
use crate::settings::Properties;

/// How long one round of fetches waits for records, over all leaders.
const FETCH_WAIT: Duration = Duration::from_millis(150);
const PARTITION_MAX_BYTES: i32 = 1 << 20;
const FETCH_MAX_BYTES: i32 = 50 << 20;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) enum Subscription {
    Topic(String),
    Pattern(Regex),
    Partition(Partition, Start),
}

#[derive(Clone, Copy)]
pub(super) enum Start {
    Offset(i64),
    Timestamp(i64),
}

/// Where records go, and how many may.
struct Sink<'a> {
    formatter: &'a Formatter,
    out: &'a mut dyn Write,
    limit: Option<u64>,
    count: &'a mut u64,
}

pub(super) struct Consumer {
    cluster: Cluster,
    subscription: Subscription,
    /// Without a group, the consumer owns all subscribed partitions.
    member: Option<Member>,
    /// `auto.offset.reset` as a timestamp.
    reset: Option<i64>,
    isolation_level: i8,
    creates_topics: bool,
    commits: bool,
    /// The subscribed topics and when they were read. It is dropped after an error.
    metadata: Option<(MetadataResponse, Instant)>,
    owned: BTreeSet<Partition>,
    /// The next offset to print, for owned partitions where it is known.
    positions: BTreeMap<Partition, Position>,
    /// Owned partitions whose position was out of range, so that a committed offset is of no use.
    out_of_range: BTreeSet<Partition>,
    last_commit: BTreeMap<Partition, Position>,
    /// Whether the last round of fetches was empty. Only then does the next one wait.
    is_idle: bool,
}

impl Consumer {
    pub(super) fn new(
        cluster: Cluster,
        subscription: Subscription,
        properties: &Properties,
    ) -> Result<Consumer> {
        properties.reject(&["interceptor.classes"])?;
        let group = properties.text("group.id");
        let group = group.filter(|_| !matches!(subscription, Subscription::Partition(..)));
        let level =
            properties.choice("isolation.level", &["read_uncommitted", "read_committed"])?;
        Ok(Consumer {
            cluster,
            subscription,
            member: group.map(|group| Member::new(group, properties)).transpose()?,
            reset: match properties.choice("auto.offset.reset", &["latest", "earliest", "none"])? {
                "latest" => Some(LATEST),
                "earliest" => Some(EARLIEST),
                _ => None,
            },
            isolation_level: i8::from(level == "read_committed"),
            creates_topics: properties.flag("allow.auto.create.topics", true)?,
            commits: properties.flag("enable.auto.commit", true)?,
            metadata: None,
            owned: BTreeSet::new(),
            positions: BTreeMap::new(),
            out_of_range: BTreeSet::new(),
            last_commit: BTreeMap::new(),
            is_idle: false,
        })
    }

    pub(super) fn has_connected(&self) -> bool {
        self.cluster.has_connected()
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.cluster.is_stopping()
    }

    /// Makes one round of fetches and prints the records until `count` reaches `limit`. It does not
    /// retry; the caller polls again after a retriable error.
    pub(super) fn poll(
        &mut self,
        formatter: &Formatter,
        out: &mut dyn Write,
        limit: Option<u64>,
        count: &mut u64,
    ) -> Result<()> {
        self.cluster.begin_attempt();
        let result = self.round(&mut Sink { formatter, out, limit, count });
        self.cluster.end_attempt(result.is_err());
        result
    }

    fn round(&mut self, sink: &mut Sink<'_>) -> Result<()> {
        let known = self.metadata.take().filter(|(_, at)| at.elapsed() < METADATA_MAX_AGE);
        let (metadata, read_at) = match known {
            Some(known) => known,
            None => (self.subscribed_topics()?, Instant::now()),
        };
        let leaders = leaders(&metadata);
        self.update_ownership(&metadata)?;
        self.find_positions()?;
        let mut by_leader = BTreeMap::<i32, Vec<Partition>>::new();
        for partition in self.positions.keys() {
            if let Some(leader) = leaders.get(partition).filter(|leader| **leader >= 0) {
                by_leader.entry(*leader).or_default().push(partition.clone());
            }
        }
        if by_leader.is_empty() {
            std::thread::sleep(FETCH_WAIT);
        }
        let (before, mut failure) = (self.positions.clone(), None);
        let wait =
            if self.is_idle { FETCH_WAIT / by_leader.len().max(1) as u32 } else { Duration::ZERO };
        for (leader, partitions) in by_leader {
            match self.fetch(leader, &partitions, wait, sink) {
                // One broker's failure must not stop the partitions of the others.
                Err(error) if is_retriable(&error) => failure = Some(error),
                result => result?,
            }
        }
        self.is_idle = self.positions == before;
        let is_complete = !leaders.is_empty() && leaders.values().all(|leader| *leader >= 0);
        if is_complete && failure.is_none() {
            self.metadata = Some((metadata, read_at));
        }
        failure.map_or(Ok(()), Err)
    }

    fn subscribed_topics(&mut self) -> Result<MetadataResponse> {
        let name = match &self.subscription {
            Subscription::Topic(name) | Subscription::Partition((name, _), _) => name,
            Subscription::Pattern(pattern) => {
                let mut metadata = self.cluster.metadata(None)?;
                metadata.topics.retain(|topic| {
                    !topic.is_internal && pattern.is_match(topic.name.as_deref().unwrap_or(""))
                });
                return Ok(metadata);
            }
        };
        let allow_auto_topic_creation = self.creates_topics;
        let request = MetadataRequest { allow_auto_topic_creation, ..auto_create_request(name) };
        let metadata = self.cluster.metadata_for(&request)?;
        for topic in &metadata.topics {
            check(topic.error_code).map_err(at_leader).with_context(|| format!("topic {name}"))?;
        }
        Ok(metadata)
    }

    fn update_ownership(&mut self, metadata: &MetadataResponse) -> Result<()> {
        if self.member.as_ref().is_some_and(Member::is_due) {
            self.commit()?;
        }
        let all = || leaders(metadata).into_keys().collect::<BTreeSet<_>>();
        self.owned = match (&mut self.member, &self.subscription) {
            (None, Subscription::Partition(partition, _)) if !all().contains(partition) => {
                bail!("topic {} has no partition {}", partition.0, partition.1)
            }
            (None, Subscription::Partition(partition, _)) => [partition.clone()].into(),
            (None, _) => all(),
            (Some(member), _) if !member.is_due() => return Ok(()),
            (Some(member), _) => {
                let is_rejoining = member.epoch == 0;
                let Some(owned) = member.heartbeat(&mut self.cluster, metadata)? else {
                    return Ok(());
                };
                if is_rejoining && self.commits {
                    // Another member may have advanced these partitions in the meantime.
                    self.positions.clear();
                }
                owned
            }
        };
        self.positions.retain(|partition, _| self.owned.contains(partition));
        self.out_of_range.retain(|partition| self.owned.contains(partition));
        Ok(())
    }

    /// Finds where to start in newly owned partitions.
    fn find_positions(&mut self) -> Result<()> {
        let missing =
            self.owned.iter().filter(|partition| !self.positions.contains_key(*partition));
        let mut missing: Vec<Partition> = missing.cloned().collect();
        if missing.is_empty() {
            return Ok(());
        }
        let (mut known, mut reset) = (BTreeMap::new(), self.reset);
        match (&self.member, &self.subscription) {
            (Some(member), _) => {
                known = offsets::committed(&mut self.cluster, &member.group, true)?
            }
            (None, Subscription::Partition(partition, start)) if self.out_of_range.is_empty() => {
                match *start {
                    Start::Offset(offset) => {
                        known = [(partition.clone(), Position::at(offset))].into()
                    }
                    Start::Timestamp(timestamp) => reset = Some(timestamp),
                }
            }
            (None, _) => {}
        }
        known.retain(|partition, _| {
            missing.contains(partition) && !self.out_of_range.contains(partition)
        });
        missing.retain(|partition| !known.contains_key(partition));
        self.positions.extend(known);
        let Some((topic, index)) = missing.first() else { return Ok(()) };
        let timestamp = reset.with_context(|| {
            format!("{topic}-{index} has no valid offset, and auto.offset.reset=none")
        })?;
        for (partition, offset) in
            offsets::list(&mut self.cluster, &missing, timestamp, self.isolation_level)?
        {
            self.out_of_range.remove(&partition);
            self.positions.insert(partition, Position::at(offset));
        }
        Ok(())
    }

    fn fetch(
        &mut self,
        leader: i32,
        partitions: &[Partition],
        wait: Duration,
        sink: &mut Sink<'_>,
    ) -> Result<()> {
        if sink.limit == Some(*sink.count) {
            return Ok(());
        }
        let topics = offsets::by_topic(partitions).into_iter().map(|(topic, indexes)| {
            let partitions = indexes.into_iter().map(|partition| FetchPartition {
                partition,
                fetch_offset: self.positions[&(topic.clone(), partition)].offset,
                partition_max_bytes: PARTITION_MAX_BYTES,
                ..Default::default()
            });
            FetchTopic {
                partitions: partitions.collect(),
                topic: topic.clone(),
                ..Default::default()
            }
        });
        let request = FetchRequest {
            max_wait_ms: wait.as_millis() as i32,
            min_bytes: 1,
            max_bytes: FETCH_MAX_BYTES,
            isolation_level: self.isolation_level,
            topics: topics.collect(),
            ..Default::default()
        };
        let response = self.cluster.send(Target::Broker(leader), request)?;
        check(response.error_code)?;
        let mut result = Ok(());
        for topic in response.responses {
            for data in topic.partitions {
                let partition = (topic.topic.clone(), data.partition_index);
                let Some(position) = self.positions.get_mut(&partition) else { continue };
                match check(data.error_code) {
                    Ok(()) => *position = sink.print(data, *position)?,
                    Err(error) if error.code == ErrorCode::OffsetOutOfRange => {
                        self.positions.remove(&partition);
                        self.out_of_range.insert(partition);
                    }
                    Err(error) => result = Err(at_leader(error)),
                }
            }
        }
        result
    }

    /// Commits the positions if they have changed. Only printed records are ever committed.
    fn commit(&mut self) -> Result<()> {
        let Some(member) = self.member.as_mut().filter(|member| member.epoch > 0) else {
            return Ok(());
        };
        if !self.commits || self.positions == self.last_commit || self.positions.is_empty() {
            return Ok(());
        }
        let identity = (member.id.as_str(), member.epoch);
        match offsets::commit(&mut self.cluster, &member.group, identity, &self.positions) {
            Ok(()) => self.last_commit.clone_from(&self.positions),
            // The next heartbeat brings the new epoch, or shows that the topic is gone.
            Err(error)
                if matches!(
                    code_of(&error),
                    Some(ErrorCode::StaleMemberEpoch | ErrorCode::UnknownTopicOrPartition)
                ) => {}
            Err(error) => {
                return Err(error
                    .downcast()
                    .map_or_else(|other| other, |api| member.on_error(api)));
            }
        }
        Ok(())
    }

    /// Commits and leaves the group.
    pub(super) fn close(&mut self) -> Result<()> {
        self.cluster.timeout = CLOSE_TIMEOUT;
        let committed = self.commit().context("cannot commit the final offsets");
        if let Some(member) = self.member.as_ref().filter(|member| member.epoch > 0) {
            // If this fails, the session expires instead.
            let _ = member.leave(&mut self.cluster);
        }
        committed
    }
}

impl Sink<'_> {
    /// Prints a partition's records from `position`, and returns the new position.
    fn print(&mut self, data: PartitionData, mut position: Position) -> Result<Position> {
        let mut aborted = Aborted::new(data.aborted_transactions);
        let (mut buffer, mut line) = (ReadBuffer::default(), Vec::new());
        'batches: for batch in Batches::new(data.records.unwrap_or_default().read()?) {
            let batch = batch?;
            let view = batch.view();
            view.check_crc()?;
            let (header, from) = (view.header(), position.offset);
            let leader_epoch = header.partition_leader_epoch().get();
            if !aborted.covers(&view) && !view.is_control() {
                for record in view.records(&mut buffer, ReadLimits::default().batch_bytes)? {
                    let record = record?;
                    if self.limit == Some(*self.count) {
                        break 'batches;
                    }
                    if record.offset.get() >= from {
                        self.formatter.format(data.partition_index, header, &record, &mut line)?;
                        self.out.write_all(&line)?;
                        *self.count += 1;
                        position = Position { offset: record.offset.get() + 1, leader_epoch };
                    }
                }
            }
            position = Position { offset: header.next_offset().get().max(from), leader_epoch };
        }
        self.out.flush()?;
        Ok(position)
    }
}
