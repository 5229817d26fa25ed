//! A user's own `Backend`, `RealCluster` and script, written against the first release, still run.

use std::time::Duration;

use anyhow::Result;
use protocol::messages::metadata_response::MetadataResponsePartition;
use protocol::{RequestBody, ResponseBody, Uuid};
use scenarios::{Runner, Scenario, find, run, run_simulated};
use testkit::backend::{
    Backend, BackendEvent, Between, CONSUMER, Capability, FetchParams, Hold, Message, Node,
    PartitionView, PendingRequest, Process, RealBackend, ReplicaView, SimBackend, Written,
};
use testkit::client::{Client, ReadRecord};
use testkit::model::{Action, Outcome};
use testkit::real::{Cluster, NodeState, RealCluster};

/// Implements a trait's `&self` and `&mut self` methods by calling those of the first field.
macro_rules! forward {
    ($to:ident $kind:tt: $($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        $(forward!(@$kind $to $name($($argument: $type),*) -> $result);)*
    };
    (@ref $to:ident $name:ident($($argument:ident: $type:ty),*) -> $result:ty) => {
        fn $name(&self, $($argument: $type),*) -> $result {
            $to::$name(&self.0, $($argument),*)
        }
    };
    (@mut $to:ident $name:ident($($argument:ident: $type:ty),*) -> $result:ty) => {
        fn $name(&mut self, $($argument: $type),*) -> $result {
            $to::$name(&mut self.0, $($argument),*)
        }
    };
}

/// Forwards the required methods of `Backend`, except `name`, `can` and `kill`.
macro_rules! forward_required {
    () => {
        forward! { Backend ref:
            nodes() -> Vec<Node>;
            process(node: Node) -> Process;
            held(hold: Hold) -> usize;
            broker_epoch(node: Node) -> Option<i64>;
        }
        forward! { Backend mut:
            create_topic(topic: &str, replicas: &[Node], configs: &[(&str, &str)]) -> Result<()>;
            produce_to(node: Node, topic: &str, acks: i16, values: &[String], timeout: Duration)
                -> Result<Written>;
            read_all(topic: &str) -> Result<Vec<(i64, String)>>;
            read_replica(node: Node, topic: &str) -> Result<Vec<(i64, String)>>;
            start(node: Node) -> Result<()>;
            stop(node: Node) -> Result<()>;
            freeze(node: Node) -> Result<()>;
            thaw(node: Node) -> Result<()>;
            cut(node: Node, others: &[Node], between: Between) -> Result<()>;
            heal() -> Result<()>;
            hold(what: Message, from: Option<Node>, to: Option<Node>) -> Result<Hold>;
            release(hold: Hold, lost: bool) -> Result<()>;
            fail_directory(node: Node, topic: &str) -> Result<()>;
            mend_disk(node: Node) -> Result<()>;
            send(node: Node, version: i16, request: RequestBody) -> Result<PendingRequest>;
            hang_up(sent: PendingRequest) -> Result<()>;
            answer(sent: PendingRequest) -> Result<ResponseBody>;
            pass(time: Duration) -> Result<()>;
            pass_heartbeats() -> Result<()>;
            partition(topic: &str) -> Result<PartitionView>;
            replica(node: Node, topic: &str) -> Result<ReplicaView>;
            wait(what: &str, reached: &mut dyn FnMut(&mut dyn Backend) -> bool) -> Result<()>;
            events() -> Vec<BackendEvent>;
            check() -> Result<()>;
        }
    };
}

/// Has only the required methods, so no actions and no snapshots. Lists the nodes that it killed.
struct OwnBackend(SimBackend, Vec<Node>);

impl Backend for OwnBackend {
    fn name(&self) -> &'static str {
        "own"
    }

    fn kill(&mut self, node: Node) -> Result<()> {
        self.1.push(node);
        self.0.kill(node)
    }

    forward_required!();
    forward! { Backend ref: can(capability: Capability) -> bool; }
}

/// Also has the optional methods that the scenarios in [`NEED_OPTIONAL_METHODS`] always needed.
struct FullBackend(SimBackend);

impl Backend for FullBackend {
    fn name(&self) -> &'static str {
        "full"
    }

    forward_required!();
    forward! { Backend ref:
        can(capability: Capability) -> bool;
        directory_id(node: Node) -> Option<Uuid>;
        partition_epoch(topic: &str) -> Option<i32>;
        waiting_fetches(node: Node) -> Option<usize>;
        exact_time() -> Option<Duration>;
    }
    forward! { Backend mut:
        kill(node: Node) -> Result<()>;
        lose_power(node: Node) -> Result<()>;
        ask_controller(version: i16, request: RequestBody) -> Result<ResponseBody>;
    }
}

