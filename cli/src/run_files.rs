//! `--trace` and `--history`: the files that a story or a random run leaves, also when it fails.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Args;
use testkit::history::{Recorder, write_history};
use testkit::trace::write_operations;

/// The options.
#[derive(Clone, Debug, Default, Args)]
pub struct RunFiles {
    /// Write every event of every node, and what the clients do, to this file as JSON Lines for `highwater trace`.
    #[arg(long, value_name = "FILE")]
    pub trace: Option<PathBuf>,
    /// Write what the clients do to this file, as JSON Lines for `check --history` and for checkers from outside.
    /// (Where records are deleted or compacted, or leaders elected uncleanly, some are lost by right.)
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,
}

impl RunFiles {
    /// Whether any is asked for.
    pub fn are_wanted(&self) -> bool {
        self.trace.is_some() || self.history.is_some()
    }

    /// Makes them, empty: who cannot have them should not wait for what they are about.
    pub fn create(&self) -> Result<()> {
        self.trace.iter().chain(&self.history).try_for_each(|path| fill(path, |_| Ok(())))?;
        if let (Some(trace), Some(history)) = (&self.trace, &self.history) {
            let real = |path: &PathBuf| path.canonicalize().unwrap_or_else(|_| path.clone());
            ensure!(real(trace) != real(history), "--trace and --history want a file each");
        }
        Ok(())
    }

    /// Writes them; `events` writes the lines of the nodes.
    pub fn write(
        &self,
        history: &Recorder,
        events: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<()> {
        let operations = history.operations();
        if let Some(path) = &self.trace {
            fill(path, |file| events(file).and_then(|()| write_operations(&operations, file)))?;
            eprintln!("the trace is in {}", path.display());
        }
        if let Some(path) = &self.history {
            fill(path, |file| write_history(&operations, file))?;
            eprintln!("{} lines in {}", operations.len(), path.display());
        }
        Ok(())
    }
}

fn fill(path: &Path, with: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> Result<()> {
    let filled = File::create(path).and_then(|file| with(&mut BufWriter::new(file)));
    filled.with_context(|| format!("cannot write {}", path.display()))
}
