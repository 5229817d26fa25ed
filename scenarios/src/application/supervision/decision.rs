//! Decides whether to wait for the program, to restart it, or to check its output.
//!
//! Complete output is evidence enough to finish quickly. Silence is not: a client may be backing off,
//! so the less the journal shows that the program has finished, the longer it gets.

use std::time::Duration;

use crate::output::End;

/// The default limit on the time without progress. It outlasts the 30 s after which most clients
/// give up on a request, and their longest default backoffs.
pub(super) const NO_PROGRESS_TIMEOUT: Duration = Duration::from_secs(35);
/// The idle time after the output is complete and the input is committed.
const SETTLED: Duration = Duration::from_millis(250);
/// The idle time in which a program could still repeat work that it has not committed.
const BRIEF: Duration = Duration::from_millis(1500);
/// The idle time after the input is committed, if the output is not known in advance or the program
/// does not know that its commit succeeded.
const OBSERVED: Duration = Duration::from_secs(3);
/// The idle time after the input is committed, before missing records are lost.
const LOST: Duration = Duration::from_secs(4);
/// An idle time that outlasts the default auto-commit interval of 5 s.
const AUTO_COMMIT: Duration = Duration::from_secs(6);
/// An idle time that outlasts the default reconnect backoffs of up to 10 s.
const LONG: Duration = Duration::from_secs(15);
/// The delay before each of the restarts between which nothing has changed. Then the program is
/// stuck. The first lets the requests of the dead instance complete.
const RESTART_DELAYS_MS: [u64; 6] = [50, 250, 500, 1000, 2000, 4000];
/// A job that exits with 0 is run again this often while nothing changes.
const MAX_FUTILE_RERUNS: usize = 3;

/// How far the program is through its input.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Input {
    /// It consumes nothing.
    None,
    /// It has records left to fetch.
    Unread,
    /// It has fetched everything in its topics, but may have yet to find another.
    Undiscovered,
    /// It has fetched everything, but its group would receive some records again.
    Uncommitted,
    /// It has fetched everything, and has no group.
    Fetched,
    /// Its group has committed everything, or is a share group that will deliver nothing again.
    Committed,
}

impl Input {
    fn is_drained(self) -> bool {
        !matches!(self, Self::Unread | Self::Undiscovered | Self::Uncommitted)
    }
}

/// How the output compares with the expected records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Output {
    /// There is nothing to compare it with.
    Unknown,
    /// A record is missing.
    Incomplete,
    /// No record is missing.
    Complete,
}

/// The state of the program's instances.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Life {
    /// The newest one is running, and has not connected.
    Starting,
    /// At least one is running.
    Running,
    /// None is running, and the last one exited with 0.
    Succeeded,
    /// None is running, and the last one exited otherwise or was killed.
    Failed,
}

/// Everything that the decision depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Situation {
    pub(super) life: Life,
    pub(super) input: Input,
    pub(super) output: Output,
    /// The time since the last activity or disturbance.
    pub(super) idle: Duration,
    /// The time since the last progress or disturbance.
    pub(super) stalled: Duration,
    /// The longest time that the program has taken between two writes.
    pub(super) longest_pause: Duration,
    pub(super) no_progress_timeout: Duration,
    /// Whether the program has written or read any record.
    pub(super) has_worked: bool,
    pub(super) may_restart: bool,
    /// The restarts since a fault last hit, was repaired, or an offset was committed.
    pub(super) futile_restarts: usize,
    /// Whether a fault is waiting to be repaired.
    pub(super) is_broken: bool,
    /// Whether a write is in flight, or the logs still have to replicate one or end a transaction.
    pub(super) is_unsettled: bool,
    pub(super) has_open_transaction: bool,
    /// Whether the last write or commit failed.
    pub(super) expects_retry: bool,
    /// Whether that failure is one that clients retry by themselves.
    pub(super) is_backing_off: bool,
    pub(super) has_unreached_fault: bool,
    /// Whether it has written output for input that arrived after the last fault. Whatever a fault
    /// made it repeat came before that.
    pub(super) has_recovered: bool,
    /// Whether the program has effects outside Kafka, whose completion the logs do not show.
    pub(super) has_check: bool,
    /// Whether it was restarted, and takes its work from outside Kafka, where a lease may hold it.
    pub(super) may_await_lease: bool,
}

/// What to do next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Decision {
    Wait,
    Restart,
    /// The program has finished. If it is a service, it is to be stopped.
    Finished,
    /// The program has not finished, and is not going to.
    Stuck,
}

