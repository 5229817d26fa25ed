//! Adapts the transaction state machine to the coordinator runtime.
//!
//! A state transition takes effect, and its request gets a response, only when the high watermark
//! passes its record. After a commit timeout the client gets an error but the record stays queued,
//! because only a new leader can tell that it was lost.

use std::collections::{BTreeMap, VecDeque};

use coordinator::Token;
use coordinator::transactions::{
    Marker, MarkerOutcome, PendingProducerId, TransactionConfig, TransactionShard, TxnRequest,
    TxnResponse, TxnShardOutput, TxnWrite,
};
use protocol::records::Codec;
use protocol::{ErrorCode, ProducerId};
use replication::time::Instant;

use super::TransactionReply;
use crate::core::coordinators::runtime::{Context, LogEntry, Shard, single_record_batch};
use crate::core::internal_topics::TRANSACTION_TOPIC;

/// The transactions of one `__transaction_state` partition.
pub(super) struct TxnShard {
    pub(super) machine: TransactionShard,
    /// The callback of each request that has no response yet.
    pending: BTreeMap<Token, TransactionReply>,
}

/// Requests to send once the shard is unlocked.
#[derive(Default)]
pub(super) struct TxnEffects {
    pub(super) markers: Vec<Marker>,
    pub(super) id_requests: Vec<PendingProducerId>,
}

impl TxnShard {
    pub(super) fn new(config: TransactionConfig) -> Self {
        Self { machine: TransactionShard::new(config), pending: BTreeMap::new() }
    }

    pub(super) fn on_request(
        &mut self,
        id: &str,
        request: TxnRequest,
        reply: TransactionReply,
        context: &mut Context<'_, Self>,
    ) {
        if let Err(error) = context.check_active() {
            return context.reject(reply, TxnResponse::reject(&request, error));
        }
        let token = context.next_token();
        self.pending.insert(token, reply);
        self.machine.set_version(*context.metadata);
        let output = self.machine.handle_request(token, id, request, context.now);
        self.apply([output].into(), context);
    }

    pub(super) fn expire(
        &mut self,
        id: &str,
        context: &mut Context<'_, Self>,
    ) -> Result<bool, ErrorCode> {
        context.check_active()?;
        self.machine.set_version(*context.metadata);
        let output = self.machine.handle_timeout(id, context.now);
        let is_aborting = !output.writes.is_empty();
        self.apply([output].into(), context);
        Ok(is_aborting)
    }

    /// Receives the result of a producer id allocation.
    pub(super) fn on_producer_id(
        &mut self,
        request: PendingProducerId,
        result: Result<ProducerId, ErrorCode>,
        context: &mut Context<'_, Self>,
    ) {
        // The client needs a response even if leadership was lost in the meantime.
        let result = context.check_active().and(result);
        let output = self.machine.handle_producer_id(request, result, context.now);
        self.apply([output].into(), context);
    }

    /// Receives the results of marker writes.
    pub(super) fn on_markers(
        &mut self,
        outcomes: &[(Marker, MarkerOutcome)],
        context: &mut Context<'_, Self>,
    ) {
        if context.check_active().is_err() {
            return;
        }
        let mut all = TxnShardOutput::default();
        for (marker, outcome) in outcomes {
            let output = self.machine.handle_marker(marker, *outcome, context.now);
            all.writes.extend(output.writes);
            all.markers.extend(output.markers);
        }
        self.apply([all].into(), context);
    }

    /// Appends the writes in order and feeds failures back into the state machine.
    fn apply(&mut self, mut outputs: VecDeque<TxnShardOutput>, context: &mut Context<'_, Self>) {
        let now = context.now;
        while let Some(output) = outputs.pop_front() {
            self.respond(output.responses, context);
            context.effects().markers.extend(output.markers);
            context.effects().id_requests.extend(output.id_requests);
            for write in output.writes {
                match context.write(single_record_batch(write.encode(), Codec::default(), now)) {
                    // Every write has its own offset, so no token is needed to order them.
                    Ok(base) => context.await_commit(base, Token(0), write),
                    Err(error) => {
                        outputs.push_back(self.machine.handle_write_failed(write, error, now))
                    }
                }
            }
        }
    }

    fn respond(
        &mut self,
        responses: impl IntoIterator<Item = (Token, TxnResponse)>,
        context: &mut Context<'_, Self>,
    ) {
        for (token, response) in responses {
            if let Some(reply) = self.pending.remove(&token) {
                context.respond(reply, response);
            }
        }
    }
}

impl Shard for TxnShard {
    const TOPIC: &'static str = TRANSACTION_TOPIC;
    const NAME: &'static str = "transaction coordinator";
    // Markers carry the leader epoch as their coordinator epoch.
    const SURVIVES_EPOCH_BUMP: bool = false;
    const AWAITS_COMMIT_AFTER_LOAD: bool = true;
    const TICK_SKIPS_BUSY: bool = false;
    const REPLAYS_MARKERS: bool = false;

    /// The cluster's `transaction.version`.
    type Metadata = i16;
    type Response = TxnResponse;
    type Uncommitted = TxnWrite;
    type Effects = TxnEffects;

    fn replay(&mut self, entry: LogEntry) -> Result<(), String> {
        if let LogEntry::Record { key, value, .. } = entry {
            self.machine.replay(key, value).map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    fn on_loaded(&mut self, context: &mut Context<'_, Self>) {
        let output = self.machine.handle_loaded(context.now);
        self.apply([output].into(), context);
    }

    fn on_tick(&mut self, context: &mut Context<'_, Self>) {
        let mut outputs = VecDeque::new();
        if self.next_deadline().is_some_and(|at| at <= context.now.monotonic) {
            self.machine.set_version(*context.metadata);
            outputs.push_back(self.machine.handle_tick(context.now));
        }
        context.expire(|mut write, context| {
            self.respond(write.fail_responses(ErrorCode::CoordinatorNotAvailable), context);
            Some(write)
        });
        self.apply(outputs, context);
    }

    fn on_committed(&mut self, items: Vec<TxnWrite>, context: &mut Context<'_, Self>) {
        let outputs = items
            .into_iter()
            .map(|write| self.machine.handle_committed(write, context.now))
            .collect();
        self.apply(outputs, context);
    }

    fn on_unloaded(&mut self, items: Vec<TxnWrite>, context: &mut Context<'_, Self>) {
        for mut write in items {
            self.respond(write.fail_responses(ErrorCode::NotCoordinator), context);
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.machine.next_deadline()
    }
}
