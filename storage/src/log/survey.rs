//! Compares a segment's files with the manifest. Nothing here changes a batch.
//!
//! The batches of a large log's listed segment are read only if its size or its indexes have changed.
//! Reading the others is left to the scrub, so that the duration of a start does not depend on them.

use std::ops::Range;

use protocol::{LeaderEpoch, Offset};

use super::Log;
use super::decision::Contents;
use crate::disk::Disk;
use crate::error::Result;
use crate::files;
use crate::manifest::SegmentEntry;
use crate::scan::BatchScan;
use crate::segment::Segment;
use crate::validation::{Sequence, Sum, ValidPrefix};

/// What a segment holds.
#[derive(Debug)]
pub(super) struct Survey {
    pub(super) contents: Contents,
    /// The length of the leading valid batches.
    pub(super) valid_bytes: u64,
    pub(super) problem: String,
}

impl Segment {
    /// Whether the files match `entry`, as far as that shows without reading the batches.
    pub(super) fn is_unchanged(&mut self, entry: &SegmentEntry, is_last: bool) -> Result<bool> {
        self.read_index_checksums()?;
        Ok(!entry.is_damaged
            && (self.size_bytes(), self.entry().indexes) == (entry.size_bytes, entry.indexes)
            // Appends may continue after these batches.
            && (!is_last || self.stored_end()? == entry.end_offset))
    }

    /// Reads the batches that `entry` lists. The inner error describes how they differ from it.
    pub(super) fn read_listed(
        &self,
        entry: &SegmentEntry,
        is_tolerant: bool,
    ) -> Result<Result<Sum, String>> {
        let (file, mut sum) = (self.log_file()?, Sum::default());
        let scan = BatchScan::new(&*file, 0, entry.size_bytes);
        let read =
            sum.extend(if is_tolerant { scan.tolerating_inverted_crcs() } else { scan }, u64::MAX);
        let read = read.map_err(self.failed("read", files::LOG))?;
        let is_equal = sum.checksum == entry.checksum;
        let mismatch = || "the batches do not have the listed checksum".to_owned();
        Ok(read.and_then(|()| is_equal.then_some(sum).ok_or_else(mismatch)))
    }
}

impl<D: Disk> Log<D> {
    /// Reads all batches of `segment`, which must end by the offset `limit`.
    pub(super) fn survey(
        &self,
        segment: &Segment,
        entry: Option<&SegmentEntry>,
        limit: Offset,
    ) -> Result<Survey> {
        match self.survey_once(segment, entry, limit)? {
            survey if survey.contents == Contents::Valid => Ok(survey),
            // One corrupt read must not condemn an intact file.
            _ => self.survey_once(segment, entry, limit),
        }
    }

    fn survey_once(
        &self,
        segment: &Segment,
        entry: Option<&SegmentEntry>,
        limit: Offset,
    ) -> Result<Survey> {
        let listed = entry.map(|entry| segment.read_listed(entry, false)).transpose()?;
        let (sum, mismatch) = match listed.unwrap_or(Ok(Sum::default())) {
            Ok(sum) => (sum, None),
            Err(mismatch) => (Sum::default(), Some(mismatch)),
        };
        let start = sum.end_offset.unwrap_or(segment.base_offset());
        let rest = self.check_unlisted(segment, sum.position, start..limit)?;
        // A migration lists a damaged segment without batches, so only its offsets are known.
        let end = rest.end_offset.unwrap_or(start);
        let is_incomplete = entry.is_some_and(|entry| {
            (entry.is_damaged && entry.size_bytes == 0 && rest.problem.is_some())
                || (end < entry.end_offset && entry.end_offset > self.sparse_below)
        });
        let mismatch =
            mismatch.or(is_incomplete.then(|| format!("the valid batches end at offset {end}")));
        let contents = match (&mismatch, &rest.problem) {
            (Some(_), _) => Contents::Wrong,
            (None, Some(_)) => Contents::Torn,
            (None, None) => Contents::Valid,
        };
        let problem = mismatch.or(rest.problem).unwrap_or_default();
        Ok(Survey { contents, valid_bytes: sum.position + rest.size_bytes, problem })
    }

    /// Checks the batches from `position` on, which must continue the log within `offsets`.
    pub(super) fn check_unlisted(
        &self,
        segment: &Segment,
        position: u64,
        offsets: Range<Offset>,
    ) -> Result<ValidPrefix> {
        let relative_limit = Offset(segment.base_offset().get().saturating_add(1 << 31));
        let sequence = Sequence {
            offsets: offsets.start..offsets.end.min(relative_limit),
            sparse_below: self.sparse_below,
            epochs: &self.epochs,
            max_epoch: LeaderEpoch(i32::MAX),
        };
        let file = segment.log_file()?;
        let scan = BatchScan::new(&*file, position, segment.size_bytes().max(position));
        sequence.check(scan).map_err(segment.failed("read", files::LOG))
    }
}
