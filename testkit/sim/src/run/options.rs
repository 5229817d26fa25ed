//! A plan in the words of `highwater sim`, so that whoever finds a failure can tell the command that repeats it.

use super::{Faults, RunPlan, Theme};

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

    /// The names of those that may happen.
    pub fn names(mut self) -> Vec<&'static str> {
        self.switches().into_iter().filter(|(_, is_on)| **is_on).map(|(name, _)| name).collect()
    }

    /// Those whose names are wanted.
    pub fn named(is_wanted: impl Fn(&str) -> bool) -> Faults {
        let mut faults = Faults::NONE;
        for (name, is_on) in faults.switches() {
            *is_on = is_wanted(name);
        }
        faults
    }
}

impl Theme {
    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Theme::LateFetch => "late-fetch",
            Theme::DeafLeader => "deaf-leader",
            Theme::LateJoiner => "late-joiner",
            Theme::Lonely => "lonely",
            Theme::RestartInChange => "restart-in-change",
            Theme::Moves => "moves",
            Theme::BehindInMetadata => "behind-in-metadata",
            Theme::Dominoes => "dominoes",
        }
    }
}

impl RunPlan {
    /// The command that makes the run of this seed, with only these of its events if any are named. What is usual
    /// is left out.
    pub fn command(&self, seed: u64, only_events: &[u32]) -> String {
        let usual = RunPlan::default().options();
        let mut words = vec![format!("highwater sim --seed {seed}")];
        words.extend(self.options().into_iter().filter(|option| !usual.contains(option)));
        if !only_events.is_empty() {
            let numbers: Vec<String> = only_events.iter().map(u32::to_string).collect();
            words.push(format!("--only-events {}", numbers.join(",")));
        }
        words.join(" ")
    }

    fn options(&self) -> Vec<String> {
        let list =
            |names: Vec<&str>| if names.is_empty() { "none".into() } else { names.join(",") };
        let mut options = vec![
            format!("--duration {}", self.duration.as_secs()),
            format!("--patience {}", self.patience.as_secs()),
            format!("--faults {}", list(self.faults.names())),
            format!("--themes {}", list(self.themes.iter().map(|theme| theme.name()).collect())),
            format!("--pause-ms {}", self.pause.as_millis()),
            format!("--interval-ms {}", self.interval.as_millis()),
            format!("--partitions {}", self.partitions),
            format!("--min-isr {}", self.min_isr),
            format!("--members {}", self.members),
            format!("--subscribers {}", self.subscribers),
            format!("--transactions {}", self.transactions),
        ];
        for (flag, is_set) in [
            ("--late-ends", self.late_ends),
            ("--cleaning", self.cleaning),
            ("--racks", self.racks),
            ("--unclean", self.unclean),
        ] {
            options.extend(is_set.then(|| flag.to_owned()));
        }
        options.extend(self.bugs.iter().map(|bug| format!("--bug {}", bug.description().name)));
        options
    }
}
