//! The result of a search: its findings, and what it did and did not cover.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use scenarios::file::ProgramRun;
use scenarios::output::{Guarantee, count};
use testkit::model::Rules;

use crate::Category;
use crate::explain::Explanation;

/// The result of a search.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Summary {
    /// The program without the arguments that may hold passwords, or the names of its services.
    pub command: String,
    /// The path of the user's scenario file.
    pub file: Option<String>,
    /// What the output was checked for.
    pub guarantee: Guarantee,
    /// The rules that the nodes followed.
    pub rules: Rules,
    /// The seed of the combinations.
    pub seed: u64,
    /// The duration of the whole search.
    pub elapsed: Duration,
    /// What the program does without faults, as a predicate: `reads orders, ...`.
    pub observed: String,
    /// One finding per cause, in the order of their numbers.
    pub findings: Vec<Finding>,
    /// What was tried.
    pub coverage: Coverage,
}

/// A way to break the program.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Finding {
    /// Counted from 1.
    pub number: usize,
    /// The name of its scenario file in the output directory.
    pub file_name: String,
    /// The cause and the remedy.
    pub explanation: Explanation,
    /// The faults that it needs, one phrase each.
    pub faults: Vec<String>,
    /// Number of further runs of these faults. It is 0 only after an interruption.
    pub reruns: usize,
    /// Number of those runs that failed in the same way.
    pub reproduced: usize,
    /// The other plans that failed with this cause.
    pub same_cause: Vec<String>,
    /// The rules that the nodes followed.
    pub rules: Rules,
    /// Whether it also fails under Highwater's rules, or which differences decide it. This is set at
    /// the end of a search under other rules.
    pub rules_cause: Option<String>,
    /// The shell command that replays it, with placeholders for the user's commands. Those may hold
    /// passwords, so they are written to no file.
    pub replay: String,
    /// The same with the user's commands.
    pub full_replay: String,
    /// The text of its scenario file.
    pub scenario: String,
    /// The run that the explanation describes.
    pub run: ProgramRun,
}

/// What a search tried.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Coverage {
    /// Number of completed runs with faults, including shrinking and reruns.
    pub runs: usize,
    /// Whether a plan failed, but the later runs without faults gave no verdict to compare with.
    pub has_unverified_failure: bool,
    /// Every single fault, whether or not it was run, and then the combinations that were started.
    pub plans: Vec<PlanResult>,
    /// Why the search ended.
    pub end: End,
    /// What the search cannot see, one phrase each.
    pub not_checked: Vec<String>,
    /// The kinds of fault that neither passed nor failed on a request with the application's data.
    pub untried: Vec<Untried>,
    /// Number of plans that passed in the run of another.
    pub(crate) shared: usize,
}

/// One category of fault on one kind of request.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Untried {
    /// Both, as in `leader failures on Produce to invoices`.
    pub description: String,
    /// The category.
    pub category: Category,
    /// Whether its plans were not run, not hit or inconclusive.
    pub outcome: Outcome,
}

/// One plan and its result.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PlanResult {
    /// The plan's faults.
    pub description: String,
    /// Their kind.
    pub category: Category,
    /// The result.
    pub outcome: Outcome,
    /// The number of the finding that explains a failure.
    pub finding: Option<usize>,
    /// Why the run was inconclusive. Empty for any other outcome.
    pub reason: String,
    /// The duration of the run.
    pub time: Duration,
}

/// The result of one plan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Outcome {
    /// Every fault was hit, and no violation was found. [`Coverage::not_checked`] has the exceptions.
    Passed,
    /// The output was wrong.
    Failed,
    /// The output was correct, but the program never sent a request that a fault was aimed at, or the
    /// fault had no effect. [`Coverage::not_checked`] then says why.
    NotHit,
    /// The run gave no verdict.
    Inconclusive,
    /// The search ended first.
    NotRun,
}

/// Why a search ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum End {
    /// No plan was left.
    Complete,
    /// This time limit was reached.
    Time(Duration),
    /// This number of plans was run.
    Runs(usize),
    /// This number of findings was confirmed.
    Findings(usize),
    /// The user interrupted it.
    Interrupted,
    /// The program runs outside its process group, where no crash or freeze reaches it.
    Detached,
    /// Every kind of fault was tried, and this default time for further ones ran out.
    Covered(Duration),
    /// A kind of fault got no verdict in a search without limits.
    Uncovered,
}

/// The number of plans in one category with each outcome.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Row {
    /// The kind of fault.
    pub category: Category,
    /// See [`Outcome::Passed`].
    pub passed: usize,
    /// See [`Outcome::Failed`].
    pub failed: usize,
    /// See [`Outcome::NotHit`].
    pub not_hit: usize,
    /// See [`Outcome::Inconclusive`].
    pub inconclusive: usize,
    /// See [`Outcome::NotRun`].
    pub not_run: usize,
}

