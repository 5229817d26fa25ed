//! Deletes groups and committed offsets.

use std::collections::BTreeMap;
use std::io::Write;

use anyhow::{Result, anyhow};
use protocol::ErrorCode;
use protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use protocol::messages::{DeleteGroupsRequest, OffsetDeleteRequest};

use super::lookup::describe_group;
use super::{PARTITION, TOPIC, topic_selection};
use crate::cluster::{Cluster, Target, only};
use crate::error::{ApiError, Tolerated, check, check_with, code_of, is_retriable};
use crate::offsets::{Partition, by_topic, leaders};
use crate::table::{self, Column, join, or_dash, printable};

pub(super) fn groups(cluster: &mut Cluster, ids: &[String], out: &mut dyn Write) -> Result<()> {
    let (mut deleted, mut failures) = (Vec::new(), Vec::new());
    for id in ids {
        let request = DeleteGroupsRequest { groups_names: vec![id.clone()], ..Default::default() };
        let is_gone = |cluster: &mut Cluster| match describe_group(cluster, id) {
            Ok(group) => Ok(group.state == "Dead"),
            Err(error) if is_retriable(&error) => Err(error),
            Err(error) => Ok(code_of(&error) == Some(ErrorCode::GroupIdNotFound)),
        };
        let result = cluster.retry_change(ErrorCode::GroupIdNotFound, is_gone, |cluster| {
            let result = only(cluster.send(Target::Coordinator(id), request.clone())?.results)?;
            Ok(check_with(result.error_code, &result.error_message)?)
        });
        let id = printable(id);
        match result {
            Ok(()) => deleted.push(format!("'{id}'")),
            Err(error) => {
                failures.push(format!("* Group '{id}' could not be deleted due to: {error:#}"))
            }
        }
    }
    let deleted = join(deleted, ", ");
    if failures.is_empty() {
        return Ok(writeln!(
            out,
            "Deletion of requested consumer groups ({deleted}) was successful."
        )?);
    }
    writeln!(out, "\nError: Deletion of some consumer groups failed:\n{}", failures.join("\n"))?;
    if !deleted.is_empty() {
        writeln!(out, "\nThese consumer groups were deleted successfully: {deleted}")?;
    }
    Err(Tolerated(anyhow!("{} group(s) were not deleted", failures.len())).into())
}

pub(super) fn offsets(
    cluster: &mut Cluster,
    group: &str,
    topics: &[String],
    out: &mut dyn Write,
) -> Result<()> {
    // A topic that does not exist has partition -1.
    let mut results = BTreeMap::<Partition, Result<(), ApiError>>::new();
    let mut partitions = Vec::new();
    for text in topics {
        let (topic, indexes) = topic_selection(text)?;
        match indexes {
            Some(indexes) => {
                partitions.extend(indexes.iter().map(|index| (topic.to_owned(), *index)))
            }
            None => {
                let metadata = cluster.metadata(Some(&[topic]))?;
                partitions.extend(leaders(&metadata).into_keys());
                if let Err(error) = check(only(metadata.topics)?.error_code) {
                    results.insert((topic.to_owned(), -1), Err(error));
                }
            }
        }
    }
    let request = delete_request(group, &partitions);
    let outcome = cluster.retry(|cluster| {
        let response = cluster.send(Target::Coordinator(group), request.clone())?;
        check(response.error_code)?;
        Ok(response.topics)
    });
    let problem = match outcome {
        Ok(topics) => {
            let mut has_failed = false;
            for topic in topics {
                for one in topic.partitions {
                    has_failed |= one.error_code != ErrorCode::None.code();
                    results
                        .insert((topic.name.clone(), one.partition_index), check(one.error_code));
                }
            }
            let text = "Encountered some partition-level error, see the follow-up details.";
            has_failed.then(|| text.to_owned())
        }
        Err(error) => {
            let error: ApiError = error.downcast()?;
            results.extend(partitions.into_iter().map(|partition| (partition, Err(error.clone()))));
            Some(error.message)
        }
    };
    match &problem {
        Some(problem) => writeln!(out, "\nError: {problem}\n")?,
        None => writeln!(out, "Request succeeded for deleting offsets from group {group}.\n")?,
    }
    let rows = results.iter().map(|((topic, index), result)| {
        let status = result
            .as_ref()
            .map_or_else(|error| format!("Error: {error}"), |()| "Successful".into());
        vec![topic.clone(), or_dash(Some(index).filter(|index| **index >= 0)), status]
    });
    table::print(out, &[TOPIC, PARTITION, Column::Fixed("STATUS", 15)], &rows.collect::<Vec<_>>())?;
    match problem.is_some() || results.values().any(Result::is_err) {
        true => Err(Tolerated(anyhow!("some offsets were not deleted")).into()),
        false => Ok(()),
    }
}

fn delete_request(group: &str, partitions: &[Partition]) -> OffsetDeleteRequest {
    let topics = by_topic(partitions).into_iter().map(|(name, indexes)| {
        let partitions = indexes.into_iter();
        let partitions =
            partitions.map(|partition_index| OffsetDeleteRequestPartition { partition_index });
        OffsetDeleteRequestTopic { name, partitions: partitions.collect() }
    });
    OffsetDeleteRequest { group_id: group.to_owned(), topics: topics.collect() }
}
