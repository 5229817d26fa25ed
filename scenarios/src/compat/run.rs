//! Runs scenarios on the released [`Backend`] trait, which a user may implement.

use anyhow::{Result, bail};
use testkit::backend::{Backend, Capability, harness_over};

use super::Scenario;
use crate::file::{RunOptions, ScenarioFile};
use crate::runner::TOPIC;
use crate::{Runner, Transcript};

/// [`run_on`](crate::ScenarioSpec::run_on) for a [`Backend`].
pub fn run(
    scenario: &Scenario,
    backend: &mut dyn Backend,
    listener: &mut dyn FnMut(&str),
) -> Result<Transcript> {
    let mut demands = scenario.demands.iter();
    if let Some(missing) = demands.find(|it| !backend.can(**it) && !is_new_demand(scenario, **it)) {
        let (name, backend) = (scenario.name, backend.name());
        bail!("{name} requires {missing}, which the {backend} backend does not support");
    }
    let is_portable = lacks_optional_steps(scenario, backend);
    run_script(scenario, backend, is_portable, listener)
}

fn has_actions(backend: &mut dyn Backend) -> bool {
    backend.snapshot(false).is_ok()
}

/// A user's own scenario or backend gets its topic from [`Backend::create_topic`].
fn run_script(
    scenario: &Scenario,
    backend: &mut dyn Backend,
    is_portable: bool,
    listener: &mut dyn FnMut(&str),
) -> Result<Transcript> {
    let built_in = scenario.built_in().filter(|_| has_actions(backend));
    let cluster = &mut harness_over(backend, TOPIC);
    Runner::run(&scenario.spec(), cluster, is_portable, listener, &mut |runner| match built_in {
        Some(spec) => spec.create_topics(runner),
        None if scenario.replicas.is_empty() => Ok(()),
        None => runner.create_topic_of(scenario),
    })
}

/// Whether a built-in scenario was released without this demand, which a [`Backend`] does not need.
fn is_new_demand(scenario: &Scenario, capability: Capability) -> bool {
    matches!(
        (scenario.name, capability),
        ("Q03" | "Q04", Capability::Hold) | ("Q07" | "X02", Capability::ExactMoments)
    )
}

/// Whether the backend cannot run the steps that a built-in scenario omits on Apache Kafka.
fn lacks_optional_steps(scenario: &Scenario, backend: &mut dyn Backend) -> bool {
    match scenario.name {
        "P05" | "fetch/leader-dies-under-parked-fetch" => backend.waiting_fetches(1).is_none(),
        "H07" | "K02" => !backend.can(Capability::Hold),
        // Only an action can hold heartbeats.
        "Q07" => !has_actions(backend),
        _ => false,
    }
}

/// [`run_portable_on`](crate::ScenarioSpec::run_portable_on) for a [`Backend`].
pub fn run_portable(
    scenario: &Scenario,
    backend: &mut dyn Backend,
    listener: &mut dyn FnMut(&str),
) -> Result<Transcript> {
    if let Some(capability) = scenario.demands.first() {
        bail!("{} requires {capability}", scenario.name);
    }
    run_script(scenario, backend, true, listener)
}

impl ScenarioFile {
    /// [`ScenarioFile::run_on`] for a [`Backend`], without options.
    pub fn run(
        &self,
        backend: &mut dyn Backend,
        listener: &mut dyn FnMut(&str),
    ) -> Result<Transcript> {
        self.run_with(backend, &RunOptions::default(), listener)
    }

    /// [`ScenarioFile::run_on`] for a [`Backend`].
    pub fn run_with(
        &self,
        backend: &mut dyn Backend,
        options: &RunOptions<'_>,
        listener: &mut dyn FnMut(&str),
    ) -> Result<Transcript> {
        self.run_on(&mut harness_over(backend, TOPIC), options, listener)
    }
}
