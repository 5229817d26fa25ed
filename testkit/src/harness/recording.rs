//! Records client operations as a [`crate::history`]: reads of a whole partition, and Produce, EndTxn
//! and `read_committed` Fetch requests. Other requests only inspect or administer the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use protocol::messages::{FetchRequest, FetchResponse, ProduceRequest};
use protocol::records::Batches;
use protocol::{ErrorCode, RequestBody, ResponseBody};

use super::program_history::ProgramHistory;
use crate::client::{read_batches, read_records};
use crate::history::{Action, Phase, Recorder, name_of, phase_of};
use crate::model::{Observer, Record};

/// The number of an action's request. A harness's own requests count from 1.
const ACTION_REQUEST: u64 = 0;
/// The number of the first pending request of an action. Later ones count down.
const PENDING_REQUEST: u64 = u64::MAX;
const READER: &str = "reader";

/// Translates requests and responses into history entries. Does nothing until a recorder is
/// attached.
#[derive(Debug, Default)]
pub(crate) struct HistoryWriter {
    history: Option<Recorder>,
    /// For each producer id and epoch: the current transaction number, and whether EndTxn was sent.
    transactions: BTreeMap<(i64, i16), (u32, bool)>,
    /// Whether the history uses the driver's time instead of its own clock.
    is_simulated: bool,
    pub(super) program: ProgramHistory,
    /// Whether an action has given up committed records.
    #[cfg(feature = "host")]
    pub(super) loses_data: bool,
}

impl HistoryWriter {
    pub(super) fn new(is_simulated: bool) -> Self {
        Self { is_simulated, ..Self::default() }
    }

    /// The recorder, and its time for the driver's time `at`.
    pub(super) fn recorder(&self, at: Duration) -> Option<(&Recorder, Duration)> {
        let history = self.history.as_ref()?;
        Some((history, if self.is_simulated { at } else { history.elapsed() }))
    }

    pub(super) fn attach(&mut self, recorder: Recorder) {
        self.history = Some(recorder);
    }

    pub(crate) fn begin_read(&self, at: Duration, topic: &str, index: i32) {
        if let Some((history, at)) = self.recorder(at) {
            let partition = format!("{topic}-{index}");
            history.assign(at, READER, &partition, 0);
            history.begin(at, READER, &partition, Action::poll(0));
        }
    }

    pub(crate) fn end_read(&self, at: Duration, read: &Result<Vec<(i64, String)>>) {
        let Some((history, at)) = self.recorder(at) else {
            return;
        };
        match read {
            Ok(records) => {
                let named = records.iter().map(|(offset, value)| (*offset, Some(value.clone())));
                let act = Action::poll(0).read(named.collect());
                history.end(at, READER, Phase::Ok, act, None);
            }
            Err(error) => history.end_with_error(at, READER, Phase::Fail, error),
        }
    }

    pub(super) fn begin_request(&mut self, at: Duration, client: &str, request: &RequestBody) {
        if self.history.is_none() {
            return;
        }
        let started = match request {
            RequestBody::Produce(request) => self.send_of(request),
            RequestBody::Fetch(request) => committed_poll_of(request),
            RequestBody::EndTxn(end) => {
                let transaction = self.transaction((end.producer_id, end.producer_epoch), true);
                Some((String::new(), Action::End { transaction, commit: end.committed }))
            }
            _ => None,
        };
        if let (Some((partition, act)), Some((history, at))) = (started, self.recorder(at)) {
            history.begin(at, client, &partition, act);
        }
    }

    /// Names a producer's current transaction. The first write after EndTxn starts the next one.
    fn transaction(&mut self, (id, epoch): (i64, i16), ends: bool) -> String {
        let (number, has_ended) = self.transactions.entry((id, epoch)).or_insert((1, false));
        *number += u32::from(*has_ended && !ends);
        *has_ended = ends;
        format!("{id}-{epoch}-{number}")
    }

    fn send_of(&mut self, request: &ProduceRequest) -> Option<(String, Action)> {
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
        // The broker rejects a malformed batch, so its records can never be read.
        let _ = read_batches(bytes, 0, &mut records);
        let records =
            records.iter().map(|record| (None, name_of(record.value.as_deref()))).collect();
        let act = Action::Send { acks: request.acks, records, may_repeat: false, transaction };
        Some((format!("{}-{}", topic.name, data.index), act))
    }