/// Has only the required methods, so no driver.
#[derive(Debug)]
struct OwnCluster(Cluster);

impl RealCluster for OwnCluster {
    fn kind(&self) -> &'static str {
        "own"
    }

    forward! { RealCluster ref:
        nodes() -> Vec<Node>;
        state(node: Node) -> NodeState;
        address(node: Node) -> String;
        client(node: Node) -> Result<Client>;
        partition(topic: &str, partition: i32) -> Result<MetadataResponsePartition>;
        read_replica(node: Node, topic: &str, partition: i32) -> Result<Vec<ReadRecord>>;
    }
    forward! { RealCluster mut:
        start(node: Node) -> Result<()>;
        kill(node: Node) -> Result<()>;
        stop(node: Node) -> Result<()>;
        freeze(node: Node) -> Result<()>;
        thaw(node: Node) -> Result<()>;
        create_topic(topic: &str, partitions: &[&[Node]], configs: &[(&str, &str)]) -> Result<()>;
    }
}

/// Mixes steps that are adapters with steps that the built-in scripts still use.
fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.until_leader(1)?;
    runner.produce(-1, &["a"])?;
    let params = FetchParams { offset: 1, ..CONSUMER };
    let fetch = runner.send_fetch(1, params)?;
    let write = runner.send_write(1, -1, "b")?;
    let written = runner.written(write)?.base_offset;
    let fetched = runner.fetched(fetch, params)?.records;
    runner.assert_eq(
        "the write completes the fetch",
        &fetched,
        &vec![(written, "b".to_owned())],
    )?;
    runner.until_high_watermark(2, 2)?;
    runner.kill(2)?;
    let all = runner.read_all()?.len();
    runner.assert_eq("both records are committed", &all, &2)
}

fn scenario() -> Result<Scenario> {
    let (replicas, also_shown, configs) = (&[1, 2][..], &[][..], &[][..]);
    Ok(Scenario { script, replicas, also_shown, configs, ..*find("H11")? })
}

#[test]
fn own_backend_gets_every_step_and_writes_the_same_transcript() -> Result<()> {
    let scenario = scenario()?;
    let mut own = OwnBackend(SimBackend::start(scenario.needs, 1)?, Vec::new());
    let actual = run(&scenario, &mut own, &mut |_| {})?.text;
    assert_eq!(own.1, [2]);
    let expected = run(&scenario, &mut SimBackend::start(scenario.needs, 1)?, &mut |_| {})?.text;
    let expected = expected.replace("(simulated)", "(own)").replace(
        "2 acknowledged, 0 lost, 0 duplicated",
        "cannot be counted: the own backend does not support actions",
    );
    // The rules of a program's own backend are unknown.
    assert_eq!(actual, expected.replace("ran under: Highwater's rules\n", ""));
    Ok(())
}

#[test]
fn own_cluster_without_a_driver_runs_a_script() -> Result<()> {
    let builder = Cluster::builder().brokers(2).controllers(1).in_one_process();
    let cluster = builder.set("broker.session.timeout.ms", 60_000).start()?;
    let scenario = Scenario { demands: &[], ..scenario()? };
    let text = run(&scenario, &mut RealBackend::on(OwnCluster(cluster)), &mut |_| {})?.text;
    assert!(text.contains("(own)") && text.contains("leader e0 HW 2 LEO 2 {1,2}"), "{text}");
    assert!(text.contains("| down\n") && text.ends_with("result: PASSED\n"), "{text}");
    Ok(())
}

/// With [`NEED_OPTIONAL_METHODS`], the scenarios that were released as scripts without actions.
const RELEASED_SCRIPTS: &str = "T09 H07 E01 E04 S01 S04 F04 F07 P05 I01 X01 X02 X03 X05 \
    fetch/leader-dies-under-parked-fetch fetch/truncation-during-sendfile \
    T13 T13-abort T13-commit T13-later-abort Q02 Q03 Q04 Q05 Q07";
const NEED_OPTIONAL_METHODS: &str = "H11 H13 Q01 Q06";

