//! Decides how many runs the machine can take, from its observed CPU and memory use.

use std::num::NonZeroUsize;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use sysinfo::{MINIMUM_CPU_UPDATE_INTERVAL, System};

/// A run mostly waits, so the least number runs even on a busy machine. The most is about what fills
/// a core if the program itself needs next to nothing.
const JOBS_PER_CORE: RangeInclusive<usize> = 2..=20;
const JOBS: RangeInclusive<usize> = 8..=64;
/// No further run starts while this share of the cores is in use.
const BUSY_SHARE: f32 = 0.85;
/// The usual length of a random run, and the CPU time of its cluster.
const RANDOM_RUN: (Duration, Duration) = (Duration::from_secs(40), Duration::from_secs(4));
const SPARE_BYTES: u64 = 256 << 20;

/// The machine's load.
#[derive(Clone, Copy)]
struct Load {
    busy_cores: f32,
    available_bytes: u64,
}

pub(crate) struct Capacity {
    /// The number of runs at a time on a busy machine, and on an idle one.
    pub(crate) jobs: RangeInclusive<usize>,
    /// The number of runs that fit even if the cores seem busy.
    assured: usize,
    cores: usize,
    system: System,
    sampled_at: Instant,
    /// The memory that was available without any run.
    pub(crate) initial_bytes: u64,
    load: Load,
}

impl Capacity {
    pub(crate) fn new(jobs: Option<usize>) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let least = (cores * JOBS_PER_CORE.start()).min(*JOBS.start());
        let most = (cores * JOBS_PER_CORE.end()).min(*JOBS.end());
        let mut capacity = Self {
            jobs: jobs.map_or(least..=most, |jobs| jobs..=jobs),
            assured: 0,
            cores,
            system: System::new().expect("sysinfo supports Linux and macOS"),
            sampled_at: Instant::now(),
            initial_bytes: 0,
            load: Load { busy_cores: cores as f32, available_bytes: 0 },
        };
        capacity.initial_bytes = capacity.sample().available_bytes;
        capacity
    }

    /// The load since the last call. A container can have less memory and fewer cores than its host.
    fn sample(&mut self) -> Load {
        self.system.refresh_cpu_usage();
        self.system.refresh_memory();
        self.sampled_at = Instant::now();
        let limit = self.system.cgroup_limits().map(|it| it.total_memory.saturating_sub(it.rss));
        Load {
            busy_cores: self.system.cpus().iter().map(|it| it.usage() / 100.0).sum(),
            available_bytes: self.system.available_memory().min(limit.unwrap_or(u64::MAX)),
        }
    }

    /// How long the cores would have needed for the work since the last sample, without waiting.
    pub(crate) fn busy_time(&mut self) -> Duration {
        let (elapsed, load) = (self.sampled_at.elapsed(), self.sample());
        self.load.available_bytes = load.available_bytes;
        Duration::try_from_secs_f32(elapsed.as_secs_f32() * load.busy_cores / self.cores as f32)
            .map_or(elapsed, |it| it.min(elapsed))
    }

    /// The percentage of the machine's processors that are in use. No run may be in progress.
    pub(crate) fn idle_load(&mut self) -> u32 {
        self.sample();
        std::thread::sleep(2 * MINIMUM_CPU_UPDATE_INTERVAL);
        self.sample();
        self.system.global_cpu_usage() as u32
    }

    /// The number of random runs that the cores can take, if the program keeps them busy for
    /// `busy_time` in each.
    pub(crate) fn random_jobs(&self, busy_time: Duration) -> usize {
        let (length, cluster_time) = RANDOM_RUN;
        let jobs = length.div_duration_f32(busy_time + cluster_time / self.cores as u32) as usize;
        jobs.clamp(*self.jobs.start(), *self.jobs.end())
    }

    /// Admits that many. The load does not show them, because one client that spins uses it all up.
    pub(crate) fn assure_random_runs(&mut self, busy_time: Duration) {
        self.assured = self.random_jobs(busy_time);
    }

    /// Whether another run can start beside `running` others.
    pub(crate) fn admits(&mut self, running: usize) -> bool {
        // One run is added for each sample, which then shows its effect.
        let is_fresh = self.sampled_at.elapsed() >= MINIMUM_CPU_UPDATE_INTERVAL;
        if is_fresh {
            let load = self.sample();
            self.load = Load { busy_cores: load.busy_cores.midpoint(self.load.busy_cores), ..load };
        }
        self.has_room(running, is_fresh)
    }

    fn has_room(&self, running: usize, is_fresh: bool) -> bool {
        let (least, most) = (*self.jobs.start(), *self.jobs.end());
        let Load { busy_cores, available_bytes } = self.load;
        let run_bytes = self.initial_bytes.saturating_sub(available_bytes) / running.max(1) as u64;
        let has_memory =
            available_bytes >= 2 * run_bytes + SPARE_BYTES || running == 0 || least == most;
        let is_idle =
            is_fresh && (busy_cores < BUSY_SHARE * self.cores as f32 || running < self.assured);
        has_memory && running < if is_idle { most } else { least }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_spins_does_not_displace_the_other_random_runs() {
        for (busy_seconds, expected) in [(0, 20), (2, 10), (30, 4)] {
            let mut capacity = Capacity {
                jobs: 4..=20,
                cores: 2,
                initial_bytes: 4096 << 20,
                ..Capacity::new(None)
            };
            capacity.load = Load { busy_cores: 2.0, available_bytes: 4096 << 20 };
            capacity.assure_random_runs(Duration::from_secs(busy_seconds));
            assert_eq!((0..).find(|running| !capacity.has_room(*running, true)), Some(expected));
        }
    }

    #[test]
    fn runs_are_added_while_cores_and_memory_are_free() {
        for (jobs, busy_cores, run_mib, expected) in [
            (4..=20, 0.5, 10, 20),
            (4..=20, 1.9, 10, 4),
            (4..=20, 0.5, 400, 8),
            (4..=20, 1.9, 3000, 1),
            (3..=3, 0.5, 1300, 3),
        ] {
            let mut capacity =
                Capacity { jobs, cores: 2, initial_bytes: 4096 << 20, ..Capacity::new(None) };
            let full = (0..).find(|running| {
                capacity.load =
                    Load { busy_cores, available_bytes: (4096 - run_mib * running) << 20 };
                !capacity.has_room(*running as usize, true)
            });
            assert_eq!(full, Some(expected), "{busy_cores} busy cores, {run_mib} MiB for each run");
        }
    }
}
