//! The leader epoch cache, which maps each epoch to its start offset so that two replicas can find
//! where their logs diverge.
//!
//! Epochs and start offsets are strictly increasing, and after [`LeaderEpochCache::trim_to`] no
//! entry starts beyond the log end (INV-I9). This module implements epoch end lookup (E02),
//! divergence detection (T05) and trimming after recovery (T12). The `storage` crate owns the
//! checkpoint file.

use protocol::{LeaderEpoch, Offset};

use crate::bugs::{self, HistoricalBug};

/// A leader epoch and its start offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EpochEntry {
    /// The leader epoch; never negative.
    pub epoch: LeaderEpoch,
    /// The offset of the epoch's first record, which may not have been written yet.
    pub start_offset: Offset,
}

/// The exclusive end of an epoch, as returned by OffsetForLeaderEpoch and diverging fetch
/// responses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EpochEndOffset {
    /// The largest known epoch at or below the requested one, or the requested epoch if it precedes
    /// all known epochs.
    pub epoch: LeaderEpoch,
    /// The start offset of the next epoch, or the log end offset.
    pub end_offset: Offset,
}

impl EpochEndOffset {
    /// The result for an unknown epoch. The offset is -1, never the log end (KAFKA-6857).
    pub const UNDEFINED: EpochEndOffset =
        EpochEndOffset { epoch: LeaderEpoch::NONE, end_offset: Offset::NONE };

    /// Whether the epoch or the offset is unknown.
    pub fn is_undefined(&self) -> bool {
        self.epoch == LeaderEpoch::NONE || self.end_offset == Offset::NONE
    }
}

/// The result of checking a fetch offset and last fetched epoch for divergence (T05).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FetchPosition {
    /// The reader's log is a prefix of ours.
    Ok,
    /// The logs diverge. The reader must truncate based on this epoch end before it fetches again.
    Diverging(EpochEndOffset),
    /// `OFFSET_OUT_OF_RANGE`: the offset is below the log start, or the epoch is above all known
    /// epochs.
    OutOfRange,
}

/// The epochs of one log, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LeaderEpochCache {
    entries: Vec<EpochEntry>,
}

impl LeaderEpochCache {
    /// Creates an empty cache.
    pub fn new() -> Self {
        Self::default()
    }

    /// Builds a cache from checkpoint entries in any order. Conflicts are resolved as in
    /// [`assign`](Self::assign). Entries with a negative epoch or offset are dropped, because a
    /// corrupt file must not prevent startup.
    pub fn from_entries(entries: impl IntoIterator<Item = EpochEntry>) -> Self {
        let mut cache = Self::new();
        let mut sorted: Vec<EpochEntry> = entries
            .into_iter()
            .filter(|entry| entry.epoch.get() >= 0 && entry.start_offset.get() >= 0)
            .collect();
        sorted.sort_by_key(|entry| (entry.epoch, entry.start_offset));
        for entry in sorted {
            cache.assign(entry.epoch, entry.start_offset);
        }
        cache
    }

    /// The entries, oldest first.
    pub fn entries(&self) -> &[EpochEntry] {
        &self.entries
    }

    /// Whether no epoch is known.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Records that `epoch` starts at `start_offset`, removing entries whose epoch or start offset
    /// is not lower. Returns whether the cache changed. If so, the host must write the checkpoint
    /// before continuing, so that recovery never finds an entry missing (T12).
    ///
    /// # Panics
    /// If the epoch or offset is negative. Both come from this node or from a validated batch.
    pub fn assign(&mut self, epoch: LeaderEpoch, start_offset: Offset) -> bool {
        assert!(
            epoch.get() >= 0 && start_offset.get() >= 0,
            "leader epoch {epoch} cannot start at offset {start_offset}"
        );
        if let Some(latest) = self.entries.last()
            && latest.epoch == epoch
            && start_offset >= latest.start_offset
        {
            return false;
        }
        while let Some(latest) = self.entries.last()
            && (latest.epoch >= epoch || latest.start_offset >= start_offset)
        {
            self.entries.pop();
        }
        self.entries.push(EpochEntry { epoch, start_offset });
        true
    }

    /// The latest entry.
    pub fn latest(&self) -> Option<EpochEntry> {
        self.entries.last().copied()
    }

