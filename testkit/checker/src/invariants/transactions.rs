//! What must hold of transactions (X1 to X4). What a transaction came to is read from the committed log, where
//! markers end it; that is compared with what readers of committed transactions get, with what the producer asked
//! for and was told, and with every replica's last stable offset, by the definition of rule X03.
//!
//! An unclean election may take back markers and decisions alike: under it only the marks of single logs are
//! claimed (X3, X4).

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::{LeaderEpoch, NodeId, Offset, ProducerId};

use super::clients::ReadCheck;
use super::{BatchEntry, ReplicaFacts, Violation};

/// What a batch is to the transactions of its producer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum TxnPart {
    /// Nothing.
    #[default]
    None,
    /// Records of one.
    Records,
    /// The end of one.
    Marker {
        /// Commit rather than abort.
        commits: bool,
    },
}

/// A transaction of a run: its client, and its number there.
pub type TxnName = (u32, u64);

/// What a transaction's producer did or learned.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TxnEvent {
    /// It is about to write these records, each unique in the run.
    Writes(Vec<Bytes>),
    /// It is about to ask for this end, and never asks for the other.
    Asks {
        /// Commit rather than abort.
        commit: bool,
    },
    /// It was told that this is the end.
    Told {
        /// Committed rather than aborted.
        commit: bool,
    },
}

/// What is known of one transaction.
#[derive(Debug, Default)]
struct Known {
    asked: Option<bool>,
    told: Option<bool>,
    /// By the first marker behind one of its records.
    found: Option<bool>,
}

/// All transactions of a run.
#[derive(Debug, Default)]
pub(super) struct TransactionMemory {
    names: BTreeMap<Bytes, TxnName>,
    known: BTreeMap<TxnName, Known>,
}

fn broken(invariant: &'static str, what: String) -> Violation {
    Violation { invariant, what }
}

fn end(commits: bool) -> &'static str {
    if commits { "committed" } else { "aborted" }
}

impl TransactionMemory {
    pub(super) fn on_event(&mut self, name: TxnName, event: TxnEvent, found: &mut Vec<Violation>) {
        let known = self.known.entry(name).or_default();
        match event {
            TxnEvent::Writes(values) => {
                self.names.extend(values.into_iter().map(|value| (value, name)));
            }
            TxnEvent::Asks { commit } => known.asked = Some(commit),
            TxnEvent::Told { commit } => {
                known.told = Some(commit);
                if let Some(other) = known.found.filter(|found| *found != commit) {
                    let what = format!("{name:?} was told {}, and is {}", end(commit), end(other));
                    found.push(broken("X2", what));
                }
            }
        }
    }

    /// X2: a marker behind these records is committed. X1: who read on before took its word for it.
    pub(super) fn on_decided(&mut self, decided: &Decided, found: &mut Vec<Violation>) {
        let (values, commits) = (&decided.values, decided.commits);
        if let Some(base) = decided.misread {
            let what = format!("the batch at {base} is {}, and was read otherwise", end(commits));
            found.push(broken("X1", what));
        }
        for (value, name) in values.iter().filter_map(|value| Some((value, self.names.get(value)?)))
        {
            let known = self.known.entry(*name).or_default();
            let why = if commits && known.asked != Some(true) {
                "nobody asked for that".to_owned()
            } else if let Some(told) = known.told.filter(|told| *told != commits) {
                format!("its producer was told {}", end(told))
            } else if let Some(other) = known.found.filter(|other| *other != commits) {
                format!("other records of it are {}", end(other))
            } else {
                known.found = Some(commits);
                continue;
            };
            let what = format!("{value:?} of {name:?} is {}, but {why}", end(commits));
            found.push(broken("X2", what));
        }
    }
}

/// Records that a marker has decided on.
#[derive(Debug)]
pub(super) struct Decided {
    values: Vec<Bytes>,
    commits: bool,
    /// A batch that readers took for something else.
    misread: Option<Offset>,
}

/// What became of the transactions in a partition's committed log.
#[derive(Debug, Default)]
pub(super) struct Verdicts {
    /// The batches of transactions that are open, by their first offsets.
    open: BTreeMap<ProducerId, Vec<Offset>>,
    /// Whether a batch of a transaction is committed, by its first offset.
    of_batches: BTreeMap<Offset, bool>,
    /// What readers were told of batches before a marker was committed, by a follower for example whose high watermark
    /// went back. It must be right in the end.
    told: BTreeMap<Offset, bool>,
}

