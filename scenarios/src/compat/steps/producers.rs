//! Steps that produce records, with or without idempotence (KIP-98).

use std::time::Duration;

use anyhow::{Result, ensure};
use testkit::backend::{Node, PendingRequest, ProduceResult, Stamp, Written};

use crate::runner::{Runner, TOPIC};
use crate::steps::{error_name, leader_hint};

const PRODUCE_TIMEOUT: Duration = Duration::from_secs(10);

impl Runner<'_> {
    /// Produces one batch to the leader and returns its base offset. Fails on an error response.
    pub fn produce(&mut self, acks: i16, values: &[&str]) -> Result<i64> {
        let leader = self.partition()?.leader;
        let written = self.produce_to(leader, acks, values, PRODUCE_TIMEOUT)?;
        ensure!(
            written.error_code == 0,
            "cannot produce {values:?}: error {}",
            error_name(written.error_code)
        );
        Ok(written.base_offset)
    }

    /// Like [`Self::produce`], with `count` records whose values are `name` followed by an index.
    pub fn write(&mut self, acks: i16, name: &str, count: usize) -> Result<i64> {
        let values: Vec<String> = (0..count).map(|at| format!("{name}{at}")).collect();
        self.produce(acks, &values.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Produces one batch to `node` and returns the response.
    pub fn produce_to(
        &mut self,
        node: Node,
        acks: i16,
        values: &[&str],
        timeout: Duration,
    ) -> Result<Written> {
        let acks_name = if acks == -1 { "all".into() } else { acks.to_string() };
        let shown = match values {
            [] => String::new(),
            [one] => (*one).to_owned(),
            [first, .., last] => format!("{first}..{last}"),
        };
        self.step(&format!("produce {shown} to b{node} with acks={acks_name}"))?;
        let values: Vec<String> = values.iter().map(ToString::to_string).collect();
        self.with_ledger(|ledger| ledger.sent(TOPIC, 0, &values, acks == 0));
        let written = self.backend().produce_to(node, TOPIC, acks, &values, timeout)?;
        if written.error_code == 0 && acks != 0 {
            self.with_ledger(|ledger| ledger.acknowledged(TOPIC, 0, written.base_offset, &values));
        }
        self.report(&produce_outcome(written.error_code, written.base_offset), written)
    }

    /// Sends a Produce request without waiting for the response; see [`Self::written`].
    pub fn send_write(&mut self, node: Node, acks: i16, value: &str) -> Result<PendingRequest> {
        let acks_name = if acks == -1 { "all".into() } else { acks.to_string() };
        self.step(&format!("produce {value} to b{node} with acks={acks_name}, without waiting"))?;
        let sent = self.requests().send_write(node, TOPIC, acks, &[value], PRODUCE_TIMEOUT)?;
        Ok(self.note_sent(sent, value))
    }

    /// Waits for the response to a pending Produce request.
    pub fn written(&mut self, sent: PendingRequest) -> Result<ProduceResult> {
        let response = self.requests().written(sent)?;
        self.note_response(sent, response.error_code, response.base_offset);
        self.report(&produce_outcome(response.error_code, response.base_offset), response)
    }

    /// Produces one record to a broker that is not the leader.
    pub fn misdirected_write(&mut self, node: Node, value: &str) -> Result<ProduceResult> {
        self.step(&format!("produce {value} to b{node}, which is not the leader"))?;
        let sent = self.requests().send_write(node, TOPIC, -1, &[value], PRODUCE_TIMEOUT)?;
        self.note_sent(sent, value);
        let response = self.requests().written(sent)?;
        self.note_response(sent, response.error_code, response.base_offset);
        self.report(
            &format!("error {}{}", error_name(response.error_code), leader_hint(response.leader)),
            response,
        )
    }

    /// Allocates a producer id through `node`.
    pub fn producer_id(&mut self, node: Node) -> Result<i64> {
        self.step(&format!("request a producer id from b{node}"))?;
        self.backend().producer_id(node)
    }

    /// Sends one idempotent record with acks=all, without waiting for the response.
    pub fn send_stamped(
        &mut self,
        node: Node,
        stamp: Stamp,
        value: &str,
    ) -> Result<PendingRequest> {
        let (epoch, sequence) = (stamp.epoch, stamp.sequence);
        self.step(&format!(
            "produce {value} to b{node}, producer epoch {epoch}, sequence {sequence}"
        ))?;
        let sent =
            self.requests().send_stamped(node, TOPIC, -1, stamp, &[value], PRODUCE_TIMEOUT)?;
        Ok(self.note_sent(sent, value))
    }

    /// Produces one idempotent record with acks=all and returns the response.
    pub fn write_stamped(
        &mut self,
        node: Node,
        stamp: Stamp,
        value: &str,
    ) -> Result<ProduceResult> {
        let sent = self.send_stamped(node, stamp, value)?;
        self.written(sent)
    }

    /// Remembers a record until [`Self::written`] reads the response to `sent`.
    pub(super) fn note_sent(&mut self, sent: PendingRequest, value: &str) -> PendingRequest {
        self.with_ledger(|ledger| ledger.sent(TOPIC, 0, &[value.to_owned()], false));
        self.pending_writes.push((sent, value.to_owned()));
        sent
    }

    pub(super) fn note_response(&mut self, sent: PendingRequest, code: i16, base_offset: i64) {
        let Some(at) = self.pending_writes.iter().position(|(known, _)| *known == sent) else {
            return;
        };
        let (_, value) = self.pending_writes.swap_remove(at);
        if code == 0 {
            self.with_ledger(|ledger| ledger.acknowledged(TOPIC, 0, base_offset, &[value]));
        }
    }
}

fn produce_outcome(code: i16, base_offset: i64) -> String {
    if code == 0 {
        format!("acknowledged at offset {base_offset}")
    } else {
        format!("error {}", error_name(code))
    }
}
