//! Expiry, coordinator moves and corruption on real nodes, as clients experience them.

use std::time::Duration;

use anyhow::Result;
use protocol::ErrorCode;
use testkit::client::group::{GroupClient, RawMember};
use testkit::model::action::{NewRecord, Payload, Produce, Transaction};
use testkit::model::{Action, Condition};

use crate::support::clients::kcat;
use crate::support::process::{Process, stdout_of};
use crate::support::{Presets, TIMEOUT, cluster, permit};

#[test]
fn members_transactions_and_offsets_expire_on_a_coordinator_that_has_moved() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().fast().with_faults(true).start()?;
    cluster.perform(&Action::create_topic("t", &[&[1, 2, 3]], &[]))?;
    let mut produce = Produce::new("t", &["a"]);
    produce.transaction = Some("tx".into());
    cluster.perform(&produce.into())?;
    cluster.perform(&Action::move_transaction_coordinator("tx"))?;
    assert_eq!(cluster.perform(&Action::expire_transaction("tx"))?.expired, ["tx"]);
    let error = cluster.perform(&Action::Commit(Transaction::new("tx"))).unwrap_err();
    assert!(error.message.contains("PRODUCER_FENCED"), "{error}");
    cluster.wait(Condition::on("t", 0).min_high_watermark(2).read_committed().values(&[]))?;

    let mut client = GroupClient::new(&cluster.bootstrap(), "g");
    assert_eq!(client.commit("t", 0, 1, None, TIMEOUT)?, ErrorCode::None);
    let mut member = RawMember::new(&cluster.bootstrap(), "g", 1, Duration::from_secs(600));
    member.enter(TIMEOUT)?;
    cluster.perform(&Action::move_group_coordinator("g"))?;
    cluster.perform(&Action::Expect(Condition::on("t", 0).committed("g", 1)))?;
    assert_eq!(cluster.perform(&Action::expire_members("g"))?.expired, [member.id()]);
    let generation = member.owned().map_or(0, |owned| owned.generation);
    let late = client.commit("t", 0, 2, Some((member.id(), generation)), TIMEOUT)?;
    assert_eq!(late, ErrorCode::UnknownMemberId);
    assert_eq!(cluster.perform(&Action::expire_offsets("g"))?.expired, ["t-0"]);
    assert_eq!(client.committed("t", 0, TIMEOUT)?, -1);
    Ok(())
}

#[test]
#[ignore = "needs kcat"]
fn librdkafka_reads_whole_records_and_detects_a_corrupt_batch_if_it_checks() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster().brokers(1).start()?;
    cluster.perform(&Action::create_topic("t", &[&[1]], &[]))?;
    let binary = NewRecord::new(Some(Payload(vec![0xff, 0]))).key("a").header("h", "v");
    cluster.perform(&Produce::records("t", [binary, NewRecord::new(None).key("b")]).into())?;
    cluster.perform(&Action::corrupt_records("t", 0, 1))?;
    let arguments = ["-Ceq", "-t", "t", "-o", "beginning", "-f", "%k %S %h;"];
    assert_eq!(stdout_of(kcat(&cluster.bootstrap(), &[]).args(arguments)), "a 2 h=v;b -1 ;");
    let mut checking = kcat(&cluster.bootstrap(), &["check.crcs=true".into()]);
    Process::spawn(checking.args(arguments)).wait_for_output("failed CRC32C check");
    Ok(())
}
