//! Every kind of file is damaged in every way, on one of three replicas (D01 to D03). That replica
//! then leads, and the other two disks are replaced in turn.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::{NodeId, Offset, TopicPartition, Uuid};
use serde_json::{Value, json};
use storage::checkpoint::{CLEAN_SHUTDOWN, LOG_START_OFFSETS};
use storage::memory::{Crash, SimDisk};
use testkit::model::Action;
use testkit::sim::internal::FileDamage;
use testkit::sim::{SimSetup, Simulation, log_dir};

const VICTIM: NodeId = NodeId(1);
const INTERNAL_TOPICS: [&str; 3] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state"];
const TOPICS: [&str; 3] = ["plain", "compacted", "tiered"];
const TIMESTAMP: i64 = 4_000_000_000_000;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Moment {
    AfterStop,
    AfterKill,
    WhileRunning,
}

struct Cluster {
    simulation: Simulation,
    /// The victim's disk halfway through the workload.
    backup: SimDisk,
}

impl Cluster {
    fn perform(&mut self, action: Value) -> Result<testkit::model::Outcome> {
        let parsed = Action::from_json(action.clone())?;
        self.simulation.perform(&parsed).with_context(|| action.to_string())
    }

    fn start(rules: &str) -> Result<Self> {
        let mut setup = SimSetup::new(5)
            .set("remote.log.storage.system.enable", true)
            .set("remote.log.manager.task.interval.ms", 1000)
            .set("log.cleaner.backoff.ms", 1000)
            .set("log.retention.check.interval.ms", 1000)
            .set("log.index.interval.bytes", 100)
            .set("log.message.timestamp.after.max.ms", i64::MAX)
            .set("min.insync.replicas", 2);
        for key in ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
            setup = setup.set(&format!("{key}.num.partitions"), 1);
        }
        setup.cluster.controllers = Some(1);
        setup.cluster.rules = rules.parse().map_err(anyhow::Error::msg)?;
        let mut cluster = Self { simulation: setup.start()?, backup: SimDisk::new() };
        cluster.simulation.wait_until_all_live()?;
        for (topic, config) in TOPICS.into_iter().zip([
            json!({ "segment.ms": 1000 }),
            json!({ "segment.ms": 1000, "cleanup.policy": "compact", "delete.retention.ms": 1, "min.cleanable.dirty.ratio": 0.01 }),
            json!({ "segment.ms": 1000, "remote.storage.enable": true, "local.retention.bytes": 600 }),
        ]) {
            cluster.perform(json!({ "create-topic": { "topic": topic, "replicas": [[1, 2, 3]], "config": config } }))?;
        }
        let config = json!({ "share.auto.offset.reset": "earliest" });
        cluster.perform(json!({ "set-group-config": { "group": "shares", "config": config } }))?;
        for round in 0..4 {
            cluster.write_round(round)?;
            if round == 1 {
                cluster.backup = cluster.simulation.node(VICTIM).disk.after_crash(Crash::KeepAll);
            }
        }
        cluster.perform(json!({ "delete-records": { "topic": "plain", "before": 2 } }))?;
        cluster.simulation.run_for(Duration::from_secs(6))?;
        Ok(cluster)
    }

    /// Writes a segment to each topic in a new leader epoch, and changes each coordinator's state.
    fn write_round(&mut self, round: i64) -> Result<()> {
        for topic in TOPICS {
            self.perform(json!({ "move-leader": { "topic": topic, "to": 1 + (round + 1) % 2 } }))?;
            for at in 0..3 {
                let (key, value) = (format!("k{}", round + at), format!("{round}-{at}"));
                let timestamp = TIMESTAMP + 2000 * round + at;
                self.perform(json!({ "produce": { "topic": topic, "key": key, "values": [value], "timestamp": timestamp } }))?;
            }
            for (end, value) in [("abort", "aborted"), ("commit", "committed")] {
                self.perform(json!({ "produce": { "topic": topic, "key": format!("t{round}"), "values": [value], "transaction": "txn" } }))?;
                self.perform(json!({ end: { "transaction": "txn" } }))?;
            }
        }
        let deleted = format!("k{}", round - 1);
        self.perform(
            json!({ "produce": { "topic": "compacted", "key": deleted, "tombstone": true } }),
        )?;
        if round % 2 == 1 {
            let member = json!({ "topic": "plain", "consumer": format!("c{round}") });
            self.perform(json!({ "join-group": with_fields(&member, json!({ "group": format!("g{round}") })) }))?;
            self.perform(json!({ "poll": member }))?;
            self.perform(json!({ "commit-offsets": member }))?;
            let member = json!({ "topic": "plain", "group": "shares", "consumer": "s" });
            let mut offsets = Vec::new();
            // The first fetches wait for the assignment and the share partition's state.
            for _ in 0..20 {
                let records = self.perform(json!({ "share-fetch": member }))?.records;
                offsets.extend(records.iter().flatten().map(|record| record.offset));
                if !offsets.is_empty() {
                    break;
                }
            }
            let acknowledge = with_fields(&member, json!({ "offsets": offsets }));
            self.perform(json!({ "share-acknowledge": acknowledge }))?;
        }
        self.simulation.run_for(Duration::from_millis(1500))
    }

    /// What clients can learn: the committed records, the last value of each key, offsets by time, and
    /// the coordinators' records.
    fn responses(&mut self) -> Result<Vec<String>> {
        let mut responses = Vec::new();
        for topic in TOPICS {
            let read = self.perform(json!({ "read-committed": { "topic": topic } }))?;
            let mut records = read.records.context("no records")?;
            if topic == "compacted" {
                let all = std::mem::take(&mut records);
                let last = |at: usize| !all[at + 1..].iter().any(|later| later.key == all[at].key);
                records.extend((0..all.len()).filter(|at| last(*at)).map(|at| all[at].clone()));
                records.retain(|record| record.value.is_some());
            } else {
                let times = (0..4).map(|round| (TIMESTAMP + 2000 * round + 2).to_string());
                for at in times.chain(["earliest".to_owned()]) {
                    let found =
                        self.perform(json!({ "list-offsets": { "topic": topic, "at": at } }))?;
                    responses.push(format!("{topic} at {at}: {:?}", found.offset));
                }
            }
            responses
                .extend(records.iter().map(|it| format!("{topic} {} {:?}", it.offset, it.value)));
        }
        Ok(responses)
    }

    /// The records of the internal topics on the victim. Coordinators only add to them here.
    fn coordinator_records(&self) -> Result<Vec<Vec<u8>>> {
        let process = self.simulation.node(VICTIM).running().context("the victim is down")?;
        let read = |topic: &str| {
            let name = TopicPartition::new(topic, 0);
            let partition =
                process.broker.replicas.partition(&name, Uuid::ZERO).ok().context("no log")?;
            let log = &partition.lock().log;
            Ok(log.read(Offset::ZERO, 1 << 20, log.log_end(), true)?.records.read()?.to_vec())
        };
        INTERNAL_TOPICS.into_iter().map(read).collect()
    }

    fn heal(&mut self, timeout: Duration) -> Result<()> {
        self.simulation.run_until("a repaired cluster", timeout, |simulation| {
            simulation.is_healthy() && damaged_replicas(simulation) == 0
        })
    }
}

