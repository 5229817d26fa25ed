//! Records the invocations and completions of client operations.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::{Action, Operation, Phase};

/// Builds a history. Clones share it, and each client runs one operation at a time.
#[derive(Clone, Debug)]
pub struct Recorder {
    /// `None` in WebAssembly, which has no clock. A simulation supplies its own times.
    started: Option<Instant>,
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug, Default)]
struct Inner {
    operations: Vec<Operation>,
    /// Operations that were recorded after their end. They get their indexes when they are merged.
    inserted: Vec<Operation>,
    clients: BTreeMap<String, Process>,
    next_process: u64,
}

#[derive(Debug, Clone)]
struct Process {
    number: u64,
    /// Partition and action of the pending operation.
    open: Option<(String, Action)>,
    /// Set after an unknown outcome. The client's next operation uses a new process.
    is_retired: bool,
}

impl Default for Recorder {
    fn default() -> Self {
        let started = cfg!(not(target_family = "wasm")).then(Instant::now);
        Self { started, inner: Arc::default() }
    }
}

impl Recorder {
    /// Creates an empty history.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the real time elapsed since the recorder was created.
    pub fn elapsed(&self) -> Duration {
        self.started.map_or(Duration::ZERO, |started| started.elapsed())
    }

    /// Returns whether `client` has invoked any operation.
    pub fn knows(&self, client: &str) -> bool {
        self.inner.lock().clients.contains_key(client)
    }

    /// Returns the client's pending action.
    pub fn open(&self, client: &str) -> Option<Action> {
        let inner = self.inner.lock();
        let open = inner.clients.get(client).and_then(|process| process.open.as_ref());
        open.map(|(_, act)| act.clone())
    }

    /// Records an invocation. If the client has a pending operation, that one never completes.
    pub fn begin(&self, at: Duration, client: &str, partition: &str, act: Action) {
        let mut inner = self.inner.lock();
        let known =
            inner.clients.get(client).filter(|known| !known.is_retired && known.open.is_none());
        let number = match known {
            Some(known) => known.number,
            None => {
                inner.next_process += 1;
                inner.next_process - 1
            }
        };
        let open = Some((partition.to_owned(), act.clone()));
        inner.clients.insert(client.to_owned(), Process { number, open, is_retired: false });
        inner.write(at, client, number, Phase::Invoke, (partition.to_owned(), act), None);
    }

    /// Completes the client's pending operation, if any. `done` is the invoked action with its
    /// results filled in.
    pub fn end(
        &self,
        at: Duration,
        client: &str,
        phase: Phase,
        done: Action,
        error: Option<String>,
    ) {
        let mut inner = self.inner.lock();
        let Some(process) = inner.clients.get_mut(client) else {
            return;
        };
        let Some((partition, _)) = process.open.take() else {
            return;
        };
        process.is_retired = phase == Phase::Info;
        let number = process.number;
        inner.write(at, client, number, phase, (partition, done), error);
    }

    /// Completes the client's pending operation with an error and no results.
    pub fn end_with_error(&self, at: Duration, client: &str, phase: Phase, error: impl ToString) {
        if let Some(act) = self.open(client) {
            self.end(at, client, phase, act, Some(error.to_string()));
        }
    }

    /// Records a seek to offset `from`.
    pub fn assign(&self, at: Duration, client: &str, partition: &str, from: i64) {
        let act = Action::Assign { from };
        self.begin(at, client, partition, act.clone());
        self.end(at, client, Phase::Ok, act, None);
    }

    /// Records an operation that has ended already, as a process of its own. The history lists it
    /// by its times. `done` is the action with its results, and `error` explains a phase but `Ok`.
    pub fn insert(
        &self,
        during: Range<Duration>,
        (client, partition): (&str, &str),
        done: Action,
        (phase, error): (Phase, Option<String>),
    ) {
        let mut inner = self.inner.lock();
        let invocation = Operation {
            index: 0,
            time: nanos(during.start),
            process: inner.next_process,
            client: client.to_owned(),
            phase: Phase::Invoke,
            partition: partition.to_owned(),
            act: done.clone().sent_at(-1).read(Vec::new()),
            error: None,
        };
        let time = nanos(during.end).max(invocation.time);
        let completion = Operation { time, phase, act: done, error, ..invocation.clone() };
        inner.next_process += 1;
        inner.inserted.extend([invocation, completion]);
    }

    /// Returns a copy of the history so far.
    pub fn operations(&self) -> Vec<Operation> {
        let inner = self.inner.lock();
        let mut operations = inner.operations.clone();
        if !inner.inserted.is_empty() {
            operations.extend(inner.inserted_before_reads());
            operations.sort_by_key(|operation| operation.time);
            (0..).zip(&mut operations).for_each(|(index, operation)| operation.index = index);
        }
        operations
    }
}

fn nanos(at: Duration) -> u64 {
    u64::try_from(at.as_nanos()).unwrap_or(u64::MAX)
}

impl Inner {
    /// The inserted operations. Their times are late by the delay of their observer, so a record's
    /// first send may have to move before the first poll that returned it.
    fn inserted_before_reads(&self) -> Vec<Operation> {
        let mut first_reads = BTreeMap::new();
        for operation in &self.operations {
            let Action::Poll { records, .. } = &operation.act else { continue };
            for (_, name) in records {
                first_reads.entry((&operation.partition, name)).or_insert(operation.time);
            }
        }
        let moved = self.inserted.iter().map(|operation| {
            let mut time = operation.time;
            if let Action::Send { records, .. } = &operation.act {
                let reads = records
                    .iter()
                    .filter_map(|(_, name)| first_reads.remove(&(&operation.partition, name)));
                time = reads.fold(time, |time, read| time.min(read.saturating_sub(1)));
            }
            Operation { time, ..operation.clone() }
        });
        moved.collect()
    }

    fn write(
        &mut self,
        at: Duration,
        client: &str,
        process: u64,
        phase: Phase,
        (partition, act): (String, Action),
        error: Option<String>,
    ) {
        self.operations.push(Operation {
            index: self.operations.len() as u64,
            time: nanos(at),
            process,
            client: client.to_owned(),
            phase,
            partition,
            act,
            error,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::check;

    #[test]
    fn inserted_operations_are_merged_by_time_and_before_their_reads() {
        let (history, at) = (Recorder::new(), Duration::from_millis);
        history.begin(at(5), "reader", "t-0", Action::poll(1));
        let read = Action::poll(1).read(vec![(1, Some("late".into()))]);
        history.end(at(6), "reader", Phase::Ok, read, None);
        let abort = Action::End { transaction: "x".into(), commit: false };
        for (start, partition, done) in [
            (1, "t-0", Action::send(-1, &["aborted"]).within("x").sent_at(0)),
            (3, "", abort),
            (7, "t-0", Action::send(-1, &["late"]).sent_at(1)),
        ] {
            history.insert(at(start)..at(start + 1), ("app", partition), done, (Phase::Ok, None));
        }
        let operations = history.operations();
        let names = Vec::from_iter(operations.iter().map(|it| it.act.to_string()));
        assert_eq!(names, ["send", "send", "abort", "abort", "poll", "send", "poll", "send"]);
        let report = check(&operations);
        assert_eq!((report.broken, report.acknowledged, report.unseen), (Vec::new(), 2, 0));
    }
}
