//! Tests of the settings that an image fills in, for every combination of given ones.

use super::tests::Image;
use crate::config::BrokerConfig;

/// A single node, with one variable for each setting that can be left out.
const COMPLETE: [&str; 9] = [
    "KAFKA_PROCESS_ROLES=broker,controller",
    "KAFKA_NODE_ID=7",
    "KAFKA_LISTENERS=IN://0.0.0.0:29092,OUT://0.0.0.0:9092,CONTROLLER://0.0.0.0:29093",
    "KAFKA_ADVERTISED_LISTENERS=OUT://localhost:9092,IN://kafka:29092",
    "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=IN:PLAINTEXT,OUT:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "KAFKA_CONTROLLER_QUORUM_VOTERS=7@kafka:29093",
    "KAFKA_INTER_BROKER_LISTENER_NAME=IN",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1",
];

const CAPPED: &str = "highwater.capped.internal.topics";

fn validate(image: &Image, variables: &str) -> Result<BrokerConfig, String> {
    let assembled = image.sources(variables).assemble().map_err(|error| error.to_string())?;
    let read = BrokerConfig::from_settings(&assembled.settings);
    read.map(|(config, _)| config).map_err(|errors| errors.to_string())
}

#[test]
fn every_subset_of_a_single_nodes_settings_is_a_node_that_reaches_its_own_controller() {
    let image = Image::new();
    for (prefix, subset) in
        (0..1 << COMPLETE.len()).flat_map(|n| [("KAFKA_", n), ("KAFKA_CFG_", n)])
    {
        let has = |index: usize| subset & (1 << index) != 0;
        let given = (0..COMPLETE.len()).filter(|index| has(*index)).map(|index| COMPLETE[index]);
        let variables = given.collect::<Vec<_>>().join(" ").replace("KAFKA_", prefix);
        let names_missing_listener = has(7) && !has(2) && !has(3);
        let may_be_another_node = has(6) && !has(1) && !has(2) && (!has(0) || prefix != "KAFKA_");
        let may_be_one_of_several = has(1) && !has(6);
        let config = validate(&image, &variables);
        if names_missing_listener || may_be_another_node || may_be_one_of_several {
            assert!(config.is_err(), "{variables}");
            continue;
        }
        let config = config.unwrap_or_else(|errors| panic!("{variables}: {errors}"));
        assert!(config.roles.broker && config.roles.controller, "{variables}");
        let voters = config.quorum.voters.iter().map(|voter| &voter.address);
        let ports = voters.chain(&config.quorum.bootstrap_servers).map(|address| address.port);
        assert_eq!(Vec::from_iter(ports), [config.listeners.controller[0].port], "{variables}");
        let capped = config.properties.get(CAPPED).map_or("", String::as_str);
        for (replicas, topic) in [
            (config.topics.offsets_replication_factor, "__consumer_offsets"),
            (config.topics.transaction_state_replication_factor, "__transaction_state"),
        ] {
            assert!(replicas == 1 || capped.contains(topic), "{variables}");
        }
    }
}

