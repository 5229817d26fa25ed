//! A cluster that uses no share group does not create `__share_group_state`.

use anyhow::Result;
use protocol::ErrorCode;
use protocol::messages::DeleteGroupsRequest;
use testkit::client::delete_topics_request;
use testkit::client::group::GroupClient;
use testkit::model::Action;
use testkit::model::action::{Produce, Transaction};

use crate::support::{TIMEOUT, cluster, permit};

/// Includes the deletion of a group and of a topic, which remove share state if there is any.
#[test]
fn consumer_groups_and_transactions_do_not_create_it() -> Result<()> {
    let _permit = permit::shared();
    let mut cluster = cluster()
        .brokers(1)
        .set("offsets.topic.replication.factor", 1)
        .set("offsets.topic.num.partitions", 1)
        .set("transaction.state.log.replication.factor", 1)
        .set("transaction.state.log.min.isr", 1)
        .set("transaction.state.log.num.partitions", 1)
        .start()?;
    cluster.perform(&Action::create_topic("t", &[&[1]], &[]))?;
    let mut produce = Produce::new("t", &["a"]);
    produce.transaction = Some("tx".into());
    cluster.perform(&produce.into())?;
    cluster.perform(&Action::Commit(Transaction::new("tx")))?;
    let mut group = GroupClient::new(&cluster.bootstrap(), "g");
    assert_eq!(group.commit("t", 0, 1, None, TIMEOUT)?, ErrorCode::None);

    let mut client = cluster.client(1)?;
    let delete = DeleteGroupsRequest { groups_names: vec!["g".into()], ..Default::default() };
    assert_eq!(client.call(2, delete)?.results[0].error_code, 0);
    assert_eq!(client.call(5, delete_topics_request(&["t"]))?.responses[0].error_code, 0);
    // The metadata log is ordered, so a broker that knows this topic knows every earlier one.
    cluster.perform(&Action::create_topic("u", &[&[1]], &[]))?;

    let topics = client.metadata()?.topics;
    let mut names: Vec<_> = topics.into_iter().filter_map(|topic| topic.name).collect();
    names.sort();
    assert_eq!(names, ["__consumer_offsets", "__transaction_state", "u"]);
    Ok(())
}
