//! Commands whose terminal closes, or that are killed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;
use tempfile::TempDir;

use crate::support::process::Process;
use crate::support::{BINARY, permit, wait_for};

const UP: &str = "up --port 0 --brokers 1";
const WAITS: &str = "version: 1\ntitle: t\ncluster: {brokers: 1}\ntopics: {t: }\nsteps:
- wait: {topic: t, log_end: 5}";

/// A shell script in a pseudo-terminal, with a working and a temporary directory of its own.
struct Terminal {
    emulator: Process,
    dir: TempDir,
}

impl Terminal {
    /// In `script`, `$H` is the binary.
    fn open(script: &str) -> Terminal {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("tmp")).unwrap();
        fs::write(dir.path().join("waits.yaml"), WAITS).unwrap();
        let mut command = Command::new("env");
        // The tests themselves may run under `nohup`.
        command.args(["--default-signal=HUP", "script", "-qfc", script, "/dev/null"]);
        command.env("H", BINARY).env("SHELL", "/bin/sh").env("TMPDIR", dir.path().join("tmp"));
        Terminal { emulator: Process::spawn(command.current_dir(&dir)), dir }
    }

    /// Runs `highwater`, and writes its exit status to the file `status`. Like an interactive shell,
    /// the session leader dies of the hangup, which then reaches the whole foreground process group.
    fn running(arguments: &str) -> Terminal {
        Terminal::open(&format!(r#"(trap : HUP; "$H" {arguments}; echo $? > status); :"#))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn temporary_files(&self) -> usize {
        fs::read_dir(self.path("tmp")).unwrap().count()
    }

    /// Closes the terminal, and returns the exit status once the temporary directory is empty.
    #[track_caller]
    fn close(&mut self) -> String {
        self.emulator.stop(Signal::KILL);
        let status = wait_for_line(&self.path("status"), "\n");
        wait_for("the temporary files to be removed", || self.temporary_files() == 0);
        status.trim().to_owned()
    }
}

/// Waits until the file contains `expected`, and returns its text.
#[track_caller]
fn wait_for_line(path: &Path, expected: &str) -> String {
    let read = || fs::read_to_string(path).unwrap_or_default();
    wait_for(&format!("{expected:?} in {}", path.display()), || read().contains(expected));
    read()
}

#[test]
#[ignore = "needs GNU env and util-linux's script"]
fn up_and_lab_shut_down_cleanly() {
    let _permit = permit::shared();
    for options in ["", "--lab --check", "--processes --control 0"] {
        let mut terminal = Terminal::running(&format!("{UP} {options}"));
        terminal.emulator.wait_for_output("ready bootstrap=");
        assert_ne!(terminal.temporary_files(), 0);
        assert_eq!(terminal.close(), "0", "{options}");
    }
    let mut terminal = Terminal::running("lab --port 0");
    terminal.emulator.wait_for_output("ready lab=");
    assert_eq!(terminal.close(), "0");
}

#[test]
#[ignore = "needs GNU env and util-linux's script"]
fn child_nodes_close_their_logs() {
    let _permit = permit::shared();
    let mut terminal = Terminal::running(&format!("{UP} --processes --data data"));
    terminal.emulator.wait_for_output("ready bootstrap=");
    assert_eq!(terminal.close(), "0");
    let output = fs::read_to_string(terminal.path("data/node1/output")).unwrap();
    assert!(output.trim_end().ends_with("stopped id=1"), "{output}");
}

#[test]
#[ignore = "needs GNU env and util-linux's script"]
fn runs_and_searches_leave_nothing() {
    let _permit = permit::heavy();
    for (arguments, output, status) in [
        ("scenario run waits.yaml --real -- sleep 600", "waiting for t", "130"),
        // A built-in scenario cannot be interrupted, so the signal ends the process.
        ("scenario run T01 --real", "legend", "129"),
        ("explore --jobs 1 -- sh -c 'echo > started; sleep 600'", "", "130"),
    ] {
        let mut terminal = Terminal::running(arguments);
        match output {
            "" => drop(wait_for_line(&terminal.path("started"), "\n")),
            _ => terminal.emulator.wait_for_output(output),
        }
        assert_ne!(terminal.temporary_files(), 0);
        assert_eq!(terminal.close(), status, "{arguments}");
    }
}

#[test]
#[ignore = "needs GNU env and util-linux's script"]
fn a_cluster_that_ignores_the_hangup_keeps_running() {
    let _permit = permit::shared();
    // Unlike `nohup`, this leaves the output on the terminal. The unknown key causes a warning.
    let mut terminal = Terminal::open(&format!(
        r#"(trap '' HUP; mkfifo input; echo opened
            "$H" {UP} --processes --while-stdin --set no.such.key=1 --data data < input
            echo $? > status); :"#
    ));
    terminal.emulator.wait_for_output("opened");
    terminal.emulator.stop(Signal::KILL);
    let input = fs::File::create(terminal.path("input")).unwrap();
    let properties = wait_for_line(&terminal.path("data/node1/server.properties"), "node.id");
    let address = properties.split("PLAINTEXT://").nth(1).unwrap().split([',', '\n']).next();
    wait_for("the broker to respond", || {
        let mut health = Command::new(BINARY);
        health.args(["health", "--bootstrap", address.unwrap()]).output().unwrap().status.success()
    });
    drop(input);
    assert_eq!(wait_for_line(&terminal.path("status"), "\n"), "0\n");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn nohup_is_respected_by_up_and_its_nodes() {
    let _permit = permit::shared();
    let mut command = Command::new("nohup");
    command.arg(BINARY).args(UP.split(' ')).args(["--processes", "--json"]);
    let mut up = Process::spawn(&mut command);
    up.wait_for_output("\"bootstrap\"");
    let ready: serde_json::Value = serde_json::from_str(&up.stdout()).unwrap();
    let field = |pid: &str, name: &str| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        status.lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().to_owned()
    };
    let node = ready["pids"]["1"].to_string();
    for pid in [field(&node, "PPid:"), node] {
        let ignored = u64::from_str_radix(&field(&pid, "SigIgn:"), 16).unwrap();
        assert_eq!((ignored >> (Signal::HUP.as_raw() - 1)) & 1, 1, "process {pid}");
    }
    up.interrupt();
}

#[test]
fn a_killed_cluster_leaves_no_temporary_directory() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().unwrap();
    let is_empty = || fs::read_dir(&dir).unwrap().next().is_none();
    let mut command = Command::new(BINARY);
    command.args(UP.split(' ')).arg("--processes").env("TMPDIR", dir.path());
    let mut up = Process::spawn(&mut command);
    up.wait_for_output("ready bootstrap=");
    assert!(!is_empty());
    up.stop(Signal::KILL);
    wait_for("the temporary directory to be removed", is_empty);
}
