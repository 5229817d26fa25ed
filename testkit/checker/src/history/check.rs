//! Validates a client history without access to any broker.
//!
//! Records acknowledged with acks=-1 are durable (the client's view of the high watermark rule,
//! H01). Offsets and records map one to one, and consumers read every record in order (INV-I15).
//! `read_committed` consumers see all of a transaction or none of it (INV-X1, INV-X2).
//!
//! A send that failed, has an unknown outcome or used weaker acks may or may not be read. These
//! rules do not hold for partitions subject to record deletion, compaction or re-creation under the
//! same name.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::transactions::{Transactions, Visibility};
use super::{Action, Operation, Phase, RecordName};

/// A property that every history must satisfy.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Rule {
    /// A record acknowledged with acks=-1 appears in the final read and in any read that passes its
    /// offset.
    Lost,
    /// Each offset holds at most one record.
    OneRecordPerOffset,
    /// Each record appears at no more than one offset.
    OneOffsetPerRecord,
    /// A consumer reads in offset order.
    Order,
    /// A consumer skips no record.
    Gap,
    /// Every record read was sent earlier.
    Unsent,
    /// `read_committed` consumers see no record of an open or aborted transaction.
    Uncommitted,
    /// `read_committed` consumers see every record of a committed transaction.
    Torn,
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Rule::Lost => "lost",
            Rule::OneRecordPerOffset => "two records at one offset",
            Rule::OneOffsetPerRecord => "one record at two offsets",
            Rule::Order => "out of order",
            Rule::Gap => "gap",
            Rule::Unsent => "not sent",
            Rule::Uncommitted => "not committed",
            Rule::Torn => "torn transaction",
        })
    }
}

/// A violation of a [`Rule`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Anomaly {
    /// The violated rule.
    pub rule: Rule,
    /// Human-readable description.
    pub what: String,
    /// Indexes of the operations that demonstrate the violation.
    pub lines: Vec<u64>,
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.rule, self.what)
    }
}

/// The result of checking a history.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Report {
    /// Anomalies found; empty if the history is valid.
    pub broken: Vec<Anomaly>,
    /// Number of records sent.
    pub sent: usize,
    /// Number of records acknowledged with acks=-1.
    pub acknowledged: usize,
    /// Acknowledged records that no poll returned, except aborted ones. They are not necessarily
    /// lost: consumers may not have reached them.
    pub unseen: usize,
    /// Number of successful polls.
    pub polls: usize,
    /// Number of records returned by polls.
    pub read: usize,
    /// Transactions whose commit was acknowledged.
    pub committed: usize,
    /// Transactions whose abort was acknowledged.
    pub aborted: usize,
}

/// A record observed at some offset, and the line that reported it.
#[derive(Clone, Copy)]
struct Observation<'a> {
    name: &'a RecordName,
    line: u64,
}

/// A record in a send invocation.
struct SentRecord<'a> {
    name: &'a RecordName,
    invoked: u64,
    may_repeat: bool,
}

/// A record that must not be lost, because it was acknowledged with acks=-1 or read.
#[derive(Clone, Copy)]
struct DurableRecord<'a> {
    name: &'a RecordName,
    offset: Option<i64>,
    line: u64,
}

/// A successful poll.
struct Poll<'a> {
    invoked: u64,
    line: u64,
    /// The poll must contain every record from this offset up to its last one.
    covers_from: i64,
    /// Offset and line of the last record that the process read since its assignment.
    after: Option<(i64, u64)>,
    records: &'a [(i64, RecordName)],
    read_committed: bool,
}

/// The combined final polls of one process.
#[derive(Default)]
struct FinalRead<'a> {
    invoked: u64,
    from: i64,
    line: u64,
    records: BTreeMap<i64, &'a RecordName>,
    has_failed: bool,
    read_committed: bool,
}

/// A partition as its clients saw it.
struct Partition<'a> {
    name: &'a str,
    transactions: &'a Transactions<'a>,
    sent: Vec<SentRecord<'a>>,
    acked: Vec<DurableRecord<'a>>,
    polls: Vec<Poll<'a>>,
    final_reads: BTreeMap<u64, FinalRead<'a>>,
}

/// A process's read position in one partition.
#[derive(Clone, Copy)]
struct Position {
    next: i64,
    last: Option<(i64, u64)>,
}

/// Checks a history against every [`Rule`].
pub fn check(operations: &[Operation]) -> Report {
    check_with(operations, false)
}

/// If `is_partial`, clients may have written or read records in operations that are not listed.
pub(super) fn check_with(operations: &[Operation], is_partial: bool) -> Report {
    let transactions = Transactions::of(operations, is_partial);
    let (committed, aborted) = transactions.ended();
    let broken = transactions.ended_twice().collect();
    let mut report = Report { broken, committed, aborted, ..Report::default() };
    for partition in by_partition(operations, &transactions, is_partial).values() {
        partition.check(&mut report);
    }
    report
}

