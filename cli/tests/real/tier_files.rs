//! Files of either tier that are missing, short or stale never cause the loss of other records, or a
//! read of the wrong ones.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::records::BatchBuilder;
use protocol::{ErrorCode, Offset};
use serde_json::{Value, json};
use testkit::client::fetch_request;
use testkit::model::Action;
use testkit::real::{Cluster, NodeId};

use crate::support::{Presets, TIMEOUT, cluster, permit, retry, wait_for};

const TOPIC: &str = "t";
const STALLED: &str = "highwater_remote_log_stalled";
/// The year 2100. A transaction marker is older than such a record, so it rolls no segment.
const FUTURE_MS: i64 = 4_102_444_800_000;

/// A cluster with one tiered partition, which broker 1 leads. Segments have four offsets each, and
/// nothing expires on either tier until a test says so.
struct Tiered {
    cluster: Cluster,
    root: PathBuf,
}

impl Tiered {
    /// A single broker is also the controller.
    fn start(brokers: i32) -> Result<Tiered> {
        Tiered::start_with(brokers, &Vec::from_iter(1..=brokers), true)
    }

    fn start_with(brokers: i32, replicas: &[NodeId], is_tiered: bool) -> Result<Tiered> {
        let builder = if brokers == 1 { cluster() } else { cluster().controllers(1) };
        let mut cluster = builder
            .brokers(brokers)
            .fast_failover()
            .with_metrics(true)
            .set("remote.log.storage.system.enable", true)
            .set("remote.log.manager.task.interval.ms", 50)
            .set("log.flush.start.offset.checkpoint.interval.ms", 3_600_000)
            .set("log.initial.task.delay.ms", 0)
            .set("log.retention.check.interval.ms", 100)
            .set("remote.fetch.max.wait.ms", TIMEOUT.as_millis())
            .set("transaction.state.log.num.partitions", 1)
            .set("transaction.state.log.replication.factor", 1)
            .set("transaction.state.log.min.isr", 1)
            .start()?;
        let config = [
            ("remote.storage.enable", &*is_tiered.to_string()),
            ("retention.ms", "-1"),
            ("segment.ms", "3"),
            ("message.timestamp.after.max.ms", &FUTURE_MS.to_string()),
            ("min.insync.replicas", "1"),
            ("file.delete.delay.ms", "0"),
        ];
        cluster.perform(&Action::create_topic(TOPIC, &[replicas], &config))?;
        let root = PathBuf::from(&cluster.settings(1)?["rsm.config.dir"]);
        Ok(Tiered { cluster, root })
    }

    /// Performs an action on the topic.
    fn perform(&mut self, name: &str, mut arguments: Value) -> Result<()> {
        arguments["topic"] = json!(TOPIC);
        let action = json!({ name: arguments });
        self.cluster.perform(&Action::from_json(action.clone())?).context(action)?;
        Ok(())
    }

    /// Produces one batch per offset, and returns the values.
    fn produce(&mut self, prefix: &str, offsets: Range<i64>) -> Result<Vec<String>> {
        let produce = |offset| -> Result<String> {
            let (value, time) = (format!("{prefix}{offset}"), FUTURE_MS + offset);
            self.perform("produce", json!({ "values": [value], "timestamp": time }))?;
            Ok(value)
        };
        offsets.map(produce).collect()
    }

    fn expire_local_segments(&mut self) -> Result<()> {
        self.perform("set-config", json!({ "config": { "local.retention.bytes": 0 } }))
    }

    /// Makes `nodes` delete their whole local log, which ends at `end`. Later records stay local.
    fn offload(&mut self, nodes: &[NodeId], end: i64) -> Result<()> {
        self.expire_local_segments()?;
        for node in nodes {
            let dir = self.local_dir(*node);
            wait_for("the deletion of the local segments", || {
                (0..end).all(|base| !dir.join(format!("{base:020}.log")).exists())
            });
        }
        self.perform("set-config", json!({ "config": { "local.retention.bytes": -2 } }))
    }

