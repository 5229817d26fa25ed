//! Opens manifests, checksummed checkpoints and a repaired replica. `tools/released-data/repaired.py`
//! wrote them.
//!
//! Both topics have the offsets 1 to 6, in segments of two records. The value at offset 3 was put in
//! upper case on one replica. Broker 3 has repaired `repaired`, and `sole` has no other replica.

use std::fs;
use std::path::{Path, PathBuf};

use protocol::{Offset, TopicPartition};
use serde_json::json;
use storage::checkpoint::{HIGH_WATERMARKS, LOG_START_OFFSETS, RECOVERY_POINTS, read_offsets};
use storage::{LogError, RealDisk};

use crate::{RELEASE_7D73327E, Upgraded, unpack};

const ARCHIVE: &str = "repaired.tar.gz";

fn values(topic: &str, first: i64) -> Vec<String> {
    (first..7).map(|offset| format!("{topic}-{offset}")).collect()
}

/// The strays of all replicas of `repaired`, with their contents.
fn strays(data: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let replicas = (1..=3).map(|node| data.join(format!("node{node}/data/repaired-0")));
    let paths = replicas.flat_map(|dir| fs::read_dir(dir).unwrap()).map(|it| it.unwrap().path());
    let strays = paths.filter(|path| path.extension().is_some_and(|it| it == "stray"));
    strays.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

#[test]
fn a_repaired_replica_serves_every_record_and_keeps_its_stray() {
    let data = unpack(RELEASE_7D73327E, ARCHIVE);
    let released = strays(data.path());
    assert_eq!(released.len(), 1);
    // Only the manifests then have the log start offset.
    for node in 1..=3 {
        fs::remove_file(data.path().join(format!("node{node}/data/{LOG_START_OFFSETS}"))).unwrap();
    }
    let cluster = Upgraded::open(data, true, &[]);
    cluster.perform("wait", json!({ "topic": "repaired", "isr": [1, 2, 3], "leader": "any" }));
    for node in [3, 2, 1] {
        cluster.perform("move-leader", json!({ "topic": "repaired", "to": node }));
        cluster.perform("wait", json!({ "topic": "repaired", "high_watermark": 7 }));
        cluster.perform("expect", json!({ "topic": "repaired", "log_start": 1 }));
        let values = values("repaired", 1);
        cluster.perform("consume", json!({ "topic": "repaired", "offset": 1, "values": values }));
    }
    assert_eq!(strays(cluster.data.path()), released);

    cluster.perform("wait", json!({ "topic": "sole", "leader": 1, "high_watermark": 7 }));
    let error = "KAFKA_STORAGE_ERROR";
    cluster.perform("consume", json!({ "topic": "sole", "offset": 3, "error": error }));
    cluster
        .perform("consume", json!({ "topic": "sole", "offset": 4, "values": values("sole", 4) }));
}

#[test]
fn a_restored_segment_matches_the_released_manifest() {
    let data = unpack(RELEASE_7D73327E, ARCHIVE);
    let segment = data.path().join("node1/data/sole-0/00000000000000000002.log");
    let mut bytes = fs::read(&segment).unwrap();
    let at = bytes.windows(6).position(|window| window == b"SOLE-3").unwrap();
    bytes[at..at + 6].make_ascii_lowercase();
    fs::write(&segment, bytes).unwrap();
    let cluster = Upgraded::open(data, true, &[]);
    cluster.perform("wait", json!({ "topic": "sole", "leader": 1, "high_watermark": 7 }));
    cluster
        .perform("consume", json!({ "topic": "sole", "offset": 1, "values": values("sole", 1) }));
}

#[test]
fn released_checkpoints_are_checked_against_their_checksums() {
    let data = unpack(RELEASE_7D73327E, ARCHIVE);
    let dir = data.path().join("node1/data");
    for (name, offset) in [(LOG_START_OFFSETS, 1), (HIGH_WATERMARKS, 7), (RECOVERY_POINTS, 7)] {
        let offsets = read_offsets(&RealDisk, &dir, name).unwrap();
        assert_eq!(offsets[&TopicPartition::new("repaired", 0)], Offset(offset), "{name}");
        let text = fs::read_to_string(dir.join(name)).unwrap();
        let changed = text.replace(&format!("repaired 0 {offset}"), "repaired 0 5");
        fs::write(dir.join(name), changed).unwrap();
        let read = read_offsets(&RealDisk, &dir, name);
        assert!(matches!(read, Err(LogError::CorruptFile { .. })), "{name}: {read:?}");
    }
}
