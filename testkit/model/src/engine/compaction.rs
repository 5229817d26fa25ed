//! Finds out which topics are compacted, and makes a leader clean its log for `compact`.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::ResponseBody;
use protocol::messages::FetchResponse;
use protocol::records::BatchViews;
use testkit_client::{error_name, fetch_partition, fetch_request};

use super::configs::Resource;
use super::state::timed_out;
use super::{Run, outcome};
use crate::action::{Compact, FETCH_BY_NAME, Produce, Text};
use crate::error::Result;
use crate::{NodeId, Outcome};

/// The key and value of the records that are written only to roll segments.
const FILLER: &str = "filler";
const FILLER_INTERVAL: Duration = Duration::from_millis(250);

const CLEANUP_POLICY: &str = "cleanup.policy";

fn compacts(policy: &str) -> bool {
    policy.split(',').any(|it| it.trim() == "compact")
}

impl Run<'_> {
    /// Updates the ledger after a topic has been given `config`.
    pub(super) fn note_topic_config(&self, topic: &str, config: &BTreeMap<String, Text>) {
        if config.get(CLEANUP_POLICY).is_some_and(|policy| compacts(&policy.0)) {
            self.engine.ledger().mark_compacted(topic);
        }
        if config.get("remote.storage.enable").is_some_and(|it| it.0.eq_ignore_ascii_case("true")) {
            self.engine.ledger().tiered.insert(topic.to_owned());
        }
    }

    /// Requests the policy that a topic has from a default or from another client, and returns
    /// whether that changed the ledger. The request takes simulated time, so it is reserved for logs
    /// that have a gap.
    pub(super) fn discover_compaction(&mut self, topic: &str) -> Result<bool> {
        if self.engine.ledger().is_compacted(topic) {
            return Ok(false);
        }
        let request = Resource::Topic.describe_request(topic, vec![CLEANUP_POLICY.to_owned()]);
        let Ok(ResponseBody::DescribeConfigs(response)) = self.call_any(None, 4, request)? else {
            return Ok(false);
        };
        let mut configs = response.results.iter().flat_map(|result| &result.configs);
        let is_compacted = configs.any(|config| config.value.as_deref().is_some_and(compacts));
        if is_compacted {
            self.engine.ledger().mark_compacted(topic);
        }
        Ok(is_compacted)
    }

    /// The cleaner skips the active segment, and only an append rolls it.
    pub(super) fn compact(&mut self, compact: &Compact) -> Result<Outcome> {
        let Compact { topic, partition, offset, only_wait } = compact;
        let key = Some(Text(FILLER.to_owned()));
        let filler = Produce { key, ..Produce::new(topic, &[FILLER]).partition(*partition) };
        let (start, timeout) = (self.driver.running_time(), self.driver.timeout());
        let what = format!("the cleaner to remove offset {offset}");
        while self.driver.running_time().saturating_sub(start) < timeout {
            self.waiting_for(&what);
            self.driver.sleep(FILLER_INTERVAL)?;
            let (written, replicas) = if *only_wait {
                let served = self.serving_leader(topic, *partition)?;
                (Outcome { node: Some(served.leader), ..Outcome::default() }, served.isr)
            } else {
                let written = self.produce(&filler)?;
                let leader = Vec::from_iter(written.node);
                (written, leader)
            };
            let (leader, mut remains) = (written.node.unwrap_or(-1), false);
            for replica in replicas {
                remains |= self.has_record(replica, compact)?;
            }
            if !remains {
                self.discover_compaction(topic)?;
                let summary = format!("node {leader} has removed the record at offset {offset}");
                return Ok(Outcome {
                    node: written.node,
                    offset: written.offset,
                    ..outcome(summary)
                });
            }
        }
        let state = "it is still there; check cleanup.policy, segment.ms, delete.retention.ms, \
                     min.cleanable.dirty.ratio and log.cleaner.backoff.ms";
        Err(timed_out(timeout, &what, state))
    }

    /// Unlike a consumer, this also sees transaction markers.
    fn has_record(&mut self, node: NodeId, at: &Compact) -> anyhow::Result<bool> {
        let request = fetch_request(&at.topic, at.partition, at.offset);
        let response = self.call(node, FETCH_BY_NAME, request.into())?;
        let data = fetch_partition(FetchResponse::try_from(response)?)?;
        anyhow::ensure!(data.error_code == 0, "cannot fetch: {}", error_name(data.error_code));
        let mut records = Vec::new();
        super::consume::decode(&data, at.offset, &mut records)?;
        let bytes = data.records.unwrap_or_default().read()?;
        let first = BatchViews::new(&bytes).next().transpose()?;
        let is_marker = first.is_some_and(|batch| {
            batch.is_control() && batch.base_offset().get() == at.offset && batch.count() > 0
        });
        Ok(is_marker || records.first().is_some_and(|record| record.offset == at.offset))
    }
}
