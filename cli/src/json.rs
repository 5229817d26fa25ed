//! `--json` for a command that prints text while it runs and ends with a verdict.

use anyhow::Result;
use clap::Args;
use serde_json::{Value, json};

use crate::{output, signals};

/// The `--json` option.
#[derive(Clone, Copy, Debug, Args)]
pub struct JsonArgument {
    /// Print the result as JSON, and everything else on standard error.
    #[arg(id = "json", long)]
    pub is_set: bool,
}

impl JsonArgument {
    /// Runs `command`, which fills in an object. The object is printed even if the command fails.
    pub fn report(self, command: impl FnOnce(&mut Value) -> Result<()>) -> Result<()> {
        let mut report = json!({});
        output::divert_to_stderr(self.is_set);
        let result = command(&mut report);
        output::divert_to_stderr(false);
        if let Err(error) = &result {
            report["error"] = testkit::real::error_chain(&**error).into();
        }
        if self.is_set {
            println!("{report:#}");
        }
        signals::exit_if_interrupted();
        result
    }
}
