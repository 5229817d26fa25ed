//! The user's cluster, topics and steps, to which each plan adds its faults.

mod compaction;
mod flow;
mod irregular;
mod waves;

use std::collections::BTreeSet;

use scenarios::file::{Draft, ScenarioFile, StepAction, printable};
use scenarios::internal::{AWAIT_OUTPUT, STORED_INPUT};
use serde_json::{Value, json};
use testkit::model::action::{CreateTopic, Produce, Text};
use testkit::model::internal::{MIN_ISR_KEY, default_min_isr};
use testkit::model::{Action, BackendKind, ClusterSetup, Preset};

pub(crate) use self::flow::Flow;
pub(crate) use self::irregular::{HIDDEN, Irregularity};
use self::waves::Wave;
use crate::plan::{Moment, Plan};
use crate::{Category, Error, Options, input_file};

const PARTITIONS_KEY: &str = "num.partitions";
const START: &str = "start-command";
/// Larger input, or expected output, is stored beside a finding.
pub(crate) const MAX_INLINE_BYTES: usize = 32 << 10;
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
    /// The batches of each `stored-input` step.
    pub(crate) stored: Vec<Vec<Produce>>,
    /// The input that follows the program's start.
    pub(crate) waves: Vec<Wave>,
    /// The topics of which a random run may keep one back, once that has been tried.
    pub(crate) flowing_topics: BTreeSet<String>,
    /// In a random run, the steps that write that topic during the faults and after them.
    streams: Option<[Value; 2]>,
    /// The number of partitions of the topics that the user has not declared, if it is not the default.
    pub(crate) partitions: Option<i32>,
    /// The topics that anyone writes while the program runs, once that has been observed.
    pub(crate) live_topics: BTreeSet<String>,
    /// Sentences on how each file was read, and on the options that match nothing in the runs.
    pub(crate) notices: Vec<String>,
}

/// A plan as a scenario.
pub(crate) struct Scenario {
    pub(crate) draft: Draft,
    /// The index of each fault's step. A fault that only changes the input has none.
    pub(crate) fault_steps: Vec<Option<usize>>,
    /// The batches of each `stored-input` step.
    pub(crate) stored: Vec<Vec<Produce>>,
}

pub(crate) fn partition_count(topic: &CreateTopic) -> i32 {
    topic.replicas.as_ref().map(|replicas| replicas.len() as i32).or(topic.partitions).unwrap_or(1)
}

fn has_single_replica(topic: &CreateTopic) -> bool {
    let has_only_single = |partitions: &Vec<Vec<_>>| partitions.iter().all(|ids| ids.len() == 1);
    topic.replicas.as_ref().map_or(topic.replication_factor == Some(1), has_only_single)
}

fn is_named(step: &Value, name: &str) -> bool {
    step == name || step.get(name).is_some()
}

/// Whether a step is a `produce` without options such as `only`.
fn only_produces(step: &Value) -> bool {
    step.as_object().is_some_and(|it| it.keys().all(|key| key == "produce" || key == "note"))
}

impl Input {
    /// `partitions` replaces the default for the topics that the user has not declared.
    pub(crate) fn new(options: &Options<'_>, partitions: Option<i32>) -> Result<Self, Error> {
        let mut input = options.file.as_ref().map_or_else(|| Ok(Self::on_demand()), Self::of)?;
        input.draft.services.extend(options.services.iter().map(|(name, _)| name.clone()));
        input.draft.cluster.rules = options.rules.unwrap_or(input.rules());
        input.draft.cluster.kafka_version =
            options.kafka_version.or(input.draft.cluster.kafka_version);
        let is_set = input.draft.cluster.config.contains_key(PARTITIONS_KEY)
            || options.settings.contains_key(PARTITIONS_KEY);
        input.partitions = partitions.filter(|_| !is_set);
        if let Some(partitions) = input.partitions {
            input.draft.cluster = input.draft.cluster.set(PARTITIONS_KEY, partitions);
        }
        input.record_min_isr(options);
        input.draft.services.sort();
        input.draft.services.dedup();
        if options.input_key.is_some() && options.inputs.is_empty() {
            return Err(Error::Input("--input-key needs --input TOPIC=FILE".into()));
        }
        for (topic, path) in &options.inputs {
            if input.topic(topic).is_none() {
                let mut created = CreateTopic::new(topic);
                created.partitions = input.partitions;
                let valid = Action::from(created.clone()).validate();
                valid.map_err(|error| Error::Input(format!("--input: {error}")))?;
                input.draft.topics.push(created.clone());
                input.topics.push(created);
            }
            let partitions = input.topic(topic).map_or(1, partition_count) as usize;
            let batches = input_file::batches(
                path,
                options.input_key.as_deref(),
                (topic, partitions),
                &mut input.notices,
            )?;
            let steps = input.steps(batches);
            input.draft.script.extend(steps);
        }
        Ok(input)
    }

