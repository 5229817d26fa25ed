//! Loads a log that has a manifest (D02). Each segment is surveyed (`survey.rs`), a table decides what
//! becomes of it (`decision.rs`), and this file applies the decision.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{LeaderEpoch, Offset, Uuid};
use replication::LeaderEpochCache;
use replication::producer_state::ProducerStateManager;
use replication::time::Now;

use super::decision::{Contents, Decision, Listing, decide};
use super::epoch_checkpoint::EpochCheckpoint;
use super::open::{Loaded, Startup, unless_corrupt};
use super::recover_dir::{DirContents, SEGMENT_FILES, recover_dir};
use super::survey::Survey;
use super::{Log, Removal, epoch_entries};
use crate::disk::{Disk, OpenMode};
use crate::error::{IoContext, Result};
use crate::log_dir::note_lost_writes;
use crate::manifest::{Doubt, Manifest, SegmentEntry};
use crate::segment::{Segment, remove_if_exists};
use crate::{checkpoint, files};

/// The progress of a recovery through the segments.
struct Progress {
    listed: BTreeMap<Offset, SegmentEntry>,
    listed_bytes: u64,
    /// The base offsets of the log files.
    found: Vec<Offset>,
    /// The end of the log so far. `None` once no unlisted segment can follow.
    end: Option<Offset>,
    /// The producer state after the last segment that was rebuilt.
    producers: Option<ProducerStateManager>,
    startup: Startup,
    accepts_loss: bool,
}

impl<D: Disk> Log<D> {
    pub(super) fn recover(
        &mut self,
        found: DirContents,
        manifest: &Manifest,
        startup: Startup,
        now: Now,
    ) -> Result<Loaded> {
        self.adopt_state(manifest, startup)?;
        self.is_tiered = manifest.is_tiered || found.is_tiered;
        let (stored, copied) = self.load_tier_checkpoints()?;
        let stored_offset = stored.as_ref().map(super::Prefix::offset);
        let found_bases = self.load_markers(found.markers, found.segments)?;
        // A tiered log commits the deletion of local segments with these files, not with the manifest.
        let deleted_below = stored_offset.filter(|at| found_bases.iter().all(|base| base >= at));
        let first = manifest.first_segment.map(Offset).max(self.tiered_below).max(deleted_below);
        let first = first.or(found_bases.first().copied()).unwrap_or(self.log_start_offset);
        self.load_prefix(stored.as_ref(), first)?;
        self.drop_partial_prefix(Some(first), first)?;
        // `mark_tiered` goes back to this offset.
        self.checkpointed_start = self.log_start_offset;
        let mut progress = Progress {
            listed: self.listed_segments(manifest, &found_bases, now)?,
            listed_bytes: manifest.segments.iter().map(|entry| entry.size_bytes).sum(),
            found: found_bases,
            end: Some(first),
            producers: None,
            // The transaction indexes of a tiered log depend on a prefix that it can have lost (R07).
            startup: Startup { rebuilds_all: startup.rebuilds_all || self.is_tiered, ..startup },
            accepts_loss: found.accepts_loss,
        };
        let is_unchanged = self.recover_segments(first, &mut progress, now)?;
        let intact_end = self.first_damaged().map_or(self.log_end_offset(), Segment::base_offset);
        if let Some(copied) = copied.filter(|_| self.is_copied_beyond(intact_end)) {
            self.skip_copied(copied, now)?;
            return self.recover(recover_dir(&self.disk, &self.dir)?, manifest, startup, now);
        }
        Ok(Loaded { stored_offset, is_unchanged })
    }

    /// Takes everything but the segments from the manifest. The files that repeat it have no checksums.
    fn adopt_state(&mut self, manifest: &Manifest, startup: Startup) -> Result<()> {
        let (disk, dir) = (&self.disk, &self.dir);
        let given = if startup.prefers_manifest { Offset::ZERO } else { self.log_start_offset };
        self.log_start_offset = given.max(manifest.log_start_offset);
        self.sparse_below = manifest.sparse_below;
        self.manifest.doubt = manifest.doubt;
        self.was_empty = self.manifest.is_initial() && self.snapshots.is_empty();
        let epochs = manifest.epochs.iter().map(|(epoch, at)| (LeaderEpoch(*epoch), Offset(*at)));
        let epochs = Vec::from_iter(epochs);
        self.epochs = LeaderEpochCache::from_entries(epoch_entries(epochs.clone()));
        let is_repeated = unless_corrupt(checkpoint::read_leader_epochs(disk, dir))?
            .is_some_and(|repeated| repeated == epochs);
        self.epoch_checkpoint = EpochCheckpoint::from_manifest(epochs, is_repeated);
        // The file is written first, and a removal offset that is too high only causes copies.
        let listed = manifest.removal.map(|(epoch, offset)| Removal::new(epoch, offset));
        self.removal = unless_corrupt(Removal::read(disk, dir))?.flatten().max(listed);
        let repeated = unless_corrupt(checkpoint::read_topic_id(disk, dir))?.flatten();
        self.topic_id = manifest.topic_id.as_deref().and_then(Uuid::from_base64).or(repeated);
        if let Some(topic_id) = self.topic_id.filter(|id| repeated != Some(*id)) {
            checkpoint::write_topic_id(disk, dir, topic_id)?;
            self.dir_version += 1;
        }
        Ok(())
    }

