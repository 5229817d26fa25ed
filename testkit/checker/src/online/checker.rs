//! Checks observations of a running cluster against earlier ones. Performs no I/O.

use std::collections::BTreeMap;

use protocol::Uuid;

use crate::invariants::Violation;

/// Maximum batches retained per partition. The oldest are evicted first.
const MAX_BATCHES: usize = 4096;

/// Identifies a partition. The topic id distinguishes topics re-created under the same name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WatchedPartition {
    /// The topic's id.
    pub topic_id: Uuid,
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub index: i32,
}

impl WatchedPartition {
    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.index)
    }
}

/// Topic settings that allow committed records to change or disappear.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TopicPolicy {
    /// Whether compaction may rewrite or remove batches.
    pub is_compacted: bool,
    /// Whether a replica that lacks committed records may be elected.
    pub unclean_elections: bool,
}

impl TopicPolicy {
    /// Whether two committed batches with one base offset contradict each other.
    fn is_conflict(self, one: &SeenBatch, other: &SeenBatch) -> bool {
        let is_same_append = (one.next, one.epoch) == (other.next, other.epoch);
        if is_same_append {
            // Compaction removes records from a batch, but keeps its offsets and epoch.
            one.crc != other.crc && !self.is_compacted
        } else {
            !self.unclean_elections
        }
    }
}

/// The fingerprint of a fetched batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SeenBatch {
    /// Offset of its first record.
    pub base: i64,
    /// Offset after its last record.
    pub next: i64,
    /// The leader epoch it was written in.
    pub epoch: i32,
    /// Its checksum.
    pub crc: u32,
}

/// The batches below the high watermark in one replica's fetch response.
#[derive(Clone, Debug)]
pub struct SeenRead<'a> {
    /// The responding broker.
    pub node: i32,
    /// The replica's log start offset.
    pub log_start: i64,
    /// The returned batches, in order and with none omitted.
    pub batches: &'a [SeenBatch],
}

#[derive(Debug, Default)]
struct Observed {
    /// The leader of each epoch, and the broker that first reported it.
    leaders: BTreeMap<i32, (i32, i32)>,
    /// The highest latest offset, with the epoch and id of the leader that returned it.
    latest: Option<(i64, i32, i32)>,
    /// Batches by base offset, each with the broker that first returned it.
    batches: BTreeMap<i64, (SeenBatch, i32)>,
    /// The policy under which the latest batches were read.
    policy: TopicPolicy,
}

/// Checks the invariants visible to clients: INV-I1, INV-I6, INV-I8 and INV-I10.
#[derive(Debug, Default)]
pub struct OnlineChecker {
    partitions: BTreeMap<WatchedPartition, Observed>,
    batches_compared: u64,
}

impl OnlineChecker {
    /// Returns how many batches matched an earlier read from any replica.
    pub fn batches_compared(&self) -> u64 {
        self.batches_compared
    }

    /// The oldest offset that can still be compared.
    pub fn oldest(&self, partition: &WatchedPartition) -> Option<i64> {
        Some(*self.partitions.get(partition)?.batches.first_key_value()?.0)
    }

    /// Drops the state of partitions that no longer exist.
    pub fn keep_only(&mut self, mut exists: impl FnMut(&WatchedPartition) -> bool) {
        self.partitions.retain(|partition, _| exists(partition));
    }

    /// Checks the leader that broker `reporter` names for `epoch`: each epoch has one leader
    /// (INV-I10). Returns whether the epoch is newer than all seen before.
    pub fn on_leader(
        &mut self,
        partition: &WatchedPartition,
        reporter: i32,
        leader: i32,
        epoch: i32,
        found: &mut Vec<Violation>,
    ) -> bool {
        if leader < 0 || epoch < 0 {
            return false;
        }
        let observed = self.partitions.entry(partition.clone()).or_default();
        let newest = observed.leaders.last_key_value().map(|(epoch, _)| *epoch);
        let (known, source) = *observed.leaders.entry(epoch).or_insert((leader, reporter));
        if known != leader {
            found.push(violation(
                "I10",
                partition,
                format!(
                    "conflicting leaders in epoch {epoch}: broker {source} reported {known}, \
                     broker {reporter} reports {leader}"
                ),
            ));
        }
        newest.is_none_or(|newest| epoch > newest)
    }

