//! Every configuration key takes effect in the simulator, or is named as ignored.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use broker::config::BrokerConfig;
use controller::config::{ConfigCatalogue, ConfigDef, ConfigValue};
use protocol::NodeId;
use testkit::model::action::{CreateTopic, Plane};
use testkit::model::config::{check_broker_setting, is_ignored};
use testkit::model::{Action, BackendKind, ClusterSetup, Condition};
use testkit::sim::{SimSetup, Simulation, log_dir};

use crate::support::{TOPIC, cluster_of, write};

/// The code under `roots`, without tests or whitespace.
fn code(roots: &[&str]) -> Result<String> {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut paths: Vec<PathBuf> = roots.iter().map(PathBuf::from).collect();
    let mut code = String::new();
    while let Some(path) = paths.pop() {
        let name = path.to_string_lossy().replace("testkit", "");
        if name.contains("test") || name.contains("compat") {
            continue;
        } else if let Ok(entries) = fs::read_dir(workspace.join(&path)) {
            for entry in entries {
                paths.push(path.join(entry?.file_name()));
            }
        } else {
            let text = fs::read_to_string(workspace.join(&path)).context(name)?;
            code.extend(text.split("mod tests {").next().unwrap_or_default().split_whitespace());
        }
    }
    Ok(code)
}

/// Valid values of a key, of which at least one is not its default.
fn values(def: &ConfigDef) -> Vec<String> {
    let number = def.default_value().as_ref().and_then(ConfigValue::as_i64).unwrap_or(7);
    let numbers = [number.saturating_add(1), number - 1].map(|it| it.to_string());
    let words = ["true", "false", "range", "upgrade", "classic"].map(String::from);
    numbers.into_iter().chain(words).filter(|text| def.validate(text).is_ok()).collect()
}

/// The first two levels of the field of [`BrokerConfig`] in which two configurations differ.
fn changed_field(before: &BrokerConfig, after: &BrokerConfig) -> Option<Vec<String>> {
    let lines = |config: &BrokerConfig| {
        let typed = BrokerConfig { properties: Default::default(), ..config.clone() };
        format!("{typed:#?}").lines().map(str::to_owned).collect::<Vec<_>>()
    };
    let (before, after) = (lines(before), lines(after));
    let changed = before.iter().zip(&after).position(|(old, new)| old != new)?;
    let mut path = Vec::new();
    for line in &after[..=changed] {
        let depth = (line.len() - line.trim_start().len()) / 4;
        if let (1 | 2, Some((field, _))) = (depth, line.trim().split_once(": ")) {
            path.truncate(depth - 1);
            path.push(field.to_owned());
        }
    }
    Some(path)
}

/// A key reaches a simulated node if the state machines read it by name or as a topic's default, or if
/// the code that starts the node uses its field.
#[test]
fn a_key_is_ignored_exactly_if_nothing_in_a_simulated_node_uses_it() -> Result<()> {
    let machines = ["broker/src/core", "broker/src/handlers", "controller/src/state"];
    let machines = code(&machines)? + &code(&["security/src/acl"])?;
    let host = code(&["broker/src/assembly.rs", "testkit/sim/src"])?.replace("config()", "config");
    let before = SimSetup::new(0).start()?.config().clone();
    let is_field_used = |def: &ConfigDef| {
        values(def).into_iter().any(|value| {
            let mut settings = before.properties.clone();
            settings.insert(def.name.to_owned(), value);
            let Ok((after, _)) = BrokerConfig::from_settings(&settings) else { return false };
            let Some(path) = changed_field(&before, &after) else { return false };
            let uses = [path.join("."), format!("{},", path[0]), format!("{}.clone()", path[0])];
            uses.iter().any(|field| host.contains(&format!("config.{field}")))
        })
    };
    let topics = ConfigCatalogue::topic();
    let defaults = topics.iter().filter(|def| def.honoured).flat_map(|def| &def.fallbacks);
    let defaults: Vec<&str> = defaults.map(|fallback| fallback.key).collect();
    let mut wrong = Vec::new();
    for def in ConfigCatalogue::broker().iter() {
        let is_read =
            machines.contains(&format!("\"{}\"", def.name)) || defaults.contains(&def.name);
        let is_used = def.honoured && (is_read || is_field_used(def));
        // The simulator uses identities and addresses too, but its own.
        let is_plain =
            values(def).iter().any(|value| check_broker_setting(def.name, value).is_ok());
        match is_ignored(def.name, BackendKind::Simulated) {
            true if is_used && is_plain => wrong.push(format!("{} is used", def.name)),
            false if !is_used => wrong.push(format!("{} is unused", def.name)),
            _ => {}
        }
    }
    assert_eq!(
        wrong, [""; 0],
        "apply the key, or correct REAL_ONLY in testkit/model/src/config.rs"
    );
    Ok(())
}

