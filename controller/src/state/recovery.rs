//! Recovery (C09): elects a leader by comparing logs when no member of the ISR or the ELR can lead.
//!
//! No timer gives up records. An election needs evidence that the new leader has every committed record
//! that is left, and the controller otherwise waits until an operator requests an unclean election.
//!
//! | evidence | election |
//! |---|---|
//! | The ISR and the ELR are empty, and every replica has reported its log. | at once |
//! | The last leader has reported its log, and has lost no write. | after `broker.session.timeout.ms` |
//!
//! The second row waits, because another replica's log can reveal a loss that the last leader did not
//! notice, such as the rollback of its volume.
//!
//! Reports are not replicated. Brokers repeat them, and the timeouts restart on failover.

mod best;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::time::Duration;

use protocol::messages::BrokerHeartbeatRequest;
use protocol::types::{BrokerEpoch, LeaderEpoch, NodeId, TopicId};
use replication::bugs::HistoricalBug;
use replication::time::Instant;

use self::best::{Candidate, Preference, best};
use super::ControllerState;
use super::partition_change::Election;
use crate::image::{ClusterImage, PartitionImage};
use crate::log_reports::{LogReport, LogReports};
use crate::records::{NodeList, PartitionChange};

/// How long an intact last leader waits for the report of a broker that is running. This is the default
/// that KIP-966 gives `unclean.recovery.timeout.ms`.
pub(super) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(300);
/// The interval between warnings about partitions that wait for a replica.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// The number of partitions that one log message names.
const MAX_NAMED: usize = 10;

type Key = (TopicId, i32);

#[derive(Clone, Debug)]
struct Received {
    log: LogReport,
    broker_epoch: BrokerEpoch,
    /// When this broker incarnation first sent the report.
    at: Instant,
}

/// What is known about one partition's logs during one leaderless epoch.
#[derive(Clone, Debug, Default)]
struct Recovery {
    leader_epoch: LeaderEpoch,
    reports: BTreeMap<NodeId, Received>,
    /// Replicas whose logs were lost or replaced.
    lost: BTreeSet<NodeId>,
    /// Replicas that their broker's unfencing does not elect.
    skipped: BTreeSet<NodeId>,
}

/// The state of all recoveries.
#[derive(Clone, Debug, Default)]
pub(super) struct Recoveries {
    partitions: BTreeMap<Key, Recovery>,
    /// Brokers of an older version, which send no reports.
    non_reporting: BTreeSet<NodeId>,
    /// Partitions that the current batch restarts from an empty log.
    emptied: Vec<Key>,
    next_warning: Option<Instant>,
}

impl Recoveries {
    /// A new incarnation may run a newer version.
    pub(super) fn on_registration(&mut self, id: NodeId) {
        self.non_reporting.remove(&id);
    }

    /// See [`super::stepping::hash_state`].
    pub(super) fn hash<H: Hasher>(
        &self,
        image: &ClusterImage,
        hasher: &mut H,
        on_epoch: fn(&mut H, LeaderEpoch),
    ) {
        let Self { partitions, non_reporting, emptied: _, next_warning: _ } = self;
        non_reporting.hash(hasher);
        // Each tick drops the recoveries of earlier leader epochs.
        for Recovery { reports, lost, skipped, leader_epoch: _ } in partitions.values() {
            (lost, skipped).hash(hasher);
            for (id, Received { log, broker_epoch, at: _ }) in reports {
                let is_current = image.broker(*id).is_some_and(|it| it.epoch == *broker_epoch);
                (id, is_current).hash(hasher);
                log.hash(hasher, on_epoch);
            }
        }
    }
}

impl ControllerState {
    /// Records a heartbeat's reports. This must precede unfencing, which could elect a replica
    /// whose log is missing.
    pub(super) fn on_log_reports(
        &mut self,
        id: NodeId,
        heartbeat: &BrokerHeartbeatRequest,
        reports: Option<LogReports>,
        now: Instant,
    ) {
        let Some(reports) = reports else {
            if self.recoveries.non_reporting.insert(id) && self.image.is_active(id) {
                self.elect_for_leaderless_partitions();
            }
            return;
        };
        self.recoveries.non_reporting.remove(&id);
        // Once the broker is unfenced, such a list can only be a delayed duplicate.
        if self.image.broker(id).is_some_and(|broker| broker.fenced) {
            for (topic, index) in reports.missing.iter().map(|key| key.get()) {
                self.exclude_lost_replica(topic, index, id);
            }
        }
        for report in reports.damaged {
            let (topic, index) = report.partition.get();
            let partition = self.image.partition(topic, index);
            if partition.is_some_and(|now| now.partition_epoch.get() == report.partition_epoch) {
                self.exclude_lost_replica(topic, index, id);
            }
        }
        let broker_epoch = BrokerEpoch(heartbeat.broker_epoch);
        for log in reports.logs {
            let recovery = self.recovery_mut(log.partition(), id);
            let Some(recovery) = recovery.filter(|it| it.leader_epoch == log.leader_epoch()) else {
                continue;
            };
            if recovery.reports.get(&id).is_none_or(|known| known.broker_epoch != broker_epoch) {
                recovery.reports.insert(id, Received { log, broker_epoch, at: now });
            }
        }
    }

