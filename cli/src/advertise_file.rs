//! `up --advertise-file`: reads addresses that are known only after a container has started.

use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::real::foreground::should_stop;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const MAX_BYTES: u64 = 32 << 10;

/// Waits until `path` has content that is the same in two polls, so that a partial write is not
/// used. Returns its entries, or `None` if a stop is requested first.
pub fn wait(
    path: &Path,
    stop: &Receiver<()>,
    report: &dyn Fn(&str),
) -> Result<Option<Vec<String>>> {
    let (mut previous, mut last_report) = (Vec::new(), Instant::now());
    loop {
        let entries = read(path).with_context(|| format!("--advertise-file {}", path.display()))?;
        if !entries.is_empty() && entries == previous {
            return Ok(Some(entries));
        }
        previous = entries;
        if last_report.elapsed() >= REPORT_INTERVAL {
            last_report = Instant::now();
            report(&format!("waiting for the advertised addresses in {}", path.display()));
        }
        if should_stop(stop, POLL_INTERVAL) {
            return Ok(None);
        }
    }
}

/// The entries, separated by commas or whitespace. A missing file has none.
fn read(path: &Path) -> Result<Vec<String>> {
    let mut bytes = Vec::new();
    match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        file => file?.take(MAX_BYTES + 1).read_to_end(&mut bytes)?,
    };
    ensure!(bytes.len() as u64 <= MAX_BYTES, "the file exceeds {MAX_BYTES} bytes");
    let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    let text = text.context("the file is not UTF-8; if it is UTF-16, save it as UTF-8")?;
    let entries = text.split(|c: char| c == ',' || c == '\u{feff}' || c.is_whitespace());
    Ok(entries.filter(|entry| !entry.is_empty()).map(str::to_owned).collect())
}
