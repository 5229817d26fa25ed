//! One controller: a quorum member and, while it is the leader, the active [`ControllerState`].
//!
//! This module decides when a response may be sent. A write is acknowledged once its records commit
//! in the epoch in which they were proposed. A read waits until all state it observed is committed,
//! and needs the leader lease (Q03), so it never exposes state that a later leader could discard.
//! Otherwise the reply is `NOT_CONTROLLER` with the leader's id, and the caller retries there to
//! learn the outcome (Q07).
//!
//! A new leader becomes active after applying a committed entry of its own epoch (Q01), so it
//! starts from the complete committed image. The node is synchronous and deterministic; the
//! simulator drives it directly.

mod describe;
pub(crate) mod receipts;
mod sink;
mod snapshots;
pub(crate) mod timeouts;
mod unregister;
mod voter_changes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use protocol::messages::{RequestBody, ResponseBody};
use protocol::types::{LeaderEpoch, NodeId, Offset};
use protocol::{ApiKey, ErrorCode};
use replication::time::{Instant, Now};
use replication::trace::{Event, Why};
use security::scram::{ScramCredential, ScramMechanism};

use crate::image::{ApplyError, ClusterImage, ImageDelta};
use crate::quorum::{
    Committed, LogEntry, QuorumConfig, QuorumError, QuorumNode, QuorumRole, QuorumStorage,
};
use crate::records::{
    MetadataRecord, RecordDecodeError, UserScramCredential, decode_batch, encode_batch,
};
use crate::state::{ControllerConfig, ControllerState, RequestContext, is_served};
use crate::voters::VoterEndpoint;
use crate::{error_responses, events};
use receipts::{Attempt, Receipt, Receipts};
use voter_changes::Joining;

pub use sink::{CallOutcome, EffectSink, MetadataRead, NodeStatus, ReplyToken};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::node::*;

/// Limit on responses awaiting commit. Bounds memory on a leader that cannot commit.
const MAX_PENDING: usize = 10_000;

/// Static configuration of a controller.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Raft settings.
    pub quorum: QuorumConfig,
    /// Settings of the active controller.
    pub state: ControllerConfig,
    /// Bytes of records between snapshots (`metadata.log.max.record.bytes.between.snapshots`).
    pub snapshot_bytes: u64,
    /// Maximum number of batches between snapshots.
    pub snapshot_batches: u64,
    /// Batches retained before a snapshot, so that a lagging voter can catch up from the log.
    pub kept_batches: u64,
    /// Endpoints of the initial voters, for DescribeQuorum and the first voters record.
    pub endpoints: Vec<ControllerEndpoint>,
}

/// The endpoint of one controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerEndpoint {
    /// The controller's node id.
    pub node_id: NodeId,
    /// Its listener.
    pub endpoint: VoterEndpoint,
}

impl NodeConfig {
    /// Uses Kafka's default of 20 MiB between snapshots, and Highwater's own batch limits.
    pub fn new(quorum: QuorumConfig, state: ControllerConfig) -> Self {
        Self {
            quorum,
            state,
            snapshot_bytes: 20 * 1024 * 1024,
            snapshot_batches: 20_000,
            kept_batches: 1_000,
            endpoints: Vec::new(),
        }
    }
}

/// A fatal controller error.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The quorum member failed.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// A committed batch or snapshot cannot be decoded.
    #[error("invalid committed metadata at offset {offset}: {source}")]
    Decode {
        /// Offset of the batch or snapshot.
        offset: u64,
        /// The underlying error.
        source: RecordDecodeError,
    },
    /// A committed batch is inconsistent with the preceding image.
    #[error("invalid committed metadata at offset {offset}: {source}")]
    Apply {
        /// Offset of the batch or snapshot.
        offset: u64,
        /// The underlying error.
        source: ApplyError,
    },
}

/// A response withheld until `index` commits in `epoch`.
#[derive(Debug)]
struct PendingResponse {
    index: u64,
    epoch: i32,
    has_records: bool,
    token: ReplyToken,
    response: ResponseBody,
    /// Emitted if the response is sent.
    events: Vec<Event>,
}

#[derive(Clone, Copy, Debug)]
struct Observer {
    next_offset: u64,
    last_fetch_ms: i64,
    last_caught_up_ms: i64,
    at: Instant,
}

