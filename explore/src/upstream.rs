//! Writes a finding as a short Markdown report, for the maintainers of a program, a client or Kafka.
//!
//! It is meant to be published, so it has no key or value of a record, and nothing that a command printed.

use std::collections::{BTreeMap, BTreeSet};

use scenarios::file::{Draft, printable};
use scenarios::output::{ViolationKind, count, listed};
use testkit::model::action::{CreateTopic, Text};
use testkit::model::internal::{is_sensitive, program_calls};
use testkit::model::{Action, BackendKind, ClusterSetup};

use crate::input::partition_count;
use crate::paths::shorten_paths;
use crate::plan::Plan;
use crate::{Finding, Options};

/// The start of the file, by which a later search recognizes it.
pub(crate) const MARKER: &str = "<!-- Found by highwater explore. -->";
/// An outage can hit hundreds of requests.
const MAX_FAULTED_REQUESTS: usize = 5;
const MAX_REQUESTS: usize = 20;

/// The versions of all that took part in a finding.
#[derive(Debug, serde::Serialize)]
pub struct Versions<'a> {
    highwater: &'static str,
    /// Set if the finding was replayed there.
    kafka: Option<&'a str>,
    /// Each library's name and version. One that sends ApiVersions before version 3 has none.
    clients: BTreeSet<&'a str>,
}

impl<'a> Versions<'a> {
    /// The versions of a finding.
    pub fn of(finding: &'a Finding) -> Self {
        let calls = program_calls(&finding.run.journal);
        let clients = calls.filter_map(|call| call.request.client_software.as_deref()).collect();
        let replayed = finding.kafka.as_ref().filter(|kafka| kafka.runs > 0);
        let kafka = replayed.map(|kafka| kafka.version.as_str());
        Self { highwater: env!("CARGO_PKG_VERSION"), kafka, clients }
    }
}

impl std::fmt::Display for Versions<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Highwater {}", self.highwater)?;
        self.kafka.iter().try_for_each(|version| write!(f, ", Apache Kafka {version}"))?;
        self.clients.iter().try_for_each(|client| write!(f, ", {}", printable(client)))?;
        f.write_str(if self.clients.is_empty() { "; the client reports no version" } else { "" })
    }
}

/// Its command runs in the directory of the finding's files, on Apache Kafka unless there is an
/// `obstacle` to that.
pub(crate) fn render(
    finding: &Finding,
    draft: &Draft,
    plan: &Plan,
    options: &Options<'_>,
    obstacle: Option<String>,
) -> String {
    // What Kafka itself did is the better evidence.
    let on_kafka = finding.kafka.as_ref().and_then(|kafka| kafka.evidence.as_ref());
    let (explanation, run, system) = match on_kafka {
        Some(evidence) => (&evidence.explanation, &evidence.run, "Apache Kafka"),
        None => (&finding.explanation, &finding.run, "Highwater"),
    };
    let reruns = match finding.reruns {
        0 => "was not rerun".to_owned(),
        runs => format!("recurred there in {} of {}", finding.reproduced, count(runs, "rerun")),
    };
    let kafka = finding.kafka.as_ref().map_or("not replayed on Apache Kafka".to_owned(), |kafka| {
        kafka.without_errors().to_string()
    });
    let mut text = format!("{MARKER}\n# {}\n\n", escape(&explanation.heading()));
    let sentences = [Some(&*explanation.text_without_records), explanation.remedy.as_deref()];
    text += &format!("{}\n\n", escape(&Vec::from_iter(sentences.into_iter().flatten()).join(" ")));
    text += &format!("- It was {}.\n", escape(&kafka));
    let imitated =
        finding.kafka_version.map(|version| format!(" with the APIs of Kafka {version}"));
    let imitated = imitated.unwrap_or_default();
    text += &format!(
        "- It was found on Highwater, a Kafka-compatible test cluster{imitated}, and {reruns}.\n"
    );
    text += &format!("- Versions: {}.\n\n## Steps\n\n", escape(&Versions::of(finding).to_string()));

    let mut steps = vec![describe_cluster(draft.cluster.clone(), options)];
    steps.extend(draft.topics.iter().map(describe_topic));
    steps.extend(plan.placement.moves.iter().filter_map(describe_move));
    steps
        .push(format!("Start the application, with any input that {} produces", finding.file_name));
    steps.extend(finding.faults.iter().map(|fault| format!("Inject a fault: {fault}")));
    let result = run.output.iter().map(|output| match finding.explanation.kind {
        ViolationKind::Behavior => finding.explanation.title.clone(),
        _ => output.comparison.describe(false),
    });
    steps.extend(result.map(|result| format!("Check the result: {result}")));
    text.extend((1..).zip(steps).map(|(number, step)| format!("{number}. {}.\n", escape(&step))));

    text += &format!(
        "\n## Requests\n\nThese are from a run on {system}. A time is the second at which the request \
         ended, `b1` is broker 1, and `fault` marks a request that an injected fault has hit.\n\n"
    );
    let faulted = program_calls(&run.journal).filter(|call| !call.faults.is_empty());
    let faulted = faulted.map(|call| call.position).take(MAX_FAULTED_REQUESTS);
    let positions = BTreeSet::from_iter(faulted.chain(explanation.evidence.iter().copied()));
    for entry in positions.iter().filter_map(|at| run.journal.get(*at)).take(MAX_REQUESTS) {
        let line = printable(&entry.without_records().to_string());
        text += &format!("    {:7.3}  {line}\n", entry.at_us as f64 / 1e6);
    }
    text.extend((positions.len() > MAX_REQUESTS).then_some("    ...\n"));
    let (needs, backend) = match obstacle {
        None => (
            "This needs Highwater, Java, `KAFKA_HOME` set to a release of Apache Kafka,".into(),
            BackendKind::Kafka,
        ),
        Some(obstacle) => (
            format!(
                "Highwater cannot stage it on Apache Kafka: {}. This needs Highwater",
                escape(&obstacle)
            ),
            BackendKind::Real,
        ),
    };
    text += &format!(
        "\n## Repeat it\n\n{needs} and the application, which finds the brokers in \
         `KAFKA_BOOTSTRAP_SERVERS`. Put its commands in place of the words in capitals. The exit \
         status is 1 if the run fails.\n\n"
    );
    let name = finding.file_name.rsplit('/').next().unwrap_or_default();
    let command = options.replay_outline(name.as_ref(), backend);
    text + &format!("    {}\n", printable(&command))
}

