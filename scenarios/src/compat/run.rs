//! Runs scenarios on the released [`Backend`] trait, which a user may implement.

use anyhow::Result;
use testkit::backend::{Backend, Capability, harness_over};

use crate::file::{RunOptions, ScenarioFile};
use crate::runner::TOPIC;
use crate::{Runner, Scenario, Transcript};

/// [`Scenario::run_on`] for a [`Backend`].
pub fn run(
    scenario: &Scenario,
    backend: &mut dyn Backend,
    listener: &mut dyn FnMut(&str),
) -> Result<Transcript> {
    scenario.check_demands(backend.name(), |it| backend.can(it) || is_new_demand(scenario, it))?;
    let is_portable = lacks_optional_steps(scenario, backend);
    Runner::run(scenario, &mut harness_over(backend, TOPIC), is_portable, listener)
}

/// Whether a built-in scenario was released without this demand, which a [`Backend`] does not need.
fn is_new_demand(scenario: &Scenario, capability: Capability) -> bool {
    matches!(
        (scenario.name, capability),
        ("Q03" | "Q04", Capability::Hold) | ("Q07" | "X02", Capability::ExactMoments)
    )
}

/// Whether the backend cannot run the steps that a built-in scenario omits on Apache Kafka.
fn lacks_optional_steps(scenario: &Scenario, backend: &dyn Backend) -> bool {
    match scenario.name {
        "P05" | "fetch/leader-dies-under-parked-fetch" => backend.waiting_fetches(1).is_none(),
        "H07" => !backend.can(Capability::Hold),
        _ => false,
    }
}

/// [`Scenario::run_portable_on`] for a [`Backend`].
pub fn run_portable(
    scenario: &Scenario,
    backend: &mut dyn Backend,
    listener: &mut dyn FnMut(&str),
) -> Result<Transcript> {
    scenario.run_portable_on(&mut harness_over(backend, TOPIC), listener)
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
