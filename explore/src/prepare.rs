//! Everything that precedes the first fault: the runs without faults, and how many runs can overlap.

use std::sync::atomic::Ordering;
use std::time::Instant;

use crate::behavior::Behavior;
use crate::capacity::Capacity;
use crate::deadline::with_deadline;
use crate::observe::{Observed, observe, run_count};
use crate::runner::Runner;
use crate::{Error, Event, Options};

/// Observes the program, and gives `runner` what later runs need. `jobs` is [`Options::job_count`].
pub(crate) fn prepare(
    runner: &mut Runner,
    (options, jobs): (&Options<'_>, Option<usize>),
    began: Instant,
    listener: &mut dyn FnMut(Event<'_>),
) -> Result<(Observed, Capacity), Error> {
    with_deadline(options, (began, options.time), |stop| {
        let result = observe_all(
            runner,
            &Options { interrupted: Some(stop), ..options.clone() },
            jobs,
            listener,
        );
        match options.time.filter(|_| stop.load(Ordering::SeqCst)) {
            _ if options.is_interrupted() => Err(Error::Interrupted),
            Some(limit) => Err(Error::Observation(format!(
                "--seconds {} ran out during the runs without faults, so no fault was tried; raise it",
                limit.as_secs()
            ))),
            None => result,
        }
    })
}

fn observe_all(
    runner: &mut Runner,
    options: &Options<'_>,
    mut jobs: Option<usize>,
    listener: &mut dyn FnMut(Event<'_>),
) -> Result<(Observed, Capacity), Error> {
    if jobs.is_none() && options.check.is_some() && !runner.has_private_check(options.interrupted) {
        jobs = Some(1);
        listener(Event::Notice(
            "The check does not depend on HIGHWATER_RUN_DIR, so only one run goes on at a time. If \
             runs share no state, pass --jobs.",
        ));
    }
    let mut capacity = Capacity::new(jobs);
    listener(Event::Observing(run_count(*capacity.jobs.start())));
    let mut observed = observe(runner, options, *capacity.jobs.start())?;
    if observed.must_run_alone {
        capacity.jobs = 1..=1;
        listener(Event::Notice(
            "The program failed beside other copies of itself, so only one runs at a time.",
        ));
    }
    let reads_input = observed.behaviors.iter().any(|it| it.consumes());
    if options.workload.is_some()
        && !(observed.baseline.expectation.acked || options.check_only || reads_input)
    {
        listener(Event::Notice(
            "The workload appends nothing to $HIGHWATER_ACKED, so every record is expected. Unless \
             it retries each failed request, append the ids of those that succeed.",
        ));
    }
    let restart = observed.behaviors.iter().any(Behavior::is_restarted);
    runner.expect(&observed.baseline.expectation, restart, options);
    observed.run_count += observed.hold_input_back(runner, options, *capacity.jobs.start());
    runner.input.live_topics = observed.live_topics();
    runner.behaviors.clone_from(&observed.behaviors);
    Ok((observed, capacity))
}
