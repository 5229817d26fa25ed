//! `corrupt-records`: damages one replica's copy of a committed batch.

use super::state::{describe, partition};
use super::topics::log_start;
use super::{Run, outcome};
use crate::Outcome;
use crate::action::CorruptRecords;
use crate::error::{Error, Result};

impl Run<'_> {
    pub(super) fn corrupt_records(&mut self, corrupt: &CorruptRecords) -> Result<Outcome> {
        let (topic, index, offset) = (corrupt.topic.as_str(), corrupt.partition, corrupt.offset);
        self.existing(topic, index)?;
        let node = self.recipient(&corrupt.node, topic, index)?;
        let refuse = |why: String| {
            let message =
                format!("cannot corrupt offset {offset} of {topic}-{index} on node {node}: {why}");
            Error::wrong_state(message).at("offset")
        };
        // Damage to an uncommitted batch would stop replication, and no consumer would get it.
        let committed = self.poll(self.lag(), |run| {
            let snapshot = run.driver.snapshot(true)?;
            let seen = observed!(partition(&snapshot, topic, index));
            let (start, end) =
                (log_start(seen, node), seen.replica(node).and_then(|it| it.high_watermark));
            let local = seen.replica(node).and_then(|it| it.local_log_start);
            let (name, start) = local.map_or(("log start", start), |it| ("local log start", it));
            if (start..end.unwrap_or(0)).contains(&offset) {
                return Ok(Ok(seen.isr.clone()));
            }
            let state = describe(&snapshot, seen);
            Ok(Err(format!(
                "it must be from the {name} {start} to below the high watermark ({state})"
            )))
        })?;
        let isr = committed.map_err(refuse)?;
        let offsets = self.replica_files(node, topic, index)?.corrupt(offset, corrupt.repair)?;
        let offsets =
            offsets.ok_or_else(|| refuse("compaction has removed its batch".to_owned()))?;
        let mut injected = self.engine.injected();
        let damaged = injected.corrupted.entry((topic.to_owned(), index)).or_default();
        damaged.extend((!corrupt.repair).then_some(node));
        let is_last_copy = isr.iter().all(|member| *member == node || damaged.contains(member));
        drop(injected);
        if is_last_copy && corrupt.repair {
            self.expect_destroyed_records();
        } else if is_last_copy {
            self.expect_data_loss();
        }
        let (first, last) = (offsets.start, offsets.end - 1);
        let summary = format!("node {node}: the batch with offsets {first} to {last} is corrupt");
        Ok(Outcome { node: Some(node), offset: Some(first), ..outcome(summary) })
    }
}