    fn stop(&mut self, node: NodeId) -> Result<()> {
        Ok(self.cluster.perform(&Action::stop(node)).map(drop)?)
    }

    /// Starts a node, and waits until the leader has committed the records below `end`.
    fn rejoin(&mut self, node: NodeId, end: i64) -> Result<()> {
        self.cluster.perform(&Action::start(node))?;
        self.cluster.wait_until_all_live()?;
        self.perform("wait", json!({ "leader": "any", "high_watermark": end }))
    }

    fn move_leader(&mut self, to: NodeId) -> Result<()> {
        self.perform("wait", json!({ "isr": [1, 2] }))?;
        self.perform("move-leader", json!({ "to": to }))
    }

    fn local_dir(&self, node: NodeId) -> PathBuf {
        self.cluster.data_dir(node).join(format!("{TOPIC}-0"))
    }

    fn local_segment(&self, node: NodeId, base: i64) -> PathBuf {
        self.local_dir(node).join(format!("{base:020}.log"))
    }

    /// The directory of the complete remote segment that starts at `base`.
    fn remote_segment(&self, base: i64) -> Result<PathBuf> {
        let topic = entries(&self.root)?.into_iter().find(|path| path.is_dir());
        let segments = entries(&topic.context("the tier has no topic")?.join("0"))?;
        let prefix = format!("{base:020}-");
        let mut complete = segments.into_iter().filter(|path| path.extension().is_none());
        complete.find(|path| name_of(path).starts_with(&prefix)).context("no such remote segment")
    }

    fn expect_values(&mut self, offset: i64, values: &[String]) -> Result<()> {
        let expected = json!({ "offset": offset, "read_committed": true, "values": values });
        self.perform("consume", expected)
    }

    fn expect_read_error(&mut self) -> Result<()> {
        let error = "UNKNOWN_SERVER_ERROR";
        self.perform("consume", json!({ "offset": 0, "read_committed": true, "error": error }))
    }

    fn wait_for_log_line(&self, parts: &[&str]) {
        retry(&format!("a log line with {parts:?}"), || {
            let output = self.cluster.output(1);
            let has_parts = |line: &str| parts.iter().all(|part| line.contains(part));
            ensure!(output.lines().any(has_parts), "{output}");
            Ok(())
        });
    }

    fn wait_until_stalled(&self, reason: &str) {
        let labels = [("topic", TOPIC), ("partition", "0"), ("reason", reason)];
        retry(&format!("the stall reason {reason}"), || {
            let page = self.cluster.metrics(1)?;
            ensure!(page.get(STALLED, &labels) == Some(1.0), "{:?}", page.families.get(STALLED));
            Ok(())
        });
        self.wait_for_log_line(&["WARN", "tiered storage is stalled"]);
    }

    fn wait_until_not_stalled(&self) {
        retry("the stall to end", || {
            let page = self.cluster.metrics(1)?;
            ensure!(page.sum(STALLED, &[]) == 0.0, "{:?}", page.families.get(STALLED));
            Ok(())
        });
    }
}

fn entries(dir: &Path) -> Result<Vec<PathBuf>> {
    dir.read_dir()?.map(|entry| Ok(entry?.path())).collect()
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).expect("a file name")
}

/// A stopped follower loses some files of its partition, restarts and becomes the leader.
fn lose_local_files(is_lost: fn(&str) -> bool) -> Result<()> {
    let _permit = permit::shared();
    let mut tiered = Tiered::start(2)?;
    let mut values = tiered.produce("a", 0..8)?;
    tiered.offload(&[1, 2], 8)?;
    values.extend(tiered.produce("a", 8..10)?);
    tiered.stop(2)?;
    let mut lost = entries(&tiered.local_dir(2))?;
    lost.retain(|path| is_lost(name_of(path)));
    ensure!(!lost.is_empty(), "no file matches");
    lost.iter().try_for_each(fs::remove_file)?;
    tiered.rejoin(2, 10)?;

    // Each leader copies a segment, so it has also had its chance to delete the earlier ones.
    for (leader, end) in [(2, 12), (1, 14)] {
        tiered.move_leader(leader)?;
        values.extend(tiered.produce("a", end - 2..end)?);
        tiered.offload(&[1, 2], end)?;
        tiered.expect_values(0, &values)?;
    }
    Ok(())
}

