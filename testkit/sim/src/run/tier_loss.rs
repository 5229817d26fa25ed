//! Lost local files and restored clusters in runs with tiered storage.
//!
//! A restore needs no copy of the disks, clients or checker, because runs are deterministic. A second
//! run of the same script goes on past the backup. The first one then restarts its nodes with the
//! tier of that *lost run*.

use std::time::Duration;

use anyhow::{Context, Result};
use protocol::NodeId;
use testkit_checker::internal::TierChecks;

use super::perform::Undo;
use super::{Run, TOPIC};
use crate::clients::ProducerConfig;
use crate::file_loss::{File, damage, has_records};
use crate::node::log_dir;
use crate::random::SimRandom;
use crate::world::Simulation;

/// The script pauses for this long, so that a restarted cluster has leaders when it continues.
const RESTART_TIME: Duration = Duration::from_secs(2);
/// The files whose corruption can take a log directory offline (C08).
const REFUSABLE: [&str; 3] =
    ["partition.metadata", "leader-epoch-checkpoint", "removal-offset-checkpoint"];

/// A log without its topic id is set aside as another topic's (I01).
fn loses_records(file: &File) -> bool {
    has_records(file) || file.0.ends_with("partition.metadata")
}

impl Run<'_> {
    /// Damages a random subset of a stopped replica's files.
    pub(super) fn lose_files(
        &mut self,
        node: NodeId,
        partition: i32,
        with_records: bool,
        seed: u64,
    ) -> Result<()> {
        let (disk, mut random) = (self.simulation.node(node).disk.clone(), SimRandom::new(seed));
        let dir = log_dir(0).join(format!("{TOPIC}-{partition}"));
        let mut files = disk.files(&dir, "");
        let rarity = random.between(1, 6);
        files.retain(|file| random.one_in(rarity) && (with_records || !loses_records(file)));
        for file in &files {
            self.log(format!("on node {node}, {}", damage(&disk, file, &mut random)?));
        }
        if files.iter().any(loses_records) {
            self.recovering = Some(node);
            self.is_restored = true;
        }
        let mut refusable = disk.files(&dir, "");
        refusable.retain(|(path, _)| {
            REFUSABLE.iter().any(|name| path.ends_with(name))
                && files.iter().any(|(damaged, _)| damaged == path)
        });
        let damaged = self.simulation.nodes.get_mut(&node).context("no such node")?;
        damaged.refusable_files.extend(refusable);
        let id = self.simulation.partition_id(TOPIC, partition)?;
        let tier = self.simulation.tier.as_mut().context("the cluster has no tier")?;
        if files.iter().any(|file| has_records(file) || file.0.ends_with("remote-log-checkpoint")) {
            tier.lost_checkpoints.push((node, id));
        }
        tier.lose_local_batches(&files);
        tier.coverage.damaged_local_files += files.len() as u64;
        Ok(())
    }

    /// Backs up all nodes, lets the cluster run until the script time `until`, and restores them.
    pub(super) fn restore_cluster(&mut self, is_stopped: bool, until: Duration) -> Result<()> {
        let nodes =
            Vec::from_iter(self.simulation.node_ids().iter().map(|id| (*id, Duration::ZERO)));
        if is_stopped || !self.is_lost {
            let before = self.simulation.now();
            self.take_down(&nodes, is_stopped)?;
            self.start = self.start + (self.simulation.now().0 - before.0) + RESTART_TIME;
            nodes.iter().for_each(|(node, down)| self.schedule_undo(*down, Undo::Start(*node)));
        }
        if self.is_lost {
            // Without more producers, the restored cluster would write the very same records again.
            let interval = Duration::from_millis(200);
            let settings =
                ProducerConfig { idempotent: false, interval, ..ProducerConfig::default() };
            for index in 0..self.plan.busy_partitions() {
                self.simulation
                    .start_producer(self.simulation.partition_id(TOPIC, index)?, settings);
            }
            return Ok(());
        }
        let mut lost = Run { is_lost: true, ..Run::new(self.script, self.plan, None)? };
        lost.play_until(until).with_context(|| {
            format!("in the run before the restore:\n  {}", lost.fault_log.join("\n  "))
        })?;
        for (id, node) in &mut self.simulation.nodes {
            // Real incarnation ids are random, so none is used twice.
            node.incarnation = lost.simulation.node(*id).incarnation;
        }
        let Simulation { tier: Some(tier), checker, cluster, .. } = &mut self.simulation else {
            return Ok(());
        };
        for (id, batches) in &tier.written {
            // The lost run may have replaced the claim that explains why these are gone. The checker
            // has not seen a deletion in whose step the leader failed.
            let deleted = checker.deleted_below(id).max(tier.claimed_below(id));
            tier.unreadable.extend(batches.values().filter(|batch| batch.base < deleted).cloned());
            if !is_stopped {
                // A restore does not undo what a writer that the backup knows has deleted.
                let deleted = lost.simulation.checker.deleted_below(id);
                checker.on_delete_records(id, deleted.min(checker.true_high_watermark(id)));
                checker.on_lost_run(id, &lost.simulation.checker);
            }
        }
        lost.simulation.tier.map_or(Ok(()), |later| tier.adopt(later, cluster))
    }
}
