//! `kafka-consumer-groups --reset-offsets`.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::{ArgGroup, Args};
use protocol::ErrorCode;
use regex::Regex;
use time::format_description::well_known::Iso8601;
use time::{OffsetDateTime, PrimitiveDateTime};

use super::lookup::describe_group;
use super::{GROUP, Options, PARTITION, TOPIC, topic_selection};
use crate::cluster::Cluster;
use crate::error::{ApiError, Tolerated, check, code_of};
use crate::offsets::{self, EARLIEST, LATEST, Partition, Position, leaders};
use crate::table::{self, Column, printable};

/// The options that only `--reset-offsets` takes.
#[derive(Debug, Args)]
#[command(next_help_heading = "Options of --reset-offsets")]
#[command(group(ArgGroup::new("scenario").conflicts_with_all(["list", "describe", "delete", "delete_offsets"])))]
pub(super) struct ResetOptions {
    /// Select all topics for which the group has offsets
    #[arg(long, conflicts_with = "topic")]
    all_topics: bool,
    /// Show the new offsets without committing them (the default)
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    /// Commit the new offsets
    #[arg(long)]
    execute: bool,
    /// Print CSV for --from-file
    #[arg(long)]
    export: bool,
    /// To the start of the log
    #[arg(long, group = "scenario")]
    to_earliest: bool,
    /// To the end of the log
    #[arg(long, group = "scenario")]
    to_latest: bool,
    /// To the committed offset
    #[arg(long, group = "scenario")]
    to_current: bool,
    /// To this offset
    #[arg(long, value_name = "N", group = "scenario", allow_negative_numbers = true)]
    to_offset: Option<i64>,
    /// By this many records
    #[arg(long, value_name = "N", group = "scenario", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// To this time, in UTC unless it has a zone offset
    #[arg(long, value_name = "YYYY-MM-DDThh:mm:ss.sss", group = "scenario")]
    to_datetime: Option<String>,
    /// To this long ago
    #[arg(long, value_name = "PnDTnHnMnS", group = "scenario")]
    by_duration: Option<String>,
    /// To the offsets in a CSV file: [GROUP,]TOPIC,PARTITION,OFFSET
    #[arg(long, value_name = "FILE", group = "scenario")]
    from_file: Option<PathBuf>,
}

/// A line of a CSV file. Without a group it applies to the selected one.
#[derive(Debug, PartialEq, Eq)]
struct Row {
    group: Option<String>,
    partition: Partition,
    offset: i64,
}

enum Goal {
    Timestamp(i64),
    Offset(i64),
    Shift(i64),
    Current,
    File(Vec<Row>),
}

/// A validated reset.
pub(super) struct Plan<'a> {
    options: &'a Options,
    goal: Goal,
}