    /// Writes the search's `min.insync.replicas` into the scenario, because a replay would have Kafka's
    /// default. A copied cluster keeps what its original has.
    fn record_min_isr(&mut self, options: &Options<'_>) {
        let Draft { cluster, topics, .. } = &mut self.draft;
        if let Some(chosen) = options.settings.get(MIN_ISR_KEY) {
            // The nodes report any other value.
            if let Ok(min_isr @ 1..) = chosen.trim().parse::<i32>() {
                cluster.config.insert(MIN_ISR_KEY.to_owned(), Text(min_isr.to_string()));
            }
        } else if options.file.as_ref().is_none_or(|file| file.observed.is_none())
            && !cluster.config.contains_key(MIN_ISR_KEY)
            && let Some(min_isr) = default_min_isr(cluster.topology().broker_ids().len())
        {
            cluster.config.insert(MIN_ISR_KEY.to_owned(), Text(min_isr.to_string()));
            // Kafka before 3.7 does not cap the setting at the number of replicas.
            for topic in topics.iter_mut().filter(|topic| has_single_replica(topic)) {
                topic.config.entry(MIN_ISR_KEY.to_owned()).or_insert(Text("1".to_owned()));
            }
        }
    }

    pub(crate) fn rules(&self) -> testkit::model::Rules {
        self.draft.cluster.rules
    }

    /// The steps that write `batches`.
    fn steps(&mut self, batches: Vec<Produce>) -> Vec<Value> {
        // Each inline batch is a step, of which a file has a limited number.
        if batches.len() > 32 || json!(batches).to_string().len() > MAX_INLINE_BYTES {
            self.stored.push(batches);
            return vec![json!({STORED_INPUT: self.stored.len() - 1})];
        }
        batches.into_iter().map(|it| json!({"produce": Action::from(it).arguments()})).collect()
    }

