//! Creates the topics in `KAFKA_CREATE_TOPICS`, as the image `wurstmeister/kafka` does. A topic that
//! cannot be created is logged, and the node keeps serving.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use broker::core::Broker;
use broker::host::Node;
use protocol::messages::CreateTopicsResponse;
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::{ErrorCode, ResponseBody};
use testkit::client::create_topic_request;

const VARIABLE: &str = "KAFKA_CREATE_TOPICS";
const CREATE_TOPICS_VERSION: i16 = 7;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// One entry of the variable. A count of -1 stands for the broker's default.
#[derive(Debug, PartialEq, Eq)]
struct Topic {
    name: String,
    partitions: i32,
    replicas: i16,
    configs: Vec<(String, String)>,
}

/// Starts creating the topics once the node's broker, if it has one, is serving.
pub fn spawn(node: &Node) {
    if let Some(broker) = node.broker().filter(|_| std::env::var_os(VARIABLE).is_some()) {
        let (broker, serving) = (Arc::clone(broker), node.serving());
        tokio::spawn(async move {
            serving.await;
            create(&broker).await;
        });
    }
}

/// Creates the topics that do not exist, each as soon as there are enough brokers for it. The request
/// is the broker's own, so it needs no listener and no credentials.
async fn create(broker: &Broker) {
    let variable = |name: &str| std::env::var_os(name).unwrap_or_default();
    let (text, separators) = (variable(VARIABLE), variable("KAFKA_CREATE_TOPICS_SEPARATOR"));
    let mut pending = Vec::new();
    for entry in entries(&text.to_string_lossy(), &separators.to_string_lossy()) {
        match parse(entry) {
            Ok(topic) => pending.push((topic, String::new())),
            Err(error) => tracing::error!(
                "{VARIABLE}: cannot create {entry:?}: {error}; write \
                 name:partitions:replicas[:cleanup.policy]"
            ),
        }
    }
    while !pending.is_empty() {
        for (topic, logged) in std::mem::take(&mut pending) {
            let Err(obstacle) = try_create(broker, &topic).await else { continue };
            let obstacle = obstacle.to_string();
            if obstacle != logged {
                tracing::warn!("{VARIABLE}: waiting to create {:?}: {obstacle}", topic.name);
            }
            pending.push((topic, obstacle));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Returns an error if another attempt may succeed.
async fn try_create(broker: &Broker, topic: &Topic) -> Result<()> {
    let (name, metadata) = (&topic.name, broker.metadata());
    if metadata.image.topic_by_name(name).is_some() {
        tracing::info!("{VARIABLE}: {name:?} exists and is left as it is");
        return Ok(());
    }
    let live = metadata.image.brokers().filter(|broker| !broker.fenced).count();
    ensure!(
        live >= usize::try_from(topic.replicas).unwrap_or(1),
        "its {} replicas need as many brokers, and the cluster has {live}",
        topic.replicas
    );
    let result = send(broker, topic).await?;
    let code = ErrorCode::from_code(result.error_code);
    let reason = result.error_message.unwrap_or_else(|| code.kafka_name().to_owned());
    match code {
        ErrorCode::None => tracing::info!("{VARIABLE}: created {name:?}"),
        ErrorCode::TopicAlreadyExists => {}
        _ if code.is_retriable() || code == ErrorCode::InvalidReplicationFactor => bail!(reason),
        _ => tracing::error!(reason, "{VARIABLE}: cannot create {name:?}"),
    }
    Ok(())
}

async fn send(broker: &Broker, topic: &Topic) -> Result<CreatableTopicResult> {
    let configs = topic.configs.iter().map(|(key, value)| (key.as_str(), value.as_str()));
    let mut request = create_topic_request(&topic.name, &[], &Vec::from_iter(configs));
    request.topics[0].num_partitions = topic.partitions;
    request.topics[0].replication_factor = topic.replicas;
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let reply = Box::new(move |response: Result<ResponseBody, _>| drop(sender.send(response)));
    let timeout = broker.config.request_timeout;
    broker.host.controller.call(None, CREATE_TOPICS_VERSION, request.into(), timeout, reply);
    let response: CreateTopicsResponse = receiver.await??.try_into()?;
    response.topics.into_iter().next().context("the controller's response is empty")
}

/// Splits the list at line ends and at each character of `separators`, by default a comma.
fn entries<'a>(text: &'a str, separators: &str) -> Vec<&'a str> {
    let separators = match separators {
        "" => ",",
        // The image's manual spells a line end as in bash.
        "$'\n'" | "$'\\n'" | "\\n" => "\n",
        other => other,
    };
    let entries = text.split(|c| c == '\n' || separators.contains(c));
    // Compose keeps the quotes in `- NAME="value"`.
    let is_padding = |c: char| c.is_whitespace() || ['"', '\'', '\u{feff}'].contains(&c);
    entries.map(|entry| entry.trim_matches(is_padding)).filter(|entry| !entry.is_empty()).collect()
}

fn parse(entry: &str) -> Result<Topic> {
    let mut fields = entry.splitn(4, ':').map(str::trim);
    let name = fields.next().filter(|name| !name.is_empty()).context("the name is missing")?;
    let mut count = |what: &str, limit: i32| match fields.next().unwrap_or_default() {
        "" => Ok(-1),
        text => (text.parse().ok().filter(|count| (1..=limit).contains(count)))
            .with_context(|| format!("{text:?} is not a number of {what}")),
    };
    let (partitions, replicas) = (count("partitions", i32::MAX)?, count("replicas", 32767)?);
    // The image passes the last field to kafka-topics.sh, so files add options to it.
    let mut options = fields.next().unwrap_or_default().split("--config").map(str::trim);
    let policy = options.next().filter(|policy| !policy.is_empty());
    let mut configs = Vec::from_iter(policy.map(|it| ("cleanup.policy".to_owned(), it.to_owned())));
    for option in options {
        let pair = option.trim_start_matches('=').split_once('=');
        let (key, value) = pair.context("--config needs key=value")?;
        configs.push((key.to_owned(), value.to_owned()));
    }
    Ok(Topic { name: name.to_owned(), partitions, replicas: replicas as i16, configs })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_split_as_compose_files_spell_them() {
        for (text, separators) in [
            ("a:1:1,b:2:1", ""),
            ("\"a:1:1, b:2:1,\"", ""),
            ("a:1:1,\r\nb:2:1\r\n", ","),
            ("a:1:1;b:2:1", ";"),
            ("a:1:1 b:2:1", " "),
            ("a:1:1\nb:2:1\n", "$'\n'"),
        ] {
            assert_eq!(entries(text, separators), ["a:1:1", "b:2:1"], "{text:?}");
        }
        assert_eq!(entries("n:1:1:compact,delete", "$'\\n'"), ["n:1:1:compact,delete"]);
    }

    #[test]
    fn an_entry_has_counts_and_configs() {
        let topic = parse("a:3:2:compact --config=retention.ms=5 --config segment.ms=6").unwrap();
        assert_eq!((topic.name.as_str(), topic.partitions, topic.replicas), ("a", 3, 2));
        let configs = topic.configs.iter().map(|(key, value)| format!("{key}={value}"));
        let expected = ["cleanup.policy=compact", "retention.ms=5", "segment.ms=6"];
        assert_eq!(Vec::from_iter(configs), expected);
        let bare = Topic { name: "a".to_owned(), partitions: -1, replicas: -1, configs: vec![] };
        assert_eq!(parse("a").unwrap(), bare);
    }

    #[test]
    fn a_malformed_entry_names_its_fault() {
        for (entry, expected) in [
            (":1:1", "the name is missing"),
            ("a:0:1", "\"0\" is not a number of partitions"),
            ("a:1:1;b:1:1", "\"1;b\" is not a number of replicas"),
            ("a:1:40000", "\"40000\" is not a number of replicas"),
            ("a:1:1:delete --config x", "--config needs key=value"),
        ] {
            assert_eq!(parse(entry).unwrap_err().to_string(), expected);
        }
    }
}
