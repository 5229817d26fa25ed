//! Brokers that join a stand-in: their ids, their settings and their restarts.

use std::net::TcpListener;

use kafka_tools::zookeeper::send_command;
use protocol::ErrorCode;
use testkit::client::{Client, delete_topics_request, new_topic_request};

use super::{Setup, expect_failure};
use crate::support::process::{Process, stdout_of};
use crate::support::topics::{connect_to_leader, produce};
use crate::support::{TIMEOUT, permit, retry};

#[test]
fn ids_are_generated_once_and_a_duplicate_or_second_chroot_fails() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let [first, second] = [setup.broker(0, ""), setup.broker(1, "KAFKA_BROKER_ID=-1")];
    let _stand_in = setup.stand_in(0, "");
    setup.wait_for_brokers(0, &[1001, 1002]);
    let listed = || send_command(&setup.server(0), "dump").unwrap();
    let before = listed();
    assert!(before.contains(&format!(" PLAINTEXT://{}\n", setup.broker_address(1))), "{before}");
    first.interrupt();
    second.interrupt();
    setup.wipe("data1");
    let _brokers = [1, 0].map(|number| setup.running_broker(number, ""));
    assert_eq!(listed(), before);
    let chroot = format!("KAFKA_ZOOKEEPER_CONNECT={}/other", setup.server(0));
    expect_failure(setup.broker(2, &chroot), "cannot hold another at /other");
    let duplicate = setup.broker(2, "KAFKA_BROKER_ID=1001");
    expect_failure(duplicate, "another running broker has broker.id 1001");
}

#[test]
fn controller_settings_come_from_the_brokers_and_survive_a_restart() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let stand_in = setup.stand_in(0, "");
    let _brokers = [0, 1].map(|id| {
        let settings = "KAFKA_NUM_PARTITIONS=3 KAFKA_DEFAULT_REPLICATION_FACTOR=2 \
            KAFKA_MIN_INSYNC_REPLICAS=2 KAFKA_DELETE_TOPIC_ENABLE=false \
            KAFKA_UNCLEAN_LEADER_ELECTION_ENABLE=true KAFKA_INTER_BROKER_PROTOCOL_VERSION=2.8";
        setup.broker(id, &format!("KAFKA_BROKER_ID={id} {settings}"))
    });
    setup.wait_for_brokers(0, &[0, 1]);
    stand_in.interrupt();
    let _stand_in = setup.stand_in(0, "");
    let created = setup.client(0).call(5, new_topic_request("t", -1, -1)).unwrap().topics.remove(0);
    assert_eq!((created.error_code, created.num_partitions, created.replication_factor), (0, 3, 2));
    let configs = created.configs.unwrap();
    for (key, value) in [("min.insync.replicas", "2"), ("unclean.leader.election.enable", "true")] {
        let config = configs.iter().find(|config| config.name == key).unwrap();
        assert_eq!(config.value.as_deref(), Some(value), "{key}");
    }
    let deleted = setup.client(1).call(5, delete_topics_request(&["t"])).unwrap();
    assert_eq!(deleted.responses[0].error_code, ErrorCode::TopicDeletionDisabled.code());
}

#[test]
fn old_authorizer_and_scram_users_apply_at_the_controller() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let _stand_in = setup.stand_in(0, "");
    let authorizer = "KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer \
        KAFKA_HIGHWATER_INITIAL_SCRAM_USERS=SCRAM-SHA-256=[name=alice,password=secret]";
    for (user, expected) in
        [("admin", ErrorCode::TopicAuthorizationFailed), ("ANONYMOUS", ErrorCode::None)]
    {
        let broker =
            setup.running_broker(0, &format!("{authorizer} KAFKA_SUPER_USERS=User:{user}"));
        let created = setup.client(0).call(5, new_topic_request("t", 1, 1)).unwrap();
        assert_eq!(created.topics[0].error_code, expected.code(), "{user}");
        if expected == ErrorCode::None {
            let address = setup.broker_address(0);
            let describe =
                format!("configs --bootstrap-server {address} --describe --entity-type users");
            assert!(stdout_of(&mut setup.command(&describe, "")).contains("alice"));
        }
        broker.interrupt();
    }
}

