//! Compatibility with the released versions: their stored data opens whole, their flags, routes,
//! JSON keys and names still exist, and their test APIs behave the same.
//!
//! The released binaries wrote the fixtures in `testdata/released`.

#![allow(deprecated, reason = "these are the tests of `compat`")]

mod checkpoints;
mod copied;
mod files;
mod findings;
mod heal;
mod inputs;
mod interface;
mod kafka_formatted;
mod model_check;
mod own_impls;
mod removal;
mod repaired;
mod secured;
mod stand_in;
mod stored_data;
mod test_api;
mod tiered;

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::Value;
use tempfile::{NamedTempFile, TempDir};
use testkit::real::free_port_range;

const BINARY: &str = env!("CARGO_BIN_EXE_highwater");
const TIMEOUT: Duration = Duration::from_secs(60);

/// The directories of the releases in `testdata/released`.
const RELEASES: [&str; 6] = [
    RELEASE_0017139,
    RELEASE_C7D1598,
    RELEASE_98C5AD4C,
    RELEASE_56E54265,
    RELEASE_4F2D64C7,
    RELEASE_7D73327E,
];
/// Those that have the lab, lessons, scenario files and security.
const RELEASES_WITH_LAB: [&str; 5] =
    [RELEASE_C7D1598, RELEASE_98C5AD4C, RELEASE_56E54265, RELEASE_4F2D64C7, RELEASE_7D73327E];
/// Those that have `explore`, journals, share groups, removal checkpoints and the ZooKeeper stand-in.
const RELEASES_WITH_EXPLORE: [&str; 4] =
    [RELEASE_98C5AD4C, RELEASE_56E54265, RELEASE_4F2D64C7, RELEASE_7D73327E];
/// Those that have tiered storage and `model-check`.
const RELEASES_WITH_TIER: [&str; 3] = [RELEASE_56E54265, RELEASE_4F2D64C7, RELEASE_7D73327E];
const RELEASE_0017139: &str = ".";
const RELEASE_C7D1598: &str = "c7d1598";
const RELEASE_98C5AD4C: &str = "98c5ad4c";
const RELEASE_56E54265: &str = "56e54265";
const RELEASE_4F2D64C7: &str = "4f2d64c7";
const RELEASE_7D73327E: &str = "7d73327e";

/// Those of `releases` whose flags, routes, names and JSON keys were recorded too.
fn with_interface<const N: usize>(releases: [&str; N]) -> impl Iterator<Item = &str> {
    releases.into_iter().take_while(|release| *release != RELEASE_7D73327E)
}

fn fixture(release: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../testdata/released").join(release).join(name)
}

fn lines(release: &str, name: &str) -> Vec<String> {
    let text = std::fs::read_to_string(fixture(release, name)).unwrap();
    assert!(!text.trim().is_empty(), "{release}/{name} is empty");
    text.lines().map(str::to_owned).collect()
}

fn unpack(release: &str, archive: &str) -> TempDir {
    let data = tempfile::tempdir().unwrap();
    let file = File::open(fixture(release, archive)).unwrap();
    tar::Archive::new(flate2::read::GzDecoder::new(file)).unpack(data.path()).unwrap();
    data
}

