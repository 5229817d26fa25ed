//! Lessons: scenario files with narration and questions, read one page at a time.
//!
//! ```
//! use scenarios::lesson::{Lesson, PageKind, find};
//!
//! let file = find("pull-replication")?;
//! let mut cluster = file.simulation(1)?;
//! let mut lesson = Lesson::start(file, 1, &mut cluster)?;
//! while let Some(page) = lesson.advance(&mut cluster)? {
//!     println!("{}", page.text);
//!     if page.kind == PageKind::Question {
//!         lesson.answer(0)?;
//!     }
//! }
//! # Ok::<(), anyhow::Error>(())
//! ```
//!
//! The terminal and the lab only display the pages. `docs/reference/lesson-files.md` describes the
//! format.

pub(crate) mod library;
mod visibility;

use anyhow::{Context, Result, ensure};
use serde::Serialize;
use testkit::model::{Action, BackendKind};

use crate::file::narration::HOLDS;
use crate::file::{
    Answer, LessonStep, Panel, Performer, Playback, Played, Question, ScenarioFile, StepAction,
    Term, printable,
};

use visibility::Visibility;

pub use library::{BuiltIn, built_in, find, list};

/// What a page asks of the reader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum PageKind {
    /// Text to read.
    Narration,
    /// A prediction to make, with [`Lesson::answer`].
    Question,
    /// The answer to the last question.
    Reveal,
    /// A goal to reach by acting. It is the last page, and [`ScenarioFile::challenge`] has the rest.
    Challenge,
}

/// One stop in a lesson. All text is plain, and has no control characters but line feeds.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[non_exhaustive]
pub struct Page {
    /// What the page asks of the reader.
    pub kind: PageKind,
    /// Its position, from 1 to `count`.
    pub number: usize,
    /// The number of pages in all variants together.
    pub count: usize,
    /// The title of the variant that is running.
    pub variant: Option<String>,
    /// Whether a new cluster was started since the previous page.
    pub restarted: bool,
    /// What was done since the previous page, apart from waits and checks without a note.
    pub steps: Vec<String>,
    /// The narration, question, explanation or goal, with one line per paragraph.
    pub text: String,
    /// The terms that the lesson uses here for the first time.
    pub terms: Vec<Term>,
    /// The possible answers, on a question and on its reveal.
    pub choices: Vec<String>,
    /// The panel that the lab should show.
    pub panel: Option<Panel>,
    /// The answer, on a reveal.
    pub reveal: Option<Reveal>,
    /// The elements and node ids that the picture leaves out.
    pub hidden: Vec<String>,
    /// Those that it draws attention to. None of them is hidden.
    pub spotlight: Vec<String>,
}

impl Page {
    /// Whether the picture has an element, such as `isr` or a node id.
    pub fn shows(&self, element: &str) -> bool {
        self.hidden.iter().all(|hidden| hidden != element)
    }
}

/// The reader's prediction, next to what happened.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct Reveal {
    /// The question, with one line per paragraph.
    pub question: String,
    /// The reader's choice, unless the question was skipped.
    pub chosen: Option<usize>,
    /// The choice that the run made true.
    pub answer: usize,
    /// Whether they are the same.
    pub correct: bool,
    /// The value that decided it.
    pub observed: String,
    /// The lab's text for that value.
    caption: String,
    /// The author's comment on the reader's choice.
    pub feedback: Option<String>,
}

/// A reader's progress through a lesson. Its variants run one after the other.
#[derive(Debug)]
pub struct Lesson {
    file: ScenarioFile,
    seed: u64,
    runs: Vec<ScenarioFile>,
    /// The index of the current run.
    run: usize,
    playback: Playback,
    pages_shown: usize,
    page_count: usize,
    /// The terms that no page has defined yet.
    terms: Vec<Term>,
    panel: Option<Panel>,
    visibility: Visibility,
    /// What the solution has done, from the challenge's page on.
    solution: Option<Vec<String>>,
    /// The open question and the reader's choice.
    question: Option<(Question, Option<usize>)>,
    /// Whether the current page is that question. Later, the reader may have seen the answer.
    accepts_answer: bool,
    score: (usize, usize),
}

impl ScenarioFile {
    /// Whether the file has narration, questions or a challenge.
    pub fn is_lesson(&self) -> bool {
        pages(self).next().is_some()
    }
}

