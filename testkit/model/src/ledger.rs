//! Remembers what was produced and acknowledged, to find lost and duplicated records.

mod audit;
mod program;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use crate::Record;
use crate::text::count;
use audit::Audit;
pub(crate) use audit::Findings;
use program::Program;

/// The number of acknowledged, lost and duplicated records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize)]
#[non_exhaustive]
pub struct Tally {
    /// Records that a broker acknowledged.
    pub acknowledged: usize,
    /// Acknowledged records that the leader no longer has.
    pub lost: usize,
    /// Surplus copies of produced values in the leader's log.
    pub duplicated: usize,
    /// Acknowledged records that are missing where compaction may have removed them. They may also
    /// have been lost, but `lost` does not include them.
    pub uncounted: usize,
    /// Acknowledged records that are not on the replica's disk, and could not be read from the remote
    /// tier. `lost` and `duplicated` do not cover them.
    pub unread_in_tier: usize,
    /// Partitions that no node reported, so that their replicas and offsets are unknown. `lost` and
    /// `duplicated` then have only what the files on the brokers' disks prove.
    pub unreported_partitions: usize,
    /// The part of `acknowledged` that a program wrote, according to the client journal.
    pub from_program: usize,
    /// Distinct records that a program sent, and for which it never got an acknowledgement.
    pub unacknowledged: usize,
    /// A program's records in transactions that were aborted or are open.
    pub uncommitted: usize,
    /// A program's records that were not checked: tombstones, those that exceed a size limit, and
    /// those of a transaction whose outcome is unknown.
    pub unchecked: usize,
    /// Journal entries that were dropped, with any records that they held.
    pub missed_entries: u64,
    /// The deliveries of records to a program's share consumers. `duplicated` covers only logs.
    pub share_deliveries: usize,
}

impl Tally {
    /// Describes a program's records that `lost` and `duplicated` should cover but do not.
    pub fn unchecked_records(&self) -> Option<String> {
        let entries = match self.missed_entries {
            0 => None,
            1 => Some("those in 1 dropped journal entry".to_owned()),
            count => Some(format!("those in {count} dropped journal entries")),
        };
        let records =
            (self.unchecked > 0).then(|| format!("{} that cannot be checked", self.unchecked));
        records.into_iter().chain(entries).reduce(|all, next| format!("{all}, {next}"))
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { acknowledged, lost, duplicated, .. } = self;
        if self.unreported_partitions > 0 && lost + duplicated == 0 {
            let partitions = count(self.unreported_partitions, "partition");
            return write!(
                f,
                "{acknowledged} acknowledged; losses and duplicates not counted, because no node \
                 reports {partitions}"
            );
        }
        write!(f, "{acknowledged} acknowledged, {lost} lost, {duplicated} duplicated")?;
        let omitted = [
            (self.uncounted, "that compaction may have removed"),
            (self.unread_in_tier, "that could not be read from the tier"),
            (self.unacknowledged, "never acknowledged"),
            (self.uncommitted, "in transactions that did not commit"),
            (self.share_deliveries, "delivered to share consumers"),
        ];
        let omitted = omitted.iter().filter(|(count, _)| *count > 0);
        let omitted = omitted.map(|(count, what)| format!("{count} {what}"));
        match Vec::from_iter(omitted.chain(self.unchecked_records())).join(", ") {
            omitted if omitted.is_empty() => Ok(()),
            omitted => write!(f, "; not counted: {omitted}"),
        }
    }
}

#[derive(Debug, Default)]
struct Produced {
    /// The offset and value of each acknowledged record.
    acknowledged: BTreeSet<(i64, String)>,
    /// For each value that was sent, the number of copies that the producer expects in the log.
    expected: BTreeMap<String, usize>,
    /// Whether any record was part of a transaction.
    is_transactional: bool,
    /// The log end offset of the replica that is being checked, if it reported one.
    log_end: Option<i64>,
}

impl Produced {
    /// Whether compaction could explain that `log` has no record at `offset`. It keeps offsets, and
    /// removes a log's last record only if a transaction marker follows.
    fn is_gap(&self, offset: i64, log: &[Record]) -> bool {
        let found = log.binary_search_by_key(&offset, |record| record.offset);
        let may_precede_marker =
            self.is_transactional && self.log_end.is_none_or(|end| offset < end);
        found.is_err_and(|next| next < log.len() || may_precede_marker)
    }
}

/// The records that were produced to each partition.
#[derive(Debug, Default)]
pub struct Ledger {
    partitions: BTreeMap<(String, i32), Produced>,
    /// The number of acknowledged records in topics that were deleted.
    deleted: usize,
    /// The topics that are or were compacted. Their gaps outlast a change of the policy.
    compacted: BTreeSet<String>,
    /// The topics that are or were tiered.
    pub(crate) tiered: BTreeSet<String>,
    /// What repeated checks of a partition have established so far.
    audits: BTreeMap<(String, i32), Audit>,
    program: Program,
}

