//! Steps for transactional producers and `read_committed` consumers (KIP-98).

use anyhow::Result;
use testkit::backend::{CommittedRead, Node, ProduceResult, TransactionalProducer};

use crate::runner::{Runner, TOPIC};

impl Runner<'_> {
    /// Initializes a producer with this transactional id.
    pub fn init_transactions(&mut self, id: &str) -> Result<TransactionalProducer> {
        self.step(&format!("initialize transactional producer '{id}'"))?;
        self.backend().init_transactions(id)
    }

    /// Adds the partition to the producer's transaction. Fails if the coordinator rejects it.
    pub fn join_transaction(&mut self, producer: &TransactionalProducer) -> Result<()> {
        self.step(&format!("producer '{}' adds the partition to its transaction", producer.id))?;
        self.backend().join_transaction(producer, TOPIC)
    }

    /// Produces one record in the producer's transaction.
    pub fn write_in_transaction(
        &mut self,
        node: Node,
        producer: &TransactionalProducer,
        sequence: i32,
        value: &str,
    ) -> Result<ProduceResult> {
        self.step(&format!(
            "producer '{}' sends {value} to b{node} in its transaction",
            producer.id
        ))?;
        let sent = self.requests().send_in_transaction(node, TOPIC, producer, sequence, value)?;
        self.note_sent(sent, value);
        self.written(sent)
    }

    /// Commits or aborts the producer's transaction. Fails if the coordinator rejects it.
    pub fn end_transaction(
        &mut self,
        producer: &TransactionalProducer,
        commit: bool,
    ) -> Result<()> {
        let what = if commit { "commits" } else { "aborts" };
        self.step(&format!("producer '{}' {what}", producer.id))?;
        self.backend().end_transaction(producer, commit)
    }

    /// Waits until `node`'s last stable offset equals `offset`.
    pub fn until_last_stable(&mut self, node: Node, offset: i64) -> Result<()> {
        self.until_backend(&format!("b{node}'s last stable offset is {offset}"), |backend| {
            backend.read_committed(node, TOPIC, 0).is_ok_and(|read| read.last_stable == offset)
        })
    }

    /// Fetches from offset 0 with `read_committed` isolation.
    pub fn read_committed(&mut self, node: Node) -> Result<CommittedRead> {
        self.step(&format!("a read_committed consumer fetches from b{node}"))?;
        let read = self.backend().read_committed(node, TOPIC, 0)?;
        let (stable, aborted) = (read.last_stable, read.aborted.len());
        let records = read.records.len();
        let reported = format!(
            "records: {records}, last stable offset {stable}, aborted transactions: {aborted}"
        );
        self.report(&reported, read)
    }
}
