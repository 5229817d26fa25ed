//! The remote tier (KIP-405): a directory that all brokers share. Its listing is the metadata.
//!
//! | path in a partition's directory | meaning |
//! |---|---|
//! | `<base>-<end>-<leader epoch>-<attempt>-<writer>` | a segment, as copied by one broker process |
//! | the same with `.tmp` | a copy that is in progress, or that a crash has interrupted |
//! | the same with `.deleted` | a deletion that is in progress |
//! | `<leader epoch>-<offset>-<writer>.leader` | this leader may have deleted the segments below the offset (R05) |
//! | the same with `-<end>-<epoch>` before the dot, repeatedly | the claim is withdrawn below `end`, for logs with this epoch just below there |
//! | `<leader epoch>-<offset>-<writer>.missing` | this leader lacks records below the offset, so followers copy them (R01) |
//!
//! Version 0.4.0 left out the writer, and the number of a first attempt. Every change takes effect
//! through one rename or creation. Segments can overlap or contradict each other.
//!
//! Copies need no agreement, because leader epochs show which part of a segment belongs to which
//! history (R03). So there is no metadata topic to load before a new leader can count its size or a
//! new replica can start.
//!
//! This file lists a partition. `rules.rs` decides, `log.rs` reads, and `write.rs` changes the tier.

mod error;
mod log;
mod rules;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use protocol::{LeaderEpoch, Offset, TopicId, TopicIdPartition};
use replication::time::Now;

use crate::disk::Disk;
use crate::dyn_disk::DynDisk;
use crate::error::{IoContext, LogError, Result};
use crate::files;
use crate::log::RemoteSegment;
pub use error::RemoteError;
pub use log::{RemoteLog, RemoteRecords};
pub use write::{Copied, Writer};

/// Leaves room for the topic id in a directory name.
const MAX_TOPIC_CHARS: usize = 200;

/// The location of the tier.
#[derive(Clone, Debug)]
pub struct Tier {
    /// Its file system.
    pub disk: DynDisk,
    /// Its directory.
    pub root: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Segment,
    Copying,
    Deleting,
    Claim,
    CopyRequest,
}

impl Kind {
    fn is_segment(self) -> bool {
        matches!(self, Kind::Segment | Kind::Copying | Kind::Deleting)
    }
}

/// A name in a partition's directory.
#[derive(Clone, Debug)]
struct Entry {
    kind: Kind,
    offsets: Range<Offset>,
    epoch: LeaderEpoch,
    writer: Option<i64>,
    /// The offsets below which a claim is withdrawn, each for the history with this epoch just below.
    withdrawn: Vec<(Offset, LeaderEpoch)>,
    /// Set for a segment that has been loaded.
    segment: Option<Arc<RemoteSegment>>,
}

impl Entry {
    fn parse(name: &str) -> Option<Entry> {
        let (stem, suffix) = name.split_once('.').unwrap_or((name, ""));
        let numbers: Vec<i64> =
            stem.split('-').map(|part| part.parse().ok()).collect::<Option<_>>()?;
        let (kind, base, end, epoch) = match (suffix, &numbers[..]) {
            ("", &[base, end, epoch, ..]) if base < end => (Kind::Segment, base, end, epoch),
            (files::TEMPORARY, &[base, end, epoch, ..]) => (Kind::Copying, base, end, epoch),
            (files::DELETED, &[base, end, epoch, ..]) => (Kind::Deleting, base, end, epoch),
            ("leader", &[epoch, offset, ..]) => (Kind::Claim, 0, offset, epoch),
            ("missing", &[epoch, offset, _]) => (Kind::CopyRequest, 0, offset, epoch),
            _ => return None,
        };
        if kind.is_segment() && !stem.split('-').take(2).all(files::is_offset) {
            return None;
        }
        let writer = numbers.get(if kind.is_segment() { 4 } else { 2 }).copied();
        let epoch = LeaderEpoch(epoch.try_into().ok()?);
        let (pairs, _) =
            numbers.get(3..).filter(|_| kind == Kind::Claim).unwrap_or_default().as_chunks();
        let withdrawn =
            pairs.iter().map(|&[end, epoch]| (Offset(end), LeaderEpoch(epoch as i32))).collect();
        Some(Entry {
            kind,
            offsets: Offset(base)..Offset(end),
            epoch,
            writer,
            withdrawn,
            segment: None,
        })
    }
}

