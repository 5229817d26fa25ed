//! Checkpoint and metadata files, in Kafka's text formats.
//!
//! Each file is replaced atomically: write `<name>.tmp`, sync it, rename it, then sync the
//! directory. A crash leaves either the old or the new content.
//!
//! | file | location | lines after the version (0) and entry count |
//! |---|---|---|
//! | `leader-epoch-checkpoint` | partition | `epoch start_offset` |
//! | `removal-offset-checkpoint` (Highwater only) | partition | `epoch offset` |
//! | `replication-offset-checkpoint` (high watermarks) | log dir | `topic partition offset` |
//! | `recovery-point-offset-checkpoint` | log dir | `topic partition offset` |
//! | `log-start-offset-checkpoint` | log dir | `topic partition offset` |
//! | `cleaner-offset-checkpoint` | log dir | `topic partition offset` |
//!
//! A log directory's checkpoints start with the entry `#crc32c 0 <checksum of the other entries>`. No topic
//! can have that name, so earlier releases ignore it. A file without it is accepted.
//!
//! `meta.properties`, `partition.metadata` and `.kafka_cleanshutdown` have their own formats.
//! `remote-log-checkpoint` and a remote segment's `manifest` are JSON, after its CRC-32C in hexadecimal.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use protocol::{BrokerEpoch, LeaderEpoch, NodeId, Offset, TopicId, TopicPartition, Uuid};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::disk::{Disk, DiskFile, OpenMode};
use crate::error::{IoContext, LogError, Result};

/// Name of the file with each partition's high watermark.
pub const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";
/// Name of the file with each partition's recovery point.
pub const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";
/// Name of the file with the log start offsets that lie inside a segment.
pub const LOG_START_OFFSETS: &str = "log-start-offset-checkpoint";
/// Name of the file with the log cleaner's progress.
pub const CLEANER_OFFSETS: &str = "cleaner-offset-checkpoint";
/// Name of a partition's file with its leader epochs.
pub const LEADER_EPOCHS: &str = "leader-epoch-checkpoint";
/// Name of a partition's file with its [`crate::Log::removal_offset`].
pub(crate) const REMOVAL_OFFSET: &str = "removal-offset-checkpoint";
/// Name of a tiered partition's file with its [`crate::internal::Prefix`].
pub(crate) const REMOTE_LOG: &str = "remote-log-checkpoint";
/// The prefix of a tiered log that the remote tier has (R07).
pub(crate) const REMOTE_COPY: &str = "remote-copy-checkpoint";
/// An empty file that says that a log has never been tiered, although its broker has a tier (C09).
pub(crate) const UNTIERED: &str = "untiered";
/// Name of a partition's file with its topic's id.
pub const PARTITION_METADATA: &str = "partition.metadata";
/// Name of the file that identifies a log directory's cluster and node.
pub const META_PROPERTIES: &str = "meta.properties";
/// Name of the clean shutdown marker.
pub const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

const CHECKSUM_TOPIC: &str = "#crc32c";

/// The contents of an offset checkpoint.
pub type PartitionOffsets = BTreeMap<TopicPartition, Offset>;

/// Replaces `dir/name` by `content`, durably.
pub fn write_atomically<D: Disk>(disk: &D, dir: &Path, name: &str, content: &[u8]) -> Result<()> {
    replace_file(disk, dir, name, content)?;
    disk.sync_dir(dir).at("sync", dir)
}

/// Replaces the file without syncing `dir`. Until that is synced, a crash may restore the old
/// content.
fn replace_file<D: Disk>(disk: &D, dir: &Path, name: &str, content: &[u8]) -> Result<()> {
    let (file, staged) = Staged::write(disk, dir, name, content)?;
    file.sync_data().at("sync", &staged.temporary)?;
    staged.rename(disk)
}

/// The new content of a file, under its temporary name. It must be durable before the rename.
pub(crate) struct Staged {
    temporary: PathBuf,
    path: PathBuf,
}

impl Staged {
    pub(crate) fn write<D: Disk>(
        disk: &D,
        dir: &Path,
        name: &str,
        content: &[u8],
    ) -> Result<(D::File, Self)> {
        let temporary = dir.join(format!("{name}.tmp"));
        let file = disk.open(&temporary, OpenMode::Truncate).at("create", &temporary)?;
        file.write_at(&[content], 0).at("write", &temporary)?;
        Ok((file, Self { temporary, path: dir.join(name) }))
    }

    pub(crate) fn rename<D: Disk>(self, disk: &D) -> Result<()> {
        disk.rename(&self.temporary, &self.path).at("rename", &self.temporary)
    }
}

