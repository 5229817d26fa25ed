//! Each setting in `zoo.cfg` and `myid` takes effect, or is named.

use std::fs;
use std::net::TcpListener;

use kafka_tools::zookeeper::{mode, send_command};

use super::{Setup, expect_failure};
use crate::support::process::Process;
use crate::support::{permit, retry};

fn write(setup: &Setup, name: &str, content: impl AsRef<[u8]>) {
    let path = setup.dir.path().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

/// Starts a stand-in with the directory `zk`, and these other lines in its file.
fn start(setup: &Setup, lines: &str) -> Process {
    write(setup, "zoo.cfg", format!("dataDir={}/zk\n{lines}", setup.dir.path().display()));
    Process::spawn(&mut setup.command("zkServer.sh start-foreground zoo.cfg", ""))
}

/// The entries of the servers 1 and 2, which have the client ports of `Setup`'s 0 and 1.
fn ensemble(setup: &Setup) -> String {
    let entry = |at: u16| {
        format!("server.{}=127.0.0.1:{}:1;{}\n", at + 1, setup.quorum_port(at), setup.server(at))
    };
    entry(0) + &entry(1)
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

// Other systems have only one loopback address.
#[cfg(target_os = "linux")]
#[test]
fn own_entry_restricts_the_client_port_and_the_quorum_port() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let mut stand_in = start(&setup, &ensemble(&setup));
    for port in [setup.server(0).port, setup.quorum_port(0)] {
        retry("the port", || Ok(std::net::TcpStream::connect(("127.0.0.1", port))?));
        assert!(std::net::TcpStream::connect(("127.0.0.2", port)).is_err(), "{port}");
    }
    stand_in.wait_for_output("myid is missing or empty");
}

#[test]
fn myid_in_any_encoding_selects_an_entry_of_the_dynamic_file() {
    let _permit = permit::shared();
    let setup = Setup::new();
    write(&setup, "zoo.cfg.dynamic", utf16(&ensemble(&setup)));
    let lines = "dynamicConfigFile=zoo.cfg.dynamic";
    for myid in [utf16("2\r\n"), "\u{feff}2 \r\n\r\n".into()] {
        write(&setup, "zk/myid", myid);
        let mut stand_in = start(&setup, lines);
        stand_in.wait_for_output(&format!("binding to port {}", setup.server(1).port));
        assert!(!stand_in.output().contains("myid"), "{}", stand_in.output());
        stand_in.interrupt();
    }
    for myid in ["two", "1\n2", "2 # second", "\0\0\0"] {
        write(&setup, "zk/myid", myid);
        expect_failure(start(&setup, lines), "zk/myid");
    }
    expect_failure(start(&setup, "dynamicConfigFile=missing"), "dynamicConfigFile: cannot read");
}

#[test]
fn keys_without_effect_are_named_and_a_standalone_server_keeps_its_data_under_a_new_id() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let (server, other) = (setup.server(0), setup.server(1).port);
    let lines =
        format!("clientPort={}\nclientport={other}\nssl.keyStore.password=hush", server.port);
    let identity = || {
        retry("a mode", || mode(&server));
        send_command(&server, "conf").unwrap()
    };
    let mut stand_in = start(&setup, &lines);
    let before = identity();
    stand_in.wait_for_output("clientport (write it as in clientPort), ssl.keyStore.password");
    assert!(!stand_in.output().contains("hush"));
    stand_in.interrupt();
    write(&setup, "zk/myid", utf16("2"));
    let mut stand_in = start(&setup, &lines);
    stand_in.wait_for_output("keeping the stored server id 1");
    assert_eq!(identity(), before);
}

#[test]
fn standalone_data_opens_although_the_dynamic_file_lists_an_ensemble_or_is_missing() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let (server, line) = (setup.server(0), format!("clientPort={}", setup.server(0).port));
    let stand_in = start(&setup, &line);
    retry("a mode", || mode(&server));
    stand_in.interrupt();
    write(&setup, "dynamic", ensemble(&setup));
    for (file, warning) in [("dynamic", "is ignored"), ("absent", "is ignored: cannot read")] {
        let mut stand_in = start(&setup, &format!("{line}\ndynamicConfigFile={file}"));
        stand_in.wait_for_output(&format!("dynamicConfigFile {warning}"));
        assert_eq!(retry("a mode", || mode(&server)), "standalone");
        assert!(stand_in.output().contains(file));
        stand_in.interrupt();
    }
}

#[test]
fn an_ensembles_data_opens_although_the_dynamic_file_disagrees() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let ready = format!("binding to port {}", setup.server(0).port);
    write(&setup, "other/myid", "2");
    write(
        &setup,
        "other.cfg",
        format!("dataDir={}/other\n{}", setup.dir.path().display(), ensemble(&setup)),
    );
    let _other = Process::spawn(&mut setup.command("zkServer.sh start-foreground other.cfg", ""));
    let stand_in = start(&setup, &ensemble(&setup));
    retry("a mode", || mode(&setup.server(0)));
    stand_in.interrupt();
    for dynamic in ["server.1=a:2888:3888:participant;2181", "server.9=a:2888:3888;2181"] {
        write(&setup, "dynamic", dynamic);
        let mut stand_in =
            start(&setup, &format!("{}\ndynamicConfigFile=dynamic", ensemble(&setup)));
        stand_in.wait_for_output("dynamicConfigFile is ignored");
        stand_in.wait_for_output(&ready);
        stand_in.interrupt();
    }
}

#[test]
fn stand_in_whose_port_is_taken_exits() {
    let setup = Setup::new();
    let _taken = TcpListener::bind(setup.server(0).to_string()).unwrap();
    let stand_in = start(&setup, &format!("server.1=a:1:2;{}", setup.server(0)));
    expect_failure(stand_in, &format!("cannot listen on client port {}", setup.server(0)));
}

#[test]
fn tls_or_sasl_prevents_startup_before_anything_is_written() {
    let _permit = permit::shared();
    let setup = Setup::new();
    let (plain, secure) = (setup.server(0).port, setup.server(1).port);
    for line in [&format!("secureClientPort={secure}"), "sessionRequireClientSASLAuth=true"] {
        let cause = format!("cannot enforce {}", line.split_once('=').unwrap().0);
        expect_failure(start(&setup, &format!("clientPort={plain}\n{line}")), &cause);
    }
    let option = "KAFKA_OPTS=-Dzookeeper.sessionRequireClientSASLAuth=true";
    expect_failure(setup.stand_in(0, option), "sessionRequireClientSASLAuth in KAFKA_OPTS");
    let variable = format!("ZOOKEEPER_SECURE_CLIENT_PORT={secure}");
    expect_failure(setup.stand_in(0, &variable), "cannot enforce ZOOKEEPER_SECURE_CLIENT_PORT");
    assert!(!setup.dir.path().join("zk").exists() && !setup.dir.path().join("zk0").exists());

    let _stand_in = setup.stand_in(0, "");
    let broker = setup.broker(0, "KAFKA_ZOOKEEPER_SET_ACL=true");
    expect_failure(broker, "cannot enforce this broker's zookeeper.set.acl");
}
