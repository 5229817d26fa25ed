//! Kafka's `KafkaShareConsumer`. `cli/tests/programs/ShareConsumers.java` checks the deliveries.

use std::process::Command;

use anyhow::Result;
use testkit::model::{Action, Condition};

use super::{STATE_TOPIC, quick_cluster};
use crate::support::clients::run_client;
use crate::support::process::Process;
use crate::support::{Presets, kafka, permit, wait_for, workspace_root};

fn program(bootstrap: &str, arguments: &[&str]) -> Command {
    let mut command = kafka::java();
    command.arg(workspace_root().join("cli/tests/programs/ShareConsumers.java"));
    command.arg(bootstrap).args(arguments);
    command
}

fn wait_for_pause(member: &mut Process, earlier_pauses: usize) {
    wait_for("the member to pause", || {
        assert!(!member.has_exited(), "{}", member.output());
        member.stdout().matches("paused").count() > earlier_pauses
    });
}

#[test]
#[ignore = "needs Java and Kafka"]
fn members_accept_release_reject_and_renew_records() -> Result<()> {
    let _permit = permit::heavy();
    let cluster = quick_cluster().start()?;
    run_client(program(&cluster.bootstrap(), &["rules"]));
    Ok(())
}

/// The member holds records at each kill. It continues at once, so it also sees the time in which
/// the dead broker still has its roles.
#[test]
#[ignore = "needs Java and Kafka"]
fn no_confirmed_record_is_delivered_again_when_leaders_and_coordinators_are_killed() -> Result<()> {
    // The leaders of these topics are the partition leader and the two coordinators.
    const ROLES: [&str; 3] = ["failover", STATE_TOPIC, "__consumer_offsets"];
    // The node of each role. Node 1 is killed: in each role alone, then in all of them.
    const LEADERS: [[i32; 3]; 4] = [[1, 2, 3], [2, 1, 3], [2, 3, 1], [1, 1, 1]];

    let _permit = permit::heavy();
    let mut cluster = quick_cluster().fast_failover().start()?;
    let pauses = (2 * LEADERS.len()).to_string();
    let mut member = Process::spawn(&mut program(&cluster.bootstrap(), &["failover", &pauses]));
    for (round, leaders) in LEADERS.into_iter().enumerate() {
        wait_for_pause(&mut member, 2 * round);
        for (topic, leader) in ROLES.into_iter().zip(leaders) {
            cluster.perform(&Action::move_leader(topic, 0, Some(leader)))?;
        }
        member.write_line("moved");
        wait_for_pause(&mut member, 2 * round + 1);
        cluster.perform(&Action::kill(1))?;
        member.write_line("killed");
        for topic in ROLES {
            cluster.wait(Condition::on(topic, 0).isr(&[2, 3]))?;
        }
        cluster.perform(&Action::start(1))?;
        for topic in ROLES {
            cluster.wait(Condition::on(topic, 0).isr(&[1, 2, 3]))?;
        }
    }
    assert!(member.wait().success() && member.stdout().ends_with("\nok\n"), "{}", member.output());
    println!("{}", member.stdout());
    Ok(())
}
