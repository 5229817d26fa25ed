//! No command that runs real nodes accepts a historical bug.

use crate::support::process::{highwater, text};

#[test]
fn only_the_simulator_accepts_a_bug() {
    for (command, other) in [
        ("scenario run T01 --real", "--real"),
        ("scenario run T01 --kafka", "--kafka"),
        ("serve", "unexpected"),
        ("up", "unexpected"),
    ] {
        let mut arguments: Vec<&str> = command.split(' ').collect();
        arguments.extend(["--bug", "truncate-to-high-watermark"]);
        let output = highwater(&arguments);
        let error = text(&output.stderr);
        assert!(!output.status.success() && output.stdout.is_empty(), "{command}");
        assert!(error.contains("--bug") && error.contains(other), "{command}: {error}");
    }
}