fn by_partition<'a>(
    operations: &'a [Operation],
    transactions: &'a Transactions<'a>,
    is_partial: bool,
) -> BTreeMap<&'a str, Partition<'a>> {
    let mut partitions: BTreeMap<&str, Partition<'_>> = BTreeMap::new();
    let mut open: BTreeMap<u64, &Operation> = BTreeMap::new();
    let mut positions: BTreeMap<(u64, &str), Position> = BTreeMap::new();
    // Only a send's completion shows whether it may be duplicated, so this needs its own pass.
    let repeats: BTreeSet<u64> = retried_sends(operations);
    for operation in operations {
        let name = operation.partition.as_str();
        let partition =
            partitions.entry(name).or_insert_with(|| Partition::new(name, transactions));
        let process = operation.process;
        let key = (process, name);
        if operation.phase == Phase::Invoke {
            open.insert(process, operation);
            if let Action::Send { records, .. } = &operation.act {
                let (invoked, may_repeat) = (operation.index, repeats.contains(&operation.index));
                let sent = records.iter().map(|(_, name)| SentRecord { name, invoked, may_repeat });
                partition.sent.extend(sent);
            }
            continue;
        }
        let invoked = open.remove(&process).map_or(operation.index, |invoked| invoked.index);
        match (&operation.act, operation.phase) {
            (Action::Send { acks: -1, records, .. }, Phase::Ok) => {
                let line = operation.index;
                let kept = records.iter().map(|(offset, name)| DurableRecord {
                    name,
                    offset: *offset,
                    line,
                });
                partition.acked.extend(kept);
            }
            (Action::Assign { from }, Phase::Ok) => {
                positions.insert(key, Position { next: *from, last: None });
            }
            (Action::Poll { from, records, is_final, read_committed }, phase) => {
                if *is_final {
                    partition.on_final(operation, invoked, *from, records, *read_committed);
                }
                if phase == Phase::Ok {
                    let first = Position { next: *from, last: None };
                    let position = positions.entry(key).or_insert(first);
                    partition.polls.push(Poll {
                        invoked,
                        line: operation.index,
                        covers_from: if is_partial {
                            position.next.max(*from)
                        } else {
                            position.next
                        },
                        after: position.last,
                        records,
                        read_committed: *read_committed,
                    });
                    if let Some((offset, _)) = records.last() {
                        let last = Some((*offset, operation.index));
                        *position = Position { next: offset.saturating_add(1), last };
                    }
                }
            }
            _ => {}
        }
    }
    partitions
}

/// Returns the invocation indexes of sends that may have been duplicated.
fn retried_sends(operations: &[Operation]) -> BTreeSet<u64> {
    let mut open: BTreeMap<u64, u64> = BTreeMap::new();
    let mut repeats = BTreeSet::new();
    for operation in operations {
        if operation.phase == Phase::Invoke {
            open.insert(operation.process, operation.index);
        }
        if let Action::Send { may_repeat: true, .. } = operation.act {
            repeats.extend(open.get(&operation.process));
        }
    }
    repeats
}

impl<'a> Partition<'a> {
    fn new(name: &'a str, transactions: &'a Transactions<'a>) -> Self {
        let (sent, acked, polls, final_reads) = Default::default();
        Self { name, transactions, sent, acked, polls, final_reads }
    }

