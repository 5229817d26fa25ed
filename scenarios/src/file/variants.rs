//! Historical bugs, and variants: runs of one file that differ in their rules, their bugs or some steps.

use serde::Deserialize;
#[allow(deprecated)]
use testkit::Bug;
use testkit::HistoricalBug;
use testkit::model::{Action, BackendKind, Rules};
use utoipa::ToSchema;

use super::mistake::{Report, quoted, suggest};
use super::narration::{LessonStep, prose};
use super::parse::top_level;
use super::source::Position;
use super::yaml::Node;
use super::{ScenarioFile, Step, StepAction};

pub(super) const MAX_VARIANTS: usize = 4;

/// One run of a file.
#[derive(Clone, PartialEq, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Variant {
    /// The name by which steps refer to it.
    pub name: String,
    /// What the reader sees. The default is the name.
    #[serde(default)]
    pub title: Option<String>,
    /// Historical bugs that the nodes have, in addition to those of the file.
    #[serde(default)]
    pub bugs: Vec<String>,
    /// The rules that the nodes follow, instead of those of the file's `cluster`.
    #[serde(default)]
    #[schema(value_type = Option<String>)]
    pub rules: Option<Rules>,
    /// Whether this run must violate an invariant. It then continues after the violation.
    #[serde(default)]
    pub expect_violation: bool,
}

/// Like [`HistoricalBug::named`], for the released type.
#[doc(hidden)]
#[allow(deprecated)]
pub fn bug_named(name: &str) -> Option<Bug> {
    HistoricalBug::named(name).and_then(Bug::of)
}

impl ScenarioFile {
    /// The historical bugs that the nodes have.
    pub fn historical_bugs(&self) -> Vec<HistoricalBug> {
        self.bugs.iter().map(|bug| (*bug).into()).chain(self.later_bugs.iter().copied()).collect()
    }

    /// Gives the nodes a bug, or takes it from them.
    #[allow(deprecated)]
    pub fn set_bug(&mut self, bug: HistoricalBug, is_on: bool) {
        self.bugs.retain(|known| bug != (*known).into());
        self.later_bugs.retain(|known| bug != *known);
        match Bug::of(bug) {
            Some(released) => self.bugs.extend(is_on.then_some(released)),
            None => self.later_bugs.extend(is_on.then_some(bug)),
        }
    }

    pub(super) fn add_bugs(&mut self, names: &[String]) {
        for bug in names.iter().filter_map(|name| HistoricalBug::named(name)) {
            self.set_bug(bug, true);
        }
    }

    /// Returns one file without variants for each variant, or else a copy of this file.
    pub fn runs(&self) -> Vec<ScenarioFile> {
        if self.variants.is_empty() {
            return vec![self.clone()];
        }
        self.variants.iter().map(|variant| self.run_of(variant)).collect()
    }

    /// Like [`ScenarioFile::runs`], with nodes that follow `rules`. If there is a variant for these
    /// rules, those for others are left out.
    pub fn runs_under(&self, rules: Rules) -> Vec<ScenarioFile> {
        let mut file = self.clone();
        if file.variants.iter().any(|variant| variant.rules == Some(rules)) {
            file.variants.retain(|variant| variant.rules.is_none_or(|own| own == rules));
        }
        file.variants.iter_mut().for_each(|variant| variant.rules = None);
        file.cluster.rules = rules;
        file.runs()
    }

    /// This run under other rules, which need not violate the invariant that the file expects.
    #[doc(hidden)]
    pub fn rerun_under(&self, rules: Rules) -> ScenarioFile {
        let mut file = Self { is_violation_optional: true, ..self.clone() };
        file.cluster.rules = rules;
        file
    }

    fn run_of(&self, variant: &Variant) -> ScenarioFile {
        let mut file = Self { variants: Vec::new(), ..self.clone() };
        file.variant = Some(prose(variant.title.as_ref().unwrap_or(&variant.name)));
        file.add_bugs(&variant.bugs);
        file.cluster.rules = variant.rules.unwrap_or(self.cluster.rules);
        file.expect_violation |= variant.expect_violation;
        file.steps.retain(|step| step.is_in(variant));
        file
    }

