//! Compares allowed and denied responses with Kafka's, on a broker with SASL and an authorizer. The
//! requests are in `acl_cases/`, and the deliberate differences in `known_with_acls.txt`.

use std::collections::BTreeSet;

use anyhow::Result;
use protocol::ApiKey;
use protocol::messages::DescribeLogDirsRequest;

use super::language::Step;
use super::runner::Runner;
use super::suite::{Responses, Suite};
use super::{recording, report};
use crate::support::secured::{AUTHORIZER, Secured, Setup};
use crate::support::{TIMEOUT, permit};

/// Runs the suite on a new Highwater or Kafka node.
pub fn run(suite: &Suite, is_kafka: bool) -> Result<Responses> {
    let settings = &[&suite.settings[..], &AUTHORIZER[..]].concat();
    let node = Secured::with(Setup { is_kafka, settings, ..Setup::default() });
    let log_dirs = node.client("admin").call(4, DescribeLogDirsRequest::default())?.results;
    let mut runner = Runner::new(&node.address(1), &log_dirs[0].log_dir, TIMEOUT);
    runner.logs_in = true;
    Ok(suite.run(runner))
}

#[test]
fn allowed_and_denied_responses_match_those_recorded_from_kafka() -> Result<()> {
    let suite = Suite::with_acls()?;
    let kafka = recording::load(&recording::directory(), &suite)?;
    let _permit = permit::shared();
    report::compare(&suite, &run(&suite, false)?, &kafka)
}

#[test]
fn the_cases_send_every_served_api_as_an_ordinary_user() -> Result<()> {
    // Every connection starts with a handshake, and a second one would re-authenticate.
    let mut sent = BTreeSet::from([ApiKey::SaslHandshake]);
    for source in Suite::with_acls()?.sources {
        for step in source.cases.sequences.iter().flat_map(|sequence| &sequence.steps) {
            if let Step::Call(call) = step
                && call.connection == "alice"
                && !call.options.hidden
            {
                sent.insert(call.api_key);
            }
        }
    }
    let missing: Vec<_> =
        broker::handlers::SERVED.iter().filter(|api| !sent.contains(api)).collect();
    assert!(missing.is_empty(), "add {missing:?} to acl_cases/31_authorization.cases");
    Ok(())
}