impl Verdicts {
    /// Takes the next batch of the committed log, the whole of which is `log`.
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
                    self.of_batches.insert(base, commits);
                    if self.told.remove(&base).is_some_and(|told| told != commits) {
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

    /// The records of the committed log that readers of committed transactions get.
    ///
    /// # Errors
    /// X1: a transaction is open.
    pub(super) fn readable(&self, log: &[BatchEntry]) -> Result<Vec<(Offset, Bytes)>, Violation> {
        let end = log.last().map_or(Offset::ZERO, |last| last.next);
        let mut open = None;
        let records = readable(log, (Offset::ZERO, end), |batch| {
            let verdict = self.of_batches.get(&batch.base).copied();
            open = open.or(verdict.is_none().then_some(batch.base));
            verdict.unwrap_or_default()
        });
        let what = |base| format!("the transaction of the batch at {base} is open");
        open.map_or(Ok(records), |base| Err(broken("X1", what(base))))
    }

    /// X1: the reader got exactly what it should; `may_lack` says what a compacted log need not have.
    pub(super) fn check_read(
        &mut self,
        log: &[BatchEntry],
        read: &ReadCheck<'_>,
        may_lack: &dyn Fn(Offset) -> bool,
        found: &mut Vec<Violation>,
    ) {
        let Some(span) = read.committed_within else { return };
        let expected = readable(log, span, |batch| {
            self.of_batches.get(&batch.base).copied().unwrap_or_else(|| {
                let own = |offset: Offset| (batch.base..batch.next).contains(&offset);
                let is_read = read.records.iter().any(|(offset, _)| own(*offset));
                *self.told.entry(batch.base).or_insert(is_read)
            })
        });
        let is_read = |record: &&(Offset, Bytes)| read.records.contains(record);
        let missing = expected.iter().find(|record| !is_read(record) && !may_lack(record.0));
        let surplus = read.records.iter().find(|record| !expected.contains(record));
        for (what, record) in [("did not get", missing), ("got", surplus)] {
            if let Some((offset, value)) = record {
                let (consumer, (from, to)) = (read.consumer, span);
                let what = format!(
                    "consumer {consumer:?} of committed transactions, reading {from} to {to}, {what} \
                     {value:?} at {offset}"
                );
                found.push(broken("X1", what));
            }
        }
    }
}

/// The records of a log within these offsets that are of no transaction, or of one that is committed.
fn readable(
    log: &[BatchEntry],
    (from, to): (Offset, Offset),
    mut is_committed: impl FnMut(&BatchEntry) -> bool,
) -> Vec<(Offset, Bytes)> {
    let first = log.partition_point(|batch| batch.next <= from);
    let mut records = Vec::new();
    for batch in log[first..].iter().take_while(|batch| batch.base < to) {
        let is_read = match batch.part {
            TxnPart::None => true,
            TxnPart::Marker { .. } => false,
            TxnPart::Records => is_committed(batch),
        };
        let own = batch.records.iter().filter(|record| is_read && record.offset >= from);
        records.extend(own.map(super::RecordEntry::value));
    }
    records
}

/// The transactions of one replica's log.
#[derive(Clone, Debug, Default)]
pub(super) struct LogTransactions {
    /// Where those without a marker begin.
    open: BTreeMap<ProducerId, Offset>,
    /// The others: where they begin, and their markers, which ascend.
    ended: Vec<(Offset, Offset)>,
    /// Markers below this count as committed: they were below a high watermark that another leader told.
    committed_below: Offset,
}

impl LogTransactions {
    pub(super) fn of(log: &[BatchEntry]) -> Self {
        let mut transactions = Self::default();
        log.iter().for_each(|batch| transactions.on_batch(batch));
        transactions
    }

    /// The high watermark went back from here, as a follower's may.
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

    /// The last stable offset by its definition: where the first transaction begins whose marker is not below the
    /// high watermark; and the most that it may be, by what else counts as committed.
    pub(super) fn last_stable(&self, high_watermark: Offset) -> (Offset, Offset) {
        let before = |limit: Offset| {
            let replicated = self.ended.partition_point(|(_, marker)| *marker < limit);
            let ended = self.ended[replicated..].iter().map(|(first, _)| first);
            let first = self.open.values().chain(ended).min();
            first.map_or(high_watermark, |first| high_watermark.min(*first))
        };
        (before(high_watermark), before(high_watermark.max(self.committed_below)))
    }

    /// X3 and X4, with what the replica had as the leader of an epoch; gives what it has so now.
    pub(super) fn check_last_stable(
        &self,
        node: NodeId,
        facts: &ReplicaFacts,
        led: Option<(LeaderEpoch, Offset)>,
        found: &mut Vec<Violation>,
    ) -> Option<(LeaderEpoch, Offset)> {
        let stable = facts.last_stable;
        let (least, most) = self.last_stable(facts.high_watermark);
        let allowed = least.max(facts.log_start)..=most.max(facts.log_start);
        if !allowed.contains(&stable) {
            let (least, most) = (allowed.start(), allowed.end());
            let what =
                format!("{node}: the last stable offset is {stable}, by its log {least} to {most}");
            found.push(broken("X3", what));
        }
        let now = facts.is_leader.then_some((facts.leader_epoch, stable));
        let before = led.filter(|(epoch, before)| *epoch == facts.leader_epoch && *before > stable);
        if let (Some((_, before)), Some(_)) = (before, now) {
            let what =
                format!("leader {node}: the last stable offset went from {before} to {stable}");
            found.push(broken("X4", what));
        }
        now
    }
}
