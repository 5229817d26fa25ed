//! Compatibility with the released version: its stored data opens whole, and its flags, routes,
//! JSON keys, metric names and scenario names still exist.
//!
//! The released binary wrote the fixtures in `testdata/released`. The Rust API is pinned by
//! `tools/released-api`.

mod interface;
mod stored_data;

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::Result;
use tempfile::TempDir;
use testkit::real::free_row;

const BINARY: &str = env!("CARGO_BIN_EXE_highwater");
const TIMEOUT: Duration = Duration::from_secs(60);

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../testdata/released").join(name)
}

/// Runs the binary, which must succeed, and returns its standard output.
fn highwater(arguments: &[&str]) -> String {
    let output = Command::new(BINARY).args(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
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

/// `highwater up`, running on a copy of a released data directory.
struct Upgraded {
    child: Child,
    brokers: [String; 3],
    control: String,
    metrics: String,
    _data: TempDir,
}

impl Upgraded {
    fn start(archive: &str, with_control: bool) -> Self {
        let data = tempfile::tempdir().unwrap();
        let file = std::fs::File::open(fixture(archive)).unwrap();
        tar::Archive::new(flate2::read::GzDecoder::new(file)).unpack(data.path()).unwrap();
        let port = free_row(13).unwrap();
        let address = |offset: u16| format!("127.0.0.1:{}", port + offset);
        let (brokers, control, metrics) = ([0, 2, 4].map(address), address(9), address(10));
        let child = Command::new(BINARY)
            .args(["up", "--quiet", "--data"])
            .arg(data.path())
            .args([format!("--port={port}"), format!("--metrics-port={}", port + 10)])
            .args(with_control.then(|| format!("--control={control}")))
            // The fixture ages, so expiry by wall clock must not remove what the tests read.
            .arg("--set=offsets.retention.minutes=100000000")
            .arg("--set=transaction.abort.timed.out.transaction.cleanup.interval.ms=3600000")
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut cluster = Self { child, brokers, control, metrics, _data: data };
        let stdout = BufReader::new(cluster.child.stdout.as_mut().unwrap());
        let ready = stdout.lines().map(Result::unwrap).find(|line| line.starts_with("ready"));
        assert_eq!(ready, Some(format!("ready bootstrap={}", cluster.brokers.join(","))));
        cluster
    }
}

impl Drop for Upgraded {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