fn with_config(config: &BTreeMap<String, Text>) -> String {
    let pairs = Vec::from_iter(config.iter().map(|(key, value)| format!("{key}={}", value.0)));
    if pairs.is_empty() { String::new() } else { format!(" with {}", pairs.join(", ")) }
}

fn describe_cluster(mut cluster: ClusterSetup, options: &Options<'_>) -> String {
    for (key, value) in &options.settings {
        cluster =
            cluster.set(key, if is_sensitive(key) { "VALUE".into() } else { shorten_paths(value) });
    }
    let controllers = match cluster.dedicated_controllers() {
        0 => "that are also controllers".to_owned(),
        controllers => format!("and {}", count(controllers as usize, "controller")),
    };
    let (brokers, config) =
        (count(cluster.brokers as usize, "broker"), with_config(&cluster.config));
    let properties = cluster.properties(BackendKind::Kafka);
    let session_ms = properties.get("broker.session.timeout.ms").unwrap_or(&"");
    let member = |node| Some(format!("node {node} is in rack {}", cluster.rack_of(node)?));
    let racks = Vec::from_iter(cluster.topology().node_ids().into_iter().filter_map(member));
    let racks = if racks.is_empty() { String::new() } else { format!(" ({})", racks.join(", ")) };
    format!(
        "Start {brokers} {controllers}{config}{racks}. Timeouts are short, such as broker.session.timeout.ms={session_ms}"
    )
}

fn describe_topic(topic: &CreateTopic) -> String {
    let mut shape = count(partition_count(topic) as usize, "partition");
    for (index, replicas) in topic.replicas.iter().flatten().enumerate() {
        shape += &format!("; partition {index} on brokers {}", listed(replicas));
    }
    format!("Create the topic {}{}: {shape}", topic.topic, with_config(&topic.config))
}

fn describe_move(action: &Action) -> Option<String> {
    let Action::MoveCoordinator(change) = action else { return None };
    let group = change.group.as_ref().map(|group| format!("the group {group}"));
    let owner =
        group.or(change.transaction.as_ref().map(|id| format!("the transactional id {id}")))?;
    Some(format!("Make broker {} the coordinator of {owner}", change.to?))
}

/// Keeps the text of a user or a program from being read as Markdown or HTML.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for c in printable(text).chars() {
        // An underscore within a word starts no emphasis.
        let starts_emphasis = c == '_' && !escaped.ends_with(char::is_alphanumeric);
        if starts_emphasis || "\\<[*&~$".contains(c) {
            escaped.push('\\');
        }
        escaped.push(if c == '`' { '"' } else { c });
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_in_a_record_stays_text() {
        let text = "`<img src=x>` ![a](b) *c* _d_ NOT_LEADER\n# e";
        assert_eq!(escape(text), r#""\<img src=x>" !\[a](b) \*c\* \_d_ NOT_LEADER\\n# e"#);
    }
}
