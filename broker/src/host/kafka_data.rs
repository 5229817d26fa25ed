//! Recognizes directories that Apache Kafka wrote, before anything in them is changed.
//!
//! Highwater cannot read Kafka's metadata log. It would therefore know none of the partitions, and
//! rename their logs as strays.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use storage::{LogError, METADATA_DIR, RealDisk, checkpoint};

use super::errors::StartError;
use crate::config::BrokerConfig;

/// Files that only Kafka keeps in its metadata log directory.
const KAFKA_METADATA_FILES: [&str; 3] =
    ["quorum-state", "leader-epoch-checkpoint", "partition.metadata"];
/// The snapshot that `kafka-storage format` writes. Highwater has none at offset 0.
const KAFKA_FIRST_SNAPSHOT: &str = "00000000000000000000-0000000000.checkpoint";
const META_PROPERTIES: &str = "meta.properties";
const MAX_META_BYTES: u64 = 4096;

/// Fails if one of a node's directories holds Apache Kafka's metadata or partitions. Only reads.
///
/// # Errors
/// The message names the directory and the evidence.
pub fn reject_kafka_data(dirs: &[PathBuf]) -> Result<(), StartError> {
    let has_own_log = dirs.iter().any(|dir| dir.join(METADATA_DIR).join("hard-state").exists());
    for dir in dirs {
        let evidence = kafka_metadata(dir).or_else(|| kafka_logs(dir).filter(|_| !has_own_log));
        if let Some(evidence) = evidence {
            return Err(StartError::Properties(format!(
                "{} was written by Apache Kafka, whose metadata Highwater cannot read, and is left \
                 untouched. Use an empty directory or a new volume. Found {evidence}",
                dir.display()
            )));
        }
    }
    Ok(())
}

pub(super) fn reject_in(config: &BrokerConfig) -> Result<(), StartError> {
    let mut dirs = vec![config.log.metadata_dir.clone()];
    dirs.extend_from_slice(&config.log.dirs);
    reject_kafka_data(&dirs)
}

/// Rewrites a `meta.properties` from Kafka's `kafka-storage format`, so that the logs that follow are
/// not taken for Kafka's. The directory must be locked.
pub(super) fn adopt(dir: &Path) -> Result<(), LogError> {
    if has_java_timestamp(&meta_text(dir))
        && let Some(meta) = checkpoint::read_meta_properties(&RealDisk, dir)?
    {
        checkpoint::write_meta_properties(&RealDisk, dir, &meta)?;
    }
    Ok(())
}

fn kafka_metadata(dir: &Path) -> Option<String> {
    let mut names = KAFKA_METADATA_FILES.into_iter().chain([KAFKA_FIRST_SNAPSHOT]);
    if let Some(name) = names.find(|name| dir.join(METADATA_DIR).join(name).exists()) {
        return Some(format!("{METADATA_DIR}/{name}"));
    }
    let is_zookeeper = meta_text(dir).lines().any(|line| line.trim() == "version=0");
    is_zookeeper.then(|| format!("a {META_PROPERTIES} from ZooKeeper mode"))
}

/// Partition logs have the same format in both, so only `meta.properties` tells them apart.
fn kafka_logs(dir: &Path) -> Option<String> {
    if !has_java_timestamp(&meta_text(dir)) {
        return None;
    }
    let mut entries = fs::read_dir(dir).ok()?.flatten();
    let log = entries.find(|entry| entry.path().join("partition.metadata").exists())?;
    Some(format!(
        "the log {} and Java's date comment in {META_PROPERTIES}; if Kafka only formatted the \
         directory and Highwater wrote the logs, delete that comment",
        log.file_name().to_string_lossy().escape_debug()
    ))
}

/// Java starts a properties file with a comment such as `#Mon Nov 30 04:07:00 UTC 2026`.
fn has_java_timestamp(text: &str) -> bool {
    text.lines().filter(|line| line.starts_with('#')).any(|line| {
        let words: Vec<&str> = line.split(' ').collect();
        words.len() == 6 && words[3].matches(':').count() == 2
    })
}

/// Empty if the file is unreadable, which opening the directory reports.
fn meta_text(dir: &Path) -> String {
    let mut bytes = Vec::new();
    let file = File::open(dir.join(META_PROPERTIES));
    let _ = file.and_then(|file| file.take(MAX_META_BYTES).read_to_end(&mut bytes));
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KAFKA_META: &str = include_str!("../../../testdata/golden/logdir/meta.properties");

    fn check(dir: &Path) -> Result<(), String> {
        reject_kafka_data(&[dir.to_owned()]).map_err(|error| error.to_string())
    }

    fn write(dir: &Path, name: &str, text: &str) {
        fs::create_dir_all(dir.join(name).parent().unwrap()).unwrap();
        fs::write(dir.join(name), text).unwrap();
    }

    #[test]
    fn metadata_of_kraft_and_zookeeper_mode_is_named() {
        for (name, text, evidence) in [
            ("__cluster_metadata-0/quorum-state", "{}", "quorum-state"),
            ("__cluster_metadata-0/00000000000000000000-0000000000.checkpoint", "", "checkpoint"),
            ("meta.properties", "version=0\nbroker.id=1\n", "ZooKeeper"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            write(dir.path(), name, text);
            let error = check(dir.path()).unwrap_err();
            assert!(error.contains("Apache Kafka") && error.contains(evidence), "{error}");
        }
    }

    #[test]
    fn a_directory_that_kafka_only_formatted_is_adopted() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), META_PROPERTIES, KAFKA_META);
        assert_eq!(check(dir.path()), Ok(()));
        let identity = || checkpoint::read_meta_properties(&RealDisk, dir.path()).unwrap();
        let before = identity();
        adopt(dir.path()).unwrap();
        write(dir.path(), "t-0/partition.metadata", "");
        assert_eq!((check(dir.path()), identity()), (Ok(()), before));
    }

    #[test]
    fn logs_are_kafkas_unless_highwater_has_its_metadata_log_there() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), META_PROPERTIES, KAFKA_META);
        write(dir.path(), "t-0/partition.metadata", "");
        assert!(check(dir.path()).unwrap_err().contains("the log t-0"));
        write(dir.path(), "__cluster_metadata-0/hard-state", "");
        assert_eq!(check(dir.path()), Ok(()));
    }
}
