//! Steps for compacted topics: keyed writes, waiting for the cleaner, and reading the table.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use testkit::backend::{CONSUMER, FetchParams, Node, TransactionalProducer, Uuid, one_fetch};
use testkit::client::{fetch_partition, read_records};
use testkit::model::Action;

use super::error_name;
use crate::runner::{Runner, TOPIC};

/// The key of the records that are written only to roll segments.
const FILLER: &str = "filler";
/// Longer than the scenarios' `segment.ms`.
const FILLER_INTERVAL: Duration = Duration::from_millis(250);
const MAX_FILLER_RECORDS: usize = 240;

/// What a `read_committed` consumer gets from reading a partition to its end.
#[derive(Default)]
pub(crate) struct Table {
    /// `key=value` for each key that is not deleted, without the filler.
    pub(crate) rows: Vec<String>,
    /// The first offset of each aborted transaction.
    pub(crate) aborted: Vec<i64>,
    /// Whether the last stable offset has reached the high watermark.
    pub(crate) is_stable: bool,
}

impl Runner<'_> {
    /// Produces `key=value` or a tombstone with `acks=all`, optionally with a sequence number in a
    /// producer's transaction. Returns its offset.
    pub(crate) fn put(
        &mut self,
        key: &str,
        value: Option<&str>,
        within: Option<(&TransactionalProducer, i32)>,
    ) -> Result<i64> {
        let record =
            value.map_or(format!("a tombstone for {key}"), |value| format!("{key}={value}"));
        match within {
            Some((producer, _)) => {
                self.backend().join_transaction(producer, TOPIC)?;
                self.step(&format!("producer '{}' sends {record} in a transaction", producer.id))?;
            }
            None => self.step(&format!("produce {record}"))?,
        }
        self.put_silently(key, value, within)
    }

    fn put_silently(
        &mut self,
        key: &str,
        value: Option<&str>,
        within: Option<(&TransactionalProducer, i32)>,
    ) -> Result<i64> {
        let leader = self.partition()?.leader;
        let sent = self.backend().send_record(leader, TOPIC, (Some(key), value), within)?;
        let written = self.backend().written(sent)?;
        ensure!(
            written.error_code == 0,
            "cannot produce {key}: {}",
            error_name(written.error_code)
        );
        Ok(written.base_offset)
    }

    /// Writes filler until the leader's cleaner has removed `what`, the record at `offset`.
    pub(crate) fn fill_until_removed(&mut self, what: &str, offset: i64) -> Result<()> {
        self.step(&format!("write filler until the leader has removed {what} at offset {offset}"))?;
        let leader = self.partition()?.leader;
        for _ in 0..MAX_FILLER_RECORDS {
            self.backend().pass(FILLER_INTERVAL)?;
            self.put_silently(FILLER, Some(FILLER), None)?;
            if !self.backend().has_record(leader, TOPIC, offset)? {
                // The replication of the filler would bury the rest of the transcript.
                self.backend().events();
                return self.flush();
            }
        }
        bail!("b{leader} has not removed {what} after {MAX_FILLER_RECORDS} more records")
    }

    /// Starts `node`, and makes it the leader in broker 1's place once it is in sync.
    pub(crate) fn return_as_leader(&mut self, node: Node) -> Result<()> {
        let end = self.replica(1)?.high_watermark;
        self.start(node)?;
        self.until_isr(&[1, 2, 3])?;
        self.perform(&Action::move_leader(TOPIC, 0, Some(node)), None)?;
        self.until_high_watermark(node, end)
    }

    /// Reads the partition from the beginning, as a `read_committed` consumer.
    pub(crate) fn read_table(&mut self, node: Node) -> Result<Table> {
        self.step(&format!("a read_committed consumer reads b{node} from the beginning"))?;
        let (mut table, mut values, mut offset) = (Table::default(), BTreeMap::new(), 0);
        loop {
            let params = FetchParams { offset, ..CONSUMER };
            let mut request = one_fetch(TOPIC, Uuid::ZERO, params, Duration::ZERO);
            request.isolation_level = 1;
            let data =
                fetch_partition(self.backend().call(node, params.version, request)?.try_into()?)?;
            let (records, next) = read_records(&data, offset)?;
            values.extend(records.into_iter().map(|record| (record.key, record.value)));
            table
                .aborted
                .extend(data.aborted_transactions.iter().flatten().map(|one| one.first_offset));
            table.is_stable = data.last_stable_offset == data.high_watermark;
            if std::mem::replace(&mut offset, next) == next {
                break;
            }
        }
        table.aborted.dedup();
        let text = |bytes: Option<Vec<u8>>| Some(String::from_utf8_lossy(&bytes?).into_owned());
        let rows = values.into_iter().filter_map(|(key, value)| Some((text(key)?, text(value)?)));
        table.rows = rows
            .filter(|(key, _)| key != FILLER)
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        self.report(&format!("table: [{}]", table.rows.join(", ")), table)
    }
}
