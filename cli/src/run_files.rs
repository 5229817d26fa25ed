//! `--trace` and `--history`: output files of a scenario or simulation, written even if it fails.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Args;
use testkit::history::{Recorder, write_history};
use testkit::trace::write_operations;

/// Output file options.
#[derive(Clone, Debug, Default, Args)]
pub struct RunFiles {
    /// Write all node events and client operations to FILE as JSON Lines, for `highwater trace`.
    #[arg(long, value_name = "FILE")]
    pub trace: Option<PathBuf>,
    /// Write client operations to FILE as JSON Lines, for `check --history` or an external checker.
    /// Record deletion, compaction and unclean elections can show up as data loss.
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,
}

impl RunFiles {
    /// Returns whether either file was requested.
    pub fn any_requested(&self) -> bool {
        self.trace.is_some() || self.history.is_some()
    }

    /// Creates the files empty, so that a bad path fails before the run starts.
    pub fn create(&self) -> Result<()> {
        self.trace.iter().chain(&self.history).try_for_each(|path| write_file(path, |_| Ok(())))?;
        if let (Some(trace), Some(history)) = (&self.trace, &self.history) {
            let real = |path: &PathBuf| path.canonicalize().unwrap_or_else(|_| path.clone());
            ensure!(real(trace) != real(history), "--trace and --history must be different files");
        }
        Ok(())
    }

    /// Writes the requested files. `events` writes the node events of the trace.
    pub fn write(
        &self,
        history: &Recorder,
        events: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<()> {
        let operations = history.operations();
        if let Some(path) = &self.trace {
            write_file(path, |file| {
                events(file).and_then(|()| write_operations(&operations, file))
            })?;
            eprintln!("wrote the trace to {}", path.display());
        }
        if let Some(path) = &self.history {
            write_file(path, |file| write_history(&operations, file))?;
            eprintln!("wrote {} history entries to {}", operations.len(), path.display());
        }
        Ok(())
    }
}

fn write_file(path: &Path, with: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> Result<()> {
    let written = File::create(path).and_then(|file| with(&mut BufWriter::new(file)));
    written.with_context(|| format!("cannot write {}", path.display()))
}
