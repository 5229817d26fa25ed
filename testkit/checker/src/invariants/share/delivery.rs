//! Checks what share group members send and are sent (INV-S1, INV-S2, INV-S5, INV-S6).
//!
//! Messages do not show exactly when a lock starts or ends. A [`Hold`] is the period in which the
//! member certainly has the record, so two that overlap prove a violation.

use protocol::{LeaderEpoch, NodeId, Offset};
use replication::time::Instant;

use super::{AcknowledgeType, ShareTracker};
use crate::invariants::partition::PartitionTracker;
use crate::invariants::{Violation, violation};

/// A member's lock on a record.
#[derive(Clone, Debug)]
pub(super) struct Hold {
    node: NodeId,
    member: String,
    sent_at: Instant,
    until: Instant,
}

/// A request, and what was true when it arrived.
#[derive(Debug)]
pub(super) struct Request {
    node: NodeId,
    member: String,
    arrived_at: Instant,
    is_piggybacked: bool,
    acknowledgements: Vec<(Offset, AcknowledgeType)>,
    /// The broker's leader epoch. A response with records is from this epoch or a later one.
    epoch: LeaderEpoch,
    /// The violation that confirming the acknowledgements would be.
    if_confirmed: Option<Violation>,
    /// Whether the member may have given up what this request acquires, before the response.
    is_released: bool,
    /// The high watermark when the broker's process ended.
    lost_below: Option<Offset>,
}

impl Request {
    pub(super) fn new(
        node: NodeId,
        member: String,
        arrived_at: Instant,
        is_piggybacked: bool,
        acknowledgements: Vec<(Offset, AcknowledgeType)>,
    ) -> Self {
        Self {
            node,
            member,
            arrived_at,
            is_piggybacked,
            acknowledgements,
            epoch: LeaderEpoch::NONE,
            if_confirmed: None,
            is_released: false,
            lost_below: None,
        }
    }
}

impl ShareTracker {
    pub(super) fn on_request(&mut self, id: u64, mut request: Request, log: &PartitionTracker) {
        request.epoch = log.epoch_on(request.node);
        self.release_requests(request.node, &request.member);
        let lost_from = self.lost_from(request.epoch);
        // Acknowledging an offset below the start offset succeeds and changes nothing.
        let start = self.start_offsets.get(&request.epoch).copied().unwrap_or(Offset::ZERO);
        for &(offset, kind) in &request.acknowledgements {
            if request.if_confirmed.is_none() && offset >= start {
                request.if_confirmed = self.objection(&request, offset, kind, log);
            }
            let key = (request.epoch, offset);
            let is_own = self.holds.get(&key).is_some_and(|hold| hold.member == request.member);
            if is_own && kind != AcknowledgeType::Renew {
                self.holds.remove(&key);
            }
            if offset < lost_from {
                let record = self.records.entry(offset).or_default();
                record.is_accept_requested |= kind == AcknowledgeType::Accept;
                record.is_reject_requested |= kind == AcknowledgeType::Reject;
            }
        }
        self.requests.insert(id, request);
    }

    /// Why an acknowledgement must fail: another member holds the record (INV-S1), or the leader
    /// is fenced (INV-S6). A renewal is not stored, so it cannot be fenced.
    fn objection(
        &self,
        request: &Request,
        offset: Offset,
        kind: AcknowledgeType,
        log: &PartitionTracker,
    ) -> Option<Violation> {
        let Request { node, member, epoch, .. } = request;
        let confirmed =
            || format!("leader {node} confirmed {kind:?} of offset {offset} by {member}");
        // Deleting a record ends its lock.
        let hold = self.holds.get(&(*epoch, offset)).filter(|_| offset >= log.highest_log_start());
        if let Some(hold) = hold.filter(|it| it.member != *member && it.until > request.arrived_at)
        {
            return Some(violation(
                "S1",
                format!("{}, while {} held it", confirmed(), hold.member),
            ));
        }
        let successor = self.read_in.filter(|successor| successor > epoch)?;
        (kind != AcknowledgeType::Renew && !self.is_state_lost).then(|| {
            let what = format!("in epoch {epoch}, after the state was read in epoch {successor}");
            violation("S6", format!("{} {what}", confirmed()))
        })
    }

    pub(super) fn on_confirmed(&mut self, request: &Request, found: &mut Vec<Violation>) {
        found.extend(request.if_confirmed.clone());
        let (lost_from, is_durable) = (self.lost_from(request.epoch), self.is_durable());
        for &(offset, kind) in &request.acknowledgements {
            match kind {
                AcknowledgeType::Renew => {
                    let hold = self.holds.get_mut(&(request.epoch, offset));
                    if let Some(hold) = hold.filter(|hold| hold.member == request.member) {
                        hold.until = hold.until.max(request.arrived_at + self.facts.lock_duration);
                    }
                }
                AcknowledgeType::Accept | AcknowledgeType::Reject if offset < lost_from => {
                    let record = self.records.entry(offset).or_default();
                    record.confirmed.get_or_insert((request.epoch, request.arrived_at));
                    let later = record.delivered_in.filter(|epoch| *epoch > request.epoch);
                    if let Some(later) = later.filter(|_| is_durable) {
                        found.push(redelivery(offset, request.epoch, later));
                    }
                }
                _ => {}
            }
        }
    }