/// Runs each scenario on a backend of its own, and reports all failures.
fn assert_all_pass<B: Backend>(names: &str, start: impl Fn(&Scenario) -> Result<B>) -> Result<()> {
    let mut failures = Vec::new();
    for name in names.split_whitespace() {
        let scenario = find(name)?;
        let result = run(scenario, &mut start(scenario)?, &mut |_| {});
        failures.extend(result.err().map(|error| format!("{name}: {error:#}")));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}

#[test]
fn released_scripts_run_on_a_backend_with_only_the_required_methods() -> Result<()> {
    assert_all_pass(RELEASED_SCRIPTS, |it| {
        Ok(OwnBackend(SimBackend::start(it.needs, 1)?, Vec::new()))
    })
}

#[test]
fn released_scripts_run_on_a_backend_with_optional_methods_but_no_actions() -> Result<()> {
    let names = format!("{NEED_OPTIONAL_METHODS} {RELEASED_SCRIPTS}");
    assert_all_pass(&names, |it| Ok(FullBackend(SimBackend::start(it.needs, 1)?)))
}

#[test]
fn campaigns_run_on_an_own_backend_whichever_controller_is_active() -> Result<()> {
    (2..6).try_for_each(|seed| {
        assert_all_pass("Q03 Q04 Q07", |it| {
            Ok(OwnBackend(SimBackend::start(it.needs, seed)?, Vec::new()))
        })
    })
}

/// Performs actions, except `hold`.
struct BackendWithoutHold(SimBackend);

impl Backend for BackendWithoutHold {
    fn name(&self) -> &'static str {
        "no-hold"
    }

    fn can(&self, capability: Capability) -> bool {
        capability != Capability::Hold && self.0.can(capability)
    }

    fn perform(&mut self, action: &Action) -> Result<Outcome, testkit::model::Error> {
        assert_ne!(action.name(), "hold");
        self.0.perform(action)
    }

    forward_required!();
    forward! { Backend mut:
        kill(node: Node) -> Result<()>;
        snapshot(internal: bool) -> Result<testkit::model::Snapshot>;
    }
}

#[test]
fn a_scenario_that_was_released_without_a_hold_needs_none() -> Result<()> {
    assert_all_pass("K02", |it| Ok(BackendWithoutHold(SimBackend::start(it.needs, 1)?)))
}

fn own_cluster(scenario: &Scenario) -> Result<RealBackend<OwnCluster>> {
    let builder = Cluster::builder().setup(&scenario.needs.into()).in_one_process();
    Ok(RealBackend::on(OwnCluster(builder.start()?)))
}

#[test]
fn released_scripts_run_on_a_cluster_without_a_driver() -> Result<()> {
    assert_all_pass("E01 P05", own_cluster)
}

#[test]
fn the_default_perform_still_fails() -> Result<()> {
    let mut own = OwnBackend(SimBackend::start(find("E01")?.needs, 1)?, Vec::new());
    let error = own.perform(&Action::kill(1)).expect_err("the backend has no actions");
    assert_eq!(error.message, "the own backend does not support actions");
    Ok(())
}

#[test]
fn built_in_scenarios_have_the_same_transcript_on_the_released_backend() -> Result<()> {
    for name in ["T01", "H11", "H13", "P05", "Q01", "Q06"] {
        let scenario = find(name)?;
        let released = run(scenario, &mut SimBackend::start(scenario.needs, 1)?, &mut |_| {})?;
        assert_eq!(released.text, run_simulated(name, 1, &mut |_| {})?.text, "{name}");
    }
    Ok(())
}

#[test]
fn a_transcript_shows_the_replica_of_a_deleted_topic_until_it_is_removed() -> Result<()> {
    let script = |runner: &mut Runner<'_>| {
        runner.until_high_watermark(2, 0)?;
        let metadata = runner.hold(Message::Metadata, None, Some(2))?;
        runner.delete_topic()?;
        runner.until_gone(1)?;
        runner.release(metadata)?;
        runner.until_gone(2)
    };
    let scenario = Scenario { script, ..scenario()? };
    let text = run(&scenario, &mut SimBackend::start(scenario.needs, 1)?, &mut |_| {})?.text;
    let states = text.lines().filter(|line| line.trim_start().starts_with('='));
    let of_b2: Vec<&str> = states.filter_map(|line| line.rsplit(" | ").next()).collect();
    assert!(
        of_b2.ends_with(&["follower e0 HW 0 LEO 0", "follower e0 HW 0 LEO 0", "no replica"]),
        "{text}"
    );
    Ok(())
}
