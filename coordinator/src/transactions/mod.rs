//! The transaction coordinator (KIP-98, KIP-360, KIP-890) for one `__transaction_state` partition.
//! It does no I/O: it takes requests and the current time, and returns records, markers and
//! responses.
//!
//! # Host contract
//!
//! The host holds one lock per shard and makes these calls under it:
//!
//! 1. **Loading.** Pass every record to [`TransactionShard::replay`], then call
//!    [`TransactionShard::handle_loaded`] to resume prepared transactions.
//! 2. **Inputs** return a [`TxnShardOutput`]. Append each [`TxnWrite`] as one batch. Call
//!    [`TransactionShard::handle_committed`] when the high watermark passes it, or
//!    [`TransactionShard::handle_write_failed`] if it is not in the log. While the outcome is
//!    unknown, requests for that id get `CONCURRENT_TRANSACTIONS`, so no decision rests on state
//!    that may be lost.
//! 3. **Markers.** Send each marker once to its partition leader and report the result with
//!    [`TransactionShard::handle_marker`].
//! 4. **Producer ids.** Allocate one for each [`PendingProducerId`] and call
//!    [`TransactionShard::handle_producer_id`].
//! 5. **Timers.** Call [`TransactionShard::handle_tick`] at [`TransactionShard::next_deadline`].
//! 6. **Leadership loss.** Drop the shard and fail pending requests with `NOT_COORDINATOR`.
//!
//! Invariants: a transactional id has at most one write in flight, and every later leader completes
//! a prepared transaction with the same outcome.

mod describe;
mod end;
mod init;
mod markers;
mod partitions;
mod record;
#[cfg(test)]
mod tests;
mod transaction;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use protocol::{ErrorCode, ProducerEpoch, ProducerId};
use replication::time::{Instant, Now};

pub use describe::{BadPattern, ListFilter, TransactionListing};
pub use markers::{Marker, MarkerOutcome};
pub use transaction::{Transaction, TransactionState, TxnPartition};

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::transactions::*;
use crate::record::RecordError;
use crate::shard::{Token, append_error};
use markers::Markers;
use record::EPOCH_BUMP_VERSION;

/// Bounds how long expiration holds the shard's lock.
const MAX_EXPIRED_PER_TICK: usize = 1000;

/// The broker configs that apply to transactions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`.
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`.
    pub id_expiration: Duration,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`.
    pub abort_interval: Duration,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expiry_interval: Duration,
    /// Backoff before retrying a marker or a completion record.
    pub retry_pause: Duration,
    /// Backoff before retrying a marker after [`MarkerOutcome::Fenced`].
    pub fenced_pause: Duration,
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self {
            max_timeout_ms: 900_000,
            id_expiration: Duration::from_secs(7 * 24 * 3600),
            abort_interval: Duration::from_secs(10),
            expiry_interval: Duration::from_secs(3600),
            retry_pause: Duration::from_millis(100),
            fenced_pause: Duration::from_secs(10),
        }
    }
}

/// A producer's identity.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProducerIdAndEpoch {
    /// The producer id.
    pub id: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
}

impl ProducerIdAndEpoch {
    /// The sentinel for no producer.
    pub const NONE: ProducerIdAndEpoch =
        ProducerIdAndEpoch { id: ProducerId::NONE, epoch: ProducerEpoch::NONE };
}

/// A request to the transaction coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TxnRequest {
    /// InitProducerId.
    Init {
        /// The producer's current id and epoch, if supplied (KIP-360).
        expected: Option<ProducerIdAndEpoch>,
        /// `transaction.timeout.ms` of the producer.
        timeout_ms: i32,
    },
    /// AddPartitionsToTxn, AddOffsetsToTxn.
    AddPartitions {
        /// The producer.
        producer: ProducerIdAndEpoch,
        /// The partitions.
        partitions: Vec<TxnPartition>,
        /// Whether the epoch is bumped after every transaction (transaction version 2).
        raises_epoch: bool,
    },
    /// AddPartitionsToTxn with `verify_only` (KIP-890).
    Verify {
        /// The producer.
        producer: ProducerIdAndEpoch,
        /// The partitions.
        partitions: Vec<TxnPartition>,
    },
    /// EndTxn.
    End {
        /// The producer.
        producer: ProducerIdAndEpoch,
        /// Commit rather than abort.
        commit: bool,
        /// Set from version 5: the epoch is bumped and returned in the response.
        raises_epoch: bool,
    },
}

