//! Shrinks a failing run by delta debugging: events are removed as long as the run, with the same
//! seed, still violates the same invariant.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use testkit_checker::invariants::Violation;

use super::event::Event;
use super::generate::Script;
use super::{Coverage, RandomRun, Recording, RunReport};

/// A failed run.
#[derive(Clone, Debug)]
pub struct RunFailure {
    /// The failure's signature: an invariant id, or the start of any other error message.
    pub by: String,
    /// A one-line summary.
    pub what: String,
    /// The full report, with the injected faults and the last trace events.
    pub whole: String,
}

/// The result of shrinking a run.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The minimized script.
    pub script: Script,
    /// The minimized script's failure.
    pub failure: RunFailure,
    /// Number of events in the original script.
    pub events_before: usize,
    /// Number of runs spent on shrinking.
    pub runs: usize,
}

impl RandomRun<'_> {
    /// Executes the script, optionally recording its trace and client history. The history ends with a
    /// full read of every partition.
    ///
    /// # Errors
    /// If the run fails or panics. The recording is kept.
    pub fn play(&self, recording: Option<&Recording>) -> Result<RunReport, RunFailure> {
        self.play_measured(recording, &mut Coverage::default())
    }

    /// Like [`RandomRun::play`], and sets `coverage` whether the run passes or fails.
    ///
    /// # Errors
    /// If the run fails or panics.
    pub fn play_measured(
        &self,
        recording: Option<&Recording>,
        coverage: &mut Coverage,
    ) -> Result<RunReport, RunFailure> {
        match catch_unwind(AssertUnwindSafe(|| self.measure(recording, coverage))) {
            Ok(Ok(report)) => Ok(report),
            Ok(Err(error)) => {
                let root = error.root_cause().to_string();
                let what = root.lines().next().unwrap_or_default().to_owned();
                let by = match error.downcast_ref::<Violation>() {
                    Some(violation) => violation.invariant.to_owned(),
                    None => what.chars().take_while(|c| !c.is_ascii_digit()).collect(),
                };
                let whole = error.chain().map(ToString::to_string).collect::<Vec<_>>().join("\n");
                Err(RunFailure { by, what, whole })
            }
            Err(panic) => {
                let text = panic_text(panic.as_ref());
                let what = format!("panicked: {text}");
                Err(RunFailure { by: "panic".into(), whole: what.clone(), what })
            }
        }
    }

    /// Shrinks a failing script in at most `budget` runs. Returns `None` if the script passes.
    pub fn shrink(&self, budget: usize) -> Option<Shrunk> {
        let script = &self.script;
        let mut failure = self.play(None).err()?;
        let mut runs = 1;
        let events = minimize(&script.events, |events: &[Event]| {
            if runs >= budget {
                return false;
            }
            runs += 1;
            let smaller = Script { events: events.to_vec(), ..script.clone() };
            match (Self { script: smaller, ..self.clone() }).play(None) {
                Err(other) if other.by == failure.by => {
                    failure = other;
                    true
                }
                _ => false,
            }
        });
        let events_before = script.events.len();
        let script = Script { events, ..script.clone() };
        Some(Shrunk { script, failure, events_before, runs })
    }
}

fn panic_text(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("without a message")
}

/// Removes chunks of decreasing size, from halves down to single items, while `holds` stays true.
fn minimize<T: Clone>(items: &[T], mut holds: impl FnMut(&[T]) -> bool) -> Vec<T> {
    let mut left = items.to_vec();
    let mut size = left.len().div_ceil(2).max(1);
    loop {
        let mut from = 0;
        let mut smaller = false;
        while from < left.len() {
            let to = (from + size).min(left.len());
            let without = [&left[..from], &left[to..]].concat();
            if holds(&without) {
                left = without;
                smaller = true;
            } else {
                from = to;
            }
        }
        if size > 1 {
            size = size.div_ceil(2);
        } else if !smaller {
            return left;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minimizing_keeps_exactly_the_needed_items() {
        let items: Vec<u32> = (0..100).collect();
        let mut tries = 0;
        let left = minimize(&items, |some| {
            tries += 1;
            [3, 47, 48, 99].iter().all(|needed| some.contains(needed))
        });
        assert_eq!(left, [3, 47, 48, 99]);
        assert!(tries < 150, "{tries} tries");
    }

    #[test]
    fn minimizing_can_remove_all_items_or_none() {
        assert!(minimize(&[1, 2, 3], |_| true).is_empty());
        assert_eq!(minimize(&[1, 2, 3], |some| some.len() == 3), [1, 2, 3]);
    }
}