    /// Starts a recovery among all replicas of each partition that has no candidate and no last
    /// known leader. Kafka's rules, and release 0.4.0 or earlier, can leave such partitions.
    pub(super) fn recover_stranded_partitions(&mut self) {
        if self.rules.has(HistoricalBug::MinIsrChangeStrandsPartition)
            || self.rules.has(HistoricalBug::ElrDowngradeStrandsPartition)
        {
            return;
        }
        let stranded = self.image.partitions().filter(|(_, _, partition)| {
            !partition.replicas.iter().any(|replica| partition.relies_on(*replica))
        });
        let changes: Vec<PartitionChange> = stranded
            .map(|(topic, index, partition)| PartitionChange {
                topic_id: Some(topic.id.into()),
                partition: index,
                last_known_elr: Some(NodeList::of(&partition.replicas)),
                ..Default::default()
            })
            .collect();
        for change in changes {
            self.emit(change);
        }
    }

    /// Revokes every claim to leadership of a broker whose directories are older copies.
    pub(super) fn handle_restored_broker(&mut self, id: NodeId) {
        if self.rules.has(HistoricalBug::LostLogStaysEligible) {
            return self.handle_unclean_shutdown(id);
        }
        tracing::warn!(
            broker = %id,
            "the broker's clean shutdown marker predates its last registration; \
             treating its logs as an older copy"
        );
        for (topic, index) in self.partitions_where(|partition| partition.relies_on(id)) {
            self.exclude_lost_replica(topic, index, id);
        }
    }

    /// Removes a replica whose log was lost or replaced from the ISR, the ELR and the last known
    /// leader.
    pub(super) fn exclude_lost_replica(&mut self, topic: TopicId, index: i32, id: NodeId) {
        if self.rules.has(HistoricalBug::LostLogStaysEligible) {
            return;
        }
        self.elect(topic, index, None, |builder| {
            builder.excluded = Some(id);
            builder.unclean_shutdown = Some(id);
            builder.lost_log = Some(id);
            builder.target_isr.retain(|member| *member != id);
        });
        if let Some(recovery) = self.recovery_mut((topic, index), id) {
            recovery.lost.insert(id);
        }
    }

    /// Records that a broker may have lost writes, in the partitions that it was the last to lead.
    pub(super) fn distrust_last_leader(&mut self, id: NodeId) {
        for (topic, partition) in self.partitions_where(|it| it.intact_last_leader() == Some(id)) {
            self.emit(PartitionChange {
                topic_id: Some(topic.into()),
                partition,
                last_known_elr: Some(NodeList::of(&[id])),
                is_last_leader_intact: false,
                ..Default::default()
            });
        }
    }

    /// Kafka unfences a broker before it learns the broker's new directory, and learning that elects
    /// nobody. Our brokers report the directory first, so the election at unfencing is skipped instead.
    pub(super) fn skip_next_election(&mut self, key: Key, id: NodeId) {
        if !self.image.is_active(id)
            && let Some(recovery) = self.recovery_mut(key, id)
        {
            recovery.skipped.insert(id);
        }
    }

    /// Whether the election that follows the unfencing of `id` must not elect it.
    pub(super) fn take_skipped(&mut self, key: Key, id: NodeId) -> bool {
        self.recoveries
            .partitions
            .get_mut(&key)
            .is_some_and(|recovery| recovery.skipped.remove(&id))
    }

    /// The recovery of a leaderless partition that has a replica on `id`.
    fn recovery_mut(&mut self, key: Key, id: NodeId) -> Option<&mut Recovery> {
        let partition = self.image.partition(key.0, key.1)?;
        if partition.has_leader() || !partition.replicas.contains(&id) {
            return None;
        }
        let recovery = self.recoveries.partitions.entry(key).or_default();
        if recovery.leader_epoch != partition.leader_epoch {
            *recovery = Recovery { leader_epoch: partition.leader_epoch, ..Recovery::default() };
        }
        Some(recovery)
    }

