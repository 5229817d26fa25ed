//! Actions that send one kind of Kafka request and compare the response with the expected one.

use std::fmt::Display;
use std::time::Duration;

use anyhow::Context;
use protocol::{ApiKey, ErrorCode, RequestBody, ResponseBody};
use testkit_client::internal::{cancel_reassignment_request, set_elr_request, unregister_request};
use testkit_client::{
    delete_records_request, delete_topics_request, elect_leaders_request, epoch_end_request,
    list_offsets_request, metadata_request, reassignment_request, responses,
};

use super::state::state_name;
use super::{Run, outcome};
use crate::action::{
    CancelReassignment, DeleteRecords, DeleteTopic, Elect, EpochEnd, EpochOffset, ListOffsets,
    OffsetSpec, Reassign, error_code,
};
use crate::driver::Request;
use crate::error::{Error, ErrorKind, Result};
use crate::snapshot::State;
use crate::text::list;
use crate::{NodeId, Outcome, Target};

pub(super) const LIST_OFFSETS_VERSION: i16 = 7;
/// Longer than the timeout within any of these requests, so that the broker responds first.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(12);

/// Fails if there is an expected value and `actual` differs from it.
pub(super) fn expect<T: PartialEq + Display>(
    field: &str,
    expected: Option<T>,
    actual: T,
) -> Result<()> {
    match expected {
        Some(expected) if expected != actual => Err(mismatch(field, &expected, &actual)),
        _ => Ok(()),
    }
}

pub(super) fn mismatch(field: &str, expected: &dyn Display, actual: &dyn Display) -> Error {
    let message = format!("{field}: expected {expected}, actual {actual}");
    Error::new(ErrorKind::ExpectationFailed, message)
}

/// Checks a response's error code. Returns the outcome if it is an expected error.
pub(super) fn expect_error(expected: &Option<String>, code: i16) -> Result<Option<Outcome>> {
    let expected = expected.as_deref().map(error_code).transpose()?.unwrap_or(ErrorCode::None);
    let actual = ErrorCode::from_code(code);
    expect("error", Some(expected), actual)?;
    let error = Some(actual.to_string());
    Ok((!actual.is_none()).then(|| Outcome { error, ..outcome(format!("error {actual}")) }))
}

pub(super) fn epoch_text(end: Option<EpochOffset>) -> String {
    end.map_or("none".into(), |it| format!("epoch {}, end offset {}", it.epoch, it.end_offset))
}

