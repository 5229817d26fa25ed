//! The events of real nodes, read from the trace file that they share while it grows.

use std::io::{self, Read};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use tempfile::NamedTempFile;

use crate::trace::TraceLine;

/// A trace file, and how far it was read.
#[derive(Debug)]
pub(super) struct Heard {
    file: NamedTempFile,
    /// Since 1970, as the nodes count.
    begun: Duration,
    /// The begin of a line that is being written.
    rest: Vec<u8>,
}

impl Heard {
    pub(super) fn new() -> io::Result<Self> {
        let begun = UNIX_EPOCH.elapsed().unwrap_or_default();
        Ok(Self { file: NamedTempFile::new()?, begun, rest: Vec::new() })
    }

    pub(super) fn path(&self) -> &Path {
        self.file.path()
    }

    /// What was written since the last call, each line with its time since the begin.
    pub(super) fn news(&mut self) -> Vec<(Duration, TraceLine)> {
        // What cannot be read now comes with the next call.
        let _ = self.file.read_to_end(&mut self.rest);
        let whole = self.rest.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let mut news: Vec<_> = self.rest[..whole]
            .split(|byte| *byte == b'\n')
            // A node may be killed in the middle of a line.
            .filter_map(|line| serde_json::from_slice::<TraceLine>(line).ok())
            .map(|line| (Duration::from_micros(line.at_us).saturating_sub(self.begun), line))
            .collect();
        self.rest.drain(..whole);
        news.sort_by_key(|(at, _)| *at);
        news
    }
}
