//! Checks that a backend can run a file, and starts its simulation.

use anyhow::Result;
use testkit::invariants::FaultModel;
use testkit::model::{Action, BackendKind};
use testkit::sim::{SimSetup, Simulation};

use super::mistake::{Mistakes, Report};
use super::{CommandStep, EventStep, ScenarioFile, StepAction};

impl ScenarioFile {
    /// Checks that the file can run on `backend`, with or without a user's command.
    ///
    /// # Errors
    /// Returns the steps that cannot run, or the `only` that excludes the backend.
    pub fn check_backend(&self, backend: BackendKind, has_command: bool) -> Result<(), Mistakes> {
        let mut report = Report::default();
        if self.runs_on(backend) {
            self.check_steps(backend, has_command, &mut report);
        } else if self.needs_simulator() && backend != BackendKind::Simulated {
            let message = "historical bugs and `expect_violation` exist only in the simulator";
            report.add(self.only_position, message, format!("omit --{backend}"));
        } else {
            let message = format!("the scenario does not run on the {backend} backend");
            let help = "choose another backend: --real, --kafka, or neither for the simulator";
            report.add(self.only_position, message, help);
        }
        report.finish(&self.source)
    }

    pub(super) fn check_steps(&self, backend: BackendKind, has_command: bool, report: &mut Report) {
        let mut is_running = !self.starts_command(backend);
        for step in self.steps.iter().filter(|step| step.runs_on(backend)) {
            match &step.action {
                StepAction::Cluster(action) => {
                    let Err(error) = backend.check(action) else { continue };
                    let able = BackendKind::ALL.into_iter().filter(|other| other.supports(action));
                    let able = able.map(BackendKind::name).collect::<Vec<_>>().join(", ");
                    let help = format!("add `only: [{able}]` to the step or to the file");
                    report.add(step.position, error.message, help);
                }
                StepAction::Events(EventStep::Expect(_)) if backend == BackendKind::Kafka => {
                    let help = "add `only: [simulated, real]` to the step or to the file";
                    report.add(step.position, "the kafka backend reports no events", help);
                }
                StepAction::Events(_) | StepAction::Lesson(_) => {}
                StepAction::Command(_) if !has_command => report.add(
                    step.position,
                    "this step needs a command",
                    "run the file with `--real -- COMMAND`, or skip the step with `only: [real]`",
                ),
                StepAction::Command(command) => {
                    let starts = *command == CommandStep::Start;
                    if starts && is_running {
                        let help = "add `wait-for-command` or `stop-command` before this step";
                        report.add(step.position, "the command is already running", help);
                    } else if !starts && !is_running {
                        let help = "add `start-command` before this step";
                        report.add(step.position, "the command is not running", help);
                    }
                    is_running = starts;
                }
            }
        }
    }

    /// Whether a step starts the user's command. Otherwise it starts before the first step.
    pub(super) fn starts_command(&self, backend: BackendKind) -> bool {
        let start = StepAction::Command(CommandStep::Start);
        self.steps.iter().any(|step| step.runs_on(backend) && step.action == start)
    }

    /// The actions of the steps, on whichever backend they run.
    pub fn actions(&self) -> impl Iterator<Item = &Action> {
        self.steps.iter().filter_map(|step| match &step.action {
            StepAction::Cluster(action) => Some(action),
            _ => None,
        })
    }

    /// The faults that the simulator's invariant checker allows for from the start. It allows for
    /// the data loss that a step causes once that step runs.
    pub fn fault_model(&self) -> FaultModel {
        let configs = self.topics.iter().map(|topic| &topic.config).chain([&self.cluster.config]);
        let mut unclean = configs.filter_map(|config| config.get("unclean.leader.election.enable"));
        let is_lossy = |action| matches!(action, &Action::PowerLoss(_) | &Action::Wipe(_));
        FaultModel {
            unclean_elections: unclean.any(|value| value.0.trim().eq_ignore_ascii_case("true")),
            lossy_crashes: self.actions().any(is_lossy),
        }
    }

    /// The file's cluster, fault model and bugs.
    pub fn sim_setup(&self, seed: u64) -> SimSetup {
        let setup = SimSetup::of(self.cluster.clone(), seed);
        setup.with_model(self.fault_model()).with_bugs(&self.historical_bugs())
    }

    /// Starts the file's cluster in the simulator, with the file's bugs and no topics yet.
    ///
    /// # Errors
    /// Fails if the cluster does not start.
    pub fn simulation(&self, seed: u64) -> Result<Simulation> {
        let mut simulation = self.sim_setup(seed).start()?;
        if self.expect_violation {
            simulation.continue_after_violations();
        }
        simulation.wait_until_all_live()?;
        Ok(simulation)
    }
}
