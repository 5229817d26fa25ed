//! Reads and writes histories as JSON Lines. `docs/reference/history-format.md` defines the format.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::io::{self, BufRead, Write};

use anyhow::{Context, Result, anyhow, bail, ensure};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

use super::check::check_with;
use super::{Action, NOT_RECORDED, Operation, Phase, RecordName, Report, Rule};
use crate::json_lines;

/// One line of a history. Field order determines key order in the output.
#[derive(Default, Serialize, Deserialize)]
struct JsonLine {
    index: u64,
    time: u64,
    process: u64,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    client: String,
    r#type: String,
    f: String,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    partition: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    transaction: Option<String>,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_false")]
    read_committed: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    acks: Option<i16>,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_false")]
    may_repeat: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    from: Option<i64>,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_false")]
    #[serde(rename = "final")]
    is_final: bool,
    value: Value,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// The only key that every kind of line has, including those of later versions.
#[derive(Deserialize)]
struct Function {
    f: String,
}

/// Whether a line with an unknown `f` may have written or read records. One that belongs to no
/// client process or has no value, such as an injected fault, has not.
fn may_have_records(text: &str) -> bool {
    let line: Value = serde_json::from_str(text).unwrap_or_default();
    line["process"].is_number() && !line["value"].is_null() && line["value"] != json!([])
}

const FORMAT_HELP: &str = "expected one JSON object with the key `f` on each line (convert a trace \
                           with `highwater trace --to history`)";
/// The values of `f` that can be checked.
const FUNCTIONS: [&str; 5] = ["send", "poll", "assign", "commit", "abort"];

/// The contents of a history file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct History {
    /// The lines that [`super::check`] understands.
    pub operations: Vec<Operation>,
    /// The number of other lines, by their `f`.
    pub skipped: BTreeMap<String, u64>,
    /// Whether a skipped line may have written or read records, or a line says that some are missing.
    is_partial: bool,
}

/// Records returned by a poll, by partition.
type Polled = BTreeMap<String, Vec<(i64, RecordName)>>;

/// Other writers put `null` in an optional key.
fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

fn is_false(flag: &bool) -> bool {
    !flag
}

const PHASES: [(Phase, &str); 4] =
    [(Phase::Invoke, "invoke"), (Phase::Ok, "ok"), (Phase::Fail, "fail"), (Phase::Info, "info")];

/// Serializes an operation as one line, without the trailing newline.
pub fn line(operation: &Operation) -> String {
    let partition = &operation.partition;
    let phase = operation.phase;
    let found = PHASES.iter().find(|(known, _)| *known == phase);
    let mut fields = JsonLine {
        index: operation.index,
        time: operation.time,
        process: operation.process,
        client: operation.client.clone(),
        r#type: found.map_or("info", |(_, name)| name).to_owned(),
        f: operation.act.to_string(),
        partition: partition.clone(),
        error: operation.error.clone(),
        ..JsonLine::default()
    };
    fields.value = match &operation.act {
        Action::Send { acks, records, may_repeat, transaction } => {
            (fields.acks, fields.may_repeat) = (Some(*acks), *may_repeat);
            fields.transaction.clone_from(transaction);
            let sent = records.iter().map(|(offset, name)| match phase {
                Phase::Ok => json!(["send", partition, [offset, name]]),
                _ => json!(["send", partition, name]),
            });
            Value::Array(sent.collect())
        }
        Action::Poll { from, records, is_final, read_committed } => {
            (fields.from, fields.is_final, fields.read_committed) =
                (Some(*from), *is_final, *read_committed);
            match phase {
                Phase::Ok => json!([["poll", { partition: records }]]),
                _ => json!([["poll"]]),
            }
        }
        Action::Assign { from } => {
            fields.from = Some(*from);
            json!([partition])
        }
        Action::End { transaction, .. } => {
            fields.transaction = Some(transaction.clone());
            json!([])
        }
    };
    // Serializing plain strings and numbers cannot fail.
    serde_json::to_string(&fields).unwrap_or_default()
}

