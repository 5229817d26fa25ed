//! Connects the action engine to a backend's client history.

use std::time::Duration;

use anyhow::Result;
use protocol::{RequestBody, ResponseBody};

use super::recording::HistoryWriter;
use crate::model::{Observer, Record};

/// The id under which an action's request is recorded. A backend's own requests count from 1.
const ACTION_REQUEST: u64 = 0;
/// The id of the first pending request. Later ones count down.
const PENDING_REQUEST: u64 = u64::MAX;

/// Records what one action does.
pub(super) struct ActionObserver<'a> {
    history: &'a mut HistoryWriter,
    /// Whether the history uses the driver's time instead of its own clock.
    is_simulated: bool,
    /// Whether the action gave up committed records.
    pub loses_data: bool,
}

impl<'a> ActionObserver<'a> {
    pub(super) fn new(history: &'a mut HistoryWriter, is_simulated: bool) -> Self {
        Self { history, is_simulated, loses_data: false }
    }

    fn time(&self, at: Duration) -> Duration {
        if self.is_simulated { at } else { self.history.elapsed() }
    }
}

impl Observer for ActionObserver<'_> {
    fn on_request(&mut self, at: Duration, request: &RequestBody) {
        self.history.begin_request(self.time(at), ACTION_REQUEST, request);
    }

    fn on_response(&mut self, at: Duration, response: &Result<ResponseBody>) {
        self.history.end_request(self.time(at), ACTION_REQUEST, response);
    }

    fn on_pending_request(&mut self, at: Duration, number: u64, request: &RequestBody) {
        self.history.begin_request(self.time(at), PENDING_REQUEST - number, request);
    }

    fn on_pending_response(&mut self, at: Duration, number: u64, response: &Result<ResponseBody>) {
        self.history.end_request(self.time(at), PENDING_REQUEST - number, response);
    }

    fn on_read(&mut self, at: Duration, topic: &str, partition: i32, records: &[Record]) {
        let pair = |record: &Record| (record.offset, record.value.clone().unwrap_or_default());
        let at = self.time(at);
        self.history.begin_read(at, topic, partition);
        self.history.end_read(at, &Ok(records.iter().map(pair).collect()));
    }

    fn on_data_loss(&mut self) {
        self.loses_data = true;
    }
}
