//! `highwater scenario` with files, directories, JUnit reports and a user's command.

use std::fs;
use std::path::Path;
use std::process::Command;

use rustix::process::Signal;
use tempfile::TempDir;

use crate::support::process::{Process, text};
use crate::support::{BINARY, load, permit, wait_for, workspace_root};

const PASSING: &str = "version: 1\ntitle: t\ncluster: {brokers: 1}\ntopics: {t: }\nsteps:\n";

/// A working directory with some files in it.
pub(crate) struct Project(pub(crate) TempDir);

impl Project {
    pub(crate) fn new(files: &[(&str, &str)]) -> Project {
        let project = Project(tempfile::tempdir().expect("a directory"));
        for (name, contents) in files {
            let path = project.0.path().join(name);
            fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
            fs::write(path, contents).expect("a file");
        }
        project
    }

    pub(crate) fn command(&self, words: &str, script: Option<&str>) -> Command {
        let mut command = Command::new(BINARY);
        command.current_dir(&self.0).args(words.split(' '));
        command.args(script.iter().flat_map(|script| ["--", "sh", "-c", script, BINARY]));
        command
    }

    /// Runs `highwater`, checks its exit status, and returns stdout followed by stderr. In `script`,
    /// `$0` is the binary.
    #[track_caller]
    pub(crate) fn run(&self, words: &str, script: Option<&str>, status: i32) -> String {
        let output = self.command(words, script).output().expect("highwater runs");
        let printed = text(&output.stdout) + &text(&output.stderr);
        assert_eq!(output.status.code(), Some(status), "{printed}");
        printed
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap_or_default()
    }

    /// Waits until the processes whose ids are in the file `pid` have ended.
    pub(crate) fn wait_for_exit(&self) {
        let pids = self.read("pid");
        assert!(!pids.trim().is_empty(), "the command did not start");
        for pid in pids.lines() {
            wait_for("the command's child to end", || {
                let signal = Command::new("sh").args(["-c", "kill -0 $0", pid]).output();
                let status = fs::read_to_string(Path::new("/proc").join(pid).join("stat"));
                // Without an init process, an orphan stays a zombie.
                !signal.expect("sh runs").status.success()
                    || status.is_ok_and(|it| it.contains(") Z"))
            });
        }
    }
}

fn acks_one_loss() -> String {
    fs::read_to_string(workspace_root().join("testdata/scenarios/acks-one-loss.yaml"))
        .expect("the sample")
}

fn with_steps(steps: &str) -> String {
    PASSING.replace("{brokers: 1}", &load::fast_yaml(1)) + steps + "\n"
}

#[track_caller]
pub(crate) fn assert_contains(printed: &str, expected: &[&str]) {
    let mut rest = printed;
    for part in expected {
        let found = rest.split_once(part);
        rest = found.unwrap_or_else(|| panic!("{part:?} is missing or out of order:\n{printed}")).1;
    }
}

#[test]
fn acks_one_loss_passes_on_real_processes() {
    let _permit = permit::shared();
    let project = Project::new(&[("a.yaml", &acks_one_loss())]);
    let timeouts = load::timeout_options().join(" ");
    let words = format!("scenario run a.yaml --real --history h.jsonl {timeouts}");
    let printed = project.run(&words, None, 0);
    assert_contains(&printed, &["a (real): An isolated leader", "result: PASSED"]);
    project.run("check --history h.jsonl", None, 0);
}