/// Reads a text file, or returns `None` if it does not exist.
pub(crate) fn read_text<D: Disk>(disk: &D, path: &Path) -> Result<Option<String>> {
    let file = match disk.open(path, OpenMode::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).at("open", path),
    };
    let bytes = file.read_all().at("read", path)?;
    match String::from_utf8(bytes) {
        Ok(text) => Ok(Some(text)),
        Err(_) => Err(malformed(path, 0, "not UTF-8")),
    }
}

/// Durably replaces `dir/name` by `value` and its checksum.
pub(crate) fn write_json(
    disk: &impl Disk,
    dir: &Path,
    name: &str,
    value: &impl Serialize,
) -> Result<()> {
    write_atomically(disk, dir, name, encode_json(value).at("write to", dir)?.as_bytes())
}

pub(crate) fn encode_json(value: &impl Serialize) -> io::Result<String> {
    let json = serde_json::to_string(value)?;
    Ok(format!("{:08x} {json}", crc32c::crc32c(json.as_bytes())))
}

/// Reads a file of [`write_json`], or returns `None` if it is missing or damaged.
pub(crate) fn read_json<T: DeserializeOwned>(disk: &impl Disk, path: &Path) -> Result<Option<T>> {
    let text = match read_text(disk, path) {
        Err(LogError::CorruptFile { .. }) => String::new(),
        read => read?.unwrap_or_default(),
    };
    let (checksum, json) = text.split_once(' ').unwrap_or_default();
    let is_intact = u32::from_str_radix(checksum, 16) == Ok(crc32c::crc32c(json.as_bytes()));
    Ok(serde_json::from_str(json).ok().filter(|_| is_intact))
}

fn malformed(path: &Path, line: usize, reason: &str) -> LogError {
    LogError::CorruptFile {
        path: PathBuf::from(path),
        position: 0,
        reason: format!("line {}: {reason}", line + 1),
    }
}

/// Calls `parse` with the fields of each entry. A missing or empty file has no entries.
fn read_checkpoint<D: Disk>(
    disk: &D,
    path: &Path,
    mut parse: impl FnMut(&[&str]) -> Option<()>,
) -> Result<()> {
    let Some(text) = read_text(disk, path)? else {
        return Ok(());
    };
    let mut lines = text.lines().enumerate();
    let Some((_, version)) = lines.next() else {
        return Ok(());
    };
    if version.trim() != "0" {
        return Err(malformed(path, 0, "unknown version"));
    }
    let expected: usize = lines
        .next()
        .and_then(|(_, count)| count.trim().parse().ok())
        .ok_or_else(|| malformed(path, 1, "missing entry count"))?;
    let mut found = 0;
    for (number, line) in lines {
        let fields: Vec<&str> = line.split_whitespace().collect();
        parse(&fields).ok_or_else(|| malformed(path, number, "unexpected fields"))?;
        found += 1;
    }
    if found != expected {
        return Err(malformed(path, 1, &format!("expected {expected} entries, found {found}")));
    }
    Ok(())
}

pub(crate) const CHECKSUM_MISMATCH: &str = "checksum mismatch";

/// Reads an offset checkpoint. A missing file is treated as empty.
///
/// # Errors
/// [`LogError::CorruptFile`] if the file is malformed.
pub fn read_offsets<D: Disk>(disk: &D, dir: &Path, name: &str) -> Result<PartitionOffsets> {
    let mut offsets = PartitionOffsets::new();
    read_checkpoint(disk, &dir.join(name), |fields| {
        let [topic, partition, offset] = fields else {
            return None;
        };
        let partition = TopicPartition::new(*topic, partition.parse().ok()?);
        offsets.insert(partition, Offset(offset.parse().ok()?));
        Some(())
    })?;
    match offsets.remove(&TopicPartition::new(CHECKSUM_TOPIC, 0)) {
        Some(stored)
            if stored.get() != i64::from(crc32c::crc32c(entries_text(&offsets).as_bytes())) =>
        {
            Err(malformed(&dir.join(name), 2, CHECKSUM_MISMATCH))
        }
        _ => Ok(offsets),
    }
}

/// Replaces one of the log directory's offset checkpoints.
pub fn write_offsets<D: Disk>(
    disk: &D,
    dir: &Path,
    name: &str,
    offsets: &PartitionOffsets,
) -> Result<()> {
    let text = format!("0\n{}\n{}", offsets.len(), entries_text(offsets));
    write_atomically(disk, dir, name, text.as_bytes())
}

