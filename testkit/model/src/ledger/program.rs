//! Takes the records of a user's program from the client journal.
//!
//! Unlike a scenario, a program does not say which copies it intends: one that processes its input
//! again has every copy acknowledged. So each further copy of a key and value is a duplicate.
//! A transaction's records count from its commit on.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ApiKey;

use super::{Ledger, Tally};
use crate::Record;
use crate::action::Payload;
use crate::internal::{
    Batch, BatchState, Change, ClientHistory, Part, TransactionId, TransactionState, program_calls,
};
use crate::journal::{self, Cursor, Data, Journal};

/// Records beyond this much memory are not checked.
const MAX_BYTES: usize = 128 << 20;
/// The memory that a record takes in addition to its text.
const RECORD_OVERHEAD_BYTES: usize = 160;

/// A record's key and value, as text.
pub(crate) type Identity = (Option<String>, String);

/// What is known about the records with one identity.
#[derive(Debug, Default)]
struct Sent {
    is_acknowledged: bool,
    is_transactional: bool,
}

/// The topic, partition, offset and value of an acknowledged record.
type Written = (String, i32, i64, String);

/// The ledger's state about a program.
#[derive(Debug, Default)]
pub(super) struct Program {
    cursor: Cursor,
    /// By topic, because a record that is sent again may go to another partition.
    sent: BTreeMap<String, BTreeMap<Identity, Sent>>,
    history: ClientHistory,
    /// The records of the transactions that have not committed.
    uncommitted: BTreeMap<TransactionId, BTreeSet<Written>>,
    acknowledged: usize,
    unchecked: usize,
    share_deliveries: usize,
    size_bytes: usize,
}

impl Program {
    pub(super) fn forget(&mut self, topic: &str) {
        self.sent.remove(topic);
        self.uncommitted.values_mut().for_each(|it| it.retain(|(name, ..)| name != topic));
    }
}

/// A tombstone has no value to be identified by, and the journal truncates large data.
fn identity(record: &journal::Record) -> Option<Identity> {
    let text = |data: &Data| data.is_whole().then(|| Payload::text_of(data.bytes()));
    let key = match &record.key {
        Some(key) => Some(text(key)?),
        None => None,
    };
    Some((key, text(record.value.as_ref()?)?))
}

impl Ledger {
    /// Forgets all records, and keeps the position in the journal.
    pub(crate) fn clear(&mut self) {
        let program = Program { cursor: self.program.cursor, ..Program::default() };
        *self = Self { program, ..Self::default() };
    }

    /// Notes what programs have written since the last call. It must precede a read of the logs,
    /// which would otherwise lack the latest acknowledged records.
    #[doc(hidden)]
    pub fn follow(&mut self, journal: &Journal) {
        let entries = self.program.cursor.advance(journal).entries;
        for call in program_calls(&entries) {
            let Change { transaction, attempts, .. } =
                self.program.history.add(call.position, call.entry);
            match call.api {
                ApiKey::Produce => {
                    // Each omitted partition has at least one record.
                    self.program.unchecked += call.omitted_partitions;
                    for (part, attempt) in call.parts().zip(&attempts) {
                        self.on_batch(part, &attempt.batch, transaction.as_ref().map(|(id, _)| id));
                    }
                }
                ApiKey::ShareFetch => {
                    let ranges = call.partitions.iter().flat_map(|it| &it.acquired);
                    let counts = ranges.map(|it| it.offsets().size_hint().0);
                    let total = &mut self.program.share_deliveries;
                    *total = counts.fold(*total, usize::saturating_add);
                }
                // Records under the same name were in a topic that has been deleted.
                ApiKey::CreateTopics if call.succeeded() => {
                    call.topics.iter().for_each(|topic| self.forget(topic));
                }
                _ => {}
            }
            if let Some((id, TransactionState::Committed)) = transaction {
                self.program
                    .uncommitted
                    .remove(&id)
                    .into_iter()
                    .flatten()
                    .for_each(|it| self.on_durable(it));
            }
        }
    }

