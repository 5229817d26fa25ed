//! A node that lost its logs must not erase intact replicas (C09). The checker also fails these
//! tests if a leader lacks a committed record (INV-I2).

use std::time::Duration;

use anyhow::{Context, Result};
use protocol::NodeId;
use replication::trace::{Event, Why};
use storage::{Disk, DiskFile, OpenMode};
use testkit::sim::disk::CrashKind;
use testkit::sim::{SimSetup, Simulation, log_dir};

use crate::support::{TOPIC, cluster, cluster_of, healthy, offsets, until, write};

const RECORDS: usize = 4;
/// The replica that is the last leader and then loses its data.
const VICTIM: NodeId = NodeId(5);
const INTACT: NodeId = NodeId(4);

fn end(simulation: &mut Simulation, node: NodeId, is_clean: bool) -> Result<()> {
    if is_clean {
        simulation.stop_and_wait(node)
    } else {
        simulation.crash(node, CrashKind::KeepPageCache)
    }
}

/// Five nodes, so that the quorum outlives the two replicas.
fn two_replicas(log_dirs: usize) -> Result<Simulation> {
    let mut config = SimSetup::new(11);
    config.cluster.brokers = 5;
    config.cluster.log_dirs = log_dirs;
    let mut simulation = cluster_of(config, &[5, 4], &[])?;
    write(&mut simulation, 5, -1, RECORDS)?;
    Ok(simulation)
}

/// Takes both replicas down, so that only the victim is eligible.
fn end_both(simulation: &mut Simulation, is_clean: bool) -> Result<()> {
    end(simulation, INTACT, is_clean)?;
    simulation.wait_for_isr(TOPIC, 0, &[5])?;
    end(simulation, VICTIM, is_clean)?;
    simulation.wait_for_isr(TOPIC, 0, &[])
}

/// Starts the victim and, after `delay` and a controller failover, the intact replica.
fn assert_intact_replica_leads(
    simulation: &mut Simulation,
    delay: Duration,
    records: usize,
) -> Result<()> {
    simulation.start(VICTIM)?;
    simulation.run_for(delay)?;
    let (controller, _) = simulation.active_controller().context("no controller")?;
    simulation.stop_and_wait(controller)?;
    simulation.start(controller)?;
    simulation.run_for(delay)?;
    assert_eq!(simulation.leads(TOPIC, 0), None);
    simulation.start(INTACT)?;
    assert_eq!(simulation.wait_for_leader(TOPIC, 0, None)?, INTACT);
    healthy(simulation)?;
    assert_eq!(offsets(simulation, 5), (records as i64, records as i64));
    Ok(())
}

#[test]
fn c09_any_one_node_can_be_wiped_while_the_cluster_is_down() -> Result<()> {
    for (wiped, is_clean) in (1..=3).flat_map(|node| [(node, false), (node, true)]) {
        let mut simulation = cluster(3, &[1, 2, 3], &[("min.insync.replicas", "2")], &[])?;
        write(&mut simulation, 1, -1, RECORDS)?;
        for node in 1..=3 {
            end(&mut simulation, NodeId(node), is_clean)?;
        }
        simulation.wipe_node(NodeId(wiped))?;
        for node in 1..=3 {
            simulation.start(NodeId(node))?;
        }
        healthy(&mut simulation)?;
        assert_eq!(simulation.values(NodeId(wiped), TOPIC, 0).len(), RECORDS);
    }
    Ok(())
}

#[test]
fn c09_a_lost_disk_log_directory_or_log_waits_for_the_intact_replica() -> Result<()> {
    let name = format!("{TOPIC}-0");
    for (lost, is_clean) in
        ["disk", "log directory", "log"].into_iter().flat_map(|lost| [(lost, false), (lost, true)])
    {
        let mut simulation = two_replicas(2)?;
        end_both(&mut simulation, is_clean)?;
        let disk = simulation.node(VICTIM).disk.clone();
        let dir = (0..2).map(log_dir).find(|dir| disk.exists(&dir.join(&name)).unwrap_or(false));
        let dir = dir.context("no log")?;
        match lost {
            "disk" => simulation.wipe_disk(VICTIM)?,
            "log directory" => simulation.delete_dir(VICTIM, &dir)?,
            _ => simulation.delete_dir(VICTIM, &dir.join(&name))?,
        }
        assert_intact_replica_leads(&mut simulation, Duration::from_secs(6), RECORDS)
            .with_context(|| format!("lost {lost}, clean shutdown: {is_clean}"))?;
    }
    Ok(())
}

