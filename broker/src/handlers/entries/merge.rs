//! Combines failed entries with a handler's response. A failed entry replaces the handler's result
//! for the same entry, or is added if the handler never saw it.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{ResponseBody, Uuid};

use super::{metadata, share};

/// Merges two lists of topics, given the name (and id) field, the partitions and their index field.
macro_rules! merge_partitions {
    ($into:expr, $from:expr, $name:ident $(or $id:ident)?, $list:ident.$index:ident) => {
        merge_topics(
            &mut $into,
            $from,
            |topic| (topic.$name.as_str(), None $(.or(Some(topic.$id)))?),
            |topic| &mut topic.$list,
            |partition| partition.$index,
        )
    };
}

/// Merges `failed` into `response`.
pub(in crate::handlers) fn merge(response: &mut ResponseBody, failed: ResponseBody) {
    use ResponseBody::*;
    macro_rules! merge_resources {
        ($into:expr, $from:expr) => {
            replace(&mut $into, $from, |one| format!("{} {}", one.resource_type, one.resource_name))
        };
    }
    match (response, failed) {
        (Produce(into), Produce(from)) => {
            merge_partitions!(into.responses, from.responses, name or topic_id,
                partition_responses.index);
        }
        (Metadata(into), Metadata(from)) => metadata::merge(into, from),
        (DescribeTopicPartitions(into), DescribeTopicPartitions(from)) => {
            metadata::merge_page(into, from);
        }
        (ListOffsets(into), ListOffsets(from)) => {
            merge_partitions!(into.topics, from.topics, name, partitions.partition_index);
        }
        (OffsetForLeaderEpoch(into), OffsetForLeaderEpoch(from)) => {
            merge_partitions!(into.topics, from.topics, topic, partitions.partition);
        }
        (DeleteRecords(into), DeleteRecords(from)) => {
            merge_partitions!(into.topics, from.topics, name, partitions.partition_index);
        }
        (DescribeProducers(into), DescribeProducers(from)) => {
            merge_partitions!(into.topics, from.topics, name, partitions.partition_index);
        }
        (CreateTopics(into), CreateTopics(from)) => {
            replace(&mut into.topics, from.topics, |topic| topic.name.clone());
        }
        (CreatePartitions(into), CreatePartitions(from)) => {
            replace(&mut into.results, from.results, |topic| topic.name.clone());
        }
        (DeleteTopics(into), DeleteTopics(from)) => {
            // The controller fills in both the name and the id, whichever the request had.
            let ids: BTreeSet<Uuid> = from.responses.iter().map(|topic| topic.topic_id).collect();
            into.responses
                .retain(|topic| topic.topic_id.is_zero() || !ids.contains(&topic.topic_id));
            replace(&mut into.responses, from.responses, |topic| {
                topic.name.clone().unwrap_or_else(|| format!("id {}", topic.topic_id))
            });
        }
        (DescribeConfigs(into), DescribeConfigs(from)) => {
            merge_resources!(into.results, from.results);
        }
        (AlterConfigs(into), AlterConfigs(from)) => {
            merge_resources!(into.responses, from.responses)
        }
        (IncrementalAlterConfigs(into), IncrementalAlterConfigs(from)) => {
            merge_resources!(into.responses, from.responses);
        }
        (ElectLeaders(into), ElectLeaders(from)) => {
            merge_partitions!(
                into.replica_election_results,
                from.replica_election_results,
                topic,
                partition_result.partition_id
            );
        }
        (AlterPartitionReassignments(into), AlterPartitionReassignments(from)) => {
            merge_partitions!(into.responses, from.responses, name, partitions.partition_index);
        }
        (AlterReplicaLogDirs(into), AlterReplicaLogDirs(from)) => {
            merge_partitions!(into.results, from.results, topic_name, partitions.partition_index);
        }
        (response, failed) => merge_coordinator_response(response, failed),
    }
}