/// A response from the transaction coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TxnResponse {
    /// The response to InitProducerId or EndTxn.
    Producer {
        /// The error code, `NONE` on success.
        error: ErrorCode,
        /// The producer id and epoch to use next.
        producer: ProducerIdAndEpoch,
    },
    /// Per-partition results of adding or verifying partitions, in request order.
    Partitions(Vec<(TxnPartition, ErrorCode)>),
}

impl TxnResponse {
    fn producer(error: ErrorCode) -> TxnResponse {
        TxnResponse::Producer { error, producer: ProducerIdAndEpoch::NONE }
    }

    /// Builds a response that fails the whole request with `error`.
    pub fn reject(request: &TxnRequest, error: ErrorCode) -> TxnResponse {
        match request {
            TxnRequest::Init { .. } | TxnRequest::End { .. } => TxnResponse::producer(error),
            TxnRequest::AddPartitions { partitions, .. }
            | TxnRequest::Verify { partitions, .. } => TxnResponse::all(partitions, error),
        }
    }

    fn all(partitions: &[TxnPartition], error: ErrorCode) -> TxnResponse {
        TxnResponse::Partitions(partitions.iter().map(|at| (at.clone(), error)).collect())
    }

    /// Converts this response into an error response.
    #[must_use]
    pub fn failed(self, error: ErrorCode) -> TxnResponse {
        match self {
            TxnResponse::Producer { .. } => TxnResponse::producer(error),
            TxnResponse::Partitions(partitions) => {
                TxnResponse::Partitions(partitions.into_iter().map(|(at, _)| (at, error)).collect())
            }
        }
    }
}

/// A request suspended until the host allocates a producer id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PendingProducerId {
    token: Token,
    id: String,
    request: TxnRequest,
}

/// A record to append.
#[derive(Debug)]
#[must_use = "dropping a write blocks its transactional id forever"]
pub struct TxnWrite {
    id: String,
    next: Option<Transaction>,
    /// Responses that await the commit.
    responses: Vec<(Token, TxnResponse)>,
}

impl TxnWrite {
    /// Encodes the record's key and value.
    ///
    /// # Errors
    /// If the record cannot be serialized.
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), RecordError> {
        record::encode(&self.id, self.next.as_ref())
    }

    /// Removes the waiting responses and fails them with `error`. The write stays in flight.
    pub fn fail_responses(&mut self, error: ErrorCode) -> Vec<(Token, TxnResponse)> {
        let responses = std::mem::take(&mut self.responses).into_iter();
        responses.map(|(token, response)| (token, response.failed(error))).collect()
    }
}

/// Effects for the host to apply.
#[derive(Debug, Default)]
#[must_use = "dropping an output loses its writes, markers and responses"]
#[non_exhaustive]
pub struct TxnShardOutput {
    /// Records to append, each as a batch of its own.
    pub writes: Vec<TxnWrite>,
    /// Responses to send immediately.
    pub responses: Vec<(Token, TxnResponse)>,
    /// Markers to send.
    pub markers: Vec<Marker>,
    /// Requests that need a producer id.
    pub id_requests: Vec<PendingProducerId>,
}

/// The in-memory state of a transactional id.
#[derive(Debug)]
struct Entry {
    /// The committed state.
    current: Transaction,
    /// Whether a write is in flight.
    is_writing: bool,
    /// Marker progress while the transaction is prepared.
    markers: Option<Markers>,
}

impl Entry {
    fn new(current: Transaction) -> Entry {
        Entry { current, is_writing: false, markers: None }
    }

    /// Whether the next state transition must wait.
    fn is_busy(&self) -> bool {
        self.is_writing || self.current.state.is_prepared()
    }

    /// Starts to abort an ongoing transaction and fence its producer, unless a write is in flight.
    fn time_out(&mut self, id: &str, bumps_epochs: bool, now: Now) -> Option<TxnWrite> {
        if self.current.state != TransactionState::Ongoing || self.is_writing {
            return None;
        }
        self.is_writing = true;
        let next = Some(self.current.fenced(bumps_epochs, now.wall_clock_ms));
        Some(TxnWrite { id: id.to_owned(), next, responses: Vec::new() })
    }
}

