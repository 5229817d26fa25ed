//! A user's attempt at a challenge: what they may do, and when they have solved it.
//!
//! The condition is checked at fixed moments of simulated time, so the verdict does not depend on how
//! the page asked for time to pass, and a replay reaches the same one.

use std::sync::Arc;

use scenarios::file::Challenge;
use testkit::model::Action;

use super::MAX_RUN_US;
use super::run::{RUN_WORK, Run};
use crate::error::{Error, Kind, Result};

const CHECK_INTERVAL_US: u64 = 100_000;

/// A user's action, after its time since the start of the challenge in microseconds.
pub(super) type Move = (u64, Action);

#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) challenge: Arc<Challenge>,
    pub(super) start_us: u64,
    /// When the user left the challenge, or `u64::MAX`.
    pub(super) end_us: u64,
    /// The index of the user's first entry.
    pub(super) first_entry: usize,
    pub(super) solved_us: Option<u64>,
    next_check_us: u64,
}

impl Attempt {
    /// Starts at the present moment of `run`.
    pub(super) fn new(challenge: Arc<Challenge>, run: &Run) -> Self {
        Self {
            challenge,
            start_us: run.now_us(),
            end_us: u64::MAX,
            first_entry: run.entries.len(),
            solved_us: None,
            next_check_us: run.now_us() + CHECK_INTERVAL_US,
        }
    }

    /// The same attempt for a replay, which has just reached its start.
    pub(super) fn repeat(&self, run: &Run) -> Self {
        Self { end_us: self.end_us, ..Self::new(self.challenge.clone(), run) }
    }

    /// Fails unless the challenge allows all of the actions.
    pub(super) fn check_controls(&self, actions: &[Action]) -> Result<()> {
        let Some(action) = actions.iter().find(|it| !self.challenge.allows(it)) else {
            return Ok(());
        };
        let (name, controls) = (action.name(), self.challenge.controls.join(", "));
        let message =
            format!("This challenge does not allow {name}. Its controls are: {controls}.");
        Err(Error::new(Kind::Rejected, message))
    }
}

impl Run {
    /// The moment at which time must stop for [`Run::check_attempt`], or `u64::MAX`.
    pub(super) fn next_check_us(&self) -> u64 {
        let open = self
            .attempt
            .as_ref()
            .filter(|it| it.solved_us.is_none() && it.next_check_us <= it.end_us);
        open.map_or(u64::MAX, |it| it.next_check_us)
    }

    /// Checks the challenge's condition, if that is due.
    pub(super) fn check_attempt(&mut self) {
        if self.now_us() < self.next_check_us() {
            return;
        }
        let Some(mut attempt) = self.attempt.take() else { return };
        let engine = self.simulation.engine().clone();
        let mismatch = attempt.challenge.mismatch(&engine, &mut self.simulation.driver());
        // A state that cannot be read is not the goal.
        if matches!(mismatch, Ok(None)) {
            attempt.solved_us = Some(self.now_us());
            self.recording.lock().note(self.now_us(), "Challenge solved", false);
        }
        attempt.next_check_us = self.now_us() + CHECK_INTERVAL_US;
        self.attempt = Some(attempt);
    }

    /// What the user has done in the challenge up to the cursor, and the time since its start.
    pub(super) fn moves(&self, at_us: u64) -> Option<(Vec<Move>, u64)> {
        let Attempt { start_us, end_us, first_entry, .. } = *self.attempt.as_ref()?;
        let at_us = at_us.clamp(start_us, end_us.min(self.now_us()));
        let entries = self.entries[first_entry..self.prefix(at_us).0].iter();
        let moves = entries.map(|entry| (entry.start_us - start_us, entry.action.clone()));
        Some((moves.collect(), at_us - start_us))
    }

    /// Repeats the moves of a link under the challenge's rules, since anyone can write a link.
    pub(super) fn repeat_moves(&mut self, moves: Vec<Move>) -> Result<()> {
        let Some(attempt) = self.attempt.clone() else { return Ok(()) };
        let actions: Vec<Action> = moves.iter().map(|(_, action)| action.clone()).collect();
        attempt.check_controls(&actions)?;
        self.check_room(attempt.start_us, &actions)?;
        self.allow_work(RUN_WORK);
        for (after_us, action) in moves {
            action.validate()?;
            self.pass_to(attempt.start_us.saturating_add(after_us).min(MAX_RUN_US))?;
            self.try_actions(vec![action])??;
        }
        Ok(())
    }
}