impl<'a> Plan<'a> {
    pub(super) fn new(options: &'a Options) -> Result<Plan<'a>> {
        let reset = &options.reset;
        ensure!(
            reset.all_topics || !options.topic.is_empty() || reset.from_file.is_some(),
            "--reset-offsets needs --topic, --all-topics or --from-file"
        );
        let goal = if let Some(path) = &reset.from_file {
            Goal::File(read_csv(path)?)
        } else if let Some(text) = &reset.to_datetime {
            Goal::Timestamp(parse_datetime(text)?.max(0))
        } else if let Some(text) = &reset.by_duration {
            Goal::Timestamp((millis(OffsetDateTime::now_utc()) - parse_duration(text)?).max(0))
        } else if reset.to_earliest || reset.to_latest {
            Goal::Timestamp(if reset.to_earliest { EARLIEST } else { LATEST })
        } else {
            reset
                .to_offset
                .map(Goal::Offset)
                .or(reset.shift_by.map(Goal::Shift))
                .unwrap_or(Goal::Current)
        };
        Ok(Plan { options, goal })
    }

    pub(super) fn apply(
        &self,
        cluster: &mut Cluster,
        groups: &[String],
        out: &mut dyn Write,
    ) -> Result<()> {
        let reset = &self.options.reset;
        if !reset.execute && !reset.dry_run {
            eprintln!("WARN: No action will be performed as the --execute option is missing.");
        }
        let (mut rows, mut active) = (Vec::new(), 0);
        for group in groups {
            let state = match describe_group(cluster, group) {
                Err(error) if code_of(&error) == Some(ErrorCode::GroupIdNotFound) => "Dead".into(),
                described => described?.state,
            };
            if state != "Empty" && state != "Dead" {
                writeln!(
                    out,
                    "\nError: Assignments can only be reset if the group '{}' is inactive, but the \
                     current state is {state}.",
                    printable(group)
                )?;
                active += 1;
                continue;
            }
            let positions = self.new_positions(cluster, group)?;
            if reset.execute && !positions.is_empty() {
                offsets::commit(cluster, group, ("", -1), &positions)?;
            }
            rows.extend(positions.into_iter().map(|((topic, index), position)| {
                vec![group.clone(), topic, index.to_string(), position.offset.to_string()]
            }));
        }
        if reset.export {
            let skipped = usize::from(self.options.group.len() == 1);
            rows.iter().try_for_each(|row| writeln!(out, "{}", row[skipped..].join(",")))?;
            writeln!(out)?;
        } else {
            writeln!(out)?;
            table::print(out, &[GROUP, TOPIC, PARTITION, Column::Fixed("NEW-OFFSET", 0)], &rows)?;
        }
        ensure!(active == 0, Tolerated(anyhow!("{active} group(s) have members; stop them first")));
        Ok(())
    }

    /// The group's new offsets, within the bounds of each log.
    fn new_positions(
        &self,
        cluster: &mut Cluster,
        group: &str,
    ) -> Result<BTreeMap<Partition, Position>> {
        let committed = offsets::committed(cluster, group, false)?;
        let mut wanted = BTreeMap::new();
        let mut partitions: Vec<Partition> = Vec::new();
        if let Goal::File(rows) = &self.goal {
            let rows = rows.iter().filter(|row| row.group.as_ref().is_none_or(|one| one == group));
            wanted.extend(rows.map(|row| (row.partition.clone(), row.offset)));
            partitions.extend(wanted.keys().cloned());
        } else if self.options.reset.all_topics {
            partitions.extend(committed.keys().cloned());
        } else {
            for text in &self.options.topic {
                let (topic, indexes) = topic_selection(text)?;
                match indexes {
                    Some(indexes) => {
                        partitions.extend(indexes.iter().map(|at| (topic.to_owned(), *at)))
                    }
                    None => partitions.extend(existing(cluster, &[topic])?.into_keys()),
                }
            }
        }
        let topics = offsets::by_topic(&partitions);
        let known = existing(cluster, &topics.keys().map(String::as_str).collect::<Vec<_>>())?;
        if let Some((topic, index)) = partitions.iter().find(|one| !known.contains_key(*one)) {
            bail!("topic {topic} has no partition {index}");
        }
        let starts = offsets::list_all(cluster, &partitions, EARLIEST)?;
        let ends = offsets::list_all(cluster, &partitions, LATEST)?;
        if let Goal::Timestamp(timestamp) = self.goal {
            wanted = offsets::list_all(cluster, &partitions, timestamp)?;
            wanted.retain(|_, offset| *offset >= 0);
        }
        let mut positions = BTreeMap::new();
        for partition in partitions {
            let current = committed.get(&partition).map(|position| position.offset);
            let offset = match self.goal {
                Goal::Timestamp(_) | Goal::File(_) => wanted.get(&partition).copied(),
                Goal::Offset(offset) => Some(offset),
                Goal::Current => current,
                Goal::Shift(by) => {
                    Some(current.map(|offset| offset.saturating_add(by)).with_context(|| {
                        format!("{}-{} has no committed offset to shift", partition.0, partition.1)
                    })?)
                }
            };
            let (start, end) = (starts[&partition], ends[&partition]);
            positions.insert(partition, Position::at(offset.unwrap_or(end).min(end).max(start)));
        }
        Ok(positions)
    }
}

/// The partitions of topics that must exist.
fn existing(cluster: &mut Cluster, topics: &[&str]) -> Result<BTreeMap<Partition, i32>> {
    let metadata = cluster.metadata(Some(topics))?;
    let errors = metadata.topics.iter().try_for_each(|topic| check(topic.error_code));
    errors.map_err(|error: ApiError| anyhow!(error.message))?;
    Ok(leaders(&metadata))
}

fn millis(time: OffsetDateTime) -> i64 {
    (time.unix_timestamp_nanos() / 1_000_000) as i64
}

fn parse_datetime(text: &str) -> Result<i64> {
    let utc =
        || PrimitiveDateTime::parse(text, &Iso8601::DEFAULT).map(PrimitiveDateTime::assume_utc);
    let time = OffsetDateTime::parse(text, &Iso8601::DEFAULT).or_else(|_| utc()).ok();
    time.map(millis)
        .with_context(|| format!("--to-datetime {text}: expected YYYY-MM-DDThh:mm:ss.sss"))
}

/// Parses an ISO 8601 duration of days and smaller units into milliseconds.
fn parse_duration(text: &str) -> Result<i64> {
    let pattern = Regex::new(
        r"(?i)^P(?:([0-9]+)D)?(?:T(?:([0-9]+)H)?(?:([0-9]+)M)?(?:([0-9]+\.?[0-9]*)S)?)?$",
    )?;
    let parts = pattern.captures(text).filter(|parts| parts.iter().flatten().count() > 1);
    let parts = parts.with_context(|| format!("--by-duration {text}: expected PnDTnHnMnS"))?;
    let units = parts.iter().skip(1).zip([86_400.0, 3600.0, 60.0, 1.0]);
    let seconds = units.filter_map(|(part, unit)| Some(part?.as_str().parse::<f64>().ok()? * unit));
    Ok((seconds.sum::<f64>() * 1000.0) as i64)
}

fn read_csv(path: &Path) -> Result<Vec<Row>> {
    /// Enough for the export of 200,000 partitions, the most in one request, with the longest names.
    const MAX_BYTES: u64 = 128 << 20;
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes))
        .with_context(|| format!("cannot read {}", path.display()))?;
    if bytes.len() as u64 > MAX_BYTES {
        bail!("{} is larger than {} MiB; split it", path.display(), MAX_BYTES >> 20);
    }
    let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    let rows = parse_csv(&text.with_context(|| format!("{} is not UTF-8", path.display()))?);
    rows.with_context(|| path.display().to_string())
}