/// The controller state machine. Call [`ControllerNode::drain_into`] after each input, or small
/// batch of inputs, to perform the resulting I/O.
pub struct ControllerNode<S: QuorumStorage> {
    quorum: QuorumNode<S>,
    config: NodeConfig,
    committed: ClusterImage,
    receipts: Receipts,
    /// The working state and its epoch, while this controller is active.
    active: Option<(ControllerState, i32)>,
    /// Last offset included in the working state.
    working_index: u64,
    pending: VecDeque<PendingResponse>,
    replies: Vec<(ReplyToken, CallOutcome)>,
    /// The events of released responses. `None` if the host wants no events.
    events: Option<Vec<Event>>,
    observers: BTreeMap<NodeId, Observer>,
    /// The voter addition in progress on this leader.
    joining: Option<Joining>,
    /// Bytes and batches applied since the last snapshot.
    since_snapshot: (u64, u64),
    /// Extra records for the first batch of a new cluster.
    bootstrap: Vec<MetadataRecord>,
}

impl<S: QuorumStorage> ControllerNode<S> {
    /// Restores a controller from `storage`.
    ///
    /// # Errors
    /// If the storage or its snapshot is unusable.
    pub fn new(config: NodeConfig, storage: S, now: Now) -> Result<Self, NodeError> {
        let snapshot = storage.snapshot()?;
        let mut quorum = QuorumNode::new(config.quorum.clone(), storage, now)?;
        quorum.infer_commit_from_proposals()?;
        let (committed, receipts) =
            snapshot.as_ref().map(snapshots::restore).transpose()?.unwrap_or_default();
        Ok(Self {
            quorum,
            config,
            committed,
            receipts,
            active: None,
            working_index: 0,
            pending: VecDeque::new(),
            replies: Vec::new(),
            events: None,
            observers: BTreeMap::new(),
            joining: None,
            since_snapshot: (0, 0),
            bootstrap: Vec::new(),
        })
    }

    /// Sets the credentials to create if this controller initializes a new cluster.
    pub fn set_bootstrap_credentials(
        &mut self,
        all: Vec<(String, ScramMechanism, ScramCredential)>,
    ) {
        for (user, mechanism, credential) in all {
            self.bootstrap
                .push(UserScramCredential::new(&user, mechanism, Some(&credential)).into());
        }
    }

    /// Runs timers: elections, Raft heartbeats and periodic controller work such as fencing brokers
    /// whose session expired (C01). Call at [`ControllerNode::next_wakeup`].
    pub fn on_tick(&mut self, now: Now) {
        self.quorum.tick(now);
        if self.is_active()
            && self.quorum.can_propose()
            && let Some((state, _)) = &mut self.active
        {
            let records = state.on_tick(now);
            // A failed proposal deactivates the controller, and there is no caller to notify.
            let _ = self.propose(&records, now);
        }
        self.advance_voter_change(now);
        self.quorum.maybe_leave(now);
    }

    /// When [`ControllerNode::on_tick`] is due next.
    pub fn next_wakeup(&self) -> Instant {
        self.quorum.next_wakeup()
    }

    /// Handles a Raft message from a peer. Invalid messages are logged and dropped.
    ///
    /// # Errors
    /// Only fatal errors are returned.
    pub fn on_raft_message(&mut self, message: Bytes, now: Now) -> Result<(), NodeError> {
        match self.quorum.step(message, now) {
            Err(error) if error.is_recoverable() => {
                tracing::warn!(%error, "dropped an invalid Raft message");
                Ok(())
            }
            other => Ok(other?),
        }
    }

    /// Handles a request. A later [`ControllerNode::drain_into`] emits the reply with `token`.
    pub fn on_request(
        &mut self,
        context: &RequestContext,
        api_version: i16,
        body: &RequestBody,
        token: ReplyToken,
        now: Now,
    ) {
        self.handle(Attempt { id: None, api_version, token }, context, body, now);
    }

