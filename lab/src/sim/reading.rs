//! A reader's way through a lesson, whose steps run on recorded runs.

use std::sync::Arc;

use anyhow::Context;
use scenarios::file::{Performer, ScenarioFile};
use scenarios::lesson::{Lesson, Page};
use testkit::model::{self, Action, Outcome};
use testkit::sim::Simulation;

use super::run::Run;
use crate::error::{Error, Result};
use crate::responses::{LessonView, Score};

pub(super) struct Reading {
    lesson: Lesson,
    page: Page,
    chosen: Option<usize>,
    pub(super) is_done: bool,
    pub(super) previous_run: Option<u64>,
}

/// Performs a lesson's steps, and keeps the run that a new variant replaces.
struct Player<'a> {
    run: &'a mut Run,
    /// Whether `run` was just started for the variant that the lesson is about to start.
    is_prepared: bool,
    replaced: Option<Run>,
}

impl Performer for Player<'_> {
    fn start(&mut self, file: &ScenarioFile, seed: u64) -> anyhow::Result<()> {
        if !std::mem::take(&mut self.is_prepared) {
            let next = Run::boot(Arc::new(file.clone()), seed)?;
            self.replaced.get_or_insert(std::mem::replace(self.run, next));
        }
        Ok(())
    }

    fn simulation(&mut self) -> &mut Simulation {
        &mut self.run.simulation
    }

    fn perform(&mut self, action: &Action) -> Result<Outcome, model::Error> {
        self.run.perform_now(action)
    }
}

impl Reading {
    /// Runs a lesson up to its first page.
    pub(super) fn start(file: ScenarioFile, seed: u64) -> Result<(Self, Run)> {
        let mut run = Run::boot(Arc::new(file.runs().swap_remove(0)), seed)?;
        let mut player = Player { run: &mut run, is_prepared: true, replaced: None };
        let mut lesson = Lesson::start(file, seed, &mut player)?;
        let page = lesson.advance(&mut player)?.context("the lesson has no page")?;
        Ok((Self { lesson, page, chosen: None, is_done: false, previous_run: None }, run))
    }

    pub(super) fn answer(&mut self, choice: usize) -> Result<()> {
        self.lesson.answer(choice).map_err(|error| Error::invalid(error.to_string()))?;
        self.chosen = Some(choice);
        Ok(())
    }

    /// Runs to the next page. If a new variant replaces `run`, returns the old one.
    pub(super) fn turn_page(&mut self, run: &mut Run) -> Option<Run> {
        let mut player = Player { run, is_prepared: false, replaced: None };
        match self.lesson.advance(&mut player) {
            Ok(Some(page)) => {
                self.chosen = page.reveal.as_ref().and_then(|reveal| reveal.chosen);
                self.page = page;
            }
            Ok(None) => self.is_done = true,
            Err(error) => {
                player.run.halt(format!("{error:#}"));
                self.is_done = true;
            }
        }
        player.replaced
    }

    pub(super) fn view(&self, is_at_end: bool) -> LessonView {
        let (right, asked) = self.lesson.score();
        LessonView {
            title: self.lesson.file().title.clone(),
            page: self.page.clone(),
            ready: is_at_end || self.is_done,
            chosen: self.chosen,
            done: self.is_done,
            score: Score { right, asked },
            previous_run: self.previous_run,
        }
    }
}
