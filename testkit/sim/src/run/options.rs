//! Converts a plan to `highwater sim` options, so that a failure report can include the command
//! that reproduces it.

use super::{FaultPattern, Faults, SimPlan};

/// Preferred command-line spellings of faults and fault patterns, each paired with the name that
/// [`Faults::names`] or [`FaultPattern::name`] returns. `highwater sim` accepts both.
pub const NAME_ALIASES: &[(&str, &str)] = &[
    ("power-loss", "lossy-crashes"),
    ("network-partitions", "cuts"),
    ("io-faults", "single-calls"),
    ("lost-isr-update", "deaf-leader"),
    ("isolated-leader", "lonely"),
    ("restart-during-isr-change", "restart-in-change"),
    ("replica-moves", "moves"),
    ("metadata-lag", "behind-in-metadata"),
    ("cascading-failures", "dominoes"),
];

fn preferred_name(name: &str) -> &str {
    NAME_ALIASES.iter().find(|(_, alias)| *alias == name).map_or(name, |(preferred, _)| preferred)
}

impl Faults {
    fn switches(&mut self) -> [(&'static str, &mut bool); 17] {
        [
            ("crashes", &mut self.crashes),
            ("lossy-crashes", &mut self.lossy_crashes),
            ("stops", &mut self.stops),
            ("freezes", &mut self.freezes),
            ("cuts", &mut self.cuts),
            ("loss", &mut self.loss),
            ("holds", &mut self.holds),
            ("slow", &mut self.slow),
            ("clock-jumps", &mut self.clock_jumps),
            ("clock-drifts", &mut self.clock_drifts),
            ("slow-disks", &mut self.slow_disks),
            ("broken-disks", &mut self.broken_disks),
            ("single-calls", &mut self.single_calls),
            ("bit-flips", &mut self.bit_flips),
            ("reassignments", &mut self.reassignments),
            ("elections", &mut self.elections),
            ("snapshots", &mut self.snapshots),
        ]
    }

    /// Command-line names of the enabled faults.
    pub fn names(mut self) -> Vec<&'static str> {
        self.switches().into_iter().filter(|(_, is_on)| **is_on).map(|(name, _)| name).collect()
    }

    /// Enables the faults whose command-line names satisfy `is_wanted`.
    pub fn named(is_wanted: impl Fn(&str) -> bool) -> Faults {
        let mut faults = Faults::NONE;
        for (name, is_on) in faults.switches() {
            *is_on = is_wanted(name);
        }
        faults
    }
}

impl FaultPattern {
    /// The pattern's command-line name.
    pub fn name(self) -> &'static str {
        match self {
            FaultPattern::LateFetch => "late-fetch",
            FaultPattern::DeafLeader => "deaf-leader",
            FaultPattern::LateJoiner => "late-joiner",
            FaultPattern::Lonely => "lonely",
            FaultPattern::RestartInChange => "restart-in-change",
            FaultPattern::Moves => "moves",
            FaultPattern::BehindInMetadata => "behind-in-metadata",
            FaultPattern::Dominoes => "dominoes",
            FaultPattern::WipedDisk => "wiped-disks",
            FaultPattern::RestoredDisk => "restored-disks",
        }
    }
}

impl SimPlan {
    /// The command that reproduces the run for `seed`, restricted to `only_events` unless that is
    /// empty. Options with default values are omitted.
    pub fn command(&self, seed: u64, only_events: &[u32]) -> String {
        let defaults = SimPlan::default().options();
        let mut words = vec![format!("highwater sim --seed {seed}")];
        words.extend(self.options().into_iter().filter(|option| !defaults.contains(option)));
        if !only_events.is_empty() {
            let numbers: Vec<String> = only_events.iter().map(u32::to_string).collect();
            words.push(format!("--only-events {}", numbers.join(",")));
        }
        words.join(" ")
    }

    fn options(&self) -> Vec<String> {
        let list = |names: Vec<&str>| {
            let names: Vec<&str> = names.into_iter().map(preferred_name).collect();
            if names.is_empty() { "none".into() } else { names.join(",") }
        };
        let losses = FaultPattern::DISK_LOSSES.into_iter().filter(|it| self.patterns.contains(it));
        let mut faults = self.faults.names();
        faults.extend(losses.map(FaultPattern::name));
        let mut options = vec![
            format!("--duration {}", self.duration.as_secs()),
            format!("--timeout {}", self.recovery_timeout.as_secs()),
            format!("--faults {}", list(faults)),
            format!(
                "--patterns {}",
                list(self.patterns_without_disk_losses().map(FaultPattern::name).collect())
            ),
            format!("--pause-ms {}", self.pause.as_millis()),
            format!("--interval-ms {}", self.interval.as_millis()),
            format!("--partitions {}", self.partitions),
            format!("--min-isr {}", self.min_isr),
            format!("--classic-members {}", self.members),
            format!("--consumer-members {}", self.kip848_members),
            format!("--transactions {}", self.transactions),
            format!("--share-groups {}", self.share_groups.name()),
            format!("--rules {}", self.rules),
        ];
        for (flag, is_set) in [
            ("--operations always", self.operations == Some(true)),
            ("--operations never", self.operations == Some(false)),
            ("--late-end-txn", self.late_ends),
            ("--compaction", self.cleaning),
            ("--tiering", self.has_tiering()),
            ("--racks", self.racks),
            ("--unclean", self.unclean),
            ("--no-elr", !self.elr),
        ] {
            options.extend(is_set.then(|| flag.to_owned()));
        }
        options.extend(self.bugs.iter().map(|bug| format!("--bug {}", bug.name())));
        options
    }
}
