//! The entries of each API's requests, and the fields that carry their errors.

use controller::ConfigResourceType;
use protocol::messages::*;
use protocol::{ErrorCode, RequestBody, ResponseBody};

use super::{Entry, Selection, append, fetch, metadata, security_apis, share};
use crate::handlers::describe_log_dirs;

/// The FindCoordinator key type of groups.
const GROUP_KEY: i8 = 0;
/// The FindCoordinator key type of transactional ids.
pub(in crate::handlers) const TRANSACTION_KEY: i8 = 1;

/// A response with these fields.
macro_rules! response {
    ($type:ident $(, $field:ident = $value:expr)*) => {
        $type { $($field: $value,)* ..Default::default() }
    };
}

/// Fails the selected elements of a flat list. `$entry` describes `$item`, and the assignments
/// fill in its result.
macro_rules! fail_items {
    ($selection:ident, $item:ident in $items:expr, $entry:expr
        => $results:expr $(, $field:ident = $value:expr)*) => {
        $items.retain(|$item| {
            if !$selection.take($entry) {
                return true;
            }
            let result = append(&mut $results);
            result.error_code = $selection.error.code();
            $(result.$field = $value;)*
            !$selection.removes
        })
    };
}

/// Fails the selected partitions in a list of topics. Each side names the list, the topic's name
/// (and id) field, and its partitions with their index field. The assignments fill in a result.
macro_rules! fail_partitions {
    ($selection:ident, $group:expr,
        $topics:expr, $name:ident $(or $id:ident)?, $list:ident $(.$index:ident)?
        => $results:expr, $result_name:ident, $result_list:ident.$result_index:ident
        $(, $field:ident = $value:expr)+) => {
        $topics.retain_mut(|topic| {
            let name = $selection.topic_name(&topic.$name, None $(.or(Some(topic.$id)))?);
            let mut failed: Vec<i32> = Vec::new();
            topic.$list.retain(|partition| {
                let index: i32 = partition $(.$index)?.to_owned();
                let entry = Entry { group: $group, ..Entry::partition(&name, index) };
                let is_selected = $selection.take(entry);
                failed.extend(is_selected.then_some(index));
                !(is_selected && $selection.removes)
            });
            if failed.is_empty() {
                return true;
            }
            let result = append(&mut $results);
            result.$result_name = topic.$name.clone();
            $(result.$id = topic.$id;)?
            for index in failed {
                let partition = append(&mut result.$result_list);
                partition.$result_index = index;
                $(partition.$field = $value;)+
            }
            !topic.$list.is_empty()
        })
    };
}

/// Visits the entries of `request`, and returns a response in which the selected ones have failed.
/// Returns `None` for an API that brokers do not serve.
pub(in crate::handlers) fn fail(
    request: &mut RequestBody,
    s: &mut Selection<'_>,
) -> Option<ResponseBody> {
    partitions(request, s)
        .or_else(|| topics_and_configs(request, s))
        .or_else(|| offsets(request, s))
        .or_else(|| groups(request, s))
        .or_else(|| transactions(request, s))
        .or_else(|| replica_administration(request, s))
        .or_else(|| cluster(request, s))
        .or_else(|| security_apis::fail(request, s))
        .or_else(|| share::fail(request, s))
}

fn partitions(request: &mut RequestBody, s: &mut Selection<'_>) -> Option<ResponseBody> {
    let code = s.error.code();
    Some(match request {
        RequestBody::Produce(request) => {
            let mut response = ProduceResponse::default();
            fail_partitions!(s, None, request.topic_data, name or topic_id, partition_data.index
                => response.responses, name, partition_responses.index,
                error_code = code, error_message = s.message(), base_offset = -1);
            response.into()
        }
        RequestBody::Fetch(request) => fetch::fail(request, s).into(),
        RequestBody::Metadata(request) => metadata::fail(request, s).into(),
        RequestBody::DescribeTopicPartitions(request) => metadata::fail_page(request, s).into(),
        RequestBody::ListOffsets(request) => {
            let mut response = ListOffsetsResponse::default();
            fail_partitions!(s, None, request.topics, name, partitions.partition_index
                => response.topics, name, partitions.partition_index, error_code = code);
            response.into()
        }
        RequestBody::OffsetForLeaderEpoch(request) => {
            let mut response = OffsetForLeaderEpochResponse::default();
            fail_partitions!(s, None, request.topics, topic, partitions.partition
                => response.topics, topic, partitions.partition, error_code = code);
            response.into()
        }
        RequestBody::DeleteRecords(request) => {
            let mut response = DeleteRecordsResponse::default();
            fail_partitions!(s, None, request.topics, name, partitions.partition_index
                => response.topics, name, partitions.partition_index,
                error_code = code, low_watermark = -1);
            response.into()
        }
        RequestBody::DescribeProducers(request) => {
            let mut response = DescribeProducersResponse::default();
            fail_partitions!(s, None, request.topics, name, partition_indexes
                => response.topics, name, partitions.partition_index,
                error_code = code, error_message = s.message());
            response.into()
        }
        _ => return None,
    })
}

