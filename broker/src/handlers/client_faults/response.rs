//! The faults whose hits are decided once the response is ready: a pause after the request, and
//! those that need records. A counted hit therefore proves that the request has been handled.

use std::sync::Arc;
use std::time::Duration;

use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{FetchResponse, ShareFetchResponse, share_fetch_response};
use protocol::{ErrorCode, Records, ResponseBody};

use super::hold_for;
use super::selection::matches;
use crate::core::client_faults::InstalledRule;
use crate::core::client_faults::rule::{Effect, Filter};
use crate::core::journal::Observation;
use crate::core::reply::{Outcome, Responder};
use crate::handlers::client_service::ClientService;
use crate::handlers::entries::{Entry, is_session_error, is_share_request_error};

/// A partition of a Fetch response that has an error.
pub(crate) fn failed_partition(partition_index: i32, error_code: i16) -> PartitionData {
    let records = Some(Records::empty());
    PartitionData { partition_index, error_code, high_watermark: -1, records, ..Default::default() }
}

/// An outcome on its way to the client.
pub(super) struct Responding {
    pub(super) core: Arc<dyn ClientService>,
    pub(super) connection: Option<u64>,
    pub(super) observation: Observation,
    /// The faults that matched the request and have not been claimed yet.
    pub(super) rules: std::vec::IntoIter<Arc<InstalledRule>>,
    /// The delays that are still to pass, by fault id.
    pub(super) delays: Vec<(u64, Duration)>,
    pub(super) outcome: Outcome,
    pub(super) reply: Responder,
}

impl Responding {
    /// Claims the next fault that matches, then lets the delays pass, then replies.
    pub(super) fn advance(mut self: Box<Self>) {
        let core = self.core.clone();
        while let Some(rule) = self.rules.next() {
            if self.matches(&rule) {
                let (claimed, connection) = (rule.clone(), self.connection);
                let resume = move |is_hit| if is_hit { self.apply(&rule) } else { self.advance() };
                return core.client_faults().claim(claimed, connection, Box::new(resume));
            }
        }
        match self.delays.pop() {
            Some((id, delay)) => hold_for(&*core, id, delay, Box::new(move |_| self.advance())),
            None => (self.reply)(self.outcome),
        }
    }

    fn matches(&mut self, installed: &InstalledRule) -> bool {
        let filter = &installed.rule.filter;
        installed.can_hit()
            && !matches!(self.outcome, Outcome::Close)
            && (!filter.with_records
                || !self.partitions_with_records(filter).is_empty()
                || !self.acquired_partitions(filter).is_empty())
    }

    fn apply(mut self: Box<Self>, installed: &InstalledRule) {
        let id = installed.rule.id;
        self.observation.hit(id, installed.rule.effect.name());
        match installed.rule.effect {
            Effect::PauseAfter => return self.pause(id),
            Effect::DelayAfter(delay) => self.delays.push((id, delay)),
            Effect::DropResponse => self.outcome = Outcome::Close,
            Effect::ErrorAfter(code) => self.fail(&installed.rule.filter, code),
            // The other effects come before the request.
            _ => {}
        }
        self.advance();
    }

    fn pause(self: Box<Self>, id: u64) {
        let faults = self.core.client_faults().clone();
        let resume = move |_| {
            if self.core.client_faults().is_discarded(id) {
                (self.reply)(Outcome::Close);
            } else {
                self.advance();
            }
        };
        faults.hold(id, Box::new(resume));
    }

    /// Replaces the selected records with an error. The session stays consistent, because the
    /// client's position does not advance and records are always sent with their offsets.
    fn fail(&mut self, filter: &Filter, error_code: i16) {
        let error = ErrorCode::from_code(error_code);
        let acquired = self.acquired_partitions(filter);
        if !acquired.is_empty() {
            // The records stay acquired until their lock expires or the session ends.
            for partition in acquired {
                (partition.error_code, partition.records) = (error_code, Records::empty());
                partition.acquired_records.clear();
            }
            if is_share_request_error(error) {
                let response = ShareFetchResponse { error_code, ..ShareFetchResponse::default() };
                self.outcome = Outcome::Response(response.into());
            }
        } else if is_session_error(error) {
            let response = FetchResponse { error_code, ..FetchResponse::default() };
            self.outcome = Outcome::Response(response.into());
        }
        for partition in self.partitions_with_records(filter) {
            *partition = failed_partition(partition.partition_index, error_code);
        }
    }

    /// The partitions of a ShareFetch response that `filter` selects and that have acquired records.
    fn acquired_partitions(
        &mut self,
        filter: &Filter,
    ) -> Vec<&mut share_fetch_response::PartitionData> {
        let (Outcome::Response(ResponseBody::ShareFetch(response))
        | Outcome::Throttled(Some(ResponseBody::ShareFetch(response)), _)) = &mut self.outcome
        else {
            return Vec::new();
        };
        // The request has already matched the group.
        let (metadata, group, mut selected) =
            (self.core.metadata(), filter.group.as_deref(), Vec::new());
        for topic in &mut response.responses {
            let name = metadata.image.topic_name(topic.topic_id).map_or("", |name| &**name);
            selected.extend(topic.partitions.iter_mut().filter(|it| {
                !it.acquired_records.is_empty()
                    && matches(
                        filter,
                        Entry { group, ..Entry::partition(name, it.partition_index) },
                    )
            }));
        }
        selected
    }

    /// The partitions of a Fetch response that `filter` selects and that have records.
    fn partitions_with_records(&mut self, filter: &Filter) -> Vec<&mut PartitionData> {
        let (Outcome::Response(ResponseBody::Fetch(response))
        | Outcome::Throttled(Some(ResponseBody::Fetch(response)), _)) = &mut self.outcome
        else {
            return Vec::new();
        };
        let (metadata, mut selected) = (self.core.metadata(), Vec::new());
        for topic in &mut response.responses {
            let by_id = metadata.image.topic_name(topic.topic_id);
            let name = by_id.map_or(topic.topic.as_str(), |name| &**name);
            selected.extend(topic.partitions.iter_mut().filter(|partition| {
                partition.records.as_ref().is_some_and(|records| !records.is_empty())
                    && matches(filter, Entry::partition(name, partition.partition_index))
            }));
        }
        selected
    }
}
