//! Logs elections, fencing, ISR changes and truncations with their reasons, from the trace events.
//!
//! A sink may be called under a partition lock, so events are collected and written by a task
//! shortly afterwards. That also lets one line summarize the same change to many partitions.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use controller::tasks::TaskGroup;
use parking_lot::Mutex;
use protocol::{ErrorCode, LeaderEpoch, NodeId};
use replication::time::Now;
use replication::trace::{Event, Nodes, RequestInfo, TraceSink, Why};
use tracing::Level;

use super::TraceRole;

/// The logger name of the event log, for `RUST_LOG`.
pub const EVENT_LOGGER: &str = crate::core::journal::EVENT_LOGGER;
/// How long events are collected before they are written.
const WINDOW: Duration = Duration::from_millis(100);
/// More similar events than this are summarized, naming this many of them.
const MAX_LISTED: usize = 3;

/// The events of one node that have not been written yet.
pub(crate) struct EventLog {
    node: NodeId,
    tasks: TaskGroup,
    /// Whether this node's controller has been active. Until then it only replays old metadata.
    has_been_active: AtomicBool,
    pending: Mutex<Pending>,
}

impl EventLog {
    pub(crate) fn new(node: NodeId) -> Arc<Self> {
        let (tasks, has_been_active) = (TaskGroup::current(), AtomicBool::new(false));
        Arc::new(Self { node, tasks, has_been_active, pending: Mutex::default() })
    }

    /// Returns a sink that logs the events of `role` and forwards every event to `next`.
    pub(crate) fn sink(
        self: &Arc<Self>,
        role: TraceRole,
        next: Arc<dyn TraceSink>,
    ) -> Arc<dyn TraceSink> {
        Arc::new(LoggedTrace { log: self.clone(), role, next })
    }

    /// Writes the collected events.
    pub(crate) fn flush(&self) {
        let pending = std::mem::take(&mut *self.pending.lock());
        for (may_lose_data, line) in pending.lines() {
            if may_lose_data {
                tracing::warn!(target: EVENT_LOGGER, node = %self.node, "{line}");
            } else {
                tracing::info!(target: EVENT_LOGGER, node = %self.node, "{line}");
            }
        }
    }

    fn record(self: &Arc<Self>, role: TraceRole, event: &Event) {
        if matches!(event, Event::ControllerElected { .. }) {
            self.has_been_active.store(true, Ordering::Relaxed);
        }
        let change = match role {
            TraceRole::Broker => broker_change(event),
            TraceRole::Controller if !self.has_been_active.load(Ordering::Relaxed) => None,
            TraceRole::Controller => controller_change(event),
        };
        let Some(change) = change else { return };
        let is_enabled = match may_lose_data(event) {
            true => tracing::enabled!(target: EVENT_LOGGER, Level::WARN),
            false => tracing::enabled!(target: EVENT_LOGGER, Level::INFO),
        };
        if !is_enabled {
            return;
        }
        let is_first = self.pending.lock().add(change, event);
        if is_first {
            let log = self.clone();
            self.tasks.spawn("the event log", async move {
                tokio::time::sleep(WINDOW).await;
                log.flush();
            });
        }
    }
}

struct LoggedTrace {
    log: Arc<EventLog>,
    role: TraceRole,
    next: Arc<dyn TraceSink>,
}

impl TraceSink for LoggedTrace {
    fn emit(&self, at: Now, node: NodeId, event: Event) {
        self.log.record(self.role, &event);
        self.next.emit(at, node, event);
    }

    fn traces_requests(&self) -> bool {
        self.next.traces_requests()
    }

    fn emit_request(&self, at: Now, node: NodeId, event: Event, request: &RequestInfo) {
        self.next.emit_request(at, node, event, request);
    }
}

