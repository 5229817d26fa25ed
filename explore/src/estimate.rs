//! Estimates how long a search takes, from its runs without faults and then from its own pace.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::Options;
use crate::plan::Fault;

const MAX_ESTIMATED_RUNS: usize = 100_000;

/// A duration, rounded as befits an estimate.
pub fn about(time: Duration) -> String {
    match time.as_secs() {
        seconds @ ..115 => format!("{} s", seconds.max(1).next_multiple_of(5)),
        seconds => format!("{} minutes", (seconds + 30) / 60),
    }
}

pub(crate) struct Estimate {
    /// The duration of a run without faults.
    pub(crate) run_time: Duration,
    /// How long all cores need for a run with a fault.
    pub(crate) busy_time: Duration,
    pub(crate) jobs: RangeInclusive<usize>,
    /// The number of random runs at a time, once the search has had time to fill the cores.
    pub(crate) random_jobs: usize,
    /// How long the faults of a random run last.
    pub(crate) random_time: Duration,
    /// See [`Limits::random_runs`](crate::search::Limits::random_runs).
    pub(crate) random_runs: Option<usize>,
    /// When the runs with faults began.
    pub(crate) since: Duration,
}

impl Estimate {
    /// The time for these faults if several run at once, and that of the longest run.
    fn times<'a>(&self, faults: impl Iterator<Item = &'a Fault>) -> (Duration, Duration) {
        let (least, most) = (*self.jobs.start() as u32, *self.jobs.end() as u32);
        let times = faults.map(|fault| self.run_time + fault.effect.duration());
        times.fold(Default::default(), |(sum, longest): (Duration, Duration), time| {
            (sum + self.busy_time.clamp(time / most, time / least), longest.max(time))
        })
    }

    /// The duration of the whole search. `singles` has each fault with whether it has a result.
    pub(crate) fn total<'a>(
        &self,
        singles: impl Iterator<Item = (&'a Fault, bool)> + Clone,
        options: &Options<'_>,
        elapsed: Duration,
    ) -> Duration {
        let select = |wanted| {
            singles.clone().filter(move |(_, is_done)| *is_done == wanted).map(|(fault, _)| fault)
        };
        let ((done, _), (_, longest)) = (self.times(select(true)), self.times(select(false)));
        // The longest run's time counts as being on schedule, so that the first results move it little.
        let pace = (elapsed.saturating_sub(self.since) + longest)
            .div_duration_f64((done + longest).max(Duration::from_secs(1)));
        let end = |(sum, longest): (Duration, Duration)| {
            (elapsed + sum.mul_f64(pace)).max(self.since + longest)
        };
        let mut kinds = BTreeSet::from_iter(select(true).flat_map(|fault| &fault.kind));
        let needed = select(false)
            .filter(|fault| fault.kind.as_ref().is_some_and(|kind| kinds.insert(kind)));
        let breadth = end(self.times(needed));
        let runs =
            options.runs.map_or(singles.clone().count(), |runs| runs.get().min(MAX_ESTIMATED_RUNS));
        let depth = end(self.times(select(false).take(runs.saturating_sub(select(true).count()))));
        let random_runs = self.random_runs.unwrap_or(runs.saturating_sub(singles.clone().count()));
        let rounds = random_runs.div_ceil(if options.runs.is_some() {
            self.random_jobs
        } else {
            *self.jobs.start()
        });
        let random = (self.random_time + self.run_time) * rounds as u32;
        match (options.runs, options.time_limit()) {
            (None, Some(limit)) if self.random_runs.is_none() => limit,
            (None, Some(limit)) if options.time.is_none() => {
                depth.min(limit + self.run_time).max(breadth) + random
            }
            (_, limit) => (depth + random).min(limit.unwrap_or(Duration::MAX)),
        }
    }
}

#[cfg(test)]
mod tests {
    use testkit::real::ClusterBuilder;

    use super::*;
    use crate::plan::tests::copier_faults;

    #[test]
    fn the_estimate_follows_the_pace_of_the_finished_runs() {
        let (second, faults) = (Duration::from_secs(1), copier_faults());
        let estimate = Estimate {
            run_time: second,
            busy_time: second,
            jobs: 1..=1,
            random_jobs: 1,
            since: second,
            random_time: second,
            random_runs: None,
        };
        let mut options = Options::new(Vec::new(), ClusterBuilder::default());
        options.runs = faults.len().try_into().ok();
        let total = |done: usize, elapsed| {
            let singles =
                faults.iter().enumerate().map(move |(index, fault)| (fault, index < done));
            estimate.total(singles, &options, elapsed)
        };
        let (first, (half, _)) = (total(0, second), estimate.times(faults[..50].iter()));
        assert!(total(50, second + half).abs_diff(first) < second);
        assert!(total(50, second + 4 * half) > 3 * first);
    }

    #[test]
    fn random_runs_take_as_many_rounds_as_the_cores_need() {
        let estimate = Estimate {
            run_time: Duration::from_secs(10),
            busy_time: Duration::ZERO,
            jobs: 4..=40,
            random_jobs: 20,
            since: Duration::ZERO,
            random_time: Duration::from_secs(30),
            random_runs: None,
        };
        let mut options = Options::new(Vec::new(), ClusterBuilder::default());
        options.runs = 200.try_into().ok();
        assert_eq!(estimate.total(std::iter::empty(), &options, Duration::ZERO).as_secs(), 400);
    }
}