#[test]
fn c09_a_log_damaged_after_a_clean_shutdown_waits_for_the_intact_replica() -> Result<()> {
    const MAGIC_AT: usize = 16;
    for damage in
        ["header", "short file", "record and index", "topic id", "header, and a second restart"]
    {
        let mut simulation = two_replicas(1)?;
        end_both(&mut simulation, true)?;
        let disk = simulation.node(VICTIM).disk.clone();
        let segments = disk.files(&log_dir(0).join(format!("{TOPIC}-0")), ".log");
        let (path, bytes) = segments.last().context("no segment")?;
        let last_batch = bytes.len() - bytes.len() / RECORDS;
        match damage {
            "short file" => disk.open(path, OpenMode::ReadWrite)?.set_len(last_batch as u64)?,
            "topic id" => {
                disk.remove_file(&path.with_file_name("partition.metadata"))?;
                disk.remove_file(&path.with_file_name("log-manifest"))?;
            }
            "record and index" => {
                disk.flip_bit(path, bytes.len() - 2, 0)?;
                disk.remove_file(&path.with_extension("timeindex"))?;
            }
            _ => disk.flip_bit(path, last_batch + MAGIC_AT, 2)?,
        }
        if damage.ends_with("restart") {
            // The broker stops again before it has registered or reported the loss.
            simulation.start(VICTIM)?;
            simulation.stop_and_wait(VICTIM)?;
            simulation.start(VICTIM)?;
            simulation.run_for(Duration::from_secs(1))?;
            simulation.start(INTACT)?;
            healthy(&mut simulation).context(damage)?;
        } else {
            assert_intact_replica_leads(&mut simulation, Duration::from_secs(6), RECORDS)
                .context(damage)?;
        }
        assert_eq!(simulation.values(VICTIM, TOPIC, 0).len(), RECORDS, "{damage}");
    }
    Ok(())
}

#[test]
fn c09_a_last_leader_without_its_first_segment_yields_and_fetches_it_again() -> Result<()> {
    for is_clean in [true, false] {
        let mut simulation = cluster(5, &[5, 4], &[("segment.index.bytes", "4")], &[])?;
        write(&mut simulation, 5, -1, RECORDS)?;
        simulation.run_for(Duration::from_secs(1))?;
        end_both(&mut simulation, is_clean)?;
        let disk = simulation.node(VICTIM).disk.clone();
        let segments = disk.files(&log_dir(0).join(format!("{TOPIC}-0")), ".log");
        assert_eq!(segments.len(), RECORDS);
        disk.remove_file(&segments[0].0)?;
        assert_intact_replica_leads(&mut simulation, Duration::from_secs(6), RECORDS)?;
        assert_eq!(simulation.values(VICTIM, TOPIC, 0).len(), RECORDS);
    }
    Ok(())
}

#[test]
fn c09_an_offline_copy_waits_for_the_intact_replica() -> Result<()> {
    let mut simulation = two_replicas(1)?;
    simulation.stop_and_wait(VICTIM)?;
    let backup = simulation.back_up(VICTIM);
    simulation.start(VICTIM)?;
    healthy(&mut simulation)?;
    write(&mut simulation, 4, -1, RECORDS)?;
    end_both(&mut simulation, true)?;
    simulation.restore(VICTIM, &backup)?;
    assert_intact_replica_leads(&mut simulation, Duration::from_secs(6), 2 * RECORDS)
}

#[test]
fn c09_a_volume_snapshot_yields_to_a_longer_log() -> Result<()> {
    let mut simulation = two_replicas(1)?;
    let backup = simulation.back_up(VICTIM);
    write(&mut simulation, 5, -1, RECORDS)?;
    end_both(&mut simulation, false)?;
    simulation.restore(VICTIM, &backup)?;
    let from = simulation.event_count();
    simulation.start(VICTIM)?;
    simulation.run_for(Duration::from_secs(1))?;
    simulation.start(INTACT)?;
    healthy(&mut simulation)?;
    let elected = simulation.events_since(from).into_iter().find_map(|entry| match entry.event {
        Event::LeaderElected { to, why, .. } => Some((to, why)),
        _ => None,
    });
    assert_eq!(elected, Some((INTACT, Why::MostCompleteLog)));
    assert_eq!(simulation.values(VICTIM, TOPIC, 0).len(), 2 * RECORDS);
    Ok(())
}

