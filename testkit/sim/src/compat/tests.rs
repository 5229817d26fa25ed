//! The released types describe the same runs as their successors.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use parking_lot::Mutex;
use protocol::ApiKey;
use replication::time::Instant;

use super::root::*;
use crate::{FaultPattern, ProducerConfig, SimPlan, SimSetup, Simulation};

#[test]
fn renamed_fields_reach_their_successors() {
    assert_eq!(SimPlan::from(&RunPlan::default()), SimPlan::default());
    let plan = RunPlan {
        themes: vec![FaultPattern::Lonely, FaultPattern::WipedDisk, FaultPattern::RestoredDisk],
        patience: Duration::from_secs(4),
        subscribers: 2,
        bugs: vec![replication::bugs::Bug::NoEpochFencing],
        ..RunPlan::default()
    };
    let options =
        "--timeout 4 --patterns isolated-leader --consumer-members 2 --bug no-epoch-fencing";
    assert_eq!(plan.command(7, &[]), format!("highwater sim --seed 7 {options}"));
    let settings = ProducerSettings { may_begin_anew: true, ..ProducerSettings::default() };
    let config = ProducerConfig { resets_producer_id: true, ..ProducerConfig::default() };
    assert_eq!(ProducerConfig::from(settings), config);
}

struct ResponseKinds(Arc<Mutex<Vec<Kind>>>);

impl Probe for ResponseKinds {
    fn on_send(&mut self, _: &Simulation, message: &Envelope) {
        if matches!(message.payload, Payload::Answer(..)) {
            self.0.lock().push(message.kind);
        }
    }

    fn on_held(&mut self) {}

    fn on_arrival_known(&mut self, _: &Envelope, _: Instant) {}

    fn after_step(&mut self, _: &Simulation) -> Result<()> {
        Ok(())
    }
}

#[test]
fn a_released_probe_receives_released_messages() -> Result<()> {
    let (mut simulation, kinds) = (SimSetup::new(1).start()?, Arc::default());
    simulation.set_probe(Box::new(ResponseKinds(Arc::clone(&kinds))));
    simulation.wait_until_all_live()?;
    for kind in [Kind::MetadataAnswer, Kind::CallAnswer(ApiKey::BrokerHeartbeat)] {
        assert!(kinds.lock().contains(&kind), "no {kind}");
    }
    Ok(())
}
