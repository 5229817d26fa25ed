//! `check --history`: validates a recorded client history ([`testkit::history`]).

use std::collections::BTreeMap;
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
/// Fails if the file is unreadable, malformed or empty, if it contains a violation, or if no final
/// read of some partition succeeded although one was tried.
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
    let unread = failed_final_reads(operations);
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
        (0, _) if !unread.is_empty() => bail!(
            "no verdict, because a loss would go unnoticed; repeat the final read as a new process \
             until it succeeds"
        ),
        (0, None) => writeln!(out, "no violations found")?,
        (0, Some(lines)) => {
            writeln!(out, "no violations in {} lines; not checked: {lines}", operations.len())?
        }
        (count, None) => bail!("violations found: {count}"),
        (count, Some(lines)) => bail!("violations found: {count}; not checked: {lines}"),
    }
    Ok(())
}

/// The partitions whose final read failed in every process that tried it.
fn failed_final_reads(operations: &[Operation]) -> Vec<&String> {
    let mut failed_by_partition = BTreeMap::<_, BTreeMap<_, bool>>::new();
    for operation in operations {
        if matches!(operation.act, Action::Poll { is_final: true, .. })
            && operation.phase != Phase::Invoke
        {
            let readers = failed_by_partition.entry(&operation.partition).or_default();
            *readers.entry(operation.process).or_default() |= operation.phase != Phase::Ok;
        }
    }
    failed_by_partition.retain(|_, readers| readers.values().all(|has_failed| *has_failed));
    failed_by_partition.into_keys().collect()
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(MAX_LINE_CHARS) {
        Some((at, _)) => format!("{}...", &text[..at]),
        None => text.to_owned(),
    }
}
