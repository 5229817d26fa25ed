//! Expires group members, transactions and committed offsets at once.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ErrorCode;
use protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use protocol::messages::offset_fetch_request::OffsetFetchRequestTopics;
use protocol::messages::{DeleteGroupsRequest, OffsetDeleteRequest};

use super::coordinators::{ENDING, Key, ONGOING, Offsets, check_code};
use super::state::Observed;
use super::{Run, outcome};
use crate::action::ExpireMember;
use crate::driver::Expiry;
use crate::error::{Error, Result};
use crate::text::{count, list, quote};
use crate::{BackendKind, NodeId, Outcome};

impl Run<'_> {
    fn fire(&mut self, node: NodeId, expiry: &Expiry) -> Result<Observed<Vec<String>>> {
        if self.driver.kind() == BackendKind::Kafka {
            return self.await_expiry(node, expiry);
        }
        match self.driver.expire(node, expiry) {
            Ok(expired) => Ok(Ok(expired)),
            Err(error) if error.is::<Error>() => Err(error.into()),
            Err(error) => Ok(Err(format!("node {node}: {error:#}"))),
        }
    }

    pub(super) fn expire_members(&mut self, expire: &ExpireMember) -> Result<Outcome> {
        let ExpireMember { group, member, client_id } = expire.clone();
        let is_filtered = member.is_some() || client_id.is_some();
        let (expiry, group) = (Expiry::Members { group, member, client_id }, &expire.group);
        let mut expired = BTreeSet::new();
        let node = self.until_served(Key::Group(group), |run, node| {
            expired.extend(observed!(run.fire(node, &expiry)?));
            // Until the removal is committed, the next coordinator could load the members again.
            Ok(run.offsets_on(node, group)?.map(|_| Some(node)))
        })?;
        expired.iter().for_each(|id| self.engine.injected().consumers.expire(id));
        let summary = match expired.len() {
            0 if is_filtered => format!("group {} has no such member", quote(group)),
            0 => format!("group {} has no member", quote(group)),
            members => format!("expired {} of group {}", count(members, "member"), quote(group)),
        };
        Ok(Outcome { node, expired: expired.into_iter().collect(), ..outcome(summary) })
    }

    pub(super) fn expire_transaction(&mut self, id: &str) -> Result<Outcome> {
        let (key, expiry) = (Key::Transaction(id), Expiry::Transaction(id.to_owned()));
        // The producer whose abort has been requested. Its epoch changes when that is committed.
        let mut fenced = None;
        let node = self.until_served(key, |run, node| {
            let state = observed!(run.transaction_on(node, id)?);
            let producer = (state.producer_id, state.producer_epoch);
            if state.transaction_state != ONGOING || fenced.is_some_and(|it| it != producer) {
                return Ok(Ok(Some(node)));
            }
            if !observed!(run.fire(node, &expiry)?).is_empty() {
                fenced = Some(producer);
            }
            Ok(Err(format!("node {node} has not committed the abort")))
        })?;
        if fenced.is_none() {
            return Ok(Outcome {
                node,
                ..outcome(format!("{} has no open transaction", quote(id)))
            });
        }
        let completed = self.poll(self.lag(), |run| {
            let state =
                observed!(run.at_coordinator(key, |run, node| run.transaction_on(node, id))?);
            let state = state.transaction_state;
            Ok(if ENDING.contains(&state.as_str()) { Err(state) } else { Ok(()) })
        })?;
        let warning =
            completed.err().map(|it| format!("the abort's markers are not all written: {it}"));
        let summary = format!("aborted {} and fenced its producer", quote(id));
        Ok(Outcome { node, warning, expired: vec![id.to_owned()], ..outcome(summary) })
    }

    /// OffsetDelete spares subscribed topics, as retention does, and Apache Kafka has it too.
    pub(super) fn expire_offsets(&mut self, group: &str) -> Result<Outcome> {
        let mut before = None;
        let (node, kept) = self.until_served(Key::Group(group), |run, node| {
            let offsets = observed!(run.offsets_on(node, group)?);
            before.get_or_insert(offsets);
            observed!(run.delete_offsets(node, group)?);
            Ok(run.offsets_on(node, group)?.map(|kept| (Some(node), kept)))
        })?;
        let name = |(topic, index): &(String, i32)| format!("{topic}-{index}");
        let before = before.unwrap_or_default();
        let expired: Vec<String> =
            before.keys().filter(|it| !kept.contains_key(*it)).map(name).collect();
        let warning = (!kept.is_empty()).then(|| {
            format!(
                "group {} keeps its offsets of {}, because it has members that use them or an open \
                 transaction; stop its clients, and use expire-member or expire-transaction first",
                quote(group),
                list(&kept.keys().map(name).collect::<Vec<_>>())
            )
        });
        if let Some(warning) = warning.as_ref().filter(|_| expired.is_empty()) {
            return Err(Error::wrong_state(warning).at("group"));
        }
        let summary =
            format!("expired {} of group {}", count(expired.len(), "offset"), quote(group));
        Ok(Outcome { node, warning, expired, ..outcome(summary) })
    }

    /// Deletes what retention would: the offsets that nothing uses, and then an unused group.
    fn delete_offsets(&mut self, node: NodeId, group: &str) -> Result<Observed<()>> {
        // Only a request that names a partition reveals a transaction's first commit to it.
        let topics = self.driver.snapshot(true)?.topics.into_iter().map(|topic| {
            let partition_indexes = topic.partitions.iter().map(|it| it.partition).collect();
            OffsetFetchRequestTopics { name: topic.name, partition_indexes, ..Default::default() }
        });
        let (stable, unstable) =
            observed!(self.fetch_offsets(node, group, Some(topics.collect()))?);
        let check = |code: i16| match ErrorCode::from_code(code) {
            ErrorCode::NonEmptyGroup | ErrorCode::GroupIdNotFound => Ok(Ok(())),
            _ => check_code(node, code),
        };
        let response = observed!(self.try_call(node, 0, offset_delete_request(group, stable)));
        observed!(check(response.error_code)?);
        // A share group has no offsets, and reports that it is not found. It never expires.
        if unstable.is_empty() && response.error_code != ErrorCode::GroupIdNotFound.code() {
            let groups_names = vec![group.to_owned()];
            let request = DeleteGroupsRequest { groups_names, ..Default::default() };
            for result in observed!(self.try_call(node, 2, request)).results {
                observed!(check(result.error_code)?);
            }
        }
        Ok(Ok(()))
    }
}

fn offset_delete_request(group: &str, offsets: Offsets) -> OffsetDeleteRequest {
    let mut topics: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for (topic, partition_index) in offsets.into_keys() {
        topics.entry(topic).or_default().push(OffsetDeleteRequestPartition { partition_index });
    }
    let topics =
        topics.into_iter().map(|(name, partitions)| OffsetDeleteRequestTopic { name, partitions });
    OffsetDeleteRequest { group_id: group.to_owned(), topics: topics.collect() }
}