    /// Elects leaders for the partitions whose recovery can complete, as if each had waited for
    /// `skipped` longer than it has.
    pub(super) fn recover_partitions(&mut self, now: Instant, skipped: Duration) {
        let image = &self.image;
        self.recoveries.partitions.retain(|(topic, index), recovery| {
            image
                .partition(*topic, *index)
                .is_some_and(|it| it.leader_epoch == recovery.leader_epoch)
        });
        let (mut elected, mut waiting) = (Vec::new(), Vec::new());
        let mut awaited = BTreeSet::new();
        for key in self.recoveries.partitions.keys() {
            let Some(logs) = self.logs_of(*key) else { continue };
            let partition = logs.partition;
            let compares = !self.skips_comparison(partition);
            if compares && let Some(leader) = logs.choose(now, skipped) {
                elected.push((*key, leader));
                continue;
            }
            let needed = match compares && partition.needs_comparison() {
                true => partition.replicas.clone(),
                false => partition.awaited_complete_replicas(),
            };
            let absent = Vec::from_iter(needed.into_iter().filter(|id| !logs.is_electable(*id)));
            waiting.extend((!absent.is_empty()).then_some(*key));
            awaited.extend(absent.into_iter().map(NodeId::get));
        }
        for ((topic, index), leader) in elected {
            self.elect(topic, index, Some(Election::Online), |builder| {
                builder.recovery_leader = Some(leader);
            });
        }
        self.warn_about_waiting(&waiting, &awaited, now);
    }

    fn warn_about_waiting(&mut self, waiting: &[Key], awaited: &BTreeSet<i32>, now: Instant) {
        if waiting.is_empty() {
            self.recoveries.next_warning = None;
        } else if now >= *self.recoveries.next_warning.get_or_insert(now + WARNING_INTERVAL / 10) {
            self.recoveries.next_warning = Some(now + WARNING_INTERVAL);
            tracing::warn!(
                partitions = %self.names(waiting), brokers = ?awaited,
                "leaderless partitions are waiting for brokers that may have more complete logs; \
                 start them, or accept data loss with an unclean leader election"
            );
        }
    }

    /// Whether the rules let only the last known leader end this partition's recovery.
    fn skips_comparison(&self, partition: &PartitionImage) -> bool {
        partition.last_known_elr.len() == 1 && self.rules.has(HistoricalBug::LastKnownLeaderTrusted)
    }

    /// Whether the last known leader is elected without comparison, as when it cannot report its log.
    pub(super) fn must_trust_last_known_leader(&self, partition: &PartitionImage) -> bool {
        self.skips_comparison(partition)
            || matches!(partition.last_known_elr[..], [id] if self.recoveries.non_reporting.contains(&id))
    }

    /// The replica that an unclean election should pick instead of the first live one: the most
    /// complete log, if the usual choice is empty or the last known leader lost its log.
    pub(super) fn unclean_leader(&self, topic: TopicId, index: i32) -> Option<NodeId> {
        let logs = self.logs_of((topic, index))?;
        let partition = logs.partition;
        let listed = partition.last_known_elr.iter().filter(|_| partition.needs_comparison());
        let mut order = listed.chain(&partition.replicas);
        let usual = *order.find(|id| self.image.may_lead(**id, partition))?;
        if partition.last_known_elr.len() <= 1 && !logs.is_empty(usual) {
            return None;
        }
        logs.best_electable().filter(|best| !logs.is_empty(*best))
    }

    /// Notes an election from outside the ISR and ELR. Call this before applying it.
    pub(super) fn on_unsafe_election(&mut self, key: Key, leader: NodeId) {
        let Some(logs) = self.logs_of(key) else { return };
        // An intact log that is empty loses nothing, unless it displaces a replica that is absent.
        let displaces = logs.absent().any(|id| id != leader && logs.partition.relies_on(id));
        if logs.is_empty(leader) && (displaces || logs.recovery.lost.contains(&leader)) {
            self.recoveries.emptied.push(key);
        }
    }

    /// Logs the partitions that the current batch restarts from an empty log.
    pub(super) fn log_emptied_partitions(&mut self) {
        let emptied = std::mem::take(&mut self.recoveries.emptied);
        if !emptied.is_empty() {
            tracing::error!(
                partitions = %self.names(&emptied),
                "electing a leader with an empty log, because no intact replica exists or an \
                 unclean election is allowed; any records that these partitions held are lost"
            );
        }
    }

    fn names(&self, keys: &[Key]) -> String {
        let named = keys.iter().take(MAX_NAMED).filter_map(|(topic, index)| {
            self.image.topic_name(*topic).map(|name| format!("{name}-{index}"))
        });
        let named = named.collect::<Vec<_>>().join(", ");
        match keys.len().saturating_sub(MAX_NAMED) {
            0 => named,
            more => format!("{named} and {more} more"),
        }
    }

