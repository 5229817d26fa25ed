//! Transaction invariants (INV-X1 to INV-X4).
//!
//! Markers in the committed log determine each transaction's outcome. It is compared with
//! `read_committed` reads, with the producer's request and response, and with every replica's last
//! stable offset (defined by rule X03).
//!
//! An unclean election can lose both markers and decisions, so runs that allow one check only
//! per-replica offsets (INV-X3, INV-X4).

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::{LeaderEpoch, NodeId, Offset, ProducerId};

use super::clients::ReadCheck;
use super::{BatchEntry, ReplicaFacts, Violation, violation};

/// A batch's role in its producer's transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum TxnPart {
    /// Not transactional.
    #[default]
    None,
    /// Transactional records.
    Records,
    /// A control batch that ends the transaction.
    Marker {
        /// True to commit, false to abort.
        commits: bool,
    },
}

/// Identifies a transaction within a run: client id and per-client transaction number.
pub type TxnName = (u32, u64);

/// An event observed by a transactional producer.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum TransactionEvent {
    /// The producer is about to write these values, each unique in the run.
    Writes(Vec<Bytes>),
    /// The producer is about to request this outcome, and never requests the opposite.
    EndRequested {
        /// True to commit, false to abort.
        commit: bool,
    },
    /// The coordinator acknowledged this outcome.
    EndAcknowledged {
        /// True if committed, false if aborted.
        commit: bool,
    },
}

/// The requested, acknowledged and logged outcomes of a transaction; true means commit.
#[derive(Debug, Default)]
struct TxnState {
    requested: Option<bool>,
    reported: Option<bool>,
    /// The outcome in the first marker that follows any of its records.
    found: Option<bool>,
}

/// All transactions of a run.
#[derive(Debug, Default)]
pub(super) struct TransactionTracker {
    names: BTreeMap<Bytes, TxnName>,
    known: BTreeMap<TxnName, TxnState>,
}

fn end(commits: bool) -> &'static str {
    if commits { "committed" } else { "aborted" }
}

impl TransactionTracker {
    pub(super) fn on_event(
        &mut self,
        name: TxnName,
        event: TransactionEvent,
        found: &mut Vec<Violation>,
    ) {
        let known = self.known.entry(name).or_default();
        match event {
            TransactionEvent::Writes(values) => {
                self.names.extend(values.into_iter().map(|value| (value, name)));
            }
            TransactionEvent::EndRequested { commit } => known.requested = Some(commit),
            TransactionEvent::EndAcknowledged { commit } => {
                known.reported = Some(commit);
                if let Some(other) = known.found.filter(|found| *found != commit) {
                    let what = format!(
                        "transaction {name:?} was acknowledged as {} but is {}",
                        end(commit),
                        end(other)
                    );
                    found.push(violation("X2", what));
                }
            }
        }
    }

    /// Checks a committed marker against the producer's view (INV-X2) and earlier reads (INV-X1).
    pub(super) fn on_decided(&mut self, decided: &Decided, found: &mut Vec<Violation>) {
        let (values, commits) = (&decided.values, decided.commits);
        if let Some(base) = decided.misread {
            let what =
                format!("the batch at {base} is {}, contradicting an earlier read", end(commits));
            found.push(violation("X1", what));
        }
        for (value, name) in values.iter().filter_map(|value| Some((value, self.names.get(value)?)))
        {
            let known = self.known.entry(*name).or_default();
            let why = if commits && known.requested != Some(true) {
                "no commit was requested".to_owned()
            } else if let Some(reported) = known.reported.filter(|reported| *reported != commits) {
                format!("it was acknowledged as {}", end(reported))
            } else if let Some(other) = known.found.filter(|other| *other != commits) {
                format!("its other records are {}", end(other))
            } else {
                known.found = Some(commits);
                continue;
            };
            let what = format!("{value:?} of transaction {name:?} is {}, but {why}", end(commits));
            found.push(violation("X2", what));
        }
    }
}

/// Records whose outcome a committed marker has decided.
#[derive(Debug)]
pub(super) struct Decided {
    values: Vec<Bytes>,
    commits: bool,
    /// Base offset of a batch for which an earlier read implied the opposite outcome.
    misread: Option<Offset>,
}