impl Run<'_> {
    /// The running broker that a request goes to: `node`, or else the leader once it is serving.
    pub(super) fn recipient(
        &mut self,
        node: &Option<Target>,
        topic: &str,
        index: i32,
    ) -> Result<NodeId> {
        let node = match node {
            Some(target) => self.resolve(target)?,
            None => self.serving_leader(topic, index)?.leader,
        };
        match self.broker(node)?.state {
            State::Running => Ok(node),
            state => Err(Error::wrong_state(format!(
                "cannot send the request: node {node} is {}",
                state_name(state)
            ))),
        }
    }

    /// Sends a request once, as a client, so that client faults apply to it.
    pub(super) fn request(
        &mut self,
        node: NodeId,
        version: i16,
        body: RequestBody,
    ) -> Result<ResponseBody> {
        let request = Request { node, is_client: true, version, body, timeout: REQUEST_TIMEOUT };
        let pending = self.driver.send(request)?;
        Ok(self.driver.receive(pending)?.context("the broker sent no response")?)
    }

    pub(super) fn list_offsets(&mut self, lookup: &ListOffsets) -> Result<Outcome> {
        let (topic, index) = (lookup.topic.as_str(), lookup.partition);
        let node = self.recipient(&lookup.node, topic, index)?;
        let timestamp = match lookup.at {
            OffsetSpec::Earliest => -2,
            OffsetSpec::Latest => -1,
            OffsetSpec::Timestamp(timestamp) => timestamp,
        };
        let body = list_offsets_request(topic, index, lookup.leader_epoch.unwrap_or(-1), timestamp);
        let version = lookup
            .version
            .unwrap_or_else(|| self.negotiate(node, ApiKey::ListOffsets, LIST_OFFSETS_VERSION));
        let (code, offset) =
            responses::of_list_offsets(self.request(node, version, body.into())?)?;
        let failed = expect_error(&lookup.error, code)?;
        expect("offset", lookup.offset, offset)?;
        let found = Outcome { offset: Some(offset), ..outcome(format!("offset {offset}")) };
        Ok(Outcome { node: Some(node), ..failed.unwrap_or(found) })
    }

    pub(super) fn epoch_end(&mut self, lookup: &EpochEnd) -> Result<Outcome> {
        let (topic, index) = (lookup.topic.as_str(), lookup.partition);
        let node = self.recipient(&lookup.node, topic, index)?;
        let body = epoch_end_request(topic, index, lookup.leader_epoch.unwrap_or(-1), lookup.epoch);
        let (code, epoch, end_offset) =
            responses::of_epoch_end(self.request(node, 4, body.into())?)?;
        let failed = expect_error(&lookup.error, code)?;
        let actual = epoch_text(Some(EpochOffset { epoch, end_offset }));
        expect("found", lookup.found.map(|found| epoch_text(Some(found))), actual.clone())?;
        let found = Outcome { offset: Some(end_offset), ..outcome(actual) };
        Ok(Outcome { node: Some(node), ..failed.unwrap_or(found) })
    }

    pub(super) fn delete_records(&mut self, delete: &DeleteRecords) -> Result<Outcome> {
        let (topic, index) = (delete.topic.as_str(), delete.partition);
        let node = self.recipient(&delete.node, topic, index)?;
        let body = delete_records_request(topic, index, delete.before.unwrap_or(-1));
        let (code, start) = responses::of_delete_records(self.request(node, 2, body.into())?)?;
        let failed = expect_error(&delete.error, code)?;
        expect("log_start", delete.log_start, start)?;
        let done = Outcome { offset: Some(start), ..outcome(format!("log start offset {start}")) };
        Ok(Outcome { node: Some(node), ..failed.unwrap_or(done) })
    }

    pub(super) fn elect(&mut self, elect: &Elect) -> Result<Outcome> {
        let (topic, index) = (elect.topic.as_str(), elect.partition);
        self.existing(topic, index)?;
        // An election that is expected to fail must not relax the invariants.
        if elect.unclean && elect.error.is_none() {
            self.expect_data_loss();
        }
        let request = elect_leaders_request(topic, index, i8::from(elect.unclean));
        let what = format!("elect a leader of {topic}-{index}");
        let result = self.admin_result(&what, 2, request.into(), &|body| {
            let ResponseBody::ElectLeaders(response) = body else { return None };
            let topic = response.replica_election_results.first();
            let partition = topic.and_then(|it| it.partition_result.first());
            Some((partition.map_or(response.error_code, |it| it.error_code), None))
        })?;
        let is_repeat = result.may_have_applied && result.error == ErrorCode::ElectionNotNeeded;
        let code = if is_repeat && elect.error.is_none() { 0 } else { result.error.code() };
        let failed = expect_error(&elect.error, code)?;
        Ok(failed.unwrap_or_else(|| outcome("the election succeeded".to_owned())))
    }

    pub(super) fn reassign(&mut self, change: &Reassign) -> Result<Outcome> {
        let (topic, index) = (change.topic.as_str(), change.partition);
        self.existing(topic, index)?;
        change.replicas.iter().try_for_each(|node| self.broker(*node).map(drop))?;
        let request = reassignment_request(topic, index, &change.replicas);
        self.alter_reassignment(&format!("reassign {topic}-{index}"), request.into())?;
        Ok(outcome(format!("{topic}-{index} is moving to {}", list(&change.replicas))))
    }

    pub(super) fn cancel_reassignment(&mut self, cancel: &CancelReassignment) -> Result<Outcome> {
        let (topic, index) = (cancel.topic.as_str(), cancel.partition);
        self.existing(topic, index)?;
        let request = cancel_reassignment_request(topic, index).into();
        self.alter_reassignment(&format!("cancel the reassignment of {topic}-{index}"), request)?;
        Ok(outcome(format!("the reassignment of {topic}-{index} is cancelled")))
    }

    fn alter_reassignment(&mut self, what: &str, request: protocol::RequestBody) -> Result<()> {
        self.admin(what, 0, request, &|body| {
            let ResponseBody::AlterPartitionReassignments(response) = body else { return None };
            let result = response.responses.first().and_then(|it| it.partitions.first());
            Some(match result.filter(|_| response.error_code == 0) {
                Some(result) => (result.error_code, result.error_message.clone()),
                None => (response.error_code, response.error_message.clone()),
            })
        })
    }

    pub(super) fn unregister_broker(&mut self, target: &crate::Target) -> Result<Outcome> {
        let node = self.resolve(target)?;
        self.broker(node)?;
        let request = unregister_request(node).into();
        self.admin(&format!("unregister broker {node}"), 0, request, &|body| {
            let ResponseBody::UnregisterBroker(response) = body else { return None };
            Some((response.error_code, response.error_message.clone()))
        })?;
        Ok(Outcome { node: Some(node), ..outcome(format!("broker {node} is unregistered")) })
    }

    pub(super) fn set_elr(&mut self, is_enabled: bool) -> Result<Outcome> {
        self.admin("change the ELR feature", 1, set_elr_request(is_enabled).into(), &|body| {
            let ResponseBody::UpdateFeatures(response) = body else { return None };
            Some((response.error_code, response.error_message.clone()))
        })?;
        Ok(outcome(format!("the ELR feature is {}", if is_enabled { "on" } else { "off" })))
    }

    pub(super) fn delete_topic(&mut self, delete: &DeleteTopic) -> Result<Outcome> {
        let topic = delete.topic.as_str();
        self.existing(topic, 0)?;
        let what = format!("delete topic {topic}");
        let result =
            self.admin_result(&what, 5, delete_topics_request(&[topic]).into(), &|body| {
                let ResponseBody::DeleteTopics(response) = body else { return None };
                response.responses.first().map(|it| (it.error_code, it.error_message.clone()))
            })?;
        if !(result.may_have_applied && result.error == ErrorCode::UnknownTopicOrPartition) {
            result.check(&what)?;
        }
        self.engine.ledger().forget(topic);
        self.engine.injected().consumers.forget(topic);
        self.await_brokers(12, metadata_request(Some(&[topic])).into(), &|body| {
            matches!(body, ResponseBody::Metadata(it)
                if it.topics.iter().all(|topic| topic.error_code != 0))
        })?;
        Ok(outcome(format!("deleted topic {topic}")))
    }
}
