//! A trace sink that derives counters from events and forwards every event to the next sink.
//!
//! On a combined node both the broker and the controller emit ISR events, so each role has its own
//! sink and counts only its own subset.
//!
//! | role | event | counted as |
//! |---|---|---|
//! | broker | ISR change confirmed | shrink or expansion |
//! | broker | ISR change rejected | failed update |
//! | broker | log truncated | truncation by partition and reason; records removed |
//! | controller | leader elected | unclean or eligible-replica election, if applicable |
//! | controller | this node elected quorum leader | new active controller |
//! | controller | broker fenced after a timeout | timed-out heartbeat |

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use protocol::{NodeId, TopicPartition};
use replication::time::Now;
use replication::trace::{Event, RequestInfo, TraceSink, Why};

use crate::counting::Counter;

/// Truncation counts stop at this many series, so that topic churn cannot exhaust memory.
const MAX_TRUNCATION_SERIES: usize = 10_000;

/// Counters derived from trace events.
#[derive(Debug, Default)]
pub struct TraceCounters {
    /// ISR shrinks.
    pub isr_shrinks: Counter,
    /// ISR expansions.
    pub isr_expands: Counter,
    /// ISR changes rejected by the controller.
    pub failed_isr_updates: Counter,
    /// Divergent records removed by truncation.
    pub records_truncated: Counter,
    /// Unclean leader elections by this node's controller.
    pub unclean_elections: Counter,
    /// Elections of an eligible leader replica (C06) by this node's controller.
    pub eligible_elections: Counter,
    /// Number of times this node's controller became active.
    pub new_active_controllers: Counter,
    /// Brokers fenced by this node's controller after a heartbeat timeout.
    pub timed_out_heartbeats: Counter,
    truncations: Mutex<BTreeMap<(TopicPartition, &'static str), u64>>,
}

impl TraceCounters {
    /// Truncations by partition and reason.
    pub fn truncations(&self) -> BTreeMap<(TopicPartition, &'static str), u64> {
        self.truncations.lock().clone()
    }

    fn count_of_broker(&self, event: &Event) {
        match event {
            Event::IsrChanged { from, to, .. } => {
                let is_new = |id: &&NodeId| !from.0.contains(id);
                if to.0.iter().any(|id| is_new(&id)) {
                    self.isr_expands.add(1);
                } else if to.0.len() < from.0.len() {
                    self.isr_shrinks.add(1);
                }
            }
            Event::IsrRejected { .. } => self.failed_isr_updates.add(1),
            Event::Truncated { partition, from, to, .. } if from > to => {
                self.records_truncated.add((from.get() - to.get()).unsigned_abs());
                self.truncated(partition, "epoch");
            }
            // These records are not divergent: they are copied again, or the leader has deleted them.
            Event::TruncatedFully { partition, .. } if event.is_compaction_discard() => {
                self.truncated(partition, "compaction");
            }
            Event::TruncatedFully { partition, .. } => self.truncated(partition, "log_start"),
            _ => {}
        }
    }

    fn count_of_controller(&self, node: NodeId, event: &Event) {
        match event {
            Event::LeaderElected { clean: false, to, .. } if *to != NodeId::NONE => {
                self.unclean_elections.add(1);
            }
            Event::LeaderElected { why: Why::EligibleLeader, .. } => {
                self.eligible_elections.add(1);
            }
            Event::ControllerElected { controller, .. } if *controller == node => {
                self.new_active_controllers.add(1);
            }
            Event::BrokerFenced { why: Why::HeartbeatTimeout, .. } => {
                self.timed_out_heartbeats.add(1);
            }
            _ => {}
        }
    }

    fn truncated(&self, partition: &TopicPartition, reason: &'static str) {
        let mut truncations = self.truncations.lock();
        if truncations.len() < MAX_TRUNCATION_SERIES {
            *truncations.entry((partition.clone(), reason)).or_default() += 1;
        }
    }
}

/// The role that emits events into a sink.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TraceRole {
    /// The node's broker.
    Broker,
    /// The node's controller.
    Controller,
}