fn resource(resource_type: i8, name: &str) -> Entry<'_> {
    match ConfigResourceType::from_code(resource_type) {
        Some(ConfigResourceType::Topic) => Entry::topic(name),
        Some(ConfigResourceType::Group) => Entry::group(name),
        kind => Entry { is_cluster: kind.is_some(), ..Entry::default() },
    }
}

fn topics_and_configs(request: &mut RequestBody, s: &mut Selection<'_>) -> Option<ResponseBody> {
    macro_rules! fail_resources {
        ($request:ident => $type:ident.$results:ident) => {{
            let mut response = $type::default();
            fail_items!(s, one in $request.resources, resource(one.resource_type, &one.resource_name)
                => response.$results, error_message = s.message(),
                resource_type = one.resource_type, resource_name = one.resource_name.clone());
            response.into()
        }};
    }
    Some(match request {
        RequestBody::CreateTopics(request) => {
            let mut response = CreateTopicsResponse::default();
            fail_items!(s, topic in request.topics, Entry::topic(&topic.name)
                => response.topics, name = topic.name.clone(), error_message = s.message());
            response.into()
        }
        RequestBody::CreatePartitions(request) => {
            let mut response = CreatePartitionsResponse::default();
            fail_items!(s, topic in request.topics, Entry::topic(&topic.name)
                => response.results, name = topic.name.clone(), error_message = s.message());
            response.into()
        }
        RequestBody::DeleteTopics(request) => {
            let mut response = DeleteTopicsResponse::default();
            fail_items!(s, name in request.topic_names, Entry::topic(name)
                => response.responses, name = Some(name.clone()), error_message = s.message());
            let metadata = s.metadata.clone();
            let by_id = |id| metadata.image.topic_name(id).map(|name| &**name);
            fail_items!(s, topic in request.topics,
                Entry { topic: topic.name.as_deref().or(by_id(topic.topic_id)), ..Entry::default() }
                => response.responses,
                name = topic.name.clone(), topic_id = topic.topic_id, error_message = s.message());
            response.into()
        }
        RequestBody::DescribeConfigs(request) => {
            fail_resources!(request => DescribeConfigsResponse.results)
        }
        RequestBody::AlterConfigs(request) => {
            fail_resources!(request => AlterConfigsResponse.responses)
        }
        RequestBody::IncrementalAlterConfigs(request) => {
            fail_resources!(request => IncrementalAlterConfigsResponse.responses)
        }
        _ => return None,
    })
}

fn offsets(request: &mut RequestBody, s: &mut Selection<'_>) -> Option<ResponseBody> {
    let code = s.error.code();
    Some(match request {
        RequestBody::OffsetCommit(request) => {
            let mut response = OffsetCommitResponse::default();
            fail_partitions!(s, Some(&request.group_id),
                request.topics, name or topic_id, partitions.partition_index
                => response.topics, name, partitions.partition_index, error_code = code);
            response.into()
        }
        RequestBody::TxnOffsetCommit(request) => {
            let mut response = TxnOffsetCommitResponse::default();
            fail_partitions!(s, Some(&request.group_id),
                request.topics, name or topic_id, partitions.partition_index
                => response.topics, name, partitions.partition_index, error_code = code);
            response.into()
        }
        RequestBody::OffsetDelete(request) => {
            let mut response = OffsetDeleteResponse::default();
            fail_partitions!(s, Some(&request.group_id),
                request.topics, name, partitions.partition_index
                => response.topics, name, partitions.partition_index, error_code = code);
            if s.fails_above(0, Entry::group(&request.group_id)) {
                (response, s.is_whole) = (response!(OffsetDeleteResponse, error_code = code), true);
            }
            response.into()
        }
        RequestBody::OffsetFetch(request) => offset_fetch(request, s).into(),
        _ => return None,
    })
}