#[test]
fn ignored_keys_are_named_and_do_not_reach_the_nodes() -> Result<()> {
    let setup =
        SimSetup::new(0).set("node.id", 9).set("num.io.threads", 2).set("num.partitions", 4);
    let notice = setup.cluster.ignored_notice(BackendKind::Simulated);
    assert_eq!(
        notice.as_deref(),
        Some("ignored by the simulated backend: node.id, num.io.threads")
    );
    assert_eq!(setup.cluster.ignored_keys(BackendKind::Real), ["num.io.threads"]);
    let simulation = setup.start()?;
    assert_eq!(
        (simulation.config().node_id, simulation.config().topics.partitions),
        (NodeId(1), 4)
    );
    assert_eq!(simulation.config().fetch.max_bytes, 55 << 20);
    Ok(())
}

#[test]
fn invalid_values_are_rejected_but_defaults_never_conflict() -> Result<()> {
    let error = SimSetup::new(0).set("fetch.max.bytes", "many").start().expect_err("not a number");
    assert!(format!("{error:#}").contains("fetch.max.bytes"), "{error:#}");
    SimSetup::new(0).set("replica.lag.time.max.ms", 250).start()?;
    SimSetup::new(0).set("replica.socket.timeout.ms", 250).start()?;
    SimSetup::new(0).set("replica.fetch.wait.max.ms", 1800).start().map(drop)
}

#[test]
fn a_period_of_zero_does_not_stop_the_clock() -> Result<()> {
    let setup = SimSetup::new(0)
        .set("log.cleaner.backoff.ms", 0)
        .set("log.flush.offset.checkpoint.interval.ms", 0)
        .set("log.flush.start.offset.checkpoint.interval.ms", 0)
        .set("replica.high.watermark.checkpoint.interval.ms", 0);
    write(&mut cluster_of(setup, &[1, 2, 3], &[])?, 1, -1, 1)
}

/// The simulator implements these keys itself, where the real host has tasks and sockets.
#[test]
fn keys_of_the_links_between_nodes_change_a_run() -> Result<()> {
    let fingerprint = |setup: SimSetup| {
        let mut simulation = cluster_of(setup, &[1, 2, 3], &[])?;
        simulation.create_topic("wide", &[&[1, 2, 3], &[1, 2, 3]], &[])?;
        write(&mut simulation, 1, -1, 1)?;
        simulation.isolate(NodeId(2), None);
        simulation.run_for(Duration::from_secs(3))?;
        anyhow::Ok(simulation.fingerprint())
    };
    let default = fingerprint(SimSetup::new(1))?;
    assert_eq!(fingerprint(SimSetup::new(1).set("socket.request.max.bytes", 1))?, default);
    for (key, value) in [
        ("num.replica.fetchers", 2),
        ("replica.socket.timeout.ms", 500),
        ("controller.quorum.request.timeout.ms", 700),
        ("controller.quorum.retry.backoff.ms", 90),
    ] {
        assert_ne!(fingerprint(SimSetup::new(1).set(key, value))?, default, "{key}");
    }
    Ok(())
}

#[test]
fn without_controlled_shutdown_a_stopped_broker_leads_until_it_is_fenced() -> Result<()> {
    for (is_controlled, leader) in [(true, 2), (false, 1)] {
        let setup = SimSetup::new(1).set("controlled.shutdown.enable", is_controlled);
        let mut simulation = cluster_of(setup, &[1, 2, 3], &[])?;
        simulation.perform(&Action::stop(1))?;
        simulation.perform(&Action::Expect(Condition::on(TOPIC, 0).leader(leader)))?;
    }
    Ok(())
}

#[test]
fn a_broker_that_cannot_report_a_failed_directory_exits() -> Result<()> {
    let mut setup = SimSetup::new(1).set("log.dir.failure.timeout.ms", 1000);
    (setup.cluster.log_dirs, setup.cluster.controllers) = (2, Some(1));
    let mut simulation = cluster_of(setup, &[1], &[])?;
    simulation.isolate(NodeId(1), Plane::Control);
    simulation.node(NodeId(1)).disk.fail_dir(&log_dir(0));
    crate::support::send(&mut simulation, 1, 1, &["a"])?;
    let is_down = |simulation: &Simulation| simulation.node(NodeId(1)).running().is_none();
    simulation.run_for(Duration::from_millis(900))?;
    assert!(!is_down(&simulation));
    simulation.run_until("the broker to exit", Duration::from_secs(3), is_down)
}

#[test]
fn placement_does_not_depend_on_the_seed() -> Result<()> {
    for seed in 0..4 {
        let mut simulation = SimSetup::of(ClusterSetup::with_brokers(4), seed).start()?;
        simulation.wait_until_all_live()?;
        for topic in ["a", "b", "c"] {
            simulation.perform(&CreateTopic::new(topic).into())?;
        }
        let topics = simulation.snapshot(false).topics;
        let leaders: Vec<_> = topics.iter().map(|topic| topic.partitions[0].leader).collect();
        assert_eq!(leaders, [1, 2, 3], "seed {seed}");
    }
    Ok(())
}
