//! A non-blocking line writer for the request log and the trace file.
//!
//! `tracing-appender` provides the queue and the writer thread. This module adds what it lacks: a
//! limit in bytes, counts that include failed writes, and a flush that leaves the log usable. When
//! the disk falls behind, lines are dropped and counted; callers never wait for it.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use controller::gate::Gate;
use parking_lot::{Condvar, Mutex};
use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};

pub(super) const MAX_QUEUED_LINES: usize = 8192;
const MAX_QUEUED_BYTES: usize = 16 * 1024 * 1024;
/// A batch is written when it reaches this size or the queue runs empty.
const BATCH_BYTES: usize = 64 * 1024;
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// State shared with the writer thread. The lock is never held during I/O.
#[derive(Default)]
struct Progress {
    counts: Mutex<Counts>,
    batch_done: Condvar,
}

#[derive(Default)]
struct Counts {
    /// Lines admitted to the queue. Each ends up `written` or `failed`.
    accepted: u64,
    /// Lines dropped because the queue was full.
    rejected: u64,
    written: u64,
    failed: u64,
    queued_bytes: usize,
}

impl Counts {
    fn completed(&self) -> u64 {
        self.written + self.failed
    }

    fn has_room(&self) -> bool {
        self.accepted - self.completed() < MAX_QUEUED_LINES as u64
            && self.queued_bytes < MAX_QUEUED_BYTES
    }
}

type Target = Box<dyn Write + Send>;

/// A line-oriented log. The default value has no destination and cannot be enabled.
#[derive(Default)]
pub struct LineLog {
    on: AtomicBool,
    /// Moved to the writer thread when the log is first enabled.
    target: Mutex<Option<Target>>,
    worker: OnceLock<(NonBlocking, WorkerGuard)>,
    progress: Arc<Progress>,
}

impl std::fmt::Debug for LineLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LineLog").field("on", &self.on).finish_non_exhaustive()
    }
}

impl LineLog {
    /// Opens a log that appends to `path`, or to standard error if `None`. It starts disabled.
    ///
    /// # Errors
    /// The file cannot be opened.
    pub fn open(path: Option<&Path>) -> io::Result<Self> {
        let target: Target = match path {
            Some(path) => Box::new(OpenOptions::new().create(true).append(true).open(path)?),
            None => Box::new(io::stderr()),
        };
        Ok(Self::to(target))
    }

    pub(super) fn to(target: Target) -> Self {
        Self { target: Mutex::new(Some(target)), ..Self::default() }
    }

    /// Whether the log is enabled.
    pub fn is_on(&self) -> bool {
        self.on.load(Ordering::Relaxed)
    }

    /// Enables or disables the log. The writer thread starts when it is first enabled.
    pub fn set_on(&self, on: bool) {
        let target = if on { self.target.lock().take() } else { None };
        if let Some(target) = target {
            self.start(target);
        }
        self.on.store(on && self.worker.get().is_some(), Ordering::Relaxed);
    }

    fn start(&self, target: Target) {
        let progress = Arc::clone(&self.progress);
        let gate = Gate::current();
        let writer =
            BatchWriter { target, gate, progress, batch: Vec::new(), lines: 0, is_failing: false };
        // `write` enforces the limit. The extra slot is for the guard's shutdown message.
        let builder = NonBlockingBuilder::default()
            .buffered_lines_limit(MAX_QUEUED_LINES + 1)
            .thread_name("line-log");
        // The library panics if it cannot spawn a thread, which must not take the broker down.
        match catch_unwind(AssertUnwindSafe(|| builder.finish(writer))) {
            Ok(worker) => drop(self.worker.set(worker)),
            Err(_) => {
                tracing::error!("cannot start the writer thread for the request log or trace")
            }
        }
    }

    /// Returns the number of lines written and the number dropped (queue full or write failed).
    pub fn counts(&self) -> (u64, u64) {
        let counts = self.progress.counts.lock();
        (counts.written, counts.rejected + counts.failed)
    }

    /// Queues a line, or drops it if the queue is full.
    pub fn write(&self, line: impl FnOnce() -> String) {
        let has_room = self.progress.counts.lock().has_room();
        if !(has_room && self.try_enqueue(line() + "\n")) {
            self.progress.counts.lock().rejected += 1;
        }
    }

    fn try_enqueue(&self, line: String) -> bool {
        let Some((queue, _)) = self.worker.get() else { return false };
        let mut counts = self.progress.counts.lock();
        if !counts.has_room() {
            return false;
        }
        counts.accepted += 1;
        counts.queued_bytes += line.len();
        drop(counts);
        // Neither blocks nor fails: the queue has room for every accepted line.
        let _ = queue.clone().write_all(line.as_bytes());
        true
    }

    /// Waits up to two seconds for all lines queued so far to be written.
    pub fn flush(&self) {
        let mut counts = self.progress.counts.lock();
        let accepted = counts.accepted;
        let is_behind = |counts: &mut Counts| counts.completed() < accepted;
        self.progress.batch_done.wait_while_for(&mut counts, is_behind, FLUSH_TIMEOUT);
    }
}

/// Runs on the writer thread, which calls `write` once per line. Batches hold only whole lines, so
/// several nodes can append to one file.
struct BatchWriter {
    target: Target,
    gate: Option<Gate>,
    progress: Arc<Progress>,
    batch: Vec<u8>,
    lines: u64,
    /// Whether the last write failed. Only the first failure in a row is logged.
    is_failing: bool,
}

impl Write for BatchWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.batch.extend_from_slice(line);
        self.lines += 1;
        if self.batch.len() >= BATCH_BYTES {
            self.flush()?;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let passed = self.gate.as_ref().map_or(Ok(()), Gate::pass);
        let result = match passed {
            Ok(()) => self.target.write_all(&self.batch).and_then(|()| self.target.flush()),
            Err(killed) => Err(killed.into()),
        };
        if let Err(error) = &result
            && passed.is_ok()
            && !self.is_failing
        {
            tracing::warn!(%error, "cannot write the request log or trace file");
        }
        self.is_failing = result.is_err();
        let lines = std::mem::take(&mut self.lines);
        let mut counts = self.progress.counts.lock();
        match result {
            Ok(()) => counts.written += lines,
            Err(_) => counts.failed += lines,
        }
        counts.queued_bytes -= self.batch.len();
        self.batch.clear();
        self.progress.batch_done.notify_all();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frozen_node_delays_its_lines_and_a_killed_node_loses_them() {
        let (gate, log) = (Gate::default(), LineLog::to(Box::new(io::sink())));
        let start = || {
            gate.install();
            log.set_on(true);
        };
        std::thread::scope(|scope| drop(scope.spawn(start)));
        let wait_for = |expected| {
            (0..30).take_while(|_| log.counts() != expected).for_each(|_| log.flush());
            assert_eq!(log.counts(), expected);
        };
        gate.set_frozen(true);
        log.write(|| "delayed".to_owned());
        std::thread::sleep(Duration::from_millis(50));
        assert_eq!(log.counts(), (0, 0));
        gate.set_frozen(false);
        wait_for((1, 0));
        gate.kill();
        log.write(|| "lost".to_owned());
        wait_for((1, 1));
    }
}