/// v1 has only partition errors, v2 adds one for the group, and v8 batches groups.
fn offset_fetch(request: &mut OffsetFetchRequest, s: &mut Selection<'_>) -> OffsetFetchResponse {
    let code = s.error.code();
    let mut response = OffsetFetchResponse::default();
    if s.version < 8 {
        if let Some(topics) = &mut request.topics {
            fail_partitions!(s, Some(&request.group_id), topics, name, partition_indexes
                => response.topics, name, partitions.partition_index,
                error_code = code, committed_offset = -1);
        }
        if s.version >= 2 && s.fails_above(0, Entry::group(&request.group_id)) {
            (response, s.is_whole) = (response!(OffsetFetchResponse, error_code = code), true);
        }
        return response;
    }
    request.groups.retain_mut(|group| {
        let (selected, kept) = (s.selected, s.kept);
        let result = append(&mut response.groups);
        result.group_id = group.group_id.clone();
        if let Some(topics) = &mut group.topics {
            fail_partitions!(s, Some(&group.group_id), topics, name or topic_id, partition_indexes
                => result.topics, name, partitions.partition_index,
                error_code = code, committed_offset = -1);
        }
        if s.fails_above(selected, Entry::group(&group.group_id)) {
            (result.error_code, result.topics, s.kept) = (code, Vec::new(), kept);
            return !s.removes;
        }
        if result.topics.is_empty() {
            response.groups.pop();
        }
        true
    });
    response
}

fn groups(request: &mut RequestBody, s: &mut Selection<'_>) -> Option<ResponseBody> {
    let code = s.error.code();
    macro_rules! fail_group {
        ($request:ident => $type:ident $(, $field:ident = $value:expr)*) => {{
            s.take_whole(Entry::group(&$request.group_id));
            response!($type, error_code = code $(, $field = $value)*).into()
        }};
    }
    Some(match request {
        RequestBody::FindCoordinator(request) => find_coordinator(request, s).into(),
        RequestBody::JoinGroup(request) => {
            fail_group!(request => JoinGroupResponse, member_id = request.member_id.clone())
        }
        RequestBody::SyncGroup(request) => fail_group!(request => SyncGroupResponse),
        RequestBody::Heartbeat(request) => fail_group!(request => HeartbeatResponse),
        RequestBody::LeaveGroup(request) => fail_group!(request => LeaveGroupResponse),
        RequestBody::AddOffsetsToTxn(request) => fail_group!(request => AddOffsetsToTxnResponse),
        RequestBody::ConsumerGroupHeartbeat(request) => {
            fail_group!(request => ConsumerGroupHeartbeatResponse, error_message = s.message())
        }
        RequestBody::DescribeGroups(request) => {
            let mut response = DescribeGroupsResponse::default();
            fail_items!(s, group in request.groups, Entry::group(group)
                => response.groups, group_id = group.clone());
            response.into()
        }
        RequestBody::ConsumerGroupDescribe(request) => {
            let mut response = ConsumerGroupDescribeResponse::default();
            fail_items!(s, group in request.group_ids, Entry::group(group)
                => response.groups, group_id = group.clone(), error_message = s.message());
            response.into()
        }
        RequestBody::DeleteGroups(request) => {
            let mut response = DeleteGroupsResponse::default();
            fail_items!(s, group in request.groups_names, Entry::group(group)
                => response.results, group_id = group.clone(), error_message = s.message());
            response.into()
        }
        _ => return None,
    })
}

fn coordinator_key(key_type: i8, key: &str) -> Entry<'_> {
    match key_type {
        GROUP_KEY => Entry::group(key),
        TRANSACTION_KEY => Entry { transactional_id: Some(key), ..Entry::default() },
        _ => Entry::default(),
    }
}

