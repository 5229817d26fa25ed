//! Fetch requests with an explicit session id and epoch (KIP-227).

use std::time::Duration;

use anyhow::Result;
use protocol::Uuid;
use protocol::messages::fetch_request::ForgottenTopic;

use super::requests::{FETCH_BY_ID, fetched_partition, one_fetch};
use super::{Backend, CONSUMER, FetchParams, FetchResult, Node};

/// The parameters of a fetch that creates, continues or closes a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionFetchParams {
    /// The request's version.
    pub version: i16,
    /// The session's id; 0 for none.
    pub id: i32,
    /// Session epoch: 0 creates a session and -1 closes it.
    pub epoch: i32,
    /// New parameters for the partition, or `None` to keep those cached in the session.
    pub partition: Option<FetchParams>,
    /// Whether to remove the partition from the session.
    pub forgets: bool,
}

/// The response to a session fetch.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SessionFetchResult {
    /// The top-level error code; 0 for success.
    pub error_code: i16,
    /// The session's id; 0 for none.
    pub id: i32,
    /// The partition's result, unless the response omits it.
    pub partition: Option<FetchResult>,
}

impl dyn Backend + '_ {
    /// Sends a session fetch that does not wait for new data.
    pub fn fetch_in_session(
        &mut self,
        node: Node,
        topic: &str,
        params: SessionFetchParams,
    ) -> Result<SessionFetchResult> {
        let is_by_id = params.version >= FETCH_BY_ID;
        let topic_id = if is_by_id { self.topic_id(node, topic)? } else { Uuid::ZERO };
        let wanted =
            FetchParams { version: params.version, ..params.partition.unwrap_or(CONSUMER) };
        let mut request = one_fetch(topic, topic_id, wanted, Duration::ZERO);
        (request.session_id, request.session_epoch) = (params.id, params.epoch);
        if params.partition.is_none() {
            request.topics.clear();
        }
        if params.forgets {
            request.forgotten_topics_data.push(ForgottenTopic {
                topic: if is_by_id { String::new() } else { topic.into() },
                topic_id,
                partitions: vec![0],
                ..ForgottenTopic::default()
            });
        }
        let response = self.request(node, params.version, request)?;
        let (error_code, id) = (response.error_code, response.session_id);
        let topics = response.responses.into_iter();
        let data = topics.flat_map(|topic| topic.partitions).next();
        let partition = data.map(|data| fetched_partition(data, wanted.offset)).transpose()?;
        Ok(SessionFetchResult { error_code, id, partition })
    }
}
