//! Runs one plan on a fresh cluster.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use scenarios::file::{Mistakes, Report, RunOptions, ScenarioFile, Verdict};
use scenarios::internal::{Data, Secrets, prepare_search, report_on_kafka};
use scenarios::output::{Expectation, Records};
use serde_json::{Value, json};
use testkit::model::action::Produce;
use testkit::model::internal::{Call, check_kafka_setup, program_calls};
use testkit::model::{BackendKind, Rules};
use testkit::real::ClusterBuilder;

use crate::accept::Accepted;
use crate::behavior::Behavior;
use crate::input::{Input, MAX_INLINE_BYTES, Scenario};
use crate::paths::shorten_output;
use crate::plan::{Plan, Topology};
use crate::trial::{Hits, Trial, Tried};
use crate::{Error, Options};

const TITLE: &str = "A run of highwater explore";

/// The cluster of a run.
#[derive(Clone, Copy)]
pub(crate) enum Backend {
    Highwater(Rules),
    Kafka,
}

/// What ends a run early: a flag, and a deadline.
pub(crate) type Stop<'a> = (Option<&'a AtomicBool>, Option<Instant>);

pub(crate) fn has_passed(deadline: Option<Instant>) -> bool {
    deadline.is_some_and(|deadline| Instant::now() >= deadline)
}

/// Starts the runs of one search. Threads share it.
pub(crate) struct Runner {
    pub(crate) input: Input,
    /// The input in more waves, for a plan that has a fault for each.
    pub(crate) shared_input: Option<Input>,
    /// The input of random runs, with each number of partitions.
    pub(crate) random_inputs: Arc<[Input]>,
    /// What each service does without faults, once that is known.
    pub(crate) behaviors: Vec<Behavior>,
    /// The end of the user's time limit.
    pub(crate) deadline: Option<Instant>,
    pub(crate) accepted: Accepted,
    /// Whether the user allows unclean elections, and power loss.
    allowed_losses: (bool, bool),
    /// The arguments of `expect-output`. They gain the expected records once those are known.
    pub(crate) expected: Value,
    /// The expected records, if they are too large for a scenario file.
    stored_records: Records,
    cluster: ClusterBuilder,
    first_port: Option<u16>,
    settings: BTreeMap<String, String>,
    options: RunOptions<'static>,
}

impl Runner {
    pub(crate) fn new(options: &Options<'_>, began: Instant) -> Result<Self, Error> {
        let mut run = RunOptions::default();
        run.command = Some(options.user_command()?);
        run.check.clone_from(&options.check);
        run.reset.clone_from(&options.reset);
        run.captures_output = true;
        run.further_secrets = Secrets::of_settings(&options.settings);
        let (expectation, input) = (options.expectation()?, Input::new(options, None)?);
        let first_port = options.port.map(Into::into);
        let mut runner = Self {
            input,
            shared_input: None,
            random_inputs: Arc::default(),
            behaviors: Vec::new(),
            deadline: options.time.and_then(|time| began.checked_add(time)),
            accepted: Accepted::new(&options.accept, options.services.len()),
            allowed_losses: (options.unclean_elections, options.power_loss),
            expected: Value::Null,
            stored_records: Records::new(),
            cluster: options.cluster.clone().first_port(first_port),
            first_port,
            settings: options.settings.clone(),
            options: run,
        };
        runner.expect(&expectation, false, options);
        Ok(runner)
    }

    /// Sets what later runs must write, and whether a program that fails is restarted.
    pub(crate) fn expect(
        &mut self,
        expectation: &Expectation,
        restart: bool,
        options: &Options<'_>,
    ) {
        let mut arguments = serde_json::Map::new();
        let stored = json!(expectation.records).to_string().len() > MAX_INLINE_BYTES;
        let (check, workload) = (options.check.is_some(), options.workload.is_some());
        for (key, is_set) in
            [("check", check), ("workload", workload), ("restart", restart), ("stored", stored)]
        {
            arguments.extend(is_set.then(|| (key.to_owned(), true.into())));
        }
        arguments
            .extend(json!(expectation).as_object_mut().map(std::mem::take).unwrap_or_default());
        if stored {
            arguments.shift_remove("records");
            self.stored_records.clone_from(&expectation.records);
        }
        self.expected = arguments.into();
    }

    pub(crate) fn secrets(&self) -> Secrets {
        self.options.secrets()
    }

    pub(crate) fn input_of(&self, plan: &Plan) -> &Input {
        if let Some(flow) = &plan.flow {
            return &self.random_inputs[flow.variant];
        }
        let is_shared = plan.faults.iter().any(|it| it.wave > 0);
        self.shared_input.as_ref().filter(|_| is_shared).unwrap_or(&self.input)
    }

