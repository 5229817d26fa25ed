//! A file of lines that nobody waits for: the request log, the trace.
//!
//! Lines are made where things happen and written by a thread of their own. What waits for that thread is
//! bounded; when the disk is slower, lines are dropped and counted.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;

use crate::counting::Counter;

/// Lines that may wait to be written.
pub(super) const QUEUED_LINES: usize = 8192;
/// And bytes of them.
const QUEUED_BYTES: u64 = 16 * 1024 * 1024;
/// Lines are written once so many bytes of them are there, or no more come.
const WRITTEN_AT_ONCE_BYTES: usize = 64 * 1024;
/// How long the end of a node waits for the last lines.
const LAST_PATIENCE: Duration = Duration::from_secs(2);

enum Message {
    Line(String),
    /// Answered once everything before it is written.
    Flush(SyncSender<()>),
}

/// What the two ends of the queue share.
#[derive(Debug, Default)]
struct Counts {
    queued_bytes: Counter,
    written: Counter,
    dropped: Counter,
}

/// Where lines go.
type Target = Box<dyn Write + Send>;

/// A log of lines. The default one has nowhere to write and is never on.
#[derive(Default)]
pub struct LineLog {
    on: AtomicBool,
    /// Until it is on for the first time.
    target: Mutex<Option<Target>>,
    queue: OnceLock<SyncSender<Message>>,
    counts: Arc<Counts>,
}

impl std::fmt::Debug for LineLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LineLog").field("on", &self.on).finish_non_exhaustive()
    }
}

impl LineLog {
    /// A log that appends to the file at `path`, or writes to standard error. Off at first.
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

    /// Whether lines are wanted.
    pub fn is_on(&self) -> bool {
        self.on.load(Ordering::Relaxed)
    }

    /// Turns it on or off, from the next line on.
    pub fn set_on(&self, on: bool) {
        let target = if on { self.target.lock().take() } else { None };
        if let Some(target) = target {
            self.start(target);
        }
        self.on.store(on && self.queue.get().is_some(), Ordering::Relaxed);
    }

    fn start(&self, target: Target) {
        let (queue, messages) = sync_channel(QUEUED_LINES);
        let counts = self.counts.clone();
        let writing = move || write_all(target, &messages, &counts);
        match std::thread::Builder::new().name("line-log".into()).spawn(writing) {
            Ok(_) => {
                let _ = self.queue.set(queue);
            }
            Err(error) => tracing::error!(%error, "no thread for the request log or the trace"),
        }
    }

    /// Lines written, and lines dropped because too many waited or the file took none.
    pub fn counts(&self) -> (u64, u64) {
        (self.counts.written.get(), self.counts.dropped.get())
    }

    /// Hands a line to the writing thread; drops it when that is behind.
    pub fn write(&self, line: impl FnOnce() -> String) {
        let counts = &self.counts;
        let has_room = counts.queued_bytes.get() < QUEUED_BYTES;
        let Some(queue) = self.queue.get().filter(|_| has_room) else {
            return counts.dropped.add(1);
        };
        let line = line() + "\n";
        let bytes = line.len() as u64;
        counts.queued_bytes.add(bytes);
        if queue.try_send(Message::Line(line)).is_err() {
            counts.queued_bytes.subtract(bytes);
            counts.dropped.add(1);
        }
    }

    /// Waits until all lines so far are written, but not for ever.
    pub fn flush(&self) {
        let (done, on_done) = sync_channel(1);
        if let Some(queue) = self.queue.get()
            && queue.try_send(Message::Flush(done)).is_ok()
        {
            let _ = on_done.recv_timeout(LAST_PATIENCE);
        }
    }
}

/// The writing end. Only whole lines are written, many at once: nodes may share a file.
struct Writer<'a> {
    out: Target,
    counts: &'a Counts,
    pending: Vec<u8>,
    lines: u64,
    is_failing: bool,
}

impl Writer<'_> {
    fn add(&mut self, line: &str) {
        self.counts.queued_bytes.subtract(line.len() as u64);
        self.pending.extend_from_slice(line.as_bytes());
        self.lines += 1;
        if self.pending.len() >= WRITTEN_AT_ONCE_BYTES {
            self.write();
        }
    }

    /// Writes what is there. A file that takes nothing is told once, until it takes something again.
    fn write(&mut self) {
        if self.pending.is_empty() {
            return;
        }
        match self.out.write_all(&self.pending).and_then(|()| self.out.flush()) {
            Ok(()) => {
                self.counts.written.add(self.lines);
                self.is_failing = false;
            }
            Err(error) => {
                self.counts.dropped.add(self.lines);
                if !self.is_failing {
                    tracing::warn!(%error, "the request log or the trace cannot be written");
                }
                self.is_failing = true;
            }
        }
        self.pending.clear();
        self.lines = 0;
    }
}

/// Writes lines until the log is gone.
fn write_all(out: Target, messages: &Receiver<Message>, counts: &Counts) {
    let mut writer = Writer { out, counts, pending: Vec::new(), lines: 0, is_failing: false };
    loop {
        let message = match messages.try_recv() {
            Err(TryRecvError::Empty) => {
                writer.write();
                messages.recv().ok()
            }
            message => message.ok(),
        };
        match message {
            Some(Message::Line(line)) => writer.add(&line),
            Some(Message::Flush(done)) => {
                writer.write();
                let _ = done.try_send(());
            }
            None => return writer.write(),
        }
    }
}