/// Writes a history as JSON Lines.
///
/// # Errors
/// Returns any I/O error from `to`.
pub fn write_history(operations: &[Operation], to: &mut dyn Write) -> io::Result<()> {
    for operation in operations {
        writeln!(to, "{}", line(operation))?;
    }
    to.flush()
}

impl History {
    /// Reads a history.
    ///
    /// # Errors
    /// Reports the number of the first line that is malformed or out of sequence.
    pub fn read(from: impl BufRead) -> Result<Self> {
        read_lines(from)
    }

    /// Like [`super::check`], but reports nothing that a skipped line could explain.
    pub fn check(&self) -> Report {
        let mut report = check_with(&self.operations, self.is_partial);
        report.broken.retain(|broken| !self.unchecked_rules().contains(&broken.rule));
        report
    }

    /// The rules that [`Self::check`] leaves out, because they depend on knowing every send.
    pub fn unchecked_rules(&self) -> &'static [Rule] {
        if self.is_partial {
            &[Rule::Unsent, Rule::OneOffsetPerRecord, Rule::Uncommitted]
        } else {
            &[]
        }
    }

    /// Describes the skipped lines, as in "2 lines of type `txn`", if there are any.
    pub fn describe_skipped(&self) -> Option<String> {
        const MAX_TYPES: usize = 5;
        let names = self.skipped.keys().take(MAX_TYPES);
        let names: Vec<_> =
            names.map(|f| format!("`{:.40}`", f.escape_debug().to_string())).collect();
        let more = if self.skipped.len() > MAX_TYPES { " and others" } else { "" };
        let count: u64 = self.skipped.values().sum();
        let lines = if count == 1 { "line" } else { "lines" };
        (count > 0).then(|| format!("{count} {lines} of type {}{more}", names.join(", ")))
    }
}

/// Like [`History::read`], without counting the lines that have an unknown `f`.
///
/// # Errors
/// Reports the number of the first line that is malformed or out of sequence.
pub fn read_history(from: impl BufRead) -> Result<Vec<Operation>> {
    Ok(History::read(from)?.operations)
}

fn read_lines(from: impl BufRead) -> Result<History> {
    let History { mut operations, mut skipped, mut is_partial } = History::default();
    // The position in `operations` of each process's pending invocation, and its `acks`.
    let mut open: BTreeMap<u64, (usize, Option<i16>)> = BTreeMap::new();
    let mut retired = BTreeSet::new();
    for line in json_lines::lines(from, |start| start.starts_with(b"{")) {
        let line = line?;
        let number = line.number;
        ensure!(!line.is_cut, "line {number} is incomplete; delete it to check the rest");
        let (text, invalid) = (line.text()?, || format!("line {number}: invalid history entry"));
        let function =
            serde_json::from_str(text).map_err(|error| anyhow!("{error}; {FORMAT_HELP}"));
        let Function { f } = function.with_context(invalid)?;
        if !FUNCTIONS.contains(&f.as_str()) {
            *skipped.entry(f).or_default() += 1;
            is_partial = is_partial || may_have_records(text);
            continue;
        }
        let (mut operation, acks) = parse(text).with_context(invalid)?;
        is_partial |= operation.error.as_ref().is_some_and(|it| it.starts_with(NOT_RECORDED));
        let process = operation.process;
        if operation.phase == Phase::Invoke {
            ensure!(
                !retired.contains(&process),
                "line {number}: process {process} is reused after an info result"
            );
            let before = open.insert(process, (operations.len(), acks));
            ensure!(
                before.is_none(),
                "line {number}: process {process} already has a pending operation"
            );
        } else {
            let is_own = |(at, _): &(usize, _)| operations[*at].act.to_string() == f;
            let Some((at, invoked_acks)) = open.remove(&process).filter(is_own) else {
                bail!(
                    "line {number}: process {process} has no matching invocation{}",
                    if skipped.is_empty() { "" } else { "; an earlier line has an unknown `f`" }
                );
            };
            share_settings(&mut operations[at].act, &mut operation.act, [invoked_acks, acks])
                .with_context(invalid)?;
            if operation.phase == Phase::Info {
                retired.insert(process);
            }
        }
        let last = operations.last().map(|last: &Operation| last.index);
        ensure!(
            last < Some(operation.index),
            "line {number}: index {} does not increase",
            operation.index
        );
        operations.push(operation);
    }
    Ok(History { operations, skipped, is_partial })
}