/// Transaction outcomes in a partition's committed log.
#[derive(Debug, Default)]
pub(super) struct TxnOutcomes {
    /// Base offsets of the batches in each producer's open transaction.
    open: BTreeMap<ProducerId, Vec<Offset>>,
    /// Whether each decided batch was committed, by base offset.
    by_batch: BTreeMap<Offset, bool>,
    /// Outcomes implied by reads before the marker was committed, for example from a follower whose
    /// high watermark regressed. They must match the eventual marker.
    reported: BTreeMap<Offset, bool>,
}

impl TxnOutcomes {
    /// Applies the next committed batch. `log` is the whole committed log.
    pub(super) fn on_committed(
        &mut self,
        batch: &BatchEntry,
        log: &[BatchEntry],
    ) -> Option<Decided> {
        match batch.part {
            TxnPart::None => None,
            TxnPart::Records => {
                self.open.entry(batch.producer.0).or_default().push(batch.base);
                None
            }
            TxnPart::Marker { commits } => {
                let bases = self.open.remove(&batch.producer.0)?;
                let mut values = Vec::new();
                let mut misread = None;
                for base in bases {
                    self.by_batch.insert(base, commits);
                    if self.reported.remove(&base).is_some_and(|reported| reported != commits) {
                        misread = Some(base);
                    }
                    let at = log.partition_point(|known| known.base < base);
                    let records = log.get(at).into_iter().flat_map(|known| &known.records);
                    values.extend(records.map(|record| record.value().1));
                }
                Some(Decided { values, commits, misread })
            }
        }
    }

    /// Whether the transactional batch at `base` was committed, once that is decided.
    pub(super) fn of_batch(&self, base: Offset) -> Option<bool> {
        self.by_batch.get(&base).copied()
    }

    /// Returns the committed records visible under `read_committed`.
    ///
    /// # Errors
    /// Fails with INV-X1 if a transaction is still open.
    pub(super) fn readable(&self, log: &[BatchEntry]) -> Result<Vec<(Offset, Bytes)>, Violation> {
        let end = log.last().map_or(Offset::ZERO, |last| last.next);
        let mut open = None;
        let records = readable(log, (Offset::ZERO, end), |batch| {
            let outcome = self.by_batch.get(&batch.base).copied();
            open = open.or(outcome.is_none().then_some(batch.base));
            outcome.unwrap_or_default()
        });
        let what = |base| format!("the batch at {base} belongs to an open transaction");
        open.map_or(Ok(records), |base| Err(violation("X1", what(base))))
    }

    /// Checks that a read returned exactly the visible records (INV-X1). `may_lack` identifies
    /// records that compaction may have removed.
    pub(super) fn check_read(
        &mut self,
        log: &[BatchEntry],
        read: &ReadCheck<'_>,
        may_lack: &dyn Fn(Offset) -> bool,
        found: &mut Vec<Violation>,
    ) {
        let Some(span) = read.committed_within else { return };
        let expected = readable(log, span, |batch| {
            self.by_batch.get(&batch.base).copied().unwrap_or_else(|| {
                let own = |offset: Offset| (batch.base..batch.next).contains(&offset);
                let is_read = read.records.iter().any(|(offset, _)| own(*offset));
                *self.reported.entry(batch.base).or_insert(is_read)
            })
        });
        let is_read = |record: &&(Offset, Bytes)| read.records.contains(record);
        let missing = expected.iter().find(|record| !is_read(record) && !may_lack(record.0));
        let surplus = read.records.iter().find(|record| !expected.contains(record));
        for (what, record) in [("missed", missing), ("unexpectedly received", surplus)] {
            if let Some((offset, value)) = record {
                let (consumer, (from, to)) = (read.consumer, span);
                let what = format!(
                    "read_committed consumer {consumer:?}, reading {from} to {to}, {what} \
                     {value:?} at {offset}"
                );
                found.push(violation("X1", what));
            }
        }
    }
}

