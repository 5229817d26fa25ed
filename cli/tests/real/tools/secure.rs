//! The tools over TLS and SASL, on a node that `kafka-storage` formatted.

use testkit::real::free_ports;

use super::{expect, run, tool};
use crate::support::certificates::Certificates;
use crate::support::permit;
use crate::support::process::Process;

#[test]
fn formatting_needs_neither_jaas_settings_nor_key_stores() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().display();
    let config = format!("{root}/node.properties");
    let properties = format!(
        "node.id=1\nprocess.roles=broker,controller\nlog.dirs={root}/logs\n\
         listeners=SASL_SSL://127.0.0.1:0,CONTROLLER://127.0.0.1:0\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@127.0.0.1:9093\n\
         inter.broker.listener.name=SASL_SSL\nssl.keystore.location={root}/missing.jks\n\
         sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\n"
    );
    std::fs::write(&config, &properties).unwrap();
    run(&format!("kafka-storage format -t secured -c {config}"));
    assert!(run(&format!("kafka-storage info -c {config}")).contains("cluster.id=secured"));
    let (_, stderr) = expect(1, &format!("highwater serve {config}"), "");
    assert!(stderr.contains("no JAAS configuration") && stderr.contains("missing.jks"), "{stderr}");
    std::fs::write(&config, properties + "num.partitions=many\n").unwrap();
    let (_, stderr) = expect(1, &format!("kafka-storage format -g -t secured -c {config}"), "");
    assert!(stderr.contains("num.partitions"), "{stderr}");
}

#[test]
fn a_formatted_node_serves_scram_users_over_tls() {
    let _permit = permit::shared();
    let files = Certificates::generate();
    let ports = free_ports(3).unwrap();
    let [secure, internal, controller] = [0, 1, 2].map(|at| format!("127.0.0.1:{}", ports[at]));
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule required";
    files.write(
        "node.properties",
        &format!(
            "node.id=1\nprocess.roles=broker,controller\nlog.dirs={logs}\n\
             listeners=SASL_SSL://{secure},PLAINTEXT://{internal},CONTROLLER://{controller}\n\
             controller.listener.names=CONTROLLER\n\
             controller.quorum.bootstrap.servers={controller}\n\
             ssl.keystore.type=PEM\nssl.keystore.location={key}\n\
             sasl.enabled.mechanisms=SCRAM-SHA-256\n\
             listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config={module};\n",
            logs = files.text("logs"),
            key = files.text("node.pem"),
        ),
    );
    let (config, id) = (files.text("node.properties"), run("kafka-storage random-uuid"));
    // A failed attempt leaves the directory unformatted.
    let invalid = format!("kafka-storage format -t other -c {config} --add-scram MD5=[name=admin]");
    assert!(expect(1, &invalid, "").1.contains("--add-scram"));
    run(&format!(
        "kafka-storage format -t {} -c {config} --standalone \
         --add-scram SCRAM-SHA-256=[name=admin,password=first]",
        id.trim()
    ));
    let mut node = Process::spawn(&mut tool(&format!("highwater serve {config}")));
    node.wait_for_output("node started");
    assert!(run(&format!("kafka-storage info -c {config}")).contains(id.trim()));

    let login = |user: &str, password: &str, trusted: &str| {
        let properties = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-256\n\
             sasl.jaas.config={module} username=\"{user}\" password=\"{password}\";\n\
             ssl.truststore.type=PEM\nssl.truststore.location={}\n",
            files.text(trusted)
        );
        let name = format!("{user}-{password}-{trusted}");
        files.write(&name, &properties);
        format!("--bootstrap-server {secure} --command-config {}", files.text(&name))
    };
    let (admin, alice) =
        (login("admin", "first", "ours.pem"), login("alice", "second", "ours.pem"));
    let user = format!("kafka-configs {admin} --entity-type users --entity-name alice");
    run(&format!("{user} --alter --add-config SCRAM-SHA-256=[password=second]"));
    expect(0, &format!("highwater produce {alice} --topic t"), "secret record\n");
    let consume = format!("highwater consume {alice} --topic t --from-beginning --max-messages 1");
    assert_eq!(run(&consume), "secret record\n");

    let tls_only = format!(
        "security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={}\n",
        files.text("ours.pem")
    );
    files.write("tls-only", &tls_only);
    let options =
        format!("--bootstrap-server {secure} --command-config {}", files.text("tls-only"));
    Process::spawn(&mut tool(&format!("kafka-topics {options} --list")))
        .wait_for_output("if the listener requires SASL, set security.protocol");

    // Neither failure is retried, and no password is printed.
    run(&format!("{user} --alter --delete-config SCRAM-SHA-256"));
    for (options, cause) in
        [(alice, "uthentication"), (login("admin", "first", "theirs.pem"), "TLS")]
    {
        let (stdout, stderr) = expect(1, &format!("kafka-topics {options} --list"), "");
        let output = stdout + &stderr;
        assert!(output.contains(cause) && !output.contains("timed out"), "{output}");
        assert!(!output.contains("second"), "{output}");
    }
}
