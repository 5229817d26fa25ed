//! Why a search could not run.

use std::io;
use std::path::PathBuf;

/// Why a search could not run. Each message names a remedy, and may have several lines.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The options or the scenario file cannot be used.
    #[error("{0}")]
    Input(String),
    /// The runs without faults give nothing to compare other runs with.
    #[error("{0}")]
    Observation(String),
    /// A file in the output directory cannot be written.
    #[error("cannot write {}: {cause}; choose another directory with --out", path.display())]
    Output {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// The search was interrupted before it tried any fault.
    #[error("interrupted")]
    Interrupted,
}
