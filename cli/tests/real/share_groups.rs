//! Operating share groups: enabling them in a released data directory, and their metrics.

use std::fs::File;

use anyhow::{Result, ensure};
use protocol::ErrorCode;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::{ShareGroupDescribeRequest, UpdateFeaturesRequest};
use serde_json::{Value, json};
use testkit::model::Action;
use testkit::real::{Cluster, ClusterSpec, RunMode};

use crate::support::{Presets, cluster, permit, retry, wait_for, workspace_root};

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

fn perform(cluster: &mut Cluster, action: &str, fields: Value) -> Result<()> {
    cluster.perform(&serde_json::from_value::<Action>(json!({action: fields}))?)?;
    Ok(())
}

fn start_at_earliest(cluster: &mut Cluster) -> Result<()> {
    let config = json!({"share.auto.offset.reset": "earliest"});
    perform(cluster, "set-group-config", json!({"group": "g", "config": config}))
}

fn fetch(cluster: &mut Cluster, topic: &str, values: &[String]) -> Result<()> {
    let fields = json!({
        "topic": topic, "group": "g", "consumer": "a", "max_wait_ms": 20_000, "values": values,
    });
    perform(cluster, "share-fetch", fields)
}

fn acknowledge(cluster: &mut Cluster, topic: &str, kind: &str, offsets: &[i64]) -> Result<()> {
    let fields = json!({
        "topic": topic, "group": "g", "consumer": "a", "acknowledge_type": kind, "offsets": offsets,
    });
    perform(cluster, "share-acknowledge", fields)
}

fn serves_share_groups(cluster: &Cluster, broker: i32) -> Result<bool> {
    let request = ShareGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    let error_code = cluster.client(broker)?.call(1, request)?.groups[0].error_code;
    Ok(error_code != ErrorCode::UnsupportedVersion.code())
}

fn set_share_version(cluster: &Cluster, max_version_level: i16, upgrade_type: i8) {
    retry("the feature update", || {
        let feature = "share.version".into();
        let update =
            FeatureUpdateKey { feature, max_version_level, upgrade_type, ..Default::default() };
        let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
        let response = cluster.client(1)?.call(2, request)?;
        ensure!(response.error_code == 0, "{response:?}");
        for broker in 1..=3 {
            ensure!(serves_share_groups(cluster, broker)? == (max_version_level == 1));
        }
        Ok(())
    });
}

#[test]
fn released_data_serves_share_groups_only_at_share_version_1() -> Result<()> {
    let _permit = permit::shared();
    let data = tempfile::tempdir()?;
    let archive = File::open(workspace_root().join("testdata/released/c7d1598/clean-stop.tar.gz"))?;
    tar::Archive::new(flate2::read::GzDecoder::new(archive)).unpack(data.path())?;
    let mut spec = ClusterSpec::default();
    (spec.mode, spec.data_dir) = (RunMode::RuntimePerNode, Some(data.path().into()));
    spec.settings.insert("share.coordinator.state.topic.num.partitions".into(), "1".into());
    let mut cluster = spec.start()?;
    assert!(!serves_share_groups(&cluster, 1)?);

    set_share_version(&cluster, 1, UPGRADE);
    start_at_earliest(&mut cluster)?;
    let orders: Vec<_> = (0..10).map(|number| format!("order-{number}")).collect();
    fetch(&mut cluster, "orders", &orders)?;
    acknowledge(&mut cluster, "orders", "accept", &[0, 1, 2])?;

    // The member's session and locks end with the feature, but the stored state remains.
    set_share_version(&cluster, 0, SAFE_DOWNGRADE);
    set_share_version(&cluster, 1, UPGRADE);
    let error = "SHARE_SESSION_NOT_FOUND";
    let stale = json!({"topic": "orders", "group": "g", "consumer": "a", "error": error});
    perform(&mut cluster, "share-fetch", stale)?;
    fetch(&mut cluster, "orders", &orders[3..])
}

#[test]
fn metrics_follow_a_share_consumer() -> Result<()> {
    let _permit = permit::shared();
    let builder = cluster().brokers(1).fast().with_metrics(true);
    // Fencing the broker on a busy machine would change the counters.
    let builder = builder.set("broker.session.timeout.ms", 9000);
    // The state topic follows this factor.
    let mut cluster = builder.set("offsets.topic.replication.factor", 1).start()?;
    cluster.perform(&Action::create_topic("t", &[&[1]], &[]))?;
    let values: Vec<_> = (0..7).map(|number| number.to_string()).collect();
    perform(&mut cluster, "produce", json!({"topic": "t", "values": values}))?;
    start_at_earliest(&mut cluster)?;
    fetch(&mut cluster, "t", &values)?;
    acknowledge(&mut cluster, "t", "accept", &[0, 1, 6])?;
    acknowledge(&mut cluster, "t", "reject", &[3, 4])?;
    acknowledge(&mut cluster, "t", "release", &[2])?;

    let page = cluster.metrics(1)?;
    let server = |name: &str, labels| page.sum(&format!("kafka_server_{name}"), labels);
    let types = ["Accept", "Reject", "Release", "Renew"].map(|kind| [("ackType", kind)]);
    let records = "sharegroupmetrics_recordacknowledgements_total";
    assert_eq!(types.each_ref().map(|labels| server(records, labels)), [3.0, 2.0, 1.0, 0.0]);
    let partition = &[("group", "g"), ("topic", "t"), ("partition", "0")];
    assert_eq!(server("sharepartitionmetrics_inflightmessagecount", partition), 5.0);
    assert_eq!(page.sum("highwater_share_partition_start_offset", partition), 2.0);
    assert_eq!(page.sum("highwater_share_partition_lag", partition), 2.0);
    assert_eq!(page.plain("highwater_share_coordinator_share_partitions")?, 1.0);
    assert_eq!(server("sharesessioncache_sharesessionscount", &[]), 1.0);
    assert_eq!(server("sharesessioncache_sharepartitionscount", &[]), 1.0);
    assert_eq!(server("brokertopicmetrics_totalshareacknowledgementrequests_total", &[]), 3.0);
    assert_eq!(server("brokertopicmetrics_failedshareacknowledgementrequests_total", &[]), 0.0);
    assert_eq!(server("group_coordinator_metrics_group_count", &[("protocol", "share")]), 1.0);
    assert_eq!(server("group_coordinator_metrics_share_group_count", &[]), 1.0);
    for name in [
        "brokertopicmetrics_totalsharefetchrequests_total",
        "group_coordinator_metrics_share_group_rebalance_count",
        "share_coordinator_metrics_num_partitions",
        "share_coordinator_metrics_write_total",
    ] {
        assert!(server(name, &[]) >= 1.0, "{name}");
    }

    // A share partition that is unloaded takes its series with it.
    perform(&mut cluster, "delete-topic", json!({"topic": "t"}))?;
    wait_for("the series to end", || {
        let page = cluster.metrics(1).expect("a page");
        page.get("highwater_share_partition_lag", partition).is_none()
    });
    Ok(())
}
