//! `bench` rejects unusable options before it starts a cluster, and says how to repeat a run.

#![cfg(target_os = "linux")]

use std::process::Command;

fn error_of(flags: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_bench"));
    command.args(["compare", "--no-kafka", "--highwater", "/bin/false"]).args(flags);
    let output = command.output().unwrap();
    assert!(!output.status.success());
    assert!(output.stdout.is_empty());
    String::from_utf8(output.stderr).unwrap()
}

#[test]
#[cfg(debug_assertions)]
fn a_debug_build_is_refused() {
    assert!(error_of(&[]).contains("--allow-debug"));
}

#[test]
fn invalid_options_are_named() {
    for (flags, expected) in [
        ("--seconds 0", "--seconds must be greater than 0"),
        ("--rounds 0", "--rounds"),
        ("--offered-load 50,0", "--offered-load"),
        ("--max-warm-up 1", "exceeds --max-warm-up"),
        ("--idle-partitions 20,10", "must increase, but is [20, 10]"),
        ("--against no-such-binary", "no-such-binary is not a file"),
        ("--only fetch --plot plot.svg", "needs the idle-partitions workload"),
        ("--plot no-such-directory/plot.svg", "does not exist"),
    ] {
        let error = error_of(&flags.split(' ').chain(["--allow-debug"]).collect::<Vec<_>>());
        assert!(error.contains(expected), "{flags}: {error}");
    }
}

#[test]
fn the_report_names_the_variables_that_select_what_is_measured() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_bench"));
    command.arg("purgatory").env("HIGHWATER_BIN", "other/highwater").env_remove("TMPDIR");
    let report = String::from_utf8(command.output().unwrap().stdout).unwrap();
    assert!(report.ends_with(" purgatory\nHIGHWATER_BIN: other/highwater\n"), "{report}");
}
