//! Defines a scripted scenario, and runs one on each backend.

use anyhow::{Result, bail};
use testkit::backend::{Capability, ClusterRequirements};
use testkit::harness::{Harness, Host};
use testkit::model::{BackendKind, ClusterSetup};
use testkit::real::Cluster;
use testkit::sim::{SimSetup, Simulation};

use crate::{Runner, Transcript, find};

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

/// Defaults for library scenarios: three nodes and no required capabilities.
pub(crate) const DEFAULTS: Scenario = Scenario {
    name: "",
    rules: &[],
    title: "",
    replicas: &[],
    also_shown: &[],
    configs: &[],
    needs: ClusterRequirements::nodes(3),
    demands: &[],
    script: |_| Ok(()),
};

/// Returns the first required capability that prevents `scenario` from running on a real cluster.
pub fn unsupported_on_real(scenario: &Scenario) -> Option<Capability> {
    // A file states its backends. The scripts that hold messages depend on trace events or on
    // states that last for a single message.
    let holds_work = scenario.file().is_some();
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

impl Scenario {
    /// The cluster that the scenario runs on.
    pub fn cluster(&self) -> ClusterSetup {
        let mut cluster = ClusterSetup::from(self.needs);
        // `needs` cannot describe dedicated controllers.
        cluster.controllers = self.file().map(|file| file.cluster.dedicated_controllers());
        cluster
    }

    /// Starts the scenario's cluster in the simulator, and waits until every broker is live.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub fn simulation(&self, seed: u64) -> Result<Simulation> {
        let setup = SimSetup::of(self.cluster(), seed).with_model(self.needs.fault_model());
        let mut simulation = setup.start()?;
        simulation.wait_until_all_live()?;
        Ok(simulation)
    }

    /// Runs the scenario on its [`Scenario::cluster`], passing each transcript line to `listener`
    /// as it is produced.
    ///
    /// # Errors
    /// Fails if the backend lacks what the scenario demands. If a step or assertion fails, the error
    /// can be downcast to [`Failure`](crate::Failure).
    pub fn run_on(
        &self,
        cluster: &mut Harness<impl Host>,
        listener: &mut dyn FnMut(&str),
    ) -> Result<Transcript> {
        self.check_demands(cluster.name(), |capability| offers(cluster.kind(), capability))?;
        Runner::run(self, cluster, false, listener)
    }

    /// Runs the scenario with client requests and process control only, so that Highwater and
    /// Apache Kafka take the same path through it.
    ///
    /// # Errors
    /// As [`Scenario::run_on`], and if the scenario demands anything else.
    pub fn run_portable_on(
        &self,
        cluster: &mut Harness<impl Host>,
        listener: &mut dyn FnMut(&str),
    ) -> Result<Transcript> {
        if let Some(capability) = self.demands.first() {
            bail!("{} requires {capability}", self.name);
        }
        Runner::run(self, cluster, true, listener)
    }

    pub(crate) fn check_demands(
        &self,
        backend: &str,
        is_offered: impl Fn(Capability) -> bool,
    ) -> Result<()> {
        let Some(missing) = self.demands.iter().find(|it| !is_offered(**it)) else { return Ok(()) };
        bail!("{} requires {missing}, which the {backend} backend does not support", self.name)
    }
}

fn offers(backend: BackendKind, capability: Capability) -> bool {
    use Capability::{Connections, Cut, FailDisk, Hold, LosePower};
    match capability {
        Connections => backend != BackendKind::Simulated,
        Cut | Hold | FailDisk | LosePower => backend != BackendKind::Kafka,
        _ => backend == BackendKind::Simulated,
    }
}

/// Runs the named scenario in the simulator.
///
/// # Errors
/// As [`find`] and [`Scenario::run_on`].
pub fn run_simulated(name: &str, seed: u64, listener: &mut dyn FnMut(&str)) -> Result<Transcript> {
    let scenario = find(name)?;
    scenario.run_on(&mut Harness::new(scenario.simulation(seed)?), listener)
}

/// Runs the named scenario on Highwater child processes.
///
/// # Errors
/// As [`find`] and [`Scenario::run_on`].
pub fn run_real(name: &str, listener: &mut dyn FnMut(&str)) -> Result<Transcript> {
    let scenario = find(name)?;
    scenario.run_on(&mut Harness::real(&scenario.cluster(), Cluster::builder())?, listener)
}

/// Runs the named scenario on Apache Kafka.
///
/// # Errors
/// As [`find`] and [`Scenario::run_on`], and if Kafka or Java is not installed.
pub fn run_kafka(name: &str, listener: &mut dyn FnMut(&str)) -> Result<Transcript> {
    let scenario = find(name)?;
    scenario.run_on(&mut Harness::kafka(&scenario.cluster())?, listener)
}