    /// The manifest's entries, with a cleaned segment in place of its sources if it was swapped in.
    fn listed_segments(
        &self,
        manifest: &Manifest,
        found: &[Offset],
        now: Now,
    ) -> Result<BTreeMap<Offset, SegmentEntry>> {
        let entries = manifest.segments.iter().map(|entry| (entry.base_offset, *entry));
        let mut listed = BTreeMap::from_iter(entries);
        if let Some(swap @ SegmentEntry { base_offset: base, .. }) = manifest.swap
            && listed.contains_key(&base)
            && found.contains(&base)
            && !found.iter().any(|other| (base.next()..swap.end_offset).contains(other))
        {
            let segment = Segment::open(&self.disk, &self.dir, base, now.wall_clock_ms)?.segment;
            if self.survey(&segment, Some(&swap), swap.end_offset)?.contents == Contents::Valid {
                listed.retain(|other, _| !(base..swap.end_offset).contains(other));
                listed.insert(base, swap);
            }
        }
        Ok(listed)
    }

    /// Loads the segments from `first` on. Returns whether all of them were as listed.
    fn recover_segments(&mut self, first: Offset, at: &mut Progress, now: Now) -> Result<bool> {
        let listed_end = at.listed.values().last().map_or(first, |entry| entry.end_offset);
        let bases = at.found.iter().chain(at.listed.keys()).copied().chain([first]);
        let mut is_unchanged = true;
        for base in BTreeSet::from_iter(bases) {
            // Before its flush, a segment that has lost its last batches looks like a compacted one.
            let may_follow_gap = base <= self.sparse_below.min(self.recovery_point);
            let listing = match at.end {
                _ if base < first => Listing::Obsolete,
                _ if at.listed.contains_key(&base) => Listing::Listed,
                _ if base < listed_end => Listing::Obsolete,
                Some(end) if end == base || (end < base && may_follow_gap) => Listing::Next,
                _ => Listing::Detached,
            };
            is_unchanged &= self.recover_segment(base, listing, at, now)? == Decision::Keep
                || self.segments.last().is_some_and(|last| {
                    last.base_offset() == base && last.is_empty() && last.listed.is_none()
                });
        }
        let end = self.log_end_offset();
        if self.active().is_damaged() {
            self.push_recovered(Segment::create(&self.disk, &self.dir, end, now.wall_clock_ms)?)?;
        }
        self.active_mut().load_tail()?;
        self.active_mut().set_next_offset(end);
        self.recovery_point = self.recovery_point.max(listed_end);
        Ok(is_unchanged)
    }