impl BuiltIn {
    /// Whether the lesson ends with a challenge. This does not parse the file.
    pub fn is_challenge(&self) -> bool {
        self.source.lines().any(|line| line.trim_start_matches([' ', '-']) == "challenge:")
    }
}

/// The text of each page of a run.
fn pages(file: &ScenarioFile) -> impl Iterator<Item = String> {
    let steps = file.steps.iter().filter(|step| step.runs_on(BackendKind::Simulated));
    steps.filter_map(|step| searched_text(&step.action))
}

/// The text of a page in lower case, or `None` if the step is not a page.
fn searched_text(step: &StepAction) -> Option<String> {
    match step {
        StepAction::Lesson(
            LessonStep::Explain(text) | LessonStep::Reveal(text) | LessonStep::Conclusion(text),
        ) => Some(text.to_lowercase()),
        StepAction::Lesson(LessonStep::Predict(question)) => {
            let mut text = question.question.clone();
            question.choices.iter().for_each(|choice| text.extend(["\n", &choice.text]));
            Some(text.to_lowercase())
        }
        StepAction::Challenge(challenge) => Some(challenge.goal.to_lowercase()),
        _ => None,
    }
}

/// Whether lower-case text has the term as whole words, in the singular or plural.
fn mentions(text: &str, term: &Term) -> bool {
    let term = term.term.to_lowercase();
    text.match_indices(&term).any(|(at, _)| {
        let rest = &text[at + term.len()..];
        let rest = rest.strip_prefix("es").or(rest.strip_prefix('s')).unwrap_or(rest);
        !text[..at].ends_with(char::is_alphanumeric) && !rest.starts_with(char::is_alphanumeric)
    })
}

impl Lesson {
    /// Starts the cluster of the first variant, and stops before the first page.
    ///
    /// # Errors
    /// Fails if the file has no pages or cannot run in the simulator.
    pub fn start(file: ScenarioFile, seed: u64, cluster: &mut dyn Performer) -> Result<Self> {
        file.check_backend(BackendKind::Simulated, false)?;
        ensure!(
            file.is_lesson(),
            "{} is not a lesson; add an `explain` or `predict` step, or run it as a scenario",
            printable(file.origin())
        );
        let runs = file.runs();
        cluster.start(&runs[0], seed)?;
        Ok(Self {
            seed,
            run: 0,
            playback: Playback::new(&runs[0]),
            pages_shown: 0,
            page_count: runs.iter().flat_map(pages).count(),
            terms: file.terms.clone(),
            panel: None,
            visibility: Visibility::new(&file.cluster),
            solution: None,
            question: None,
            accepts_answer: false,
            score: (0, 0),
            runs,
            file,
        })
    }

    /// The lesson's file.
    pub fn file(&self) -> &ScenarioFile {
        &self.file
    }

    /// The number of right answers, and of questions that were revealed.
    pub fn score(&self) -> (usize, usize) {
        self.score
    }

    /// The steps of the challenge's solution, once [`Lesson::advance`] has run them.
    pub fn solution(&self) -> &[String] {
        self.solution.as_deref().unwrap_or_default()
    }

    /// Records a prediction: the index of one of the current page's choices.
    ///
    /// # Errors
    /// Fails if the current page is not a question, or has no such choice.
    pub fn answer(&mut self, choice: usize) -> Result<()> {
        let open = self.question.as_mut().filter(|_| self.accepts_answer);
        let (question, chosen) = open.context("the current page is not a question")?;
        let last = question.choices.len() - 1;
        ensure!(choice <= last, "there is no choice {choice}; expected 0 to {last}");
        *chosen = Some(choice);
        Ok(())
    }

