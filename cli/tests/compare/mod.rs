//! Sends thousands of requests to a single broker and compares every response with Apache Kafka's.
//!
//! The requests are in `cases/`, Kafka's recorded responses in `testdata/kafka-responses`, and the
//! deliberate differences in `known.txt`. After changing a case, run [`recording::RECORD_COMMAND`].
//! Share groups have their own broker, `share_cases/` and `known_with_share_groups.txt`, and so
//! does tiered storage, with `tiered_cases/` and `known_with_tiered_storage.txt`.
//!
//! `COMPARE=text` compares only the sequences whose name contains `text`. Earlier sequences still
//! run, because they leave state behind that the responses reflect.

mod acls;
mod batch;
mod connection;
mod diff;
mod known;
mod language;
mod live_kafka;
mod normalize;
mod recording;
mod report;
mod runner;
mod suite;
mod three_brokers;
mod versions;

use anyhow::{Result, ensure};
use testkit::online::Watcher;

use crate::support::{TIMEOUT, cluster, permit};
use runner::Runner;
use suite::{Responses, Suite};

#[test]
fn responses_match_those_recorded_from_kafka() -> Result<()> {
    compare_with_recording(&Suite::from_env()?)
}

#[test]
fn share_group_responses_match_those_recorded_from_kafka() -> Result<()> {
    compare_with_recording(&Suite::with_share_groups()?)
}

#[test]
fn tiered_storage_responses_match_those_recorded_from_kafka() -> Result<()> {
    compare_with_recording(&Suite::with_tiered_storage()?)
}

fn compare_with_recording(suite: &Suite) -> Result<()> {
    let kafka = recording::load(&recording::directory(), suite)?;
    let _permit = permit::shared();
    report::compare(suite, &run_on_highwater(suite)?, &kafka)
}

fn run_on_highwater(suite: &Suite) -> Result<Responses> {
    let mut builder = cluster().brokers(1);
    for (key, value) in &suite.settings {
        builder = builder.set(key, value);
    }
    let cluster = builder.start()?;
    let log_dir = cluster.data_dir(1);
    let responses =
        suite.run(Runner::new(&cluster.bootstrap(), &log_dir.to_string_lossy(), TIMEOUT));
    check_invariants(suite, &cluster.bootstrap())?;
    Ok(responses)
}

/// The online checker must be able to read everything the cases wrote, and find no violation.
fn check_invariants(suite: &Suite, bootstrap: &str) -> Result<()> {
    let mut watcher = Watcher::new(bootstrap, []);
    watcher.poll()?;
    // Reread from the start, so that every batch is compared with the first pass.
    watcher.reset_cursors();
    let report = watcher.poll()?;
    ensure!(report.violations.is_empty(), "{bootstrap}: {:?}", report.violations);
    ensure!(
        suite.is_filtered() || report.batches_compared > 0,
        "{bootstrap}: no batch was checked"
    );
    Ok(())
}
