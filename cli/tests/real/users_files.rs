//! No node and no fault deletes or replaces a file that Highwater did not write.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde_json::json;
use testkit::model::{Action, Condition};
use testkit::real::Cluster;

use crate::support::model::equal_logs;
use crate::support::{Presets, cluster, permit, wait_for};

const MINE: &str = "a user's file";
const IN_LOG_DIR: [&str; 6] = [
    "do-not-delete/notes.txt",
    "backup-1/notes.txt",
    "photos-2024/cat.tmp",
    "old-stray/notes.txt",
    "notes.tmp",
    "notes.txt",
];
const IN_LOGS: [&str; 6] = [
    "orders-0/notes.tmp",
    "orders-0/2024.txt",
    "orders-0/00000000000000000009.log.bak",
    "__cluster_metadata-0/notes.tmp",
    "__cluster_metadata-0/2024.log",
    "__cluster_metadata-0/1-2.checkpoint",
];

/// The user's files below `dir`.
fn mine_in(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_mine = |path: &Path| fs::read(path).is_ok_and(|bytes| bytes == MINE.as_bytes());
    let mut found = Vec::from_iter(
        paths.flat_map(|path| if is_mine(&path) { vec![path] } else { mine_in(&path) }),
    );
    found.sort();
    found
}

/// Returns a cluster whose node 1 has started with the user's files, and that node's log directory.
fn cluster_with_files() -> Result<(Cluster, PathBuf)> {
    let builder = cluster().fast_failover().set("log.segment.delete.delay.ms", 0);
    let mut cluster = builder.with_faults(true).start()?;
    cluster.perform(&Action::create_topic("orders", &[&[1, 2, 3]], &[]))?;
    cluster.perform(&Action::produce("orders", &["a", "b"]))?;
    cluster.perform(&Action::stop(1))?;
    let dir = cluster.data_dir(1);
    for name in IN_LOG_DIR.iter().chain(&IN_LOGS) {
        fs::create_dir_all(dir.join(name).parent().unwrap())?;
        fs::write(dir.join(name), MINE)?;
    }
    let before = mine_in(&dir);
    cluster.perform(&Action::start(1))?;
    cluster.wait(Condition::on("orders", 0).isr(&[1, 2, 3]))?;
    assert_eq!(mine_in(&dir), before);
    Ok((cluster, dir))
}

/// The files in Highwater's own directories may have moved with those.
fn assert_kept(dir: &Path) {
    let found = mine_in(dir);
    assert_eq!(found.len(), IN_LOG_DIR.len() + IN_LOGS.len(), "{found:?}");
    assert!(IN_LOG_DIR.iter().all(|name| found.contains(&dir.join(name))), "{found:?}");
    assert_eq!(fs::read_dir(dir.join("backup-1")).unwrap().count(), 1);
}

#[test]
fn files_survive_a_start_and_the_deletion_of_their_topic() -> Result<()> {
    let _permit = permit::shared();
    let (mut cluster, dir) = cluster_with_files()?;
    cluster.perform(&Action::from_json(json!({ "delete-topic": { "topic": "orders" } }))?)?;
    wait_for("the deletion", || cluster.output(1).contains("files that Highwater did not write"));
    assert_kept(&dir);
    Ok(())
}

#[test]
fn files_survive_a_wipe_and_do_not_stop_the_empty_node() -> Result<()> {
    let _permit = permit::shared();
    let (mut cluster, dir) = cluster_with_files()?;
    cluster.perform(&Action::fail_disk(1, 0))?;
    cluster.perform(&Action::wipe(1))?;
    for name in ["meta.properties", "orders-0", "__cluster_metadata-0"] {
        assert!(!dir.join(name).exists(), "{name}");
    }
    cluster.perform(&Action::start(1))?;
    equal_logs(&mut cluster, "orders");
    assert_kept(&dir);
    Ok(())
}

#[test]
fn files_survive_the_loss_of_later_records() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(1).fast_failover().with_faults(true).start()?;
    cluster.perform(&Action::create_topic("orders", &[&[1]], &[]))?;
    cluster.perform(&Action::produce("orders", &["a", "b"]))?;
    let dir = cluster.data_dir(1).join("orders-0");
    for name in ["0.log", "2024.log", "2024.txt", "00000000000000000009.log.bak"] {
        fs::write(dir.join(name), MINE)?;
    }
    let lose = json!({ "lose-records": { "topic": "orders", "count": 1 } });
    cluster.perform(&Action::from_json(lose)?)?;
    assert_eq!(mine_in(&dir).len(), 4);
    Ok(())
}

#[test]
fn a_copy_of_a_partition_under_another_name_is_unchanged_by_starts_and_a_wipe() -> Result<()> {
    let _permit = permit::shared();
    let (mut cluster, dir) = cluster_with_files()?;
    cluster.perform(&Action::stop(1))?;
    let copy = dir.join("backup-0");
    fs::create_dir(&copy)?;
    for file in fs::read_dir(dir.join("orders-0"))?.flatten() {
        fs::copy(file.path(), copy.join(file.file_name()))?;
    }
    let contents = || -> Result<BTreeMap<PathBuf, Vec<u8>>> {
        fs::read_dir(&copy)?
            .flatten()
            .map(|file| Ok((file.path(), fs::read(file.path())?)))
            .collect()
    };
    let before = contents()?;
    for is_wiped in [false, true, false] {
        if is_wiped {
            cluster.perform(&Action::wipe(1))?;
            assert!(!dir.join("orders-0").exists());
        }
        cluster.perform(&Action::start(1))?;
        cluster.wait(Condition::on("orders", 0).isr(&[1, 2, 3]))?;
        equal_logs(&mut cluster, "orders");
        cluster.perform(&Action::stop(1))?;
        assert_eq!(contents()?, before);
    }
    Ok(())
}

#[test]
fn a_node_does_not_replace_a_users_configuration() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(1).start()?;
    cluster.perform(&Action::stop(1))?;
    let file = cluster.data_dir(1).with_file_name("server.properties");
    fs::write(&file, MINE)?;
    let error = cluster.perform(&Action::start(1)).unwrap_err().to_string();
    assert!(error.contains("server.properties") && error.contains("move it away"), "{error}");
    assert_eq!(fs::read_to_string(file)?, MINE);
    Ok(())
}
