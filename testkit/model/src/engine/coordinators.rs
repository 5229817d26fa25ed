//! Finds and moves coordinators, and reads committed offsets and transaction states from them.

use std::collections::{BTreeMap, BTreeSet};

use broker::core::internal_topics::{
    GROUP_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC, partition_of,
};
use protocol::messages::describe_transactions_response::TransactionState;
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::{
    DescribeTransactionsRequest, ListTransactionsRequest, OffsetFetchRequest,
};
use protocol::{ErrorCode, ResponseBody};
use testkit_client::{CoordinatorType, find_coordinator_request};

use super::state::{Observed, partition, serving};
use super::{Engine, Run};
use crate::action::{MoveCoordinator, MoveLeader};
use crate::error::{Error, Result};
use crate::text::quote;
use crate::{Driver, NodeId, Outcome, Snapshot};

pub(super) const ONGOING: &str = "Ongoing";
/// The states of a transaction that is decided but lacks markers.
pub(super) const ENDING: [&str; 3] = ["PrepareCommit", "PrepareAbort", "PrepareEpochFence"];

/// Offsets by topic and partition.
pub(super) type Offsets = BTreeMap<(String, i32), i64>;

/// A transaction that holds back `read_committed` consumers.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct OpenTransaction {
    /// The `transactional.id`.
    pub id: String,
    /// The producer id.
    pub producer_id: i64,
    /// Whether it has been committed or aborted, and only its markers are missing.
    pub is_ending: bool,
}

