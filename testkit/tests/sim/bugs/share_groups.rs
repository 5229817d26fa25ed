//! One scripted case per share group bug.

use std::time::Duration;

use protocol::{ApiKey, NodeId};
use replication::bugs::HistoricalBug;
use testkit::invariants::ShareGroupFacts;
use testkit::sim::disk::CrashKind;
use testkit::sim::{MessageKind, Simulation};

use super::Case;
use crate::share_groups::{JOIN_TIME, accepting, create_group, forgetful, join};
use crate::support::write;

const MOMENT: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn confirming_before_the_commit_redelivers_an_accepted_record() {
    let script = |simulation: &mut Simulation| {
        create_group(simulation, ShareGroupFacts::default())?;
        join(simulation, accepting())?;
        let hold = simulation.hold(MessageKind::Request(ApiKey::WriteShareGroupState), None, None);
        write(simulation, 2, -1, 1)?;
        simulation.run_for(MOMENT)?;
        anyhow::ensure!(simulation.network.held(hold) == 1, "the acceptance should be in transit");
        simulation.network.discard(hold);
        simulation.crash(NodeId(2), CrashKind::KeepPageCache)?;
        simulation.wait_for_leader(crate::support::TOPIC, 0, Some(NodeId(2)))?;
        simulation.wait_for_share_groups(TIMEOUT)
    };
    let bug = HistoricalBug::ShareAckBeforeCommit;
    Case { bug, violates: "S2", replicas: &[2, 3, 1], script, ..Case::DEFAULT }.verify();
}

#[test]
fn acquiring_past_a_released_record_takes_one_that_is_held() {
    let script = |simulation: &mut Simulation| {
        create_group(simulation, ShareGroupFacts::default())?;
        let stall = JOIN_TIME + 3 * MOMENT;
        join(simulation, with!(accepting(), stall = stall, stall_one_in = 1, release_one_in = 1))?;
        write(simulation, 1, -1, 1)?;
        let holder = join(simulation, forgetful())?;
        write(simulation, 1, -1, 1)?;
        simulation.run_for(MOMENT)?;
        simulation.hang(holder);
        simulation.run_for(4 * MOMENT)
    };
    let bug = HistoricalBug::ShareAcquiresHeldRecords;
    Case { bug, violates: "S1", script, ..Case::DEFAULT }.verify();
}

#[test]
fn an_unstored_start_offset_skips_records_after_a_leader_change() {
    let script = |simulation: &mut Simulation| {
        create_group(simulation, with!(ShareGroupFacts::default(), from_latest = true))?;
        let member = join(simulation, forgetful())?;
        write(simulation, 1, -1, 2)?;
        simulation.run_for(MOMENT)?;
        simulation.crash(NodeId(1), CrashKind::KeepPageCache)?;
        simulation.hang(member);
        join(simulation, accepting())?;
        simulation.wait_for_share_groups(TIMEOUT)
    };
    let bug = HistoricalBug::ShareStartOffsetNotStored;
    Case { bug, violates: "S3", script, ..Case::DEFAULT }.verify();
}