/// The transactional ids of one partition.
#[derive(Debug)]
pub struct TransactionShard {
    config: TransactionConfig,
    entries: BTreeMap<String, Entry>,
    /// Retry deadlines for markers and completion records, by transactional id.
    retries: BTreeMap<String, Instant>,
    next_abort: Option<Instant>,
    next_expiry: Option<Instant>,
    /// Whether the cluster is at transaction version 2.
    bumps_epochs: bool,
}

impl TransactionShard {
    /// Creates an empty shard, ready for loading.
    pub fn new(config: TransactionConfig) -> TransactionShard {
        TransactionShard {
            config,
            entries: BTreeMap::new(),
            retries: BTreeMap::new(),
            next_abort: None,
            next_expiry: None,
            bumps_epochs: false,
        }
    }

    /// Sets the cluster's `transaction.version`. From version 2, coordinator-initiated aborts bump
    /// the epoch in the same way as EndTxn (KIP-890).
    pub fn set_version(&mut self, version: i16) {
        self.bumps_epochs = version >= EPOCH_BUMP_VERSION;
    }

    /// Applies one record during loading.
    ///
    /// # Errors
    /// If the record cannot be decoded.
    pub fn replay(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), RecordError> {
        match record::decode(key, value)? {
            None => {}
            Some((id, None)) => {
                self.entries.remove(&id);
            }
            Some((id, Some(transaction))) => {
                self.entries.insert(id, Entry::new(transaction));
            }
        }
        Ok(())
    }

    /// Finishes loading and resumes prepared transactions. All replayed records must be committed.
    pub fn handle_loaded(&mut self, now: Now) -> TxnShardOutput {
        self.next_abort = Some(now.monotonic + self.config.abort_interval);
        self.next_expiry = Some(now.monotonic + self.config.expiry_interval);
        let prepared = self.entries.iter().filter(|(_, found)| found.current.state.is_prepared());
        let prepared: Vec<String> = prepared.map(|(id, _)| id.clone()).collect();
        let mut output = TxnShardOutput::default();
        for id in prepared {
            self.begin_markers(&id, now, &mut output);
        }
        output
    }

    /// Handles a request for the transactional id `id`.
    pub fn handle_request(
        &mut self,
        token: Token,
        id: &str,
        request: TxnRequest,
        now: Now,
    ) -> TxnShardOutput {
        let mut output = TxnShardOutput::default();
        match request {
            request @ TxnRequest::Init { .. } => {
                self.init(token, id, request, None, now, &mut output);
            }
            TxnRequest::AddPartitions { producer, partitions, raises_epoch } => {
                self.add_partitions(
                    token,
                    id,
                    producer,
                    partitions,
                    raises_epoch,
                    now,
                    &mut output,
                );
            }
            TxnRequest::Verify { producer, partitions } => {
                let response = self.verify(id, producer, &partitions);
                output.responses.push((token, response));
            }
            request @ TxnRequest::End { .. } => {
                self.end(token, id, request, None, now, &mut output);
            }
        }
        output
    }

    /// Resumes a request with the result of producer id allocation.
    pub fn handle_producer_id(
        &mut self,
        pending: PendingProducerId,
        allocated: Result<ProducerId, ErrorCode>,
        now: Now,
    ) -> TxnShardOutput {
        let mut output = TxnShardOutput::default();
        let PendingProducerId { token, id, request } = pending;
        match (allocated, request) {
            (Err(error), request) => {
                output.responses.push((token, TxnResponse::reject(&request, error)));
            }
            (Ok(allocated), request @ TxnRequest::Init { .. }) => {
                self.init(token, &id, request, Some(allocated), now, &mut output);
            }
            (Ok(allocated), request) => {
                self.end(token, &id, request, Some(allocated), now, &mut output)
            }
        }
        output
    }

    /// Applies a write whose record is committed.
    pub fn handle_committed(&mut self, write: TxnWrite, now: Now) -> TxnShardOutput {
        let mut output = TxnShardOutput { responses: write.responses, ..TxnShardOutput::default() };
        let Some(next) = write.next else {
            self.entries.remove(&write.id);
            return output;
        };
        let is_prepared = next.state.is_prepared();
        self.entries.insert(write.id.clone(), Entry::new(next));
        self.retries.remove(&write.id);
        if is_prepared {
            self.begin_markers(&write.id, now, &mut output);
        }
        output
    }

