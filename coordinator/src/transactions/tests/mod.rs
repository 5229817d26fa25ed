//! Transaction coordinator tests. [`Host`] stands in for the broker: it stores the log, commits on
//! demand and reloads the shard on failover.

mod random;
mod rules;

use bytes::Bytes;
use protocol::{ErrorCode, ProducerEpoch, ProducerId};
use replication::time::{Instant, Now};

use super::*;

/// The id that most tests use.
pub(super) const TX: &str = "tx";

/// A fake broker hosting one shard.
pub(super) struct Host {
    pub(super) shard: TransactionShard,
    pub(super) log: Vec<(Bytes, Option<Bytes>)>,
    /// Writes that are in the log and not committed.
    pub(super) open: Vec<TxnWrite>,
    pub(super) responses: Vec<(Token, TxnResponse)>,
    pub(super) markers: Vec<Marker>,
    /// Every marker that was ever sent.
    pub(super) sent: Vec<Marker>,
    pub(super) now: Now,
    /// Whether appends fail.
    pub(super) rejects_appends: bool,
    next_token: u64,
    next_id: i64,
}

impl Host {
    pub(super) fn new() -> Host {
        Host {
            shard: TransactionShard::new(TransactionConfig::default()),
            log: Vec::new(),
            open: Vec::new(),
            responses: Vec::new(),
            markers: Vec::new(),
            sent: Vec::new(),
            now: Now { monotonic: Instant(Duration::from_secs(1)), wall_clock_ms: 1_000_000 },
            rejects_appends: false,
            next_token: 0,
            next_id: 1000,
        }
    }

    pub(super) fn apply_output(&mut self, output: TxnShardOutput) {
        self.responses.extend(output.responses);
        self.sent.extend(output.markers.iter().cloned());
        self.markers.extend(output.markers);
        for write in output.writes {
            if self.rejects_appends {
                let more =
                    self.shard.handle_write_failed(write, ErrorCode::NotEnoughReplicas, self.now);
                self.apply_output(more);
                continue;
            }
            self.log.push(write.encode().unwrap());
            self.open.push(write);
        }
        for pending in output.id_requests {
            self.next_id += 1;
            let more =
                self.shard.handle_producer_id(pending, Ok(ProducerId(self.next_id)), self.now);
            self.apply_output(more);
        }
    }

    /// Commits the whole log.
    pub(super) fn commit(&mut self) {
        while !self.open.is_empty() {
            let write = self.open.remove(0);
            let output = self.shard.handle_committed(write, self.now);
            self.apply_output(output);
        }
    }

    /// Completes every in-flight marker with `outcome`.
    pub(super) fn end_markers(&mut self, outcome: MarkerOutcome) {
        for marker in std::mem::take(&mut self.markers) {
            let output = self.shard.handle_marker(&marker, outcome, self.now);
            self.apply_output(output);
        }
    }

    /// Commits and writes markers until nothing is left to do.
    pub(super) fn settle(&mut self) {
        while !self.open.is_empty() || !self.markers.is_empty() {
            self.commit();
            self.end_markers(MarkerOutcome::Done);
        }
    }

    /// Rebuilds the shard from the log, as a new leader would.
    pub(super) fn fail_over(&mut self) {
        self.shard = TransactionShard::new(TransactionConfig::default());
        (self.open, self.markers) = (Vec::new(), Vec::new());
        for (key, value) in self.log.clone() {
            self.shard.replay(key, value).unwrap();
        }
        let output = self.shard.handle_loaded(self.now);
        self.apply_output(output);
    }

    pub(super) fn wait(&mut self, time: Duration) {
        self.now.monotonic = self.now.monotonic + time;
        self.now.wall_clock_ms += i64::try_from(time.as_millis()).unwrap();
        let output = self.shard.handle_tick(self.now);
        self.apply_output(output);
    }

    /// Sends a request without waiting for the response.
    pub(super) fn send(&mut self, id: &str, request: TxnRequest) -> Token {
        let token = Token(self.next_token);
        self.next_token += 1;
        let output = self.shard.handle_request(token, id, request, self.now);
        self.apply_output(output);
        token
    }

    pub(super) fn take(&mut self, token: Token) -> Option<TxnResponse> {
        let at = self.responses.iter().position(|(of, _)| *of == token)?;
        Some(self.responses.remove(at).1)
    }

    /// Sends a request, commits its writes and returns the response.
    pub(super) fn call(&mut self, id: &str, request: TxnRequest) -> TxnResponse {
        let token = self.send(id, request);
        self.commit();
        self.take(token).expect("a response")
    }

    pub(super) fn init(&mut self, expected: Option<ProducerIdAndEpoch>) -> TxnResponse {
        self.call(TX, TxnRequest::Init { expected, timeout_ms: 60_000 })
    }

    /// Initializes a producer.
    pub(super) fn started(&mut self) -> ProducerIdAndEpoch {
        match self.init(None) {
            TxnResponse::Producer { error: ErrorCode::None, producer } => producer,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn add(&mut self, producer: ProducerIdAndEpoch, at: &[i32]) -> ErrorCode {
        let partitions = at.iter().map(|at| ("t".to_owned(), *at)).collect();
        let request = TxnRequest::AddPartitions { producer, partitions, raises_epoch: false };
        error_of(&self.call(TX, request))
    }

    pub(super) fn end(
        &mut self,
        producer: ProducerIdAndEpoch,
        commit: bool,
        raises_epoch: bool,
    ) -> TxnResponse {
        self.call(TX, TxnRequest::End { producer, commit, raises_epoch })
    }

    pub(super) fn state(&self) -> TransactionState {
        self.shard.describe(TX).expect("known").state
    }
}

pub(super) fn error_of(response: &TxnResponse) -> ErrorCode {
    match response {
        TxnResponse::Producer { error, .. } => *error,
        TxnResponse::Partitions(partitions) => partitions[0].1,
    }
}

pub(super) fn producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

pub(super) fn granted(id: i64, epoch: i16) -> TxnResponse {
    TxnResponse::Producer { error: ErrorCode::None, producer: producer(id, epoch) }
}
