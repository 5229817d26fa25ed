//! `bench create`: the time that `highwater up` takes to create a large topic and write to each of
//! its partitions, and then to stop.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::ErrorCode;
use protocol::messages::produce_request::PartitionProduceData;
use rustix::process::{Pid, Signal, kill_process};
use testkit::client::{Client, batch_of, new_topic_request, produce_request};

use crate::system::retry;

const TIMEOUT: Duration = Duration::from_secs(300);

#[derive(clap::Args)]
pub struct Options {
    /// Number of partitions, each with three replicas
    #[arg(long, default_value_t = 1_000)]
    partitions: i32,
    /// The binary to measure [default: HIGHWATER_BIN, or the one from the same build]
    #[arg(long)]
    highwater: Option<PathBuf>,
    /// Flags for `highwater up`, such as `--processes` or `--data DIR`
    #[arg(last = true)]
    flags: Vec<String>,
}

/// Stops the cluster if the benchmark fails.
struct Up(Child);

impl Up {
    fn stop(&mut self) -> Result<()> {
        if self.0.try_wait()?.is_none() {
            kill_process(Pid::from_child(&self.0), Signal::INT)?;
        }
        let status = self.0.wait()?;
        ensure!(status.success(), "highwater up ended with {status}");
        Ok(())
    }
}

impl Drop for Up {
    fn drop(&mut self) {
        let _ = self.stop();
    }
}

pub fn run(options: &Options) -> Result<()> {
    let binary = options.highwater.clone().map_or_else(testkit::real::find_binary, Ok)?;
    let mut command = Command::new(&binary);
    command.args(["up", "--quiet", "--port", "0"]).args(&options.flags);
    let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
    let mut up = Up(child.with_context(|| format!("cannot run {}", binary.display()))?);
    let mut lines = BufReader::new(up.0.stdout.take().context("no output")?).lines();
    let bootstrap = lines.by_ref().map_while(Result::ok).find_map(|line| {
        Some(line.strip_prefix("ready bootstrap=")?.split([',', ' ']).next()?.to_owned())
    });
    let bootstrap = bootstrap.context("highwater up ended without a `ready` line")?;
    let create = |topic, partitions| {
        let request = new_topic_request(topic, partitions, 3);
        let response = connect(&bootstrap)?.call(7, request)?;
        ensure!(response.topics[0].error_code == ErrorCode::None.code(), "{response:?}");
        produce_to_all(&bootstrap, topic, partitions, b"first")
    };
    let started = Instant::now();
    create("many", options.partitions)?;
    println!("created and written: {:.2} s", started.elapsed().as_secs_f64());
    create("unrelated", 1)?;
    let started = Instant::now();
    up.stop()?;
    println!("stopped: {:.2} s", started.elapsed().as_secs_f64());
    Ok(())
}

fn connect(address: &str) -> Result<Client> {
    Client::connect(address, TIMEOUT)
}

/// Writes `value` to every partition with acks=all, in one request per leader. Retries the
/// partitions that fail, since leaders may move.
pub fn produce_to_all(bootstrap: &str, topic: &str, partitions: i32, value: &[u8]) -> Result<()> {
    let mut left: BTreeSet<i32> = (0..partitions).collect();
    let template = produce_request(topic, 0, -1, batch_of(&[value])?, TIMEOUT / 10);
    retry(Instant::now() + TIMEOUT, "the records to be acknowledged", || {
        let metadata = connect(bootstrap)?.metadata()?;
        let known = testkit::real::partitions_of(&metadata, topic);
        for broker in &metadata.brokers {
            let led = known.iter().filter(|partition| partition.leader_id == broker.node_id);
            let wanted = led.map(|it| it.partition_index).filter(|index| left.contains(index));
            let mut request = template.clone();
            let data = &mut request.topic_data[0].partition_data;
            let first = data.remove(0);
            data.extend(wanted.map(|index| PartitionProduceData { index, ..first.clone() }));
            let address = format!("{}:{}", broker.host, broker.port);
            let response = connect(&address)?.call(12, request)?;
            for result in response.responses.iter().flat_map(|it| &it.partition_responses) {
                if result.error_code == ErrorCode::None.code() {
                    left.remove(&result.index);
                }
            }
        }
        ensure!(left.is_empty(), "{} partitions are left", left.len());
        Ok(())
    })
}
