//! Damaged files in random runs (D01 to D03, Q08). One file of one node is damaged, and nobody helps
//! that node: it must find the damage and repair itself. These events use a separate RNG and are
//! numbered last.
//!
//! Until its scrub has read every log, the node counts as one that has lost data.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use protocol::{NodeId, Offset};
use replication::bugs::HistoricalBug;

use super::disk_loss::{DiskLoss, Loss};
use super::event::{Action, Event};
use super::{Run, SimPlan, TOPIC};
use crate::disk::{SimDisk, crc_protected_positions};
use crate::file_damage::FileDamage;
use crate::node::log_dir;
use crate::random::SimRandom;

/// A running broker has read all its small logs within this time.
const SCRUB_TIME: Duration = Duration::from_secs(22);

impl SimPlan {
    /// Adds one damaged file to one run out of six.
    pub(super) fn add_damage(
        &self,
        seed: u64,
        events: &mut Vec<Event>,
        properties: &mut Vec<(String, String)>,
    ) {
        let random = &mut SimRandom::new(seed ^ 0xda3a_6ed0);
        let is_enabled = self.faults.bit_flips && self.faults.lossy_crashes;
        // Kafka's rules do not claim to survive this.
        if !is_enabled || self.rules.has(HistoricalBug::DamageNotRepaired) || !random.one_in(6) {
            return;
        }
        let millis = |random: &mut SimRandom, limit: Duration| {
            Duration::from_millis(random.below(limit.as_millis() as u64 + 1))
        };
        let (at, down) = (millis(random, self.duration), millis(random, Duration::from_secs(2)));
        let loss = match random.below(8) {
            0 => Loss::LastMetadataEntry,
            kind => {
                let damage = *random.choose(&FileDamage::ALL).unwrap_or(&FileDamage::WrongBit);
                Loss::OneFile { damage, is_running: kind <= 2, seed: random.next_u64() }
            }
        };
        let outage =
            (matches!(loss, Loss::LastMetadataEntry) || random.one_in(3)).then_some([down; 2]);
        let (target, is_clean) = (self.victim(random), random.one_in(2));
        let fault = DiskLoss { target, loss, is_clean, down, outage };
        Event::merge(events, [(millis(random, at), Action::BackUp), (at, Action::LoseDisk(fault))]);
        if !self.cleaning && !self.has_tiering() {
            // Closed segments, and retention that acts on their timestamps.
            properties.push(("log.roll.ms".into(), random.between(300, 3000).to_string()));
            properties.push(("log.retention.check.interval.ms".into(), "1000".into()));
        }
    }
}

impl Run<'_> {
    /// Damages one file of a node's log directory. Each kind of file is equally likely.
    pub(super) fn damage_file(
        &mut self,
        node: NodeId,
        damage: FileDamage,
        seed: u64,
    ) -> Result<()> {
        let (disk, random) = (self.simulation.node(node).disk.clone(), &mut SimRandom::new(seed));
        let is_running = self.simulation.node(node).running().is_some();
        let mut files = disk.files(&log_dir(0), "");
        // A node refuses to start with a wrong identity, and says why.
        files.retain(|(path, bytes)| !path.ends_with("meta.properties") && !bytes.is_empty());
        let kind_of = |path: &Path| path.extension().or(path.file_name()).map(ToOwned::to_owned);
        let mut kinds = Vec::from_iter(files.iter().map(|(path, _)| kind_of(path)));
        kinds.sort();
        kinds.dedup();
        // Half of the time it is a segment.
        let kind = random.choose(&kinds).cloned().filter(|_| random.one_in(2));
        let kind = kind.unwrap_or(Some("log".into()));
        files.retain(|(path, _)| kind_of(path) == kind);
        let Some((path, bytes)) = random.choose(&files) else { return Ok(()) };
        let (selector, place) = match damage {
            FileDamage::WrongBit => choose_bit(path, bytes, is_running, random),
            _ => (random.next_u64(), ""),
        };
        let backup = self.backups.get(&node).map_or_else(SimDisk::new, |backup| backup.0.clone());
        if damage.apply((&disk, &backup), path, selector)? {
            self.log(format!("on node {node}, {} is {damage}{place}", path.display()));
            (self.recovering, self.is_restored) = (Some(node), true);
            self.scrubbed_at = Some(self.simulation.after(SCRUB_TIME + Duration::from_secs(2)));
        }
        Ok(())
    }

    /// Waits until a damaged file must have been found, and checks that it has caused no deletion.
    /// Nothing else deletes records of the test topic, unless it is tiered. INV-R3 covers that case.
    pub(super) fn await_scrub(&mut self) -> Result<()> {
        let Some(at) = self.scrubbed_at else { return Ok(()) };
        self.simulation.run_for(at.since(self.simulation.now()))?;
        for index in (0..self.partitions()).filter(|_| !self.plan.has_tiering()) {
            for node in self.simulation.node_ids() {
                let facts = self.simulation.replica(*node, TOPIC, index);
                let start = facts.map_or(Offset::ZERO, |facts| facts.log_start);
                ensure!(
                    start == Offset::ZERO,
                    "damage has deleted records: broker {node} starts {TOPIC}-{index} at {start}"
                );
            }
        }
        Ok(())
    }
}

/// A bit of a file, and words for its place. Half of the time it is one that leaves the file well-formed.
fn choose_bit(
    path: &Path,
    bytes: &[u8],
    is_running: bool,
    random: &mut SimRandom,
) -> (u64, &'static str) {
    let (mut positions, is_subtle) = (Vec::from_iter(0..bytes.len()), random.one_in(2));
    let (mut bits, mut place) = (8, "");
    if path.extension().is_some_and(|extension| extension == "log") {
        // Fetch is zero-copy, so until the scrub has found it, a wrong base offset or leader epoch
        // reaches consumers. That is a documented limit.
        let is_protected = is_running || !is_subtle;
        let protected = Vec::from_iter(crc_protected_positions(bytes));
        positions.retain(|at| protected.binary_search(at).is_ok() == is_protected);
        place = if is_protected { place } else { " outside a CRC" };
    } else if is_subtle && bytes.is_ascii() {
        positions.retain(|at| bytes[*at].is_ascii_digit());
        (bits, place) = (3, " in a number");
    }
    (random.choose(&positions).map_or(0, |at| *at as u64) * 8 + random.below(bits), place)
}