#[test]
fn a_lost_epoch_checkpoint_deletes_no_record() -> Result<()> {
    lose_local_files(|name| name == "leader-epoch-checkpoint")
}

#[test]
fn a_lost_tiered_marker_deletes_no_record() -> Result<()> {
    lose_local_files(|name| name.ends_with(".tiered"))
}

#[test]
fn the_loss_of_every_auxiliary_file_deletes_no_record() -> Result<()> {
    lose_local_files(|name| !name.ends_with(".log") && name != "partition.metadata")
}

#[test]
fn lost_auxiliary_files_delete_no_record_while_the_remote_directory_is_away() -> Result<()> {
    let _permit = permit::shared();
    let mut tiered = Tiered::start(1)?;
    let values = tiered.produce("a", 0..8)?;
    tiered.offload(&[1], 8)?;
    tiered.stop(1)?;
    let mut lost = entries(&tiered.local_dir(1))?;
    lost.retain(|path| !name_of(path).ends_with(".log") && name_of(path) != "partition.metadata");
    lost.iter().try_for_each(fs::remove_file)?;
    let dir = tiered.remote_segment(0)?.parent().context("no parent")?.to_owned();
    fs::rename(&dir, dir.with_extension("away"))?;
    tiered.rejoin(1, 8)?;
    // Twenty rounds of the tier's tasks.
    std::thread::sleep(Duration::from_secs(1));
    tiered.perform("expect", json!({ "log_start": 0 }))?;
    tiered.wait_until_stalled("unavailable");
    // The leader cannot tell where epoch 0 ended, and so whether a reader has diverged.
    let mut fetch = fetch_request(TOPIC, 0, 8);
    fetch.topics[0].partitions[0].last_fetched_epoch = 0;
    let response = tiered.cluster.client(1)?.call(12, fetch)?;
    assert_eq!(
        response.responses[0].partitions[0].error_code,
        ErrorCode::UnknownLeaderEpoch.code()
    );
    fs::rename(dir.with_extension("away"), &dir)?;
    tiered.wait_until_not_stalled();
    tiered.expect_values(0, &values)
}

#[test]
fn a_log_keeps_its_start_if_tiering_is_turned_on_while_its_broker_is_down() -> Result<()> {
    let _permit = permit::shared();
    let mut tiered = Tiered::start_with(2, &[1], false)?;
    let values = tiered.produce("a", 0..8)?;
    tiered.perform("delete-records", json!({ "before": 4 }))?;
    wait_for("the deletion of the segment", || !tiered.local_segment(1, 0).exists());
    let checkpoint = tiered.cluster.data_dir(1).join("log-start-offset-checkpoint");
    wait_for("the checkpoint", || {
        fs::read_to_string(&checkpoint).is_ok_and(|text| text.contains("t 0 4"))
    });
    tiered.cluster.perform(&Action::kill(1))?;
    tiered.perform("wait", json!({ "live": [2] }))?;
    tiered.perform("set-config", json!({ "config": { "remote.storage.enable": true } }))?;
    tiered.rejoin(1, 8)?;
    tiered.offload(&[1], 8)?;
    tiered.perform("expect", json!({ "log_start": 4 }))?;
    tiered.expect_values(4, &values[4..])
}

