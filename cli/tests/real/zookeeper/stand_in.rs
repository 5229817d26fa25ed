//! The stand-in's commands, health checks and ensembles.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use kafka_tools::zookeeper::{mode, send_command};
use rustix::process::Signal;
use testkit::client::new_topic_request;

use super::{Setup, expect_failure};
use crate::support::process::{Process, stdout_of};
use crate::support::{permit, retry};

#[test]
fn health_checks_pass_whether_or_not_the_client_half_closes() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let (mut stand_in, server) = (setup.stand_in(0, ""), setup.server(0));
    stdout_of(&mut setup.command(&format!("cub zk-ready {server}/kafka 90"), ""));
    for (command, expected) in [
        ("ruok\n", "imok"),
        ("srvr\n", "\nMode: standalone\n"),
        ("stat", "\nMode: standalone\n"),
        ("mntr\r\n", "\nzk_server_state\tstandalone\n"),
        ("wchs\n", "wchs is not executed"),
    ] {
        for half_closes in [false, true] {
            let mut stream = TcpStream::connect(server.to_string()).unwrap();
            stream.write_all(command.as_bytes()).unwrap();
            if half_closes {
                stream.shutdown(Shutdown::Write).unwrap();
            }
            let mut response = String::new();
            stream.read_to_string(&mut response).unwrap();
            assert!(response.contains(expected), "{command}: {response}");
        }
    }
    let mut status = setup.command("zkServer.sh status", &format!("ZOO_PORT={}", server.port));
    assert_eq!(stdout_of(&mut status), "Mode: standalone\n");
    assert_eq!(send_command(&server, "\0\0\0-").unwrap(), "");
    stand_in.wait_for_output("serves no ZooKeeper protocol");
    stand_in.interrupt();
    expect_failure(Process::spawn(&mut status), "cannot reach");
    let mut ready = setup.command(&format!("cub zk-ready {server} 0"), "");
    expect_failure(Process::spawn(&mut ready), "not ready");
}

/// Testcontainers starts both in one container, and Confluent's scripts go through a file.
#[test]
fn start_scripts_take_a_file_and_ignore_the_variables_of_a_broker() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let variables = format!("ZOO_PORT_NUMBER={} ZOO_DATA_DIR=zk0", setup.server(0).port);
    stdout_of(&mut setup.command("serve --container --write-config file", &variables));
    let of_broker = "KAFKA_BROKER_ID=1 KAFKA_LOG_DIRS=data0 KAFKA_ZOOKEEPER_CONNECT=localhost";
    for command in ["zookeeper-server-start.sh", "zkServer.sh start-foreground", "serve"] {
        let stand_in = Process::spawn(&mut setup.command(&format!("{command} file"), of_broker));
        setup.running_broker(0, "KAFKA_BROKER_ID=1").interrupt();
        assert_eq!(stand_in.stdout(), "");
        stand_in.interrupt();
    }
}

#[test]
fn ensemble_is_a_quorum_that_a_broker_finds_through_one_follower() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let start = |own: u16| {
        let host = |number| if number == own { "0.0.0.0" } else { "127.0.0.1" };
        let servers = [0, 1, 2].map(|at| format!("{}:{}:1", host(at), setup.quorum_port(at)));
        let (id, servers) = (own + 1, servers.join(";"));
        setup.stand_in(own, &format!("ZOOKEEPER_SERVER_ID={id} ZOOKEEPER_SERVERS={servers}"))
    };
    let first = start(0);
    assert_eq!(retry("ruok", || Ok(send_command(&setup.server(0), "ruok")?)), "imok");
    assert!(mode(&setup.server(0)).is_err());
    let mut early = setup.broker(0, "KAFKA_BROKER_ID=1 KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1");
    early.wait_for_output("the stand-in has no leader yet");
    let mut servers = [first, start(1), start(2)];
    let leader = retry("one leader", || {
        let modes = (0..3).map(|at| mode(&setup.server(at))).collect::<Result<Vec<_>, _>>()?;
        anyhow::ensure!(modes.iter().filter(|mode| *mode == "follower").count() == 2, "{modes:?}");
        Ok(modes.iter().position(|mode| mode == "leader").unwrap())
    });
    let follower = setup.server((leader as u16 + 1) % 3);
    let _late =
        setup.broker(1, &format!("KAFKA_ZOOKEEPER_CONNECT={follower} KAFKA_NUM_PARTITIONS=4"));
    setup.wait_for_brokers(0, &[1, 1001]);
    servers[leader].stop(Signal::KILL);
    let created = setup.client(1).call(5, new_topic_request("t", -1, 2)).unwrap();
    assert_eq!((created.topics[0].error_code, created.topics[0].num_partitions), (0, 4));
}

#[test]
fn stand_ins_that_are_no_ensemble_are_rejected() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let _stand_ins = [0, 1].map(|number| {
        let stand_in = setup.stand_in(number, "");
        retry("a mode", || mode(&setup.server(number)));
        stand_in
    });
    let connect = format!("KAFKA_ZOOKEEPER_CONNECT={},{}", setup.server(0), setup.server(1));
    expect_failure(setup.broker(0, &connect), "hold separate clusters");
}

#[test]
fn stray_zookeeper_variables_do_not_make_a_broker_a_stand_in() {
    let setup = Setup::new();
    let links = "ZOO_PORT=tcp://10.0.0.1:2181 ZOO_SERVICE_HOST=10.0.0.1 ZOO_PORT_2181_TCP_PROTO=tcp \
                 ZOOKEEPER_CLIENT_PORT=tcp://10.0.0.1:2181 ZOOKEEPER_SERVICE_PORT=2181";
    for (variables, is_stand_in) in [
        ("KAFKA_CFG_NODE_ID=0 ZOO_ENABLE_AUTH=no", false),
        ("KAFKA_NODE_ID=1 ZOOKEEPER_CLIENT_PORT=2181", false),
        ("KAFKA_NUM_PARTITIONS=2 ZOO_ENABLE_AUTH=no ALLOW_ANONYMOUS_LOGIN=yes", false),
        ("ALLOW_PLAINTEXT_LISTENER=yes ALLOW_ANONYMOUS_LOGIN=yes", false),
        (links, false),
        (&format!("{links} ZOO_MY_ID=1"), true),
        ("ZOO_ENABLE_AUTH=no KAFKA_LOG_DIRS=data", true),
    ] {
        let mut command = setup.command("serve --container --write-config out", variables);
        assert!(command.status().unwrap().success(), "{variables}");
        let written = std::fs::read_to_string(setup.dir.path().join("out")).unwrap();
        assert_eq!(written.contains("dataDir"), is_stand_in, "{variables}: {written}");
    }
}

#[test]
fn supervisor_is_rejected_with_the_cause() {
    let setup = Setup::new();
    let arguments = format!("serve --supervisor {}", setup.server(1));
    let broker = format!("KAFKA_ZOOKEEPER_CONNECT={}", setup.server(0));
    for (variables, cause) in [(&*broker, "broker in ZooKeeper mode"), ("ZOO_MY_ID=1", "stand-in")]
    {
        let process = Process::spawn(&mut setup.command(&arguments, variables));
        assert!(expect_failure(process, cause).contains("--supervisor cannot run"));
    }
}