/// Returns the non-transactional and committed records in an offset range.
fn readable(
    log: &[BatchEntry],
    (from, to): (Offset, Offset),
    mut is_committed: impl FnMut(&BatchEntry) -> bool,
) -> Vec<(Offset, Bytes)> {
    let first = log.partition_point(|batch| batch.next <= from);
    let mut records = Vec::new();
    for batch in log[first..].iter().take_while(|batch| batch.base.max(from) < to) {
        let is_read = match batch.part {
            TxnPart::None => true,
            TxnPart::Marker { .. } => false,
            TxnPart::Records => is_committed(batch),
        };
        let own =
            batch.records.iter().filter(|record| is_read && (from..to).contains(&record.offset));
        records.extend(own.map(super::RecordEntry::value));
    }
    records
}

/// The transactions of one replica's log.
#[derive(Clone, Debug, Default)]
pub(super) struct LogTransactions {
    /// First offset of each open transaction.
    open: BTreeMap<ProducerId, Offset>,
    /// First offset and marker offset of each completed transaction, in marker order.
    ended: Vec<(Offset, Offset)>,
    /// Markers below this offset count as committed, because an earlier leader's high watermark
    /// covered them.
    committed_below: Offset,
}

impl LogTransactions {
    pub(super) fn of(log: &[BatchEntry]) -> Self {
        let mut transactions = Self::default();
        log.iter().for_each(|batch| transactions.on_batch(batch));
        transactions
    }

    /// Forgets the batches before a compacted log is read again. Committed markers stay committed.
    pub(super) fn clear_batches(&mut self) {
        *self = Self { committed_below: self.committed_below, ..Self::default() };
    }

    /// Records that the high watermark regressed from `offset`, which is valid on a follower.
    pub(super) fn were_committed_below(&mut self, offset: Offset) {
        self.committed_below = self.committed_below.max(offset);
    }

    pub(super) fn on_batch(&mut self, batch: &BatchEntry) {
        match batch.part {
            TxnPart::None => {}
            TxnPart::Records => {
                self.open.entry(batch.producer.0).or_insert(batch.base);
            }
            TxnPart::Marker { .. } => {
                if let Some(first) = self.open.remove(&batch.producer.0) {
                    self.ended.push((first, batch.base));
                }
            }
        }
    }

    /// Returns the lowest and highest valid last stable offset. The lowest is the start of the
    /// first transaction whose marker is not below the high watermark. The highest also treats
    /// markers below `committed_below` as committed.
    pub(super) fn last_stable(&self, high_watermark: Offset) -> (Offset, Offset) {
        let before = |limit: Offset| {
            let replicated = self.ended.partition_point(|(_, marker)| *marker < limit);
            let ended = self.ended[replicated..].iter().map(|(first, _)| first);
            let first = self.open.values().chain(ended).min();
            first.map_or(high_watermark, |first| high_watermark.min(*first))
        };
        (before(high_watermark), before(high_watermark.max(self.committed_below)))
    }

    /// Checks INV-X3 and INV-X4. On a leader, returns the epoch and last stable offset to pass as
    /// `previous` next time. `complete` is the committed log, if the replica's lacks some batches.
    pub(super) fn check_last_stable(
        &self,
        node: NodeId,
        facts: &ReplicaFacts,
        previous: Option<(LeaderEpoch, Offset)>,
        complete: Option<&[BatchEntry]>,
        found: &mut Vec<Violation>,
    ) -> Option<(LeaderEpoch, Offset)> {
        let stable = facts.last_stable;
        let (mut min, max) = self.last_stable(facts.high_watermark);
        if let Some(log) = complete.filter(|_| stable < min) {
            // The replica may remember a transaction whose first batches were deleted, or compacted
            // away before its high watermark decreased.
            min = min.min(Self::of(log).last_stable(facts.high_watermark).0);
        }
        let allowed = min.max(facts.log_start)..=max.max(facts.log_start);
        if !allowed.contains(&stable) {
            let (min, max) = (allowed.start(), allowed.end());
            let what =
                format!("broker {node}: last stable offset is {stable}, expected {min} to {max}");
            found.push(violation("X3", what));
        }
        let now = facts.is_leader.then_some((facts.leader_epoch, stable));
        let before =
            previous.filter(|(epoch, before)| *epoch == facts.leader_epoch && *before > stable);
        if let (Some((_, before)), Some(_)) = (before, now) {
            let what =
                format!("leader {node}: last stable offset regressed from {before} to {stable}");
            found.push(violation("X4", what));
        }
        now
    }
}
