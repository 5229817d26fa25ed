//! `kafka-console-consumer`: prints the records of topics.

pub(crate) mod assignment;
mod consumer;
mod formatter;
mod member;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::{ArgGroup, Args};

use self::consumer::{Consumer, Start, Subscription};
use self::formatter::Formatter;
use crate::cluster::Cluster;
use crate::error::{Tolerated, is_broken_pipe, is_retriable};
use crate::invocation::Context;
use crate::offsets::{EARLIEST, LATEST};
use crate::settings::Properties;
use crate::topics::whole_name_pattern;

const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// How long a failure must last before it is reported.
const REPORT_AFTER: Duration = Duration::from_secs(2);
/// A sample of a short topic ends after this time without a record.
const SAMPLE_TIMEOUT_MS: i32 = 5000;

/// Print the records of a topic (kafka-console-consumer).
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("topics").required(true)))]
pub(crate) struct Options {
    /// Brokers to connect to, separated by commas (default: $HIGHWATER_BOOTSTRAP, then for
    /// `highwater consume` the local cluster)
    #[arg(long, value_name = "HOST:PORT", alias = "bootstrap")]
    bootstrap_server: Option<String>,
    /// The topic
    #[arg(long, group = "topics")]
    topic: Option<String>,
    /// Read all topics that match this regular expression
    #[arg(long, value_name = "REGEX", group = "topics", alias = "whitelist")]
    include: Option<String>,
    /// Join this consumer group and commit offsets
    #[arg(long, value_name = "ID")]
    group: Option<String>,
    /// Read only this partition
    #[arg(long, value_name = "N", conflicts_with_all = ["include", "group"])]
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Where to start in the partition: an offset, earliest or latest
    #[arg(long, requires = "partition", conflicts_with = "from_beginning")]
    offset: Option<String>,
    /// Start at the earliest record, unless the group has a committed offset
    #[arg(long)]
    from_beginning: bool,
    /// Print the first N committed records as lines of JSON for `highwater explore --input`, with
    /// their keys and headers. It joins no group and creates no topic
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100_000))]
    #[arg(conflicts_with_all = ["include", "group", "max_messages", "isolation_level", "formatter"])]
    #[arg(conflicts_with_all = ["formatter_property", "formatter_config", "key_deserializer", "value_deserializer"])]
    sample: Option<u64>,
    /// Exit after this many records
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    max_messages: Option<i64>,
    /// Exit when no record has arrived for this long
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    timeout_ms: Option<i32>,
    /// read_uncommitted (the default) or read_committed
    #[arg(long, value_name = "LEVEL")]
    isolation_level: Option<String>,
    /// Consumer properties, including security.protocol, ssl.* and sasl.*
    #[arg(long, value_name = "FILE", visible_alias = "consumer.config")]
    command_config: Option<PathBuf>,
    /// A consumer property (repeatable)
    #[arg(long, value_name = "KEY=VALUE", visible_alias = "consumer-property")]
    command_property: Vec<String>,
    /// What to print (repeatable): print.timestamp, print.partition, print.offset, print.headers,
    /// print.key, print.value, key.separator, line.separator, headers.separator, null.literal
    #[arg(long, value_name = "KEY=VALUE", visible_alias = "property")]
    formatter_property: Vec<String>,
    /// A file with formatter properties
    #[arg(long, value_name = "FILE")]
    formatter_config: Option<PathBuf>,
    /// Only Kafka's DefaultMessageFormatter is supported
    #[arg(long, value_name = "CLASS")]
    formatter: Option<String>,
    /// Kafka's String, ByteArray, Short, Integer or Long deserializer
    #[arg(long, value_name = "CLASS")]
    key_deserializer: Option<String>,
    /// Like --key-deserializer, for values
    #[arg(long, value_name = "CLASS")]
    value_deserializer: Option<String>,
}

impl Options {
    fn timeout(&self) -> Option<Duration> {
        let ms = self.timeout_ms.or(self.sample.map(|_| SAMPLE_TIMEOUT_MS))?;
        u64::try_from(ms).ok().map(Duration::from_millis)
    }
}

