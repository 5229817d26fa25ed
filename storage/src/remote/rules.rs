//! The decisions to serve, copy and delete. They do no I/O, and follow two rules:
//!
//! 1. A copy is deleted only on positive evidence that it has expired, or that another intact one exists.
//! 2. A segment is served only on evidence that it belongs to this log.

use std::ops::Range;

use protocol::{LeaderEpoch, Offset};
use replication::LeaderEpochCache;
use replication::bugs::{self, HistoricalBug};
use replication::time::Now;

use super::log::{RemoteLog, Source, Span};
use super::{Entry, Kind, Listing, Writer};
use crate::log::{RemoteSegment, Retention};

/// Rule 2, first half: an entry is from this cluster if the metadata lists its writer (R03). Version
/// 0.4.0 named none, so its segments rest on the comparison that precedes a local deletion.
pub(super) fn is_own(entry: &Entry, is_recorded: &dyn Fn(i64) -> bool) -> bool {
    // Bug (R03): a cluster that was restored from a backup repeats the epochs of the lost run.
    entry.writer.is_none_or(is_recorded) || bugs::is_active(HistoricalBug::RemoteEpochsTrusted)
}

/// Rule 2, second half: the offset at which a segment ends, or leaves the history of a log with these
/// epochs. Two logs of one cluster that have the same epoch at an offset are equal up to there (INV-I1).
fn common_end(segment: &RemoteSegment, epochs: &LeaderEpochCache, log_end: Offset) -> Offset {
    if bugs::is_active(HistoricalBug::RemoteEpochsIgnored) {
        return segment.end; // Bug (R03): an unclean election may have abandoned these records.
    }
    let common = segment.epoch_ends().find_map(|(epoch, end)| {
        epochs.entries().binary_search_by_key(&epoch, |entry| entry.epoch).ok()?;
        Some(end.min(epochs.end_offset_for(epoch, log_end).end_offset))
    });
    common.unwrap_or(segment.base)
}