/// A trace sink that counts events and forwards them.
pub struct CountedTrace {
    role: TraceRole,
    numbers: Arc<TraceCounters>,
    next: Arc<dyn TraceSink>,
}

impl CountedTrace {
    /// Counts the events of `role` in `numbers` and forwards them to `next`.
    pub fn new(role: TraceRole, numbers: Arc<TraceCounters>, next: Arc<dyn TraceSink>) -> Self {
        Self { role, numbers, next }
    }
}

impl TraceSink for CountedTrace {
    fn emit(&self, at: Now, node: NodeId, event: Event) {
        match self.role {
            TraceRole::Broker => self.numbers.count_of_broker(&event),
            TraceRole::Controller => self.numbers.count_of_controller(node, &event),
        }
        self.next.emit(at, node, event);
    }

    fn traces_requests(&self) -> bool {
        self.next.traces_requests()
    }

    fn emit_request(&self, at: Now, node: NodeId, event: Event, request: &RequestInfo) {
        self.next.emit_request(at, node, event, request);
    }
}

#[cfg(test)]
mod tests {
    use protocol::{LeaderEpoch, Offset, PartitionEpoch};
    use replication::time::Instant;
    use replication::trace::{NoTrace, Nodes};

    use super::*;

    fn isr(from: &[i32], to: &[i32], why: Why) -> Event {
        let nodes = |ids: &[i32]| Nodes(ids.iter().copied().map(NodeId).collect());
        Event::IsrChanged {
            partition: TopicPartition::new("t", 0),
            partition_epoch: PartitionEpoch(1),
            from: nodes(from),
            to: nodes(to),
            why,
        }
    }

    fn elected(to: i32, clean: bool, why: Why) -> Event {
        Event::LeaderElected {
            partition: TopicPartition::new("t", 0),
            from: NodeId(1),
            to: NodeId(to),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            isr: Nodes::default(),
            clean,
            why,
        }
    }

    fn truncation(from: i64, to: i64) -> Event {
        Event::Truncated {
            partition: TopicPartition::new("t", 0),
            from: Offset(from),
            to: Offset(to),
            complete: true,
            why: Why::CommonEpochEnd,
        }
    }

    #[test]
    fn each_role_counts_only_its_own_events() {
        let events = [
            isr(&[1, 2, 3], &[1, 2], Why::IsrConfirmed),
            isr(&[1, 2], &[1, 2, 3], Why::IsrConfirmed),
            isr(&[1, 2], &[1, 2], Why::IsrConfirmed),
            elected(2, false, Why::UncleanElection),
            elected(2, true, Why::LeaderChosenByController),
            elected(2, true, Why::EligibleLeader),
            elected(-1, false, Why::NoLeaderAvailable),
            Event::ControllerElected { controller: NodeId(1), term: 2, why: Why::QuorumElection },
            Event::ControllerElected { controller: NodeId(2), term: 3, why: Why::QuorumElection },
            truncation(10, 7),
            truncation(7, 7),
        ];
        let now = Now { monotonic: Instant::ZERO, wall_clock_ms: 0 };
        for role in [TraceRole::Broker, TraceRole::Controller] {
            let numbers = Arc::new(TraceCounters::default());
            let trace = CountedTrace::new(role, numbers.clone(), Arc::new(NoTrace));
            assert!(trace.is_enabled(), "the controller emits events only to an enabled sink");
            for event in &events {
                trace.emit(now, NodeId(1), event.clone());
            }
            let of_broker = u64::from(role == TraceRole::Broker);
            assert_eq!(numbers.isr_shrinks.get(), of_broker);
            assert_eq!(numbers.isr_expands.get(), of_broker);
            assert_eq!(numbers.records_truncated.get(), 3 * of_broker);
            let truncations = numbers.truncations();
            let truncations = truncations.get(&(TopicPartition::new("t", 0), "epoch"));
            assert_eq!(truncations.copied().unwrap_or(0), of_broker);
            assert_eq!(numbers.unclean_elections.get(), 1 - of_broker);
            assert_eq!(numbers.eligible_elections.get(), 1 - of_broker);
            assert_eq!(numbers.new_active_controllers.get(), 1 - of_broker);
        }
    }
}
