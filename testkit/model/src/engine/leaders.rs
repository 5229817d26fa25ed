//! Moves a partition's leadership, cleanly or through an unclean election that loses records.

use protocol::{ApiKey, ErrorCode, ResponseBody};
use testkit_client::{elect_leaders_request, metadata_request, reassignment_request};

use super::state::{describe, partition, recovered, serving};
use super::topics::log_start;
use super::{Run, outcome};
use crate::action::{LoseRecords, MoveLeader};
use crate::driver::{LinkEffect, LinkFault, NodeOperation};
use crate::error::{Error, Result};
use crate::snapshot::{Partition, State};
use crate::text::{count, list};
use crate::{MessageType, NodeId, Outcome, Record, Snapshot};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// What `lose-records` has to undo, whether or not it succeeds.
#[derive(Default)]
struct Outage {
    stopped: Vec<NodeId>,
    holds: Vec<u64>,
}

fn replicas_of(partition: &Partition) -> Vec<NodeId> {
    partition.replicas.iter().map(|replica| replica.node).collect()
}

/// The running in-sync follower that comes after the leader in the replica list.
fn next_in_sync(snapshot: &Snapshot, partition: &Partition) -> Option<NodeId> {
    let mut replicas = replicas_of(partition);
    let leader = replicas.iter().position(|node| *node == partition.leader).unwrap_or(0);
    replicas.rotate_left(leader);
    replicas.into_iter().find(|node| {
        let is_running = snapshot.node(*node).is_some_and(|it| it.state == State::Running);
        *node != partition.leader && is_running && partition.isr.contains(node)
    })
}