    pub(crate) fn topologies(&self) -> Vec<Topology<'_>> {
        let (unclean_elections, power_loss) = self.allowed_losses;
        let topology =
            |behavior| Topology { input: &self.input, behavior, unclean_elections, power_loss };
        self.behaviors.iter().map(topology).collect()
    }

    /// What is too large for a scenario's file.
    pub(crate) fn data(&self, input: Vec<Vec<Produce>>) -> Data {
        let mut data = Data::default();
        (data.input, data.records) = (input, self.stored_records.clone());
        data
    }

    /// Whether the check fails without the directory of its run. Its state is then in there, where no
    /// other run can change it.
    pub(crate) fn has_private_check(&self, stop: Option<&AtomicBool>) -> bool {
        let hide =
            r#"HIGHWATER_RUN_DIR="$HIGHWATER_RUN_DIR/.empty"; mkdir -p "$HIGHWATER_RUN_DIR""#;
        let check = self.options.check.as_ref().map(|check| format!("{hide}\n{check}"));
        let (input, stop) = (&self.input, (stop, self.deadline));
        let (report, _) = self.run(input, &Plan::default(), self.backend(), check, stop);
        report.program.and_then(|run| run.output?.observation.check).is_some_and(|it| !it.passed)
    }

    /// Runs the program without faults.
    pub(crate) fn report(&self, input: &Input, stop: Option<&AtomicBool>) -> Report {
        self.run(input, &Plan::default(), self.backend(), None, (stop, self.deadline)).0
    }

    /// The cluster of the search.
    pub(crate) fn backend(&self) -> Backend {
        Backend::Highwater(self.input.rules())
    }

    /// A plan's scenario as a file, with the user's settings.
    fn parse(&self, scenario: &Scenario) -> Result<ScenarioFile, Mistakes> {
        let mut file = ScenarioFile::parse("plan.yaml", scenario.draft.to_yaml().as_bytes())?;
        file.cluster =
            self.settings.iter().fold(file.cluster, |setup, (key, value)| setup.set(key, value));
        Ok(file)
    }

    /// Returns why Apache Kafka cannot stage a plan, if it cannot.
    pub(crate) fn check_kafka(&self, plan: &Plan) -> Result<(), String> {
        let file = self.parse(&self.input_of(plan).scenario(TITLE, plan, &self.expected));
        let staged =
            file.and_then(|file| file.check_backend(BackendKind::Kafka, true).map(|()| file));
        let first = |mistakes: Mistakes| {
            mistakes.list.into_iter().take(1).map(|mistake| mistake.message).collect::<String>()
        };
        check_kafka_setup(&staged.map_err(first)?.cluster)
    }

    /// `check` replaces the user's.
    fn run(
        &self,
        input: &Input,
        plan: &Plan,
        backend: Backend,
        check: Option<String>,
        (stop, deadline): Stop<'_>,
    ) -> (Report, Hits) {
        let scenario = input.scenario(TITLE, plan, &self.expected);
        let mut file = match self.parse(&scenario) {
            Ok(file) => file,
            Err(mistakes) => {
                return (Report::not_run(Verdict::Error, &mistakes.to_string()), Vec::new());
            }
        };
        let mut options: RunOptions<'_> = self.options.clone();
        (options.check, options.interrupted) = (check.or(options.check), stop);
        let spares_stalled = plan.flow.as_ref().is_some_and(|flow| flow.spares_stalled);
        prepare_search(
            &mut options,
            Arc::new(self.data(scenario.stored)),
            deadline,
            spares_stalled,
        );
        if let Backend::Highwater(rules) = backend {
            file.cluster.rules = rules;
        }
        let run = || match backend {
            Backend::Highwater(_) => file.report_real(self.cluster.clone(), &options, &mut |_| {}),
            Backend::Kafka => report_on_kafka(&file, self.first_port, &options),
        };
        let mut report = run();
        // Another process may have taken a port that the cluster had chosen, or a loaded machine may
        // have shrunk an ISR while the input was written.
        let was_started = report.program.as_ref().is_some_and(|run| !run.instances.is_empty());
        let is_stopped = stop.is_some_and(|flag| flag.load(Ordering::SeqCst));
        if !was_started && !is_stopped && !has_passed(deadline) {
            report = run();
        }
        let hit = |step: &Option<usize>| {
            let Some(step) = step else { return Some(Duration::ZERO) };
            let line = file.steps[*step].line();
            let used = report.faults.iter().find(|used| used.line == line && used.hits > 0)?;
            let mut calls = report.program.iter().flat_map(|run| program_calls(&run.journal));
            let call = calls.find(|call| call.faults.iter().any(|hit| hit.id == used.id));
            Some(call.map_or(Duration::ZERO, Call::started))
        };
        let hits = scenario.fault_steps.iter().map(hit).collect();
        (report, hits)
    }

    /// Runs and judges a plan. Returns `None` if the run has missed its deadline. A panic costs this
    /// run its verdict, but not the search its report.
    pub(crate) fn trial(&self, plan: &Plan, backend: Backend, stop: Stop<'_>) -> Option<Tried> {
        catch_unwind(AssertUnwindSafe(|| self.try_plan(plan, backend, stop)))
            .unwrap_or_else(|_| Some(Trial::Inconclusive("Highwater panicked".into()).into()))
    }

    fn try_plan(&self, plan: &Plan, backend: Backend, stop: Stop<'_>) -> Option<Tried> {
        let (mut report, hits) = self.run(self.input_of(plan), plan, backend, None, stop);
        report.program.iter_mut().for_each(shorten_output);
        let tried = Tried::of((&report, &hits), plan, &self.accepted, &self.topologies());
        let Some(output) = report.program.as_ref().and_then(|run| run.output.as_ref()) else {
            let (is_detached, (_, deadline)) = (matches!(tried.trial, Trial::Detached(_)), stop);
            return (is_detached || !has_passed(deadline)).then_some(tried);
        };
        let Some(phrase) = plan.untested(&output.observation, &output.comparison) else {
            return Some(tried);
        };
        let shifted = match plan.with_shifted_input() {
            Some(shifted) if matches!(tried.trial, Trial::Failed(_)) => {
                Some(self.trial(&shifted, backend, stop)?.trial)
            }
            _ => None,
        };
        Some(tried.doubted(phrase, shifted))
    }
}
