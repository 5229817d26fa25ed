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
use crate::journal::{self, Applied, Cursor, Data, Journal, Partition, Request};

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

/// A transaction that has not ended, as far as the journal shows.
#[derive(Debug, Default)]
struct Transaction {
    /// The topic, partition, offset and value of each acknowledged record.
    records: BTreeSet<(String, i32, i64, String)>,
    /// Whether the coordinator stopped while it handled the commit.
    is_in_doubt: bool,
}

/// The ledger's state about a program.
#[derive(Debug, Default)]
pub(super) struct Program {
    cursor: Cursor,
    /// By topic, because a record that is sent again may go to another partition.
    sent: BTreeMap<String, BTreeMap<Identity, Sent>>,
    /// By producer id and epoch. A transaction that its coordinator has aborted stays here.
    transactions: BTreeMap<(Option<i64>, Option<i16>), Transaction>,
    acknowledged: usize,
    aborted: usize,
    unchecked: usize,
    share_deliveries: usize,
    size_bytes: usize,
}

impl Program {
    pub(super) fn forget(&mut self, topic: &str) {
        self.sent.remove(topic);
        for transaction in self.transactions.values_mut() {
            transaction.records.retain(|(name, ..)| name != topic);
        }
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
        for request in
            entries.iter().filter(|it| it.is_from_program()).filter_map(|it| it.request())
        {
            match request.api_key() {
                Some(ApiKey::Produce) => {
                    // Each omitted partition has at least one record.
                    self.program.unchecked += request.omitted_partitions;
                    request.partitions.iter().for_each(|batch| self.on_batch(request, batch));
                }
                Some(ApiKey::EndTxn) => self.on_transaction_end(request),
                Some(ApiKey::ShareFetch) => {
                    let ranges = request.partitions.iter().flat_map(|it| &it.acquired);
                    let counts = ranges.map(|it| it.offsets().size_hint().0);
                    let total = &mut self.program.share_deliveries;
                    *total = counts.fold(*total, usize::saturating_add);
                }
                // Records under the same name were in a topic that has been deleted.
                Some(ApiKey::CreateTopics) if request.succeeded() => {
                    request.topics.iter().for_each(|topic| self.forget(topic));
                }
                _ => {}
            }
        }
    }

    fn on_batch(&mut self, request: &Request, batch: &Partition) {
        let base = batch.offset.filter(|_| request.acknowledged(batch));
        let is_transactional = request.transactional_id.is_some();
        if batch.applied || base.is_some() {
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
            if is_transactional {
                let producer = (request.producer_id, request.producer_epoch);
                self.program.transactions.entry(producer).or_default().records.insert(written);
            } else {
                self.on_durable(written);
            }
        }
        if !batch.retry {
            self.program.unchecked += unchecked;
        }
    }

    fn on_transaction_end(&mut self, request: &Request) {
        let producer = (request.producer_id, request.producer_epoch);
        let Some(transaction) = self.program.transactions.get_mut(&producer) else { return };
        let commits = request.commit == Some(true);
        if request.applied != Applied::Yes {
            transaction.is_in_doubt |= commits && request.applied == Applied::Unknown;
            return;
        }
        let records = std::mem::take(&mut transaction.records);
        self.program.transactions.remove(&producer);
        if commits {
            records.into_iter().for_each(|written| self.on_durable(written));
        } else {
            self.program.aborted += records.len();
        }
    }

    fn on_durable(&mut self, (topic, partition, offset, value): (String, i32, i64, String)) {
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
            let selected = program.transactions.values().filter(|it| it.is_in_doubt == is_in_doubt);
            selected.map(|it| it.records.len()).sum()
        };
        let sent = program.sent.values().flat_map(BTreeMap::values);
        tally.unacknowledged = sent.filter(|it| !it.is_acknowledged).count();
        tally.from_program = program.acknowledged;
        tally.uncommitted = program.aborted + in_transactions(false);
        tally.unchecked = program.unchecked + in_transactions(true);
        tally.share_deliveries = program.share_deliveries;
        tally.missed_entries = program.cursor.missed();
    }
}

#[cfg(test)]
mod tests;