impl Ledger {
    fn entry(&mut self, topic: &str, partition: i32) -> &mut Produced {
        self.partitions.entry((topic.to_owned(), partition)).or_default()
    }

    fn get(&self, topic: &str, partition: i32) -> Option<&Produced> {
        self.partitions.get(&(topic.to_owned(), partition))
    }

    /// Notes values that were sent. With `acks=0`, set `assume_written`: sending such a value again
    /// is not a retry.
    pub fn sent(&mut self, topic: &str, partition: i32, values: &[String], assume_written: bool) {
        let expected = &mut self.entry(topic, partition).expected;
        for value in values {
            *expected.entry(value.clone()).or_default() += usize::from(assume_written);
        }
    }

    /// Notes a batch that was acknowledged at offset `base`. A repeated acknowledgement of the same
    /// records counts once.
    pub fn acknowledged(&mut self, topic: &str, partition: i32, base: i64, values: &[String]) {
        self.entry(topic, partition);
        for (offset, value) in (base..).zip(values) {
            let is_new = self.note_durable((topic, partition), offset, value.clone());
            let expected = &mut self.entry(topic, partition).expected;
            *expected.entry(value.clone()).or_default() += usize::from(is_new);
        }
    }

    /// Notes a record that must stay in the log, and returns whether it is new.
    fn note_durable(
        &mut self,
        (topic, partition): (&str, i32),
        offset: i64,
        value: String,
    ) -> bool {
        if let Some(audit) = self.audits.get_mut(&(topic.to_owned(), partition)) {
            audit.unconfirmed.insert((offset, value.clone()));
        }
        self.entry(topic, partition).acknowledged.insert((offset, value))
    }

    pub(crate) fn mark_transactional(&mut self, topic: &str, partition: i32) {
        self.entry(topic, partition).is_transactional = true;
    }

    pub(crate) fn set_log_end(&mut self, topic: &str, partition: i32, log_end: Option<i64>) {
        if let Some(produced) = self.partitions.get_mut(&(topic.to_owned(), partition)) {
            produced.log_end = log_end;
        }
    }

    pub(crate) fn mark_compacted(&mut self, topic: &str) {
        self.compacted.insert(topic.to_owned());
    }

    /// Whether a topic is known to have been compacted at any time. If the engine did not configure
    /// it so, it finds out when a check meets a gap in the log.
    pub fn is_compacted(&self, topic: &str) -> bool {
        self.compacted.contains(topic)
    }

    /// Forgets a topic that was deleted.
    pub fn forget(&mut self, topic: &str) {
        let of_topic = self.partitions.iter().filter(|((name, _), _)| name == topic);
        self.deleted += of_topic.map(|(_, produced)| produced.acknowledged.len()).sum::<usize>();
        self.partitions.retain(|(name, _), _| name != topic);
        self.audits.retain(|(name, _), _| name != topic);
        self.compacted.remove(topic);
        self.tiered.remove(topic);
        self.program.forget(topic);
    }

    /// The counts of deleted topics, whose records were acknowledged but are not lost.
    pub fn deleted(&self) -> Tally {
        Tally { acknowledged: self.deleted, ..Tally::default() }
    }

    /// The partitions that were produced to.
    pub fn partitions(&self) -> Vec<(String, i32)> {
        self.partitions.keys().cloned().collect()
    }

    /// The acknowledged values that `log` lacks. Records below `log_start` were deleted, not lost.
    /// Those that compaction may have removed from a [compacted](Self::is_compacted) topic are omitted.
    pub fn lost(&self, topic: &str, partition: i32, log_start: i64, log: &[Record]) -> Vec<String> {
        let Some(produced) = self.get(topic, partition) else { return Vec::new() };
        let is_compacted = self.is_compacted(topic);
        let missing = produced.acknowledged.iter().filter(|record| is_lost(record, log_start, log));
        missing
            .filter(|(offset, _)| !(is_compacted && produced.is_gap(*offset, log)))
            .map(|(_, value)| value.clone())
            .collect()
    }

    /// The number of acknowledged records from `log_start` on whose absence compaction could explain.
    pub(crate) fn gaps(&self, of: (&str, i32), log_start: i64, log: &[Record]) -> usize {
        let Some(produced) = self.get(of.0, of.1) else { return 0 };
        let offsets = produced.acknowledged.iter().map(|(offset, _)| *offset);
        offsets.filter(|offset| *offset >= log_start && produced.is_gap(*offset, log)).count()
    }

