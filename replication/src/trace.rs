//! Typed trace events that record what changed, where, and which rule caused it.
//!
//! The real and simulated hosts emit the same events. Trace viewers, the JSON Lines export,
//! scenarios and the invariant checker all read this stream. The rules return events in their
//! effects, and the host passes them to its [`TraceSink`] after applying those effects.
//!
//! Variant and field names, including those of [`Why`], are part of the trace file format. The
//! display texts are not.

mod json_line;
mod request;
mod why;
mod wire;

use std::fmt;

use protocol::{
    BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, PartitionEpoch, TopicId, TopicPartition,
};
use serde::{Deserialize, Serialize};

use crate::time::Now;

pub use json_line::JsonLine;
pub use request::{FetchCompletion, FetchInfo, RequestInfo};
pub use why::Why;

/// Receives trace events. A partition lock may be held, so it must not block or call back.
pub trait TraceSink: Send + Sync {
    /// Records an event that occurred on `node` at `at`.
    fn emit(&self, at: Now, node: NodeId, event: Event);

    /// Whether events are consumed. If not, callers can skip building expensive ones.
    fn is_enabled(&self) -> bool {
        true
    }

    /// Whether the events that report a response ([`Event::is_request`]) are consumed. If not, a
    /// broker does not build them.
    fn traces_requests(&self) -> bool {
        self.is_enabled()
    }

    /// Records an event that reports the response to `request`.
    fn emit_request(&self, at: Now, node: NodeId, event: Event, _request: &RequestInfo) {
        self.emit(at, node, event);
    }

    /// Calls [`Self::emit_request`] if this sink consumes such events. For a sink that wraps it.
    fn forward_request(&self, at: Now, node: NodeId, event: Event, request: &RequestInfo) {
        if self.traces_requests() {
            self.emit_request(at, node, event, request);
        }
    }
}

/// A sink that drops everything.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoTrace;

impl TraceSink for NoTrace {
    fn emit(&self, _at: Now, _node: NodeId, _event: Event) {}

    fn is_enabled(&self) -> bool {
        false
    }
}

/// A list of node ids, displayed as `[1,2,3]`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Nodes(pub Vec<NodeId>);

impl<'a> FromIterator<&'a NodeId> for Nodes {
    fn from_iter<I: IntoIterator<Item = &'a NodeId>>(ids: I) -> Self {
        Nodes(ids.into_iter().copied().collect())
    }
}

impl fmt::Display for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[")?;
        for (i, id) in self.0.iter().enumerate() {
            write!(f, "{}{id}", if i == 0 { "" } else { "," })?;
        }
        f.write_str("]")
    }
}