impl Situation {
    pub(super) fn decide(&self) -> Decision {
        let is_complete = self.output == Output::Complete;
        let is_drained = self.input.is_drained();
        match self.life {
            Life::Failed if self.may_restart => match RESTART_DELAYS_MS.get(self.futile_restarts) {
                Some(delay) if self.stalled < Duration::from_millis(*delay) => Decision::Wait,
                Some(_) => Decision::Restart,
                None if is_complete && is_drained => Decision::Finished,
                None => Decision::Stuck,
            },
            _ if self.is_broken && (!is_complete || self.has_check) => Decision::Wait,
            Life::Failed | Life::Succeeded if self.is_unsettled => Decision::Wait,
            // Its idle timeout may have expired during a fault.
            Life::Succeeded
                if self.may_restart
                    && self.output == Output::Incomplete
                    && !is_drained
                    && !self.has_open_transaction =>
            {
                match self.input {
                    _ if self.futile_restarts < MAX_FUTILE_RERUNS => Decision::Restart,
                    Input::Unread | Input::Undiscovered => Decision::Stuck,
                    _ => Decision::Finished,
                }
            }
            Life::Failed | Life::Succeeded => Decision::Finished,
            Life::Starting | Life::Running => match self.idle_timeout() {
                Some(timeout) if self.idle >= timeout && !self.is_unsettled => Decision::Finished,
                Some(_)
                    if self.may_await_lease && self.stalled < self.no_progress_timeout + LONG =>
                {
                    Decision::Wait
                }
                _ if self.stalled < self.no_progress_timeout.max(2 * self.longest_pause) => {
                    Decision::Wait
                }
                _ if is_complete && self.life == Life::Running => Decision::Finished,
                _ => Decision::Stuck,
            },
        }
    }

    /// How the program has ended, given the final decision.
    pub(super) fn end(&self, decision: Decision) -> End {
        let is_drained = self.input.is_drained();
        match (decision, self.life) {
            (Decision::Stuck, Life::Failed) => End::KeptFailing,
            (Decision::Stuck, _) => End::Stalled,
            (_, Life::Failed) if !self.may_restart => End::Failed,
            // It would have received the rest of its input again.
            (_, Life::Running) if self.has_open_transaction && !is_drained => End::Stalled,
            _ => End::Finished,
        }
    }