impl<'a> RemoteLog<'a> {
    /// Rule 2: what serves the records from an offset on. An intact segment is preferred.
    pub(super) fn span_at(&self, from: Offset) -> Span<'a> {
        let end_of = |segment: &RemoteSegment| self.end_of(segment);
        let own = self.listing.segments_at(from).filter(|segment| end_of(segment) > from);
        if let Some(segment) = own.max_by_key(|segment| (!segment.is_damaged(), end_of(segment))) {
            return Span { from, to: end_of(segment), source: Source::Segment(segment) };
        }
        let mut later = self.listing.segments_from(from);
        let next = later.find(|segment| end_of(segment) > segment.base.max(from));
        let to = next.map_or(self.to, |next| next.base);
        match self.deleted_below(from) {
            offset if offset > from => Span { from, to: to.min(offset), source: Source::Deleted },
            _ => Span { from, to, source: Source::Missing { next } },
        }
    }

    /// Rule 2: every segment that a read of the range could prefer, with its offsets there.
    pub(super) fn copies(&self) -> impl Iterator<Item = (&'a RemoteSegment, (Offset, Offset))> {
        let all =
            self.listing.segments_from(self.from).take_while(|segment| segment.base < self.to);
        all.filter_map(|segment| {
            let (from, to) = (segment.base.max(self.from), self.end_of(segment));
            (from < to && !segment.is_damaged()).then_some((segment, (from, to)))
        })
    }

    fn end_of(&self, segment: &RemoteSegment) -> Offset {
        common_end(segment, self.epochs, self.to).min(self.to)
    }

    /// Rule 1: the new withdrawals of a claim, if more of its records have been copied again, as after
    /// tiering was turned off and on. The claim would explain a later loss of them.
    pub(super) fn withdrawals(&self, claim: &Entry) -> Option<Vec<(Offset, LeaderEpoch)>> {
        let done = self.withdrawn_below(claim).max(self.from);
        let end = Some(claim.offsets.end).filter(|end| *end > done)?.min(self.intact_end());
        let epoch = self.epochs.epoch_at(end - 1).filter(|_| end > done)?;
        let mut all = claim.withdrawn.clone();
        all.retain(|(end, epoch)| self.epochs.epoch_at(*end - 1).is_some_and(|own| own != *epoch));
        all.push((end, epoch));
        Some(all)
    }

    /// A withdrawal applies unless the log has another history, which existed when the claim was made.
    fn withdrawn_below(&self, claim: &Entry) -> Offset {
        let applying = claim.withdrawn.iter().filter(|(end, epoch)| {
            self.epochs.epoch_at(*end - 1).is_none_or(|own| own == *epoch || own > claim.epoch)
        });
        applying.map(|(end, _)| *end).max().unwrap_or_default()
    }

    /// Rule 1: absent records count as deleted only below a leader's claim (R05). A claim does not
    /// cover the records of later epochs, or a segment that is there but cannot be read.
    fn deleted_below(&self, gap: Offset) -> Offset {
        let claims = self.listing.claims.iter().filter(|claim| self.withdrawn_below(claim) <= gap);
        let claimed = claims.map(|Entry { epoch, offsets, .. }| {
            self.start_after(*epoch).map_or(offsets.end, |later| later.min(offsets.end))
        });
        let unreadable = self.listing.unreadable.iter().map(|(offsets, _)| offsets.start);
        unreadable.fold(claimed.max().unwrap_or_default(), Offset::min)
    }

    /// Where the records of later epochs start. If the log has lost its epochs, any segment may be its own.
    fn start_after(&self, epoch: LeaderEpoch) -> Option<Offset> {
        let known = self.epochs.entries().iter().find(|entry| entry.epoch > epoch);
        let is_lost = self.epochs.epoch_at(self.to - 1).is_none();
        let mut possible = self.listing.segments_from(self.from).take_while(|_| is_lost);
        let possible = possible.find(|segment| segment.epoch_ends().any(|(own, _)| own > epoch));
        let starts = [known.map(|entry| entry.start_offset), possible.map(|segment| segment.base)];
        starts.into_iter().flatten().min()
    }

    /// Rule 1: the end of the unbroken run of intact segments. Local records below it may be deleted,
    /// once [`RemoteLog::verify`] has compared them (R02).
    pub fn intact_end(&self) -> Offset {
        self.spans().find(|span| !span.is_intact()).map_or(self.to, |span| span.from)
    }

    /// The first offsets of the range that need a copy (R01). A follower copies only what the tier
    /// or the leader has lost, because it may be the last replica to have that.
    pub fn to_copy(&self, is_leader: bool) -> Option<Range<Offset>> {
        let span = self.spans().find(|span| !span.is_intact())?;
        let is_lost = matches!(span.source, Source::Segment(_) | Source::Missing { next: Some(_) });
        if is_leader || is_lost {
            return Some(span.from..span.to);
        }
        let requests =
            self.listing.entries.values().filter(|entry| entry.kind == Kind::CopyRequest);
        let end = requests.map(|request| request.offsets.end).max()?.min(span.to);
        (span.from < end && !matches!(span.source, Source::Deleted)).then_some(span.from..end)
    }

    /// Rule 1: the log start offset that claims and `retention` allow, given the size of each span
    /// and of the local log (R06), and what has moved it there.
    pub fn retained_start(
        &self,
        retention: Retention,
        (sizes, local_bytes): (&[(Span<'_>, u64)], u64),
        now: Now,
    ) -> (Offset, &'static str) {
        let deleted = sizes.iter().rposition(|(span, _)| matches!(span.source, Source::Deleted));
        let total_bytes = local_bytes + sizes.iter().map(|(_, bytes)| bytes).sum::<u64>();
        let segments = sizes.iter().enumerate().map(|(at, (span, bytes))| {
            let timestamp_ms = span.timestamp_ms().or_else(|| match span.source {
                // These records were written before the next segment was copied. Their timestamps can
                // still be above that segment's.
                Source::Missing { next } if self.listing.unreadable_in(span).is_none() => {
                    let manifest = &next?.manifest;
                    manifest.copied_at_ms.max(Some(manifest.timestamp_ms))
                }
                _ => None,
            });
            (*bytes, timestamp_ms.unwrap_or(i64::MAX), Some(at) <= deleted)
        });
        let expired = |limits: Retention| limits.count_expired(segments.clone(), total_bytes, now);
        let Some(last) = expired(retention).checked_sub(1).filter(|last| Some(*last) > deleted)
        else {
            let start = deleted.map_or(self.from, |last| sizes[last].0.to);
            return (start, "DeleteRecords or earlier retention");
        };
        let is_by_time = expired(Retention { bytes: -1, ..retention }) > last;
        (sizes[last].0.to, if is_by_time { "retention.ms" } else { "retention.bytes" })
    }
}

impl Listing {
    /// The epoch of a later leader that has claimed the directory, so that this one must not change it.
    pub fn fenced_by(&self, leader_epoch: LeaderEpoch) -> Option<LeaderEpoch> {
        self.claims.iter().map(|claim| claim.epoch).max().filter(|epoch| *epoch > leader_epoch)
    }

    /// Rule 2, for a log that has lost its epochs: the epoch of the record at `offset`, if the tier
    /// has only one history there (R07).
    pub fn only_epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.common_epoch_at(offset, self.segments_at(offset))
    }

    /// Likewise among the copies that a leader of one of the log's own `epochs` has made. That leader had
    /// the same earlier records as this log (INV-I1). Its claim tells its copies from a follower's.
    pub(super) fn own_leaders_epoch_at(
        &self,
        offset: Offset,
        epochs: &LeaderEpochCache,
    ) -> Option<LeaderEpoch> {
        let copies = self.entries.values().filter(|entry| {
            entry.offsets.contains(&offset)
                && epochs.entries().iter().any(|own| own.epoch == entry.epoch)
                && self
                    .claims
                    .iter()
                    .any(|claim| (claim.epoch, claim.writer) == (entry.epoch, entry.writer))
        });
        self.common_epoch_at(offset, copies.filter_map(|entry| entry.segment.as_deref()))
    }

    fn common_epoch_at<'a>(
        &self,
        offset: Offset,
        segments: impl Iterator<Item = &'a RemoteSegment>,
    ) -> Option<LeaderEpoch> {
        let mut epochs = segments.filter_map(|segment| {
            segment.epoch_ends().take_while(|(_, end)| *end > offset).last().map(|(epoch, _)| epoch)
        });
        let is_known = !self.unreadable.iter().any(|(offsets, _)| offsets.contains(&offset));
        epochs.next().filter(|first| is_known && epochs.all(|epoch| epoch == *first))
    }
}

/// Rule 1: whether a leader whose log starts at `start` deletes an entry of its own cluster. An abandoned
/// segment above `start` stays, because another unclean election can bring its history back.
pub(super) fn is_obsolete(entry: &Entry, leader: Writer, start: Offset) -> bool {
    let is_earlier = entry.epoch < leader.epoch;
    entry.epoch <= leader.epoch
        && match entry.kind {
            Kind::Segment => entry.offsets.end <= start,
            // Any other copy of this epoch may be a follower's, and still in progress.
            Kind::Copying => {
                is_earlier || entry.writer == Some(leader.id) || entry.offsets.end <= start
            }
            Kind::Deleting => true,
            Kind::CopyRequest => is_earlier || entry.offsets.end <= start,
            Kind::Claim => entry.offsets.end < start || (is_earlier && entry.offsets.end == start),
        }
}
