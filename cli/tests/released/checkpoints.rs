//! Opens the files that a broker with a tier keeps beside its segments.
//! `tools/released-data/checkpoints.py` wrote them.
//!
//! An intact log needs none of these files, so the test first removes the other evidence. Each topic
//! has one replica, with the offsets 0 to 6 in segments of two records.

use std::fs;

use anyhow::ensure;
use serde_json::json;

use crate::{RELEASE_4F2D64C7, RELEASE_7D73327E, in_parallel, request, retry, tiered, unpack};

#[test]
fn checkpoints_and_markers_explain_the_loss_of_other_files() {
    in_parallel([RELEASE_4F2D64C7, RELEASE_7D73327E], assert_losses_are_explained);
}

fn assert_losses_are_explained(release: &str) {
    let data = unpack(release, "tiered-checkpoints.tar.gz");
    let logs = data.path().join("node1/data");
    let mut repaired = fs::read_dir(logs.join("repaired-0")).unwrap().map(Result::unwrap);
    assert!(repaired.any(|entry| entry.file_name().to_string_lossy().ends_with(".stray")));
    fs::write(logs.join("copied-0/00000000000000000002.log"), "").unwrap();
    fs::remove_file(logs.join("plain-0/00000000000000000000.log")).unwrap();
    fs::remove_file(logs.join("offloaded-0/leader-epoch-checkpoint")).unwrap();
    for entry in fs::read_dir(data.path().join("remote-storage")).unwrap().map(Result::unwrap) {
        if entry.file_name().to_string_lossy().starts_with("offloaded-") {
            fs::remove_dir_all(entry.path()).unwrap();
        }
    }
    let cluster = tiered::start(data);
    for topic in ["copied", "offloaded", "plain", "repaired"] {
        cluster.perform("wait", json!({ "topic": topic, "leader": 1, "high_watermark": 7 }));
    }

    // `remote-copy-checkpoint` shows that the tier has the records of the damaged segment. The
    // release has already recovered `repaired` from the same damage.
    for topic in ["copied", "repaired"] {
        let values = Vec::from_iter((0..7).map(|offset| format!("{topic}-{offset}")));
        cluster.perform("consume", json!({ "topic": topic, "values": values }));
    }
    // `remote-log-checkpoint` has the leader epochs of the records that are not local.
    let found = json!({ "epoch": 0, "end_offset": 3 });
    cluster.perform("epoch-end", json!({ "topic": "offloaded", "epoch": 0, "found": found }));
    // `untiered` shows that the first segment was lost, so the log start offset does not rise.
    cluster.perform("expect", json!({ "topic": "plain", "log_start": 0 }));

    // `metrics.txt` lacks this family, which only a stalled partition has.
    retry(|| {
        let (_, page) = request(&cluster.metrics[0], "GET /metrics", "");
        ensure!(page.contains("# TYPE highwater_remote_log_stalled gauge\n"), "nothing is stalled");
        Ok(())
    });
}