    /// Checks that the latest offset returned by the leader of `epoch` has not regressed (INV-I8,
    /// KIP-207).
    pub fn on_latest(
        &mut self,
        partition: &WatchedPartition,
        policy: TopicPolicy,
        (offset, epoch, node): (i64, i32, i32),
        found: &mut Vec<Violation>,
    ) {
        let observed = self.partitions.entry(partition.clone()).or_default();
        if let Some((highest, known_epoch, source)) = observed.latest
            && offset < highest
        {
            if epoch >= known_epoch && !policy.unclean_elections {
                found.push(violation(
                    "I8",
                    partition,
                    format!(
                        "latest offset regressed from {highest} (broker {source}, leader epoch \
                         {known_epoch}) to {offset} (broker {node}, leader epoch {epoch})"
                    ),
                ));
            }
            if epoch < known_epoch {
                return;
            }
        }
        observed.latest = Some((offset, epoch, node));
    }

    /// Checks a replica's committed batches against other replicas (INV-I1) and earlier reads
    /// (INV-I6).
    pub fn on_read(
        &mut self,
        partition: &WatchedPartition,
        policy: TopicPolicy,
        read: &SeenRead<'_>,
        found: &mut Vec<Violation>,
    ) {
        let (Some(first), Some(last)) = (read.batches.first(), read.batches.last()) else {
            return;
        };
        if policy.is_compacted && policy.unclean_elections {
            return;
        }
        let observed = self.partitions.entry(partition.clone()).or_default();
        let previous = std::mem::replace(&mut observed.policy, policy);
        if previous != policy && previous != TopicPolicy::default() {
            // The previous policy allowed these batches to change since they were read.
            observed.batches.clear();
        }
        let node = read.node;
        for batch in read.batches {
            match observed.batches.get(&batch.base) {
                None => {}
                Some((known, _)) if known == batch => self.batches_compared += 1,
                Some((known, _)) if !policy.is_conflict(known, batch) => {}
                Some((known, source)) => found.push(violation(
                    if *source == node { "I6" } else { "I1" },
                    partition,
                    format!(
                        "broker {source} returned {}, but broker {node} returned {}",
                        describe(known),
                        describe(batch)
                    ),
                )),
            }
        }
        let returned =
            |base: &i64| read.batches.binary_search_by_key(base, |batch| batch.base).is_ok();
        let lost = observed.batches.range(first.base.max(read.log_start)..last.next);
        let may_remove = policy.is_compacted || policy.unclean_elections;
        for (base, (known, source)) in lost.filter(|(base, _)| !may_remove && !returned(base)) {
            found.push(violation(
                "I6",
                partition,
                format!(
                    "broker {source} returned {}, but broker {node} has no batch starting at {base}",
                    describe(known)
                ),
            ));
        }
        for batch in read.batches {
            observed.batches.entry(batch.base).or_insert((*batch, node));
        }
        while observed.batches.len() > MAX_BATCHES {
            observed.batches.pop_first();
        }
    }
}

fn describe(batch: &SeenBatch) -> String {
    let SeenBatch { base, next, epoch, crc } = batch;
    format!("batch [{base},{next}) of epoch {epoch} with checksum {crc:08x}")
}

