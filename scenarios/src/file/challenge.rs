//! The `challenge` step: a goal that the reader reaches with a few actions, and a solution for it.

use anyhow::{Result, bail, ensure};
use serde_json::{Value, json};
use testkit::model::{Action, Condition, Driver, Engine};

use super::convert::{check_keys, convert, wrong_type};
use super::mistake::{Report, quoted};
use super::narration::paragraphs;
use super::parse::{action, step_list};
use super::references::Scope;
use super::schema::SCHEMA;
use super::yaml::{Kind, Node};
use super::{MAX_STEPS, ScenarioFile, Step, StepAction};

/// The actions that only let time pass or look, which every challenge allows.
const PASSIVE: [&str; 6] =
    ["wait", "sleep", "expect", "await-produce", "await-consume", "await-poll"];
/// The fields of a condition that need a request or take time. The lab checks a challenge all the
/// time, so these would change the run.
const INTRUSIVE: [&str; 9] = [
    "group",
    "committed",
    "lag",
    "read_committed",
    "last_known",
    "metadata_brokers",
    "metadata_topics",
    "after_us",
    "timeout_ms",
];
const MAX_CONDITIONS: usize = 16;

/// The last page of a lesson, on which the reader acts. Its texts have one line per paragraph.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct Challenge {
    /// What the reader is to bring about.
    pub goal: String,
    /// Shown on request.
    pub hint: Option<String>,
    /// The names of the actions that the reader may use.
    pub controls: Vec<String>,
    /// The challenge is solved when all of these hold at once.
    pub conditions: Vec<Condition>,
    /// Shown once it is solved.
    pub success: String,
    /// Steps that solve it.
    pub solution: Vec<Step>,
}

impl Challenge {
    pub(super) const NAME: &str = "challenge";
    pub(super) const DESCRIPTION: &str =
        "Ends a lesson with a goal that the reader reaches by acting on the cluster.";

    /// Whether an action is one of the controls, or only waits.
    pub fn allows(&self, action: &Action) -> bool {
        PASSIVE.contains(&action.name()) || self.controls.iter().any(|it| it == action.name())
    }

    /// Describes the first condition that does not hold, or returns `None` if the goal is reached.
    ///
    /// # Errors
    /// The cluster's state cannot be read.
    pub fn mismatch(&self, engine: &Engine, driver: &mut dyn Driver) -> Result<Option<String>> {
        let mut mismatches = self.conditions.iter().map(|it| engine.mismatch(driver, it));
        Ok(mismatches.find_map(Result::transpose).transpose()?)
    }

    pub(super) fn check_unsolved(&self, engine: &Engine, driver: &mut dyn Driver) -> Result<()> {
        ensure!(
            self.mismatch(engine, driver)?.is_some(),
            "the challenge's condition already holds at its start; correct it or the earlier steps"
        );
        Ok(())
    }

    pub(super) fn check_solved(&self, engine: &Engine, driver: &mut dyn Driver) -> Result<()> {
        let Some(mismatch) = self.mismatch(engine, driver)? else { return Ok(()) };
        bail!(
            "the solution does not solve the challenge: {mismatch}; correct it, or end it with a `wait`"
        )
    }