    fn handle(&mut self, attempt: Attempt, context: &RequestContext, body: &RequestBody, now: Now) {
        let Attempt { api_version, token, .. } = attempt;
        if !self.is_active() || !self.quorum.can_propose() || !self.quorum.has_lease(now) {
            self.replies.push((token, self.not_controller()));
            return;
        }
        if self.pending.len() >= MAX_PENDING {
            self.replies.push((token, CallOutcome::Failed(ErrorCode::RequestTimedOut)));
            return;
        }
        // This precedes authorization, because the first attempt may have revoked its own permission.
        if let Some(response) = self.earlier_response(attempt, body) {
            self.park(token, response, false);
            return;
        }
        if self.state().is_some_and(|state| !state.admits(context, body.api_key(), now)) {
            let denied = ErrorCode::ClusterAuthorizationFailed;
            self.park(token, error_responses::response(body, api_version, denied), false);
            return;
        }
        if let RequestBody::DescribeQuorum(request) = body {
            let response = self.describe_quorum(request, api_version, now);
            self.park(token, response.into(), false);
            return;
        }
        if matches!(body.api_key(), ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter) {
            self.on_voter_change(body, attempt, now);
            return;
        }
        if let RequestBody::UnregisterController(request) = body {
            self.on_unregister_controller(NodeId(request.controller_id), attempt, now);
            return;
        }
        if !is_served(body.api_key()) {
            let rejection = CallOutcome::Failed(ErrorCode::UnsupportedVersion);
            self.replies.push((token, rejection));
            return;
        }
        let Some((state, _)) = &mut self.active else { return };
        let decision = state.on_request(context, api_version, body, now);
        let events = match self.events {
            Some(_) => events::of_response(state.image(), body, &decision.response),
            None => Vec::new(),
        };
        match self.propose_with(attempt.receipt(&decision.response), &decision.records, now) {
            Ok(()) => {
                self.park(token, decision.response, !decision.records.is_empty());
                self.pending.back_mut().expect("the response is pending").events = events;
            }
            Err(error) => self.replies.push((token, CallOutcome::Failed(error))),
        }
    }

    /// Proposes records already applied to the working state. On failure that state no longer
    /// matches the log and is discarded.
    fn propose(&mut self, records: &[MetadataRecord], now: Now) -> Result<(), ErrorCode> {
        self.propose_with(None, records, now)
    }

    fn propose_with(
        &mut self,
        receipt: Option<Receipt>,
        records: &[MetadataRecord],
        now: Now,
    ) -> Result<(), ErrorCode> {
        if records.is_empty() {
            return Ok(());
        }
        match self.quorum.propose(self.receipts.attach(receipt, encode_batch(records)), now) {
            Ok(index) => {
                let decided = self.active.as_ref().map(|(state, _)| state.image().offset());
                let decided = decided.map(Offset::get);
                assert_eq!(
                    decided,
                    Some(index as i64),
                    "working image offset must match the log index"
                );
                self.working_index = index;
                Ok(())
            }
            Err(error) => {
                tracing::error!(%error, "metadata proposal failed; discarding uncommitted state");
                self.active = None;
                Err(ErrorCode::UnknownServerError)
            }
        }
    }

    fn park(&mut self, token: ReplyToken, response: ResponseBody, has_records: bool) {
        let epoch = self.quorum.status().epoch;
        let (index, events) = (self.working_index, Vec::new());
        let pending = PendingResponse { index, epoch, has_records, token, response, events };
        self.pending.push_back(pending);
    }

