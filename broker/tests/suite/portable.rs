//! Runs the rest of this suite on the I/O path that macOS uses.

use std::process::Command;

/// The switch is read once per process, so the tests run in a child process.
#[test]
fn suite_passes_with_portable_io() {
    let output = Command::new(std::env::current_exe().expect("path of the test binary"))
        .env("HIGHWATER_PORTABLE_IO", "1")
        .args(["--skip", "portable::"])
        .output()
        .expect("the test binary starts");
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{stdout}{}", String::from_utf8_lossy(&output.stderr));
    assert!(stdout.contains("test send_parts::"), "the send path was not tested: {stdout}");
}
