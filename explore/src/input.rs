//! The user's cluster, topics and steps, to which each plan adds its faults.

use scenarios::file::{Draft, ScenarioFile, printable};
use serde_json::{Value, json};
use testkit::model::action::CreateTopic;
use testkit::model::{Action, BackendKind, ClusterSetup, Preset};

use crate::Error;
use crate::plan::Plan;

const START: &str = "start-command";
/// Under a fault the program needs longer, so these steps would end it early and lose records.
const ENDING_STEPS: [&str; 3] = ["stop-command", "wait-for-command", "expect-output"];

/// What every run has in common.
#[derive(Clone, Debug)]
pub(crate) struct Input {
    /// Its script has the steps before the program starts.
    draft: Draft,
    /// The step that starts the program, and those after it.
    beside: Vec<Value>,
    /// The topics of the file, including those that its steps create.
    topics: Vec<CreateTopic>,
}

/// A plan as a scenario.
pub(crate) struct Scenario {
    pub(crate) draft: Draft,
    /// The index of each fault's step.
    pub(crate) fault_steps: Vec<usize>,
}

fn is_named(step: &Value, name: &str) -> bool {
    step == name || step.get(name).is_some()
}

impl Input {
    /// A cluster that creates topics on demand, and can lose a leader without losing records.
    pub(crate) fn on_demand() -> Self {
        let mut cluster = ClusterSetup::default()
            .set("default.replication.factor", 3)
            .set("min.insync.replicas", 2);
        cluster.preset = Some(Preset::Fast);
        Self { draft: Draft::new("", cluster), beside: vec![json!(START)], topics: Vec::new() }
    }

    pub(crate) fn of(file: &ScenarioFile) -> Result<Self, Error> {
        let origin = printable(file.origin());
        if !file.runs_on(BackendKind::Real) || !file.variants.is_empty() {
            return Err(Error::Input(format!(
                "{origin} does not describe one run on real nodes; remove its `only`, `bugs` or \
                 `variants`"
            )));
        }
        let mut draft = Draft::of(file);
        for (step, parsed) in draft.script.iter().zip(&file.steps) {
            if let Some(name) = ENDING_STEPS.into_iter().find(|name| is_named(step, name)) {
                return Err(Error::Input(format!(
                    "{origin}:{}: explore decides when the program is done, so remove `{name}`; to \
                     run the file as it is, use `highwater scenario run --real`",
                    parsed.line()
                )));
            }
        }
        let beside = match draft.script.iter().position(|step| is_named(step, START)) {
            Some(start) => draft.script.split_off(start),
            None => vec![json!(START)],
        };
        draft.description = None;
        let created = file.actions().filter_map(|action| match action {
            Action::CreateTopic(topic) => Some(topic),
            _ => None,
        });
        Ok(Self { draft, beside, topics: file.topics.iter().chain(created).cloned().collect() })
    }

    pub(crate) fn cluster(&self) -> &ClusterSetup {
        &self.draft.cluster
    }

    pub(crate) fn topic(&self, name: &str) -> Option<&CreateTopic> {
        self.topics.iter().find(|topic| topic.topic == name)
    }

    /// The faults come after the input, so that they cannot hit it. `expected` has the arguments of
    /// `expect-output`.
    pub(crate) fn scenario(&self, title: &str, plan: &Plan, expected: &Value) -> Scenario {
        let mut draft = self.draft.clone();
        draft.title = title.to_owned();
        let mut fault_steps = Vec::new();
        // A request that one fault hits is hidden from those injected after it, so the fault that
        // counts the most requests goes first.
        for fault in plan.faults.iter().rev() {
            draft.script.extend(fault.setup.iter().map(|step| json!(step)));
            fault_steps.insert(0, draft.script.len());
            draft.script.push(fault.effect.step());
        }
        draft.script.extend(self.beside.iter().cloned());
        draft.script.push(json!({"expect-output": expected}));
        Scenario { draft, fault_steps }
    }
}

#[cfg(test)]
impl Input {
    /// A fast cluster with two topics, and these steps.
    pub(crate) fn with_steps(steps: &str) -> Result<Self, Error> {
        let text = format!(
            "version: 1\ntitle: t\ncluster: {{preset: fast}}\n\
             topics: {{orders: {{partitions: 2}}, invoices: {{partitions: 2}}}}\nsteps: {steps}"
        );
        Self::of(&ScenarioFile::parse("input.yaml", text.as_bytes()).expect("a valid file"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(steps: &str) -> Value {
        let input = Input::with_steps(steps).unwrap();
        input.scenario("t", &Plan::default(), &json!({})).draft.script.into()
    }

    #[test]
    fn the_program_starts_after_the_input_unless_the_file_starts_it() {
        let names = |script: Value| {
            let steps = script.as_array().unwrap().iter();
            let known = ["heal", START, "expect-output"];
            steps.map(|step| known.into_iter().find(|it| is_named(step, it)).unwrap()).collect()
        };
        let implicit: Vec<&str> = names(script("[heal]"));
        assert_eq!(implicit, ["heal", START, "expect-output"]);
        assert_eq!(names(script("[start-command, heal]")), [START, "heal", "expect-output"]);
    }

    #[test]
    fn a_step_that_ends_the_program_is_rejected() {
        let error = Input::with_steps("[start-command, stop-command]").unwrap_err().to_string();
        assert!(error.starts_with("input.yaml:5: ") && error.contains("`stop-command`"), "{error}");
    }
}