/// Generates the enum, its accessors and its display text from one table. `naming field` displays
/// that field as a Kafka error name.
macro_rules! events {
    (
        partition { $($(#[$pdoc:meta])* $pname:ident { $($(#[$pfdoc:meta])* $pfield:ident: $pty:ty),* $(,)? } => $ptext:literal $(naming $pcode:ident)?,)* }
        cluster { $($(#[$cdoc:meta])* $cname:ident { $($(#[$cfdoc:meta])* $cfield:ident: $cty:ty),* $(,)? } => $ctext:literal,)* }
    ) => {
        /// A state change and its reason. Serialized as a JSON object whose `event` is the variant
        /// name.
        #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
        #[serde(tag = "event")]
        pub enum Event {
            $($(#[$pdoc])* $pname {
                /// The affected partition.
                #[serde(with = "wire")]
                partition: TopicPartition,
                $($(#[$pfdoc])* #[serde(with = "wire")] $pfield: $pty,)*
                /// The reason for the event.
                why: Why,
            },)*
            $($(#[$cdoc])* $cname {
                $($(#[$cfdoc])* #[serde(with = "wire")] $cfield: $cty,)*
                /// The reason for the event.
                why: Why,
            },)*
        }

        impl Event {
            /// The affected partition; `None` for node and cluster events.
            pub fn partition(&self) -> Option<&TopicPartition> {
                match self {
                    $(Event::$pname { partition, .. })|* => Some(partition),
                    _ => None,
                }
            }

            /// The reason for the event.
            pub fn why(&self) -> Why {
                match self {
                    $(Event::$pname { why, .. })|* => *why,
                    $(Event::$cname { why, .. })|* => *why,
                }
            }

            /// The variant's name.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Event::$pname { .. } => stringify!($pname),)*
                    $(Event::$cname { .. } => stringify!($cname),)*
                }
            }

            fn fmt_what(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    $(Event::$pname { $($pfield,)* .. } => {
                        $(let $pcode = ErrorCode::from_code(*$pcode);)?
                        write!(f, $ptext)
                    })*
                    $(Event::$cname { $($cfield,)* .. } => write!(f, $ctext),)*
                }
            }
        }
    };
}

events! {
    partition {
        /// A leader appended a batch from a producer or a coordinator.
        AppendedAsLeader {
            /// First offset written.
            base_offset: Offset,
            /// The log end offset after the append.
            log_end: Offset,
            /// The epoch it was written in.
            leader_epoch: LeaderEpoch,
        } => "leader appended [{base_offset}, {log_end}) at epoch {leader_epoch}",
        /// A follower appended fetched records.
        AppendedAsFollower {
            /// First offset written.
            base_offset: Offset,
            /// The log end offset after the append.
            log_end: Offset,
            /// The leader epoch it was fetched under.
            leader_epoch: LeaderEpoch,
        } => "follower appended [{base_offset}, {log_end}) at epoch {leader_epoch}",
        /// A produce request was rejected for this partition.
        ProduceRefused {
            /// Kafka's error code.
            error_code: i16,
        } => "produce rejected with {error_code}" naming error_code,
        /// A produce request completed.
        ProduceAnswered {
            /// First offset of its batch.
            base_offset: Offset,
            /// The request's `acks`: -1, 0 or 1.
            acks: i16,
            /// Kafka's error code; 0 for success.
            error_code: i16,
        } => "produce at offset {base_offset} with acks={acks} completed, error {error_code}" naming error_code,
        /// A fetch was served.
        FetchServed {
            /// The fetching replica; -1 for a consumer.
            reader: NodeId,
            /// The requested offset.
            fetch_offset: Offset,
            /// The exclusive end of the returned records; `fetch_offset` if there were none. It is
            /// an upper bound if a size limit ended the read.
            end_offset: Offset,
            /// The high watermark in the response.
            high_watermark: Offset,
        } => "returned [{fetch_offset}, {end_offset}) to reader {reader} with high watermark {high_watermark}",
        /// A fetch returned a diverging epoch.
        FetchDiverged {
            /// The fetching replica; -1 for a consumer.
            reader: NodeId,
            /// The requested offset.
            fetch_offset: Offset,
            /// The epoch of the reader's last record.
            last_fetched_epoch: LeaderEpoch,
            /// The diverging epoch in the response.
            epoch: LeaderEpoch,
            /// The end offset of that epoch.
            end_offset: Offset,
        } => "reader {reader} at offset {fetch_offset}, epoch {last_fetched_epoch} diverges: epoch {epoch} ends at {end_offset}",
        /// A request was rejected because of its epoch, its offset or this node's role.
        RequestRefused {
            /// The requesting replica; -1 for a client.
            requester: NodeId,
            /// Kafka's error code.
            error_code: i16,
        } => "request from {requester} rejected with {error_code}" naming error_code,
        /// The leader learned of a follower's progress.
        FollowerProgressed {
            /// The follower.
            replica: NodeId,
            /// Its previous log end offset.
            from: Offset,
            /// Its new log end offset.
            to: Offset,
        } => "follower {replica} log end {from} -> {to}",
        /// The high watermark moved.
        HighWatermarkMoved {
            /// The previous value.
            from: Offset,
            /// The new value.
            to: Offset,
        } => "high watermark {from} -> {to}",
        /// The log start offset moved.
        LogStartMoved {
            /// The previous value.
            from: Offset,
            /// The new value.
            to: Offset,
        } => "log start {from} -> {to}",
        /// The leader proposed an ISR change.
        IsrProposed {
            /// The partition epoch it is based on.
            partition_epoch: PartitionEpoch,
            /// The confirmed ISR.
            from: Nodes,
            /// The proposed ISR.
            to: Nodes,
        } => "ISR proposed {from} -> {to} at partition epoch {partition_epoch}",
        /// An ISR change was confirmed.
        IsrChanged {
            /// The resulting partition epoch.
            partition_epoch: PartitionEpoch,
            /// The previous value.
            from: Nodes,
            /// The new value.
            to: Nodes,
        } => "ISR {from} -> {to} at partition epoch {partition_epoch}",
        /// An ISR proposal failed.
        IsrRejected {
            /// Kafka's error code.
            error_code: i16,
            /// The proposed ISR.
            proposed: Nodes,
            /// The resulting maximal ISR.
            maximal: Nodes,
        } => "ISR proposal {proposed} failed with {error_code}, maximal ISR {maximal}" naming error_code,
        /// This node became the leader.
        BecameLeader {
            /// The epoch.
            leader_epoch: LeaderEpoch,
            /// The epoch start offset, which is the log end offset at election.
            epoch_start: Offset,
            /// The ISR.
            isr: Nodes,
        } => "leads at epoch {leader_epoch} from offset {epoch_start}, ISR {isr}",
        /// This node became a follower.
        BecameFollower {
            /// The leader; -1 for none.
            leader: NodeId,
            /// The leader's epoch.
            leader_epoch: LeaderEpoch,
        } => "follows {leader} at epoch {leader_epoch}",
        /// The replica went offline because its log directory failed.
        ReplicaOffline {
            /// Its last known leader epoch.
            leader_epoch: LeaderEpoch,
        } => "replica offline at epoch {leader_epoch}",
        /// The log was truncated.
        Truncated {
            /// The previous log end offset.
            from: Offset,
            /// The new log end offset.
            to: Offset,
            /// Whether this truncation reached the divergence point.
            complete: bool,
        } => "log truncated {from} -> {to}, complete {complete}",
        /// The log was fully truncated and restarts at a new offset.
        TruncatedFully {
            /// The previous log end offset.
            from: Offset,
            /// The log's new start and end.
            to: Offset,
        } => "log fully truncated from {from}, restarts at {to}",
        /// A fetch response was discarded because the fetcher's state had changed.
        FetchAnswerDropped {
            /// The offset in the request.
            request_offset: Offset,
            /// The fetcher's current offset.
            fetch_offset: Offset,
        } => "discarded a stale response for offset {request_offset}, fetching at {fetch_offset}",
        /// The fetcher stopped until new metadata arrives.
        FetchStopped {
            /// Kafka's error code.
            error_code: i16,
        } => "fetching stopped after {error_code}" naming error_code,
        /// The fetcher is backing off from one partition.
        FetchDelayed {
            /// Kafka's error code; 0 for a local cause, such as throttling or a failed append.
            error_code: i16,
            /// The backoff in milliseconds.
            pause_ms: i64,
        } => "fetch delayed by {pause_ms} ms, error {error_code}" naming error_code,
        /// The log was opened and recovered.
        LogRecovered {
            /// The log start offset.
            log_start: Offset,
            /// The log end offset.
            log_end: Offset,
            /// The initial high watermark.
            high_watermark: Offset,
        } => "log recovered [{log_start}, {log_end}) with high watermark {high_watermark}",
        /// The controller chose a leader, or found none.
        LeaderElected {
            /// The previous leader; -1 for none.
            from: NodeId,
            /// The new leader; -1 for none.
            to: NodeId,
            /// The leader epoch.
            leader_epoch: LeaderEpoch,
            /// The partition epoch.
            partition_epoch: PartitionEpoch,
            /// The ISR after the election.
            isr: Nodes,
            /// Whether the leader is clean, that is from the ISR.
            clean: bool,
        } => "leader {from} -> {to} at epoch {leader_epoch}, partition epoch {partition_epoch}, ISR {isr}, clean {clean}",
        /// The controller accepted or rejected an ISR change.
        AlterPartitionAnswered {
            /// The broker that sent the request.
            sender: NodeId,
            /// The proposed ISR.
            proposed: Nodes,
            /// Kafka's error code; 0 for success.
            error_code: i16,
            /// The resulting partition epoch.
            partition_epoch: PartitionEpoch,
        } => "AlterPartition {proposed} from {sender} completed, error {error_code}, partition epoch {partition_epoch}" naming error_code,
        /// The controller changed the replica set.
        ReplicasChanged {
            /// The previous value.
            from: Nodes,
            /// The new value.
            to: Nodes,
            /// The resulting partition epoch.
            partition_epoch: PartitionEpoch,
        } => "replicas {from} -> {to} at partition epoch {partition_epoch}",
    }
    cluster {
        /// A node started.
        NodeStarted {
            /// The node.
            started: NodeId,
        } => "node {started} started",
        /// A node shut down.
        NodeStopped {
            /// The node.
            stopped: NodeId,
        } => "node {stopped} stopped",
        /// A node crashed.
        NodeCrashed {
            /// The node.
            crashed: NodeId,
            /// Whether its unsynced writes were lost.
            loses_unsynced: bool,
        } => "node {crashed} crashed, loses unsynced writes: {loses_unsynced}",
        /// A network link between two nodes went down or was restored.
        LinkChanged {
            /// The sending node.
            from: NodeId,
            /// The receiving node.
            to: NodeId,
            /// Whether the link is up.
            up: bool,
        } => "link {from} -> {to} up: {up}",
        /// A controller became the leader of the metadata quorum.
        ControllerElected {
            /// The controller.
            controller: NodeId,
            /// Its term.
            term: i64,
        } => "controller {controller} elected in term {term}",
        /// The voter set of the metadata quorum changed.
        VotersChanged {
            /// The previous voters; empty for the first voter set in the log.
            from: Nodes,
            /// The new value.
            to: Nodes,
            /// Observers that replicate the log but cannot vote yet.
            catching_up: Nodes,
        } => "voters {from} -> {to}, catching up {catching_up}",
        /// A broker registered.
        BrokerRegistered {
            /// The broker.
            broker: NodeId,
            /// The assigned broker epoch.
            broker_epoch: BrokerEpoch,
        } => "broker {broker} registered with epoch {broker_epoch}",
        /// A log directory of a broker failed.
        DirectoryLost {
            /// The broker.
            broker: NodeId,
            /// The broker epoch.
            broker_epoch: BrokerEpoch,
            /// The number of directories still online.
            directories: i32,
        } => "broker {broker} lost a log directory at epoch {broker_epoch}, {directories} left",
        /// A fetcher is backing off from all its partitions.
        FetcherBackedOff {
            /// The leader it fetches from.
            leader: NodeId,
            /// The backoff in milliseconds.
            pause_ms: i64,
        } => "fetcher for leader {leader} backs off for {pause_ms} ms",
        /// A broker was fenced.
        BrokerFenced {
            /// The broker.
            broker: NodeId,
            /// The broker epoch.
            broker_epoch: BrokerEpoch,
        } => "broker {broker} fenced at epoch {broker_epoch}",
        /// A broker was unfenced.
        BrokerUnfenced {
            /// The broker.
            broker: NodeId,
            /// The broker epoch.
            broker_epoch: BrokerEpoch,
        } => "broker {broker} unfenced at epoch {broker_epoch}",
        /// A broker requested controlled shutdown.
        BrokerShuttingDown {
            /// The broker.
            broker: NodeId,
            /// The broker epoch.
            broker_epoch: BrokerEpoch,
        } => "broker {broker} began controlled shutdown at epoch {broker_epoch}",
        /// A topic was created.
        TopicCreated {
            /// The topic name.
            topic: String,
            /// The topic id.
            topic_id: TopicId,
            /// The partition count.
            partitions: i32,
        } => "topic {topic} created with id {topic_id}, {partitions} partitions",
        /// A topic was deleted.
        TopicDeleted {
            /// The topic name.
            topic: String,
            /// The topic id.
            topic_id: TopicId,
        } => "topic {topic} with id {topic_id} deleted",
        /// A configuration value changed.
        ConfigChanged {
            /// The resource, as `topic:name`, `broker:id` or `broker:default`.
            resource: String,
            /// The key.
            key: String,
            /// The value; empty when removed.
            value: String,
        } => "{resource} {key} = {value}",
    }
}

impl fmt::Display for Event {
    /// One line: the partition, what happened, and the rule.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(partition) = self.partition() {
            write!(f, "{partition}: ")?;
        }
        if self.is_compaction_discard() {
            // The format has no reason for this, so the event carries that of T11.
            return write!(
                f,
                "replaced the log with a new copy after compaction (T13) or damage (D03)"
            );
        }
        self.fmt_what(f)?;
        write!(f, "; {}", self.why())
    }
}

/// Formats an event as a transcript line: seconds since host start, node id and event.
pub fn line(at: Now, node: NodeId, event: &Event) -> String {
    let since_start = at.monotonic.0;
    format!("{:>5}.{:03} n{node} {event}", since_start.as_secs(), since_start.subsec_millis())
}
