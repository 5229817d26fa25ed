//! `check --history`: judges a history of what clients did ([`testkit::history`]).

use std::fs::File;
use std::io::{BufReader, Write};
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use testkit::history::{check, line, read_history};

/// Findings that are told; of the others only how many there are.
const MOST_TOLD: usize = 20;
/// Characters of a line that are told.
const MOST_CHARACTERS: usize = 160;

/// Reads a history and tells what is broken, with the lines that show it.
///
/// # Errors
/// What is no history, and one in which something is broken.
pub fn judge(path: &Path, out: &mut dyn Write) -> Result<()> {
    let shown = path.display();
    let file = File::open(path).with_context(|| format!("cannot read {shown}"))?;
    let operations = read_history(BufReader::new(file))
        .with_context(|| format!("{shown} (a trace? `highwater trace --to history` makes one)"))?;
    ensure!(!operations.is_empty(), "{shown} is empty: there is nothing to judge");
    let report = check(&operations);
    for broken in report.broken.iter().take(MOST_TOLD) {
        writeln!(out, "BROKEN {broken}")?;
        for index in &broken.lines {
            let found = operations.binary_search_by_key(index, |operation| operation.index);
            let text = found.ok().and_then(|at| operations.get(at)).map(line).unwrap_or_default();
            writeln!(out, "    {}", shortened(&text))?;
        }
    }
    if let Some(more) = report.broken.len().checked_sub(MOST_TOLD).filter(|more| *more > 0) {
        writeln!(out, "and {more} more")?;
    }
    writeln!(
        out,
        "{} records sent, {} of them acknowledged with acks=-1; {} polls of {} records",
        report.sent, report.acknowledged, report.polls, report.read
    )?;
    if report.committed + report.aborted > 0 {
        writeln!(out, "{} transactions committed, {} aborted", report.committed, report.aborted)?;
    }
    if report.unseen > 0 {
        writeln!(out, "{} acknowledged records were read by nobody", report.unseen)?;
    }
    if !report.broken.is_empty() {
        bail!("{} times something is broken that must hold", report.broken.len());
    }
    writeln!(out, "nothing is broken")?;
    Ok(())
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(MOST_CHARACTERS) {
        Some((at, _)) => format!("{}...", &text[..at]),
        None => text.to_owned(),
    }
}
