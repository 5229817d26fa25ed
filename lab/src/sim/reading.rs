//! A reader's way through a lesson, whose steps run on recorded runs.

use std::sync::Arc;

use anyhow::Context;
use parking_lot::Mutex;
use scenarios::file::{Panel, Performer, ScenarioFile};
use scenarios::lesson::{Lesson, Page, PageKind};
use testkit::model::{self, Action, Outcome};
use testkit::sim::Simulation;

use super::attempt::Attempt;
use super::link::{self, Bookmark, Position};
use super::run::Run;
use crate::error::{Error, Result};
use crate::responses::{ChallengeView, LessonView, Score};

#[derive(Clone)]
pub(super) struct Reading {
    /// The forks of a challenge share it. None of them advances it, because no page follows.
    lesson: Arc<Mutex<Lesson>>,
    pub(super) page: Page,
    /// The reader's answer to each question so far.
    choices: Vec<Option<usize>>,
    /// The number of the run's entries when the page was last turned.
    entries: usize,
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
        let mut reading = Self {
            lesson: Arc::new(Mutex::new(lesson)),
            page,
            choices: Vec::new(),
            entries: 0,
            is_done: false,
            previous_run: None,
        };
        reading.arrive(&mut run);
        Ok((reading, run))
    }

    /// Prepares for the reader's response to a new page.
    fn arrive(&mut self, run: &mut Run) {
        self.entries = run.entries.len();
        if self.page.kind == PageKind::Question {
            self.choices.push(None);
        } else if self.page.kind == PageKind::Challenge {
            let challenge = self.lesson.lock().file().challenge().cloned();
            run.attempt = challenge.map(|challenge| Attempt::new(Arc::new(challenge), run));
        }
    }

    /// Fails unless `number` is a page, or the summary that follows the last one.
    pub(super) fn check_page(&self, number: usize) -> Result<usize> {
        let count = self.page.count;
        let unknown = || {
            Error::invalid(format!("This lesson has no page {number}. Its last page is {count}."))
        };
        (1..=count + 1).contains(&number).then_some(number).ok_or_else(unknown)
    }

    pub(super) fn answer(&mut self, choice: usize) -> Result<()> {
        self.lesson.lock().answer(choice).map_err(|error| Error::invalid(error.to_string()))?;
        self.choices.pop();
        self.choices.push(Some(choice));
        Ok(())
    }

    /// If the page is a question, answers it from a list that has an entry for each question.
    pub(super) fn recall(&mut self, choices: &[Option<usize>]) -> Result<()> {
        let is_open = self.page.kind == PageKind::Question && !self.is_done;
        let choice = is_open.then(|| *choices.get(self.choices.len() - 1)?).flatten();
        choice.map_or(Ok(()), |choice| self.answer(choice))
    }

    /// Runs to the next page. If a new variant replaces `run`, returns the old one.
    pub(super) fn turn_page(&mut self, run: &mut Run) -> Option<Run> {
        let now_us = run.now_us();
        let mut player = Player { run, is_prepared: false, replaced: None };
        let next = match &mut player.run.attempt {
            // The user's actions take the place of the solution.
            Some(attempt) => {
                attempt.end_us = now_us;
                Ok(None)
            }
            None => self.lesson.lock().advance(&mut player),
        };
        match next.inspect_err(|error| player.run.halt(format!("{error:#}"))) {
            Ok(Some(page)) => {
                self.page = page;
                self.arrive(player.run);
            }
            _ => (self.is_done, self.entries) = (true, player.run.entries.len()),
        }
        player.replaced
    }

    /// Whether the page has the whole topic in place of one partition.
    pub(super) fn shows_topic(&self) -> bool {
        self.page.panel == Some(Panel::Topic)
    }

    /// Whether the user has acted on `run` since the lesson ended.
    pub(super) fn is_left(&self, run: &Run) -> bool {
        self.is_done && run.entries.len() > self.entries
    }

    /// A link with the whole file. It opens at `page`, or else at the current one.
    pub(super) fn link(&self, run: &Run, at_us: u64, page: Option<usize>) -> Result<String> {
        let page = self.check_page(page.unwrap_or(self.page.number))?;
        let (moves, after_us) =
            run.moves(at_us).filter(|_| page >= self.page.number).unwrap_or_default();
        let page = if run.attempt.is_some() { page.min(self.page.number) } else { page };
        let bookmark = Bookmark { seed: run.seed, page, moves, after_us };
        link::encode(&Position::Page(bookmark), self.lesson.lock().file().text())
    }

    /// The view at `at_us`, in a run that is recorded up to `end_us`.
    pub(super) fn view(&self, attempt: Option<&Attempt>, at_us: u64, end_us: u64) -> LessonView {
        let lesson = self.lesson.lock();
        let (right, asked) = lesson.score();
        let mut page = self.page.clone();
        // The topic is part of the frame, and opens nothing in the inspector.
        page.panel = page.panel.filter(|_| !self.shows_topic());
        let feedback = page.reveal.iter_mut().filter_map(|reveal| reveal.feedback.as_mut());
        let definitions = page.terms.iter_mut().map(|term| &mut term.definition);
        for text in feedback.chain(definitions).chain([&mut page.text]) {
            *text = spaced(text);
        }
        let has_choice = matches!(page.kind, PageKind::Question | PageKind::Reveal);
        LessonView {
            title: lesson.file().title.clone(),
            page,
            ready: at_us >= attempt.map_or(end_us, |it| it.start_us) || self.is_done,
            chosen: self.choices.last().copied().flatten().filter(|_| has_choice),
            choices: self.choices.clone(),
            done: self.is_done,
            score: Score { right, asked },
            previous_run: self.previous_run,
            challenge: attempt.map(|attempt| challenge_view(attempt, at_us)),
        }
    }
}

fn challenge_view(attempt: &Attempt, at_us: u64) -> ChallengeView {
    let challenge = &attempt.challenge;
    let solved = attempt.solved_us.is_some_and(|solved_us| solved_us <= at_us);
    ChallengeView {
        goal: spaced(&challenge.goal),
        hint: challenge.hint.as_deref().map(spaced),
        controls: challenge.controls.clone(),
        solved,
        success: solved.then(|| spaced(&challenge.success)),
        start_us: attempt.start_us,
    }
}

/// A lesson has one line per paragraph, and the page expects a blank line between paragraphs.
fn spaced(text: &str) -> String {
    text.replace('\n', "\n\n")
}
