//! `bench tier`: how the CPU time of copying to the remote tier, and of reading from it, grows with
//! the number of segments.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use protocol::Offset;
use protocol::messages::FetchRequest;
use protocol::records::BatchBuilder;
use serde_json::json;
use testkit::client::{fetch_request, read_to_high_watermark};
use testkit::model::Action;
use testkit::real::Cluster;

use crate::machine::total_cpu_time;
use crate::system::retry;
use crate::table::{self, Column};

const TOPIC: &str = "tiered";
const TIMEOUT: Duration = Duration::from_secs(1800);
/// A single pass over a small log takes too few clock ticks to measure.
const READ_PASSES: u32 = 5;
const ROWS: [&str; 3] = ["Copy", "Read, read_uncommitted", "Read, read_committed"];

#[derive(clap::Args)]
pub struct Options {
    /// Number of segments in the first run; the second has ten times as many
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..))]
    segments: u32,
    /// The binary to measure [default: HIGHWATER_BIN, or the one from the same build]
    #[arg(long)]
    highwater: Option<PathBuf>,
}

pub fn run(options: &Options) -> Result<()> {
    let binary = options.highwater.clone().map_or_else(testkit::real::find_binary, Ok)?;
    let (mut columns, mut runs) = (Vec::new(), Vec::new());
    for segments in [1, 10].map(|factor| factor * i64::from(options.segments)) {
        let times = measure(&binary, segments)?;
        let mut column = Column::new(&format!("{segments} segments"));
        for (row, time) in ROWS.into_iter().zip(times) {
            column.add(row, format!("{:.3} s", time.as_secs_f64()));
        }
        columns.push(column);
        runs.push(times);
    }
    let mut ratios = Column::new("Ratio");
    for (index, row) in ROWS.into_iter().enumerate() {
        ratios.add(row, format!("{:.1}", runs[1][index].div_duration_f64(runs[0][index])));
    }
    columns.push(ratios);
    table::print(&columns);
    Ok(())
}

/// The CPU time of a new node for each of [`ROWS`].
fn measure(binary: &Path, segments: i64) -> Result<[Duration; 3]> {
    let builder = Cluster::builder().binary(binary).brokers(1).timeout(TIMEOUT);
    let builder = builder.set("remote.log.storage.system.enable", true);
    let builder = builder.set("remote.fetch.max.wait.ms", 30_000);
    let mut cluster = builder.set("remote.log.manager.task.interval.ms", 500).start()?;
    let config = [("segment.ms", "1"), ("retention.ms", "-1"), ("file.delete.delay.ms", "0")];
    cluster.perform(&Action::create_topic(TOPIC, &[&[1]], &config))?;
    let (mut client, pid) = (cluster.client(1)?, cluster.pid(1).expect("a child process"));
    for offset in 0..segments {
        // The timestamps are more than `segment.ms` apart, so each batch starts a segment.
        let mut batch = BatchBuilder::new(Offset::ZERO);
        batch.append(2 * offset, None, Some(&[0; 100][..]), [])?;
        let response = client.produce(TOPIC, 0, -1, batch.build()?, TIMEOUT)?;
        ensure!(response.error_code == 0, "{response:?}");
    }
    let dir = cluster.data_dir(1).join(format!("{TOPIC}-0"));
    let last = dir.join(format!("{:020}.log", segments - 1));
    ensure!(last.exists(), "the last batch did not start a segment");

    let before = total_cpu_time(pid)?;
    let config = json!({ "remote.storage.enable": true, "local.retention.ms": 1 });
    let enable = json!({ "set-config": { "topic": TOPIC, "config": config } });
    cluster.perform(&Action::from_json(enable)?)?;
    retry(Instant::now() + TIMEOUT, "the deletion of the local segments", || {
        ensure!(!last.exists() && !last.with_extension("log.deleted").exists(), "some are left");
        Ok(())
    })?;
    let copy = total_cpu_time(pid)? - before;

    let mut read = |isolation_level| -> Result<Duration> {
        let before = total_cpu_time(pid)?;
        for _ in 0..READ_PASSES {
            let records = read_to_high_watermark(TOPIC, 0, 0, |offset| {
                let request = FetchRequest { isolation_level, ..fetch_request(TOPIC, 0, offset) };
                client.fetch_with(12, request, TOPIC)
            })?;
            ensure!(records.len() as i64 == segments, "read {} records", records.len());
        }
        Ok((total_cpu_time(pid)? - before) / READ_PASSES)
    };
    Ok([copy, read(0)?, read(1)?])
}