    pub(super) fn on_delivered(
        &mut self,
        request: &Request,
        offset: Offset,
        now: Instant,
        log: &PartitionTracker,
        found: &mut Vec<Violation>,
    ) {
        let epoch = request.epoch;
        // Only its own acknowledgements delay a response that has records.
        let acquired_from = if request.is_piggybacked { request.arrived_at } else { now };
        let is_same_epoch = epoch == log.epoch_on(request.node);
        self.check_visible(request, offset, is_same_epoch, log, found);
        if is_same_epoch && !request.is_released {
            let until = acquired_from + self.facts.lock_duration;
            let (node, member) = (request.node, request.member.clone());
            self.on_hold(epoch, offset, Hold { node, member, sent_at: now, until }, found);
        }
        if offset >= self.lost_from(epoch) {
            return;
        }
        let is_durable = self.is_durable();
        let record = self.records.entry(offset).or_default();
        self.coverage.redelivered += u64::from(record.deliveries > 0);
        record.deliveries += 1;
        record.delivered_in = record.delivered_in.max(Some(epoch));
        let earlier = record.confirmed.filter(|confirmed| *confirmed < (epoch, acquired_from));
        if let Some((confirmed_in, _)) = earlier.filter(|_| is_durable) {
            found.push(redelivery(offset, confirmed_in, epoch));
        }
    }

    /// Within a leader epoch, locks on a record do not overlap (INV-S1).
    fn on_hold(
        &mut self,
        epoch: LeaderEpoch,
        offset: Offset,
        new: Hold,
        found: &mut Vec<Violation>,
    ) {
        let old = self.holds.get(&(epoch, offset));
        if let Some(old) = old.filter(|old| old.until > new.sent_at && new.until > old.sent_at) {
            let what = format!(
                "leader {} delivered offset {offset} to {} in epoch {epoch}, but {} holds it from \
                 {:?} to {:?}",
                new.node, new.member, old.member, old.sent_at.0, old.until.0
            );
            found.push(violation("S1", what));
        }
        if new.until > new.sent_at {
            self.holds.insert((epoch, offset), new);
        }
    }

    /// A delivered record is committed, and visible at the group's isolation level (INV-S5).
    fn check_visible(
        &self,
        request: &Request,
        offset: Offset,
        is_same_epoch: bool,
        log: &PartitionTracker,
        found: &mut Vec<Violation>,
    ) {
        let own = log.replicas().get(&request.node).filter(|_| is_same_epoch);
        let end = own.map_or(log.true_high_watermark(), |replica| replica.facts.high_watermark);
        let why = if offset >= end {
            format!("the high watermark is {end}")
        } else if self.facts.read_committed
            && self.truncations.is_empty()
            && let Some(outcome @ (None | Some(false))) = log.outcome_at(offset)
        {
            format!("its transaction is {}", if outcome.is_some() { "aborted" } else { "open" })
        } else {
            return;
        };
        let Request { node, member, .. } = request;
        let what = format!("leader {node} delivered offset {offset} to {member}, but {why}");
        found.push(violation("S5", what));
    }

    pub(super) fn on_session_ended(&mut self, node: NodeId, member: &str) {
        self.holds.retain(|_, hold| hold.node != node || hold.member != member);
        self.release_requests(node, member);
    }

    fn release_requests(&mut self, node: NodeId, member: &str) {
        for request in self.requests.values_mut() {
            request.is_released |= request.node == node && request.member == member;
        }
    }

    pub(super) fn on_node_down(&mut self, node: NodeId, now: Instant, log: &PartitionTracker) {
        self.holds.retain(|_, hold| hold.node != node);
        // A broker that restarts within its epoch reads the stored start offset again.
        if let Some(leader) = log.replicas().get(&node).filter(|replica| replica.facts.is_leader) {
            self.start_offsets.remove(&leader.facts.leader_epoch);
        }
        let lock_duration = self.facts.lock_duration;
        self.requests.retain(|_, request| {
            if request.node != node || request.lost_below.is_some() {
                return true;
            }
            request.lost_below = Some(log.true_high_watermark());
            // A delivery count is stored only when the lock ends.
            request.is_released || request.arrived_at + lock_duration <= now
        });
    }

    /// The most times that the record can have been acquired for a response that was not sent.
    pub(super) fn unsent_deliveries(&self, offset: Offset) -> usize {
        let waiting = self.requests.values().filter(|request| request.is_piggybacked);
        waiting.filter(|request| request.lost_below.is_none_or(|end| offset < end)).count()
    }
}

fn redelivery(offset: Offset, confirmed_in: LeaderEpoch, delivered_in: LeaderEpoch) -> Violation {
    let what = format!(
        "offset {offset} was confirmed as accepted or rejected in leader epoch {confirmed_in}, and \
         delivered again in epoch {delivered_in}"
    );
    violation("S2", what)
}