fn with_fields(base: &Value, mut more: Value) -> Value {
    more.as_object_mut().unwrap().extend(base.as_object().unwrap().clone());
    more
}

fn damaged_replicas(simulation: &Simulation) -> usize {
    let partitions =
        simulation.snapshot(true).topics.into_iter().flat_map(|topic| topic.partitions);
    partitions.flat_map(|it| it.replicas).filter(|it| it.damaged_from.is_some()).count()
}

fn stopped(moment: Moment, rules: &str) -> Result<(Cluster, Vec<String>, Vec<Vec<u8>>)> {
    let mut cluster = Cluster::start(rules)?;
    let (responses, records) = (cluster.responses()?, cluster.coordinator_records()?);
    match moment {
        Moment::AfterStop => drop(cluster.perform(json!({ "stop": 1 }))?),
        Moment::AfterKill => drop(cluster.perform(json!({ "kill": 1 }))?),
        Moment::WhileRunning => {}
    }
    Ok((cluster, responses, records))
}

/// Returns false if the damage changes nothing.
fn survives(
    (moment, path, damage): &(Moment, PathBuf, FileDamage),
    selector: u64,
    rules: &str,
) -> Result<bool> {
    let (mut cluster, responses, records) = stopped(*moment, rules)?;
    let disk = cluster.simulation.node(VICTIM).disk.clone();
    if !damage.apply((&disk, &cluster.backup), path, selector)? {
        return Ok(false);
    }
    if *moment == Moment::WhileRunning {
        cluster.simulation.run_for(Duration::from_secs(21))?;
    } else if let Err(refusal) = cluster.perform(json!({ "start": 1 })) {
        // A node does not guess whose directory it has. The operator empties it.
        let refusal = format!("{refusal:#}");
        let names_cause = refusal.contains("meta.properties") || refusal.contains("belongs to");
        ensure!(path.ends_with("meta.properties") && names_cause, "{refusal}");
        cluster.perform(json!({ "wipe": 1 }))?;
        cluster.perform(json!({ "start": 1 }))?;
    }
    cluster.heal(Duration::from_secs(39))?;
    for other in [2, 3] {
        for topic in TOPICS.into_iter().chain(INTERNAL_TOPICS) {
            if cluster.simulation.leads(topic, 0) != Some(VICTIM) {
                cluster.perform(json!({ "move-leader": { "topic": topic, "to": 1 } }))?;
            }
        }
        cluster.perform(json!({ "wipe": other }))?;
        cluster.perform(json!({ "start": other }))?;
        cluster.simulation.run_for(Duration::from_secs(2))?;
        cluster.heal(Duration::from_secs(60))?;
    }
    let found = cluster.responses()?;
    ensure!(found == responses, "clients get {found:#?} instead of {responses:#?}");
    let kept = cluster.coordinator_records()?;
    ensure!(kept.iter().zip(&records).all(|(now, before)| now.starts_with(before)));
    cluster.simulation.check_everything().map(|()| true)
}