fn merge_coordinator_response(response: &mut ResponseBody, failed: ResponseBody) {
    use ResponseBody::*;
    match (response, failed) {
        (FindCoordinator(into), FindCoordinator(from)) => {
            replace(&mut into.coordinators, from.coordinators, |found| found.key.clone());
        }
        (DescribeGroups(into), DescribeGroups(from)) => {
            replace(&mut into.groups, from.groups, |group| group.group_id.clone());
        }
        (ConsumerGroupDescribe(into), ConsumerGroupDescribe(from)) => {
            replace(&mut into.groups, from.groups, |group| group.group_id.clone());
        }
        (DeleteGroups(into), DeleteGroups(from)) => {
            replace(&mut into.results, from.results, |group| group.group_id.clone());
        }
        (DescribeTransactions(into), DescribeTransactions(from)) => {
            let (into, from) = (&mut into.transaction_states, from.transaction_states);
            replace(into, from, |one| one.transactional_id.clone());
        }
        (OffsetCommit(into), OffsetCommit(from)) => {
            merge_partitions!(into.topics, from.topics, name or topic_id, partitions.partition_index);
        }
        (TxnOffsetCommit(into), TxnOffsetCommit(from)) => {
            merge_partitions!(into.topics, from.topics, name or topic_id, partitions.partition_index);
        }
        (OffsetDelete(into), OffsetDelete(from)) => {
            merge_partitions!(into.topics, from.topics, name, partitions.partition_index);
        }
        (OffsetFetch(into), OffsetFetch(from)) => {
            merge_partitions!(into.topics, from.topics, name, partitions.partition_index);
            upsert(
                &mut into.groups,
                from.groups,
                &|group| group.group_id.clone(),
                &|into, from| {
                    if from.error_code != 0 {
                        *into = from;
                        return;
                    }
                    merge_partitions!(into.topics, from.topics, name or topic_id,
                    partitions.partition_index);
                },
            );
        }
        (AddPartitionsToTxn(into), AddPartitionsToTxn(from)) => {
            merge_partitions!(
                into.results_by_topic_v3_and_below,
                from.results_by_topic_v3_and_below,
                name,
                results_by_partition.partition_index
            );
            let (into, from) = (&mut into.results_by_transaction, from.results_by_transaction);
            upsert(into, from, &|result| result.transactional_id.clone(), &|into, from| {
                merge_partitions!(
                    into.topic_results,
                    from.topic_results,
                    name,
                    results_by_partition.partition_index
                );
            });
        }
        (WriteTxnMarkers(into), WriteTxnMarkers(from)) => {
            let (into, from) = (&mut into.markers, from.markers);
            upsert(into, from, &|marker| marker.producer_id.to_string(), &|into, from| {
                merge_partitions!(into.topics, from.topics, name, partitions.partition_index);
            });
        }
        (response, failed) => share::merge(response, failed),
    }
}

/// Removes the elements of `into` that have a key in `from`, then appends `from`.
pub(super) fn replace<T>(into: &mut Vec<T>, from: Vec<T>, key: fn(&T) -> String) {
    let keys: BTreeSet<String> = from.iter().map(key).collect();
    into.retain(|element| !keys.contains(&key(element)));
    into.extend(from);
}

/// Combines each element of `from` with the one in `into` that has its key, or else appends it.
pub(in crate::handlers) fn upsert<T>(
    into: &mut Vec<T>,
    from: Vec<T>,
    key: &dyn Fn(&T) -> String,
    combine: &dyn Fn(&mut T, T),
) {
    let positions: BTreeMap<String, usize> = into.iter().map(key).zip(0..).collect();
    for element in from {
        match positions.get(&key(&element)) {
            Some(position) => combine(&mut into[*position], element),
            None => into.push(element),
        }
    }
}

pub(super) fn merge_topics<T, P>(
    into: &mut Vec<T>,
    mut from: Vec<T>,
    identity: fn(&T) -> (&str, Option<Uuid>),
    partitions: fn(&mut T) -> &mut Vec<P>,
    index: fn(&P) -> i32,
) {
    // A handler may fill in both the name and the id, but only the request's choice is sent.
    let is_by_id = from.iter().any(|topic| identity(topic).1.is_some_and(|id| !id.is_zero()));
    let key = |topic: &T| match identity(topic) {
        (_, Some(id)) if is_by_id => id.to_string(),
        (name, _) => name.to_owned(),
    };
    let mut failed: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
    for topic in &mut from {
        failed.entry(key(topic)).or_default().extend(partitions(topic).iter().map(index));
    }
    for topic in into.iter_mut() {
        if let Some(failed) = failed.get(&key(topic)) {
            partitions(topic).retain(|partition| !failed.contains(&index(partition)));
        }
    }
    upsert(into, from, &key, &|into, mut from| partitions(into).append(partitions(&mut from)));
}
