//! Runs child processes and captures their output.

use std::io::Write;
use std::process::{Child, Command, ExitStatus, Output, Stdio};

use anyhow::{Context, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::NamedTempFile;

use super::{BINARY, retry};

/// Runs `highwater` to completion.
pub fn highwater(arguments: &[&str]) -> Output {
    Command::new(BINARY).args(arguments).output().expect("highwater runs")
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Runs a command that must succeed, and returns its stdout.
#[track_caller]
pub fn stdout_of(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("cannot run {command:?}: {error}"));
    let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
    assert!(output.status.success(), "{command:?}: {}\n{stdout}\n{stderr}", output.status);
    stdout
}

/// A background process. It is killed on drop, so a failing test leaves nothing running.
pub struct Process {
    child: Child,
    stdout: NamedTempFile,
    stderr: NamedTempFile,
}

impl Process {
    pub fn spawn(command: &mut Command) -> Process {
        let [stdout, stderr] = [(); 2].map(|()| NamedTempFile::new().expect("a file"));
        command.stdin(Stdio::piped());
        command.stdout(stdout.reopen().expect("a file")).stderr(stderr.reopen().expect("a file"));
        let child =
            command.spawn().unwrap_or_else(|error| panic!("cannot run {command:?}: {error}"));
        Process { child, stdout, stderr }
    }

    /// Starts `highwater up` without metrics ports, and waits for its `ready` line.
    pub fn up(arguments: &[&str]) -> Process {
        let mut command = Command::new(BINARY);
        let mut up = Process::spawn(command.args(["up", "--metrics-port", "0"]).args(arguments));
        up.wait_for_output("ready bootstrap=");
        up
    }

    /// The complete lines written to stdout so far.
    pub fn stdout(&self) -> String {
        complete_lines(&self.stdout)
    }

    /// The complete lines written to stderr so far.
    pub fn stderr(&self) -> String {
        complete_lines(&self.stderr)
    }

    /// Stdout followed by stderr.
    pub fn output(&self) -> String {
        self.stdout() + &self.stderr()
    }

    pub fn has_exited(&mut self) -> bool {
        self.child.try_wait().expect("a child process").is_some()
    }

    /// Waits until stdout or stderr contains `expected`. Panics if the process exits first.
    #[track_caller]
    pub fn wait_for_output(&mut self, expected: &str) {
        let output = retry(&format!("the output {expected:?}"), || {
            let (has_exited, output) = (self.has_exited(), self.output());
            ensure!(has_exited || output.contains(expected), "{output}");
            Ok(output)
        });
        assert!(output.contains(expected), "exited without printing {expected:?}:\n{output}");
    }

    #[track_caller]
    pub fn write_line(&mut self, line: &str) {
        let written = writeln!(self.child.stdin.as_mut().expect("a pipe"), "{line}");
        assert!(written.is_ok(), "{}", self.output());
    }

    /// Writes `input` to stdin and closes it. The process must then exit successfully.
    #[track_caller]
    pub fn finish_with_input(&mut self, input: &str) {
        let written = self.child.stdin.take().expect("a pipe").write_all(input.as_bytes());
        assert!(self.wait().success() && written.is_ok(), "{}", self.output());
    }

    #[track_caller]
    pub fn wait(&mut self) -> ExitStatus {
        retry("the process to exit", || self.child.try_wait()?.with_context(|| self.output()))
    }

    #[track_caller]
    pub fn signal(&mut self, signal: Signal) {
        assert!(!self.has_exited(), "exited early:\n{}", self.output());
        kill_process(Pid::from_child(&self.child), signal).expect("the signal is sent");
    }

    /// Sends a signal and waits for the process to exit.
    #[track_caller]
    pub fn stop(&mut self, signal: Signal) -> ExitStatus {
        self.signal(signal);
        self.wait()
    }

    /// Stops the process as Ctrl-C does. It must exit successfully.
    #[track_caller]
    pub fn interrupt(mut self) {
        let status = self.stop(Signal::INT);
        assert!(status.success(), "{status}:\n{}", self.output());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if the process has already been reaped.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn complete_lines(file: &NamedTempFile) -> String {
    let mut lines = text(&std::fs::read(file).expect("the output file"));
    lines.truncate(lines.rfind('\n').map_or(0, |end| end + 1));
    lines
}
