//! CreatePartitions: adds partitions to a topic, leaving existing ones unchanged.
//!
//! A request over the partition limit is rejected entirely. Duplicated topic names do not count
//! toward the limit.

use protocol::ErrorCode;
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use protocol::types::NodeId;
use security::acl::{Operation, ResourceType};

use super::duplicates::duplicates;
use super::{ApiError, ControllerState, code_and_message};

/// Maximum new partitions per request.
const MAX_NEW_PARTITIONS: i64 = 10_000;

impl ControllerState {
    pub(super) fn on_create_partitions(
        &mut self,
        request: &CreatePartitionsRequest,
    ) -> CreatePartitionsResponse {
        let duplicates = duplicates(request.topics.iter().map(|topic| topic.name.as_str()));
        let is_single = |topic: &&CreatePartitionsTopic| !duplicates.contains(topic.name.as_str());
        let (mut single, mut denied) = (Vec::new(), Vec::new());
        for topic in request.topics.iter().filter(is_single) {
            match self.authorize(Operation::Alter, ResourceType::Topic, &topic.name) {
                Ok(()) => single.push(topic),
                Err(error) => denied.push(topic_result(&topic.name, Err(error.code.into()))),
            }
        }
        if self.requested_new_partitions(&single) > MAX_NEW_PARTITIONS {
            let error = ApiError::new(
                ErrorCode::PolicyViolation,
                "Excessively large number of additional partitions per request.",
            );
            let results =
                request.topics.iter().map(|topic| topic_result(&topic.name, Err(error.clone())));
            return CreatePartitionsResponse { results: results.collect(), ..Default::default() };
        }
        let mut results: Vec<CreatePartitionsTopicResult> =
            self.apply_or_validate(request.validate_only, |state| {
                let added = single
                    .iter()
                    .map(|topic| topic_result(&topic.name, state.create_partitions(topic)));
                added.collect()
            });
        // Each duplicated name gets one result, after the others.
        results.extend(duplicates.iter().map(|name| {
            let text = "Duplicate topic name.";
            topic_result(name, Err(ApiError::new(ErrorCode::InvalidRequest, text)))
        }));
        results.append(&mut denied);
        CreatePartitionsResponse { results, ..Default::default() }
    }

    fn requested_new_partitions(&self, topics: &[&CreatePartitionsTopic]) -> i64 {
        let requested = topics.iter().filter_map(|topic| {
            let existing = self.image.topic_by_name(&topic.name)?.partitions.len() as i64;
            Some((i64::from(topic.count) - existing).max(0))
        });
        requested.sum()
    }

    fn create_partitions(&mut self, requested: &CreatePartitionsTopic) -> Result<(), ApiError> {
        let topic = self
            .image
            .topic_by_name(&requested.name)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?
            .clone();
        let existing = topic.partitions.len();
        let invalid = |text| Err(ApiError::new(ErrorCode::InvalidPartitions, text));
        let count = usize::try_from(requested.count).unwrap_or(0);
        if count == existing {
            return invalid(format!("Topic already has {existing} partition(s)."));
        }
        if count < existing {
            return invalid(format!(
                "The topic {} currently has {existing} partition(s); {} would not be an increase.",
                requested.name, requested.count
            ));
        }
        let additional = count - existing;
        if let Some(given) = &requested.assignments
            && given.len() != additional
        {
            return Err(ApiError::new(
                ErrorCode::InvalidReplicaAssignment,
                format!(
                    "Attempted to add {additional} additional partition(s), but only {} \
                     assignment(s) were specified.",
                    given.len()
                ),
            ));
        }
        self.count_mutations(additional)?;
        let first = topic.partitions.values().next();
        let replication_factor = first.map_or(1, |partition| partition.replicas.len());
        let assignments = match &requested.assignments {
            Some(given) => {
                let mut assignments = Vec::with_capacity(given.len());
                for (at, assignment) in given.iter().enumerate() {
                    let replicas: Vec<NodeId> =
                        assignment.broker_ids.iter().copied().map(NodeId).collect();
                    self.check_manual_replicas(&replicas, Some(replication_factor))?;
                    self.check_some_active(&replicas, (existing + at) as i32)?;
                    assignments.push(replicas);
                }
                assignments
            }
            None => self.place(additional, replication_factor)?,
        };
        for (at, replicas) in assignments.into_iter().enumerate() {
            let record = self.new_partition(replicas).to_record(topic.id, (existing + at) as i32);
            self.emit(record);
        }
        Ok(())
    }
}

fn topic_result(name: &str, outcome: Result<(), ApiError>) -> CreatePartitionsTopicResult {
    let (error_code, error_message) = code_and_message(outcome);
    CreatePartitionsTopicResult {
        name: name.to_owned(),
        error_code,
        error_message,
        ..Default::default()
    }
}