    /// Handles an append that failed with `error` and wrote nothing.
    pub fn handle_write_failed(
        &mut self,
        mut write: TxnWrite,
        error: ErrorCode,
        now: Now,
    ) -> TxnShardOutput {
        let responses = write.fail_responses(append_error(error));
        if let Some(entry) = self.entries.get_mut(&write.id) {
            entry.is_writing = false;
            if entry.markers.is_some() {
                // The markers are written, so the completion record must be retried.
                self.retries.insert(write.id.clone(), now.monotonic + self.config.retry_pause);
            } else if entry.current.producer_epoch == ProducerEpoch::NONE {
                self.entries.remove(&write.id);
            }
        }
        TxnShardOutput { responses, ..TxnShardOutput::default() }
    }

    /// Runs due retries, transaction timeouts and transactional id expiration.
    pub fn handle_tick(&mut self, now: Now) -> TxnShardOutput {
        let mut output = TxnShardOutput::default();
        let is_due = |at: &Instant| *at <= now.monotonic;
        let due = self.retries.iter().filter(|(_, at)| is_due(at));
        let due: Vec<String> = due.map(|(id, _)| id.clone()).collect();
        for id in due {
            self.retries.remove(&id);
            self.advance_markers(&id, now, &mut output);
        }
        if self.next_abort.as_ref().is_some_and(is_due) {
            self.next_abort = Some(now.monotonic + self.config.abort_interval);
            self.abort_timed_out(now, &mut output);
        }
        if self.next_expiry.as_ref().is_some_and(is_due) {
            self.next_expiry = Some(now.monotonic + self.config.expiry_interval);
            self.expire(now, &mut output);
        }
        output
    }

    /// Handles the timeout of one transaction now, for fault injection. The output has no write
    /// unless the transaction is ongoing and has no write in flight.
    pub fn handle_timeout(&mut self, id: &str, now: Now) -> TxnShardOutput {
        let entry = self.entries.get_mut(id);
        let write = entry.and_then(|entry| entry.time_out(id, self.bumps_epochs, now));
        TxnShardOutput { writes: write.into_iter().collect(), ..TxnShardOutput::default() }
    }

    /// When [`TransactionShard::handle_tick`] must be called next.
    pub fn next_deadline(&self) -> Option<Instant> {
        let retry = self.retries.values().min().copied();
        retry.into_iter().chain(self.next_abort).chain(self.next_expiry).min()
    }

    /// Aborts transactions that exceeded their timeout and fences their producers.
    fn abort_timed_out(&mut self, now: Now, output: &mut TxnShardOutput) {
        for (id, entry) in &mut self.entries {
            let current = &entry.current;
            let deadline = current.start_ms.saturating_add(i64::from(current.timeout_ms));
            if deadline < now.wall_clock_ms {
                output.writes.extend(entry.time_out(id, self.bumps_epochs, now));
            }
        }
    }

    /// Deletes idle transactional ids, spreading a large backlog over several ticks.
    fn expire(&mut self, now: Now, output: &mut TxnShardOutput) {
        let expiration = i64::try_from(self.config.id_expiration.as_millis()).unwrap_or(i64::MAX);
        for (id, entry) in &mut self.entries {
            if output.writes.len() >= MAX_EXPIRED_PER_TICK {
                self.next_expiry = Some(now.monotonic + self.config.retry_pause);
                break;
            }
            let is_idle = !entry.is_busy() && entry.current.state != TransactionState::Ongoing;
            let idle_ms = now.wall_clock_ms.saturating_sub(entry.current.last_update_ms);
            if is_idle && idle_ms >= expiration {
                entry.is_writing = true;
                output.writes.push(TxnWrite { id: id.clone(), next: None, responses: Vec::new() });
            }
        }
    }

    /// Starts a state transition. The id must have no write in flight.
    fn write(
        &mut self,
        id: &str,
        next: Transaction,
        response: Option<(Token, TxnResponse)>,
        output: &mut TxnShardOutput,
    ) {
        if let Some(entry) = self.entries.get_mut(id) {
            entry.is_writing = true;
        }
        let responses = response.into_iter().collect();
        output.writes.push(TxnWrite { id: id.to_owned(), next: Some(next), responses });
    }
}
