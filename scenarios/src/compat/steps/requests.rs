//! Steps that send a single client or admin request and print the response.

use anyhow::{Result, bail};
use testkit::backend::{FetchParams, FetchResult, Node, Process, Uuid};

use crate::runner::{Runner, TOPIC};
use crate::steps::{error_name, success_or_error};

impl Runner<'_> {
    /// Fetches by the id of a deleted topic.
    pub fn fetch_by_id(
        &mut self,
        node: Node,
        topic_id: Uuid,
        params: FetchParams,
    ) -> Result<FetchResult> {
        self.step(&format!(
            "a consumer fetches offset {} from b{node} by the old topic id",
            params.offset
        ))?;
        let response = self.backend().fetch_by_id(node, TOPIC, topic_id, params)?;
        self.report_fetch(response)
    }

    /// Sends ListOffsets for an ordinary or special timestamp. Returns the error code and offset.
    pub fn list_offset(
        &mut self,
        node: Node,
        version: i16,
        epoch: i32,
        time: i64,
    ) -> Result<(i16, i64)> {
        let what = match time {
            -1 => "the latest offset".to_owned(),
            -2 => "the earliest offset".to_owned(),
            -3 => "the offset with the max timestamp".to_owned(),
            other => format!("timestamp {other}"),
        };
        let since =
            if epoch >= 0 { format!(", current leader epoch {epoch}") } else { String::new() };
        self.step(&format!("send ListOffsets to b{node} for {what} (v{version}){since}"))?;
        let (code, offset) = self.backend().list_offset(node, TOPIC, version, epoch, time)?;
        self.report(&offset_or_error(code, offset), (code, offset))
    }

    /// Sends OffsetForLeaderEpoch. Returns the error code, epoch and end offset.
    pub fn epoch_end(&mut self, node: Node, current: i32, epoch: i32) -> Result<(i16, i32, i64)> {
        let since =
            if current >= 0 { format!(", current leader epoch {current}") } else { String::new() };
        self.step(&format!("send OffsetForLeaderEpoch to b{node} for epoch {epoch}{since}"))?;
        let response = self.backend().epoch_end(node, TOPIC, current, epoch)?;
        let outcome = match response {
            (0, epoch, end) => format!("epoch {epoch}, end offset {end}"),
            (code, ..) => format!("error {}", error_name(code)),
        };
        self.report(&outcome, response)
    }

    /// Deletes the records below `offset` (-1 for the high watermark). Returns the error code and
    /// low watermark.
    pub fn delete_records(&mut self, node: Node, offset: i64) -> Result<(i16, i64)> {
        let to = if offset == -1 { "the high watermark".into() } else { offset.to_string() };
        self.step(&format!("send DeleteRecords to b{node} for offsets below {to}"))?;
        let (code, low) = self.backend().delete_records(node, TOPIC, offset)?;
        self.report(&offset_or_error(code, low), (code, low))
    }

    /// Sends ElectLeaders to any running broker. Returns the partition's error code.
    pub fn elect(&mut self, unclean: bool) -> Result<i16> {
        let kind = if unclean { "an unclean election" } else { "a preferred leader election" };
        self.step(&format!("request {kind}"))?;
        let node = self.any_running()?;
        let code = self.backend().elect(node, TOPIC, unclean)?;
        self.report(&success_or_error(code), code)
    }

    /// Starts a reassignment. Fails if it is rejected.
    pub fn reassign(&mut self, replicas: &[Node]) -> Result<()> {
        self.step(&format!("reassign the partition to {replicas:?}"))?;
        let node = self.any_running()?;
        match self.backend().reassign(node, TOPIC, replicas)? {
            0 => Ok(()),
            code => bail!("reassignment to {replicas:?} failed: error {}", error_name(code)),
        }
    }

    /// Deletes the topic. Fails if the request is rejected.
    pub fn delete_topic(&mut self) -> Result<()> {
        self.step("delete the topic")?;
        let node = self.any_running()?;
        match self.backend().delete_topic(node, TOPIC)? {
            0 => {
                self.with_ledger(|ledger| ledger.forget(TOPIC));
                Ok(())
            }
            code => bail!("cannot delete the topic: error {}", error_name(code)),
        }
    }

    /// Recreates the deleted topic under the same name.
    pub fn create_topic_again(&mut self, replicas: &[Node]) -> Result<()> {
        self.step("recreate the topic under the same name")?;
        self.backend().create_topic(TOPIC, replicas, &[])
    }

    /// Creates an additional topic, whose events are not shown in the transcript.
    pub fn create_another_topic(&mut self, name: &str, replicas: &[Node]) -> Result<()> {
        self.step(&format!("create topic '{name}' with replicas {replicas:?}"))?;
        self.backend().create_topic(name, replicas, &[])
    }

    fn any_running(&mut self) -> Result<Node> {
        let running = |node: &Node| self.backend_ref().process(*node) == Process::Runs;
        match self.nodes().into_iter().find(running) {
            Some(node) => Ok(node),
            None => bail!("no node is running"),
        }
    }
}

fn offset_or_error(code: i16, offset: i64) -> String {
    if code == 0 { format!("offset {offset}") } else { format!("error {}", error_name(code)) }
}
