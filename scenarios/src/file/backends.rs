//! Checks that a backend can run a file, and starts its simulation.

use std::collections::BTreeSet;

use anyhow::Result;
use testkit::invariants::FaultModel;
use testkit::model::{Action, BackendKind};
use testkit::sim::{SimSetup, Simulation};

use super::mistake::{Mistakes, Report, quoted, suggest};
use super::{CommandStep, EventStep, ExpectOutput, MAIN_INSTANCE, ScenarioFile, Step, StepAction};

fn with_nested(step: &Step) -> impl Iterator<Item = &Step> {
    std::iter::once(step).chain(step.nested())
}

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
        } else if self.only.as_deref() == Some(&[BackendKind::Simulated]) {
            let message = "the scenario runs only in the simulator";
            report.add(self.only_position, message, format!("omit --{backend}"));
        } else {
            let message = format!("the scenario does not run on the {backend} backend");
            let help = "choose another backend: --real, --kafka, or neither for the simulator";
            report.add(self.only_position, message, help);
        }
        report.finish(&self.source)
    }

    pub(super) fn check_steps(&self, backend: BackendKind, has_command: bool, report: &mut Report) {
        let has_own_members = self.actions().any(|action| matches!(action, Action::JoinGroup(_)));
        for step in self.steps_on(backend) {
            let is_kafka = backend == BackendKind::Kafka;
            let (message, only) = match &step.action {
                StepAction::Cluster(Action::ExpireMember(_)) if is_kafka && has_own_members => {
                    ("would wait 30 minutes to expire a member of `join-group`", "simulated, real")
                }
                StepAction::Cluster(action) => {
                    let Err(error) = backend.check(action) else { continue };
                    let able = BackendKind::ALL.into_iter().filter(|other| other.supports(action));
                    let able = able.map(BackendKind::name).collect::<Vec<_>>().join(", ");
                    let help = format!("add `only: [{able}]` to the step or to the file");
                    report.add(step.position, error.message, help);
                    continue;
                }
                StepAction::Challenge(_) if backend != BackendKind::Simulated => {
                    let message = "a challenge runs only in the simulator";
                    report.add(step.position, message, format!("omit --{backend}"));
                    continue;
                }
                StepAction::Events(EventStep::Expect(_)) if is_kafka => {
                    ("reports no events", "simulated, real")
                }
                StepAction::Command(_) | StepAction::Output(_) if !has_command => {
                    let help = "run the file with `--real -- COMMAND`, or skip the step with `only: [real]`";
                    report.add(step.position, "this step needs a command", help);
                    continue;
                }
                StepAction::AwaitOutput(_)
                | StepAction::StreamInput(_)
                | StepAction::Supervise(_)
                    if self.output_after(step, backend).is_none() =>
                {
                    let help = "add one, whose arguments this step also uses";
                    report.add(step.position, "no `expect-output` follows this step", help);
                    continue;
                }
                _ => continue,
            };
            let help = format!("add `only: [{only}]` to the step or to the file");
            report.add(step.position, format!("the kafka backend {message}"), help);
        }
        // The instances of services depend on the command line.
        if has_command && self.services.is_empty() {
            self.check_instances(backend, report);
        }
    }

    /// Checks that each command step finds its instance in the right state.
    fn check_instances(&self, backend: BackendKind, report: &mut Report) {
        let commands = || self.steps_on(backend).filter_map(|step| Some((step, step.command()?)));
        let mut known = vec![MAIN_INSTANCE];
        known.extend(commands().filter(|(_, it)| it.is_start()).map(|(_, it)| it.instance()));
        known.dedup();
        for (step, command) in commands().filter(|(_, it)| !known.contains(&it.instance())) {
            let message =
                format!("no step starts an instance named {}", quoted(command.instance()));
            let help = suggest(command.instance(), &known);
            let services =
                if known.len() == 1 { "; list a --service under `services`" } else { "" };
            report.add(step.position, message, help + services);
        }
        // A trigger's steps can run at any time, so the state of their instances is not known.
        let nested = self.steps.iter().flat_map(Step::nested).filter_map(Step::command);
        let unknown: Vec<&str> = nested.map(CommandStep::instance).collect();
        let mut running =
            BTreeSet::from_iter((!self.starts_command(backend)).then_some(MAIN_INSTANCE));
        for step in self.steps.iter().filter(|step| step.runs_on(backend)) {
            if step.expects_output() {
                running.clear();
            }
            let Some(command) = step.command().filter(|it| !unknown.contains(&it.instance()))
            else {
                continue;
            };
            let name = command.instance();
            let is_valid = match command {
                _ if command.is_start() => running.insert(name),
                CommandStep::Freeze(_)
                | CommandStep::Thaw(_)
                | CommandStep::Terminate(_)
                | CommandStep::Await(_) => running.contains(name),
                _ => running.remove(name),
            };
            if !is_valid && command.is_start() {
                let help = "add `wait-for-command` or `stop-command` before this step, or give this instance another `name`";
                report.add(step.position, "the command is already running", help);
            } else if !is_valid {
                let help = "add `start-command` before this step";
                report.add(step.position, "the command is not running", help);
            }
        }
    }

    /// The steps that run on `backend`, each followed by its nested ones.
    pub(super) fn steps_on(&self, backend: BackendKind) -> impl Iterator<Item = &Step> {
        let steps = self.steps.iter().filter(move |step| step.runs_on(backend));
        steps.flat_map(with_nested).filter(move |step| step.runs_on(backend))
    }

    /// The first `expect-output` after `step`.
    pub(super) fn output_after(&self, step: &Step, backend: BackendKind) -> Option<&ExpectOutput> {
        let mut later = self.steps_on(backend).skip_while(|it| !std::ptr::eq(*it, step));
        later.find_map(|it| if let StepAction::Output(it) = &it.action { Some(it) } else { None })
    }

    /// Whether a step is the first to start the main instance. Otherwise it starts by itself.
    pub(super) fn starts_command(&self, backend: BackendKind) -> bool {
        let steps = self.steps.iter().filter(|step| step.runs_on(backend));
        let mut commands = steps.filter_map(Step::command);
        commands.find(|it| it.instance() == MAIN_INSTANCE).is_some_and(CommandStep::is_start)
    }

    /// Whether a step that runs on `backend` needs a `--check` command.
    pub fn needs_check(&self, backend: BackendKind) -> bool {
        self.steps_on(backend)
            .any(|step| matches!(&step.action, StepAction::Output(it) if it.check || it.check_only))
    }

    /// The actions of the steps, of triggers and of a challenge's solution, on whichever backend they run.
    pub fn actions(&self) -> impl Iterator<Item = &Action> {
        self.steps.iter().flat_map(with_nested).filter_map(|step| match &step.action {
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