/// v4 batches keys.
fn find_coordinator(
    request: &mut FindCoordinatorRequest,
    s: &mut Selection<'_>,
) -> FindCoordinatorResponse {
    let mut response = FindCoordinatorResponse::default();
    if s.version >= 4 {
        fail_items!(s, key in request.coordinator_keys, coordinator_key(request.key_type, key)
            => response.coordinators,
            key = key.clone(), node_id = -1, port = -1, error_message = s.message());
    } else {
        s.take_whole(coordinator_key(request.key_type, &request.key));
        (response.error_code, response.error_message) = (s.error.code(), s.message());
        (response.node_id, response.port) = (-1, -1);
    }
    response
}

fn transactions(request: &mut RequestBody, s: &mut Selection<'_>) -> Option<ResponseBody> {
    let code = s.error.code();
    Some(match request {
        RequestBody::AddPartitionsToTxn(request) => {
            let mut response = AddPartitionsToTxnResponse::default();
            fail_partitions!(s, None, request.v3_and_below_topics, name, partitions
                => response.results_by_topic_v3_and_below, name,
                results_by_partition.partition_index, partition_error_code = code);
            request.transactions.retain_mut(|transaction| {
                let result = append(&mut response.results_by_transaction);
                result.transactional_id = transaction.transactional_id.clone();
                fail_partitions!(s, None, transaction.topics, name, partitions
                    => result.topic_results, name, results_by_partition.partition_index,
                    partition_error_code = code);
                result.topic_results.is_empty() || !transaction.topics.is_empty()
            });
            response.results_by_transaction.retain(|result| !result.topic_results.is_empty());
            response.into()
        }
        RequestBody::WriteTxnMarkers(request) => {
            let mut response = WriteTxnMarkersResponse::default();
            request.markers.retain_mut(|marker| {
                let result = append(&mut response.markers);
                result.producer_id = marker.producer_id;
                fail_partitions!(s, None, marker.topics, name, partition_indexes
                    => result.topics, name, partitions.partition_index, error_code = code);
                result.topics.is_empty() || !marker.topics.is_empty()
            });
            response.markers.retain(|result| !result.topics.is_empty());
            response.into()
        }
        RequestBody::DescribeTransactions(request) => {
            let mut response = DescribeTransactionsResponse::default();
            fail_items!(s, id in request.transactional_ids,
                Entry { transactional_id: Some(id), ..Entry::default() }
                => response.transaction_states, transactional_id = id.clone());
            response.into()
        }
        _ => return None,
    })
}

fn replica_administration(
    request: &mut RequestBody,
    s: &mut Selection<'_>,
) -> Option<ResponseBody> {
    let code = s.error.code();
    Some(match request {
        RequestBody::ElectLeaders(request) => {
            let mut response = ElectLeadersResponse::default();
            if let Some(topics) = &mut request.topic_partitions {
                fail_partitions!(s, None, topics, topic, partitions
                    => response.replica_election_results, topic, partition_result.partition_id,
                    error_code = code, error_message = s.message());
            }
            if s.version >= 1 && s.fails_above(0, Entry::default()) {
                (response.error_code, s.is_whole) = (code, true);
            }
            response.into()
        }
        RequestBody::AlterPartitionReassignments(request) => {
            let mut response = response!(
                AlterPartitionReassignmentsResponse,
                allow_replication_factor_change = request.allow_replication_factor_change,
                error_message = None
            );
            fail_partitions!(s, None, request.topics, name, partitions.partition_index
                => response.responses, name, partitions.partition_index,
                error_code = code, error_message = s.message());
            if s.fails_above(0, Entry::default()) {
                (response.error_code, response.error_message, s.is_whole) =
                    (code, s.message(), true);
            }
            response.into()
        }
        RequestBody::ListPartitionReassignments(request) => {
            for topic in request.topics.iter().flatten() {
                take_partitions(s, &topic.name, &topic.partition_indexes);
            }
            s.take_whole(Entry::default());
            response!(
                ListPartitionReassignmentsResponse,
                error_code = code,
                error_message = s.message()
            )
            .into()
        }
        RequestBody::AlterReplicaLogDirs(request) => {
            let mut response = AlterReplicaLogDirsResponse::default();
            for dir in &mut request.dirs {
                fail_partitions!(s, None, dir.topics, name, partitions
                    => response.results, topic_name, partitions.partition_index, error_code = code);
            }
            response.into()
        }
        RequestBody::DescribeLogDirs(request) => log_dirs(request, s).into(),
        _ => return None,
    })
}