    /// The number of acknowledged records at `offsets`.
    pub(crate) fn acknowledged_at(&self, of: (&str, i32), offsets: Range<i64>) -> usize {
        let acknowledged = self.get(of.0, of.1).into_iter().flat_map(|it| &it.acknowledged);
        acknowledged.filter(|(offset, _)| offsets.contains(offset)).count()
    }

    /// The surplus copies in `log`: those of a value beyond the first, and beyond the number of
    /// its acknowledgements. This includes values from other producers, but not those of a
    /// transaction that the client journal shows as uncommitted.
    pub fn duplicated(&self, topic: &str, partition: i32, log: &[Record]) -> Vec<String> {
        let produced = self.get(topic, partition);
        let mut copies: BTreeMap<&String, usize> = BTreeMap::new();
        let mut surplus = Vec::new();
        let visible = log.iter().filter(|record| !self.is_uncommitted(topic, partition, record));
        for value in visible.filter_map(Record::value_text) {
            let seen = copies.entry(value).or_default();
            *seen += 1;
            if *seen > allowed_copies(produced, value) {
                surplus.push(value.clone());
            }
        }
        surplus
    }

    /// Adds one partition's counts to `tally`. Values from other producers are not counted.
    pub fn count(&self, tally: &mut Tally, of: (&str, i32), log_start: i64, log: &[Record]) {
        let Some(produced) = self.get(of.0, of.1) else { return };
        let mut duplicated = self.duplicated(of.0, of.1, log);
        duplicated.retain(|value| produced.expected.contains_key(value));
        tally.acknowledged += produced.acknowledged.len();
        tally.lost += self.lost(of.0, of.1, log_start, log).len();
        tally.duplicated += duplicated.len();
        if self.is_compacted(of.0) {
            tally.uncounted += self.gaps(of, log_start, log);
        }
    }
}

fn is_lost((offset, value): &(i64, String), log_start: i64, log: &[Record]) -> bool {
    let found = log.binary_search_by_key(offset, |record| record.offset);
    *offset >= log_start && !found.is_ok_and(|at| log[at].value_text() == Some(value))
}

fn allowed_copies(produced: Option<&Produced>, value: &str) -> usize {
    produced.and_then(|it| it.expected.get(value)).map_or(1, |count| (*count).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn strings(values: &[&str]) -> Vec<String> {
        values.iter().map(ToString::to_string).collect()
    }

    pub(super) fn log(values: &[&str]) -> Vec<Record> {
        let record = |(offset, value)| Record { offset, value: Some(value), ..Record::default() };
        (0..).zip(strings(values)).map(record).collect()
    }

    #[test]
    fn a_record_is_lost_unless_its_offset_has_its_value_or_was_deleted() {
        let mut ledger = Ledger::default();
        ledger.acknowledged("t", 0, 0, &strings(&["a", "b", "c"]));
        assert_eq!(ledger.lost("t", 0, 0, &log(&["a", "c"])), ["b", "c"]);
        assert_eq!(ledger.lost("t", 0, 2, &[]), ["c"]);
        ledger.forget("t");
        assert!(ledger.lost("t", 0, 0, &[]).is_empty());
    }

    #[test]
    fn compaction_explains_a_gap_but_not_a_replaced_record_or_a_missing_tail() {
        let mut ledger = Ledger::default();
        ledger.acknowledged("t", 0, 0, &strings(&["gap", "replaced", "kept", "tail"]));
        let log = &log(&["gap", "other", "kept"])[1..];
        assert_eq!(ledger.lost("t", 0, 0, log), ["gap", "replaced", "tail"]);
        ledger.mark_compacted("t");
        assert_eq!(ledger.lost("t", 0, 0, log), ["replaced", "tail"]);
        ledger.mark_transactional("t", 0);
        let mut tally = Tally::default();
        ledger.count(&mut tally, ("t", 0), 0, log);
        assert_eq!((tally.lost, tally.uncounted), (1, 2));
        ledger.set_log_end("t", 0, Some(3));
        assert_eq!(ledger.lost("t", 0, 0, log), ["replaced", "tail"], "no marker follows");
        ledger.forget("t");
        assert!(!ledger.is_compacted("t"));
    }

    #[test]
    fn a_retry_duplicates_a_value_but_a_second_acknowledged_write_does_not() {
        let mut ledger = Ledger::default();
        ledger.sent("t", 0, &strings(&["retried"]), false);
        ledger.acknowledged("t", 0, 1, &strings(&["retried", "twice", "twice"]));
        let log = log(&["retried", "retried", "twice", "twice", "foreign", "foreign"]);
        assert_eq!(ledger.duplicated("t", 0, &log), ["retried", "foreign"]);
        let mut tally = Tally::default();
        ledger.count(&mut tally, ("t", 0), 0, &log);
        assert_eq!(tally.to_string(), "3 acknowledged, 0 lost, 1 duplicated");
    }
}
