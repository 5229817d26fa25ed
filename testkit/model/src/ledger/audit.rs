//! Finds lost and duplicated values in a growing log, without examining a record twice.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::{Ledger, allowed_copies, is_lost};
use crate::Record;
use crate::log_files::{Appended, LogCursor, ReplicaFiles};

/// The size of the logs whose audits are kept. Beyond it, a check reads its log from the start.
const MAX_KEPT_BYTES: usize = 64 << 20;

/// The state of one partition's check.
#[derive(Debug, Default)]
pub(super) struct Audit {
    cursor: LogCursor,
    log: Vec<Record>,
    /// The number of copies of each value in `log`.
    copies: BTreeMap<String, usize>,
    /// The acknowledged records that have not been found in `log`.
    pub(super) unconfirmed: BTreeSet<(i64, String)>,
    /// The values that may have surplus copies. Only a new record can add one, because the number
    /// of allowed copies never falls.
    suspects: BTreeSet<String>,
}

/// The values that [`Ledger::lost`] and, in any order, [`Ledger::duplicated`] would return.
#[derive(Debug)]
pub(crate) struct Findings {
    pub(crate) lost: Vec<String>,
    pub(crate) duplicated: Vec<String>,
    /// The missing values that compaction could explain. `lost` omits them if the topic is compacted.
    pub(crate) gaps: Vec<String>,
    /// The number of records that this check decoded or looked up.
    #[cfg(test)]
    examined: usize,
}

impl Ledger {
    /// Checks a whole log that is not compacted, and keeps nothing for the next check.
    pub(crate) fn audit_records(
        &self,
        of: (&str, i32),
        log_start: i64,
        log: &[Record],
    ) -> Findings {
        Findings {
            lost: self.lost(of.0, of.1, log_start, log),
            duplicated: self.duplicated(of.0, of.1, log),
            gaps: Vec::new(),
            #[cfg(test)]
            examined: log.len(),
        }
    }