#[test]
fn a_sole_replica_reads_its_damaged_segment_from_the_tier() -> Result<()> {
    let _permit = permit::shared();
    let mut tiered = Tiered::start(1)?;
    let values = tiered.produce("a", 0..14)?;
    // The broker records which segments the tier has before it copies the next one.
    retry("the copies of the closed segments", || tiered.remote_segment(8));
    tiered.stop(1)?;
    fs::write(tiered.local_segment(1, 4), "")?;
    tiered.rejoin(1, 14)?;
    tiered.expect_values(0, &values)
}

#[test]
fn lose_records_also_loses_those_that_have_been_copied() -> Result<()> {
    let _permit = permit::shared();
    let mut tiered = Tiered::start(2)?;
    let values = tiered.produce("a", 0..6)?;
    wait_for("the checkpoint", || tiered.local_dir(2).join("remote-copy-checkpoint").exists());
    tiered.perform("lose-records", json!({ "count": 4 }))?;
    tiered.expect_values(0, &values[..2])
}

#[test]
fn a_replica_that_has_lost_an_uncopied_first_segment_does_not_lead() -> Result<()> {
    let _permit = permit::shared();
    let mut tiered = Tiered::start(2)?;
    let config = json!({ "remote.log.copy.disable": true, "min.insync.replicas": 2 });
    tiered.perform("set-config", json!({ "config": config }))?;
    let values = tiered.produce("a", 0..10)?;
    tiered.stop(2)?;
    tiered.stop(1)?;
    fs::remove_file(tiered.local_segment(1, 0))?;
    tiered.cluster.perform(&Action::start(1))?;
    tiered.cluster.perform(&Action::from_json(json!({ "wait": { "live": [1] } }))?)?;
    tiered.rejoin(2, 10)?;
    tiered.expect_values(0, &values)
}

/// The controller is restored too, so both runs have the same leader epoch. Their segments also have
/// the same offsets, sizes and timestamps.
#[test]
fn a_restored_backup_ignores_the_segments_of_the_run_in_between() -> Result<()> {
    let _permit = permit::shared();
    let mut tiered = Tiered::start(1)?;
    let mut values = tiered.produce("a", 0..4)?;
    tiered.offload(&[1], 4)?;
    tiered.stop(1)?;
    let data = tiered.cluster.data_dir(1);
    let backup = data.with_extension("backup");
    ensure!(Command::new("cp").arg("-Rp").args([&data, &backup]).status()?.success());
    tiered.rejoin(1, 4)?;
    tiered.produce("b", 4..16)?;
    tiered.offload(&[1], 16)?;
    tiered.stop(1)?;

    fs::remove_dir_all(&data)?;
    fs::rename(&backup, &data)?;
    tiered.rejoin(1, 4)?;
    values.extend(tiered.produce("c", 4..12)?);
    tiered.offload(&[1], 12)?;
    tiered.expect_values(0, &values)?;
    tiered.stop(1)?;
    tiered.rejoin(1, 12)?;
    tiered.expect_values(0, &values)
}

#[test]
fn records_without_timestamps_are_tiered_and_expire() -> Result<()> {
    let _permit = permit::shared();
    let mut tiered = Tiered::start(1)?;
    let mut batch = BatchBuilder::new(Offset::ZERO);
    batch.append(-1, None, Some(&b"a"[..]), [])?;
    let response = tiered.cluster.client(1)?.produce(TOPIC, 0, -1, batch.build()?, TIMEOUT)?;
    ensure!(response.error_code == 0, "{response:?}");
    tiered.offload(&[1], 1)?;
    tiered.stop(1)?;
    tiered.rejoin(1, 1)?;
    tiered.expect_values(0, &["a".to_owned()])?;
    tiered.perform("set-config", json!({ "config": { "retention.ms": 1 } }))?;
    tiered.perform("wait", json!({ "log_start": 1 }))
}

#[derive(Clone, Copy, Debug)]
enum Damage {
    EmptyLog,
    /// The file ends after its first batch, so all that remains is valid.
    ShortLog,
    MissingTxnIndex,
}

