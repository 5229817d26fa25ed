//! `check --history`: validates a recorded client history ([`testkit::history`]).

use std::fs::File;
use std::io::{BufReader, Write};
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use testkit::history::{Action, History, Operation, Phase, line};

/// Maximum violations to print; the rest are only counted.
const MAX_VIOLATIONS: usize = 20;
/// Maximum characters to print of each history line.
const MAX_LINE_CHARS: usize = 160;

/// Checks a history file and prints each violation with the operations involved.
///
/// # Errors
/// Fails if the file is unreadable, malformed or empty, or if it contains a violation.
pub fn check_file(path: &Path, result: &mut Value, out: &mut dyn Write) -> Result<()> {
    let shown = path.display();
    let file = File::open(path).with_context(|| format!("cannot read {shown}"))?;
    let history = History::read(BufReader::new(file)).with_context(|| shown.to_string())?;
    let (operations, skipped) = (&history.operations, history.describe_skipped());
    let contents = skipped.as_ref().map_or("is empty".into(), |lines| format!("has only {lines}"));
    ensure!(!operations.is_empty(), "{shown} {contents}: there are no operations to check");
    let report = history.check();
    for broken in report.broken.iter().take(MAX_VIOLATIONS) {
        writeln!(out, "VIOLATION {broken}")?;
        for index in &broken.lines {
            let found = operations.binary_search_by_key(index, |operation| operation.index);
            let text = found.ok().and_then(|at| operations.get(at)).map(line).unwrap_or_default();
            writeln!(out, "    {}", shortened(&text))?;
        }
    }
    if let Some(more) = report.broken.len().checked_sub(MAX_VIOLATIONS).filter(|more| *more > 0) {
        writeln!(out, "and {more} more")?;
    }
    writeln!(
        out,
        "{} records sent, {} acknowledged with acks=all; {} polls returned {} records",
        report.sent, report.acknowledged, report.polls, report.read
    )?;
    if report.committed + report.aborted > 0 {
        writeln!(out, "{} transactions committed, {} aborted", report.committed, report.aborted)?;
    }
    if report.unseen > 0 {
        let unseen = report.unseen;
        writeln!(out, "{unseen} acknowledged records were never read, so they may have been lost")?;
    }
    let is_failed_final_read = |it: &&Operation| {
        matches!(
            (&it.act, it.phase),
            (Action::Poll { is_final: true, .. }, Phase::Fail | Phase::Info)
        )
    };
    let failed_reads = operations.iter().filter(is_failed_final_read);
    let unread = Vec::from_iter(failed_reads.map(|read| &read.partition));
    if let Some(partition) = unread.first() {
        writeln!(
            out,
            "a final read of {partition:?} failed, and was not checked for lost records"
        )?;
    }
    let unchecked: Vec<_> = history.unchecked_rules().iter().map(|it| format!("`{it}`")).collect();
    if !unchecked.is_empty() {
        let cause = match skipped {
            Some(_) => "skipped lines may have written or read records",
            None => "some writes were not recorded",
        };
        writeln!(
            out,
            "not checked, because {cause}: {}, and gaps between polls",
            unchecked.join(", ")
        )?;
    }
    let violations = report.broken.iter().map(|one| {
        json!({ "invariant": one.rule.to_string(), "message": one.what, "indexes": one.lines })
    });
    *result = json!({
        "violations": Value::from_iter(violations),
        "sent": report.sent,
        "acknowledged": report.acknowledged,
        "never_read": report.unseen,
        "polls": report.polls,
        "read": report.read,
        "transactions": { "committed": report.committed, "aborted": report.aborted },
        "failed_final_reads": unread,
        "skipped_lines": history.skipped,
        "not_checked": Value::from_iter(history.unchecked_rules().iter().map(ToString::to_string)),
    });
    match (report.broken.len(), skipped) {
        (0, None) => writeln!(out, "no violations found")?,
        (0, Some(lines)) => {
            writeln!(out, "no violations in {} lines; not checked: {lines}", operations.len())?
        }
        (count, None) => bail!("violations found: {count}"),
        (count, Some(lines)) => bail!("violations found: {count}; not checked: {lines}"),
    }
    Ok(())
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(MAX_LINE_CHARS) {
        Some((at, _)) => format!("{}...", &text[..at]),
        None => text.to_owned(),
    }
}