    fn on_batch(&mut self, part: Part<'_>, attempt: &Batch, transaction: Option<&TransactionId>) {
        let batch = part.partition;
        let base = batch.offset.filter(|_| part.is_acknowledged());
        let is_transactional = transaction.is_some();
        if attempt.state >= BatchState::Appended {
            self.entry(&batch.topic, batch.partition).is_transactional |= is_transactional;
        }
        let mut unchecked = batch.record_count;
        for (position, record) in (0..).zip(&batch.records) {
            let fits = self.program.size_bytes < MAX_BYTES;
            let Some(identity) = identity(record).filter(|_| fits) else { continue };
            unchecked = unchecked.saturating_sub(1);
            let value = identity.1.clone();
            self.program.size_bytes += RECORD_OVERHEAD_BYTES + record.size_bytes() + value.len();
            let of_topic = self.program.sent.entry(batch.topic.clone()).or_default();
            let sent = of_topic.entry(identity).or_default();
            sent.is_transactional |= is_transactional;
            sent.is_acknowledged |= base.is_some();
            let Some(base) = base else { continue };
            let written = (batch.topic.clone(), batch.partition, base + position, value);
            match transaction {
                Some(it) => {
                    _ = self.program.uncommitted.entry(it.clone()).or_default().insert(written)
                }
                None => self.on_durable(written),
            }
        }
        if !batch.retry {
            self.program.unchecked += unchecked;
        }
    }

    fn on_durable(&mut self, (topic, partition, offset, value): Written) {
        let is_new = self.note_durable((&topic, partition), offset, value);
        self.program.acknowledged += usize::from(is_new);
    }

    fn sent_by_program(&self, topic: &str, record: &Record) -> Option<(&Identity, &Sent)> {
        let of_topic = self.program.sent.get(topic)?;
        of_topic.get_key_value(&(record.key_text().cloned(), record.value_text()?.clone()))
    }

    /// Whether a record of a log is from a transaction of the program that has not committed.
    pub(super) fn is_uncommitted(&self, topic: &str, partition: i32, record: &Record) -> bool {
        self.sent_by_program(topic, record).is_some_and(|((_, value), sent)| {
            let produced = self.get(topic, partition);
            sent.is_transactional
                && !produced
                    .is_some_and(|it| it.acknowledged.contains(&(record.offset, value.clone())))
        })
    }

    /// Counts the program's surplus copies in one log. `seen` collects the records of all logs.
    pub(crate) fn count_program_copies(
        &self,
        (topic, partition): (&str, i32),
        log: &[Record],
        seen: &mut BTreeMap<String, BTreeSet<Identity>>,
    ) -> usize {
        let (produced, seen) = (self.get(topic, partition), seen.entry(topic.into()).or_default());
        let visible = log.iter().filter(|record| !self.is_uncommitted(topic, partition, record));
        let own = visible.filter_map(|record| Some(self.sent_by_program(topic, record)?.0));
        // `Ledger::count` covers the values that the scenario has written too.
        own.filter(|(_, value)| !produced.is_some_and(|it| it.expected.contains_key(value)))
            .filter(|identity| !seen.insert((*identity).clone()))
            .count()
    }

    /// Sets the counts that concern only programs.
    pub(crate) fn count_program(&self, tally: &mut Tally) {
        let program = &self.program;
        let in_transactions = |is_in_doubt: bool| -> usize {
            let selected = program.uncommitted.iter().filter(|(id, _)| {
                let state = program.history.transactions().get(id).map(|it| it.state);
                state.is_none_or(|it| it == TransactionState::InDoubt) == is_in_doubt
            });
            selected.map(|(_, records)| records.len()).sum()
        };
        let sent = program.sent.values().flat_map(BTreeMap::values);
        tally.unacknowledged = sent.filter(|it| !it.is_acknowledged).count();
        tally.from_program = program.acknowledged;
        tally.uncommitted = in_transactions(false);
        tally.unchecked = program.unchecked + in_transactions(true);
        tally.share_deliveries = program.share_deliveries;
        tally.missed_entries = program.cursor.missed();
    }
}

#[cfg(test)]
mod tests;
