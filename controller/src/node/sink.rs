//! A controller's outputs to its host: Raft messages, replies and committed metadata.

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::ResponseBody;
use protocol::types::{LeaderEpoch, NodeId, Offset};
use replication::trace::Event;

use crate::image::ClusterImage;
use crate::quorum::{LogEntry, QuorumRole};
use crate::records::MetadataRecord;
use crate::voters::VoterSet;

/// Correlates a reply with its request. Chosen by the host and opaque to the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplyToken(pub u64);

/// The outcome of a request. Responses are by far the most common case, so they are not boxed.
#[allow(clippy::large_enum_variant)]
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum CallOutcome {
    /// The response. All state it depends on is committed.
    Response(ResponseBody),
    /// The request was not handled here, or its commit is unconfirmed. Retry on `leader`.
    NotController {
        /// The current leader, if known.
        leader: Option<NodeId>,
        /// The node's current quorum epoch.
        epoch: i32,
    },
    /// The whole request was rejected and had no effect.
    Failed(ErrorCode),
}

/// Receives the effects of [`super::ControllerNode::drain_into`].
pub trait EffectSink {
    /// Sends a Raft message. Delivery may fail, but should preserve order per peer.
    fn send(&mut self, to: NodeId, message: Bytes);

    /// Called when quorum membership or endpoints change, before any message to a new member.
    fn voters(&mut self, _voters: &VoterSet) {}

    /// Delivers the reply to a request, exactly once.
    fn respond(&mut self, token: ReplyToken, reply: CallOutcome);

    /// Called once per batch, in offset order, after it is committed and applied locally.
    fn committed(&mut self, offset: Offset, epoch: LeaderEpoch, records: &[MetadataRecord]);

    /// Reports trace events for the batch at `offset`, or for this controller itself if `None`. All
    /// controllers derive the same events. `leads` is true on the quorum leader, so that a
    /// multi-process cluster can emit each event once (rarely twice, during a leader change).
    fn events(&mut self, _offset: Option<Offset>, _leads: bool, _events: Vec<Event>) {}

    /// Whether to compute events for [`EffectSink::events`].
    fn wants_events(&self) -> bool {
        false
    }

    /// Called when a snapshot from the leader replaces the committed image.
    fn replaced(&mut self, image: &ClusterImage);
}

/// A controller's role and commit position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// This controller's node id.
    pub node_id: NodeId,
    /// Its role in the quorum.
    pub role: QuorumRole,
    /// The quorum leader, if known.
    pub leader: Option<NodeId>,
    /// The node's current quorum epoch.
    pub epoch: i32,
    /// Last offset committed and applied locally, or -1.
    pub high_watermark: Offset,
    /// Whether this is the active controller.
    pub is_active: bool,
    /// Whether this node is a voter. A non-voter may receive no updates, so readers should use
    /// another controller.
    pub is_voter: bool,
}

/// The result of reading committed metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetadataRead {
    /// An encoded `MetadataSnapshot` of the state up to and including `offset`.
    Snapshot {
        /// The last offset contained.
        offset: Offset,
        /// That offset's epoch.
        epoch: LeaderEpoch,
        /// The encoded snapshot.
        data: Bytes,
    },
    /// Encoded `MetadataBatch` entries. Empty if the reader is caught up.
    Batches(Vec<LogEntry>),
}
