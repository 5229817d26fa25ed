//! DeleteTopics, by name or id (KIP-516). A duplicated name or id, or a topic specified both ways,
//! is rejected with a single result.

use std::collections::BTreeSet;

use protocol::ErrorCode;
use protocol::messages::delete_topics_response::DeletableTopicResult;
use protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use protocol::types::{TopicId, Uuid};
use security::acl::{Operation, ResourceType};

use super::duplicates::duplicates;
use super::{ApiError, ControllerState};
use crate::collections::insert_all;
use crate::records::RemoveTopic;

const NO_SUCH_NAME: &str = "This server does not host this topic-partition.";
const NO_SUCH_ID: &str = "This server does not host this topic ID.";

impl ControllerState {
    pub(super) fn on_delete_topics(
        &mut self,
        api_version: i16,
        request: &DeleteTopicsRequest,
    ) -> DeleteTopicsResponse {
        let requested: Vec<(Option<&str>, TopicId)> = if api_version >= 6 {
            request.topics.iter().map(|topic| (topic.name.as_deref(), topic.topic_id)).collect()
        } else {
            request.topic_names.iter().map(|name| (Some(name.as_str()), Uuid::ZERO)).collect()
        };
        let responses = if self.config.delete_topics {
            self.delete_each(&requested)
        } else {
            let error = match api_version {
                ..3 => invalid("Topic deletion is disabled."),
                3.. => ErrorCode::TopicDeletionDisabled.into(),
            };
            requested.iter().map(|(name, id)| not_deleted(*name, *id, error.clone())).collect()
        };
        DeleteTopicsResponse { responses, ..Default::default() }
    }

    fn delete_each(&mut self, requested: &[(Option<&str>, TopicId)]) -> Vec<DeletableTopicResult> {
        let mut responses = Vec::with_capacity(requested.len());
        let (mut names, mut ids) = (Vec::new(), Vec::new());
        for (name, id) in requested {
            match name {
                Some(name) if id.is_zero() => names.push(*name),
                None if !id.is_zero() => ids.push(*id),
                Some(_) => responses.push(not_deleted(
                    *name,
                    *id,
                    invalid("You may not specify both topic name and topic id."),
                )),
                None => responses.push(not_deleted(
                    None,
                    *id,
                    invalid("Neither topic name nor id were specified."),
                )),
            }
        }
        let given_ids: BTreeSet<TopicId> = insert_all(ids.iter().copied());
        let duplicate_names = duplicates(names.iter().copied());
        let mut rejected_ids = duplicates(ids.iter().copied());
        for name in &duplicate_names {
            responses.push(not_deleted(Some(name), Uuid::ZERO, invalid("Duplicate topic name.")));
        }
        for id in &rejected_ids {
            responses.push(not_deleted(None, *id, invalid("Duplicate topic id.")));
        }
        for name in names.into_iter().filter(|name| !duplicate_names.contains(name)) {
            let id = self.image.topic_id(name);
            // Only a client that may describe a topic learns whether it exists.
            let allowed = self.authorize_deletion(Operation::Describe, name).and_then(|()| {
                id.map_or(Ok(()), |_| self.authorize_deletion(Operation::Delete, name))
            });
            if let Err(error) = allowed {
                responses.push(not_deleted(Some(name), Uuid::ZERO, error));
                continue;
            }
            match id {
                None => {
                    let error = ApiError::new(ErrorCode::UnknownTopicOrPartition, NO_SUCH_NAME);
                    responses.push(not_deleted(Some(name), Uuid::ZERO, error));
                }
                Some(id) if given_ids.contains(&id) => {
                    let text = "The provided topic name maps to an ID that was already supplied.";
                    responses.push(not_deleted(Some(name), id, invalid(text)));
                    rejected_ids.insert(id);
                }
                Some(id) => responses.push(self.delete(id)),
            }
        }
        for id in given_ids.into_iter().filter(|id| !rejected_ids.contains(id)) {
            responses.push(self.delete(id));
        }
        responses
    }

    /// Delete on the cluster covers both operations that a deletion needs on its topic.
    fn authorize_deletion(&self, operation: Operation, name: &str) -> Result<(), ApiError> {
        if self.allows_all_topics(Operation::Delete) {
            return Ok(());
        }
        self.authorize(operation, ResourceType::Topic, name)
    }

    fn delete(&mut self, id: TopicId) -> DeletableTopicResult {
        let Some(name) = self.image.topic_name(id).map(|name| name.to_string()) else {
            return not_deleted(None, id, ApiError::new(ErrorCode::UnknownTopicId, NO_SUCH_ID));
        };
        if let Err(error) = self.authorize_deletion(Operation::Delete, &name) {
            let is_visible = self.allows_topic(Operation::Describe, &name);
            return not_deleted(is_visible.then_some(name.as_str()), id, error);
        }
        let partitions = self.image.topic(id).map_or(0, |topic| topic.partitions.len());
        if let Err(error) = self.count_mutations(partitions) {
            return not_deleted(Some(&name), id, error);
        }
        self.emit(RemoveTopic { topic_id: Some(id.into()) });
        DeletableTopicResult {
            name: Some(name),
            topic_id: id,
            error_message: None,
            ..Default::default()
        }
    }
}

fn invalid(text: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, text)
}

fn not_deleted(name: Option<&str>, topic_id: TopicId, error: ApiError) -> DeletableTopicResult {
    DeletableTopicResult {
        name: name.map(str::to_owned),
        topic_id,
        error_code: error.code.code(),
        error_message: error.message,
        ..Default::default()
    }
}
