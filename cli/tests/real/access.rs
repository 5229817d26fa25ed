//! What another local user can get from a cluster: its files, its arguments and its control API.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::real::Encryption;
use testkit::real::control::ControlClient;

use crate::real::control_api::{JSON, http};
use crate::support::certificates::Certificates;
use crate::support::process::{Process, stdout_of, text};
use crate::support::{BINARY, permit, wait_for};

const SASL: &str = r#"
listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
sasl.enabled.mechanisms=PLAIN
listener.name.plaintext.plain.sasl.jaas.config=PlainLoginModule required \
    user_alice="hush-hush";
"#;
const ACLS: &str = "
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
";

/// A user, whose home directory is also the working directory and `TMPDIR`.
struct User(TempDir);

impl User {
    fn new() -> User {
        User(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// `highwater`, with a umask that protects nothing.
    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", r#"umask 0; exec "$0" "$@""#, BINARY]).args(arguments);
        command.env("HOME", self.0.path()).env("TMPDIR", self.0.path());
        command.env_remove("XDG_STATE_HOME").current_dir(self.0.path());
        command
    }

    fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().unwrap()
    }

    /// Starts one broker with these properties, and returns it with its line of JSON.
    fn up(&self, properties: &str, options: &[&str]) -> (Process, Value) {
        let file = format!("group.initial.rebalance.delay.ms=0\n{properties}");
        fs::write(self.path("nodes.properties"), file).unwrap();
        let mut command = self.command(&["up", "--brokers=1", "--port=0", "--json"]);
        let mut up = Process::spawn(command.arg("--config-file=nodes.properties").args(options));
        up.wait_for_output("\"bootstrap\"");
        let line = serde_json::from_str(&up.stdout()).unwrap();
        (up, line)
    }
}

fn field<'a>(line: &'a Value, key: &str) -> &'a str {
    line[key].as_str().expect(key)
}

fn mode(path: impl AsRef<Path>) -> String {
    format!("{:o}", path.as_ref().metadata().unwrap().permissions().mode() & 0o777)
}

fn open_to_all(directory: &Path) {
    fs::create_dir_all(directory).unwrap();
    fs::set_permissions(directory, fs::Permissions::from_mode(0o777)).unwrap();
}

#[test]
fn the_data_directories_that_up_creates_are_private() {
    let _permit = permit::shared();
    for options in [&[][..], &["--data=a"], &["--data=a", "--processes"], &["--control=0"]] {
        let user = User::new();
        let (up, line) = user.up("", options);
        let data = user.path(field(&line, "data_dir"));
        for name in ["", "node1", "node1/data", "node1/data/__cluster_metadata-0"] {
            assert_eq!(mode(data.join(name)), "700", "{name} with {options:?}");
        }
        up.interrupt();
    }
}

#[test]
fn existing_directories_keep_their_mode_but_not_that_of_the_metadata_log() {
    let (_permit, user) = (permit::shared(), User::new());
    let (data, tier) = (user.path("kept/node1/data"), user.path("tier"));
    let properties = "remote.log.storage.system.enable=true\nrsm.config.dir=tier\n\
                      remote.log.manager.task.interval.ms=100";
    let options = ["--data=kept", "--control=0"];
    open_to_all(&tier);
    user.up(properties, &options).0.interrupt();
    open_to_all(&data);
    open_to_all(&data.join("__cluster_metadata-0"));

    let (up, line) = user.up(properties, &options);
    let topic =
        json!({"create-topic": {"topic": "t", "config": {"remote.storage.enable": "true"}}});
    let control = ControlClient::new(field(&line, "control"));
    control.post("/actions", &topic).unwrap();
    control.post("/actions", &json!({"produce": {"topic": "t", "values": ["a"]}})).unwrap();
    assert_eq!(mode(&data), "777");
    assert_eq!([mode(data.join("t-0")), mode(data.join("__cluster_metadata-0"))], ["700"; 2]);
    let in_tier = || {
        let mut paths = fs::read_dir(&tier).unwrap().map(|entry| entry.unwrap().path());
        paths.find(|path| path.is_dir())
    };
    wait_for("a directory in the tier", || in_tier().is_some());
    let modes = [mode(&tier), mode(in_tier().unwrap())];
    assert_eq!(modes, ["777"; 2], "brokers of other users cannot share the tier");
    up.interrupt();
}

#[test]
fn generated_keys_are_private() {
    let directory = tempfile::tempdir().unwrap();
    Encryption::make(directory.path()).unwrap();
    for name in ["node.pem", "client.pem"] {
        assert_eq!(mode(directory.path().join(name)), "600");
    }
}