impl Summary {
    /// The verdict, such as `2 findings in 41 runs` or `no finding in 40 runs, 1 more inconclusive`.
    pub fn headline(&self) -> String {
        let coverage = &self.coverage;
        if !self.findings.is_empty() {
            let findings = count(self.findings.len(), "finding");
            return format!("{findings} in {}", count(coverage.runs, "run"));
        }
        let passed = count(coverage.count(Outcome::Passed).saturating_sub(coverage.shared), "run");
        let mut text = match coverage.is_conclusive() {
            true => format!("no finding in {passed}"),
            false => format!("no verdict: {passed} passed"),
        };
        for outcome in [Outcome::NotHit, Outcome::Inconclusive] {
            if let runs @ 1.. = coverage.count(outcome) {
                text += &format!(", {runs} more {outcome}");
            }
        }
        text
    }
}

impl Coverage {
    /// Number of plans with this outcome.
    pub fn count(&self, outcome: Outcome) -> usize {
        self.plans.iter().filter(|plan| plan.outcome == outcome).count()
    }

    /// Whether the absence of findings means anything: more plans passed than were not hit, at
    /// most one was inconclusive for every five that passed, no failure is unverified, signals
    /// reach the program, and a search without limits has tried every kind of fault.
    pub fn is_conclusive(&self) -> bool {
        let passed = self.count(Outcome::Passed);
        passed > self.count(Outcome::NotHit)
            && passed >= 5 * self.count(Outcome::Inconclusive)
            && !self.has_unverified_failure
            && !matches!(self.end, End::Detached | End::Uncovered)
    }

    /// Sentences on the share of the single faults that ran, and on the kinds that have no verdict.
    pub fn extent(&self) -> String {
        let singles = self.plans.iter().filter(|it| it.category != Category::Combination);
        let (all, ran) =
            (singles.clone().count(), singles.filter(|it| it.outcome != Outcome::NotRun).count());
        let mut text =
            format!("{ran} of {} ran ({}%).", count(all, "single fault"), 100 * ran / all.max(1));
        let rows =
            self.by_category().into_iter().filter(|row| row.category != Category::Combination);
        let (none, some): (Vec<Row>, Vec<Row>) = rows.partition(|row| row.passed + row.failed == 0);
        let is_whole = none.is_empty() && self.untried.is_empty();
        let some = some
            .into_iter()
            .filter(|row| self.untried.iter().any(|it| it.category == row.category));
        for (heading, rows) in
            [("Not tested", none), ("Tested on only some requests", some.collect())]
        {
            let names = rows
                .iter()
                .map(|row| row.category.to_string())
                .reduce(|all, next| format!("{all}; {next}"));
            text.extend(names.map(|names| format!(" {heading}: {names}.")));
        }
        if is_whole {
            text += " Every kind of fault that was planned has been tested.";
        }
        text
    }

    /// The outcomes of each category that has a plan.
    pub fn by_category(&self) -> Vec<Row> {
        let mut outcomes = BTreeMap::<Category, Vec<Outcome>>::new();
        for plan in &self.plans {
            outcomes.entry(plan.category).or_default().push(plan.outcome);
        }
        let row = |(category, outcomes): (Category, Vec<Outcome>)| {
            let count = |outcome| outcomes.iter().filter(|it| **it == outcome).count();
            Row {
                category,
                passed: count(Outcome::Passed),
                failed: count(Outcome::Failed),
                not_hit: count(Outcome::NotHit),
                inconclusive: count(Outcome::Inconclusive),
                not_run: count(Outcome::NotRun),
            }
        };
        let mut rows = Vec::from_iter(outcomes.into_iter().map(row));
        rows.sort_by_key(|row| row.category == Category::Combination);
        rows
    }
}

impl Outcome {
    /// Every outcome, in the order of a [`Row`].
    pub const ALL: [Self; 5] =
        [Self::Passed, Self::Failed, Self::NotHit, Self::Inconclusive, Self::NotRun];
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::NotHit => "not hit",
            Self::Inconclusive => "inconclusive",
            Self::NotRun => "not run",
        })
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Complete => f.write_str("every plan was run"),
            Self::Time(time) => write!(f, "--seconds {} ran out", time.as_secs()),
            Self::Runs(runs) => write!(f, "--runs {runs} was reached"),
            Self::Findings(findings) => write!(f, "--max-findings {findings} was reached"),
            Self::Detached => f.write_str("signals do not reach the program"),
            Self::Covered(time) => write!(f, "the default {} s ran out", time.as_secs()),
            Self::Uncovered => f.write_str("some kinds of fault gave no verdict"),
            Self::Interrupted => f.write_str("interrupted"),
        }
    }
}
