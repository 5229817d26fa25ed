//! What a story's clients do, as a history ([`crate::history`]): the writes of `produce_to`, the readings of
//! `read_all`, and every Produce, EndTxn and Fetch of committed records that is sent by itself. Other single requests
//! are questions, no client's work.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use protocol::messages::{FetchRequest, FetchResponse, ProduceRequest};
use protocol::records::Batches;
use protocol::{ErrorCode, RequestBody, ResponseBody};

use super::Written;
use crate::client::{Aborted, read_batches, read_committed_batches};
use crate::history::{Act, Phase, RecordName, Recorder, name_of, phase_of};

const WRITER: &str = "writer";
const READER: &str = "reader";

/// Writes down what a stage's clients do, if that is wanted.
#[derive(Debug, Default)]
pub(super) struct Notes {
    history: Option<Recorder>,
    /// By producer id and epoch: the number of its transaction, and whether the end of that was asked for.
    transactions: BTreeMap<(i64, i16), (u32, bool)>,
}

impl Notes {
    pub(super) fn take(&mut self, recorder: Recorder) {
        self.history = Some(recorder);
    }

    /// The real time since the history began.
    pub(super) fn elapsed(&self) -> Duration {
        self.history.as_ref().map_or(Duration::ZERO, Recorder::elapsed)
    }

    pub(super) fn writes(&self, at: Duration, topic: &str, acks: i16, values: &[String]) {
        if let Some(history) = &self.history {
            history.begin(at, WRITER, &format!("{topic}-0"), Act::send(acks, values));
        }
    }

    pub(super) fn has_written(&self, at: Duration, written: &Result<Written>) {
        match written {
            Ok(written) => self.end_write(at, WRITER, written.error_code, written.base_offset),
            Err(error) => self.end_unknown(at, WRITER, &error.to_string()),
        }
    }

    pub(super) fn reads(&self, at: Duration, topic: &str) {
        if let Some(history) = &self.history {
            let partition = format!("{topic}-0");
            history.assign(at, READER, &partition, 0);
            history.begin(at, READER, &partition, Act::poll(0));
        }
    }

    pub(super) fn has_read(&self, at: Duration, read: &Result<Vec<(i64, String)>>) {
        let Some(history) = &self.history else {
            return;
        };
        match read {
            Ok(records) => {
                let named = records.iter().map(|(offset, value)| (*offset, Some(value.clone())));
                let act = Act::poll(0).read(named.collect());
                history.end(at, READER, Phase::Ok, act, None);
            }
            Err(error) => history.end_without(at, READER, Phase::Fail, error),
        }
    }

    pub(super) fn sends(&mut self, at: Duration, sent: u64, request: &RequestBody) {
        let Some(history) = self.history.clone() else {
            return;
        };
        let begun = match request {
            RequestBody::Produce(request) => self.send_of(request),
            RequestBody::Fetch(request) => committed_poll_of(request),
            RequestBody::EndTxn(end) => {
                let transaction = self.transaction((end.producer_id, end.producer_epoch), true);
                Some((String::new(), Act::End { transaction, commit: end.committed }))
            }
            _ => None,
        };
        if let Some((partition, act)) = begun {
            history.begin(at, &requester(sent), &partition, act);
        }
    }

    /// The name of a producer's transaction. The first write after an end belongs to the next one.
    fn transaction(&mut self, (id, epoch): (i64, i16), ends: bool) -> String {
        let (number, has_ended) = self.transactions.entry((id, epoch)).or_insert((1, false));
        *number += u32::from(*has_ended && !ends);
        *has_ended = ends;
        format!("{id}-{epoch}-{number}")
    }

    fn send_of(&mut self, request: &ProduceRequest) -> Option<(String, Act)> {
        let topic = request.topic_data.first()?;
        let data = topic.partition_data.first()?;
        let bytes =
            data.records.clone().and_then(|records| records.read().ok()).unwrap_or_default();
        let first = Batches::new(bytes.clone()).next().and_then(Result::ok);
        let transaction = first.filter(|_| request.transactional_id.is_some()).map(|batch| {
            let view = batch.view();
            let header = view.header();
            self.transaction((header.producer_id().get(), header.producer_epoch().get()), false)
        });
        let mut records = Vec::new();
        // What is no batch is refused, and no record of it is ever read.
        let _ = read_batches(bytes, 0, &mut records);
        let records =
            records.iter().map(|record| (None, name_of(record.value.as_deref()))).collect();
        let act = Act::Send { acks: request.acks, records, may_repeat: false, transaction };
        Some((format!("{}-{}", topic.name, data.index), act))
    }

    pub(super) fn has_answer(&self, at: Duration, sent: u64, answer: &Result<ResponseBody>) {
        match answer {
            Ok(ResponseBody::Produce(response)) => {
                let topic = response.responses.first();
                let answered = topic.and_then(|topic| topic.partition_responses.first());
                if let Some(answered) = answered {
                    let (code, base) = (answered.error_code, answered.base_offset);
                    self.end_write(at, &requester(sent), code, base);
                }
            }
            Ok(ResponseBody::EndTxn(end)) => {
                self.end_write(at, &requester(sent), end.error_code, -1)
            }
            Ok(ResponseBody::Fetch(response)) => self.end_poll(at, &requester(sent), response),
            Ok(_) => {}
            Err(error) => self.end_unknown(at, &requester(sent), &error.to_string()),
        }
    }

    fn end_write(&self, at: Duration, client: &str, error_code: i16, base: i64) {
        let Some(history) = &self.history else {
            return;
        };
        match (ErrorCode::from_code(error_code), history.open(client)) {
            (ErrorCode::None, Some(act)) => {
                history.end(at, client, Phase::Ok, act.sent_at(base), None);
            }
            (error, _) => history.end_without(at, client, phase_of(error), format!("{error:?}")),
        }
    }

    fn end_poll(&self, at: Duration, client: &str, response: &FetchResponse) {
        if let Some(history) = &self.history
            && let Some(act @ Act::Poll { from, .. }) = history.open(client)
        {
            match committed_in(response, from) {
                Some(records) => history.end(at, client, Phase::Ok, act.read(records), None),
                None => history.end_without(at, client, Phase::Fail, "no records in the answer"),
            }
        }
    }

    fn end_unknown(&self, at: Duration, client: &str, error: &str) {
        if let Some(history) = &self.history {
            history.end_without(at, client, Phase::Info, error);
        }
    }
}

/// Each request that is sent by itself is a client of its own.
fn requester(sent: u64) -> String {
    format!("request {sent}")
}

fn committed_poll_of(request: &FetchRequest) -> Option<(String, Act)> {
    let topic = request
        .topics
        .first()
        .filter(|topic| request.isolation_level == 1 && !topic.topic.is_empty())?;
    let wanted = topic.partitions.first()?;
    Some((
        format!("{}-{}", topic.topic, wanted.partition),
        Act::poll_committed(wanted.fetch_offset),
    ))
}

fn committed_in(response: &FetchResponse, from: i64) -> Option<Vec<(i64, RecordName)>> {
    let data =
        response.responses.first()?.partitions.first().filter(|data| data.error_code == 0)?;
    let bytes = data.records.clone().unwrap_or_default().read().ok()?;
    let mut aborted = Aborted::new(data.aborted_transactions.clone());
    let mut records = Vec::new();
    read_committed_batches(bytes, from, &mut aborted, &mut records).ok()?;
    Some(records.iter().map(|record| (record.offset, name_of(record.value.as_deref()))).collect())
}