/// Like [`write_offsets`], with a checksum.
pub(crate) fn write_checked_offsets(
    disk: &impl Disk,
    dir: &Path,
    name: &str,
    offsets: &PartitionOffsets,
) -> Result<()> {
    let entries = entries_text(offsets);
    let (count, checksum) = (offsets.len() + 1, crc32c::crc32c(entries.as_bytes()));
    let text = format!("0\n{count}\n{CHECKSUM_TOPIC} 0 {checksum}\n{entries}");
    write_atomically(disk, dir, name, text.as_bytes())
}

fn entries_text(offsets: &PartitionOffsets) -> String {
    let line =
        |(of, offset): (&TopicPartition, _)| format!("{} {} {offset}\n", of.topic, of.partition);
    offsets.iter().map(line).collect()
}

/// Reads a partition's leader epochs and their start offsets. A missing file is treated as empty.
///
/// # Errors
/// [`LogError::CorruptFile`] if the file is malformed.
pub fn read_leader_epochs<D: Disk>(disk: &D, dir: &Path) -> Result<Vec<(LeaderEpoch, Offset)>> {
    read_epoch_offsets(disk, dir, LEADER_EPOCHS)
}

/// Whether the leader epoch checkpoint ends within a line, whose offset may then lack digits.
pub(crate) fn are_epochs_torn(disk: &impl Disk, dir: &Path) -> Result<bool> {
    Ok(read_text(disk, &dir.join(LEADER_EPOCHS))?.is_some_and(|text| !text.ends_with('\n')))
}

pub(crate) fn read_epoch_offsets<D: Disk>(
    disk: &D,
    dir: &Path,
    name: &str,
) -> Result<Vec<(LeaderEpoch, Offset)>> {
    let mut epochs = Vec::new();
    read_checkpoint(disk, &dir.join(name), |fields| {
        let [epoch, start] = fields else { return None };
        epochs.push((LeaderEpoch(epoch.parse().ok()?), Offset(start.parse().ok()?)));
        Some(())
    })?;
    Ok(epochs)
}

/// Replaces a partition's leader epochs.
pub fn write_leader_epochs<D: Disk>(
    disk: &D,
    dir: &Path,
    epochs: &[(LeaderEpoch, Offset)],
) -> Result<()> {
    write_epoch_offsets(disk, dir, LEADER_EPOCHS, epochs)
}

pub(crate) fn write_epoch_offsets<D: Disk>(
    disk: &D,
    dir: &Path,
    name: &str,
    epochs: &[(LeaderEpoch, Offset)],
) -> Result<()> {
    write_atomically(disk, dir, name, epoch_offsets_text(epochs).as_bytes())
}

pub(crate) fn epoch_offsets_text(epochs: &[(LeaderEpoch, Offset)]) -> String {
    let mut text = format!("0\n{}\n", epochs.len());
    for (epoch, start) in epochs {
        text.push_str(&format!("{epoch} {start}\n"));
    }
    text
}

/// Reads the topic id from `partition.metadata`, or returns `None` if the file does not exist.
///
/// # Errors
/// [`LogError::CorruptFile`] if the file is malformed.
pub fn read_topic_id<D: Disk>(disk: &D, dir: &Path) -> Result<Option<TopicId>> {
    let path = dir.join(PARTITION_METADATA);
    let Some(text) = read_text(disk, &path)? else {
        return Ok(None);
    };
    let mut id = None;
    for (number, line) in text.lines().enumerate() {
        match line.split_once(": ") {
            Some(("version", "0")) => {}
            Some(("topic_id", text)) => {
                let parsed = Uuid::from_base64(text.trim());
                id = Some(parsed.ok_or_else(|| malformed(&path, number, "bad topic id"))?);
            }
            _ => return Err(malformed(&path, number, "unexpected line")),
        }
    }
    id.map(Some).ok_or_else(|| malformed(&path, 0, "no topic id"))
}

/// Writes `partition.metadata` without syncing the directory.
pub(crate) fn write_topic_id<D: Disk>(disk: &D, dir: &Path, topic_id: TopicId) -> Result<()> {
    replace_file(disk, dir, PARTITION_METADATA, topic_id_text(topic_id).as_bytes())
}

pub(crate) fn topic_id_text(topic_id: TopicId) -> String {
    format!("version: 0\ntopic_id: {topic_id}")
}

/// The identity of a log directory, as stored in version 1 of `meta.properties`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MetaProperties {
    /// The cluster id, usually 22 characters.
    pub cluster_id: String,
    /// The node that owns the directory.
    pub node_id: NodeId,
    /// The directory's own id (KIP-858); zero when the file has none.
    pub directory_id: Uuid,
}

