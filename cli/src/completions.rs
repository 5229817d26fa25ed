//! `highwater completions`: prints a shell completion script.

use std::io::Write;

use anyhow::Result;
use clap::{Args, Command};
use clap_complete::Shell;

/// Options of `completions`.
#[derive(Debug, Args)]
pub struct CompletionsArguments {
    /// The shell.
    shell: Shell,
}

/// Prints the script for `command`.
pub fn run(arguments: &CompletionsArguments, mut command: Command) -> Result<()> {
    // The generator panics on a write error, so it writes to memory.
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut command, "highwater", &mut script);
    Ok(crate::output::Stdout.write_all(&script)?)
}
