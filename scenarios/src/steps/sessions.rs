//! Steps for delayed fetches and fetch sessions (KIP-227).

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{
    Capability, FetchParams, FetchResult, Node, PendingRequest, SessionFetchParams,
    SessionFetchResult,
};

use super::error_name;
use crate::runner::{Runner, TOPIC};

/// Longer than any response timeout, so that a fetch that is not completed early fails the
/// scenario.
const MAX_WAIT: Duration = Duration::from_secs(1000);

impl Runner<'_> {
    /// Starts a long-poll fetch; see [`Self::fetched`].
    pub fn send_fetch(&mut self, node: Node, params: FetchParams) -> Result<PendingRequest> {
        let known = match params.current_epoch {
            -1 => String::new(),
            epoch => format!(", current leader epoch {epoch}"),
        };
        let (at, version) = (params.offset, params.version);
        self.step(&format!("a consumer long-polls offset {at} on b{node} (v{version}){known}"))?;
        self.backend.send_fetch(node, TOPIC, params, MAX_WAIT)
    }

    /// Pipelines a Metadata request behind the pending request `first`.
    pub fn pipeline_metadata(&mut self, first: PendingRequest) -> Result<PendingRequest> {
        self.step("the consumer sends Metadata on the same connection")?;
        self.backend.pipeline_metadata(first)
    }

    /// Returns the brokers in a pipelined Metadata response. Fails if another response arrives
    /// first.
    pub fn receive_brokers(&mut self, sent: PendingRequest) -> Result<Vec<Node>> {
        let brokers = self.backend.receive_brokers(sent)?;
        self.report(&format!("brokers {brokers:?}"), brokers)
    }

    /// Closes the connection of a pending request.
    pub fn disconnect(&mut self, sent: PendingRequest) -> Result<()> {
        self.step("the consumer closes its connection")?;
        self.backend.hang_up(sent)
    }

    /// Waits until `node` has `count` delayed fetches. Does nothing outside the simulator.
    pub fn until_waiting(&mut self, node: Node, count: usize) -> Result<()> {
        if !self.can(Capability::ExactMoments) {
            return Ok(());
        }
        self.until(&format!("the delayed fetch count is {count} on b{node}"), |backend| {
            backend.waiting_fetches(node) == Some(count)
        })
    }

    /// Waits for the response to a long-poll fetch.
    pub fn fetched(&mut self, sent: PendingRequest, params: FetchParams) -> Result<FetchResult> {
        let response = self.backend.fetched(sent, params.offset)?;
        self.report_fetch(response)
    }

    /// Sends a Fetch request that creates, continues or closes a session.
    pub fn session_fetch(
        &mut self,
        node: Node,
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
        let response = self.backend.fetch_in_session(node, TOPIC, params)?;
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
}
