//! Adds a program's operations to a history, from the client journal.
//!
//! The journal has no fetched records, so the program's polls have an unknown result. A final read
//! of each partition that it used shows what became of the records.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::ApiKey;

use super::recording::HistoryWriter;
use super::{Harness, Host, host};
use crate::history::{Action, NOT_RECORDED, Phase, Recorder, name_of};
use crate::model::internal::{BatchState, Call, Change, ClientHistory, program_calls};
use crate::model::journal::{Cursor, Data, Journal, Partition, Request};
use crate::model::{Role, Snapshot};

/// Records beyond this much memory are left out.
const MAX_BYTES: usize = 64 << 20;
const MAX_FINAL_RECORDS: usize = 1_000_000;
const FINAL_READER: &str = "final reader";

/// What a history has taken from the journal so far.
#[derive(Debug, Default)]
pub(super) struct ProgramHistory {
    cursor: Cursor,
    clients: ClientHistory,
    /// One moment on the clocks of the history and of the journal.
    clocks: Option<(Duration, Duration)>,
    /// The partitions that the program has written or read.
    partitions: BTreeSet<(String, i32)>,
    size_bytes: usize,
    is_partial: bool,
}

impl ProgramHistory {
    /// Converts a time of the journal to one of the history.
    fn time(&self, at: Duration) -> Duration {
        let (history, journal) = self.clocks.unwrap_or_default();
        (history + at).saturating_sub(journal)
    }

    /// Records, once, that the history lacks some writes.
    fn mark_partial(&mut self, history: &Recorder, at: Duration) {
        if !std::mem::replace(&mut self.is_partial, true) {
            let error =
                format!("{NOT_RECORDED}: writes that exceed a limit of the journal or the history");
            let (at, send) = (self.time(at), Action::send::<&str>(-1, &[]));
            history.insert(at..at, ("", "unknown-0"), send, (Phase::Info, Some(error)));
        }
    }

    fn send(
        &mut self,
        request: &Request,
        batch: &Partition,
        transaction: Option<String>,
    ) -> Action {
        let base = batch.offset.filter(|_| request.acknowledged(batch));
        let mut records = Vec::new();
        for (position, record) in (0..).zip(&batch.records) {
            if record.value.as_ref().is_none_or(Data::is_whole) && self.size_bytes < MAX_BYTES {
                self.size_bytes += record.size_bytes();
                let name = name_of(record.value.as_ref().map(Data::bytes));
                records.push((base.map(|base| base + position), name));
            }
        }
        if batch.applied {
            self.partitions.insert((batch.topic.clone(), batch.partition));
        }
        Action::Send { acks: request.acks.unwrap_or(-1), records, may_repeat: false, transaction }
    }
}

/// The phase and error of a write, of which the client got `error`.
fn outcome(is_done: bool, is_rejected: bool, error: Option<&String>) -> (Phase, Option<String>) {
    if is_done {
        return (Phase::Ok, None);
    }
    let phase = if is_rejected { Phase::Fail } else { Phase::Info };
    (phase, Some(error.map_or("no response", String::as_str).to_owned()))
}

impl HistoryWriter {
    /// Records the entries since the last call and, if `is_last`, the requests that have not ended.
    fn follow(&mut self, now: Duration, journal: &Journal, is_last: bool) {
        let Some((history, now)) = self.recorder(now).map(|(it, now)| (it.clone(), now)) else {
            return;
        };
        self.program.clocks.get_or_insert((now, journal.now()));
        let page = self.program.cursor.advance(journal);
        let pending = program_calls(&page.pending).filter(|_| is_last);
        program_calls(&page.entries).chain(pending).for_each(|it| self.on_call(&history, it));
        if self.program.cursor.missed() > 0 {
            self.program.mark_partial(&history, journal.now());
        }
    }