pub(crate) fn run(options: &Options, context: &mut Context<'_>) -> Result<()> {
    let formatter = if options.sample.is_some() { Formatter::json() } else { formatter(options) }?;
    let mut consumer = consumer(options, context)?;
    let limit = options.sample.or(options.max_messages.and_then(|count| u64::try_from(count).ok()));
    let timeout = options.timeout();
    let mut count = 0;
    let (mut last_record, mut failing_since) = (Instant::now(), None::<(Instant, bool)>);
    let result = loop {
        if limit == Some(count) || consumer.is_stopping() {
            break Ok(());
        }
        let before = count;
        let polled = consumer.poll(&formatter, context.out, limit, &mut count);
        if count > before {
            last_record = Instant::now();
        }
        let is_timed_out = timeout.is_some_and(|timeout| last_record.elapsed() >= timeout);
        match polled {
            Ok(()) if is_timed_out && options.sample.is_some() => {
                break if count > 0 {
                    Ok(())
                } else {
                    Err(anyhow!("the topic has no committed record to sample"))
                };
            }
            Ok(()) if is_timed_out && count == before => {
                eprintln!("TimeoutException: no record within --timeout-ms");
                break Ok(());
            }
            Ok(()) => failing_since = None,
            Err(error) if is_retriable(&error) && !is_timed_out => {
                let (since, is_reported) = failing_since.get_or_insert((Instant::now(), false));
                if !*is_reported && since.elapsed() >= REPORT_AFTER {
                    let hint =
                        if consumer.has_connected() { "" } else { "; is the cluster running?" };
                    eprintln!("WARN retrying: {error:#}{hint}");
                    *is_reported = true;
                }
                std::thread::sleep(RETRY_BACKOFF);
            }
            Err(error) if is_broken_pipe(&error) => break Err(error),
            Err(error) => break Err(Tolerated(error).into()),
        }
    };
    let closed = consumer.close().map_err(|error| Tolerated(error).into());
    eprintln!("Processed a total of {count} messages");
    result.and(closed)
}

fn formatter(options: &Options) -> Result<Formatter> {
    if let Some(class) = &options.formatter {
        ensure!(
            class.ends_with(".DefaultMessageFormatter"),
            "--formatter {class} is not supported"
        );
    }
    let mut properties =
        Properties::load(options.formatter_config.as_deref(), &options.formatter_property)?;
    properties.set("key.deserializer", options.key_deserializer.as_ref());
    properties.set("value.deserializer", options.value_deserializer.as_ref());
    Formatter::new(&properties)
}

fn consumer(options: &Options, context: &Context<'_>) -> Result<Consumer> {
    let mut properties =
        Properties::load(options.command_config.as_deref(), &options.command_property)?;
    if let Some((flag, property)) = options.group.as_deref().zip(properties.text("group.id")) {
        ensure!(flag == property, "--group {flag} conflicts with group.id={property}");
    }
    if options.from_beginning {
        let reset = properties.text("auto.offset.reset").unwrap_or("earliest");
        ensure!(reset == "earliest", "--from-beginning conflicts with auto.offset.reset={reset}");
        properties.set("auto.offset.reset", Some("earliest"));
    }
    properties.set("bootstrap.servers", options.bootstrap_server.as_ref());
    properties.set("group.id", options.group.as_ref());
    properties.set("isolation.level", options.isolation_level.as_ref());
    properties.set_default("client.id", "console-consumer");
    if options.sample.is_some() {
        // The properties may be an application's own, whose group must not be disturbed.
        properties.0.remove("group.id");
        properties.set("allow.auto.create.topics", Some(false));
        properties.set("auto.offset.reset", Some("earliest"));
        properties.set("isolation.level", Some("read_committed"));
    }
    let subscription = match (&options.topic, options.partition) {
        (Some(topic), None) => Subscription::Topic(topic.clone()),
        (Some(topic), Some(index)) => {
            let start = match options.offset.as_deref().map(str::to_lowercase).as_deref() {
                None if options.from_beginning || options.sample.is_some() => {
                    Start::Timestamp(EARLIEST)
                }
                Some("earliest") => Start::Timestamp(EARLIEST),
                None | Some("latest") => Start::Timestamp(LATEST),
                Some(text) => {
                    let offset = text.parse().ok().filter(|offset| *offset >= 0);
                    Start::Offset(offset.with_context(|| {
                        format!("--offset {text}: expected an offset, earliest or latest")
                    })?)
                }
            };
            Subscription::Partition((topic.clone(), index), start)
        }
        (None, _) => {
            Subscription::Pattern(whole_name_pattern(options.include.as_deref().unwrap_or(""))?)
        }
    };
    let mut cluster = Cluster::new(&properties, context)?;
    if let Some(timeout) = options.timeout() {
        cluster.timeout = cluster.timeout.min(timeout);
    }
    Consumer::new(cluster, subscription, &properties)
}