#[test]
fn a_scenario_takes_a_properties_file_and_its_temporary_directories_are_private() {
    let (_permit, user) = (permit::shared(), User::new());
    let scenario = "version: 1
title: One command
cluster: {brokers: 1}
steps: [start-command, wait-for-command]";
    fs::write(user.path("a.yaml"), scenario).unwrap();
    fs::write(user.path("nodes.properties"), SASL).unwrap();
    let script = "ls -ld highwater-* > modes; cat highwater-*/node1/server.properties > node";
    let run = ["scenario", "run", "a.yaml", "--config-file", "nodes.properties"];
    stdout_of(user.command(&run).args(["--real", "--", "sh", "-c", script]));
    let modes = fs::read_to_string(user.path("modes")).unwrap();
    assert_eq!(Vec::from_iter(modes.lines().map(|line| &line[..10])), ["drwx------"; 2], "{modes}");
    assert!(fs::read_to_string(user.path("node")).unwrap().contains("hush-hush"));
    let error = text(&user.run(&run).stderr);
    assert!(error.contains("--config-file needs --real"), "{error}");
}

#[cfg(target_os = "linux")]
#[test]
fn a_password_from_a_file_works_and_is_in_no_arguments() {
    use testkit::client::{Client, ClientSecurity, Login, Mechanism};

    use crate::support::TIMEOUT;

    let (_permit, user) = (permit::shared(), User::new());
    let (up, line) = user.up(SASL, &["--processes", "--control=0"]);
    let mut security = ClientSecurity::default();
    security.login = Some(Login::new(Mechanism::Plain, "alice", "hush-hush"));
    let mut client = Client::connect_with(field(&line, "bootstrap"), TIMEOUT, &security).unwrap();
    client.metadata().unwrap();
    let arguments = fs::read_to_string(format!("/proc/{}/cmdline", line["pids"]["1"])).unwrap();
    assert!(arguments.ends_with("server.properties\0--while-stdin\0"), "{arguments:?}");
    assert!(!(arguments + &up.output()).contains("hush-hush"));
    up.interrupt();
}

#[test]
fn a_mistake_in_a_properties_file_names_the_file() {
    let user = User::new();
    fs::write(user.path("server.properties"), "node.id=1").unwrap();
    fs::write(user.path("escape.properties"), "\nssl.key.password=\\uhush").unwrap();
    fs::write(user.path("twice.properties"), "ssl.key.password=hush\nssl.key.password=").unwrap();
    fs::write(user.path("empty.properties"), "").unwrap();
    for (file, expected) in [
        ("empty.properties", "--config-file empty.properties: the file has no keys"),
        ("server.properties", "node.id in server.properties: "),
        ("escape.properties", "--config-file: escape.properties: line 2: "),
        ("twice.properties", "lines 1 and 2 give two values for ssl.key.password"),
        ("absent.properties", "cannot read absent.properties"),
    ] {
        for command in [&["up", "--port=0", "--while-stdin"][..], &["explore", "--service=a=true"]]
        {
            let output = user.run(&[command, &["--config-file", file]].concat());
            let error = text(&output.stderr);
            assert!(!output.status.success() && error.contains(expected), "{error}");
            assert!(!error.contains("hush"), "{error}");
        }
    }
}

