//! `kafka-console-producer`: sends each line of standard input as a record.

mod lines;
mod producer;

use std::io::{self, BufRead, IsTerminal, Read};
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::Args;

use self::lines::{LineParser, NewRecord};
use self::producer::Producer;
use crate::cluster::Cluster;
use crate::error::Tolerated;
use crate::invocation::Context;
use crate::settings::Properties;

/// How many records and bytes are collected for one round of requests. The former also bounds the
/// read-ahead.
const ROUND_RECORDS: usize = 512;
const ROUND_BYTES: usize = 1 << 20;
/// A leader that has just been isolated holds a request until it times out, and by default the
/// cluster has a new leader after 9 seconds.
const SUBCOMMAND_REQUEST_TIMEOUT_MS: u32 = 10_000;
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Send lines from standard input to a topic (kafka-console-producer).
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Brokers to connect to, separated by commas (default: $HIGHWATER_BOOTSTRAP, then for
    /// `highwater produce` the local cluster)
    #[arg(long, value_name = "HOST:PORT", aliases = ["broker-list", "bootstrap"])]
    bootstrap_server: Option<String>,
    /// The topic
    #[arg(long)]
    topic: String,
    /// Producer properties, including security.protocol, ssl.* and sasl.*
    #[arg(long, value_name = "FILE", visible_alias = "producer.config")]
    command_config: Option<PathBuf>,
    /// A producer property (repeatable)
    #[arg(long, value_name = "KEY=VALUE", visible_alias = "producer-property")]
    command_property: Vec<String>,
    /// How to parse lines (repeatable): parse.key, key.separator, parse.headers, headers.delimiter,
    /// headers.separator, headers.key.separator, null.marker, ignore.error
    #[arg(long, value_name = "KEY=VALUE", visible_alias = "property")]
    reader_property: Vec<String>,
    /// A file with reader properties
    #[arg(long, value_name = "FILE")]
    reader_config: Option<PathBuf>,
    /// none, gzip, snappy, lz4 or zstd
    #[arg(long, value_name = "CODEC", num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,
    /// Send one record at a time, and fail at the first error
    #[arg(long)]
    sync: bool,
    /// Sets acks: all (the default), -1, 0 or 1
    #[arg(long, value_name = "ACKS", allow_negative_numbers = true)]
    request_required_acks: Option<String>,
    /// Sets batch.size
    #[arg(long, value_name = "BYTES")]
    batch_size: Option<u32>,
    /// Sets request.timeout.ms
    #[arg(long, value_name = "MS")]
    request_timeout_ms: Option<u32>,
    /// Sets max.block.ms, the longest wait for the topic
    #[arg(long, value_name = "MS")]
    max_block_ms: Option<u64>,
}

pub(crate) fn run(options: &Options, context: &mut Context<'_>) -> Result<()> {
    let reader = Properties::load(options.reader_config.as_deref(), &options.reader_property)?;
    let parser = LineParser::new(&reader)?;
    let mut properties =
        Properties::load(options.command_config.as_deref(), &options.command_property)?;
    properties.set("bootstrap.servers", options.bootstrap_server.as_ref());
    properties.set("compression.type", options.compression_codec.as_ref());
    properties.set("acks", options.request_required_acks.as_ref());
    properties.set("batch.size", options.batch_size);
    properties.set("request.timeout.ms", options.request_timeout_ms);
    properties.set("max.block.ms", options.max_block_ms);
    properties.set_default("client.id", "console-producer");
    if context.defaults_to_local {
        properties.set_default("request.timeout.ms", SUBCOMMAND_REQUEST_TIMEOUT_MS);
    }
    let cluster = Cluster::new(&properties, context)?;
    let mut producer = Producer::new(cluster, &options.topic, &properties)?;

    let (sender, receiver) = mpsc::sync_channel(ROUND_RECORDS);
    let max_bytes = properties.number("max.request.size", 1 << 20)?;
    // A read from standard input cannot be cancelled, so the thread is never joined.
    std::thread::spawn(move || {
        if let Err(error) = read_lines(&parser, max_bytes, &sender) {
            let _ = sender.send(Input::Failed(error));
        }
    });
    let (mut lost, mut failure) = (0, None);
    while failure.is_none() && !producer.is_stopping() {
        let first = match receiver.recv_timeout(STOP_POLL_INTERVAL) {
            Ok(input) => input,
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => break,
        };
        let (mut records, mut bytes) = (Vec::new(), 0);
        for input in [first].into_iter().chain(receiver.try_iter()) {
            match input {
                Input::Record(record) => {
                    bytes += record.size();
                    records.push(record);
                }
                Input::TooLarge(line) => {
                    eprintln!("ERROR line {line} exceeds max.request.size of {max_bytes} bytes");
                    lost += 1;
                }
                Input::Failed(error) => failure = Some(error),
            }
            if options.sync || records.len() >= ROUND_RECORDS || bytes >= ROUND_BYTES {
                break;
            }
        }
        let sent = producer.send(records);
        lost += sent.map_err(|error| if options.sync { error } else { Tolerated(error).into() })?;
        ensure!(!options.sync || lost == 0, "a record was not delivered");
    }
    match failure {
        Some(error) => Err(error),
        None if lost > 0 => Err(Tolerated(anyhow!("{lost} record(s) were not delivered")).into()),
        None => Ok(()),
    }
}

/// What the reader thread found.
enum Input {
    Record(NewRecord),
    /// The number of a line that was skipped.
    TooLarge(u64),
    /// The last message of the thread.
    Failed(anyhow::Error),
}

/// Reads standard input to its end. Lines end with LF, CR LF or CR, as in Java.
fn read_lines(parser: &LineParser, max_bytes: u32, sender: &SyncSender<Input>) -> Result<()> {
    let mut stdin = io::stdin().lock();
    let has_prompt = stdin.is_terminal() && io::stdout().is_terminal();
    let send = |input| sender.send(input).ok().context("the producer has stopped");
    let (mut text, mut number) = (Vec::new(), 0);
    loop {
        if has_prompt {
            eprint!(">");
        }
        text.clear();
        let read = stdin.by_ref().take(u64::from(max_bytes) + 1).read_until(b'\n', &mut text);
        if read.context("cannot read standard input")? == 0 {
            return Ok(());
        }
        if text.pop_if(|last| *last == b'\n').is_none() && text.len() > max_bytes as usize {
            number += 1;
            send(Input::TooLarge(number))?;
            stdin.skip_until(b'\n')?;
            continue;
        }
        text.pop_if(|last| *last == b'\r');
        for line in text.split(|byte| *byte == b'\r') {
            number += 1;
            send(Input::Record(parser.parse(line, number)?))?;
        }
    }
}