/// Only a group id can contain a comma, so fields are split off from the right.
fn parse_csv(text: &str) -> Result<Vec<Row>> {
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    ensure!(!text.trim().is_empty(), "the file is empty");
    let lines = (1..).zip(text.split(['\n', '\r']));
    let rows = lines.filter(|(_, line)| !line.trim().is_empty()).map(|(number, line)| {
        let mut fields = line.rsplitn(4, ',').map(|field| field.trim().trim_matches('"'));
        let mut row = || {
            let (offset, index) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
            let partition = (fields.next()?.to_owned(), index);
            Some(Row { group: fields.next().map(str::to_owned), partition, offset })
        };
        row().with_context(|| format!("line {number}: expected [GROUP,]TOPIC,PARTITION,OFFSET"))
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_utc_unless_they_have_a_zone() {
        assert_eq!(parse_datetime("1970-01-02T00:00:00.250").unwrap(), 86_400_250);
        assert_eq!(parse_datetime("1970-01-02T00:00:00.000+01:00").unwrap(), 82_800_000);
        assert!(parse_datetime("yesterday").is_err());
        assert_eq!(parse_duration("P1DT1H1M1.5S").unwrap(), 90_061_500);
        assert!(parse_duration("PT").is_err() && parse_duration("1h").is_err());
    }

    #[test]
    fn csv_rows_have_an_optional_group() {
        let rows = parse_csv("\u{feff}t,0,5\r\n\r\n\"a,b\", \"t\", 1, 6\r\n").unwrap();
        let row = |group: Option<&str>, index, offset| Row {
            group: group.map(str::to_owned),
            partition: ("t".into(), index),
            offset,
        };
        assert_eq!(rows, [row(None, 0, 5), row(Some("a,b"), 1, 6)]);
        assert_eq!(parse_csv("t,0,5\rt,1,6").unwrap(), [row(None, 0, 5), row(None, 1, 6)]);
        assert!(parse_csv("\n").is_err());
        assert!(parse_csv("t,0,5\nt;0;5").unwrap_err().to_string().starts_with("line 2"));
    }
}