#[test]
fn only_the_owner_reads_the_records_of_a_cluster_with_sasl_and_acls() {
    let (_permit, owner, other) = (permit::shared(), User::new(), User::new());
    let (up, line) = owner.up(&format!("{SASL}{ACLS}"), &["--lab"]);
    let (control, token) = (field(&line, "control"), field(&line, "token"));
    let act = |user: &User, address: &str, action: &[&str]| {
        let output = user.run(&[&["action", "--control", address], action].concat());
        (output.status.success(), text(&output.stdout) + &text(&output.stderr))
    };
    for action in [&["create-topic", "t"][..], &["produce", "t", "payroll"]] {
        let (is_success, output) = act(&owner, control, action);
        assert!(is_success, "{output}");
    }
    let port = control.rsplit(':').next().unwrap();
    let (by_name, lab) = (format!("localhost:{port}"), field(&line, "lab"));
    for (user, address) in [(&owner, port), (&owner, &by_name), (&other, lab)] {
        let (_, output) = act(user, address, &["read-replica", "t"]);
        assert!(output.contains("payroll"), "{output}");
    }
    let (is_success, output) = act(&other, control, &["read-replica", "t"]);
    assert!(!is_success && output.contains("requires a token"), "{output}");

    assert_eq!(lab, format!("http://{control}/?token={token}"));
    let (hello, bearer) = (br#"{"op": "hello"}"#, format!("Bearer {token}"));
    assert_eq!(http(control, "POST", "/api", JSON, hello).0, 401);
    assert_eq!(http(control, "POST", "/api", &[JSON[0], ("Authorization", &bearer)], hello).0, 200);

    let tokens = owner.path(".local/state/highwater/tokens");
    assert_eq!([mode(&tokens), mode(tokens.join(control))], ["700", "600"]);
    assert!(!up.stderr().contains(token));
    up.interrupt();
    assert_eq!(fs::read_dir(tokens).unwrap().count(), 0);
}

#[test]
fn a_cluster_that_restricts_its_clients_serves_metrics_only_on_request() {
    let (_permit, user) = (permit::shared(), User::new());
    let requested = format!("--metrics-port={}", testkit::real::free_port_range(1).unwrap());
    for (properties, options, endpoints) in
        [("", &[][..], 1), (SASL, &[], 0), (ACLS, &[], 0), (ACLS, &[requested.as_str()], 1)]
    {
        let (up, line) = user.up(properties, options);
        assert_eq!(line["metrics"].as_array().unwrap().len(), endpoints, "{properties}");
        up.interrupt();
    }
}

#[test]
fn a_token_is_generated_for_authentication_or_an_authorizer() {
    let (_permit, user, files) = (permit::shared(), User::new(), Certificates::generate());
    let tls = format!(
        "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT\n\
         ssl.keystore.type=PEM\nssl.keystore.location={}\n\
         ssl.truststore.type=PEM\nssl.truststore.location={}\n",
        files.text("node.pem"),
        files.text("ours.pem")
    );
    let mutual_tls = format!("{tls}ssl.client.auth=required");
    let mut tokens = Vec::new();
    for (properties, status) in
        [("", 200), (&tls, 200), (&mutual_tls, 401), (SASL, 401), (ACLS, 401)]
    {
        let (up, line) = user.up(properties, &["--control=0"]);
        let response = http(field(&line, "control"), "GET", "/cluster", &[], b"");
        assert_eq!(
            (response.0, line["token"].is_string()),
            (status, status == 401),
            "{properties}"
        );
        assert!(line["token"].is_null() || !tokens.contains(&line["token"]));
        tokens.push(line["token"].clone());
        up.interrupt();
    }
}

#[test]
fn the_control_line_of_a_secured_cluster_is_a_command_that_works() {
    let (_permit, user) = (permit::shared(), User::new());
    fs::write(user.path("nodes.properties"), SASL).unwrap();
    let options = ["--brokers=1", "--port=0", "--control=0", "--config-file=nodes.properties"];
    let mut up = Process::spawn(user.command(&["up"]).args(options));
    up.wait_for_output("  control: ");
    let banner = up.stdout();
    let line = banner.lines().find_map(|line| line.strip_prefix("  control: highwater "));
    let described = stdout_of(&mut user.command(&Vec::from_iter(line.expect(&banner).split(' '))));
    assert!(described.contains("running"), "{described}");
    up.interrupt();
}

#[test]
fn wiping_a_reference_cluster_keeps_the_files_of_its_user() {
    let user = User::new();
    // A JVM that does nothing is enough to create the cluster's files.
    fs::create_dir(user.path("bin")).unwrap();
    fs::write(user.path("bin/java"), "#!/bin/sh\n").unwrap();
    fs::set_permissions(user.path("bin/java"), fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(user.path("kafka_2.13-4.4.0.jar"), "").unwrap();
    let refkafka = |arguments: &[&str]| {
        let mut command = user.command(&["refkafka", "--libs=.", "--jvm="]);
        stdout_of(command.args(arguments).arg("--dir=cluster").env("JAVA_HOME", user.0.path()));
    };
    let cluster = user.path("cluster");

    refkafka(&["up", "--no-start", "--set=remote.log.storage.system.enable=true"]);
    fs::create_dir_all(cluster.join("remote-storage/segments")).unwrap();
    refkafka(&["down", "--wipe"]);
    assert!(!cluster.exists());

    refkafka(&["up", "--no-start", "--controllers=1"]);
    let own = ["node1/notes", "node9/log", "notes", "remote-storage/notes"];
    for path in own.map(|name| cluster.join(name)) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "mine").unwrap();
    }
    refkafka(&["down", "--wipe"]);
    let found = stdout_of(Command::new("find").args([".", "-type", "f"]).current_dir(&cluster));
    let mut left = Vec::from_iter(found.lines().map(|line| line.trim_start_matches("./")));
    left.sort_unstable();
    assert_eq!(left, own);
}

#[test]
fn a_token_that_cannot_be_stored_is_still_required() {
    let (_permit, user) = (permit::shared(), User::new());
    fs::write(user.path(".local"), "not a directory").unwrap();
    let (up, line) = user.up(SASL, &["--lab"]);
    assert!(line["warnings"].to_string().contains("set XDG_STATE_HOME"), "{}", line["warnings"]);
    assert_eq!(http(field(&line, "control"), "GET", "/cluster", &[], b"").0, 401);
    ControlClient::new(field(&line, "lab")).get("/cluster").unwrap();
    up.interrupt();
}

#[test]
fn a_chosen_token_is_neither_replaced_nor_printed() {
    let (_permit, user) = (permit::shared(), User::new());
    fs::write(user.path("nodes.properties"), SASL).unwrap();
    let options = ["--brokers=1", "--port=0", "--lab", "--json", "--config-file=nodes.properties"];
    let mut command = user.command(&["up"]);
    let mut up = Process::spawn(command.args(options).env("HIGHWATER_CONTROL_TOKEN", "s3cret"));
    up.wait_for_output("\"bootstrap\"");
    let line: Value = serde_json::from_str(&up.stdout()).unwrap();
    let client = ControlClient::new(field(&line, "lab")).with_token("s3cret".parse().unwrap());
    client.get("/cluster").unwrap();
    assert!(line["token"].is_null() && !up.output().contains("s3cret"), "{}", up.output());
    assert!(!user.path(".local").exists());
    up.interrupt();
}
