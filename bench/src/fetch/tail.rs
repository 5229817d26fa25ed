//! Latency from sending a Produce request to the response of a fetch waiting at the log end.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use protocol::messages::FetchRequest;
use testkit::client::{batch_of, fetch_request};

use super::reader::{Reader, framed};
use crate::system::System;

pub const TOPIC: &str = "tail";
const VERSION: i16 = 12;
/// Lets the consumer's next fetch arrive before the next record.
const PAUSE: Duration = Duration::from_millis(5);
const TIMEOUT: Duration = Duration::from_secs(30);

/// The median and 99th percentile of `records` acks=all writes.
pub fn latencies_ms(system: &System, records: usize) -> Result<[f64; 2]> {
    let leader = system.create_topic(TOPIC, 1)?[0];
    let batch = batch_of(&[&[7; 100]])?;
    let (arrived, arrivals) = mpsc::channel();
    let address = system.address(leader);
    let least = batch.len();
    let consumer = std::thread::spawn(move || -> Result<()> {
        let mut reader = Reader::connect(&address)?;
        for offset in 0..records {
            let request =
                FetchRequest { max_wait_ms: 20_000, ..fetch_request(TOPIC, 0, offset as i64) };
            reader.send(&framed(VERSION, request)?)?;
            let size = reader.discard_response()?;
            let now = Instant::now();
            ensure!(size > least, "the fetch at offset {offset} returned no record");
            arrived.send(now)?;
        }
        Ok(())
    });
    let mut producer = system.client(leader)?;
    let mut latencies = Vec::with_capacity(records);
    for _ in 0..records {
        std::thread::sleep(PAUSE);
        let sent = Instant::now();
        let response = producer.produce(TOPIC, 0, -1, batch.clone(), TIMEOUT)?;
        ensure!(response.error_code == 0, "produce failed with {}", response.error_code);
        let arrived = arrivals.recv_timeout(TIMEOUT).context("the consumer got nothing")?;
        latencies.push(arrived.saturating_duration_since(sent));
    }
    let Ok(ended) = consumer.join() else { bail!("the consumer panicked") };
    ended?;
    // The first tenth of the samples is warm-up.
    let mut counted = latencies.split_off(records / 10);
    Ok([0.5, 0.99]
        .map(|fraction| crate::load::quantile(&mut counted, fraction).as_secs_f64() * 1e3))
}