fn violation(invariant: &'static str, partition: &WatchedPartition, what: String) -> Violation {
    Violation { invariant, what: format!("{}: {what}", partition.name()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: TopicPolicy = TopicPolicy { is_compacted: false, unclean_elections: false };

    fn partition() -> WatchedPartition {
        WatchedPartition { topic_id: Uuid([1; 16]), topic: "t".into(), index: 0 }
    }

    fn batch(base: i64, next: i64, epoch: i32, crc: u32) -> SeenBatch {
        SeenBatch { base, next, epoch, crc }
    }

    fn ids(found: &[Violation]) -> Vec<&str> {
        found.iter().map(|violation| violation.invariant).collect()
    }

    #[test]
    fn i10_brokers_agree_on_the_leader_of_each_epoch() {
        let (mut checker, mut found) = (OnlineChecker::default(), Vec::new());
        assert!(checker.on_leader(&partition(), 1, 1, 4, &mut found));
        assert!(!checker.on_leader(&partition(), 2, 1, 4, &mut found));
        assert!(checker.on_leader(&partition(), 2, 2, 5, &mut found));
        // Neither a leaderless partition nor stale metadata counts as a new epoch.
        assert!(!checker.on_leader(&partition(), 3, -1, 6, &mut found));
        assert!(!checker.on_leader(&partition(), 3, 1, 4, &mut found));
        assert!(found.is_empty(), "{found:?}");
        checker.on_leader(&partition(), 3, 3, 5, &mut found);
        assert_eq!(ids(&found), ["I10"]);
        // A re-created topic has its own epochs.
        let recreated = WatchedPartition { topic_id: Uuid([2; 16]), ..partition() };
        checker.on_leader(&recreated, 3, 3, 5, &mut found);
        assert_eq!(found.len(), 1);
    }

    #[test]
    fn i8_latest_offset_is_monotonic_except_for_deposed_or_unclean_leaders() {
        let (mut checker, mut found) = (OnlineChecker::default(), Vec::new());
        for latest in [(10, 1, 1), (10, 2, 2), (12, 2, 2), (11, 1, 1)] {
            checker.on_latest(&partition(), PLAIN, latest, &mut found);
        }
        assert!(found.is_empty(), "{found:?}");
        checker.on_latest(&partition(), PLAIN, (11, 3, 1), &mut found);
        assert_eq!(ids(&found), ["I8"]);
        // The regression is reported once and becomes the new baseline.
        checker.on_latest(&partition(), PLAIN, (11, 3, 1), &mut found);
        assert_eq!(found.len(), 1);
        let unclean = TopicPolicy { unclean_elections: true, ..PLAIN };
        checker.on_latest(&partition(), unclean, (3, 4, 1), &mut found);
        assert_eq!(found.len(), 1);
    }

    #[test]
    fn i1_i6_batches_match_across_replicas_and_over_time() {
        let (mut checker, mut found) = (OnlineChecker::default(), Vec::new());
        let mut read = |checker: &mut OnlineChecker, node, log_start, batches: &[SeenBatch]| {
            found.clear();
            let read = SeenRead { node, log_start, batches };
            checker.on_read(&partition(), PLAIN, &read, &mut found);
            ids(&found).join(" ")
        };
        let all = [batch(0, 5, 1, 7), batch(5, 6, 1, 8), batch(6, 9, 2, 9)];
        assert_eq!(read(&mut checker, 1, 0, &all), "");
        assert_eq!(read(&mut checker, 2, 0, &all[..2]), "");
        assert_eq!(checker.batches_compared(), 2);
        assert_eq!(read(&mut checker, 2, 0, &[batch(0, 5, 1, 6)]), "I1", "different checksum");
        assert_eq!(read(&mut checker, 2, 0, &[batch(0, 5, 2, 7)]), "I1", "different epoch");
        assert_eq!(read(&mut checker, 1, 0, &[batch(0, 5, 1, 6)]), "I6", "batch changed");
        assert_eq!(read(&mut checker, 1, 0, &[all[0], all[2]]), "I6", "middle batch lost");
        assert_eq!(read(&mut checker, 2, 0, &[batch(0, 9, 1, 7)]), "I1 I6 I6");
        assert_eq!(read(&mut checker, 1, 5, &all[1..]), "", "retention deleted the first batch");
        assert_eq!(read(&mut checker, 2, 6, &[batch(6, 9, 2, 9)]), "");
    }

    #[test]
    fn a_policy_excuses_only_the_changes_that_it_can_cause() {
        let compacted = TopicPolicy { is_compacted: true, ..PLAIN };
        let unclean = TopicPolicy { unclean_elections: true, ..PLAIN };
        let all = [batch(0, 5, 1, 7), batch(5, 6, 1, 8), batch(6, 9, 2, 9)];
        let compare = |policies: [TopicPolicy; 2], other: &[SeenBatch]| {
            let (mut checker, mut found) = (OnlineChecker::default(), Vec::new());
            for (policy, (node, batches)) in policies.into_iter().zip([(1, &all[..]), (2, other)]) {
                let read = SeenRead { node, log_start: 0, batches };
                checker.on_read(&partition(), policy, &read, &mut found);
            }
            ids(&found).join(" ")
        };
        for (other, if_compacted, if_unclean) in [
            (&[batch(0, 5, 1, 6)][..], "", "I1"),
            (&[batch(0, 5, 2, 7)], "I1", ""),
            (&[batch(0, 4, 1, 6)], "I1", ""),
            (&[all[0], all[2]], "", ""),
        ] {
            assert_eq!(compare([compacted; 2], other), if_compacted, "{other:?}");
            assert_eq!(compare([unclean; 2], other), if_unclean, "{other:?}");
            assert_eq!(compare([unclean, PLAIN], other), "", "{other:?}");
        }
    }
}