    fn visibility(
        &self,
        offset: i64,
        name: &'a RecordName,
        read_committed: bool,
    ) -> Visibility<'a> {
        if read_committed {
            self.transactions.visibility((self.name, offset, name))
        } else {
            Visibility::NonTransactional
        }
    }

    fn on_final(
        &mut self,
        operation: &Operation,
        invoked: u64,
        from: i64,
        records: &'a [(i64, RecordName)],
        read_committed: bool,
    ) {
        let first = FinalRead { invoked, from, read_committed, ..FinalRead::default() };
        let last = self.final_reads.entry(operation.process).or_insert(first);
        last.line = operation.index;
        last.has_failed |= operation.phase != Phase::Ok;
        last.records.extend(records.iter().map(|(offset, name)| (*offset, name)));
    }

    fn check(&self, report: &mut Report) {
        let name = self.name;
        let mut found = Vec::new();
        let read = self.read();
        let known = self.known();
        for (offset, observed) in &known {
            check_single_record(*offset, observed, &mut found);
        }
        self.check_duplicates(&known, &mut found);
        self.check_sent(&mut found);
        let mut lost = BTreeSet::new();
        self.check_final_reads(&mut lost, &mut found);
        for poll in &self.polls {
            poll.check_order(&mut found);
            self.check_committed(poll, &mut found);
            self.check_gaps(poll, &known, &read, &mut lost, &mut found);
        }
        let is_seen = |record: &&DurableRecord<'a>| match record.offset {
            Some(offset) => {
                read.contains(&(offset, record.name))
                    || self.transactions.is_aborted((name, offset, record.name))
            }
            None => read.iter().any(|(_, name)| *name == record.name),
        };
        report.sent += self.sent.len();
        report.acknowledged += self.acked.len();
        report.unseen += self.acked.len() - self.acked.iter().filter(is_seen).count();
        report.polls += self.polls.len();
        report.read += self.polls.iter().map(|poll| poll.records.len()).sum::<usize>();
        found.sort_by_key(|broken| broken.rule);
        report.broken.extend(
            found
                .into_iter()
                .map(|broken| Anomaly { what: format!("{name}: {}", broken.what), ..broken }),
        );
    }

    /// Returns every record that any consumer read.
    fn read(&self) -> BTreeSet<(i64, &'a RecordName)> {
        let records = self.polls.iter().flat_map(|poll| poll.records);
        records.map(|(offset, name)| (*offset, name)).collect()
    }

    /// Returns the distinct records that clients observed at each offset.
    fn known(&self) -> BTreeMap<i64, Vec<Observation<'a>>> {
        let mut known: BTreeMap<i64, Vec<Observation<'a>>> = BTreeMap::new();
        let durable = self.acked.iter().filter_map(|record| {
            Some((record.offset?, Observation { name: record.name, line: record.line }))
        });
        let read = self.polls.iter().flat_map(|poll| {
            let line = poll.line;
            poll.records.iter().map(move |(offset, name)| (*offset, Observation { name, line }))
        });
        for (offset, observed) in durable.chain(read) {
            let actual = known.entry(offset).or_default();
            if actual.iter().all(|other| other.name != observed.name) {
                actual.push(observed);
            }
        }
        known
    }

    fn check_duplicates(
        &self,
        known: &BTreeMap<i64, Vec<Observation<'a>>>,
        found: &mut Vec<Anomaly>,
    ) {
        let mut locations: BTreeMap<&RecordName, Vec<(i64, u64)>> = BTreeMap::new();
        for (offset, observed) in known {
            for observed in observed.iter().filter(|observed| observed.name.is_some()) {
                locations.entry(observed.name).or_default().push((*offset, observed.line));
            }
        }
        let mut sent: BTreeMap<&RecordName, (usize, bool)> = BTreeMap::new();
        for record in &self.sent {
            let times = sent.entry(record.name).or_default();
            *times = (times.0 + 1, times.1 || record.may_repeat);
        }
        for (name, locations) in locations {
            let (times, may_repeat) = sent.get(name).copied().unwrap_or_default();
            if locations.len() > times.max(1) && !may_repeat {
                let offsets: Vec<i64> = locations.iter().map(|(offset, _)| *offset).collect();
                found.push(Anomaly {
                    rule: Rule::OneOffsetPerRecord,
                    what: format!(
                        "{} appears at offsets {offsets:?} but was sent {times} time(s)",
                        describe(name)
                    ),
                    lines: sorted(locations.iter().map(|(_, line)| *line)),
                });
            }
        }
    }

    fn check_sent(&self, found: &mut Vec<Anomaly>) {
        let mut first: BTreeMap<&RecordName, u64> = BTreeMap::new();
        for record in &self.sent {
            first.entry(record.name).or_insert(record.invoked);
        }
        let mut reported = BTreeSet::new();
        for poll in &self.polls {
            for (offset, name) in poll.records.iter().filter(|(_, name)| name.is_some()) {
                let invoked = first.get(name);
                if invoked.is_some_and(|invoked| *invoked < poll.line) || !reported.insert(name) {
                    continue;
                }
                let when =
                    if invoked.is_some() { "before it was sent" } else { "but was never sent" };
                found.push(Anomaly {
                    rule: Rule::Unsent,
                    what: format!("{} was read at offset {offset} {when}", describe(name)),
                    lines: sorted(invoked.copied().into_iter().chain([poll.line])),
                });
            }
        }
    }

    fn check_committed(&self, poll: &Poll<'a>, found: &mut Vec<Anomaly>) {
        for (offset, name) in poll.records.iter().filter(|_| poll.read_committed) {
            if let Some((why, lines)) =
                self.transactions.forbids((self.name, *offset, name), poll.line)
            {
                found.push(Anomaly {
                    rule: Rule::Uncommitted,
                    what: format!(
                        "read_committed returned {} at offset {offset}, but {why}",
                        describe(name)
                    ),
                    lines: sorted(lines.into_iter().chain([poll.line])),
                });
            }
        }
    }

    /// Checks that each final read contains everything acknowledged or read before it started.
    fn check_final_reads(
        &self,
        lost: &mut BTreeSet<(i64, &'a RecordName)>,
        found: &mut Vec<Anomaly>,
    ) {
        for last in self.final_reads.values().filter(|last| !last.has_failed) {
            let read = self.polls.iter().flat_map(|poll| {
                poll.records.iter().map(|(offset, name)| {
                    (DurableRecord { name, offset: Some(*offset), line: poll.line }, "read")
                })
            });
            let durable = self.acked.iter().map(|record| (*record, "acknowledged")).chain(read);
            for (record, how) in durable.filter(|(record, _)| record.line < last.invoked) {
                let (is_present, key) = match record.offset {
                    Some(offset) if offset < last.from => continue,
                    Some(offset) => (last.records.get(&offset) == Some(&record.name), offset),
                    None if last.from > 0 => continue,
                    None => (last.records.values().any(|name| *name == record.name), -1),
                };
                let is_required = self.visibility(key, record.name, last.read_committed)
                    != Visibility::MaybeAborted;
                if is_present || !is_required || !lost.insert((key, record.name)) {
                    continue;
                }
                let at =
                    record.offset.map_or(String::new(), |offset| format!(" at offset {offset}"));
                let actual = last.records.get(&key);
                let actual = actual.map_or("nothing".to_owned(), |name| describe(name));
                found.push(Anomaly {
                    rule: Rule::Lost,
                    what: format!(
                        "{} was {how}{at}, but the final read found {actual}",
                        describe(record.name)
                    ),
                    lines: sorted([record.line, last.line]),
                });
            }
        }
    }

    /// Reports known records that the poll skipped. They count as lost if no consumer read them.
    fn check_gaps(
        &self,
        poll: &Poll<'a>,
        known: &BTreeMap<i64, Vec<Observation<'a>>>,
        read: &BTreeSet<(i64, &'a RecordName)>,
        lost: &mut BTreeSet<(i64, &'a RecordName)>,
        found: &mut Vec<Anomaly>,
    ) {
        let Some((end, _)) = poll.records.last().filter(|(end, _)| *end >= poll.covers_from) else {
            return;
        };
        let got: BTreeSet<i64> = poll.records.iter().map(|(offset, _)| *offset).collect();
        let missing = known.range(poll.covers_from..*end);
        for (offset, observed) in missing.filter(|(offset, _)| !got.contains(offset)) {
            let Some(observed) = observed.first() else { continue };
            let before = poll.after.map(|(_, line)| line);
            let (rule, evidence, line) =
                match self.visibility(*offset, observed.name, poll.read_committed) {
                    Visibility::Committed { transaction, line } => {
                        (Rule::Torn, format!("transaction {transaction} is committed"), Some(line))
                    }
                    Visibility::NonTransactional if read.contains(&(*offset, observed.name)) => {
                        (Rule::Gap, "another poll returned it".into(), before)
                    }
                    Visibility::NonTransactional if lost.insert((*offset, observed.name)) => {
                        (Rule::Lost, "it was acknowledged but never read".into(), before)
                    }
                    Visibility::NonTransactional | Visibility::MaybeAborted => continue,
                };
            let name = describe(observed.name);
            found.push(Anomaly {
                rule,
                what: format!(
                    "a consumer reached offset {end} but skipped {name} at {offset}; {evidence}"
                ),
                lines: sorted(line.into_iter().chain([observed.line, poll.line])),
            });
        }
    }
}

impl Poll<'_> {
    fn check_order(&self, found: &mut Vec<Anomaly>) {
        let mut before = self.after;
        for (offset, _) in self.records {
            if let Some((last, line)) = before
                && last >= *offset
            {
                found.push(Anomaly {
                    rule: Rule::Order,
                    what: format!("a consumer read offset {offset} after {last}"),
                    lines: sorted([line, self.invoked, self.line]),
                });
            }
            before = Some((*offset, self.line));
        }
    }
}

fn check_single_record(offset: i64, observed: &[Observation<'_>], found: &mut Vec<Anomaly>) {
    if observed.len() > 1 {
        let names: Vec<String> = observed.iter().map(|observed| describe(observed.name)).collect();
        found.push(Anomaly {
            rule: Rule::OneRecordPerOffset,
            what: format!("offset {offset} holds {}", names.join(" and ")),
            lines: sorted(observed.iter().map(|observed| observed.line)),
        });
    }
}

fn describe(name: &RecordName) -> String {
    name.as_deref().map_or("a tombstone".into(), |name| format!("{name:?}"))
}

fn sorted(lines: impl IntoIterator<Item = u64>) -> Vec<u64> {
    let lines: BTreeSet<u64> = lines.into_iter().collect();
    lines.into_iter().collect()
}