    /// The idle time after which a running program has finished, or `None` if it cannot have.
    fn idle_timeout(&self) -> Option<Duration> {
        use Input::{Committed, Fetched, Uncommitted, Undiscovered, Unread};
        let own_pace = |timeout: Duration| timeout.max(2 * self.longest_pause);
        let is_certain = self.has_recovered
            && !(self.expects_retry || self.has_unreached_fault || self.has_check);
        let timeout = match (self.output, self.input) {
            _ if self.life == Life::Starting || !self.has_worked => return None,
            _ if self.has_open_transaction => own_pace(LONG),
            (Output::Incomplete, Committed) if self.is_backing_off => own_pace(LONG),
            (Output::Incomplete, Committed) => own_pace(LOST),
            (Output::Incomplete, Fetched) if self.may_await_lease => {
                own_pace(self.no_progress_timeout)
            }
            (Output::Incomplete, Fetched) => own_pace(LONG),
            (Output::Incomplete, _) => return None,
            (_, Unread) if self.has_check => return None,
            (Output::Complete, Unread) if is_certain => own_pace(BRIEF).min(LONG),
            (Output::Complete, _) if is_certain => SETTLED,
            (_, Unread | Undiscovered) => own_pace(LONG),
            (_, Uncommitted) if self.has_check => own_pace(LONG),
            (Output::Unknown, _) if self.is_backing_off => own_pace(LONG),
            (Output::Unknown, Committed) => own_pace(OBSERVED),
            (Output::Unknown, _) => own_pace(AUTO_COMMIT),
            (Output::Complete, Committed) if self.expects_retry => OBSERVED,
            (Output::Complete, Committed) if self.has_check || self.has_unreached_fault => BRIEF,
            (Output::Complete, Committed) => SETTLED,
            _ if self.has_check || self.has_unreached_fault || self.expects_retry => AUTO_COMMIT,
            _ => BRIEF,
        };
        Some(timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::Decision::{Finished, Restart, Stuck, Wait};
    use super::*;

    const SERVICE: Situation = Situation {
        life: Life::Running,
        input: Input::Committed,
        output: Output::Complete,
        idle: Duration::ZERO,
        stalled: Duration::ZERO,
        longest_pause: Duration::ZERO,
        no_progress_timeout: NO_PROGRESS_TIMEOUT,
        has_worked: true,
        may_restart: true,
        futile_restarts: 0,
        is_broken: false,
        is_unsettled: false,
        has_open_transaction: false,
        expects_retry: false,
        is_backing_off: false,
        has_unreached_fault: false,
        has_recovered: false,
        has_check: false,
        may_await_lease: false,
    };
    const INCOMPLETE: Situation = Situation { output: Output::Incomplete, ..SERVICE };

    /// The first decision other than to wait while the program is silent, and its time in ms.
    fn outcome(situation: Situation) -> Option<(Decision, u64)> {
        (0..100_000).step_by(50).find_map(|ms| {
            let idle = Duration::from_millis(ms);
            Some((Situation { idle, stalled: idle, ..situation }.decide(), ms))
                .filter(|(decision, _)| *decision != Wait)
        })
    }

    #[test]
    fn complete_output_ends_the_run_unless_the_program_may_repeat_itself() {
        let uncommitted = Situation { input: Input::Uncommitted, ..SERVICE };
        for (situation, ms) in [
            (SERVICE, 250),
            (Situation { is_broken: true, ..SERVICE }, 250),
            (uncommitted, 1500),
            (Situation { has_recovered: true, ..uncommitted }, 250),
            (Situation { has_recovered: true, has_check: true, ..uncommitted }, 15_000),
            (Situation { has_recovered: true, input: Input::Unread, ..SERVICE }, 1500),
            (Situation { expects_retry: true, ..SERVICE }, 3000),
            (Situation { expects_retry: true, ..uncommitted }, 6000),
            (Situation { has_unreached_fault: true, ..uncommitted }, 6000),
            (Situation { has_check: true, ..uncommitted }, 15_000),
            (Situation { has_open_transaction: true, ..SERVICE }, 15_000),
            (Situation { life: Life::Succeeded, ..uncommitted }, 0),
        ] {
            assert_eq!(outcome(situation), Some((Finished, ms)), "{situation:?}");
        }
    }

    #[test]
    fn silence_alone_is_no_loss() {
        for input in [Input::None, Input::Unread, Input::Uncommitted] {
            assert_eq!(outcome(Situation { input, ..INCOMPLETE }), Some((Stuck, 35_000)));
        }
        assert_eq!(
            outcome(Situation { life: Life::Starting, ..INCOMPLETE }),
            Some((Stuck, 35_000))
        );
        assert_eq!(outcome(INCOMPLETE), Some((Finished, 4000)));
        let relay = Situation { input: Input::Fetched, may_await_lease: true, ..INCOMPLETE };
        assert_eq!(outcome(relay), Some((Finished, 35_000)));
        let backing_off = Situation { is_backing_off: true, ..INCOMPLETE };
        assert_eq!(outcome(backing_off), Some((Finished, 15_000)));
    }

    #[test]
    fn a_program_that_has_only_connected_is_not_idle() {
        let observed = Situation { output: Output::Unknown, input: Input::None, ..SERVICE };
        assert_eq!(outcome(observed), Some((Finished, 6000)));
        assert_eq!(outcome(Situation { has_worked: false, ..observed }), Some((Stuck, 35_000)));
    }

    #[test]
    fn nothing_is_missing_until_the_cluster_is_repaired_and_settled() {
        for life in [Life::Running, Life::Succeeded] {
            assert_eq!(outcome(Situation { life, is_broken: true, ..INCOMPLETE }), None);
        }
        let exited = Situation { life: Life::Succeeded, is_unsettled: true, ..INCOMPLETE };
        assert_eq!(outcome(exited), None);
    }

    #[test]
    fn a_slow_program_gets_twice_its_longest_pause() {
        let slow = Situation { longest_pause: Duration::from_secs(20), ..INCOMPLETE };
        assert_eq!(outcome(slow), Some((Finished, 40_000)));
        assert_eq!(outcome(Situation { input: Input::Unread, ..slow }), Some((Stuck, 40_000)));
    }

    #[test]
    fn a_program_that_only_retries_is_stuck() {
        let retrying =
            Situation { input: Input::Unread, stalled: NO_PROGRESS_TIMEOUT, ..INCOMPLETE };
        assert_eq!(retrying.decide(), Stuck);
    }

    #[test]
    fn a_failed_consumer_is_restarted_with_backoff_and_a_producer_never() {
        let failed = Situation { life: Life::Failed, input: Input::Unread, ..INCOMPLETE };
        assert_eq!(outcome(failed), Some((Restart, 50)));
        assert_eq!(outcome(Situation { futile_restarts: 5, ..failed }), Some((Restart, 4000)));
        assert_eq!(outcome(Situation { futile_restarts: 6, ..failed }), Some((Stuck, 0)));
        assert_eq!(outcome(Situation { may_restart: false, ..failed }), Some((Finished, 0)));
    }

    #[test]
    fn a_job_is_run_again_only_while_it_has_input_left() {
        let job = Situation { life: Life::Succeeded, input: Input::Uncommitted, ..INCOMPLETE };
        assert_eq!(job.decide(), Restart);
        assert_eq!(Situation { input: Input::Committed, ..job }.decide(), Finished);
        assert_eq!(Situation { has_open_transaction: true, ..job }.decide(), Finished);
        assert_eq!(Situation { futile_restarts: 3, ..job }.decide(), Finished);
        assert_eq!(Situation { futile_restarts: 3, input: Input::Unread, ..job }.decide(), Stuck);
    }
}