    fn logs_of(&self, key: Key) -> Option<Logs<'_>> {
        let recovery = self.recoveries.partitions.get(&key)?;
        let partition = self.image.partition(key.0, key.1)?;
        let is_current = recovery.leader_epoch == partition.leader_epoch;
        let former_elr = self.image.former_elr(key.0, key.1);
        is_current.then_some(Logs { state: self, partition, former_elr, recovery })
    }
}

/// A leaderless partition together with its replicas' reports.
struct Logs<'a> {
    state: &'a ControllerState,
    partition: &'a PartitionImage,
    former_elr: &'a [NodeId],
    recovery: &'a Recovery,
}

impl Logs<'_> {
    /// The report of the broker's current incarnation, if the replica is online.
    fn current(&self, id: NodeId) -> Option<&Received> {
        let image = &self.state.image;
        self.recovery.reports.get(&id).filter(|report| {
            image.broker(id).is_some_and(|broker| broker.epoch == report.broker_epoch)
                && image.has_online_replica(id, self.partition)
        })
    }

    fn absent(&self) -> impl Iterator<Item = NodeId> {
        self.partition.replicas.iter().copied().filter(|id| self.current(*id).is_none())
    }

    fn is_electable(&self, id: NodeId) -> bool {
        self.current(id).is_some() && self.state.image.is_active(id)
    }

    /// Whether the replica is known to have no records.
    fn is_empty(&self, id: NodeId) -> bool {
        let report = self.recovery.reports.get(&id);
        report.map_or(self.recovery.lost.contains(&id), |report| report.log.is_empty())
    }

    /// Whether the broker is running and can be expected to report soon.
    fn is_about_to_report(&self, id: NodeId, now: Instant) -> bool {
        let ControllerState { image, sessions, recoveries, .. } = self.state;
        image.broker(id).is_some_and(|broker| sessions.has_valid_session(id, broker.epoch, now))
            && image.has_online_replica(id, self.partition)
            && !recoveries.non_reporting.contains(&id)
    }

    /// The electable replica with the most complete log.
    fn best_electable(&self) -> Option<NodeId> {
        self.best(|id| self.is_electable(id), |_| true)
    }

    /// The candidate with the most complete log.
    fn best(
        &self,
        is_candidate: impl Fn(NodeId) -> bool,
        is_available: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let listed = &self.partition.last_known_elr;
        let log_of = |id: NodeId| self.recovery.reports.get(&id).map(|report| &report.log);
        let last_leader = listed.first().copied().filter(|_| listed.len() == 1);
        let mut candidates = Vec::new();
        for (position, id) in self.partition.replicas.iter().copied().enumerate() {
            let Some(log) = log_of(id).filter(|_| is_candidate(id)) else { continue };
            let is_intact = !self.recovery.lost.contains(&id);
            let preference = Preference {
                is_available: is_available(id),
                is_intact,
                is_listed: listed.contains(&id),
                position: Reverse(position),
            };
            // A former member of the ELR may be a restored copy, so an intact last leader outranks it.
            let was_eligible = last_leader == Some(id)
                || self.partition.eligible_leader_replicas.contains(&id)
                || (self.former_elr.contains(&id) && !self.partition.is_last_leader_intact);
            let was_complete = is_intact && was_eligible;
            candidates.push(Candidate { id, log, was_complete, preference });
        }
        best(&candidates, last_leader.and_then(log_of))
    }

    /// The replica to elect now, or `None` to keep waiting.
    fn choose(&self, now: Instant, skipped: Duration) -> Option<NodeId> {
        let listed = &self.partition.last_known_elr;
        let reported = listed.iter().filter_map(|id| self.current(*id));
        let waited = now.since(reported.map(|report| report.at).min()?) + skipped;
        let has_waited = waited >= self.state.config.session_timeout;
        let has_every_log = self.partition.needs_comparison() && self.absent().next().is_none();
        let has_intact_log = self.partition.intact_last_leader().is_some_and(|id| {
            self.is_electable(id) && self.recovery.reports[&id].log.gap.is_none()
        });
        let expects_report =
            waited < RECOVERY_TIMEOUT && self.absent().any(|id| self.is_about_to_report(id, now));
        if !(has_every_log || has_intact_log && has_waited && !expects_report) {
            return None;
        }
        // A broker reports before it is unfenced, which must not cost the last known leader a tie.
        let is_starting = |id: NodeId| listed[..] == [id] && !has_waited;
        let is_available = |id: NodeId| self.is_electable(id) || is_starting(id);
        // A broker that reported a better log and then went down is worth waiting for.
        self.best(|_| true, is_available).filter(|best| self.is_electable(*best))
    }
}