    /// Runs the steps up to the next page and returns it, or returns `None` at the end. After a
    /// challenge's page, the remaining steps are its solution.
    ///
    /// # Errors
    /// Fails if a step fails, or if a stated answer or the solution disagrees with the run.
    pub fn advance(&mut self, cluster: &mut dyn Performer) -> Result<Option<Page>> {
        self.accepts_answer = false;
        let (mut steps, mut restarted) = (Vec::new(), false);
        loop {
            let Some(played) = self.playback.step(cluster)? else {
                let Some(next) = self.runs.get(self.run + 1) else { return Ok(None) };
                cluster.start(next, self.seed)?;
                (self.run, self.playback, self.panel) = (self.run + 1, Playback::new(next), None);
                self.visibility = Visibility::new(&next.cluster);
                (steps, restarted) = (Vec::new(), true);
                continue;
            };
            match &played.action {
                StepAction::Lesson(LessonStep::Panel(panel)) => {
                    self.panel = Some(*panel).filter(|panel| *panel != Panel::None);
                }
                StepAction::Lesson(LessonStep::Hide(names)) => self.visibility.hide(names),
                StepAction::Lesson(LessonStep::Show(names)) => self.visibility.show(names),
                StepAction::Lesson(LessonStep::Spotlight(names)) => {
                    self.visibility.spotlight(names)
                }
                StepAction::Lesson(_) | StepAction::Challenge(_) => {
                    if let StepAction::Lesson(LessonStep::Conclusion(_)) = played.action {
                        let (origin, line) = (printable(self.file.origin()), played.line);
                        let has_failed = self.playback.step(cluster).is_err();
                        ensure!(
                            has_failed,
                            "{origin}:{line}: the step after this conclusion does not fail"
                        );
                    }
                    let page = self.page(played.action, played.answer);
                    return Ok(Some(Page { steps, restarted, ..page }));
                }
                // Someone who repeats a solution also needs to know when to wait.
                _ => match &mut self.solution {
                    Some(solution) => solution.push(played.text),
                    None => steps.extend(describe(played, self.visibility.shows(HOLDS))),
                },
            }
        }
    }

    fn page(&mut self, step: StepAction, answer: Option<Answer>) -> Page {
        let is_question = matches!(step, StepAction::Lesson(LessonStep::Predict(_)));
        let (hidden, spotlight) = self.visibility.take_page(is_question);
        self.pages_shown += 1;
        let mut page = Page {
            kind: PageKind::Narration,
            number: self.pages_shown,
            count: self.page_count,
            variant: self.runs[self.run].variant.clone(),
            restarted: false,
            steps: Vec::new(),
            text: String::new(),
            terms: self.new_terms(&searched_text(&step).unwrap_or_default()),
            choices: Vec::new(),
            panel: self.panel,
            reveal: None,
            hidden,
            spotlight,
        };
        let choices = |it: &Question| it.choices.iter().map(|choice| choice.text.clone()).collect();
        match step {
            StepAction::Lesson(
                LessonStep::Explain(text) | LessonStep::Reveal(text) | LessonStep::Conclusion(text),
            ) => page.text = text,
            StepAction::Lesson(LessonStep::Predict(question)) => {
                (page.kind, page.choices) = (PageKind::Question, choices(&question));
                page.text.clone_from(&question.question);
                (self.question, self.accepts_answer) = (Some((question, None)), true);
            }
            StepAction::Challenge(challenge) => {
                (page.kind, page.text) = (PageKind::Challenge, challenge.goal);
                self.solution = Some(Vec::new());
            }
            _ => {}
        }
        if let Some(Answer { choice: answer, observed, caption }) = answer
            && let Some((question, chosen)) = self.question.take()
        {
            let correct = chosen == Some(answer);
            let feedback = chosen.and_then(|at| question.choices[at].feedback.clone());
            self.score = (self.score.0 + usize::from(correct), self.score.1 + 1);
            (page.kind, page.choices) = (PageKind::Reveal, choices(&question));
            let question = question.question;
            page.reveal =
                Some(Reveal { question, chosen, answer, correct, observed, caption, feedback });
        }
        page
    }

    /// A term that no page mentions is defined on the first page.
    fn new_terms(&mut self, text: &str) -> Vec<Term> {
        let is_first = self.pages_shown == 1;
        let all: Vec<String> = self.runs.iter().filter(|_| is_first).flat_map(pages).collect();
        let is_unused = |term: &Term| is_first && !all.iter().any(|page| mentions(page, term));
        self.terms.extract_if(.., |term| mentions(text, term) || is_unused(term)).collect()
    }
}

/// A step's line on the next page. Waits and checks are the author's business, unless they have a
/// note. So is every step of a lesson that hides its holds, since most of them only order messages.
fn describe(played: Played, shows_holds: bool) -> Option<String> {
    let StepAction::Cluster(action) = &played.action else { return None };
    let is_check = matches!(action, Action::Wait(_) | Action::Expect(_) | Action::Sleep(_));
    let needs_note = is_check || !shows_holds;
    let is_hidden = played.line == 0 || (needs_note && played.text == action.to_string());
    (!is_hidden).then_some(played.text)
}