impl Damage {
    /// Damages the first remote segment.
    fn apply(self, tiered: &Tiered) -> Result<()> {
        let log = tiered.remote_segment(0)?.join(format!("{:020}.log", 0));
        let size_bytes = match self {
            Damage::EmptyLog => 0,
            // A batch starts with its base offset and the length of the rest.
            Damage::ShortLog => 12 + u32::from_be_bytes(fs::read(&log)?[8..12].try_into()?),
            Damage::MissingTxnIndex => return Ok(fs::remove_file(log.with_extension("txnindex"))?),
        };
        Ok(fs::File::options().write(true).open(&log)?.set_len(size_bytes.into())?)
    }
}

/// Runs `test` on a new cluster for each kind of damage, and passes it the committed values. The log
/// has 12 offsets and an aborted transaction in its first segment, which is on both tiers.
fn for_each_damage(
    brokers: i32,
    test: fn(&mut Tiered, Damage, &[String]) -> Result<()>,
) -> Result<()> {
    let _permit = permit::shared();
    for damage in [Damage::EmptyLog, Damage::ShortLog, Damage::MissingTxnIndex] {
        let mut tiered = Tiered::start(brokers)?;
        let mut values = tiered.produce("a", 0..2)?;
        tiered.perform("produce", json!({ "values": ["aborted"], "transaction": "p" }))?;
        tiered.cluster.perform(&Action::from_json(json!({ "abort": { "transaction": "p" } }))?)?;
        tiered.perform("wait", json!({ "high_watermark": 4 }))?;
        values.extend(tiered.produce("a", 4..12)?);
        retry("the copies of the closed segments", || tiered.remote_segment(4));
        test(&mut tiered, damage, &values).with_context(|| format!("{damage:?}"))?;
    }
    Ok(())
}

#[test]
fn a_damaged_segment_that_only_the_tier_has_is_an_error() -> Result<()> {
    for_each_damage(1, |tiered, damage, values| {
        tiered.offload(&[1], 12)?;
        damage.apply(tiered)?;
        for restarts in [false, true] {
            if restarts {
                tiered.stop(1)?;
                tiered.rejoin(1, 12)?;
            }
            tiered.expect_read_error()?;
            tiered.expect_values(4, &values[2..])?;
            tiered.wait_until_stalled("damaged-segment");
        }
        Ok(())
    })
}

#[test]
fn a_damaged_segment_is_copied_again_before_the_leader_deletes_its_own() -> Result<()> {
    for_each_damage(1, |tiered, damage, values| {
        damage.apply(tiered)?;
        tiered.offload(&[1], 12)?;
        tiered.expect_values(0, values)?;
        tiered.wait_until_not_stalled();
        // Until it restarts, the broker may have the aborted transactions in memory.
        tiered.stop(1)?;
        tiered.rejoin(1, 12)?;
        tiered.expect_values(0, values)
    })
}

#[test]
fn a_damaged_segment_is_copied_again_by_a_follower_that_still_has_it() -> Result<()> {
    for_each_damage(2, |tiered, damage, values| {
        tiered.stop(2)?;
        tiered.offload(&[1], 12)?;
        damage.apply(tiered)?;
        tiered.rejoin(2, 12)?;
        tiered.offload(&[2], 12)?;
        retry("the leader to find the new copy", || tiered.expect_values(0, values));
        Ok(())
    })
}