/// Describes a broker's event without the offsets and epochs that differ between partitions.
/// Returns `None` if it is not logged. The controller logs the outcome of ISR proposals, but only
/// the leader knows their reason. The first leader of a partition is covered by the topic's creation.
fn broker_change(event: &Event) -> Option<String> {
    Some(match event {
        Event::BecameLeader { leader_epoch: LeaderEpoch(1..), .. } => "now the leader".to_owned(),
        Event::IsrProposed { from, to, .. } => format!("proposed: {}", isr_change(from, to)),
        Event::IsrRejected { proposed, error_code, .. } => {
            format!("ISR proposal {proposed} failed with {}", ErrorCode::from_code(*error_code))
        }
        Event::Truncated { from, to, .. } if from > to => "log truncated".to_owned(),
        _ if event.is_compaction_discard() => {
            "replaced the log with a new copy after compaction (T13) or damage (D03)".to_owned()
        }
        Event::TruncatedFully { .. } => "log fully truncated".to_owned(),
        Event::ReplicaOffline { .. } => "replica offline".to_owned(),
        Event::FetchStopped { error_code, .. }
            if *error_code == ErrorCode::FencedLeaderEpoch.code() =>
        {
            "fetching paused until the new leader is known".to_owned()
        }
        _ => return None,
    })
}

/// Like [`broker_change`], for the active controller.
fn controller_change(event: &Event) -> Option<String> {
    Some(match event {
        Event::LeaderElected { from: NodeId::NONE, leader_epoch: LeaderEpoch(0), .. } => {
            return None;
        }
        Event::LeaderElected { from, to, .. } => format!("leader {from} -> {to}"),
        Event::IsrChanged { from, to, .. } => isr_change(from, to),
        Event::ReplicasChanged { .. } => "replicas changed".to_owned(),
        Event::TopicCreated { .. } => "created".to_owned(),
        Event::TopicDeleted { .. } => "deleted".to_owned(),
        // These are few, so each gets its own line.
        Event::ControllerElected { .. }
        | Event::VotersChanged { .. }
        | Event::BrokerRegistered { .. }
        | Event::BrokerFenced { .. }
        | Event::BrokerUnfenced { .. }
        | Event::BrokerShuttingDown { .. }
        | Event::DirectoryLost { .. } => event.to_string(),
        _ => return None,
    })
}

/// Names only the members that differ, since the others vary with each partition's replicas.
fn isr_change(from: &Nodes, to: &Nodes) -> String {
    let only_in = |one: &Nodes, other: &Nodes| -> Nodes {
        let mut ids: Vec<NodeId> =
            one.0.iter().copied().filter(|id| !other.0.contains(id)).collect();
        ids.sort_unstable();
        Nodes(ids)
    };
    match (only_in(from, to), only_in(to, from)) {
        (removed, added) if added.0.is_empty() => format!("ISR shrinks by {removed}"),
        (removed, added) if removed.0.is_empty() => format!("ISR expands by {added}"),
        (removed, added) => format!("ISR replaces {removed} with {added}"),
    }
}

fn may_lose_data(event: &Event) -> bool {
    matches!(event, Event::LeaderElected { clean: false, to, .. } if *to != NodeId::NONE)
        || matches!(event, Event::ReplicaOffline { .. })
}

/// Events grouped by change and reason, in order of first occurrence.
#[derive(Default)]
struct Pending {
    groups: Vec<Group>,
    positions: BTreeMap<(String, Why), usize>,
}

struct Group {
    change: String,
    count: usize,
    /// The first events: at least one, and at most [`MAX_LISTED`].
    listed: Vec<Event>,
}

impl Pending {
    /// Adds an event and returns whether it is the first.
    fn add(&mut self, change: String, event: &Event) -> bool {
        let is_first = self.groups.is_empty();
        let position = self.positions.entry((change, event.why())).or_insert_with_key(|key| {
            self.groups.push(Group { change: key.0.clone(), count: 0, listed: Vec::new() });
            self.groups.len() - 1
        });
        let group = &mut self.groups[*position];
        group.count += 1;
        if group.listed.len() < MAX_LISTED {
            group.listed.push(event.clone());
        }
        is_first
    }

    /// The lines to write, each with whether it reports a possible loss of data.
    fn lines(&self) -> Vec<(bool, String)> {
        let mut lines = Vec::new();
        for group in &self.groups {
            if group.count > MAX_LISTED {
                lines.push((may_lose_data(&group.listed[0]), group.to_string()));
            } else {
                lines.extend(group.listed.iter().map(|one| (may_lose_data(one), one.to_string())));
            }
        }
        lines
    }
}