/// Runs the binary, which must succeed, and returns its standard output.
fn highwater(arguments: &[&str]) -> String {
    let output = Command::new(BINARY).args(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Runs the binary in `directory`. Its `python3` is the one with CI's Kafka clients, if that exists.
fn run_in(directory: &Path, arguments: &[&str]) -> Output {
    let clients = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/python-clients/bin");
    let path = format!("{}:{}", clients.display(), std::env::var("PATH").unwrap());
    Command::new(BINARY).args(arguments).current_dir(directory).env("PATH", path).output().unwrap()
}

/// Checks that `current` has every value of `released`. It may have more keys.
fn assert_includes(current: &Value, released: &Value, path: &str) {
    match (current, released) {
        (Value::Object(_), Value::Object(map)) => {
            // `text` is derived from a journal entry's other fields.
            for (key, value) in map.iter().filter(|(key, _)| *key != "text") {
                assert_includes(&current[key], value, &format!("{path}.{key}"));
            }
        }
        (Value::Array(items), Value::Array(expected)) if items.len() == expected.len() => {
            for (index, (item, value)) in items.iter().zip(expected).enumerate() {
                assert_includes(item, value, &format!("{path}[{index}]"));
            }
        }
        _ => assert_eq!(current, released, "{path}"),
    }
}

/// Retries while leaders are elected and coordinators load.
fn retry<T>(mut attempt: impl FnMut() -> Result<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < deadline, "{error:#}"),
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// For checks that mostly wait. A failure's thread has the name of its release.
fn in_parallel<const N: usize>(releases: [&str; N], check: fn(&str)) {
    std::thread::scope(|scope| {
        for release in releases {
            let thread = std::thread::Builder::new().name(release.to_owned());
            thread.spawn_scoped(scope, move || check(release)).unwrap();
        }
    });
}

/// Sends `route`, such as `GET /cluster`, and returns the status and the body.
fn request(address: &str, route: &str, body: &str) -> (u16, String) {
    let text = format!(
        "{route} HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    let response = testkit::metrics::http(address, &text).unwrap();
    (response.status, response.body)
}

/// `highwater up`, running on a copy of a released data directory.
struct Upgraded {
    child: KillOnDrop,
    brokers: [String; 3],
    control: String,
    metrics: [String; 3],
    data: TempDir,
}

impl Upgraded {
    fn start(release: &str, archive: &str, with_control: bool) -> Self {
        Self::open(unpack(release, archive), with_control, &[])
    }

    fn open(data: TempDir, with_control: bool, settings: &[&str]) -> Self {
        let port = free_port_range(13).unwrap();
        let address = |offset: u16| format!("127.0.0.1:{}", port + offset);
        let (brokers, metrics) = ([0, 2, 4].map(address), [10, 11, 12].map(address));
        let control = address(9);
        let child = Command::new(BINARY)
            .args(["up", "--quiet", "--data"])
            .arg(data.path())
            .args([format!("--port={port}"), format!("--metrics-port={}", port + 10)])
            .args(with_control.then(|| format!("--control={control}")))
            // The fixture ages, so expiry by wall clock must not remove what the tests read.
            .arg("--set=offsets.retention.minutes=100000000")
            .arg("--set=transaction.abort.timed.out.transaction.cleanup.interval.ms=3600000")
            .args(settings.iter().map(|setting| format!("--set={setting}")))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut cluster = Self { child: KillOnDrop(child), brokers, control, metrics, data };
        let stdout = BufReader::new(cluster.child.0.stdout.as_mut().unwrap());
        let ready = stdout.lines().map(Result::unwrap).find(|line| line.starts_with("ready"));
        assert_eq!(ready, Some(format!("ready bootstrap={}", cluster.brokers.join(","))));
        cluster
    }

    /// Performs an action, which must succeed, and returns its outcome.
    fn perform(&self, action: &str, arguments: Value) -> Value {
        let route = format!("POST /actions/{action}");
        let (status, outcome) = request(&self.control, &route, &arguments.to_string());
        assert!((200..300).contains(&status), "{action} {arguments}: {outcome}");
        serde_json::from_str(&outcome).unwrap()
    }
}

/// `highwater serve`, running on an unpacked archive.
struct Served {
    child: KillOnDrop,
    log: NamedTempFile,
}

impl Served {
    /// The voter listens on `controller_port`.
    fn start(data: &Path, properties: &str, controller_port: u16, settings: &[String]) -> Self {
        let voters = format!("--set=controller.quorum.voters=1@127.0.0.1:{controller_port}");
        Self::spawn(data, &["serve", properties, &voters], settings)
    }

    fn spawn(data: &Path, arguments: &[&str], settings: &[String]) -> Self {
        let log = NamedTempFile::new().unwrap();
        let child = Command::new(BINARY)
            .current_dir(data)
            .env_remove("CLUSTER_ID")
            .args(arguments)
            .args(settings.iter().map(|setting| format!("--set={setting}")))
            .stderr(log.reopen().unwrap())
            .spawn()
            .unwrap();
        Self { child: KillOnDrop(child), log }
    }

    fn wait(&mut self) -> ExitStatus {
        retry(|| self.child.0.try_wait()?.with_context(|| self.log()))
    }

    fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }
}

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