#[test]
fn only_the_last_broker_with_an_authorizer_can_turn_it_off_and_both_sides_log_that() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let mut stand_in = setup.stand_in(0, "");
    let authorizer = "KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer";
    let first = setup.running_broker(0, &format!("KAFKA_BROKER_ID=1 {authorizer}"));
    let create =
        || setup.client(0).call(5, new_topic_request("t", 1, 1)).unwrap().topics[0].error_code;
    let denied = ErrorCode::TopicAuthorizationFailed.code();

    expect_failure(setup.broker(1, "KAFKA_BROKER_ID=1"), "another running broker has broker.id 1");
    assert_eq!(create(), denied);
    assert!(!setup.dir.path().join("data1").exists());

    let weaker = format!("KAFKA_BROKER_ID=2 {authorizer} KAFKA_SUPER_USERS=User:ANONYMOUS");
    let second = setup.running_broker(1, &weaker);
    assert_eq!(create(), denied);
    stand_in.wait_for_output("super.users is User:ANONYMOUS here but not set on broker 1");
    second.interrupt();
    setup.running_broker(1, "KAFKA_BROKER_ID=2").interrupt();

    first.interrupt();
    let mut first = setup.running_broker(0, "KAFKA_BROKER_ID=1");
    for process in [&mut stand_in, &mut first] {
        process.wait_for_output("broker 1 turns the authorizer off");
    }
    assert_eq!(create(), 0);
}

#[test]
fn broker_without_listeners_serves_on_its_port_and_if_free_on_the_advertised_one() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let _stand_in = setup.stand_in(0, "");
    let (own, advertised) = (setup.broker_address(0), setup.broker_address(1));
    let variables = format!(
        "KAFKA_LISTENERS= KAFKA_PORT={} KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://{advertised}",
        own.rsplit_once(':').unwrap().1
    );
    let broker = setup.running_broker(0, &variables);
    for address in [&own, &advertised] {
        let brokers = Client::connect(address, TIMEOUT).unwrap().metadata().unwrap().brokers;
        assert_eq!(format!("{}:{}", brokers[0].host, brokers[0].port), advertised);
    }
    broker.interrupt();
    let _taken = TcpListener::bind(&advertised).unwrap();
    setup.running_broker(0, &variables).wait_for_output("skipping the extra port");
}

#[cfg(target_os = "linux")]
#[test]
fn extra_port_passes_to_a_later_broker_that_listens_on_it() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let _stand_in = setup.stand_in(0, "");
    let port = setup.first_port + 7;
    let variables = format!("KAFKA_BROKER_ID=1 KAFKA_HIGHWATER_EXTRA_LISTENER_PORT={port}");
    let mut first = setup.running_broker(0, &variables);
    let mut misdirected = setup.client(1);
    misdirected.metadata().unwrap();
    let _second = setup.running_broker(1, "KAFKA_BROKER_ID=2");
    first.wait_for_output("releasing highwater.extra.listener.port");
    assert!(misdirected.metadata().is_err());
    for number in [0, 1] {
        setup.wait_for_brokers(number, &[1, 2]);
    }
}

#[test]
fn lost_data_on_either_side_is_reported() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let (stand_in, broker) = (setup.stand_in(0, ""), setup.running_broker(0, ""));
    produce(&mut connect_to_leader(&setup.broker_address(0), "t").1, "t", 0, &[b"record"]);
    broker.interrupt();
    stand_in.interrupt();

    let (stand_in, broker) = (setup.stand_in(0, ""), setup.running_broker(0, ""));
    retry("the record", || {
        let end = setup.client(0).list_offset("t", 0, -1)?;
        anyhow::ensure!(end == (0, 1), "{end:?}");
        Ok(())
    });
    broker.interrupt();
    setup.wipe("data0");
    let broker = setup.running_broker(0, "");
    assert!(broker.stderr().contains("broker 1001 had 1 replica(s)"), "{}", broker.output());
    produce(&mut connect_to_leader(&setup.broker_address(0), "t").1, "t", 0, &[b"record"]);

    stand_in.interrupt();
    setup.wipe("zk0");
    let _stand_in = setup.stand_in(0, "");
    expect_failure(broker, "the stand-in has lost its data");
    expect_failure(setup.broker(0, ""), "the stand-in has lost its data");
    assert!(setup.dir.path().join("data0/t-0").exists());
}

#[test]
fn old_commands_wait_for_a_broker_and_find_it_through_the_stand_in() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let _stand_in = setup.stand_in(0, "");
    let topics = format!("kafka-topics.sh --zookeeper {}", setup.server(0));
    let line = format!("{topics} --create --topic t --partitions 1 --replication-factor 1");
    let mut create = Process::spawn(&mut setup.command(&line, ""));
    let _broker = setup.running_broker(0, "");
    assert!(create.wait().success(), "{}", create.output());
    assert_eq!(stdout_of(&mut setup.command(&format!("{topics} --list"), "")), "t\n");
    let acls = format!("kafka-acls --authorizer-properties zookeeper.connect={}", setup.server(0));
    assert_eq!(stdout_of(&mut setup.command(&format!("{acls} --list"), "")), "");
    let add = format!("{acls} --add --topic t --allow-principal User:alice");
    expect_failure(Process::spawn(&mut setup.command(&add, "")), "no authorizer is configured");
}

#[test]
fn a_listener_with_a_command_placeholder_names_the_cause() {
    let setup = Setup::new();
    let listener = "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://_{HOSTNAME_COMMAND}:9092";
    expect_failure(setup.broker(0, listener), "*_COMMAND variable, and those are not supported");
}