fn cases() -> Result<Vec<(Moment, PathBuf, FileDamage)>> {
    let mut cases = Vec::new();
    for moment in [Moment::AfterStop, Moment::AfterKill, Moment::WhileRunning] {
        let disk = stopped(moment, "highwater")?.0.simulation.node(VICTIM).disk.clone();
        for (path, _) in disk.files(&log_dir(0), "") {
            cases.extend(FileDamage::ALL.map(|damage| (moment, path.clone(), damage)));
        }
    }
    for kind in [
        "txnindex",
        "timeindex",
        "snapshot",
        "log-manifest",
        "meta.properties",
        "removal-offset-checkpoint",
        "tiered",
        "remote-copy-checkpoint",
    ] {
        ensure!(
            cases.iter().any(|(_, path, _)| path.to_string_lossy().ends_with(kind)),
            "no {kind}"
        );
    }
    Ok(cases)
}

fn try_every(step: usize) -> Result<()> {
    let (mut tried, mut failures) = (0, Vec::new());
    for (at, case) in cases()?.iter().enumerate().step_by(step) {
        match survives(case, (at as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 8, "highwater") {
            Ok(has_changed) => tried += usize::from(has_changed),
            Err(error) => failures.push(format!("{case:?}: {error:#}")),
        }
    }
    println!("{tried} cases passed");
    ensure!(
        tried > 0 && failures.is_empty(),
        "{} failed:\n{}",
        failures.len(),
        failures.join("\n")
    );
    Ok(())
}

#[test]
fn d03_a_sample_of_damaged_files_is_repaired() -> Result<()> {
    try_every(47)
}

#[test]
#[ignore = "long sweep"]
fn long_sweep_d03_every_damaged_file_is_repaired() -> Result<()> {
    try_every(1)
}

#[test]
fn d03_a_damaged_identity_loses_no_record() -> Result<()> {
    for damage in [FileDamage::Deleted, FileDamage::Zeroed, FileDamage::WrongBit] {
        let case = (Moment::AfterKill, log_dir(0).join("meta.properties"), damage);
        // The bit is in the directory id.
        ensure!(survives(&case, 30 * 8, "highwater").with_context(|| format!("{case:?}"))?);
    }
    Ok(())
}

#[test]
fn d01_a_wrong_bit_in_the_log_start_checkpoint_deletes_nothing() -> Result<()> {
    let survives_under = |rules| -> Result<Result<bool>> {
        let disk = stopped(Moment::AfterStop, rules)?.0.simulation.node(VICTIM).disk.clone();
        let (path, bytes) = disk.files(&log_dir(0), LOG_START_OFFSETS).pop().context("no file")?;
        let entry = "plain 0 2";
        let at = String::from_utf8_lossy(&bytes).find(entry).context("no entry")?;
        // The 2 becomes a 6.
        let selector = (at + entry.len() - 1) as u64 * 8 + 2;
        Ok(survives(&(Moment::AfterStop, path, FileDamage::WrongBit), selector, rules))
    };
    ensure!(survives_under("highwater")??);
    ensure!(survives_under("damage-not-repaired")?.is_err(), "the bit does no harm");
    Ok(())
}

/// The controller refuses a broker whose last epoch is beyond the end of the metadata log (C02).
#[test]
fn d03_a_broker_registers_although_its_clean_shutdown_marker_has_a_wrong_epoch() -> Result<()> {
    let simulation = &mut SimSetup::new(1).start()?;
    simulation.wait_until_all_live()?;
    simulation.stop_and_wait(VICTIM)?;
    let disk = simulation.node(VICTIM).disk.clone();
    let (path, bytes) = disk.files(&log_dir(0), CLEAN_SHUTDOWN).pop().context("no marker")?;
    let raised = String::from_utf8_lossy(&bytes).replace("Epoch\":", "Epoch\":99");
    ensure!(raised.len() > bytes.len());
    let file = storage::Disk::open(&disk, &path, storage::OpenMode::Truncate)?;
    storage::DiskFile::write_at(&file, &[raised.as_bytes()], 0)?;
    simulation.start(VICTIM)?;
    simulation.wait_until_all_live()
}

/// Each of these loses records or gives wrong responses without a manifest.
#[test]
fn d02_the_damage_that_kafkas_rules_spread_is_repaired() -> Result<()> {
    let disk = stopped(Moment::AfterKill, "highwater")?.0.simulation.node(VICTIM).disk.clone();
    let segments = |topic: &str| disk.files(&log_dir(0).join(format!("{topic}-0")), ".log");
    let (active, _) = segments("plain").pop().context("no segment")?;
    let (compacted, _) = segments("compacted").swap_remove(0);
    for (case, selector) in [
        ((Moment::AfterKill, active, FileDamage::WrongBit), 6 * 8),
        ((Moment::AfterStop, compacted, FileDamage::Emptied), 0),
    ] {
        ensure!(survives(&case, selector, "highwater").with_context(|| format!("{case:?}"))?);
        let unrepaired = survives(&case, selector, "damage-not-repaired");
        ensure!(unrepaired.is_err(), "{case:?} does no harm");
    }
    Ok(())
}

/// The only replica serves its valid batches until the operator gives up the others.
#[test]
fn d03_without_an_intact_replica_reads_of_lost_records_fail() -> Result<()> {
    let mut cluster = Cluster::start("highwater")?;
    cluster.perform(json!({ "create-topic": { "topic": "t", "replicas": [[1]] } }))?;
    let produce = |value: &str| json!({ "produce": { "topic": "t", "values": [value] } });
    let consume = |offset: i64, more: Value| json!({ "consume": with_fields(&json!({ "topic": "t", "offset": offset }), more) });
    for value in ["a", "b", "c"] {
        cluster.perform(produce(value))?;
    }
    cluster.perform(json!({ "corrupt-records": { "topic": "t", "offset": 1, "repair": true } }))?;
    let is_found = |simulation: &Simulation| damaged_replicas(simulation) == 1;
    cluster.simulation.run_until("the scrub", Duration::from_secs(21), is_found)?;
    cluster.perform(produce("d"))?;
    cluster.perform(consume(1, json!({ "error": "KAFKA_STORAGE_ERROR" })))?;
    cluster.perform(consume(2, json!({ "values": ["c", "d"] })))?;

    cluster.perform(json!({ "stop": 1 }))?;
    let accept = log_dir(0).join("t-0").join(storage::internal::ACCEPT_LOSS);
    storage::Disk::open(&cluster.simulation.node(VICTIM).disk, &accept, storage::OpenMode::Create)?;
    cluster.perform(json!({ "start": 1 }))?;
    cluster.heal(Duration::from_secs(30))?;
    cluster.perform(consume(0, json!({ "values": ["a", "d"] }))).map(drop)
}

#[test]
fn i02_deleted_records_do_not_return_after_all_brokers_are_killed() -> Result<()> {
    // The manifest and the metadata each suffice.
    for rules in ["highwater", "damage-not-repaired", "deletion-not-committed"] {
        let mut cluster = Cluster::start(rules)?;
        cluster.perform(json!({ "create-topic": { "topic": "t", "replicas": [[1, 2, 3]] } }))?;
        cluster.perform(json!({ "produce": { "topic": "t", "values": [1, 2, 3, 4, 5, 6] } }))?;
        cluster.perform(json!({ "delete-records": { "topic": "t", "before": 5 } }))?;
        for action in ["kill", "start"] {
            (1..=3).try_for_each(|node| cluster.perform(json!({ action: node })).map(drop))?;
        }
        cluster.heal(Duration::from_secs(30))?;
        for node in 1..=3 {
            cluster.perform(json!({ "expect": { "topic": "t", "node": node, "log_start": 5 } }))?;
        }
    }
    Ok(())
}

#[test]
fn d03_accepting_a_loss_loses_nothing_that_another_replica_has() -> Result<()> {
    let (mut cluster, responses, _) = stopped(Moment::AfterStop, "highwater")?;
    let (disk, dir) = (cluster.simulation.node(VICTIM).disk.clone(), log_dir(0).join("plain-0"));
    let (segment, _) = disk.files(&dir, ".log").swap_remove(1);
    FileDamage::Emptied.apply((&disk, &disk), &segment, 0)?;
    let accept = dir.join(storage::internal::ACCEPT_LOSS);
    storage::Disk::open(&disk, &accept, storage::OpenMode::Create)?;
    cluster.perform(json!({ "start": 1 }))?;
    cluster.heal(Duration::from_secs(30))?;
    cluster.perform(json!({ "move-leader": { "topic": "plain", "to": 1 } }))?;
    ensure!(cluster.responses()? == responses);
    Ok(())
}

/// Without its manifest and its leader epochs, a log that lacks its first segment looks as if those records
/// had been deleted. Recovery still sees the gap, unless the recovery point is lost as well.
fn keeps_records_after_lost_start(stopped: &[i32], deleted: usize, lost: &[&str]) -> Result<()> {
    let mut cluster = Cluster::start("highwater")?;
    let config = json!({ "segment.ms": 1000, "min.insync.replicas": 1 });
    cluster.perform(
        json!({ "create-topic": { "topic": "t", "replicas": [[2, 1, 3]], "config": config } }),
    )?;
    let values = ["a", "b", "c", "d", "e", "f"];
    for (at, value) in (0..).zip(values) {
        let timestamp = TIMESTAMP + at / 2 * 2000;
        cluster.perform(
            json!({ "produce": { "topic": "t", "values": [value], "timestamp": timestamp } }),
        )?;
    }
    if deleted > 0 {
        cluster.perform(json!({ "delete-records": { "topic": "t", "before": deleted } }))?;
    }
    stopped.iter().try_for_each(|node| cluster.perform(json!({ "stop": node })).map(drop))?;
    let disk = cluster.simulation.node(VICTIM).disk.clone();
    ensure!(disk.files(&log_dir(0).join("t-0"), ".log").len() == 3);
    let files = ["t-0/00000000000000000000.log", "t-0/log-manifest", "t-0/leader-epoch-checkpoint"];
    for file in files.iter().chain(lost) {
        FileDamage::Deleted.apply((&disk, &disk), &log_dir(0).join(file), 0)?;
    }
    stopped
        .iter()
        .rev()
        .try_for_each(|node| cluster.perform(json!({ "start": node })).map(drop))?;
    cluster.heal(Duration::from_secs(39))?;
    if cluster.simulation.leads("t", 0) != Some(VICTIM) {
        cluster.perform(json!({ "move-leader": { "topic": "t", "to": 1 } }))?;
    }
    cluster.simulation.run_for(Duration::from_secs(2))?;
    for node in 1..=3 {
        cluster
            .perform(json!({ "expect": { "topic": "t", "node": node, "log_start": deleted } }))?;
    }
    cluster.perform(json!({ "consume": { "topic": "t", "values": values[deleted..] } }))?;
    cluster.simulation.check_everything()
}

#[test]
fn d03_a_repair_does_not_start_where_the_damaged_log_does() -> Result<()> {
    for deleted in [0, 1] {
        keeps_records_after_lost_start(&[1], deleted, &[])?;
        keeps_records_after_lost_start(&[1], deleted, &["recovery-point-offset-checkpoint"])?;
    }
    Ok(())
}

#[test]
fn d02_a_last_leader_that_lost_its_start_loses_the_election() -> Result<()> {
    keeps_records_after_lost_start(&[2, 3, 1], 0, &[])
}

#[test]
fn d03_followers_do_not_adopt_a_damaged_leaders_log_start_offset() -> Result<()> {
    for deleted in [0, 1] {
        keeps_records_after_lost_start(&[2, 3, 1], deleted, &["recovery-point-offset-checkpoint"])?;
    }
    Ok(())
}
