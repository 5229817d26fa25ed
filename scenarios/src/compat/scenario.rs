//! The released [`Scenario`], converted from and to a [`ScenarioSpec`].

use std::sync::LazyLock;

use anyhow::Result;
use testkit::backend::{Capability, ClusterRequirements};
use testkit::model::{Action, BackendKind};

use super::{leak, requirements};
use crate::file::{ScenarioFile, StepAction};
use crate::{Runner, ScenarioSpec, catalog};

/// A script and the cluster it runs on.
#[derive(Clone, Copy)]
pub struct Scenario {
    /// The short id, such as `T01`. See also [`Scenario::full_name`].
    pub name: &'static str,
    /// Ids of the rules it demonstrates (see `docs/reference/replication-rules.md`).
    pub rules: &'static [&'static str],
    /// One-line summary.
    pub title: &'static str,
    /// Replica assignment of topic `t`'s single partition, preferred leader first. Empty if the
    /// script creates its own topics.
    pub replicas: &'static [i32],
    /// Additional brokers that get a transcript column, such as reassignment targets.
    pub also_shown: &'static [i32],
    /// Topic configuration.
    pub configs: &'static [(&'static str, &'static str)],
    /// Cluster size and configuration.
    pub needs: ClusterRequirements,
    /// Capabilities that the backend must have.
    pub demands: &'static [Capability],
    /// Steps and assertions, run after the topic is created.
    pub script: fn(&mut Runner<'_>) -> Result<()>,
}

impl std::fmt::Debug for Scenario {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.name, self.title)
    }
}

impl Scenario {
    /// The name of a built-in scenario, including its subject. For any other scenario, this is
    /// [`Scenario::name`].
    pub fn full_name(&self) -> &'static str {
        catalog::full_name(self.name)
    }

    fn of(spec: &ScenarioSpec) -> Self {
        let topic = spec.topics.first();
        let replicas = topic.and_then(|it| it.replicas.as_ref()?.first().cloned());
        let replicas = replicas.unwrap_or_default();
        let configs = topic.iter().flat_map(|it| &it.config);
        let also_shown = spec.columns.iter().copied().filter(|node| !replicas.contains(node));
        Self {
            name: spec.name,
            rules: spec.rules,
            title: spec.title,
            also_shown: Vec::from_iter(also_shown).leak(),
            replicas: replicas.leak(),
            configs: Vec::from_iter(configs.map(|(key, value)| (leak(key), leak(&value.0)))).leak(),
            needs: requirements(&spec.cluster, spec.fault_model),
            demands: demands(spec),
            script: spec.script,
        }
    }

    /// The built-in scenario that this is a copy of, unless its script or topic was changed.
    pub(super) fn built_in(&self) -> Option<&'static ScenarioSpec> {
        let known = find(self.name).ok()?;
        let is_same = std::ptr::fn_addr_eq(self.script, known.script)
            && (self.replicas, self.configs) == (known.replicas, known.configs);
        catalog::find(self.name).ok().filter(|_| is_same)
    }

    /// The heading and the script, without the cluster and the topic.
    pub(super) fn spec(&self) -> ScenarioSpec {
        let mut spec = ScenarioSpec::new(self.name, self.title, self.script);
        (spec.rules, spec.columns) = (self.rules, [self.replicas, self.also_shown].concat());
        spec
    }
}

/// Returns every built-in scenario, grouped by subject.
pub fn list() -> &'static [Scenario] {
    static SCENARIOS: LazyLock<Vec<Scenario>> =
        LazyLock::new(|| catalog::list().map(Scenario::of).collect());
    &SCENARIOS
}

fn released(spec: &ScenarioSpec) -> &'static Scenario {
    list().iter().find(|it| it.name == spec.name).expect("the scenario is built in")
}

/// [`catalog::find`] for a [`Scenario`].
pub fn find(name: &str) -> Result<&'static Scenario> {
    catalog::find(name).map(released)
}

/// [`catalog::select`] for a [`Scenario`].
pub fn select(name: &str) -> Result<Vec<&'static Scenario>> {
    Ok(catalog::select(name)?.into_iter().map(released).collect())
}

/// Returns the first required capability that prevents `scenario` from running on a real cluster.
pub fn unsupported_on_real(scenario: &Scenario) -> Option<Capability> {
    // A file states its backends. The scripts that hold messages depend on trace events or on
    // states that last for a single message.
    let holds_work = catalog::file(scenario.name).is_some();
    let mut demands = scenario.demands.iter().copied();
    demands.find(|capability| match capability {
        Capability::Cut
        | Capability::FailDisk
        | Capability::LosePower
        | Capability::Connections => false,
        Capability::Hold => !holds_work,
        Capability::AskController
        | Capability::Events
        | Capability::ExactMoments
        | Capability::ChangeVoters => true,
    })
}

fn demands(spec: &ScenarioSpec) -> &'static [Capability] {
    use Capability::{AskController, ChangeVoters, Cut, Events, Hold, LosePower};
    match (spec.name, catalog::file(spec.name)) {
        (_, Some(file)) => demands_of(file).leak(),
        ("H11", _) => &[Events],
        ("H13", _) => &[AskController, Events],
        ("Q01", _) => &[Cut, Hold, LosePower],
        ("Q06", _) => &[ChangeVoters, Cut],
        ("fetch/truncation-during-sendfile", _) => &[Cut],
        _ => &[],
    }
}

/// The capabilities of the steps that no backend skips.
fn demands_of(file: &ScenarioFile) -> Vec<Capability> {
    let mut demands = Vec::new();
    for step in file.steps.iter().filter(|step| step.only.is_none()) {
        let capability = match &step.action {
            StepAction::Cluster(Action::Cut(_) | Action::Isolate(_)) => Capability::Cut,
            StepAction::Cluster(Action::Hold(_) | Action::Campaign(_)) => Capability::Hold,
            StepAction::Cluster(Action::FailDisk(_)) => Capability::FailDisk,
            StepAction::Cluster(Action::PowerLoss(_)) => Capability::LosePower,
            _ => continue,
        };
        if !demands.contains(&capability) {
            demands.push(capability);
        }
    }
    if !file.runs_on(BackendKind::Real) {
        demands.push(Capability::ExactMoments);
    } else if demands.is_empty() && !file.runs_on(BackendKind::Kafka) {
        // No capability stands for the remote tier. This is the closest one that Kafka lacks.
        demands.push(Capability::FailDisk);
    }
    demands
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_released_fields_describe_each_built_in_scenario() {
        for (spec, scenario) in catalog::list().zip(list()) {
            let name = spec.name;
            let runs =
                [BackendKind::Real, BackendKind::Kafka].map(|it| spec.missing_on(it).is_none());
            // The released Kafka backend cannot lose power, but the current one can.
            let on_kafka = match scenario.demands {
                [Capability::LosePower] => name.starts_with("differences/"),
                demands => demands.is_empty(),
            };
            let derived = [unsupported_on_real(scenario).is_none(), on_kafka];
            assert_eq!(derived, runs, "{name}");
            assert!(!scenario.replicas.is_empty() && scenario.built_in().is_some(), "{name}");
        }
    }
}
