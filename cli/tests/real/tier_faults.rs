//! The local log start offset and faults of the remote tier, on real nodes.

use anyhow::Result;
use serde_json::{Value, json};
use testkit::model::{Action, Outcome};
use testkit::real::{Cluster, ClusterBuilder};

use crate::support::{Presets, cluster, permit};

fn perform(cluster: &mut Cluster, action: Value) -> Result<Outcome> {
    Ok(cluster.perform(&Action::from_json(action)?)?)
}

/// One broker, whose topic `t` has the record a only in the tier.
fn tiered(builder: ClusterBuilder) -> Result<Cluster> {
    let builder = builder.brokers(1).fast_failover().set("remote.log.storage.system.enable", true);
    let mut cluster = builder.set("remote.log.manager.task.interval.ms", 50).start()?;
    let config = [("remote.storage.enable", "true"), ("local.retention.ms", "1")];
    cluster.perform(&Action::create_topic("t", &[&[1]], &config))?;
    cluster.perform(&Action::produce("t", &["a"]))?;
    perform(
        &mut cluster,
        json!({ "wait": { "topic": "t", "log_start": 0, "local_log_start": 1 } }),
    )?;
    Ok(cluster)
}

#[test]
fn a_tier_fault_lasts_across_a_restart() -> Result<()> {
    let _permit = permit::shared();
    for builder in [cluster(), cluster().in_one_process()] {
        let cluster = &mut tiered(builder.with_faults(true))?;
        let failing = json!({ "consume": { "topic": "t", "error": "UNKNOWN_SERVER_ERROR" } });
        perform(cluster, json!("fail-tier"))?;
        perform(cluster, failing.clone())?;
        perform(cluster, json!("rolling-restart"))?;
        perform(cluster, json!({ "wait": { "topic": "t", "leader": 1, "high_watermark": 1 } }))?;
        assert!(cluster.snapshot(false).nodes[0].tier_unavailable);
        perform(cluster, failing)?;

        perform(cluster, json!("repair-tier"))?;
        perform(cluster, json!({ "wait": { "topic": "t", "values": ["a"] } }))?;
        perform(cluster, json!({ "slow-tier": { "latency_ms": 60000 } }))?;
        let slow = json!({ "expect": { "topic": "t", "values": ["a"], "timeout_ms": 0 } });
        let error = perform(cluster, slow).unwrap_err().to_string();
        assert!(error.contains("the response was empty"), "{error}");
    }
    Ok(())
}

#[test]
fn without_agent_links_the_local_log_start_comes_from_list_offsets() -> Result<()> {
    let _permit = permit::shared();
    let cluster = &mut tiered(cluster().in_one_process())?;
    perform(cluster, json!({ "wait": { "topic": "t", "values": ["a"], "lost": [] } }))?;
    let error = perform(cluster, json!("fail-tier")).unwrap_err().to_string();
    assert!(error.contains("with_faults(true)"), "{error}");
    Ok(())
}