/// Visits partitions that have no error field of their own.
fn take_partitions(s: &mut Selection<'_>, topic: &str, partitions: &[i32]) {
    for index in partitions {
        s.take(Entry::partition(topic, *index));
    }
}

/// Storage errors belong to the directories, as do all errors before v3.
fn log_dirs(request: &DescribeLogDirsRequest, s: &mut Selection<'_>) -> DescribeLogDirsResponse {
    for topic in request.topics.iter().flatten() {
        take_partitions(s, &topic.topic, &topic.partitions);
    }
    s.take_whole(Entry::default());
    if s.version >= 3 && s.error != ErrorCode::KafkaStorageError {
        return response!(DescribeLogDirsResponse, error_code = s.error.code());
    }
    let no_topics = DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() };
    let described = s.core.broker().map(|core| describe_log_dirs::handle(core, &no_topics));
    let mut response = described.unwrap_or_default();
    for dir in &mut response.results {
        (dir.error_code, dir.total_bytes, dir.usable_bytes) = (s.error.code(), -1, -1);
    }
    response
}

/// The APIs whose requests name no topic or group.
fn cluster(request: &RequestBody, s: &mut Selection<'_>) -> Option<ResponseBody> {
    let code = s.error.code();
    macro_rules! with_message {
        ($type:ident $(, $field:ident = $value:expr)*) => {
            response!($type, error_code = code, error_message = s.message() $(, $field = $value)*)
                .into()
        };
    }
    let response = match request {
        RequestBody::ApiVersions(_) => api_versions(s.error).into(),
        RequestBody::InitProducerId(_) => {
            response!(InitProducerIdResponse, error_code = code, producer_epoch = -1).into()
        }
        RequestBody::EndTxn(_) => response!(EndTxnResponse, error_code = code).into(),
        RequestBody::ListGroups(_) => response!(ListGroupsResponse, error_code = code).into(),
        RequestBody::ListTransactions(_) => {
            response!(ListTransactionsResponse, error_code = code).into()
        }
        RequestBody::ListConfigResources(_) => {
            response!(ListConfigResourcesResponse, error_code = code).into()
        }
        RequestBody::DescribeCluster(_) => with_message!(DescribeClusterResponse),
        RequestBody::DescribeQuorum(_) => with_message!(DescribeQuorumResponse),
        RequestBody::AddRaftVoter(_) => with_message!(AddRaftVoterResponse),
        RequestBody::RemoveRaftVoter(_) => with_message!(RemoveRaftVoterResponse),
        RequestBody::UnregisterBroker(_) => with_message!(UnregisterBrokerResponse),
        RequestBody::UnregisterController(_) => with_message!(UnregisterControllerResponse),
        RequestBody::UpdateFeatures(_) => with_message!(UpdateFeaturesResponse),
        RequestBody::DescribeClientQuotas(_) => {
            with_message!(DescribeClientQuotasResponse, entries = None)
        }
        RequestBody::AlterClientQuotas(request) => {
            s.is_whole = true;
            return Some(alter_client_quotas(request, s).into());
        }
        _ => return None,
    };
    s.take_whole(Entry::default());
    Some(response)
}

/// With `UNSUPPORTED_VERSION`, the response lists the versions to retry with (KIP-511).
fn api_versions(error: ErrorCode) -> ApiVersionsResponse {
    let mut response = response!(ApiVersionsResponse, error_code = error.code());
    if error == ErrorCode::UnsupportedVersion {
        let (key, listed) = (protocol::ApiKey::ApiVersions, append(&mut response.api_keys));
        listed.api_key = key.to_i16();
        (listed.min_version, listed.max_version) = key.served_versions().into_inner();
    }
    response
}

fn alter_client_quotas(
    request: &AlterClientQuotasRequest,
    s: &mut Selection<'_>,
) -> AlterClientQuotasResponse {
    let mut response = AlterClientQuotasResponse::default();
    for entry in &request.entries {
        s.take(Entry::default());
        let result = append(&mut response.entries);
        (result.error_code, result.error_message) = (s.error.code(), s.message());
        for part in &entry.entity {
            let entity = append(&mut result.entity);
            entity.entity_type = part.entity_type.clone();
            entity.entity_name = part.entity_name.clone();
        }
    }
    response
}
