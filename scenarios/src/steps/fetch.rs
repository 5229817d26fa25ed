//! Steps that craft Fetch requests: as a follower, in a session (KIP-227), or with another request
//! pipelined behind them.

use std::time::Duration;

use anyhow::Result;
use testkit::client::metadata_request;
use testkit::harness::{
    CONSUMER, FetchParams, FetchResult, PendingRequest, SessionFetchParams, SessionFetchResult,
    Uuid, broker_ids, one_fetch, topic_id_in,
};
use testkit::model::NodeId;

use super::{error_name, leader_hint};
use crate::runner::{Runner, TOPIC};

/// Longer than any response timeout, so that a fetch that is not completed early fails the
/// scenario.
const MAX_WAIT: Duration = Duration::from_secs(1000);

impl Runner<'_> {
    /// Sends one Fetch request to `node`.
    pub fn fetch(&mut self, node: NodeId, params: FetchParams) -> Result<FetchResult> {
        let who = match params.replica {
            -1 => "a consumer".to_owned(),
            replica => format!("b{replica}"),
        };
        let mut description = format!("{who} fetches offset {} from b{node}", params.offset);
        if params.version != CONSUMER.version {
            description += &format!(" (v{})", params.version);
        }
        if params.near != 0 {
            description = description.replacen(
                "consumer",
                &format!("consumer in b{}'s rack", params.near),
                1,
            );
        }
        if params.replica_epoch >= 0 {
            description += &format!(", broker epoch {}", params.replica_epoch);
        }
        if params.last_epoch >= 0 {
            description += &format!(", last fetched epoch {}", params.last_epoch);
        }
        if params.current_epoch >= 0 {
            description += &format!(", current leader epoch {}", params.current_epoch);
        }
        self.step(&description)?;
        let request = one_fetch(TOPIC, self.id_for(node, params)?, params, Duration::ZERO);
        let response = self.cluster.call(node, params.version, request)?;
        self.report_fetch(FetchResult::of(response, params.offset)?)
    }

    pub(crate) fn report_fetch(&mut self, response: FetchResult) -> Result<FetchResult> {
        let outcome = match (response.error_code, response.diverging) {
            (0, Some((epoch, end))) => format!("diverging epoch: e{epoch} ends at offset {end}"),
            (0, None) if response.preferred.is_some() => {
                format!(
                    "records: {}, preferred read replica b{}",
                    response.records.len(),
                    response.preferred.unwrap_or(0)
                )
            }
            (0, None) => {
                format!("records: {}, HW {}", response.records.len(), response.high_watermark)
            }
            (code, _) => format!("error {}{}", error_name(code), leader_hint(response.leader)),
        };
        self.report(&outcome, response)
    }

    /// Returns the topic id in `node`'s metadata. Fails if the topic is unknown.
    pub fn topic_id(&mut self, node: NodeId) -> Result<Uuid> {
        topic_id_in(&self.cluster.call(node, 12, metadata_request(Some(&[TOPIC])))?)
    }

    /// Starts a long-poll fetch; see [`Self::fetched`].
    pub fn send_fetch(&mut self, node: NodeId, params: FetchParams) -> Result<PendingRequest> {
        let known = match params.current_epoch {
            -1 => String::new(),
            epoch => format!(", current leader epoch {epoch}"),
        };
        let (at, version) = (params.offset, params.version);
        self.step(&format!("a consumer long-polls offset {at} on b{node} (v{version}){known}"))?;
        let request = one_fetch(TOPIC, self.id_for(node, params)?, params, MAX_WAIT);
        self.cluster.send(node, version, request)
    }

    /// Waits for the response to a long-poll fetch.
    pub fn fetched(&mut self, sent: PendingRequest, params: FetchParams) -> Result<FetchResult> {
        let response = self.cluster.receive(sent)?.try_into()?;
        self.report_fetch(FetchResult::of(response, params.offset)?)
    }

    /// Sends a Fetch request that creates, continues or closes a session.
    pub fn session_fetch(
        &mut self,
        node: NodeId,
        params: SessionFetchParams,
    ) -> Result<SessionFetchResult> {
        let which = match (params.id, params.epoch) {
            (0, _) => "to create a session".to_owned(),
            (_, -1) => "to close its session".to_owned(),
            (_, epoch) => format!("with session epoch {epoch}"),
        };
        let what = match (params.partition, params.forgets) {
            (Some(partition), _) => format!("offset {}", partition.offset),
            (None, true) => "remove the partition".to_owned(),
            (None, false) => "no changes".to_owned(),
        };
        self.step(&format!("a consumer fetches from b{node} {which}: {what}"))?;
        let request = params.request(TOPIC, self.id_for(node, params.wanted())?);
        let response = self.cluster.call(node, params.version, request)?;
        let response = SessionFetchResult::of(response, params.wanted().offset)?;
        let session = if response.id == 0 { "no session id" } else { "session open" };
        let partition = match &response.partition {
            None => "partition omitted".to_owned(),
            Some(reported) if reported.error_code != 0 => {
                format!("error {}", error_name(reported.error_code))
            }
            Some(reported) => {
                format!("records: {}, HW {}", reported.records.len(), reported.high_watermark)
            }
        };
        let outcome = match response.error_code {
            0 => format!("{session}, {partition}"),
            code => format!("error {}, {session}", error_name(code)),
        };
        self.report(&outcome, response)
    }

    /// Pipelines a Metadata request behind the pending request `first`.
    pub fn pipeline_metadata(&mut self, first: PendingRequest) -> Result<PendingRequest> {
        self.step("the consumer sends Metadata on the same connection")?;
        self.cluster.send_behind(first, 12, metadata_request(Some(&[])))
    }

    /// Returns the brokers in a pipelined Metadata response. Fails if another response arrives
    /// first.
    pub fn receive_brokers(&mut self, sent: PendingRequest) -> Result<Vec<NodeId>> {
        let brokers = broker_ids(&self.cluster.receive(sent)?.try_into()?);
        self.report(&format!("brokers {brokers:?}"), brokers)
    }

    /// Closes the connection of a pending request.
    pub fn disconnect(&mut self, sent: PendingRequest) -> Result<()> {
        self.step("the consumer closes its connection")?;
        self.cluster.disconnect(sent)
    }

    /// The topic's id if the request's version needs it.
    fn id_for(&mut self, node: NodeId, params: FetchParams) -> Result<Uuid> {
        if params.is_by_id() { self.topic_id(node) } else { Ok(Uuid::ZERO) }
    }
}