    /// Checks a replica's log from `log_start` on. Returns `None` if it has over `max_records`.
    pub(crate) fn audit(
        &mut self,
        (topic, partition): (&str, i32),
        files: &ReplicaFiles,
        log_start: i64,
        max_records: usize,
    ) -> Result<Option<Findings>> {
        let key = (topic.to_owned(), partition);
        let mut audit = self.audits.remove(&key).unwrap_or_default();
        let Appended { is_whole_log, records } =
            files.read_appended(&mut audit.cursor, log_start, max_records + 1)?;
        let produced = self.partitions.get(&key);
        if is_whole_log {
            let unconfirmed = produced.map(|it| it.acknowledged.clone()).unwrap_or_default();
            audit = Audit { cursor: audit.cursor, unconfirmed, ..Audit::default() };
        }
        if audit.log.len() + records.len() > max_records {
            return Ok(None);
        }
        for value in records.iter().filter_map(Record::value_text) {
            *audit.copies.entry(value.clone()).or_default() += 1;
            audit.suspects.insert(value.clone());
        }
        #[cfg(test)]
        let examined = records.len() + audit.unconfirmed.len() + audit.suspects.len();
        audit.log.extend(records);
        audit.unconfirmed.retain(|record| is_lost(record, log_start, &audit.log));
        audit.suspects.retain(|value| audit.copies[value] > allowed_copies(produced, value));
        let is_gap = |offset| produced.is_some_and(|it| it.is_gap(offset, &audit.log));
        let values = |is_wanted: &dyn Fn(i64) -> bool| -> Vec<String> {
            let wanted = audit.unconfirmed.iter().filter(|(offset, _)| is_wanted(*offset));
            wanted.map(|(_, value)| value.clone()).collect()
        };
        let is_compacted = self.is_compacted(topic);
        let mut duplicated = Vec::new();
        for value in &audit.suspects {
            let surplus = audit.copies[value] - allowed_copies(produced, value);
            duplicated.extend(std::iter::repeat_n(value.clone(), surplus));
        }
        if !duplicated.is_empty() && produced.is_some_and(|it| it.is_transactional) {
            // Which copies are committed can change without a new record.
            duplicated = self.duplicated(topic, partition, &audit.log);
        }
        let findings = Findings {
            lost: values(&|offset| !(is_compacted && is_gap(offset))),
            gaps: values(&is_gap),
            duplicated,
            #[cfg(test)]
            examined,
        };
        self.audits.insert(key, audit);
        if self.audits.values().map(|it| it.cursor.size_bytes()).sum::<usize>() > MAX_KEPT_BYTES {
            self.audits.clear();
        }
        Ok(Some(findings))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use protocol::Offset;
    use protocol::records::BatchBuilder;
    use storage::memory::SimDisk;
    use storage::{Disk, DiskFile, DynDisk, DynFile, OpenMode};

    use super::*;
    use crate::driver::NodeFiles;

    /// A replica of `t-0` with ten records in each segment, and the ledger of its producer.
    struct Fixture {
        node: NodeFiles,
        ledger: Ledger,
    }

    impl Fixture {
        fn new() -> Self {
            let disk = DynDisk::new(SimDisk::new());
            disk.create_dir_all(Path::new("/logs/t-0")).unwrap();
            let node = NodeFiles { disk, log_dirs: vec!["/logs".into()] };
            Self { node, ledger: Ledger::default() }
        }

        fn segment(&self, offset: i64) -> DynFile {
            let path = format!("/logs/t-0/{:020}.log", offset / 10 * 10);
            self.node.disk.open(Path::new(&path), OpenMode::Create).unwrap()
        }

        fn append(&self, offset: i64, value: &str) {
            let mut batch = BatchBuilder::new(Offset(offset));
            batch.append(0, None, Some(value.as_bytes()), []).unwrap();
            let segment = self.segment(offset);
            segment.write_at(&[&batch.build().unwrap()], segment.len().unwrap()).unwrap();
        }

        fn produce(&mut self, offset: i64, value: &str) {
            self.append(offset, value);
            self.ledger.acknowledged("t", 0, offset, &[value.to_owned()]);
        }

        /// Audits the log, and checks the findings against a full read.
        fn audit(&mut self, from: i64) -> Findings {
            let files = ReplicaFiles::find(&self.node, "t", 0).unwrap().unwrap();
            let findings = self.ledger.audit(("t", 0), &files, from, 1000).unwrap().unwrap();
            let log = files.read_last(from, 1000).unwrap();
            assert_eq!(findings.lost, self.ledger.lost("t", 0, from, &log));
            let mut duplicated = self.ledger.duplicated("t", 0, &log);
            duplicated.sort_unstable();
            assert_eq!(findings.duplicated, duplicated);
            findings
        }
    }

    #[test]
    fn a_check_after_each_write_examines_only_that_write() {
        let mut fixture = Fixture::new();
        for offset in 0..100 {
            fixture.produce(offset, &(offset / 2).to_string());
            assert_eq!(fixture.audit(0).examined, 3, "offset {offset}");
        }
        let files = ReplicaFiles::find(&fixture.node, "t", 0).unwrap().unwrap();
        for _ in 0..2 {
            assert!(fixture.ledger.audit(("t", 0), &files, 0, 99).unwrap().is_none());
        }
    }

    #[test]
    fn a_change_to_records_that_were_already_checked_is_noticed() {
        let mut fixture = Fixture::new();
        (0..21).for_each(|offset| fixture.produce(offset, &format!("v{offset}")));
        assert!(fixture.audit(0).lost.is_empty());

        // Another value replaces the last one, at the same length.
        fixture.segment(20).set_len(0).unwrap();
        fixture.append(20, "v19");
        let findings = fixture.audit(0);
        assert_eq!((findings.lost, findings.duplicated), (vec!["v20".into()], vec!["v19".into()]));
        fixture.ledger.acknowledged("t", 0, 20, &["v19".to_owned()]);
        assert!(fixture.audit(0).duplicated.is_empty());

        // The last batch of an earlier segment is damaged, and then repaired.
        let segment = fixture.segment(0);
        let intact = segment.read_all().unwrap();
        segment.write_at(&[b"?"], intact.len() as u64 - 2).unwrap();
        assert_eq!(fixture.audit(0).lost, ["v9", "v20"]);
        assert_eq!(fixture.audit(10).lost, ["v20"]);
        assert_eq!(fixture.audit(0).lost, ["v9", "v20"]);
        segment.write_at(&[&intact], 0).unwrap();
        assert_eq!(fixture.audit(0).lost, ["v20"]);

        // A batch that overlaps the previous one is not part of the log.
        fixture.append(20, "v20");
        assert_eq!(fixture.audit(0).lost, ["v20"]);

        fixture.node.disk.remove_file(Path::new("/logs/t-0/00000000000000000020.log")).unwrap();
        assert_eq!(fixture.audit(0).lost, ["v19", "v20"]);
    }
}