    pub(super) fn end_request(&self, at: Duration, client: &str, response: &Result<ResponseBody>) {
        match response {
            Ok(ResponseBody::Produce(response)) => {
                let topic = response.responses.first();
                let result = topic.and_then(|topic| topic.partition_responses.first());
                if let Some(result) = result {
                    let (code, base) = (result.error_code, result.base_offset);
                    self.end_write(at, client, code, base);
                }
            }
            Ok(ResponseBody::EndTxn(end)) => self.end_write(at, client, end.error_code, -1),
            Ok(ResponseBody::Fetch(response)) => self.end_poll(at, client, response),
            Ok(_) => {}
            Err(error) => self.end_unknown(at, client, error),
        }
    }

    fn end_write(&self, at: Duration, client: &str, error_code: i16, base: i64) {
        let Some((history, at)) = self.recorder(at) else {
            return;
        };
        match (ErrorCode::from_code(error_code), history.open(client)) {
            (ErrorCode::None, Some(act)) => {
                history.end(at, client, Phase::Ok, act.sent_at(base), None);
            }
            (error, _) => history.end_with_error(at, client, phase_of(error), format!("{error:?}")),
        }
    }

    fn end_poll(&self, at: Duration, client: &str, response: &FetchResponse) {
        if let Some((history, at)) = self.recorder(at)
            && let Some(act @ Action::Poll { from, .. }) = history.open(client)
        {
            let data = response.responses.first().and_then(|topic| topic.partitions.first());
            match data.and_then(|data| read_records(data, from).ok()) {
                Some((records, _)) => {
                    let named = records
                        .iter()
                        .map(|record| (record.offset, name_of(record.value.as_deref())));
                    history.end(at, client, Phase::Ok, act.read(named.collect()), None);
                }
                None => history.end_with_error(
                    at,
                    client,
                    Phase::Fail,
                    "the response has no readable records",
                ),
            }
        }
    }

    pub(super) fn end_unknown(&self, at: Duration, client: &str, error: &anyhow::Error) {
        if let Some((history, at)) = self.recorder(at) {
            history.end_with_error(at, client, Phase::Info, error);
        }
    }
}

impl Observer for HistoryWriter {
    fn on_request(&mut self, at: Duration, request: &RequestBody) {
        self.begin_request(at, &requester(ACTION_REQUEST), request);
    }

    fn on_response(&mut self, at: Duration, response: &Result<ResponseBody>) {
        self.end_request(at, &requester(ACTION_REQUEST), response);
    }

    fn on_pending_request(&mut self, at: Duration, number: u64, request: &RequestBody) {
        self.begin_request(at, &requester(PENDING_REQUEST - number), request);
    }

    fn on_pending_response(&mut self, at: Duration, number: u64, response: &Result<ResponseBody>) {
        self.end_request(at, &requester(PENDING_REQUEST - number), response);
    }

    fn on_read(&mut self, at: Duration, topic: &str, partition: i32, records: &[Record]) {
        self.begin_read(at, topic, partition);
        if let Some((history, at)) = self.recorder(at) {
            let named = records.iter().map(|record| (record.offset, record.value_text().cloned()));
            history.end(at, READER, Phase::Ok, Action::poll(0).read(named.collect()), None);
        }
    }

    #[cfg(feature = "host")]
    fn on_data_loss(&mut self) {
        self.loses_data = true;
    }
}

/// Each individual request counts as a separate client in the history.
pub(super) fn requester(sent: u64) -> String {
    format!("request {sent}")
}

fn committed_poll_of(request: &FetchRequest) -> Option<(String, Action)> {
    let topic = request
        .topics
        .first()
        .filter(|topic| request.isolation_level == 1 && !topic.topic.is_empty())?;
    let wanted = topic.partitions.first()?;
    Some((
        format!("{}-{}", topic.topic, wanted.partition),
        Action::poll_committed(wanted.fetch_offset),
    ))
}
