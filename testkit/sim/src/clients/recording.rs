//! Records producer and consumer operations as a history ([`testkit_checker::history`]).
//!
//! A send starts with the batch's first attempt and completes when the producer learns the outcome
//! or gives up. A poll is one fetch. A position reset is recorded as an `assign`. Recording does
//! not affect the run.

use protocol::messages::{FetchRequest, FetchResponse};
use protocol::{NodeId, Offset, RequestBody, ResponseBody, TopicIdPartition};

use super::{Client, Effect, SimConsumer, Simulation};

use anyhow::{Context, Result, bail, ensure};
use testkit_checker::history::{Action, Phase, RecordName, Recorder, name_of};
use testkit_checker::invariants::{SendOutcome, SendRecord, TransactionEvent, TxnName};
use testkit_client::{fetch_partition, fetch_request, read_records};

/// Client name used for the final read.
const LAST_READER: &str = "last reader";
/// The last Fetch version that identifies topics by name.
const FETCH_BY_NAME: i16 = 12;

/// An offset and the record's name in the history.
type NamedRecord = (i64, RecordName);

/// The information about a response that the client's effects do not carry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ResponseKind {
    /// The client was woken by a timer.
    None,
    /// An incremental Fetch response without partitions.
    EmptyFetch,
    /// Any other response, or a connection failure.
    Other,
}

impl ResponseKind {
    pub(super) fn of(body: Option<&ResponseBody>) -> ResponseKind {
        match body {
            Some(ResponseBody::Fetch(FetchResponse { error_code: 0, responses, .. }))
                if responses.is_empty() =>
            {
                ResponseKind::EmptyFetch
            }
            _ => ResponseKind::Other,
        }
    }
}

fn name(partition: &TopicIdPartition) -> String {
    let partition = &partition.topic_partition;
    format!("{}-{}", partition.topic, partition.partition)
}

fn named(records: &[(Offset, bytes::Bytes)]) -> Vec<(i64, RecordName)> {
    records.iter().map(|(offset, value)| (offset.get(), name_of(Some(value)))).collect()
}

/// A transaction's name in the history.
pub(super) fn transaction_name((client, number): TxnName) -> String {
    format!("{client}-{number}")
}

/// Builds the completion of a send.
fn ended(begun: Action, sent: &SendRecord) -> (Phase, Action, Option<String>) {
    let (phase, base, error) = match sent.outcome {
        SendOutcome::Acked(base) => (Phase::Ok, base.get(), None),
        SendOutcome::Failed => (Phase::Fail, -1, Some("refused".to_owned())),
        SendOutcome::Unknown => (Phase::Info, -1, Some("not acknowledged".to_owned())),
    };
    let mut act = begun.sent_at(base);
    if let Action::Send { may_repeat, .. } = &mut act {
        *may_repeat = sent.may_repeat;
    }
    (phase, act, error)
}

impl Simulation {
    /// Starts recording producer and consumer operations.
    pub fn record_history(&mut self, recorder: Recorder) {
        self.history = Some(recorder);
    }

    /// Records a client's effects before they are applied.
    pub(super) fn record_client(&self, id: u32, reply: ResponseKind, effects: &[Effect]) {
        let Some(history) = &self.history else {
            return;
        };
        let is_recorded =
            |id: &TopicIdPartition| self.unrecorded_topic != Some(&id.topic_partition.topic);
        match self.clients.get(&id) {
            Some(Client::Producer(producer)) if is_recorded(producer.partition()) => {
                let sending = producer.sending().map(|act| (producer.partition(), act));
                self.record_producer(history, id, sending, effects);
            }
            Some(Client::TransactionalProducer(producer))
                if producer.partitions().all(is_recorded) =>
            {
                self.record_producer(history, id, producer.sending(), effects);
            }
            Some(Client::Consumer(consumer)) => {
                self.record_consumer(history, id, consumer, reply, effects);
            }
            _ => {}
        }
    }