/// Reads `meta.properties`; `None` when the file is absent.
///
/// # Errors
/// [`LogError::CorruptFile`] when a needed entry is missing or malformed, or the version is not 1.
pub fn read_meta_properties<D: Disk>(disk: &D, dir: &Path) -> Result<Option<MetaProperties>> {
    let path = dir.join(META_PROPERTIES);
    let Some(text) = read_text(disk, &path)? else {
        return Ok(None);
    };
    let mut entries = BTreeMap::new();
    for line in text.lines().map(str::trim) {
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        if let Some((key, value)) = line.split_once(['=', ':']) {
            // The properties format escapes these two inside a value.
            let value = value.trim().replace("\\=", "=").replace("\\:", ":");
            entries.insert(key.trim().to_string(), value);
        }
    }
    let entry = |key: &str| {
        let missing = || malformed(&path, 0, &format!("{key} is missing"));
        entries.get(key).cloned().ok_or_else(missing)
    };
    if entry("version")? != "1" {
        return Err(malformed(&path, 0, "only version 1 is supported"));
    }
    let node_id = entry("node.id")?;
    let node_id = node_id.parse().map_err(|_| malformed(&path, 0, "bad node.id"))?;
    let directory_id = match entries.get("directory.id") {
        None => Uuid::ZERO,
        Some(text) => {
            Uuid::from_base64(text).ok_or_else(|| malformed(&path, 0, "bad directory.id"))?
        }
    };
    Ok(Some(MetaProperties {
        cluster_id: entry("cluster.id")?,
        node_id: NodeId(node_id),
        directory_id,
    }))
}

/// Writes `meta.properties`.
pub fn write_meta_properties<D: Disk>(disk: &D, dir: &Path, meta: &MetaProperties) -> Result<()> {
    let text = format!(
        "#\nnode.id={}\ndirectory.id={}\nversion=1\ncluster.id={}\n",
        meta.node_id, meta.directory_id, meta.cluster_id
    );
    write_atomically(disk, dir, META_PROPERTIES, text.as_bytes())
}

/// The contents of the clean shutdown marker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CleanShutdown {
    /// The broker epoch at shutdown, or -1 if the marker has none.
    pub broker_epoch: BrokerEpoch,
}

/// Reads the clean shutdown marker, if present. A marker with an unreadable broker epoch still
/// counts as a clean shutdown.
pub fn read_clean_shutdown<D: Disk>(disk: &D, dir: &Path) -> Result<Option<CleanShutdown>> {
    let text = match read_text(disk, &dir.join(CLEAN_SHUTDOWN)) {
        Ok(Some(text)) => text,
        Ok(None) => return Ok(None),
        Err(LogError::CorruptFile { .. }) => String::new(),
        Err(error) => return Err(error),
    };
    let marker = serde_json::from_str::<CleanShutdownMarker>(&text).ok();
    let intact = marker.filter(|marker| {
        marker.crc32c.is_none() || *marker == CleanShutdownMarker::of(marker.broker_epoch)
    });
    let broker_epoch = intact.map_or(BrokerEpoch::NONE, |marker| BrokerEpoch(marker.broker_epoch));
    Ok(Some(CleanShutdown { broker_epoch }))
}

/// The contents of the clean shutdown marker.
#[derive(PartialEq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
struct CleanShutdownMarker {
    #[serde(default)]
    version: i32,
    broker_epoch: i64,
    /// The epoch's checksum, which Kafka and earlier releases omit and ignore. The controller would take
    /// an epoch that damage has raised for one of another cluster, and never register the broker (C02).
    crc32c: Option<u32>,
}

impl CleanShutdownMarker {
    fn of(broker_epoch: i64) -> Self {
        Self { version: 0, broker_epoch, crc32c: Some(crc32c::crc32c(&broker_epoch.to_be_bytes())) }
    }
}

/// Writes the clean shutdown marker. All other data must already be durable.
pub fn write_clean_shutdown<D: Disk>(disk: &D, dir: &Path, epoch: BrokerEpoch) -> Result<()> {
    let text = serde_json::to_string(&CleanShutdownMarker::of(epoch.get()));
    let text = text.map_err(io::Error::from).at("write to", dir)?;
    write_atomically(disk, dir, CLEAN_SHUTDOWN, text.as_bytes())
}

/// Durably removes the clean shutdown marker. Call this before modifying any log.
pub fn remove_clean_shutdown<D: Disk>(disk: &D, dir: &Path) -> Result<()> {
    let path = dir.join(CLEAN_SHUTDOWN);
    match disk.remove_file(&path) {
        Ok(()) => disk.sync_dir(dir).at("sync", dir),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error).at("remove", &path),
    }
}