    /// The definitions that the JSON Schema needs for the step.
    pub(super) fn definitions() -> [(&'static str, Value); 3] {
        let text = |description: &str| json!({ "type": "string", "description": description });
        let challenge = json!({
            "type": "object",
            "required": ["goal", "controls", "condition", "success", "solution"],
            "properties": {
                "goal": text("What the reader is to bring about."),
                "hint": text("Shown on request."),
                "controls": { "$ref": "#/$defs/Controls" },
                "condition": { "$ref": "#/$defs/Conditions" },
                "success": text("Shown once the challenge is solved."),
                "solution": {
                    "type": "array",
                    "description": "Steps that solve it, with only the controls and waits.",
                    "items": { "$ref": "#/$defs/Step" },
                    "minItems": 1,
                    "maxItems": MAX_STEPS,
                },
            },
            "additionalProperties": false,
        });
        let controls = json!({
            "type": "array",
            "description": "The actions that the reader may use.",
            "items": { "type": "string", "enum": Action::NAMES },
            "minItems": 1,
        });
        let conditions = json!({
            "type": "array",
            "description": "The challenge is solved when all of these hold at once.",
            "items": { "$ref": "#/$defs/Condition" },
            "minItems": 1,
            "maxItems": MAX_CONDITIONS,
        });
        [("Challenge", challenge), ("Controls", controls), ("Conditions", conditions)]
    }

    /// Reads the step's arguments. Returns `None` after reporting at least one mistake.
    pub(super) fn parse(node: &Node, scope: &mut Scope, report: &mut Report) -> Option<Self> {
        let (schema, before) = (&SCHEMA["$defs"]["Challenge"], report.count());
        if !matches!(node.kind, Kind::Map(_)) {
            wrong_type(node, schema, Self::NAME, report);
            return None;
        }
        check_keys(node, schema, Self::NAME, report);
        let [goal, hint, success, controls, values] =
            ["goal", "hint", "success", "controls", "condition"]
                .map(|key| convert(node.get(key)?, &schema["properties"][key], key, report));
        let nodes = node.get("condition").map_or(&[][..], Node::items);
        let conditions = nodes.iter().zip(values.iter().filter_map(Value::as_array).flatten());
        let conditions = conditions.filter_map(|(it, value)| condition(it, value, scope, report));
        let conditions = conditions.collect();
        let solution = node.get("solution").map(|steps| {
            step_list(steps, &schema["properties"]["solution"], "solution", scope, report)
        });
        let text = |value: Option<Value>| Some(paragraphs(value?.as_str()?));
        let challenge = Self {
            goal: text(goal)?,
            hint: text(hint),
            controls: serde_json::from_value(controls?).ok()?,
            conditions,
            success: text(success)?,
            solution: solution?,
        };
        challenge.check_solution(report);
        (report.count() == before).then_some(challenge)
    }

    fn check_solution(&self, report: &mut Report) {
        for step in &self.solution {
            let (message, help) = match &step.action {
                _ if step.variants.is_some() => (
                    "a solution's step cannot have `variants`".to_owned(),
                    "remove it; the challenge belongs to the last variant",
                ),
                StepAction::Cluster(action) if self.allows(action) => continue,
                StepAction::Cluster(action) => (
                    format!("the solution uses `{}`, which is not a control", action.name()),
                    "add it to `controls`, or solve the challenge without it",
                ),
                _ => (
                    "a solution can only contain actions".to_owned(),
                    "move this step before the challenge",
                ),
            };
            report.add(step.position, message, help);
        }
    }
}

fn condition(
    node: &Node,
    value: &Value,
    scope: &mut Scope,
    report: &mut Report,
) -> Option<Condition> {
    scope.check_step("expect", node, &SCHEMA["$defs"]["Condition"], false, report);
    if let Some((key, _)) = node.entries().iter().find(|(key, _)| INTRUSIVE.contains(&key.name())) {
        let message = format!("a challenge's condition cannot use {}", quoted(key.name()));
        report.add(key.position, message, "remove it; checking it would change the run");
        return None;
    }
    match action("expect", value.clone(), node, node, report)? {
        Action::Expect(condition) => Some(condition),
        _ => None,
    }
}

impl Step {
    pub(super) fn challenge(&self) -> Option<&Challenge> {
        if let StepAction::Challenge(challenge) = &self.action { Some(challenge) } else { None }
    }
}

impl ScenarioFile {
    /// The challenge that the file ends with.
    pub fn challenge(&self) -> Option<&Challenge> {
        self.steps.last()?.challenge()
    }

    /// Checks that nothing follows a challenge, since the reader leaves the cluster in any state.
    pub(super) fn check_challenge(&self, report: &mut Report) {
        let Some(at) = self.steps.iter().position(|it| it.challenge().is_some()) else { return };
        let step = &self.steps[at];
        if let Some(next) = self.steps.get(at + 1) {
            let help = "move this step before the challenge, or into its `solution`";
            report.add(next.position, "a challenge must be the last step", help);
        } else if let [_, .., last] = self.variants.as_slice()
            && step.variants.as_deref() != Some(std::slice::from_ref(&last.name))
        {
            let help = format!("add `variants: [{}]` next to `challenge`", last.name);
            report.add(step.position, "a challenge can only be in the last variant", help);
        }
    }
}