/// One partition's directory, as it was when it was listed.
#[derive(Debug)]
pub struct Listing {
    tier: Tier,
    dir: PathBuf,
    exists: bool,
    /// The entries of this cluster, by name.
    entries: BTreeMap<String, Entry>,
    /// By base offset, each with the highest end offset so far, for binary searches.
    segments: Vec<(Arc<RemoteSegment>, Offset)>,
    /// The segments that have neither a manifest nor intact files.
    unreadable: Vec<(Range<Offset>, LogError)>,
    claims: Vec<Entry>,
    /// The claims of unknown writers that the first listing has found. One that appears later is
    /// from a new leader, of which this broker's metadata does not know yet.
    foreign_claims: BTreeSet<String>,
}

impl Tier {
    /// The directory of a topic.
    pub fn topic_dir(&self, topic: &str, id: TopicId) -> PathBuf {
        self.root.join(format!("{topic:.MAX_TOPIC_CHARS$}-{}", id.to_base64()))
    }

    /// Lists a partition, and loads the segments that the `known` listing lacks. `is_recorded` says
    /// whether the cluster's metadata has a writer.
    ///
    /// # Errors
    /// Returns an error on storage failure.
    pub fn list(
        &self,
        id: &TopicIdPartition,
        known: Option<&Listing>,
        is_recorded: &dyn Fn(i64) -> bool,
        now: Now,
    ) -> Result<Listing> {
        let name = &id.topic_partition;
        let dir = self.topic_dir(&name.topic, id.topic_id).join(name.partition.to_string());
        let names = match self.disk.list(&dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            listed => Some(listed.at("list", &dir)?),
        };
        let known = known.filter(|known| known.exists);
        let mut listing = Listing {
            tier: self.clone(),
            dir,
            exists: names.is_some(),
            entries: BTreeMap::new(),
            segments: Vec::new(),
            unreadable: Vec::new(),
            claims: Vec::new(),
            foreign_claims: known.map(|known| known.foreign_claims.clone()).unwrap_or_default(),
        };
        for name in names.into_iter().flatten().map(|entry| entry.name) {
            let cached = known.and_then(|known| known.entries.get(&name));
            let Some(entry) = cached.cloned().or_else(|| Entry::parse(&name)) else { continue };
            if cached.is_some() || rules::is_own(&entry, is_recorded) {
                listing.add(name, entry, now);
            } else if entry.kind == Kind::Claim && known.is_none() {
                listing.foreign_claims.insert(name);
            } else if entry.kind == Kind::Claim && !listing.foreign_claims.contains(&name) {
                listing.claims.push(Entry { offsets: Range::default(), ..entry });
            }
        }
        Ok(listing)
    }
}

impl Listing {
    /// Adds an entry. Their names sort segments by base offset.
    fn add(&mut self, name: String, mut entry: Entry, now: Now) {
        let Range { start: base, end } = entry.offsets;
        let load = || RemoteSegment::load(&self.tier.disk, self.dir.join(&name), (base, end), now);
        match (entry.kind, &entry.segment) {
            (Kind::Claim, _) => self.claims.push(entry.clone()),
            // It may have been restored, or copied again under the same name with another manifest.
            (_, Some(segment)) if segment.is_damaged() => {
                let intact = load().ok().filter(|segment| segment.verify(now).is_ok());
                entry.segment = intact.map(Arc::new).or(entry.segment);
            }
            (Kind::Segment, None) => match load() {
                Ok(segment) => entry.segment = Some(Arc::new(segment)),
                Err(error) => self.unreadable.push((base..end, error)),
            },
            _ => {}
        }
        let highest_end = self.segments.last().map_or(end, |(_, highest)| end.max(*highest));
        self.segments.extend(entry.segment.clone().map(|segment| (segment, highest_end)));
        self.entries.insert(name, entry);
    }

    /// The segments of any history that end above `offset`.
    fn segments_from(&self, offset: Offset) -> impl Iterator<Item = &RemoteSegment> {
        let first = self.segments.partition_point(|(_, highest_end)| *highest_end <= offset);
        let later = self.segments[first..].iter().map(|(segment, _)| &**segment);
        later.filter(move |segment| segment.end > offset)
    }

    /// The segments of any history that contain `offset`.
    fn segments_at(&self, offset: Offset) -> impl Iterator<Item = &RemoteSegment> {
        self.segments_from(offset).take_while(move |segment| segment.base <= offset)
    }

    fn unreadable_in(&self, span: &log::Span<'_>) -> Option<&LogError> {
        let mut all = self.unreadable.iter();
        let found = all.find(|(offsets, _)| offsets.start < span.to && span.from < offsets.end);
        found.map(|(_, error)| error)
    }

    /// The end of the last segment of any history, if there is a trace of one.
    pub fn end(&self) -> Option<Offset> {
        let segments = self.entries.values().filter(|entry| entry.kind.is_segment());
        segments.map(|entry| entry.offsets.end).max()
    }

    /// The number of segments, to which the cost of a listing is proportional.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }
}
