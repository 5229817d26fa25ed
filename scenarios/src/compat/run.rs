//! Runs scenarios on the released [`Backend`] trait, which a user may implement.

use anyhow::{Result, bail};
use testkit::backend::{Backend, backend_ref, harness_over};
use testkit::harness::{Harness, Host};

use crate::file::{RunOptions, ScenarioFile};
use crate::runner::TOPIC;
use crate::{Scenario, Transcript};

/// [`Scenario::run_on`] for a [`Backend`].
pub fn run(
    scenario: &Scenario,
    backend: &mut dyn Backend,
    listener: &mut dyn FnMut(&str),
) -> Result<Transcript> {
    scenario.run_on(&mut harness_over(backend, TOPIC), listener)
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

impl Scenario {
    /// Checks the released field [`Scenario::demands`]. A portable run offers no capability.
    pub(crate) fn check_demands(
        &self,
        cluster: &mut Harness<impl Host>,
        is_portable: bool,
    ) -> Result<()> {
        let (name, backend) = (self.name, backend_ref(&cluster));
        match self.demands.iter().find(|capability| is_portable || !backend.can(**capability)) {
            Some(capability) if is_portable => bail!("{name} requires {capability}"),
            Some(capability) => {
                let backend = backend.name();
                bail!("{name} requires {capability}, which the {backend} backend does not support")
            }
            None => Ok(()),
        }
    }
}