impl fmt::Display for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = &self.listed[0];
        let noun = if first.partition().is_some() { "partitions" } else { "topics" };
        write!(f, "{} {noun} (", self.count)?;
        for event in &self.listed {
            match (event, event.partition()) {
                (Event::TopicCreated { topic, .. } | Event::TopicDeleted { topic, .. }, _) => {
                    write!(f, "{topic}, ")?;
                }
                (_, Some(partition)) => write!(f, "{partition}, ")?,
                (_, None) => {}
            }
        }
        write!(f, "...): {}", self.change)?;
        if first.is_compaction_discard() { Ok(()) } else { write!(f, "; {}", first.why()) }
    }
}

#[cfg(test)]
mod tests {
    use protocol::{Offset, PartitionEpoch, TopicPartition};

    use super::*;

    fn election(index: i32, to: i32, why: Why) -> Event {
        Event::LeaderElected {
            partition: TopicPartition::new("orders", index),
            from: NodeId(1),
            to: NodeId(to),
            leader_epoch: LeaderEpoch(1 + index),
            partition_epoch: PartitionEpoch(1),
            isr: Nodes(vec![NodeId(to)]),
            clean: why != Why::UncleanElection,
            why,
        }
    }

    #[test]
    fn many_similar_changes_are_summarized_and_the_exceptions_are_not() {
        let mut events: Vec<Event> =
            (0..1000).map(|index| election(index, 2, Why::HeartbeatTimeout)).collect();
        let unclean = election(1000, 2, Why::UncleanElection);
        let other_leader = election(1001, 3, Why::HeartbeatTimeout);
        events.splice(500..500, [unclean.clone(), other_leader.clone()]);
        let mut pending = Pending::default();
        for (index, event) in events.iter().enumerate() {
            assert_eq!(pending.add(controller_change(event).unwrap(), event), index == 0);
        }
        let summary = "1000 partitions (orders-0, orders-1, orders-2, ...): leader 1 -> 2; no \
                       heartbeat within the session timeout (C01, KIP-631)";
        assert_eq!(
            pending.lines(),
            [
                (false, summary.to_owned()),
                (true, unclean.to_string()),
                (false, other_leader.to_string())
            ]
        );
    }

    #[test]
    fn a_leader_change_is_one_info_line_and_a_failed_directory_one_warning() {
        let mut pending = Pending::default();
        for partition in (0..1000).map(|index| TopicPartition::new("orders", index)) {
            let error_code = ErrorCode::FencedLeaderEpoch.code();
            let fenced = Event::FetchStopped {
                partition: partition.clone(),
                error_code,
                why: Why::EpochMismatch,
            };
            let offline = Event::ReplicaOffline {
                partition,
                leader_epoch: LeaderEpoch(0),
                why: Why::LogDirectoryFailed,
            };
            for event in [fenced, offline] {
                pending.add(broker_change(&event).unwrap(), &event);
            }
        }
        let [(false, fenced), (true, offline)] = &pending.lines()[..] else {
            panic!("{:?}", pending.lines())
        };
        assert!(fenced.starts_with("1000 partitions") && fenced.contains("fetching paused"));
        assert!(offline.starts_with("1000 partitions") && offline.contains("replica offline"));
    }

    #[test]
    fn isr_changes_are_grouped_by_the_members_that_differ() {
        let change = |from: &[i32], to: &[i32]| {
            let [from, to] = [from, to].map(|ids| Nodes(ids.iter().copied().map(NodeId).collect()));
            isr_change(&from, &to)
        };
        assert_eq!(change(&[3, 1, 2], &[3, 1]), "ISR shrinks by [2]");
        assert_eq!(change(&[2, 4], &[4]), "ISR shrinks by [2]");
        assert_eq!(change(&[1], &[3, 1, 2]), "ISR expands by [2,3]");
        assert_eq!(change(&[1, 2], &[1, 3]), "ISR replaces [2] with [3]");
    }

    #[test]
    fn only_truncations_that_remove_records_are_logged() {
        let truncated = |to| Event::Truncated {
            partition: TopicPartition::new("orders", 0),
            from: Offset(5),
            to: Offset(to),
            complete: true,
            why: Why::CommonEpochEnd,
        };
        assert_eq!(broker_change(&truncated(3)).as_deref(), Some("log truncated"));
        assert_eq!(broker_change(&truncated(5)), None);
    }
}