    /// Whether any run has a bug, or expects a violation of Highwater's rules. Other rules lead to
    /// violations on every backend, although only the simulator records them.
    pub(super) fn needs_simulator(&self) -> bool {
        let has_faults = |it: &Variant| {
            let rules = it.rules.unwrap_or(self.cluster.rules);
            it.expect_violation && rules == Rules::HIGHWATER || !it.bugs.is_empty()
        };
        self.expect_violation && self.cluster.rules == Rules::HIGHWATER
            || !self.historical_bugs().is_empty()
            || self.variants.iter().any(has_faults)
    }
}

impl Step {
    fn is_in(&self, variant: &Variant) -> bool {
        self.variants.as_ref().is_none_or(|names| names.contains(&variant.name))
    }
}

pub(super) fn parse(root: &Node, report: &mut Report) -> Vec<Variant> {
    let entries = root.get("variants").map_or(&[][..], Node::items);
    let mut names = Vec::new();
    for name in entries.iter().take(MAX_VARIANTS).filter_map(|entry| entry.get("name")) {
        if names.contains(&name.name()) {
            let message = format!("duplicate variant {}", quoted(name.name()));
            report.add(name.position, message, "choose another name");
        }
        names.push(name.name());
    }
    for step in root.get("steps").map_or(&[][..], Node::items) {
        let used = step.get("variants").map_or(&[][..], Node::items);
        for name in used.iter().filter(|it| it.text().is_some_and(|it| !names.contains(&it))) {
            if report.is_full() {
                break;
            }
            let help = match names.as_slice() {
                [] => "declare it in the file's `variants`".to_owned(),
                names => suggest(name.name(), names),
            };
            report.add(name.position, format!("unknown variant {}", quoted(name.name())), help);
        }
    }
    entries.iter().take(MAX_VARIANTS).for_each(|entry| check_rules(entry, report));
    let variants = top_level(root, "variants", report);
    variants.and_then(|value| serde_json::from_value(value).ok()).unwrap_or_default()
}

/// Checks the `rules` of a cluster or a variant.
pub(super) fn check_rules(owner: &Node, report: &mut Report) {
    if let Some(node) = owner.get("rules")
        && let Some(Err(help)) = node.text().map(str::parse::<Rules>)
    {
        report.add(node.position, format!("unknown rules {}", quoted(node.name())), help);
    }
}

/// Whether a lesson runs the step, and its failure says something about the cluster.
fn is_check(step: &Step) -> bool {
    let StepAction::Cluster(action) = &step.action else { return false };
    step.runs_on(BackendKind::Simulated)
        && matches!(action, Action::Expect(_) | Action::Wait(_) | Action::ListOffsets(_))
}

/// Checks that `predict` and `reveal` steps alternate in every run, and that a `conclusion` precedes its last step.
pub(super) fn check_questions(file: &ScenarioFile, report: &mut Report) {
    const NO_REVEAL: &str = "add `- reveal: TEXT` after the steps that decide it";
    for run in file.runs() {
        let within = run.variant.map_or(String::new(), |it| format!(" in {}", quoted(&it)));
        let mut open: Option<Position> = None;
        for (at, step) in run.steps.iter().enumerate() {
            let precedes_check = matches!(&run.steps[at + 1..], [last] if is_check(last));
            let unanswered = match &step.action {
                StepAction::Lesson(LessonStep::Conclusion(_)) if !precedes_check => {
                    let message =
                        format!("`conclusion` is not followed by exactly one check{within}");
                    report.add(
                        step.position,
                        message,
                        "end with an `expect`, `wait` or `list-offsets` that fails, or use `explain`",
                    );
                    None
                }
                StepAction::Lesson(LessonStep::Predict(_)) => open.replace(step.position),
                StepAction::Lesson(LessonStep::Reveal(_)) if open.take().is_none() => {
                    let message = format!("no question is open{within}");
                    report.add(step.position, message, "add a `predict` step before it");
                    None
                }
                _ => None,
            };
            if let Some(position) = unanswered {
                report.add(position, format!("the question has no `reveal`{within}"), NO_REVEAL);
            }
        }
        if let Some(position) = open {
            report.add(position, format!("the question has no `reveal`{within}"), NO_REVEAL);
        }
    }
}
