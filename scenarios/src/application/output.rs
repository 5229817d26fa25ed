//! The standard output and error of a user's command. Secrets are masked here, before anything stores or
//! prints them.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, IsTerminal, PipeWriter, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::process::Command;
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use super::secrets::Secrets;

/// Of a process's captured output, this much of the end is kept.
pub(super) const MAX_OUTPUT_BYTES: usize = 16 << 10;
/// A process that has left the group can keep the output pipe open indefinitely.
const END_OF_OUTPUT_TIMEOUT: Duration = Duration::from_millis(500);

/// The output of one process.
#[derive(Debug)]
pub(super) struct Output {
    /// Its end, if it is captured.
    tail: Arc<Mutex<VecDeque<u8>>>,
    /// Disconnects at the end of the output.
    pub(super) ended: Receiver<()>,
}

impl Output {
    /// Keeps the end of what `command` prints.
    pub(super) fn capture(command: &mut Command, secrets: &Arc<Secrets>) -> io::Result<Self> {
        let (tail, (sender, ended)) = (Arc::new(Mutex::new(VecDeque::new())), mpsc::channel());
        let shared = Arc::clone(&tail);
        let pipe = masking_pipe(secrets, sender, move |bytes| {
            let mut tail = shared.lock().unwrap_or_else(PoisonError::into_inner);
            tail.extend(bytes);
            let excess = tail.len().saturating_sub(MAX_OUTPUT_BYTES);
            tail.drain(..excess);
        })?;
        command.stdout(pipe.try_clone()?).stderr(pipe);
        Ok(Self { tail, ended })
    }

    /// Passes what `command` prints on to this process's own output. A terminal is inherited instead,
    /// because most programs would delay their output if it went to a pipe.
    pub(super) fn forward(command: &mut Command, secrets: &Arc<Secrets>) -> io::Result<Self> {
        let (sender, ended) = mpsc::channel();
        let pipe_to = |mut target: File| {
            let is_masked = !secrets.is_empty() && !target.is_terminal();
            // A closed output must not block or end the program.
            let write = move |bytes: &[u8]| drop(target.write_all(bytes));
            is_masked.then(|| masking_pipe(secrets, sender.clone(), write)).transpose()
        };
        let stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let stderr = File::from(io::stderr().as_fd().try_clone_to_owned()?);
        let identity = |file: &File| file.metadata().map(|status| (status.dev(), status.ino()));
        // Only a shared pipe keeps the order of the lines that go to one log.
        let is_shared = identity(&stdout)? == identity(&stderr)?;
        if let Some(pipe) = pipe_to(stdout)? {
            if is_shared {
                command.stderr(pipe.try_clone()?);
            }
            command.stdout(pipe);
        }
        if !is_shared && let Some(pipe) = pipe_to(stderr)? {
            command.stderr(pipe);
        }
        Ok(Self { tail: Arc::default(), ended })
    }

    /// Waits until all that an exited process has printed has been captured or forwarded.
    pub(super) fn wait_for_end(&self) {
        let _ = self.ended.recv_timeout(END_OF_OUTPUT_TIMEOUT);
    }

    /// What has been captured so far.
    pub(super) fn text(&self) -> String {
        let mut tail = self.tail.lock().unwrap_or_else(PoisonError::into_inner);
        String::from_utf8_lossy(tail.make_contiguous()).into_owned()
    }
}

/// A pipe whose contents reach `sink` masked. `ended` is dropped after the last of them.
fn masking_pipe(
    secrets: &Arc<Secrets>,
    ended: Sender<()>,
    sink: impl FnMut(&[u8]) + Send + 'static,
) -> io::Result<PipeWriter> {
    let ((reader, writer), secrets) = (io::pipe()?, Arc::clone(secrets));
    thread::Builder::new().name("command-output".into()).spawn(move || {
        secrets.mask_stream(reader, sink);
        drop(ended);
    })?;
    Ok(writer)
}