    fn recover_segment(
        &mut self,
        base: Offset,
        listing: Listing,
        at: &mut Progress,
        now: Now,
    ) -> Result<Decision> {
        let mut entry = at.listed.get(&base).copied();
        let path = self.dir.join(files::file_name(base, files::LOG));
        let (segment, survey) = self.open_and_survey(base, listing, at, now)?;
        let decision = decide(listing, survey.contents, at.accepts_loss);
        self.was_empty &= base == Offset::ZERO && segment.as_ref().is_none_or(Segment::is_empty);
        let mut segment = match (decision, segment) {
            (Decision::SetAside | Decision::Remove, _) => {
                if decision == Decision::SetAside {
                    at.end = None;
                    note_lost_writes(&self.disk, &self.dir)?;
                    self.keep_as_stray(base, now)?;
                }
                for extension in SEGMENT_FILES {
                    remove_if_exists(&self.disk, &path.with_extension(extension))?;
                }
                return Ok(decision);
            }
            (Decision::Create, _) => {
                Segment::create(&self.disk, &self.dir, base, now.wall_clock_ms)?
            }
            (_, Some(segment)) => segment,
            (_, None) => {
                self.disk.open(&path, OpenMode::Create).at("create", &path)?;
                Segment::open(&self.disk, &self.dir, base, now.wall_clock_ms)?.segment
            }
        };
        // An entry that the operator has given up is replaced by the next flush.
        let is_given_up = matches!(survey.contents, Contents::Wrong | Contents::Missing);
        segment.listed = entry.filter(|_| !is_given_up).map(SegmentEntry::intact);
        segment.checksum = entry.map_or(0, |entry| entry.checksum);
        if decision == Decision::Truncate {
            let (path, position, reason) = (path.display(), survey.valid_bytes, &survey.problem);
            tracing::warn!(%path, position, reason, "truncating log at invalid batch");
            segment.set_end(position)?;
        }
        self.push_recovered(segment)?;
        let index = self.segments.len() - 1;
        match (decision, &mut entry) {
            (Decision::MarkDamaged, Some(entry)) => {
                if at.listed.range(base.next()..).next().is_none() {
                    let next = at.found.iter().copied().find(|next| *next >= entry.end_offset);
                    *entry = self.with_later_batches(*entry, next.filter(|next| *next > base))?;
                }
                self.mark_damaged(index, *entry, &survey.problem);
            }
            (Decision::RebuildIndexes | Decision::Truncate, _) => {
                self.rebuild_segment(index, &mut at.producers, note_epoch, now)?;
            }
            _ => {}
        }
        let end = self.log_end_offset().max(entry.map_or(base, |entry| entry.end_offset));
        if is_given_up && entry.is_some() && at.accepts_loss {
            let (path, from) = (path.display(), self.log_end_offset());
            tracing::warn!(%path, "giving up the records in [{from}, {end})");
            self.sparse_below = self.sparse_below.max(end);
            // Another replica may have them, so the log counts as damaged until it leads alone.
            self.manifest.doubt = Doubt::Contradicted;
        }
        self.active_mut().set_next_offset(end);
        at.end = (survey.contents != Contents::Torn).then_some(end);
        Ok(decision)
    }

    /// Opens a segment that can belong to the log.
    fn open_and_survey(
        &self,
        base: Offset,
        listing: Listing,
        at: &Progress,
        now: Now,
    ) -> Result<(Option<Segment>, Survey)> {
        let unread = |contents, problem: &str| Survey {
            contents,
            valid_bytes: 0,
            problem: problem.to_owned(),
        };
        let is_needed = matches!(listing, Listing::Listed | Listing::Next);
        if !is_needed || at.found.binary_search(&base).is_err() {
            if is_needed {
                tracing::warn!(dir = %self.dir.display(), "the local segment at offset {base} is missing");
            }
            return Ok((None, unread(Contents::Missing, "the file is missing")));
        }
        let opened = Segment::open(&self.disk, &self.dir, base, now.wall_clock_ms)?;
        let (mut segment, entry) = (opened.segment, at.listed.get(&base));
        let next = at.listed.range(base.next()..).next().map(|(next, _)| *next);
        let Startup { rebuilds_all, is_clean, verified_bytes, .. } = at.startup;
        let rebuilds = opened.needs_recovery || rebuilds_all || (next.is_none() && !is_clean);
        if !rebuilds && self.was_empty && segment.is_empty() {
            return Ok((Some(segment), unread(Contents::Unchanged, "")));
        }
        if let Some(entry) = entry.filter(|_| !rebuilds)
            && segment.is_unchanged(entry, next.is_none())?
            && (at.listed_bytes > verified_bytes || segment.read_listed(entry, true)?.is_ok())
        {
            return Ok((Some(segment), unread(Contents::Unchanged, "")));
        }
        let survey = self.survey(&segment, entry, next.unwrap_or(Offset(i64::MAX)))?;
        Ok((Some(segment), survey))
    }

    /// Adds a segment, which closes the one before it.
    fn push_recovered(&mut self, segment: Segment) -> Result<()> {
        if let Some(previous) = self.segments.last_mut() {
            previous.set_next_offset(segment.base_offset());
            if !previous.is_synced() {
                previous.seal()?;
            }
        }
        self.segments.push(segment);
        Ok(())
    }
}

/// Adds the epoch of a batch that is later than the manifest.
pub(super) fn note_epoch(epochs: &mut LeaderEpochCache, epoch: LeaderEpoch, base: Offset) {
    if epoch > epochs.latest_epoch().unwrap_or(LeaderEpoch::NONE) {
        epochs.assign(epoch, base);
    }
}
