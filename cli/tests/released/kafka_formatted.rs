//! A broker and a controller whose directories Kafka's `kafka-storage` formatted and `0017139`
//! filled. Only the cluster's metadata distinguishes the broker's from Kafka's own data.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use protocol::messages::DeleteTopicsRequest;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use testkit::client::Client;
use testkit::real::free_port_range;

use crate::{BINARY, RELEASE_0017139, Served, TIMEOUT, retry, unpack};

const EVERY_BATCH_IS_SNAPSHOTTED: &str = "metadata.log.max.record.bytes.between.snapshots=1";

struct Setup {
    data: TempDir,
    port: u16,
}

impl Setup {
    fn new() -> Self {
        let data = unpack(RELEASE_0017139, "kafka-formatted.tar.gz");
        Self { data, port: free_port_range(2).unwrap() }
    }

    fn broker_dir(&self) -> PathBuf {
        self.data.path().join("broker")
    }

    fn controller(&self, settings: &[&str]) -> Served {
        let mut all = vec![format!("listeners=CONTROLLER://127.0.0.1:{}", self.port + 1)];
        all.extend(settings.iter().map(ToString::to_string));
        Served::start(self.data.path(), "controller.properties", self.port + 1, &all)
    }

    fn broker(&self, settings: &[&str]) -> Served {
        let mut all = vec![format!("listeners=PLAINTEXT://127.0.0.1:{}", self.port)];
        all.extend(settings.iter().map(ToString::to_string));
        Served::start(self.data.path(), "broker.properties", self.port + 1, &all)
    }

    fn client(&self, broker: &mut Served) -> Client {
        retry(|| {
            assert!(broker.child.0.try_wait()?.is_none(), "{}", broker.log());
            let mut client = Client::connect(&format!("127.0.0.1:{}", self.port), TIMEOUT)?;
            client.metadata().map(|_| client)
        })
    }

    fn assert_rejected_untouched(&self, reason: &str) {
        let before = files(&self.broker_dir());
        let mut broker = self.broker(&[]);
        assert!(!broker.wait().success());
        let log = broker.log();
        assert!(log.contains("was written by Apache Kafka") && log.contains(reason), "{log}");
        assert!(files(&self.broker_dir()) == before);
    }
}

impl Served {
    fn interrupt(mut self) {
        kill_process(Pid::from_child(&self.child.0), Signal::INT).unwrap();
        assert!(self.wait().success(), "{}", self.log());
    }
}

/// The contents of all files, by their paths relative to `root`.
fn files(root: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let (mut found, mut pending) = (BTreeMap::new(), vec![PathBuf::new()]);
    while let Some(dir) = pending.pop() {
        for entry in fs::read_dir(root.join(&dir)).unwrap().map(Result::unwrap) {
            let path = dir.join(entry.file_name());
            match entry.path().is_dir() {
                true => pending.push(path),
                false => drop(found.insert(path, fs::read(entry.path()).unwrap())),
            }
        }
    }
    found
}

#[test]
fn broker_waits_for_the_controller_and_then_opens_whole() -> Result<()> {
    let setup = Setup::new();
    let before = files(&setup.broker_dir());
    let meta = String::from_utf8(before[Path::new("meta.properties")].clone())?;
    assert!(meta.contains(" UTC 20"), "the fixture lacks Java's date comment: {meta}");

    // Start scripts run this before every start.
    let tool = setup.data.path().join("kafka-storage");
    std::os::unix::fs::symlink(BINARY, &tool)?;
    let arguments = "format -t 5L6g3nShT-eMCtK--X86sw -c broker.properties --ignore-formatted";
    let format = Command::new(tool).args(arguments.split(' ')).current_dir(&setup.data).output()?;
    assert!(format.status.success(), "{}", String::from_utf8_lossy(&format.stderr));

    let mut waiting = setup.broker(&[]);
    retry(|| {
        assert!(waiting.child.0.try_wait()?.is_none(), "{}", waiting.log());
        ensure!(waiting.log().contains("to check whether Apache Kafka wrote"), "{}", waiting.log());
        Ok(())
    });
    waiting.interrupt();
    assert!(files(&setup.broker_dir()) == before);

    let (mut broker, _controller) = (setup.broker(&[]), setup.controller(&[]));
    let mut client = setup.client(&mut broker);
    let records = retry(|| client.read_all("orders", 0, 0));
    let values: Vec<_> = records.into_iter().map(|record| record.value.unwrap()).collect();
    let expected: Vec<_> = (0..10).map(|number| format!("order-{number}").into_bytes()).collect();
    assert_eq!(values, expected);
    Ok(())
}

#[test]
fn broker_opens_although_its_topics_were_deleted_meanwhile() -> Result<()> {
    for settings in [&[][..], &[EVERY_BATCH_IS_SNAPSHOTTED]] {
        let setup = Setup::new();
        let controller = setup.controller(settings);
        let mut other = setup.broker(&["node.id=3", "log.dirs=other"]);
        let request = DeleteTopicsRequest {
            topic_names: vec!["orders".into()],
            timeout_ms: 60_000,
            ..Default::default()
        };
        assert_eq!(setup.client(&mut other).call(5, request)?.responses[0].error_code, 0);
        other.interrupt();
        controller.interrupt();

        let (mut broker, _controller) = (setup.broker(&[]), setup.controller(settings));
        assert_eq!(setup.client(&mut broker).metadata()?.topics, []);
    }
    Ok(())
}

#[test]
fn kafkas_own_logs_are_rejected_untouched() -> Result<()> {
    let setup = Setup::new();
    let (dir, _controller) = (setup.broker_dir(), setup.controller(&[]));
    let meta = fs::read_to_string(dir.join("meta.properties"))?;
    fs::remove_dir_all(&dir)?;
    // Kafka wrote these logs, and one has the name of the cluster's topic.
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testdata/golden/logdir");
    for (path, bytes) in files(&golden) {
        fs::create_dir_all(dir.join(&path).parent().unwrap())?;
        fs::write(dir.join(path), bytes)?;
    }
    setup.assert_rejected_untouched("the controllers belong to another cluster");
    fs::write(dir.join("meta.properties"), &meta)?;
    setup.assert_rejected_untouched("the cluster knows none of the directory's topic ids");

    // The error's remedy overrides the check.
    setup.assert_rejected_untouched("delete the date comment in meta.properties");
    let kept: Vec<_> = meta.lines().filter(|line| !line.contains(" UTC 20")).collect();
    fs::write(dir.join("meta.properties"), kept.join("\n"))?;
    let mut broker = setup.broker(&[]);
    assert_eq!(setup.client(&mut broker).metadata()?.topics.len(), 1);
    Ok(())
}