    /// The latest epoch, which a follower sends as `last_fetched_epoch`.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.entries.last().map(|entry| entry.epoch)
    }

    /// The oldest entry.
    pub fn earliest(&self) -> Option<EpochEntry> {
        self.entries.first().copied()
    }

    /// The epoch that the record at `offset` was written in; `None` below the first entry.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let above = self.entries.partition_point(|entry| entry.start_offset <= offset);
        above.checked_sub(1).map(|floor| self.entries[floor].epoch)
    }

    /// The greatest known epoch below `epoch`.
    pub fn previous_epoch(&self, epoch: LeaderEpoch) -> Option<LeaderEpoch> {
        let at_or_above = self.entries.partition_point(|entry| entry.epoch < epoch);
        at_or_above.checked_sub(1).map(|below| self.entries[below].epoch)
    }

    /// Looks up the end of `requested` (E02): the largest known epoch at or below it, and the start
    /// of the next epoch (`log_end` for the latest). An epoch before the first entry is returned
    /// unchanged with the first start offset. The result is undefined for -1 and for an epoch above
    /// all known.
    pub fn end_offset_for(&self, requested: LeaderEpoch, log_end: Offset) -> EpochEndOffset {
        if requested == LeaderEpoch::NONE {
            return EpochEndOffset::UNDEFINED;
        }
        if self.latest_epoch() == Some(requested) {
            return EpochEndOffset { epoch: requested, end_offset: log_end };
        }
        let higher = self.entries.partition_point(|entry| entry.epoch <= requested);
        let Some(next) = self.entries.get(higher) else {
            return EpochEndOffset::UNDEFINED;
        };
        let epoch = match higher.checked_sub(1) {
            Some(floor) => self.entries[floor].epoch,
            None => requested,
        };
        EpochEndOffset { epoch, end_offset: next.start_offset }
    }

    /// Removes entries that start at or after `end_offset`, and returns whether there were any.
    ///
    /// The host calls this with min(target, log end) even if no records are truncated, because a
    /// local epoch with no records can conflict with the new leader's history (KAFKA-10706).
    pub fn truncate_from_end(&mut self, end_offset: Offset) -> bool {
        let kept = self.entries.partition_point(|entry| entry.start_offset < end_offset);
        let changed = kept < self.entries.len();
        self.entries.truncate(kept);
        changed
    }

    /// Removes epochs that end at or before `start_offset` and moves the start of the next one up
    /// to it. The latest epoch is always kept. Returns whether the cache changed.
    pub fn truncate_from_start(&mut self, start_offset: Offset) -> bool {
        let above = self.entries.partition_point(|entry| entry.start_offset <= start_offset);
        let Some(floor) = above.checked_sub(1) else {
            return false;
        };
        let changed = floor > 0 || self.entries[floor].start_offset != start_offset;
        self.entries.drain(..floor);
        self.entries[0].start_offset = start_offset;
        changed
    }

    /// Trims a loaded cache to the range of the recovered log (T12). Returns whether it changed.
    pub fn trim_to(&mut self, log_start: Offset, log_end: Offset) -> bool {
        let end = self.truncate_from_end(log_end);
        let start = self.truncate_from_start(log_start);
        end || start
    }

    /// Removes all entries after a full truncation (T11). Returns whether there were any.
    pub fn clear(&mut self) -> bool {
        let changed = !self.entries.is_empty();
        self.entries.clear();
        changed
    }
}

/// Checks a reader's position for divergence (T05, KIP-279, KIP-320). `last_fetched_epoch` is the
/// epoch of the record before `fetch_offset` in the reader's log.
///
/// An epoch above all known epochs or an offset below the log start is out of range; this takes
/// precedence over divergence. The caller checks the offset against the log end, because fetches
/// without an epoch need that check too.
pub fn validate_fetch_position(
    epochs: &LeaderEpochCache,
    log_start: Offset,
    log_end: Offset,
    last_fetched_epoch: LeaderEpoch,
    fetch_offset: Offset,
) -> FetchPosition {
    let end = epochs.end_offset_for(last_fetched_epoch, log_end);
    if end.is_undefined() || fetch_offset < log_start {
        return FetchPosition::OutOfRange;
    }
    if bugs::is_active(HistoricalBug::OneStepEpochLookup) && end.end_offset >= fetch_offset {
        return FetchPosition::Ok; // Bug (KIP-279): the end may belong to a different epoch.
    }
    if end.epoch < last_fetched_epoch || end.end_offset < fetch_offset {
        return FetchPosition::Diverging(end);
    }
    FetchPosition::Ok
}