#[test]
fn c09_a_last_leader_that_may_have_lost_writes_waits_for_the_intact_replica() -> Result<()> {
    for loss in ["power loss", "power loss, then a kill", "volume snapshot", "invalid batch"] {
        let mut simulation = two_replicas(1)?;
        let backup = simulation.back_up(VICTIM);
        write(&mut simulation, 5, -1, RECORDS)?;
        end_both(&mut simulation, false)?;
        if loss == "volume snapshot" {
            simulation.restore(VICTIM, &backup)?;
        } else if loss == "invalid batch" {
            // Without the checkpoint, only the batch itself shows the loss.
            let disk = simulation.node(VICTIM).disk.clone();
            for (path, _) in disk.files(&log_dir(0), "replication-offset-checkpoint") {
                disk.remove_file(&path)?;
            }
            let segments = disk.files(&log_dir(0).join(format!("{TOPIC}-0")), ".log");
            let (path, bytes) = segments.last().context("no segment")?;
            disk.flip_bit(path, bytes.len() - 2, 0)?;
        } else {
            simulation.power_loss(VICTIM)?;
        }
        if loss.ends_with("kill") {
            simulation.start(VICTIM)?;
            simulation.run_for(Duration::from_secs(1))?;
            end(&mut simulation, VICTIM, false)?;
        }
        assert_intact_replica_leads(&mut simulation, Duration::from_secs(12), 2 * RECORDS)
            .context(loss)?;
    }
    Ok(())
}

#[test]
fn c09_a_killed_last_leader_leads_again_without_the_others() -> Result<()> {
    for min_isr in ["1", "2"] {
        let mut setup = SimSetup::new(11)
            .set("highwater.leader.high.watermarks.enable", true)
            .set("replica.high.watermark.checkpoint.interval.ms", 3_600_000);
        setup.cluster.brokers = 5;
        let mut simulation = cluster_of(setup, &[5, 4], &[("min.insync.replicas", min_isr)])?;
        write(&mut simulation, 5, -1, RECORDS)?;
        end_both(&mut simulation, false)?;
        // This incarnation never registers.
        simulation.start(VICTIM)?;
        end(&mut simulation, VICTIM, false)?;
        simulation.start(VICTIM)?;
        assert_eq!(simulation.wait_for_leader(TOPIC, 0, None)?, VICTIM);
        assert_eq!(offsets(&simulation, 5), (RECORDS as i64, RECORDS as i64));
    }
    Ok(())
}

#[test]
fn h12_a_recorded_high_watermark_does_not_apply_to_records_that_replaced_the_committed_ones()
-> Result<()> {
    let mut setup = SimSetup::new(11)
        .set("highwater.leader.high.watermarks.enable", true)
        .set("replica.high.watermark.checkpoint.interval.ms", 3_600_000);
    (setup.cluster.brokers, setup.model.unclean_elections) = (5, true);
    let mut simulation = cluster_of(setup, &[5, 4], &[("min.insync.replicas", "2")])?;
    write(&mut simulation, 5, -1, RECORDS)?;
    let table = |simulation: &Simulation| {
        simulation.node(VICTIM).disk.files(&log_dir(0), "leader-high-watermarks").remove(0)
    };
    let (path, outdated) = table(&simulation);
    end_both(&mut simulation, false)?;
    for node in [INTACT, VICTIM] {
        simulation.power_loss(node)?;
        simulation.start(node)?;
    }
    healthy(&mut simulation)?;
    assert_eq!(offsets(&simulation, 5), (0, 0));
    end(&mut simulation, INTACT, false)?;
    simulation.wait_for_isr(TOPIC, 0, &[5])?;
    write(&mut simulation, 5, 1, RECORDS)?;
    end(&mut simulation, VICTIM, false)?;
    simulation.node(VICTIM).disk.open(&path, OpenMode::Truncate)?.write_at(&[&outdated], 0)?;
    simulation.start(VICTIM)?;
    let replica = simulation.replica(VICTIM, TOPIC, 0).context("no replica")?;
    assert_eq!((replica.high_watermark.get(), replica.log_end.get()), (0, RECORDS as i64));
    Ok(())
}

#[test]
fn c09_a_wiped_sole_replica_starts_empty() -> Result<()> {
    let mut config = SimSetup::new(11);
    config.model.unclean_elections = true;
    let mut simulation = cluster_of(config, &[3], &[])?;
    write(&mut simulation, 3, -1, RECORDS)?;
    simulation.stop_and_wait(NodeId(3))?;
    simulation.wipe_disk(NodeId(3))?;
    simulation.start(NodeId(3))?;
    until(&mut simulation, "a leader", |simulation| simulation.leads(TOPIC, 0).is_some())?;
    assert_eq!(offsets(&simulation, 3), (0, 0));
    Ok(())
}
