//! Runs third-party Kafka clients: kcat and the scripts in `cli/tests/programs`.

use std::process::Command;

use super::process::stdout_of;
use super::workspace_root;

/// kcat with these librdkafka `key=value` settings.
pub fn kcat(bootstrap: &str, settings: &[String]) -> Command {
    let mut command = Command::new("kcat");
    command.args(["-b", bootstrap]).args(settings.iter().flat_map(|setting| ["-X", setting]));
    command
}

/// The command for a Python script, whose topics are prefixed with its name. It uses the client
/// libraries that `.ci/run` installs under `target/`, or else those of the system.
pub fn script(name: &str, bootstrap: &str, arguments: &[&str]) -> Command {
    let root = workspace_root();
    let installed = root.join("target/python-clients/bin/python");
    let mut command = Command::new(if installed.exists() { installed } else { "python3".into() });
    command
        .env("NODE_PATH", root.join("target/node-clients/node_modules"))
        .arg(root.join("cli/tests/programs").join(name))
        .args([bootstrap, &name.trim_end_matches(".py").replace('_', "-")])
        .args(arguments);
    command
}

/// Runs a client program, whose last line of output must be `ok`.
#[track_caller]
pub fn run_client(mut command: Command) {
    let stdout = stdout_of(&mut command);
    assert_eq!(stdout.trim().lines().last(), Some("ok"), "{command:?}:\n{stdout}");
    println!("{stdout}");
}
