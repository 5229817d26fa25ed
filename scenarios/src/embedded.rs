//! Presents a built-in scenario file as a [`Scenario`].

use anyhow::Result;
use testkit::backend::Capability;
use testkit::model::{Action, BackendKind};

use crate::file::{RunOptions, ScenarioFile, StepAction};
use crate::runner::TOPIC;
use crate::{Runner, Scenario};

/// A parsed file from `library/`.
pub(crate) struct Embedded {
    pub(crate) file: ScenarioFile,
    pub(crate) scenario: Scenario,
}

/// A catalog entry for the file `library/NAME.yaml`, which is parsed on first use. A script cannot
/// capture anything, so each file gets a static of its own.
macro_rules! yaml {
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
    pub(crate) fn parse(
        name: &str,
        id: &'static str,
        text: &str,
        script: fn(&mut Runner<'_>) -> Result<()>,
    ) -> Self {
        let file = ScenarioFile::parse(&format!("{name}.yaml"), text.as_bytes())
            .unwrap_or_else(|mistakes| panic!("{mistakes}"));
        // `Scenario::replicas` can describe one partition of one topic, which the runner creates.
        let described = file.topics.first().and_then(|topic| match topic.replicas.as_deref()? {
            [replicas] if topic.topic == TOPIC => Some((replicas.clone(), topic.config.clone())),
            _ => None,
        });
        let (replicas, config) = described.unwrap_or_default();
        let mut also_shown = file.columns();
        also_shown.retain(|node| !replicas.contains(node));
        let configs = config.iter().map(|(key, value)| (leak(key), leak(&value.0)));
        let scenario = Scenario {
            name: id,
            rules: file.rules.iter().map(|rule| leak(rule)).collect::<Vec<_>>().leak(),
            title: leak(&file.title),
            replicas: replicas.leak(),
            also_shown: also_shown.leak(),
            configs: configs.collect::<Vec<_>>().leak(),
            needs: file.requirements(),
            demands: demands(&file).leak(),
            script,
        };
        Self { file, scenario }
    }

    pub(crate) fn run(&self, runner: &mut Runner<'_>) -> Result<()> {
        for topic in self.file.topics.iter().skip(usize::from(!self.scenario.replicas.is_empty())) {
            runner.perform(&Action::CreateTopic(topic.clone()), None)?;
        }
        self.file.run_steps(runner, &RunOptions::default())
    }
}

/// The capabilities of the steps that no backend skips.
fn demands(file: &ScenarioFile) -> Vec<Capability> {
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
    }
    demands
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
