//! `kafka-get-offsets`: prints an offset of each selected partition.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use regex::Regex;

use crate::cluster::Cluster;
use crate::invocation::Context;
use crate::offsets::{self, Partition, leaders};
use crate::settings::AdminOptions;
use crate::topics::topic_pattern;

/// The names of the timestamps -1, -2 and so on.
const TIMES: [&str; 6] = [
    "latest",
    "earliest",
    "max-timestamp",
    "earliest-local",
    "latest-tiered",
    "earliest-pending-upload",
];
const ALL_PARTITIONS: RangeInclusive<i32> = 0..=i32::MAX;

/// Print TOPIC:PARTITION:OFFSET for each selected partition.
#[derive(Debug, Args)]
pub(crate) struct Options {
    #[command(flatten)]
    admin: AdminOptions,
    /// A topic or a regular expression (default: all topics)
    #[arg(long)]
    topic: Option<String>,
    /// Partition numbers, separated by commas (default: all partitions)
    #[arg(long, value_name = "N,...")]
    partitions: Option<String>,
    /// Topic patterns, each with an optional partition or a range that excludes its end
    #[arg(long, value_name = "a:1,b:0-3,c,:5-", conflicts_with_all = ["topic", "partitions"])]
    topic_partitions: Option<String>,
    /// Milliseconds since the epoch, or latest (-1), earliest (-2), max-timestamp (-3),
    /// earliest-local (-4), latest-tiered (-5) or earliest-pending-upload (-6)
    #[arg(long, default_value = "latest", allow_negative_numbers = true, value_parser = parse_time)]
    time: i64,
    /// Leave out internal topics
    #[arg(long)]
    exclude_internal_topics: bool,
}

/// Selects some partitions of the topics that match.
type Rule = (Regex, RangeInclusive<i32>);

pub(crate) fn run(options: &Options, context: &mut Context<'_>) -> Result<()> {
    let rules = rules(options)?;
    let mut cluster = Cluster::new(&options.admin.properties()?, context)?;
    let mut metadata = cluster.metadata(None)?;
    metadata.topics.retain(|topic| !(options.exclude_internal_topics && topic.is_internal));
    let mut partitions: Vec<Partition> = leaders(&metadata).into_keys().collect();
    partitions.retain(|(topic, index)| {
        rules.iter().any(|(pattern, range)| range.contains(index) && pattern.is_match(topic))
    });
    ensure!(
        !partitions.is_empty(),
        "Could not match any topic-partitions with the specified filters"
    );
    // Kafka sorts them as text, so partition 10 precedes partition 2.
    partitions.sort_by_cached_key(|(topic, index)| format!("{topic}-{index}"));
    let found = offsets::list_all(&mut cluster, &partitions, options.time).or_else(|error| {
        // One more attempt reads the partitions that do have a leader.
        cluster.timeout = Duration::ZERO;
        offsets::list(&mut cluster, &partitions, options.time, 0).map_err(|_| error)
    })?;
    for partition @ (topic, index) in &partitions {
        match found.get(partition) {
            Some(-1) => {}
            Some(offset) => writeln!(context.out, "{topic}:{index}:{offset}")?,
            None => {
                eprintln!("Skip getting offsets for topic-partition {topic}-{index}: no leader")
            }
        }
    }
    Ok(())
}

fn parse_time(text: &str) -> Result<i64> {
    let named = TIMES.iter().position(|name| *name == text).map(|index| -1 - index as i64);
    let time = named.or_else(|| text.parse().ok());
    time.with_context(|| format!("expected a timestamp or one of {}", TIMES.join(", ")))
}

fn rules(options: &Options) -> Result<Vec<Rule>> {
    if let Some(list) = &options.topic_partitions {
        return list.trim_end_matches(',').split(',').map(parse_rule).collect();
    }
    let pattern = topic_pattern(options.topic.as_deref().unwrap_or(".*"))?;
    let Some(list) = options.partitions.as_deref().filter(|list| !list.is_empty()) else {
        return Ok(vec![(pattern, ALL_PARTITIONS)]);
    };
    let rule = |text: &str| text.parse().ok().map(|index| (pattern.clone(), index..=index));
    let rules: Option<Vec<Rule>> = list.trim_end_matches(',').split(',').map(rule).collect();
    rules.with_context(|| format!("--partitions {list}: expected numbers, separated by commas"))
}

fn parse_rule(text: &str) -> Result<Rule> {
    let (topic, partitions) = text.split_once(':').unwrap_or((text, ""));
    let bound = |text: &str, default: i32| match text {
        "" => Some(default),
        text => text.parse().ok().filter(|index| *index >= 0),
    };
    let range = match partitions.split_once('-') {
        Some((start, end)) => {
            bound(start, 0).zip(bound(end, i32::MAX)).map(|(start, end)| start..=end - 1)
        }
        None if partitions.is_empty() => Some(ALL_PARTITIONS),
        None => bound(partitions, 0).map(|index| index..=index),
    };
    let range = range.with_context(|| {
        format!("--topic-partitions {text}: expected TOPIC, TOPIC:N or TOPIC:START-END")
    })?;
    Ok((topic_pattern(if topic.is_empty() { ".*" } else { topic })?, range))
}