/// An id that has a coordinator.
#[derive(Clone, Copy)]
pub(super) enum Key<'a> {
    Group(&'a str),
    Transaction(&'a str),
    /// The [`SharePartition::key`](super::share::SharePartition::key) of a share partition.
    Share(&'a str),
}

impl<'a> Key<'a> {
    fn parts(self) -> (CoordinatorType, &'static str, &'a str) {
        match self {
            Self::Group(id) => (CoordinatorType::Group, GROUP_TOPIC, id),
            Self::Transaction(id) => (CoordinatorType::Transaction, TRANSACTION_TOPIC, id),
            Self::Share(key) => (CoordinatorType::Share, SHARE_STATE_TOPIC, key),
        }
    }

    /// The partition of an internal topic that stores it.
    pub(super) fn partition(self, snapshot: &Snapshot) -> (&'static str, i32) {
        let (_, topic, id) = self.parts();
        let found = snapshot.topics.iter().find(|it| it.name == topic);
        (topic, found.and_then(|it| partition_of(id, it.partitions.len() as i32)).unwrap_or(0))
    }

    pub(super) fn coordinator(self) -> String {
        match self {
            Self::Group(id) => format!("the coordinator of group {}", quote(id)),
            Self::Transaction(id) => format!("the coordinator of transaction {}", quote(id)),
            Self::Share(_) => "the share coordinator".to_owned(),
        }
    }
}

/// An internal topic is created on its first use. Without a controller, a snapshot may lack it.
fn is_unused(snapshot: &Snapshot, topic: &str) -> bool {
    snapshot.active_controller.is_some() && snapshot.partition(topic, 0).is_none()
}

/// The leader of a partition, if it is serving.
pub(super) fn serving_node(snapshot: &Snapshot, topic: &str, index: i32) -> Observed<NodeId> {
    let seen = partition(snapshot, topic, index)?;
    serving(snapshot, seen).map(|()| seen.leader).map_err(|it| format!("{topic}-{index}: {it}"))
}

impl Engine {
    /// The offsets that a group has committed, by topic and partition. It waits for the
    /// coordinator, but not for open transactions.
    ///
    /// # Errors
    /// The coordinator does not become available, or rejects the request.
    pub fn committed_offsets(
        &self,
        driver: &mut dyn Driver,
        group: &str,
    ) -> Result<BTreeMap<(String, i32), i64>> {
        self.inspect(driver, |run| {
            run.until_served(Key::Group(group), |run, node| run.offsets_on(node, group))
        })
    }

    /// The transactions that are not complete, sorted by id.
    ///
    /// # Errors
    /// A coordinator does not become available, or rejects the request.
    pub fn open_transactions(&self, driver: &mut dyn Driver) -> Result<Vec<OpenTransaction>> {
        let timeout = driver.timeout();
        self.inspect(driver, |run| {
            run.wait_until("the transaction coordinators", timeout, Run::list_transactions)
        })
    }
}

impl Run<'_> {
    /// No id has a coordinator until the first lookup has created the internal topic.
    pub(super) fn create_internal_topic(&mut self, key: Key<'_>) -> Result<()> {
        let (kind, topic, id) = key.parts();
        if self.driver.snapshot(true)?.partition(topic, 0).is_none() {
            let (request, what) = (find_coordinator_request(kind, id), key.coordinator());
            let version = if kind == CoordinatorType::Share { 6 } else { 4 };
            self.admin(&format!("find {what}"), version, request.into(), &|response| {
                let ResponseBody::FindCoordinator(response) = response else { return None };
                let first = response.coordinators.first()?;
                Some((first.error_code, first.error_message.clone()))
            })?;
        }
        Ok(())
    }

    pub(super) fn move_coordinator(&mut self, change: &MoveCoordinator) -> Result<Outcome> {
        let shared = match change.group.as_deref().zip(change.topic.as_deref()) {
            Some((group, topic)) => {
                Some(self.share_partition(group, topic, change.partition.unwrap_or(0))?)
            }
            None => None,
        };
        let key = match (&shared, &change.group) {
            (Some(shared), _) => Key::Share(&shared.key),
            (None, Some(group)) => Key::Group(group),
            (None, None) => Key::Transaction(change.transaction.as_deref().unwrap_or_default()),
        };
        self.create_internal_topic(key)?;
        let (topic, partition) = key.partition(&self.existing(key.parts().1, 0)?);
        let moved =
            self.move_leader(&MoveLeader { topic: topic.into(), partition, to: change.to })?;
        self.until_served(key, |run, node| match (&shared, key) {
            (Some(shared), _) => run.has_loaded(node, shared),
            (None, Key::Transaction(id)) => Ok(run.transaction_on(node, id)?.map(drop)),
            (None, group) => Ok(run.offsets_on(node, group.parts().2)?.map(drop)),
        })?;
        let summary = format!("node {} is {}", moved.node.unwrap_or(-1), key.coordinator());
        Ok(Outcome { summary, ..moved })
    }

    /// Calls `attempt` with the coordinator. If there is none yet, the id has its default state.
    pub(super) fn at_coordinator<T: Default>(
        &mut self,
        key: Key<'_>,
        attempt: impl FnOnce(&mut Self, NodeId) -> Result<Observed<T>>,
    ) -> Result<Observed<T>> {
        let snapshot = self.driver.snapshot(true)?;
        let (topic, index) = key.partition(&snapshot);
        if is_unused(&snapshot, topic) {
            return Ok(Ok(T::default()));
        }
        attempt(self, observed!(serving_node(&snapshot, topic, index)))
    }

    /// Repeats [`Run::at_coordinator`] while the coordinator is being elected or is loading.
    pub(super) fn until_served<T: Default>(
        &mut self,
        key: Key<'_>,
        mut attempt: impl FnMut(&mut Self, NodeId) -> Result<Observed<T>>,
    ) -> Result<T> {
        let timeout = self.driver.timeout();
        self.wait_until(&key.coordinator(), timeout, |run| run.at_coordinator(key, &mut attempt))
    }

    /// Sends an administrative request once.
    pub(super) fn try_call<R: protocol::Request>(
        &mut self,
        node: NodeId,
        version: i16,
        request: R,
    ) -> Observed<R::Response> {
        let response = self.call(node, version, request.into()).and_then(|it| Ok(it.try_into()?));
        response.map_err(|error| format!("node {node}: {error:#}"))
    }

    /// The coordinator responds once everything that it has written for the group is committed.
    pub(super) fn offsets_on(&mut self, node: NodeId, group: &str) -> Result<Observed<Offsets>> {
        Ok(self.fetch_offsets(node, group, None)?.map(|(offsets, _)| offsets))
    }

    /// Returns a group's offsets. If `topics` is set, it reads only those, and lists the partitions
    /// that an open transaction is committing separately.
    pub(super) fn fetch_offsets(
        &mut self,
        node: NodeId,
        group: &str,
        topics: Option<Vec<OffsetFetchRequestTopics>>,
    ) -> Result<Observed<(Offsets, Vec<String>)>> {
        let (require_stable, group_id) = (topics.is_some(), group.to_owned());
        let groups = vec![OffsetFetchRequestGroup { group_id, topics, ..Default::default() }];
        let request = OffsetFetchRequest { groups, require_stable, ..Default::default() };
        let (mut offsets, mut unstable) = (Offsets::new(), Vec::new());
        for group in observed!(self.try_call(node, 8, request)).groups {
            observed!(check_code(node, group.error_code)?);
            for topic in group.topics {
                for found in topic.partitions {
                    if found.error_code == ErrorCode::UnstableOffsetCommit.code() {
                        unstable.push(format!("{}-{}", topic.name, found.partition_index));
                        continue;
                    }
                    observed!(check_code(node, found.error_code)?);
                    if found.committed_offset >= 0 {
                        offsets.insert(
                            (topic.name.clone(), found.partition_index),
                            found.committed_offset,
                        );
                    }
                }
            }
        }
        Ok(Ok((offsets, unstable)))
    }

    /// The committed state of a transactional id. That of an unknown id is empty.
    pub(super) fn transaction_on(
        &mut self,
        node: NodeId,
        id: &str,
    ) -> Result<Observed<TransactionState>> {
        let transactional_ids = vec![id.to_owned()];
        let request = DescribeTransactionsRequest { transactional_ids, ..Default::default() };
        let found = observed!(self.try_call(node, 0, request)).transaction_states.pop();
        let found = found.filter(|it| it.error_code != ErrorCode::TransactionalIdNotFound.code());
        let found = found.unwrap_or_default();
        Ok(check_code(node, found.error_code)?.map(|()| found))
    }

    fn list_transactions(&mut self) -> Result<Observed<Vec<OpenTransaction>>> {
        let snapshot = self.driver.snapshot(true)?;
        if is_unused(&snapshot, TRANSACTION_TOPIC) {
            return Ok(Ok(Vec::new()));
        }
        let topic = snapshot.topics.iter().find(|topic| topic.name == TRANSACTION_TOPIC);
        let indexes = 0..topic.map_or(1, |topic| topic.partitions.len() as i32);
        let leaders = indexes.map(|index| serving_node(&snapshot, TRANSACTION_TOPIC, index));
        let mut open = BTreeMap::new();
        for node in observed!(leaders.collect::<Observed<BTreeSet<NodeId>>>()) {
            let state_filters = ENDING.into_iter().chain([ONGOING]).map(String::from).collect();
            let request = ListTransactionsRequest { state_filters, ..Default::default() };
            let response = observed!(self.try_call(node, 0, request));
            observed!(check_code(node, response.error_code)?);
            for listed in response.transaction_states {
                let (id, producer_id) = (listed.transactional_id, listed.producer_id);
                let is_ending = listed.transaction_state != ONGOING;
                open.insert(id.clone(), OpenTransaction { id, producer_id, is_ending });
            }
        }
        Ok(Ok(open.into_values().collect()))
    }
}

/// Treats a retriable error as a passing state, and any other as a failure.
pub(super) fn check_code(node: NodeId, code: i16) -> Result<Observed<()>> {
    let error = ErrorCode::from_code(code);
    if error.is_none() {
        return Ok(Ok(()));
    }
    let state = format!("node {node} returned {error}");
    if error.is_retriable() { Ok(Err(state)) } else { Err(Error::wrong_state(state)) }
}