/// Applies the settings that only one line of an operation states. `stated_acks` is each line's key.
fn share_settings(
    invoked: &mut Action,
    completed: &mut Action,
    stated_acks: [Option<i16>; 2],
) -> Result<()> {
    match (invoked, completed) {
        (
            Action::Send { acks: first_acks, transaction: first, .. },
            Action::Send { acks, transaction, .. },
        ) => {
            *acks = agreed("acks", stated_acks)?.unwrap_or(*acks);
            *transaction = agreed("transaction", [first.take(), transaction.take()])?;
            (*first_acks, *first) = (*acks, transaction.clone());
        }
        (
            Action::Poll { is_final: was_final, read_committed: was_read_committed, .. },
            Action::Poll { is_final, read_committed, .. },
        ) => {
            *is_final |= *was_final;
            *read_committed |= *was_read_committed;
        }
        _ => {}
    }
    Ok(())
}

fn agreed<T: PartialEq + Debug>(key: &str, stated: [Option<T>; 2]) -> Result<Option<T>> {
    match stated {
        [Some(invoked), Some(completed)] if invoked != completed => {
            bail!("`{key}` is {completed:?}, but {invoked:?} in the invocation; make them equal")
        }
        [invoked, completed] => Ok(completed.or(invoked)),
    }
}

/// Also returns `acks` as the line states it, without the default.
fn parse(text: &str) -> Result<(Operation, Option<i16>)> {
    let fields: JsonLine = serde_json::from_str(text)?;
    let found = PHASES.iter().find(|(_, name)| *name == fields.r#type);
    let (phase, _) = *found.with_context(|| {
        format!("unknown type {}; expected invoke, ok, fail or info", fields.r#type)
    })?;
    ensure!(
        matches!(fields.f.as_str(), "commit" | "abort") || !fields.partition.is_empty(),
        "missing field `partition`"
    );
    let act = match fields.f.as_str() {
        "send" => Action::Send {
            acks: fields.acks.unwrap_or(-1),
            records: sent(&fields.partition, &fields.value, phase)?,
            may_repeat: fields.may_repeat,
            transaction: fields.transaction,
        },
        "poll" => Action::Poll {
            from: fields.from.context("poll is missing field `from`")?,
            records: polled(&fields.partition, &fields.value, phase)?,
            is_final: fields.is_final,
            read_committed: fields.read_committed,
        },
        "assign" => Action::Assign { from: fields.from.context("assign is missing field `from`")? },
        _ => Action::End {
            transaction: fields
                .transaction
                .context("commit or abort is missing field `transaction`")?,
            commit: fields.f == "commit",
        },
    };
    let operation = Operation {
        index: fields.index,
        time: fields.time,
        process: fields.process,
        client: fields.client,
        phase,
        partition: fields.partition,
        act,
        error: fields.error,
    };
    Ok((operation, fields.acks))
}

fn sent(partition: &str, value: &Value, phase: Phase) -> Result<Vec<(Option<i64>, RecordName)>> {
    let mut records = Vec::new();
    for micro in value.as_array().context("the `value` of a send must be an array")? {
        let (verb, to, what): (String, String, Value) = serde_json::from_value(micro.clone())?;
        ensure!(verb == "send" && to == partition, "expected a send to {partition}, found {micro}");
        records.push(match phase {
            Phase::Ok => serde_json::from_value(what)?,
            _ => (None, serde_json::from_value(what)?),
        });
    }
    Ok(records)
}

fn polled(partition: &str, value: &Value, phase: Phase) -> Result<Vec<(i64, RecordName)>> {
    if phase != Phase::Ok {
        return Ok(Vec::new());
    }
    let micros: Vec<(String, Polled)> = serde_json::from_value(value.clone())?;
    let mut records = Vec::new();
    for (verb, read) in micros {
        ensure!(verb == "poll", "expected a poll, found {value}");
        for (of, read) in read {
            if of != partition {
                bail!("a poll of {partition} contains records from {of}");
            }
            records.extend(read);
        }
    }
    Ok(records)
}