    /// Performs all outstanding work, in the order described in [`crate::quorum`]. Raft messages
    /// reach `sink` around the disk writes; everything else reaches it afterwards.
    ///
    /// # Errors
    /// Fatal: the storage or image may be inconsistent, so the controller must stop.
    pub fn drain_into(&mut self, now: Now, sink: &mut dyn EffectSink) -> Result<(), NodeError> {
        loop {
            let update = self.quorum.drain(now, &mut |to, message| sink.send(to, message))?;
            for committed in update.committed {
                match committed {
                    Committed::Entry(entry) => self.apply_entry(&entry, now, sink)?,
                    Committed::Snapshot(snapshot) => self.apply_snapshot(&snapshot, sink)?,
                }
            }
            self.handle_role_change();
            self.maybe_snapshot()?;
            if update.has_new_voters {
                sink.voters(self.quorum.voter_set());
                if !self.committed.voters().is_empty() {
                    // Force a snapshot. A joining controller rejects one without voters, which is
                    // what a static quorum writes.
                    self.since_snapshot.0 = self.config.snapshot_bytes;
                    self.maybe_snapshot()?;
                }
                self.advance_voter_change(now);
                continue;
            }
            // Activation may propose records, which need another pass.
            if !self.maybe_activate(now) {
                break;
            }
            let controller = self.config.quorum.node_id;
            let term = i64::from(self.quorum.status().epoch);
            let why = Why::QuorumElection;
            sink.events(None, true, vec![Event::ControllerElected { controller, term, why }]);
        }
        self.release(self.quorum.status().committed, now);
        let events = std::mem::replace(&mut self.events, sink.wants_events().then(Vec::new));
        if let Some(events) = events.filter(|events| !events.is_empty()) {
            sink.events(None, true, events);
        }
        for (token, reply) in self.replies.drain(..) {
            sink.respond(token, reply);
        }
        Ok(())
    }

    fn apply_entry(
        &mut self,
        entry: &LogEntry,
        now: Now,
        sink: &mut dyn EffectSink,
    ) -> Result<(), NodeError> {
        let offset = entry.index;
        let malformed = |source| NodeError::Decode { offset, source };
        let records = decode_batch(&entry.data).map_err(malformed)?;
        self.receipts.on_committed(&entry.data).map_err(malformed)?;
        let (at, epoch) = (Offset(offset as i64), LeaderEpoch(entry.term as i32));
        let before = sink.wants_events().then(|| self.committed.clone());
        let mut delta = ImageDelta::default();
        self.committed
            .apply_batch(at, epoch, &records, &mut delta)
            .map_err(|source| NodeError::Apply { offset, source })?;
        self.since_snapshot.0 += entry.data.len() as u64;
        self.since_snapshot.1 += 1;
        sink.committed(at, epoch, &records);
        if let Some(before) = before {
            let leads = self.quorum.status().role == QuorumRole::Leader;
            sink.events(
                Some(at),
                leads,
                events::of_batch(&before, &self.committed, &delta, &records),
            );
        }
        if self.pending.front().is_some_and(|pending| pending.index <= offset) {
            // Another leader's entry at this offset means that our proposal was lost.
            let lost =
                |pending: &PendingResponse| pending.index == offset && pending.epoch != epoch.get();
            if self.pending.iter().any(lost) {
                self.fail_pending();
            }
            self.release(offset, now);
        }
        Ok(())
    }

    /// Releases responses waiting for offsets up to `committed`.
    fn release(&mut self, committed: u64, now: Now) {
        let epoch = self.quorum.status().epoch;
        while let Some(first) = self.pending.front()
            && first.index <= committed
        {
            let Some(pending) = self.pending.pop_front() else { break };
            let may_respond =
                pending.has_records || (pending.epoch == epoch && self.quorum.has_lease(now));
            if let Some(events) = self.events.as_mut().filter(|_| may_respond) {
                events.extend(pending.events);
            }
            let response = may_respond.then_some(pending.response);
            let reply = response.map_or_else(|| self.not_controller(), CallOutcome::Response);
            self.replies.push((pending.token, reply));
        }
    }

    /// Discards the working state and fails pending requests after a loss of leadership.
    fn handle_role_change(&mut self) {
        let status = self.quorum.status();
        let leads = |epoch: i32| status.role == QuorumRole::Leader && status.epoch == epoch;
        if self.active.as_ref().is_some_and(|(_, epoch)| !leads(*epoch)) {
            self.active = None;
            self.fail_joining();
        }
        if self.pending.front().is_some_and(|pending| !leads(pending.epoch)) {
            self.fail_pending();
        }
    }

    fn fail_pending(&mut self) {
        let reply = self.not_controller();
        for pending in self.pending.drain(..) {
            self.replies.push((pending.token, reply.clone()));
        }
    }

    fn not_controller(&self) -> CallOutcome {
        let status = self.quorum.status();
        let leader = status.leader.filter(|_| status.role != QuorumRole::Leader);
        CallOutcome::NotController { leader, epoch: status.epoch }
    }

