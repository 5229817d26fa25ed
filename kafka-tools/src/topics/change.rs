//! Creates topics, adds partitions and deletes topics.

use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::ErrorCode;
use protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::{CreatePartitionsRequest, DeleteTopicsRequest};
use testkit_client::{create_topic_request, metadata_request};

use super::Options;
use crate::cluster::{Cluster, Target, only};
use crate::error::{check_with, code_of, transient};

/// How long too few brokers are taken for a cluster that is still starting. Kafka's tool needs no
/// such wait, because its JVM starts no faster than the brokers.
const BROKER_GRACE: Duration = Duration::from_secs(10);

pub(super) fn create(options: &Options, cluster: &mut Cluster, out: &mut dyn Write) -> Result<()> {
    let name = options.topic.as_deref().unwrap_or_default();
    let configs: Vec<_> = options.config.iter().map(|pair| config(pair)).collect::<Result<_>>()?;
    let replicas = assignment(options.replica_assignment.as_deref())?;
    if name.contains(['.', '_']) {
        writeln!(
            out,
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore \
             ('_') could collide. To avoid issues it is best to use either, but not both."
        )?;
    }
    ensure!(
        options.replication_factor.is_none_or(|factor| (1..=32767).contains(&factor)),
        "The replication factor must be between 1 and 32767 inclusive"
    );
    ensure!(options.partitions.is_none_or(|n| n > 0), "The partitions must be greater than 0");
    let replicas: Vec<&[i32]> = replicas.iter().map(Vec::as_slice).collect();
    let mut request = create_topic_request(name, &replicas, &configs);
    request.timeout_ms = cluster.timeout_ms();
    request.topics[0].num_partitions = options.partitions.unwrap_or(-1);
    request.topics[0].replication_factor = options.replication_factor.unwrap_or(-1) as i16;

    let (started, grace) = (Instant::now(), BROKER_GRACE.min(cluster.timeout / 2));
    let mut first_response = None;
    let timeout = cluster.timeout;
    let exists = |cluster: &mut Cluster| Ok(partition_count(cluster, name)?.is_some());
    let created = cluster.retry_change(ErrorCode::TopicAlreadyExists, exists, |cluster| {
        let result = only(cluster.send(Target::Any, request.clone())?.topics)?;
        let Err(error) = check_with(result.error_code, &result.error_message) else {
            return Ok(());
        };
        let waited = first_response.get_or_insert_with(Instant::now).elapsed();
        match error.code {
            ErrorCode::InvalidReplicationFactor
                if waited < grace && started.elapsed() < timeout =>
            {
                Err(transient(error))
            }
            _ => Err(error.into()),
        }
    });
    let is_new = match created {
        Err(error)
            if options.if_not_exists && code_of(&error) == Some(ErrorCode::TopicAlreadyExists) =>
        {
            false
        }
        created => created.map(|()| true)?,
    };
    cluster.await_propagation();
    if is_new {
        writeln!(out, "Created topic {name}.")?;
    }
    Ok(())
}

pub(super) fn add_partitions(
    options: &Options,
    cluster: &mut Cluster,
    topics: &[MetadataResponseTopic],
) -> Result<()> {
    let replicas = assignment(options.replica_assignment.as_deref())?;
    let topics = topics.iter().map(|topic| {
        // The assignment also lists the existing partitions.
        let added = replicas.iter().skip(topic.partitions.len());
        let added = added.map(|ids| CreatePartitionsAssignment {
            broker_ids: ids.clone(),
            ..Default::default()
        });
        CreatePartitionsTopic {
            name: topic.name.clone().unwrap_or_default(),
            count: options.partitions.unwrap_or_default(),
            assignments: (!replicas.is_empty()).then(|| added.collect()),
            ..Default::default()
        }
    });
    // One request for each topic, so that each rejection can be traced to a retry or not.
    let mut first_rejection = Ok(());
    for topic in topics {
        let (name, count) = (topic.name.clone(), usize::try_from(topic.count).unwrap_or(0));
        let is_done = |cluster: &mut Cluster| Ok(partition_count(cluster, &name)? >= Some(count));
        let timeout_ms = cluster.timeout_ms();
        let request =
            CreatePartitionsRequest { topics: vec![topic], timeout_ms, ..Default::default() };
        let result = cluster.retry_change(ErrorCode::InvalidPartitions, is_done, |cluster| {
            let result = only(cluster.send(Target::Any, request.clone())?.results)?;
            Ok(check_with(result.error_code, &result.error_message)?)
        });
        match result {
            Err(error) if code_of(&error).is_none() => return Err(error),
            // As with Kafka's tool, a rejection does not keep the other topics from changing.
            result => first_rejection = first_rejection.and(result),
        }
    }
    first_rejection?;
    cluster.await_propagation();
    Ok(())
}

/// `None` unless the topic exists and the principal may describe it.
fn partition_count(cluster: &mut Cluster, name: &str) -> Result<Option<usize>> {
    let topic = only(cluster.send(Target::Any, metadata_request(Some(&[name])))?.topics)?;
    Ok((topic.error_code == ErrorCode::None.code()).then_some(topic.partitions.len()))
}

pub(super) fn delete(cluster: &mut Cluster, topic_names: Vec<String>) -> Result<()> {
    let request =
        DeleteTopicsRequest { topic_names, timeout_ms: cluster.timeout_ms(), ..Default::default() };
    cluster.retry(|cluster| {
        let results = cluster.send(Target::Any, request.clone())?.responses;
        // The topics existed a moment ago, so an earlier attempt may have deleted them.
        let gone = ErrorCode::UnknownTopicOrPartition.code();
        let mut results = results.iter().filter(|one| one.error_code != gone);
        Ok(results.try_for_each(|one| check_with(one.error_code, &one.error_message))?)
    })?;
    cluster.await_propagation();
    Ok(())
}

fn config(pair: &str) -> Result<(&str, &str)> {
    let (key, value) = pair.split_once('=').context(
        "requirement failed: Invalid topic config: all configs to be added must be in the format \
         \"key=val\".",
    )?;
    Ok((key.trim(), value.trim()))
}

/// Parses `--replica-assignment`. The controller validates the broker ids.
fn assignment(text: Option<&str>) -> Result<Vec<Vec<i32>>> {
    let Some(text) = text else { return Ok(Vec::new()) };
    let replicas = |list: &str| list.split(':').map(|id| id.trim().parse().ok()).collect();
    let partitions: Option<Vec<Vec<i32>>> = text.split(',').map(replicas).collect();
    partitions.with_context(|| format!("--replica-assignment {text}: expected ids, as in 1:2,2:3"))
}