#[test]
fn wrong_expectation_exits_with_1_and_sim_prints_a_command() {
    let wrong = acks_one_loss().replace("lost: [doomed]", "lost: []");
    let project = Project::new(&[("it's.yaml", &wrong), ("a.yaml", &acks_one_loss())]);
    let printed = project.run("scenario run it's.yaml --trace t.jsonl", None, 1);
    assert_contains(&printed, &["scenario failed: it's.yaml:19", "expected [], actual [doomed]"]);
    assert_contains(&project.read("t.jsonl"), &[r#""event":"Truncated""#]);
    project.run("sim --scenario a.yaml --seeds 3", None, 0);
    let printed = project.run("sim --scenario it's.yaml --seed 4", None, 1);
    assert_contains(&printed, &[r"highwater scenario run 'it'\''s.yaml' --seed 4"]);
}

#[test]
fn a_run_names_the_keys_that_its_backend_ignores() {
    let config = "brokers: 1, config: {socket.send.buffer.bytes: 4096, num.partitions: 2}";
    let file = PASSING.replace("brokers: 1", config) + "  - heal\n";
    let project = Project::new(&[("a.yaml", &file)]);
    for command in ["scenario run a.yaml", "sim --scenario a.yaml --seeds 2"] {
        let notice = "ignored by the simulated backend: socket.send.buffer.bytes\n";
        assert_contains(&project.run(command, None, 0), &[notice]);
    }
}

#[test]
fn directories_run_in_order_with_a_summary_and_a_report() {
    let project = Project::new(&[
        ("s/b/deep.yml", &with_steps("- expect: {topic: t, values: ['<&>']}")),
        ("s/a.yaml", &with_steps("- heal")),
        ("s/c.yaml", &with_steps("- heal\nonly: [real]")),
        ("s/.hidden/x.yaml", "not a scenario"),
        ("s/notes.txt", "not a scenario"),
    ]);
    let printed = project.run("scenario run s H01 --junit r.xml", None, 1);
    let summary = "2 passed, 1 failed, 1 skipped";
    let lines = ["PASSED  s/a.yaml", "FAILED  s/b/deep.yml", "skipped s/c.yaml", "PASSED", summary];
    assert_contains(&printed, &lines);
    let totals = r#"tests="4" failures="1" errors="0" skipped="1""#;
    assert_contains(&project.read("r.xml"), &[totals, "<failure", "&lt;&amp;&gt;", "<skipped"]);

    assert_contains(&project.run("scenario run s/c.yaml", None, 1), &["s/c.yaml:7:7: error"]);
    assert_contains(&project.run("scenario run s --trace t", None, 1), &["a single scenario"]);
    project.run("scenario run --junit s/a.yaml s/c.yaml", None, 1);
    assert_eq!(project.read("s/a.yaml"), with_steps("- heal"));
}

#[test]
fn mistakes_in_all_files_are_reported_before_anything_starts() {
    let project = Project::new(&[
        ("s/a.yaml", &with_steps("- heal")),
        ("s/b.yaml", &with_steps("- kil: 1")),
        ("s/c.yaml", &with_steps("- full-disk: 1")),
    ]);
    let printed = project.run("scenario run s missing.yaml --kafka --junit r.xml", None, 1);
    let lines = ["s/b.yaml:6:3", "s/c.yaml:6:3", "cannot read missing.yaml", "3 of 4 scenarios"];
    assert_contains(&printed, &lines);
    assert!(!printed.contains("legend"), "{printed}");
    assert_contains(&project.read("r.xml"), &[r#"errors="3" skipped="1""#]);
}

#[test]
fn new_file_passes_and_is_never_overwritten() {
    let project = Project::new(&[("mine.yaml", "precious")]);
    project.run("scenario new tests/first", None, 0);
    project.run("scenario run tests", None, 0);
    let schema = project.run("scenario schema", None, 0);
    assert_eq!(project.read("tests/scenario.schema.json"), schema);
    assert_contains(&project.run("scenario new mine.yaml", None, 1), &["already exists"]);
    assert_eq!(project.read("mine.yaml"), "precious");
}

#[test]
fn command_runs_against_the_cluster_and_its_status_counts() {
    let _permit = permit::shared();
    let steps = "- start-command\n- wait-for-command: {status: 3}\n\
                 - start-command\n- wait: {topic: t, log_end: 5}";
    let project = Project::new(&[("a.yaml", &with_steps(steps))]);
    let script =
        r#"sleep 600 & echo $! > pid; "$0" health --bootstrap "$HIGHWATER_BOOTSTRAP" && exit 3"#;
    let printed = project.run("scenario run a.yaml --real", Some(script), 1);
    let failure = "the command exited with status 3; expected status 0";
    assert_contains(&printed, &["the command exited with status 3\n", "a.yaml:9", failure]);
    project.wait_for_exit();
}

#[test]
fn command_is_stopped_by_a_step_or_after_its_timeout() {
    let _permit = permit::shared();
    let project = Project::new(&[
        ("a.yaml", &with_steps("- stop-command")),
        ("b.yaml", &with_steps("- wait-for-command: {timeout_ms: 100}")),
    ]);
    let printed = project.run("scenario run a.yaml b.yaml --real", Some("sleep 600"), 1);
    assert_contains(&printed, &["PASSED  a.yaml", "FAILED  b.yaml", "still running after 100ms"]);
}

#[test]
fn command_is_checked_before_the_cluster_starts() {
    let project = Project::new(&[("a.yaml", &with_steps("- wait-for-command"))]);
    for (words, expected) in [
        ("scenario run a.yaml --real -- no-such-program", "no such executable"),
        ("scenario run a.yaml -- sh", "add --real"),
        ("scenario run a.yaml --real", "this step needs a command"),
        ("scenario run T01 --real -- sh", "needs a scenario file"),
        ("scenario run T01 --real --bug no-epoch-fencing", "only in the simulator"),
    ] {
        assert_contains(&project.run(words, None, 1), &[expected]);
    }
}

#[test]
fn command_does_not_outlive_an_interrupted_or_killed_run() {
    let _permit = permit::shared();
    for signal in [Signal::INT, Signal::KILL] {
        let project = Project::new(&[("a.yaml", &with_steps("- wait: {topic: t, log_end: 5}"))]);
        let script = "trap '' TERM; sleep 600 & echo $! > pid; echo running; wait";
        let mut command = project.command("scenario run a.yaml --real", Some(script));
        // A killed run cannot remove the program's temporary directory.
        let mut run = Process::spawn(command.env("TMPDIR", project.0.path()));
        run.wait_for_output("running\n");
        let status = run.stop(signal);
        assert_eq!(status.code(), (signal == Signal::INT).then_some(130), "{}", run.output());
        project.wait_for_exit();
    }
}

#[test]
fn a_long_wait_on_real_nodes_reports_what_it_waits_for() {
    let _permit = permit::shared();
    let project = Project::new(&[("a.yaml", &with_steps("- wait: {topic: t, log_end: 5}"))]);
    let mut run = Process::spawn(&mut project.command("scenario run a.yaml --real", None));
    run.wait_for_output(
        "highwater: waiting for t: log_end 5; last state: log_end of node 1: expected 5",
    );
    assert_eq!(run.stop(Signal::INT).code(), Some(130));
}

#[test]
fn the_transcript_the_count_and_the_history_include_the_programs_records() {
    let _permit = permit::shared();
    let steps = "- client-fault: {action: drop-response, api: Produce, count: 1}
- start-command
- wait-for-command
- lose-records: {topic: t, count: 1}
- expect: {topic: t, lost: [c], duplicated: [a]}";
    let project = Project::new(&[("a.yaml", &with_steps(steps))]);
    let script = r#"for value in a b a c; do
        echo $value | "$0" produce --bootstrap-server $HIGHWATER_BOOTSTRAP --topic t || exit
    done"#;
    let printed = project.run("scenario run a.yaml --real --history h.jsonl", Some(script), 0);
    let count = "records: 4 acknowledged, 1 lost, 1 duplicated\n";
    assert_contains(&printed, &["(drop-response)", "(retry)", "replication events", count]);
    assert!(!printed.contains("append [0,1)"), "{printed}");
    let checked = project.run("check --history h.jsonl", None, 1);
    let lost = r#"VIOLATION lost: t-0: "c" was acknowledged at offset 3"#;
    assert_contains(&checked, &[lost, "5 records sent, 4 acknowledged", "violations found: 1"]);
}
