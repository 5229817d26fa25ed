//! What the journal cannot show of an instance: how it ended, and when it kept a core busy.

use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use super::instances::Instance;

/// A shell exits with 128 plus one of these if its command has crashed.
const CRASH_SIGNALS: [Signal; 5] =
    [Signal::ILL, Signal::ABORT, Signal::BUS, Signal::FPE, Signal::SEGV];
/// A busy period with less CPU time is not kept.
const MIN_BUSY_MS: u64 = 500;
/// Further samples of one busy period are not kept.
const MAX_SAMPLES: usize = 10_000;

/// How an instance ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fate {
    /// It exited with 0, or was asked or made to end.
    #[default]
    Expected,
    /// It exited with this status by itself.
    Error(i32),
    /// It died of this signal, which no step had sent.
    Signal(i32),
    /// Its output and its status are those of a panic in Go or Rust.
    Panic,
    /// It ignored SIGTERM for the whole grace period, while the cluster was healthy.
    Hung,
}

impl Fate {
    pub(super) fn of(instance: &Instance) -> Self {
        let Some(status) = instance.status.filter(|_| !instance.was_killed) else {
            return Self::Expected;
        };
        let is_sent = |signal: i32| {
            instance.was_stopped && [Signal::TERM.as_raw(), Signal::KILL.as_raw()].contains(&signal)
        };
        let mut crashes = CRASH_SIGNALS.into_iter().map(Signal::as_raw);
        let signal = status.signal().or(crashes.find(|signal| status.code() == Some(128 + signal)));
        let mut lines = instance.output.lines();
        match (signal, status.code()) {
            (Some(signal), _) if !is_sent(signal) => Self::Signal(signal),
            // The dump of Go's stacks can push its first line out of the captured output.
            (_, Some(2)) if lines.any(|line| line.starts_with("goroutine ")) => Self::Panic,
            (_, Some(101)) if instance.output.contains(" panicked at ") => Self::Panic,
            (_, Some(code @ 1..)) if !instance.was_stopped => Self::Error(code),
            _ => Self::Expected,
        }
    }
}

/// One start of an instance. Times are on the journal's clock.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Lifetime {
    /// See [`Instance::name`].
    pub name: String,
    /// See [`Instance::service`].
    pub service: String,
    /// When it was started.
    pub from: Duration,
    /// When it ended.
    pub until: Duration,
    /// How it ended.
    pub fate: Fate,
    /// For each period in which it never paused: times, with its CPU milliseconds by then.
    pub busy_periods: Vec<Vec<(Duration, u64)>>,
}

impl Lifetime {
    /// Adds a check that found it computing. It `continues` a period unless it has paused since the last.
    pub(super) fn add_sample(&mut self, at: Duration, cpu_ms: u64, continues: bool) {
        if !continues || self.busy_periods.is_empty() {
            self.busy_periods
                .pop_if(|period| period[period.len() - 1].1 < period[0].1 + MIN_BUSY_MS);
            self.busy_periods.push(Vec::new());
        }
        let period = self.busy_periods.last_mut().filter(|period| period.len() < MAX_SAMPLES);
        period.into_iter().for_each(|period| period.push((at, cpu_ms)));
    }
}

#[cfg(test)]
mod tests {
    use std::process::ExitStatus;

    use super::*;

    #[test]
    fn only_a_signal_that_was_not_sent_or_a_panic_is_a_crash() {
        let (go, rust) = ("panic: x\n\ngoroutine 1 [running]:", "thread 'main' panicked at a.rs");
        for (wait_status, was_stopped, output, expected) in [
            (0, false, "", Fate::Expected),
            (1 << 8, false, "Traceback", Fate::Error(1)),
            (1 << 8, true, "", Fate::Expected),
            (11, true, "", Fate::Signal(11)),
            (134 << 8, false, "", Fate::Signal(6)),
            (9, false, "", Fate::Signal(9)),
            (9, true, "", Fate::Expected),
            (15, true, "", Fate::Expected),
            (2 << 8, true, go, Fate::Panic),
            (2 << 8, false, "usage", Fate::Error(2)),
            (101 << 8, false, rust, Fate::Panic),
            (0, false, rust, Fate::Expected),
        ] {
            let instance = Instance {
                name: String::new(),
                service: String::new(),
                status: Some(ExitStatus::from_raw(wait_status)),
                was_killed: false,
                was_stopped,
                is_detached: false,
                output: output.to_owned(),
            };
            assert_eq!(Fate::of(&instance), expected, "{instance:?}");
            assert_eq!(Fate::of(&Instance { was_killed: true, ..instance }), Fate::Expected);
        }
    }
}
