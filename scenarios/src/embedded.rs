//! Presents a built-in scenario file as a [`ScenarioSpec`].

use anyhow::Result;
use testkit::HistoricalBug;
use testkit::model::{BackendKind, Rules};

use crate::file::{RunOptions, ScenarioFile, StepAction};
use crate::scenario::Script;
use crate::{Runner, ScenarioSpec};

/// A parsed file from `library/`.
pub(crate) struct Embedded {
    pub(crate) file: ScenarioFile,
    pub(crate) scenario: ScenarioSpec,
}

/// A catalog entry for the file `library/NAME.yaml`, which is parsed on first use. A script cannot
/// capture anything, so each file gets a static of its own.
macro_rules! yaml {
    ($name:literal) => {
        yaml!($name, $name)
    };
    ($name:literal, $id:literal) => {{
        use std::sync::LazyLock;
        use $crate::embedded::Embedded;
        const TEXT: &str =
            include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/library/", $name, ".yaml"));
        static FILE: LazyLock<Embedded> =
            LazyLock::new(|| Embedded::parse($name, $id, TEXT, |runner| FILE.run(runner)));
        $crate::catalog::Entry {
            name: $name,
            id: $id,
            definition: $crate::catalog::Definition::File(TEXT, &FILE),
        }
    }};
}
pub(crate) use yaml;

fn leak(text: &str) -> &'static str {
    text.to_owned().leak()
}

impl Embedded {
    /// # Panics
    /// If the file is invalid. The tests parse every file.
    pub(crate) fn parse(name: &str, id: &'static str, text: &str, script: Script) -> Self {
        let file = ScenarioFile::parse(&format!("{name}.yaml"), text.as_bytes())
            .unwrap_or_else(|mistakes| panic!("{mistakes}"));
        let mut scenario = ScenarioSpec::new(id, leak(&file.title), script);
        scenario.rules = Vec::from_iter(file.rules.iter().map(|rule| leak(rule))).leak();
        (scenario.cluster, scenario.fault_model) = (file.cluster.clone(), file.fault_model());
        (scenario.topics, scenario.columns) = (file.topics.clone(), file.columns());
        for step in file.steps.iter().filter(|step| step.only.is_none()) {
            if let StepAction::Cluster(action) = &step.action {
                let feature = format!("the {} action", action.name());
                scenario = scenario.requires(&feature, &backends(|it| it.supports(action)));
            }
        }
        let is_real = file.runs_on(BackendKind::Real);
        let feature = if is_real { "Highwater's nodes" } else { "pausing between events" };
        let scenario = scenario.requires(feature, &backends(|it| file.runs_on(it)));
        Self { file, scenario }
    }

    pub(crate) fn run(&self, runner: &mut Runner<'_>) -> Result<()> {
        // A file that is named after a difference from Kafka has a variant for each outcome.
        let difference = HistoricalBug::named(&self.file.name);
        let is_kafkas = difference.is_some_and(|bug| runner.follows_kafka_in(bug));
        let runs = self.file.runs_under(if is_kafkas { Rules::KAFKA } else { Rules::HIGHWATER });
        runs[0].run_steps(runner, &RunOptions::default())
    }
}

fn backends(is_able: impl Fn(BackendKind) -> bool) -> Vec<BackendKind> {
    BackendKind::ALL.into_iter().filter(|it| is_able(*it)).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use testkit::harness::Harness;

    use super::*;

    #[test]
    fn a_file_may_have_any_topics_and_dedicated_controllers() -> Result<()> {
        const TEXT: &str = "
version: 1
title: two topics
cluster: {brokers: 2, controllers: 3}
topics: {orders: {partitions: 2}, t: {replicas: [[2]]}}
steps:
  - campaign: 3002
  - produce: {topic: orders, partition: 1, values: [a]}
  - expect: {topic: t, leader: 2, controller: 3002}
";
        static FILE: LazyLock<Embedded> =
            LazyLock::new(|| Embedded::parse("test/two", "two", TEXT, |runner| FILE.run(runner)));
        let mut cluster = Harness::new(FILE.file.simulation(1)?);
        let text = FILE.scenario.run_on(&mut cluster, &mut |_| {})?.text;
        assert!(text.contains("| orders-1 ") && text.contains("records: 1 acknowledged"), "{text}");
        Ok(())
    }
}