    fn record_producer(
        &self,
        history: &Recorder,
        id: u32,
        sending: Option<(&TopicIdPartition, Action)>,
        effects: &[Effect],
    ) {
        let (at, client) = (self.now().0, format!("producer {id}"));
        let end = |name, commit| Action::End { transaction: transaction_name(name), commit };
        for effect in effects {
            match effect {
                Effect::Send { body: RequestBody::Produce(_), .. } => {
                    // A fenced producer leaves its commit or abort open, so check for a send
                    // specifically.
                    let is_retry = matches!(history.open(&client), Some(Action::Send { .. }));
                    if !is_retry && let Some((partition, act)) = &sending {
                        history.begin(at, &client, &name(partition), act.clone());
                    }
                }
                Effect::Sent(sent) => {
                    if let Some(begun @ Action::Send { .. }) = history.open(&client) {
                        let (phase, act, error) = ended(begun, sent);
                        history.end(at, &client, phase, act, error);
                    }
                }
                Effect::Transaction(name, TransactionEvent::EndRequested { commit }) => {
                    history.begin(at, &client, "", end(*name, *commit));
                }
                Effect::Transaction(name, TransactionEvent::EndAcknowledged { commit }) => {
                    history.end(at, &client, Phase::Ok, end(*name, *commit), None);
                }
                _ => {}
            }
        }
    }

    fn record_consumer(
        &self,
        history: &Recorder,
        id: u32,
        consumer: &SimConsumer,
        reply: ResponseKind,
        effects: &[Effect],
    ) {
        let (at, client) = (self.now().0, format!("consumer {id}"));
        let (partition, position) = (&name(consumer.partition()), consumer.position().get());
        let mut was_reset = false;
        for effect in effects {
            match effect {
                Effect::Read { records, .. } => {
                    if let Some(act) = history.open(&client) {
                        history.end(at, &client, Phase::Ok, act.read(named(records)), None);
                    }
                }
                Effect::OutOfRange(offset) => {
                    history.end_with_error(
                        at,
                        &client,
                        Phase::Fail,
                        format!("offset {offset} is out of range"),
                    );
                    was_reset = true;
                }
                _ => {}
            }
        }
        if reply == ResponseKind::EmptyFetch
            && let Some(act) = history.open(&client)
        {
            history.end(at, &client, Phase::Ok, act, None);
        }
        if reply != ResponseKind::None {
            history.end_with_error(at, &client, Phase::Fail, "no records in the response");
        }
        if was_reset || !history.knows(&client) {
            history.assign(at, &client, partition, position);
        }
        let fetches =
            |effect: &Effect| matches!(effect, Effect::Send { body: RequestBody::Fetch(_), .. });
        if effects.iter().any(fetches) {
            let poll =
                if consumer.reads_committed() { Action::poll_committed } else { Action::poll };
            history.begin(at, &client, partition, poll(position));
        }
    }

    /// Records a final read of the whole partition from its leader. Does nothing unless a history
    /// is being recorded.
    ///
    /// # Errors
    /// If the partition cannot be read up to its high watermark.
    pub fn record_final_read(
        &mut self,
        topic: &str,
        index: i32,
        read_committed: bool,
    ) -> Result<()> {
        let Some(history) = self.history.clone() else {
            return Ok(());
        };
        let leader = self.leads(topic, index).context("no leader")?;
        let of = if read_committed { " of committed records" } else { "" };
        let (client, partition) =
            (format!("{LAST_READER} {index}{of}"), format!("{topic}-{index}"));
        history.assign(self.now().0, &client, &partition, 0);
        let mut next = 0;
        loop {
            let act =
                Action::Poll { from: next, records: Vec::new(), is_final: true, read_committed };
            history.begin(self.now().0, &client, &partition, act.clone());
            let request = FetchRequest {
                isolation_level: read_committed.into(),
                ..fetch_request(topic, index, next)
            };
            let read = self.read_once(leader, request, next);
            let at = self.now().0;
            let (records, after, end) = match read {
                Ok(read) => read,
                Err(error) => {
                    history.end_with_error(at, &client, Phase::Fail, &error);
                    return Err(error);
                }
            };
            history.end(at, &client, Phase::Ok, act.read(records), None);
            if after >= end {
                return Ok(());
            }
            ensure!(
                after > next,
                "{partition} returned no records at offset {next}, below high watermark {end}"
            );
            next = after;
        }
    }

    /// Returns the fetched records, the next offset and the high watermark.
    fn read_once(
        &mut self,
        leader: NodeId,
        request: FetchRequest,
        from: i64,
    ) -> Result<(Vec<NamedRecord>, i64, i64)> {
        let ResponseBody::Fetch(response) = self.call(leader, FETCH_BY_NAME, request)? else {
            bail!("expected a Fetch response");
        };
        let data = fetch_partition(response)?;
        let (records, after) = read_records(&data, from)?;
        let records = records.into_iter();
        let records = records.map(|record| (record.offset, name_of(record.value.as_deref())));
        Ok((records.collect(), after, data.high_watermark))
    }
}
