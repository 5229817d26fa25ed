//! What producers and consumers do, as a history ([`testkit_checker::history`]). A send begins when its batch is sent for
//! the first time and ends when the producer knows, or gives up to know, how; a poll is one fetch. A consumer that the
//! cluster sets back is assigned anew. Nothing of this changes what happens.

use protocol::messages::{FetchRequest, FetchResponse};
use protocol::{NodeId, Offset, RequestBody, ResponseBody, TopicIdPartition};

use super::{Client, Effect, SimConsumer, Simulation};
use testkit_checker::history::{Act, Phase, RecordName, Recorder, name_of};
use testkit_checker::invariants::{SendOutcome, SendRecord, TxnEvent, TxnName};
use testkit_client::{Aborted, fetch_request, read_committed_batches};

use anyhow::{Context, Result, bail, ensure};

/// Who reads everything when a run is over.
const LAST_READER: &str = "last reader";
/// The last version in which a fetch names topics by their names.
const FETCH_BY_NAME: i16 = 12;

/// A record at its offset.
type NamedRecord = (i64, RecordName);

/// What an answer told a client, as far as its effects do not say.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Answer {
    /// There was none to wait for.
    None,
    /// A fetch's, within a session, without anything new.
    NoNews,
    /// Another, or that there is none.
    Other,
}

impl Answer {
    pub(super) fn of(body: Option<&ResponseBody>) -> Answer {
        match body {
            Some(ResponseBody::Fetch(FetchResponse { error_code: 0, responses, .. }))
                if responses.is_empty() =>
            {
                Answer::NoNews
            }
            _ => Answer::Other,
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

/// What histories call a transaction.
pub(super) fn transaction_name((client, number): TxnName) -> String {
    format!("{client}-{number}")
}

/// How a send ended.
fn ended(begun: Act, sent: &SendRecord) -> (Phase, Act, Option<String>) {
    let (phase, base, error) = match sent.outcome {
        SendOutcome::Acked(base) => (Phase::Ok, base.get(), None),
        SendOutcome::Failed => (Phase::Fail, -1, Some("refused".to_owned())),
        SendOutcome::Unknown => (Phase::Info, -1, Some("not acknowledged".to_owned())),
    };
    let mut act = begun.sent_at(base);
    if let Act::Send { may_repeat, .. } = &mut act {
        *may_repeat = sent.may_repeat;
    }
    (phase, act, error)
}

impl Simulation {
    /// From now on producers and consumers write down what they do.
    pub fn record_history(&mut self, recorder: Recorder) {
        self.history = Some(recorder);
    }

    /// Writes down what a client does next, before it is done.
    pub(super) fn record_client(&self, id: u32, answer: Answer, effects: &[Effect]) {
        let Some(history) = &self.history else {
            return;
        };
        match self.clients.get(&id) {
            Some(Client::Producer(producer)) => {
                let sending = producer.sending().map(|act| (producer.partition(), act));
                self.record_producer(history, id, sending, effects);
            }
            Some(Client::Transactor(producer)) => {
                self.record_producer(history, id, producer.sending(), effects);
            }
            Some(Client::Consumer(consumer)) => {
                self.record_consumer(history, id, consumer, answer, effects);
            }
            _ => {}
        }
    }

    fn record_producer(
        &self,
        history: &Recorder,
        id: u32,
        sending: Option<(&TopicIdPartition, Act)>,
        effects: &[Effect],
    ) {
        let (at, client) = (self.now().0, format!("producer {id}"));
        let end = |name, commit| Act::End { transaction: transaction_name(name), commit };
        for effect in effects {
            match effect {
                Effect::Send { body: RequestBody::Produce(_), .. } => {
                    // The end of a transaction stays open when its producer is fenced.
                    let is_again = matches!(history.open(&client), Some(Act::Send { .. }));
                    if !is_again && let Some((partition, act)) = &sending {
                        history.begin(at, &client, &name(partition), act.clone());
                    }
                }
                Effect::Sent(sent) => {
                    if let Some(begun @ Act::Send { .. }) = history.open(&client) {
                        let (phase, act, error) = ended(begun, sent);
                        history.end(at, &client, phase, act, error);
                    }
                }
                Effect::Transaction(name, TxnEvent::Asks { commit }) => {
                    history.begin(at, &client, "", end(*name, *commit));
                }
                Effect::Transaction(name, TxnEvent::Told { commit }) => {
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
        answer: Answer,
        effects: &[Effect],
    ) {
        let (at, client) = (self.now().0, format!("consumer {id}"));
        let (partition, position) = (&name(consumer.partition()), consumer.position().get());
        let mut is_set_back = false;
        for effect in effects {
            match effect {
                Effect::Read { records, .. } => {
                    if let Some(act) = history.open(&client) {
                        history.end(at, &client, Phase::Ok, act.read(named(records)), None);
                    }
                }
                Effect::OutOfRange(offset) => {
                    history.end_without(at, &client, Phase::Fail, format!("no offset {offset}"));
                    is_set_back = true;
                }
                _ => {}
            }
        }
        if answer == Answer::NoNews
            && let Some(act) = history.open(&client)
        {
            history.end(at, &client, Phase::Ok, act, None);
        }
        if answer != Answer::None {
            history.end_without(at, &client, Phase::Fail, "no records in the answer");
        }
        if is_set_back || !history.knows(&client) {
            history.assign(at, &client, partition, position);
        }
        let fetches =
            |effect: &Effect| matches!(effect, Effect::Send { body: RequestBody::Fetch(_), .. });
        if effects.iter().any(fetches) {
            let poll = if consumer.reads_committed() { Act::poll_committed } else { Act::poll };
            history.begin(at, &client, partition, poll(position));
        }
    }

    /// Reads a partition from its leader once more, when everything is over, if a history is written.
    ///
    /// # Errors
    /// When it cannot be read to its high watermark.
    pub fn read_finally(&mut self, topic: &str, index: i32, read_committed: bool) -> Result<()> {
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
            let act = Act::Poll { from: next, records: Vec::new(), is_final: true, read_committed };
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
                    history.end_without(at, &client, Phase::Fail, &error);
                    return Err(error);
                }
            };
            history.end(at, &client, Phase::Ok, act.read(records), None);
            if after >= end {
                return Ok(());
            }
            ensure!(after > next, "{partition} gives nothing at {next}, below {end}");
            next = after;
        }
    }

    /// Some records, the offset after them, and the high watermark.
    fn read_once(
        &mut self,
        leader: NodeId,
        request: FetchRequest,
        from: i64,
    ) -> Result<(Vec<NamedRecord>, i64, i64)> {
        let ResponseBody::Fetch(response) = self.call(leader, FETCH_BY_NAME, request)? else {
            bail!("not an answer to Fetch");
        };
        let mut topics = response.responses.into_iter();
        let data = topics.next().and_then(|topic| topic.partitions.into_iter().next());
        let data = data.context("no partition in the answer")?;
        ensure!(data.error_code == 0, "error {}", data.error_code);
        let mut records = Vec::new();
        let bytes = data.records.unwrap_or_default().read()?;
        let mut aborted = Aborted::new(data.aborted_transactions);
        let after = read_committed_batches(bytes, from, &mut aborted, &mut records)?;
        let records = records.into_iter();
        let records = records.map(|record| (record.offset, name_of(record.value.as_deref())));
        Ok((records.collect(), after, data.high_watermark))
    }
}