/// Each row has variables without `KAFKA_`, and settings. An empty value stands for an unset key.
#[test]
fn missing_settings_follow_from_the_given_ones() {
    let three = "CONTROLLER_QUORUM_VOTERS=1@a:19093,2@b:29093,3@c:39093";
    let zookeeper = "ZOOKEEPER_CONNECT=z:2181";
    let rows: &[(&str, &str)] = &[
        (
            "LISTENERS=PLAINTEXT://:9092,CONTROLLER://kafka:29093",
            "controller.quorum.bootstrap.servers=kafka:29093 advertised.listeners=",
        ),
        (
            "LISTENERS=PLAINTEXT://0.0.0.0:9093",
            "listeners=PLAINTEXT://0.0.0.0:9093,CONTROLLER://:9094 \
             advertised.listeners=PLAINTEXT://localhost:9093",
        ),
        (
            "ADVERTISED_LISTENERS=PLAINTEXT://localhost:29092",
            "listeners=PLAINTEXT://:9092,CONTROLLER://:9093",
        ),
        (
            "ADVERTISED_LISTENERS=HOST://localhost:9092,DOCKER://kafka:29092",
            "inter.broker.listener.name=DOCKER",
        ),
        (
            "LISTENERS=PLAINTEXT://:9092,RAFT://:7000 CONTROLLER_QUORUM_VOTERS=4@k:7000",
            "controller.listener.names=RAFT node.id=4",
        ),
        ("LISTENERS=CONTROLLER://:9093", "process.roles=controller"),
        (
            &format!("NODE_ID=4 {three}"),
            "process.roles=broker listeners=PLAINTEXT://:9092 advertised.listeners=",
        ),
        (
            &format!("PROCESS_ROLES=broker,controller NODE_ID=2 {three}"),
            "listeners=PLAINTEXT://:9092,CONTROLLER://:29093 advertised.listeners= \
             offsets.topic.replication.factor= highwater.capped.internal.topics= \
             controller.quorum.bootstrap.servers=",
        ),
        (
            "PROCESS_ROLES=broker,controller OFFSETS_TOPIC_REPLICATION_FACTOR=1",
            "highwater.capped.internal.topics=__transaction_state",
        ),
        (
            "PROCESS_ROLES=broker,controller CONTROLLER_QUORUM_VOTERS=1@a:1 MIN_INSYNC_REPLICAS=2",
            "highwater.capped.internal.topics= offsets.topic.replication.factor=",
        ),
        (
            "LISTENERS=A://:9092 LISTENER_SECURITY_PROTOCOL_MAP=A:SASL_PLAINTEXT",
            "listeners=A://:9092,CONTROLLER://localhost:9093 \
             listener.security.protocol.map=A:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
        (
            &format!("{zookeeper} BROKER_ID=-1 ADVERTISED_LISTENERS=PLAINTEXT://k:1 PORT=2"),
            "process.roles= node.id= broker.id=-1 controller.listener.names= port= \
             listeners=PLAINTEXT://0.0.0.0:1 offsets.topic.replication.factor= \
             highwater.capped.internal.topics=__consumer_offsets,__transaction_state",
        ),
        (
            &format!("{zookeeper} ADVERTISED_HOST_NAME=kafka PORT=tcp://10.0.0.1:9092"),
            "listeners=PLAINTEXT://:9092 advertised.listeners=PLAINTEXT://kafka:9092 \
             advertised.host.name= offsets.topic.replication.factor=1",
        ),
        (
            &format!("{zookeeper} ADVERTISED_HOST_NAME=::1 PORT=9093"),
            "listeners=PLAINTEXT://:9093 advertised.listeners=PLAINTEXT://[::1]:9093",
        ),
        (
            "ADVERTISED_HOST_NAME=kafka ADVERTISED_PORT=19092 CREATE_TOPICS=a:1:1",
            "listeners=PLAINTEXT://:9092,CONTROLLER://:9093 create.topics= \
             advertised.listeners=PLAINTEXT://kafka:19092",
        ),
        (
            "PROCESS_ROLES=broker LISTENERS=PLAINTEXT://:9092 ADVERTISED_HOST_NAME=old",
            "advertised.listeners= offsets.topic.replication.factor=",
        ),
        (
            "PROCESS_ROLES=broker ADVERTISED_HOST_NAME=old PORT=1",
            "listeners=PLAINTEXT://:9092 advertised.listeners=",
        ),
        (
            "CONTROLLER_LISTENER_NAMES=CONTROLLER ADVERTISED_HOST_NAME=old PORT=1",
            "advertised.listeners=PLAINTEXT://localhost:9092",
        ),
        (
            &format!("{zookeeper} CREATE_TOPICS=a:1:3 DEFAULT_REPLICATION_FACTOR=3"),
            "offsets.topic.replication.factor= transaction.state.log.min.isr= \
             highwater.capped.internal.topics=",
        ),
        (
            &format!("{zookeeper} CREATE_TOPICS=a:1:2 DEFAULT_REPLICATION_FACTOR=2"),
            "offsets.topic.replication.factor=2 transaction.state.log.replication.factor=2",
        ),
        (
            "PROCESS_ROLES=broker,controller CONTROLLER_QUORUM_VOTERS=1@a:1 BROKER_RACK=r",
            "highwater.capped.internal.topics= offsets.topic.replication.factor=",
        ),
        ("CFG_PROCESS_ROLES=broker", "controller.quorum.bootstrap.servers=localhost:9093"),
        ("CONTROLLER_QUORUM_VOTERS=1@a:9093,2@b:9093,3@c:9093", "advertised.listeners="),
        (
            "PROCESS_ROLES=broker,controller CONFIG_PROVIDERS=env LISTENERS=${env:L}",
            "listeners=${env:L}",
        ),
    ];
    for (variables, expected) in rows {
        let variables = format!(" {variables}").replace(' ', " KAFKA_");
        let settings = Image::new().assemble(&variables).settings;
        for (key, value) in expected.split(' ').filter_map(|pair| pair.split_once('=')) {
            assert_eq!(settings.get(key).map_or("", String::as_str), value, "{key}:{variables}");
        }
    }
}

#[test]
fn lone_advertised_port_is_bound_as_well_as_wurstmeisters() {
    let image = Image::new();
    let ports = |variables: &str| {
        let given = "KAFKA_ZOOKEEPER_CONNECT=z KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://host:9095";
        let settings = image.assemble(&format!("{given} {variables}")).settings;
        let value = |key| settings.get(key).map_or("-", String::as_str);
        format!("{} {}", value("listeners"), value("highwater.extra.listener.port"))
    };
    for (variables, expected) in [
        ("", "PLAINTEXT://0.0.0.0:9095 9092"),
        ("KAFKA_ADVERTISED_HOST_NAME=host", "PLAINTEXT://0.0.0.0:9095 9092"),
        ("KAFKA_PORT=9094 KAFKA_HOST_NAME=kafka", "PLAINTEXT://0.0.0.0:9095 9094"),
        ("KAFKA_PORT=9095", "PLAINTEXT://0.0.0.0:9095 -"),
        ("KAFKA_PORT=tcp://10.0.0.1:9092", "PLAINTEXT://0.0.0.0:9095 9092"),
        ("KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://host:9092", "PLAINTEXT://0.0.0.0:9092 -"),
        ("KAFKA_ADVERTISED_LISTENERS=SSL://host:9095 KAFKA_PORT=1", "SSL://0.0.0.0:9095 -"),
        ("KAFKA_LISTENERS=PLAINTEXT://:9096 KAFKA_PORT=1", "PLAINTEXT://:9096 -"),
        ("ALLOW_PLAINTEXT_LISTENER=yes", "- -"),
    ] {
        assert_eq!(ports(variables), expected, "{variables}");
    }
    image.write("sys/class/net/docker0/mtu", "");
    assert_eq!(ports(""), "PLAINTEXT://0.0.0.0:9095 -");
    assert_eq!(ports("KAFKA_CREATE_TOPICS=t:1:1"), "PLAINTEXT://0.0.0.0:9095 9092");
}

#[test]
fn what_cannot_be_derived_is_rejected() {
    for (variables, expected) in [
        ("PROCESS_ROLES=broker NODE_ID=2", "list the controllers"),
        ("PROCESS_ROLES=broker,controller DEFAULT_REPLICATION_FACTOR=3", "must list all voters"),
        ("PROCESS_ROLES=broker,controller CONTROLLER_QUORUM_VOTERS=1@a:1,2@b:1", "node.id"),
        ("CONTROLLER_QUORUM_VOTERS=100@controller:9093", "must contain node.id 1"),
        ("LISTENERS=PUBLIC_TLS://:9092", "no protocol for PUBLIC_TLS"),
        ("LISTENERS=PUBLIC://:9092 SASL_ENABLED_MECHANISMS=PLAIN", "no protocol for PUBLIC"),
        (
            "LISTENERS=A://:1,CONTROLLER://:2 LISTENER_SECURITY_PROTOCOL_MAP=A:SSL",
            "no protocol for CONTROLLER",
        ),
        ("ADVERTISED_HOST_NAME=kafka:9092", "a host name without a port"),
        ("ADVERTISED_PORT=high", "(KAFKA_ADVERTISED_PORT) is \"high\""),
    ] {
        let variables = format!(" {variables}").replace(' ', " KAFKA_");
        let error = validate(&Image::new(), &variables).expect_err(&variables);
        assert!(error.contains(expected), "{variables}: {error}");
    }
}

#[test]
fn of_nodes_with_ids_but_no_voters_only_the_first_forms_a_cluster() {
    let image = Image::new();
    for (variables, first_id) in [
        ("KAFKA_NODE_ID", 1),
        ("KAFKA_PROCESS_ROLES=broker,controller KAFKA_NODE_ID", 1),
        ("KAFKA_PROCESS_ROLES=controller KAFKA_NODE_ID", 1),
        ("ALLOW_PLAINTEXT_LISTENER=yes KAFKA_BROKER_ID", 1),
        ("KAFKA_CFG_PROCESS_ROLES=broker,controller KAFKA_CFG_NODE_ID", 0),
    ] {
        validate(&image, &format!("{variables}={first_id}")).expect(variables);
        for id in (0..=3).filter(|id| *id != first_id) {
            let variables = format!("{variables}={id}");
            let error = validate(&image, &variables).expect_err(&variables);
            assert!(error.contains("bootstrap.servers=localhost:9093 if"), "{variables}: {error}");
            let remedy = "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=localhost:9093";
            validate(&image, &format!("{variables} {remedy}")).expect(&variables);
        }
    }
}

#[test]
fn a_node_that_may_be_one_of_several_warns_that_it_is_alone() {
    for (variables, expected) in [
        ("", 0),
        ("KAFKA_NODE_ID=1 KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka:9093", 0),
        ("KAFKA_NODE_ID=1 KAFKA_PROCESS_ROLES=broker,controller", 1),
        ("KAFKA_CFG_NODE_ID=0", 1),
        ("KAFKA_DEFAULT_REPLICATION_FACTOR=3", 1),
    ] {
        let warnings = Image::new().assemble(variables).warnings;
        let about_quorum = warnings.iter().filter(|text| text.contains("a cluster of its own"));
        assert_eq!((about_quorum.count(), warnings.len()), (expected, expected), "{variables}");
    }
}

#[test]
fn an_edited_sample_file_supplies_defaults_to_a_node_without_roles() {
    let image = Image::new();
    assert!(image.assemble("").is_default);
    image.write(
        "etc/kafka/docker/server.properties",
        "node.id=5\ncontroller.quorum.voters=5@localhost:9093\nnum.partitions=4",
    );
    let assembled = image.assemble("");
    assert!(!assembled.is_default && assembled.settings["node.id"] == "5");
    assert_eq!(image.assemble("KAFKA_NUM_PARTITIONS=2").settings["num.partitions"], "2");
    for variables in ["KAFKA_PROCESS_ROLES=broker,controller", "KAFKA_CFG_NODE_ID=0"] {
        assert!(!image.assemble(variables).settings.contains_key("num.partitions"), "{variables}");
    }
}
