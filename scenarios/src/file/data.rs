//! The data file beside a scenario file, for input and expected output that would not fit in it.
//! `NAME.yaml` always has `NAME.data.json`, so that a file still cannot choose a path.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use testkit::model::action::Produce;

use super::{RunOptions, VERSION, printable};
use crate::output::Records;

const MAX_BYTES: u64 = 256 << 20;

/// The contents of a data file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Data {
    version: u32,
    /// The batches of each `stored-input` step.
    pub input: Vec<Vec<Produce>>,
    /// The records of an `expect-output` step with `stored`.
    #[serde(default)]
    pub records: Records,
}

impl Default for Data {
    fn default() -> Self {
        Self { version: VERSION, input: Vec::new(), records: Records::new() }
    }
}

impl Data {
    /// What replaces the extension of the scenario file.
    pub const EXTENSION: &str = "data.json";

    pub(super) fn beside(origin: &str) -> Result<Self> {
        let path = Path::new(origin).with_extension(Self::EXTENSION);
        let name = printable(&path.to_string_lossy());
        let file = File::open(&path).with_context(|| {
            format!("cannot read {name}, which must be copied and renamed with its scenario file")
        })?;
        let data: Self = serde_json::from_reader(BufReader::new(file.take(MAX_BYTES)))
            .with_context(|| format!("{name} is not a valid data file"))?;
        ensure!(data.version == VERSION, "{name} has version {}; upgrade Highwater", data.version);
        Ok(data)
    }
}

/// Gives a run its data without a file and a deadline. Nobody reads its transcript, so that
/// lacks what is expensive: the nodes' events, most replica states and the closing count.
pub fn prepare_search(
    options: &mut RunOptions<'_>,
    data: Arc<Data>,
    deadline: Option<Instant>,
    spares_stalled: bool,
) {
    (options.data, options.is_search, options.deadline) = (Some(data), true, deadline);
    options.spares_stalled = spares_stalled;
}
