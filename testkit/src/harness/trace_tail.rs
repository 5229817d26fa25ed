//! Tails the trace file shared by the nodes of a real cluster.

use std::io::{self, Read};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use tempfile::NamedTempFile;

use crate::model::driver::TraceEvent;
use crate::real::ExitGuard;
use crate::trace::TraceLine;

/// A temporary trace file and its read position.
#[derive(Debug)]
pub(super) struct TraceTail {
    file: NamedTempFile,
    /// Creation time since the Unix epoch, the time base of the nodes' events.
    started: Duration,
    /// An incomplete last line.
    rest: Vec<u8>,
    /// Removes the file if this process is killed.
    _guard: ExitGuard,
}

impl TraceTail {
    pub(super) fn new() -> io::Result<Self> {
        let started = UNIX_EPOCH.elapsed().unwrap_or_default();
        let file = NamedTempFile::new()?;
        let guard = ExitGuard::new(r#"rm -f -- "$1""#, &[file.path().as_os_str()]);
        Ok(Self { file, started, rest: Vec::new(), _guard: guard })
    }

    pub(super) fn path(&self) -> &Path {
        self.file.path()
    }

    /// The current time on the clock of the events.
    pub(super) fn elapsed(&self) -> Duration {
        UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(self.started)
    }

    /// Returns the events written since the last call, with times relative to the file's creation.
    pub(super) fn new_events(&mut self) -> Vec<TraceEvent> {
        // After a read error, the next call picks up the remaining bytes.
        let _ = self.file.read_to_end(&mut self.rest);
        let whole = self.rest.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let mut new_events: Vec<_> = self.rest[..whole]
            .split(|byte| *byte == b'\n')
            // A node may be killed in the middle of a line.
            .filter_map(|line| serde_json::from_slice::<TraceLine>(line).ok())
            .map(|line| {
                let at = Duration::from_micros(line.at_us).saturating_sub(self.started);
                TraceEvent::new(at, line.node, line.event)
            })
            .collect();
        self.rest.drain(..whole);
        new_events.sort_by_key(|event| event.at);
        new_events
    }
}