impl Run<'_> {
    /// Kafka can only elect the preferred replica, so this reorders the replicas for the election
    /// and restores their order afterwards.
    pub(super) fn move_leader(&mut self, change: &MoveLeader) -> Result<Outcome> {
        let (topic, index) = (change.topic.as_str(), change.partition);
        let before = self.serving_leader(topic, index)?;
        let snapshot = self.driver.snapshot(true)?;
        let replicas = replicas_of(&before);
        let state = describe(&snapshot, &before);
        let refuse = |why: String| {
            Error::wrong_state(format!(
                "cannot move the leader of {topic}-{index}: {why} ({state})"
            ))
        };
        let to = change.to.or_else(|| next_in_sync(&snapshot, &before));
        let to = to.ok_or_else(|| refuse("no other replica is in sync".to_owned()))?;
        self.require_running("move-leader", &[to])?;
        if !replicas.contains(&to) {
            let replicas = list(&replicas);
            let message =
                format!("node {to} is not a replica of {topic}-{index}; use one of {replicas}");
            return Err(Error::invalid("to", message));
        }
        if !before.isr.contains(&to) {
            return Err(refuse(format!("node {to} is not in sync")));
        }
        let mut reordered = replicas.clone();
        reordered.sort_by_key(|node| *node != to);
        if to != before.leader {
            let is_reordered = reordered != replicas;
            if is_reordered {
                self.reorder(topic, index, &reordered)?;
            }
            let elected = self.elect_leader(topic, index, PREFERRED);
            if is_reordered {
                self.reorder(topic, index, &replicas)?;
            }
            elected?;
        }
        let snapshot = self.wait_for(&format!("node {to} to lead {topic}-{index}"), &|now| {
            let seen = partition(now, topic, index)?;
            let is_done = seen.leader == to && replicas_of(seen) == replicas;
            if is_done { serving(now, seen) } else { Err(describe(now, seen)) }
        })?;
        let epoch = self.announce_leader(&snapshot, topic, index)?;
        let summary = format!("node {to} leads {topic}-{index} in epoch {epoch}");
        Ok(Outcome { node: Some(to), ..outcome(summary) })
    }

    fn reorder(&mut self, topic: &str, index: i32, replicas: &[NodeId]) -> Result<()> {
        let request = reassignment_request(topic, index, replicas);
        self.admin(
            &format!("reorder the replicas of {topic}-{index}"),
            0,
            request.into(),
            &|body| {
                let ResponseBody::AlterPartitionReassignments(response) = body else { return None };
                let result = response.responses.first().and_then(|it| it.partitions.first());
                Some(match result.filter(|_| response.error_code == 0) {
                    Some(result) => (result.error_code, result.error_message.clone()),
                    None => (response.error_code, response.error_message.clone()),
                })
            },
        )
    }

    fn elect_leader(&mut self, topic: &str, index: i32, election: i8) -> Result<()> {
        let request = elect_leaders_request(topic, index, election);
        self.admin(&format!("elect a leader of {topic}-{index}"), 2, request.into(), &|body| {
            let ResponseBody::ElectLeaders(response) = body else { return None };
            let topic = response.replica_election_results.first();
            Some(match topic.and_then(|it| it.partition_result.first()) {
                Some(it) if it.error_code == ErrorCode::ElectionNotNeeded.code() => (0, None),
                Some(it) => (it.error_code, it.error_message.clone()),
                None => (response.error_code, None),
            })
        })
    }

    /// Waits for the brokers to report the leader epoch in `snapshot`, and returns that epoch.
    fn announce_leader(&mut self, snapshot: &Snapshot, topic: &str, index: i32) -> Result<i32> {
        let epoch = partition(snapshot, topic, index).map_err(Error::not_found)?.leader_epoch;
        self.await_brokers(12, metadata_request(Some(&[topic])).into(), &|body| {
            let ResponseBody::Metadata(metadata) = body else { return false };
            let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.any(|it| it.partition_index == index && it.leader_epoch >= epoch)
        })?;
        Ok(epoch)
    }

    /// One replica becomes the last one standing, loses the tail of its log in an unclean shutdown,
    /// and is elected while the others are away. They truncate to its log when they return.
    pub(super) fn lose_records(&mut self, lose: &LoseRecords) -> Result<Outcome> {
        let (topic, index) = (lose.topic.as_str(), lose.partition);
        let before = self.fully_replicated(topic, index)?;
        let old = partition(&before, topic, index).map_err(Error::not_found)?;
        let survivor = next_in_sync(&before, old).unwrap_or(old.leader);
        self.last_records(lose, old, old.leader)?;
        let mut outage = Outage::default();
        let lost = self.elect_shortened(lose, old, survivor, &mut outage);
        let restored = self.end_outage(&outage);
        let records = lost?;
        restored?;
        let offset = records[0].offset;
        let after = self.wait_for("the replicas to truncate and rejoin the ISR", &|now| {
            recovered(&before, now)?;
            let seen = partition(now, topic, index)?;
            let is_committed = seen.replicas.iter().all(|it| it.high_watermark >= Some(offset));
            if is_committed { Ok(()) } else { Err(describe(now, seen)) }
        })?;
        let epoch = self.announce_leader(&after, topic, index)?;
        let summary = format!(
            "{topic}-{index} lost {} from offset {offset}; node {survivor} leads in epoch {epoch}",
            count(records.len(), "record")
        );
        let (node, offset, records) = (Some(survivor), Some(offset), Some(records));
        Ok(Outcome { node, offset, records, ..outcome(summary) })
    }

    /// Returns a snapshot in which every replica of the partition is running and in sync.
    fn fully_replicated(&mut self, topic: &str, index: i32) -> Result<Snapshot> {
        let snapshot = self.existing(topic, index)?;
        let replicas = partition(&snapshot, topic, index).map(replicas_of).unwrap_or_default();
        self.require_running("lose-records", &replicas)?;
        let observed = self.poll(self.lag(), |run| {
            let now = run.driver.snapshot(true)?;
            let is_ready = partition(&now, topic, index).and_then(|seen| {
                let is_whole = seen.isr.len() == seen.replicas.len();
                let has_quorum = now.active_controller.is_some();
                if is_whole && has_quorum { serving(&now, seen) } else { Err(describe(&now, seen)) }
            });
            Ok(is_ready.map(|()| now))
        })?;
        observed.map_err(|state| {
            Error::wrong_state(format!(
                "cannot lose-records: every replica of {topic}-{index} must be in sync, and a \
                 controller active; wait for that first ({state})"
            ))
        })
    }

    /// Reads the records to lose from one replica. There is at least one.
    fn last_records(
        &mut self,
        lose: &LoseRecords,
        partition: &Partition,
        node: NodeId,
    ) -> Result<Vec<Record>> {
        let (topic, index, wanted) = (&lose.topic, lose.partition, lose.count as usize);
        let files = self.replica_files(node, topic, index)?;
        let records = files.read_last(log_start(partition, partition.leader), wanted)?;
        if records.len() < wanted {
            let (wanted, actual) = (count(wanted, "record"), records.len());
            let is_tiered = partition.replicas.iter().any(|it| it.local_log_start > it.log_start);
            let tier = if is_tiered { " in local segments" } else { "" };
            let message = format!("cannot lose {wanted}: {topic}-{index} has only {actual}{tier}");
            return Err(Error::wrong_state(message).at("count"));
        }
        Ok(records)
    }

    fn elect_shortened(
        &mut self,
        lose: &LoseRecords,
        old: &Partition,
        survivor: NodeId,
        outage: &mut Outage,
    ) -> Result<Vec<Record>> {
        let (topic, index) = (lose.topic.as_str(), lose.partition);
        let log_end = old.replica(old.leader).and_then(|replica| replica.log_end);
        self.wait_for(&format!("node {survivor} to catch up"), &|now| {
            let seen = partition(now, topic, index)?;
            let is_caught_up = seen.replica(survivor).is_some_and(|it| it.log_end >= log_end);
            if is_caught_up { Ok(()) } else { Err(describe(now, seen)) }
        })?;
        let mut others = replicas_of(old);
        others.retain(|node| *node != survivor);
        // The leader goes last, so that leadership moves only once.
        others.sort_by_key(|node| *node == old.leader);
        for node in &others {
            self.take_offline(*node, outage)?;
        }
        self.wait_for(&format!("brokers {} to be fenced", list(&others)), &|now| {
            let seen = partition(now, topic, index)?;
            let is_live = |node: &NodeId| now.node(*node).is_some_and(|it| it.live);
            let is_alone = seen.leader == survivor && !others.iter().any(is_live);
            if is_alone { Ok(()) } else { Err(describe(now, seen)) }
        })?;
        outage.stopped.push(survivor);
        self.driver.operate(survivor, NodeOperation::Stop)?;
        // Producers may have appended since the first read.
        let records = self.last_records(lose, old, survivor)?;
        self.expect_data_loss();
        if let Some(base) =
            self.replica_files(survivor, topic, index)?.shorten(records[0].offset)?
        {
            self.driver.expect_shortened_batch(topic, index, base);
        }
        self.driver.operate(survivor, NodeOperation::Start)?;
        self.wait_until_serving(survivor)?;
        self.elect_leader(topic, index, UNCLEAN)?;
        self.wait_for(&format!("node {survivor} to be elected"), &|now| {
            let seen = partition(now, topic, index)?;
            if seen.leader == survivor { serving(now, seen) } else { Err(describe(now, seen)) }
        })?;
        Ok(records)
    }

    /// Gets a broker fenced. One that is also a controller keeps running, because the election
    /// needs a quorum, and is fenced when its session expires.
    fn take_offline(&mut self, node: NodeId, outage: &mut Outage) -> Result<()> {
        if self.process(node)?.controller {
            let effect = LinkEffect::Hold(MessageType::Request(ApiKey::BrokerHeartbeat));
            let hold = LinkFault { effect, from: Some(node), to: None, plane: None };
            outage.holds.push(self.driver.add_link_fault(hold)?);
        } else {
            outage.stopped.push(node);
            self.driver.operate(node, NodeOperation::Stop)?;
        }
        Ok(())
    }

    fn end_outage(&mut self, outage: &Outage) -> Result<()> {
        for id in &outage.holds {
            if self.driver.hits(*id).is_some() {
                self.driver.remove_fault(*id, false)?;
            }
        }
        for node in &outage.stopped {
            if matches!(self.process(*node)?.state, State::Down | State::Failed) {
                self.driver.operate(*node, NodeOperation::Start)?;
            }
        }
        outage.stopped.iter().try_for_each(|node| self.wait_until_serving(*node))
    }
}