    /// A cluster that creates topics on demand, with three replicas.
    pub(crate) fn on_demand() -> Self {
        let mut cluster = ClusterSetup::default().set("default.replication.factor", 3);
        cluster.preset = Some(Preset::Fast);
        Self {
            draft: Draft::new("", cluster),
            beside: vec![json!(START)],
            topics: Vec::new(),
            stored: Vec::new(),
            waves: Vec::new(),
            flowing_topics: BTreeSet::new(),
            streams: None,
            partitions: None,
            live_topics: BTreeSet::new(),
            notices: Vec::new(),
        }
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
        let mut stored: Vec<Vec<Produce>> = Vec::new();
        for (step, parsed) in std::mem::take(&mut draft.script).into_iter().zip(&file.steps) {
            if is_named(&step, STORED_INPUT) {
                return Err(Error::Input(format!(
                    "{origin}:{}: pass this input with --input",
                    parsed.line()
                )));
            }
            if let Some(name) = ENDING_STEPS.into_iter().find(|name| is_named(&step, name)) {
                return Err(Error::Input(format!(
                    "{origin}:{}: explore decides when the program is done, so remove `{name}`; to \
                     run the file as it is, use `highwater scenario run --real`",
                    parsed.line()
                )));
            }
            // A plan adds to the file, so a large one would outgrow the limit.
            match &parsed.action {
                StepAction::Cluster(Action::Produce(produce))
                    if only_produces(&step)
                        && !parsed.has_references()
                        && file.text().len() > MAX_INLINE_BYTES =>
                {
                    if !draft.script.last().is_some_and(|it| is_named(it, STORED_INPUT)) {
                        draft.script.push(json!({STORED_INPUT: stored.len()}));
                        stored.push(Vec::new());
                    }
                    stored.last_mut().into_iter().for_each(|it| it.push(produce.clone()));
                }
                _ => draft.script.push(step),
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
        Ok(Self {
            draft,
            beside,
            topics: file.topics.iter().chain(created).cloned().collect(),
            stored,
            waves: Vec::new(),
            flowing_topics: BTreeSet::new(),
            streams: None,
            partitions: None,
            live_topics: BTreeSet::new(),
            notices: Vec::new(),
        })
    }

    pub(crate) fn cluster(&self) -> &ClusterSetup {
        &self.draft.cluster
    }

    pub(crate) fn topic(&self, name: &str) -> Option<&CreateTopic> {
        self.topics.iter().find(|topic| topic.topic == name)
    }

    /// Whether a step creates the topic.
    pub(crate) fn creates_later(&self, name: &str) -> bool {
        self.topic(name).is_some() && self.draft.topics.iter().all(|topic| topic.topic != name)
    }

    /// The faults come after the first input, so that they cannot hit it. `expected` has the arguments of
    /// `expect-output`.
    pub(crate) fn scenario(&self, title: &str, plan: &Plan, expected: &Value) -> Scenario {
        let mut input = self.clone();
        let irregular = plan.faults.iter().filter_map(|fault| match &fault.moment {
            Moment::Input(topic, irregularity) => Some((topic, *irregularity)),
            _ => None,
        });
        // Compaction needs whole batches, and the others leave none that can be kept back.
        let (compacted, others): (Vec<_>, Vec<_>) =
            irregular.partition(|(_, irregularity)| *irregularity == Irregularity::Compacted);
        compacted.into_iter().for_each(|(topic, how)| input.make_irregular(topic, how));
        plan.flow.iter().for_each(|flow| input.make_flow(flow));
        others.into_iter().for_each(|(topic, how)| input.make_irregular(topic, how));
        let draft = &mut input.draft;
        draft.title = title.to_owned();
        plan.placement.apply(&mut draft.topics);
        draft.script.extend(plan.placement.moves.iter().map(|action| json!(action)));
        let setup = plan.faults.iter().flat_map(|fault| &fault.setup).map(|step| json!(step));
        draft.script.extend(Vec::from_iter(setup.filter(|step| !draft.script.contains(step))));
        let fault_steps = match &plan.flow {
            Some(flow) => input.add_timeline(plan, flow),
            None => input.add_waves(plan),
        };
        let mut expected = expected.clone();
        let has = |category| plan.faults.iter().any(|fault| fault.category == category);
        if (has(Category::Outage) || plan.flow.is_some()) && expected["workload"] == true {
            expected["workload_may_fail"] = true.into();
        }
        if has(Category::Deployment) && expected["restart"] != true {
            expected["may_be_terminated"] = true.into();
        }
        if plan.faults.iter().any(|fault| fault.effect.is_lasting) {
            expected["leave_down"] = true.into();
        }
        input.draft.script.push(json!({"expect-output": expected}));
        Scenario { draft: input.draft, fault_steps, stored: input.stored }
    }

    /// Adds the program's start, the later waves and the aimed faults. Returns each fault's step.
    fn add_waves(&mut self, plan: &Plan) -> Vec<Option<usize>> {
        let mut fault_steps = vec![None; plan.faults.len()];
        let mut inject = |script: &mut Vec<Value>, wave: usize| {
            // A request that one fault hits is hidden from those injected after it, so the fault
            // that counts the most requests goes first.
            for (fault, step) in plan.faults.iter().zip(&mut fault_steps).rev() {
                let position = Some(script.len());
                match fault.moment {
                    Moment::Request if fault.wave == wave => script.push(fault.effect.step()),
                    Moment::Idle if wave == 1 => {
                        let wait = script.last().cloned();
                        script.extend(fault.effect.sequence().chain(wait));
                    }
                    _ => continue,
                }
                *step = position;
            }
        };
        let script = &mut self.draft.script;
        inject(script, 0);
        script.append(&mut self.beside);
        for (wave, number) in self.waves.drain(..).zip(1..) {
            script.push(json!({AWAIT_OUTPUT: wave.awaited}));
            inject(script, number);
            script.extend(wave.steps);
        }
        fault_steps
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

    pub(crate) fn set_racks(&mut self, names: &[&str]) {
        self.draft.cluster.rack_names = names.iter().map(|name| (*name).to_owned()).collect();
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

    /// The scenario of a search with a file that has these lines, as a replay reads it.
    fn replayed(lines: Option<&str>, chosen: Option<&str>) -> ScenarioFile {
        let parse = |text: String| ScenarioFile::parse("a.yaml", text.as_bytes()).unwrap();
        let mut options = Options::new(Vec::new(), testkit::real::ClusterBuilder::default());
        options.file =
            lines.map(|lines| parse(format!("version: 1\ntitle: t\nsteps: [heal]\n{lines}")));
        options.settings.extend(chosen.map(|value| (MIN_ISR_KEY.to_owned(), value.to_owned())));
        let input = Input::new(&options, None).unwrap();
        parse(input.scenario("t", &Plan::default(), &json!({})).draft.to_yaml())
    }

    #[test]
    fn a_finding_records_the_min_isr_of_its_search_for_every_backend() {
        for (lines, chosen, expected) in [
            (None, None, Some("2")),
            (None, Some("1"), Some("1")),
            (Some("cluster: {preset: fast}"), None, Some("2")),
            (Some("cluster: {brokers: [0, 4, 7, 9]}"), None, Some("2")),
            (Some("cluster: {brokers: 2}"), None, None),
            (Some("cluster: {config: {min.insync.replicas: 1}}"), None, Some("1")),
            (Some("cluster: {config: {min.insync.replicas: 1}}"), Some("3"), Some("3")),
            (Some("observed: {notes: [A copy]}"), None, None),
        ] {
            let cluster = replayed(lines, chosen).cluster;
            for backend in [BackendKind::Real, BackendKind::Kafka] {
                let min_isr = cluster.properties(backend).get(MIN_ISR_KEY).copied();
                assert_eq!(min_isr, expected, "{lines:?} with {chosen:?}");
            }
        }
    }

    #[test]
    fn a_topic_with_one_replica_stays_writable_on_any_release_of_kafka() {
        let topics = "topics: {a: {replicas: [[2]]}, b: {replication_factor: 1}, c: }";
        let topics = replayed(Some(topics), None).topics;
        let own = topics.iter().map(|topic| topic.config.get(MIN_ISR_KEY).map(|text| &*text.0));
        assert_eq!(Vec::from_iter(own), [Some("1"), Some("1"), None]);
    }
}