#[test]
fn retention_continues_after_the_oldest_segment_is_removed() -> Result<()> {
    let _permit = permit::shared();
    let mut tiered = Tiered::start(1)?;
    for timestamp in [1000, 2000] {
        tiered.perform("produce", json!({ "values": ["old"], "timestamp": timestamp }))?;
    }
    let mut values = tiered.produce("a", 2..6)?;
    tiered.offload(&[1], 6)?;
    let expiring = tiered.remote_segment(1)?;
    fs::remove_dir_all(tiered.remote_segment(0)?)?;
    tiered.expect_read_error()?;
    tiered.wait_until_stalled("missing-segment");
    values.extend(tiered.produce("a", 6..8)?);
    tiered.offload(&[1], 8)?;
    tiered.expect_values(2, &values)?;

    tiered.perform("set-config", json!({ "config": { "retention.ms": 3_600_000 } }))?;
    tiered.perform("wait", json!({ "log_start": 2 }))?;
    wait_for("the deletion of the expired segment", || !expiring.exists());
    tiered.wait_for_log_line(&["INFO", "deleted the remote segment", "retention"]);
    tiered.wait_until_not_stalled();
    tiered.expect_values(2, &values)
}

/// The tier's directory is away, first while the broker runs and then while it restarts.
fn unmount_the_tier(leaves_mount_point: bool) -> Result<()> {
    let _permit = permit::shared();
    let mut tiered = Tiered::start(1)?;
    let (root, away) = (tiered.root.clone(), tiered.root.with_extension("away"));
    let mut values = tiered.produce("a", 0..4)?;
    tiered.offload(&[1], 4)?;
    for (restarts, start) in [(false, 4), (true, 12)] {
        fs::rename(&root, &away)?;
        if leaves_mount_point {
            fs::create_dir(&root)?;
        }
        if restarts {
            tiered.stop(1)?;
            tiered.rejoin(1, start)?;
        }
        values.extend(tiered.produce("a", start..start + 8)?);
        tiered.expire_local_segments()?;
        // Ten rounds of the tier's tasks, in which nothing may be copied or deleted.
        std::thread::sleep(Duration::from_millis(500));
        tiered.perform("expect", json!({ "log_start": 0, "local_log_start": start }))?;
        tiered.expect_read_error()?;
        tiered.wait_until_stalled("unavailable");
        if leaves_mount_point {
            fs::remove_dir(&root).context("the broker wrote to the mount point")?;
        }
        ensure!(!root.exists(), "the broker created a new tier");

        fs::rename(&away, &root)?;
        tiered.offload(&[1], start + 8)?;
        tiered.expect_values(0, &values)?;
        tiered.wait_until_not_stalled();
    }
    Ok(())
}

#[test]
fn a_tier_whose_directory_is_away_is_unavailable() -> Result<()> {
    unmount_the_tier(false)
}

#[test]
fn an_empty_mount_point_is_not_a_new_tier() -> Result<()> {
    unmount_the_tier(true)
}

#[test]
fn a_follower_of_an_untiered_topic_fetches_a_lost_or_short_segment_again() -> Result<()> {
    let _permit = permit::shared();
    for (base, kept_bytes) in [(0, None), (4, None), (0, Some(10)), (4, Some(100))] {
        let mut tiered = Tiered::start_with(2, &[1, 2], false)?;
        let values = tiered.produce("a", 0..14)?;
        tiered.stop(2)?;
        let path = tiered.local_segment(2, base);
        match kept_bytes {
            Some(bytes) => fs::File::options().write(true).open(path)?.set_len(bytes)?,
            None => fs::remove_file(path)?,
        }
        tiered.rejoin(2, 14)?;
        tiered.move_leader(2)?;
        tiered.expect_values(0, &values)?;
    }
    Ok(())
}

#[test]
fn a_sole_untiered_replica_keeps_the_records_after_a_lost_segment() -> Result<()> {
    let _permit = permit::shared();
    let mut tiered = Tiered::start_with(1, &[1], false)?;
    let values = tiered.produce("a", 0..14)?;
    tiered.stop(1)?;
    fs::remove_file(tiered.local_segment(1, 4))?;
    tiered.rejoin(1, 14)?;
    tiered.expect_values(8, &values[8..])?;
    tiered.wait_for_log_line(&["WARN", "the log lacks records in [4, 8)"]);
    Ok(())
}