    fn on_call(&mut self, history: &Recorder, call @ Call { entry, request, .. }: Call<'_>) {
        let during = self.program.time(entry.started())..self.program.time(entry.at());
        let insert = |partition: Option<&Partition>, act, outcome| {
            let name =
                partition.map_or(String::new(), |it| format!("{}-{}", it.topic, it.partition));
            let client = entry.client_id.as_deref().unwrap_or_default();
            history.insert(during.clone(), (client, &name), act, outcome);
        };
        // Every request of a transaction counts, because one without records can be ended too.
        let Change { transaction, attempts, .. } = self.program.clients.add(call.position, entry);
        let transaction = (transaction.zip(request.producer_id))
            .map(|((id, _), producer)| format!("{producer}-{}", id.number));
        match (call.api, request.commit.zip(transaction.clone())) {
            (_, Some((commit, transaction))) => {
                let outcome = outcome(call.succeeded(), call.is_rejected(), request.errors.first());
                insert(None, Action::End { transaction, commit }, outcome);
            }
            (ApiKey::Produce, _) => {
                let mut is_whole = request.omitted_partitions == 0;
                for (batch, attempt) in request.partitions.iter().zip(attempts) {
                    let send = self.program.send(request, batch, transaction.clone());
                    is_whole &= matches!(&send, Action::Send { records, .. } if records.len() == batch.record_count);
                    let is_rejected = attempt.batch.state == BatchState::Rejected;
                    let outcome =
                        outcome(request.acknowledged(batch), is_rejected, batch.error.as_ref());
                    insert(Some(batch), send, outcome);
                }
                if !is_whole {
                    self.program.mark_partial(history, entry.at());
                }
            }
            (ApiKey::Fetch, _) => {
                for partition in request.partitions.iter().filter(|it| request.acknowledged(it)) {
                    let Some((from, end)) = partition.offset.zip(partition.end_offset) else {
                        continue;
                    };
                    self.program.partitions.insert((partition.topic.clone(), partition.partition));
                    let is_committed = request.read_committed == Some(true);
                    let poll = if is_committed {
                        Action::poll_committed(from)
                    } else {
                        Action::poll(from)
                    };
                    let remark =
                        format!("returned records below offset {end}, with unknown values");
                    insert(Some(partition), poll, (Phase::Info, Some(remark)));
                }
            }
            _ => {}
        }
    }
}

/// The start and the end of a leader's log, if the leader can be read without waiting.
fn bounds(snapshot: &Snapshot, topic: &str, index: i32) -> Option<(i64, i64)> {
    let partition = snapshot.partition(topic, index)?;
    let leader = partition.replica(partition.leader).filter(|it| it.role == Some(Role::Leader))?;
    leader.log_start.zip(leader.log_end)
}

impl<H: Host + ?Sized> Harness<H> {
    pub(super) fn record_program(&mut self, is_last: bool) {
        host::drive(&mut self.host, |driver| {
            if let Some(journal) = driver.journal() {
                self.history.follow(driver.now(), &journal, is_last);
            }
        });
    }

    /// Completes the history of a run with the client journal, after the program has ended. It adds
    /// the remaining requests, and a `read_committed` read of each partition that the program used.
    pub fn finish_history(&mut self) {
        self.record_program(true);
        let mut used = std::mem::take(&mut self.history.program.partitions);
        // The checker would report the gaps in a compacted log as losses.
        used.retain(|(topic, _)| !self.engine.ledger().is_compacted(topic));
        if used.is_empty() {
            return;
        }
        let Ok(snapshot) = self.snapshot(false) else { return };
        for (topic, index) in used {
            let Some((from, log_end)) = bounds(&snapshot, &topic, index) else { continue };
            let Ok(read) = self.read_committed(&topic, index, from, MAX_FINAL_RECORDS) else {
                continue;
            };
            // An open transaction or a lagging high watermark hides records that are not lost.
            let is_final = read.next_offset >= log_end;
            let records =
                read.records.iter().map(|it| (it.offset, it.value_text().cloned())).collect();
            let now = self.drive(|driver| driver.now());
            if let Some((history, at)) = self.history.recorder(now) {
                let poll = Action::Poll { from, records, is_final, read_committed: true };
                let partition = format!("{topic}-{index}");
                history.insert(at..at, (FINAL_READER, &partition), poll, (Phase::Ok, None));
            }
        }
    }
}
