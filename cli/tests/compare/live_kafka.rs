//! Runs the cases against a live Kafka broker, and records its responses if `RECORD_KAFKA=1`.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use protocol::messages::DescribeLogDirsRequest;
use testkit::real::KafkaCluster;

use super::runner::Runner;
use super::suite::{Responses, Suite};
use super::{acls, check_invariants, recording, report, run_on_highwater};
use crate::support::{env_var, kafka, permit};

/// Longer than any wait that a case requests, yet short: Kafka never responds to a few cases.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);

#[test]
#[ignore = "needs Java and Kafka"]
fn responses_match_those_of_a_live_broker() -> Result<()> {
    compare_with_live_broker(Suite::from_env()?)
}

#[test]
#[ignore = "needs Java and Kafka"]
fn share_group_responses_match_those_of_a_live_broker() -> Result<()> {
    compare_with_live_broker(Suite::with_share_groups()?)
}

#[test]
#[ignore = "needs Java and Kafka"]
fn tiered_storage_responses_match_those_of_a_live_broker() -> Result<()> {
    compare_with_live_broker(Suite::with_tiered_storage()?)
}

fn compare_with_live_broker(suite: Suite) -> Result<()> {
    let record = should_record()?;
    ensure!(!(record && suite.is_filtered()), "a recording covers every case; unset COMPARE");
    let _permit = permit::heavy();
    let (ours, kafka) = std::thread::scope(|scope| {
        let kafka = scope.spawn(|| run_on_kafka(&suite));
        (run_on_highwater(&suite), kafka.join().expect("the Kafka thread does not panic"))
    });
    let kafka = kafka?;
    if record {
        recording::save(&recording::directory(), &suite, &kafka)?;
    }
    report::compare(&suite, &ours?, &kafka)
}

#[test]
#[ignore = "needs Java and Kafka"]
fn allowed_and_denied_responses_match_those_of_a_live_broker() -> Result<()> {
    let (suite, record) = (Suite::with_acls()?, should_record()?);
    let _permit = permit::heavy();
    let kafka = acls::run(&suite, true)?;
    if record {
        recording::save(&recording::directory(), &suite, &kafka)?;
    }
    report::compare(&suite, &acls::run(&suite, false)?, &kafka)
}

fn should_record() -> Result<bool> {
    match env_var("RECORD_KAFKA").as_deref() {
        None => Ok(false),
        Some("1") => Ok(true),
        Some(other) => bail!("RECORD_KAFKA must be 1 or unset, not {other:?}"),
    }
}

fn run_on_kafka(suite: &Suite) -> Result<Responses> {
    let cluster = KafkaCluster::start(&kafka::launcher(), 1, false, &suite.settings)?;
    let address = cluster.address(1);
    let log_dirs = cluster.client(1)?.call(4, DescribeLogDirsRequest::default())?.results;
    let responses = suite.run(Runner::new(&address, &log_dirs[0].log_dir, RESPONSE_TIMEOUT));
    check_invariants(suite, &address)?;
    Ok(responses)
}