    /// Activates the controller once the leader's whole log is committed and applied, and returns
    /// whether it did. After a failed proposal, this waits for the earlier ones to commit.
    fn maybe_activate(&mut self, now: Now) -> bool {
        let status = self.quorum.status();
        // Activation proposes records. During a leadership transfer that would fail, and the caller
        // would retry forever.
        let is_ready = status.is_settled_leader
            && self.quorum.can_propose()
            && status.committed == status.last
            && self.committed.offset() == Offset(status.committed as i64);
        if self.active.is_some() || !is_ready {
            return false;
        }
        let image = self.committed.clone();
        let (state, records) = ControllerState::activate(
            self.config.state.clone(),
            image,
            LeaderEpoch(status.epoch),
            &self.bootstrap,
            now,
        );
        self.working_index = status.committed;
        self.receipts.on_activation();
        self.active = Some((state, status.epoch));
        tracing::info!(epoch = status.epoch, offset = status.committed, "controller is active");
        let _ = self.propose(&records, now);
        true
    }

    /// Reads committed metadata starting at `from`. Returns a snapshot if the reader is new or
    /// behind the log start; otherwise up to about `max_bytes` of batches, or none if it is caught
    /// up.
    ///
    /// # Errors
    /// If the storage cannot be read.
    pub fn read_metadata(&self, from: Offset, max_bytes: u64) -> Result<MetadataRead, NodeError> {
        let from = u64::try_from(from.get()).unwrap_or(0);
        let entries = if from == 0 { None } else { self.quorum.read_committed(from, max_bytes)? };
        match entries {
            Some(entries) => Ok(MetadataRead::Batches(entries)),
            None if self.committed.offset() < Offset(1) => Ok(MetadataRead::Batches(Vec::new())),
            None => Ok(MetadataRead::Snapshot {
                offset: self.committed.offset(),
                epoch: self.committed.epoch(),
                data: self.committed.to_snapshot().to_bytes(),
            }),
        }
    }

    /// Starts a leadership transfer before shutdown and returns the successor. Returns `None` if
    /// this node is not the leader or no voter outside `lost` can take over. The transfer is
    /// complete when [`ControllerNode::status`] shows another leader.
    pub fn resign(&mut self, lost: &BTreeSet<NodeId>, now: Now) -> Option<NodeId> {
        self.quorum.resign(lost, now)
    }

    /// See [`QuorumNode::on_drained`].
    pub fn on_drained(&mut self, elapsed: std::time::Duration, now: Now) {
        self.quorum.on_drained(elapsed, now);
    }

    /// Reports that messages to `peer` were lost.
    pub fn report_unreachable(&mut self, peer: NodeId) {
        self.quorum.report_unreachable(peer);
    }

    /// Whether this is the active controller.
    pub fn is_active(&self) -> bool {
        let status = self.quorum.status();
        self.active
            .as_ref()
            .is_some_and(|(_, epoch)| status.role == QuorumRole::Leader && status.epoch == *epoch)
    }

    /// Current role, epoch and commit position.
    pub fn status(&self) -> NodeStatus {
        let quorum = self.quorum.status();
        NodeStatus {
            node_id: self.config.quorum.node_id,
            role: quorum.role,
            leader: quorum.leader,
            epoch: quorum.epoch,
            high_watermark: self.committed.offset(),
            is_active: self.is_active(),
            is_voter: self.quorum.has_vote(),
        }
    }

    /// The committed image.
    pub fn image(&self) -> &ClusterImage {
        &self.committed
    }

    /// The working state, while active. For tests and tracing.
    pub fn state(&self) -> Option<&ControllerState> {
        self.active.as_ref().map(|(state, _)| state)
    }

    /// The quorum member: for tests, invariants and metrics.
    pub fn quorum(&self) -> &QuorumNode<S> {
        &self.quorum
    }

    /// Consumes the controller and returns its storage.
    pub fn into_storage(self) -> S {
        self.quorum.into_storage()
    }
}

/// Whether the node handles this API itself instead of passing it to [`ControllerState`].
pub fn is_handled_by_node(api_key: ApiKey) -> bool {
    matches!(
        api_key,
        ApiKey::DescribeQuorum
            | ApiKey::AddRaftVoter
            | ApiKey::RemoveRaftVoter
            | ApiKey::UnregisterController
    )
}
