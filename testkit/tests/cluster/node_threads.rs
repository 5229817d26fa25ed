//! Freezing or killing an in-process node stops the threads outside its runtime's worker too.

use std::collections::BTreeMap;
use std::io::Read;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use testkit::client::{Client, batch_of, fetch_request, new_topic_request};
use testkit::model::Action;
use testkit::real::{Cluster, ClusterBuilder, NodeThread};
use tokio::net::TcpSocket;

use crate::metrics::uses_linux_io;
use crate::permit;

const TOPIC: &str = "backlog";
const TIMEOUT: Duration = Duration::from_secs(60);
const RECORD_BYTES: usize = 900_000;
/// How long a fault is watched for effects that should not happen.
const PAUSE: Duration = Duration::from_millis(500);
/// The size of each socket buffer. Setting it turns off autotuning, whose limit depends on the host.
const SOCKET_BUFFER_BYTES: u32 = 128 << 10;
/// More than two connections hold in their socket buffers, which Linux doubles, and their readers.
const BUFFERED_BYTES: u64 = 64 * SOCKET_BUFFER_BYTES as u64;

fn one_node() -> ClusterBuilder {
    Cluster::builder().brokers(1).in_one_process().timeout(TIMEOUT)
}

#[track_caller]
fn wait_until(mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < TIMEOUT, "timed out");
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn connect_with_fixed_buffer(address: &str) -> Result<TcpStream> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES)?;
    let stream = runtime.block_on(socket.connect(address.parse()?))?.into_std()?;
    stream.set_nonblocking(false)?;
    Ok(stream)
}

/// A consumer whose requests are queued in advance, so that it keeps its streaming thread however
/// busy the machine is.
#[derive(Default)]
struct Reader {
    received_bytes: AtomicU64,
    is_stalled: AtomicBool,
    is_closed: AtomicBool,
}

impl Reader {
    fn start(address: &str) -> Result<Arc<Reader>> {
        let mut stream = connect_with_fixed_buffer(address)?;
        let mut client = Client::from_stream(stream.try_clone()?);
        std::thread::spawn(
            move || while client.send(12, fetch_request(TOPIC, 0, 0).into()).is_ok() {},
        );
        let reader = Arc::new(Reader::default());
        let shared = reader.clone();
        std::thread::spawn(move || {
            let mut buffer = vec![0; 1 << 20];
            while let Ok(read @ 1..) = stream.read(&mut buffer) {
                shared.received_bytes.fetch_add(read as u64, Ordering::Relaxed);
                wait_until(|| !shared.is_stalled.load(Ordering::Relaxed));
            }
            shared.is_closed.store(true, Ordering::Relaxed);
        });
        Ok(reader)
    }

    fn received(&self) -> u64 {
        self.received_bytes.load(Ordering::Relaxed)
    }
}

fn two_streaming_readers() -> Result<(Cluster, [Arc<Reader>; 2])> {
    let builder = one_node().set("socket.send.buffer.bytes", SOCKET_BUFFER_BYTES);
    let mut cluster = builder.with_metrics(true).start()?;
    cluster.perform(&Action::create_topic(TOPIC, &[&[1]], &[]))?;
    let batch = batch_of(&[&vec![7; RECORD_BYTES]])?;
    assert_eq!(cluster.client(1)?.produce(TOPIC, 0, -1, batch, TIMEOUT)?.error_code, 0);
    let readers = [Reader::start(&cluster.address(1))?, Reader::start(&cluster.address(1))?];
    wait_for_more(&readers);
    // Only `sendfile` gets dedicated threads.
    if uses_linux_io() {
        let page = || cluster.metrics(1).expect("a metrics page");
        wait_until(|| page().sum("highwater_streaming_threads_total", &[]) >= 2.0);
    }
    Ok((cluster, readers))
}

fn wait_for_more(readers: &[Arc<Reader>; 2]) {
    for reader in readers {
        let before = reader.received();
        wait_until(|| reader.received() > before + BUFFERED_BYTES);
    }
}

#[test]
fn a_frozen_node_stops_streaming_until_it_is_thawed() -> Result<()> {
    let _permit = permit::heavy();
    let (mut cluster, readers) = two_streaming_readers()?;
    let received = || readers.iter().map(|reader| reader.received()).sum::<u64>();
    cluster.perform(&Action::freeze(1))?;
    let before = received();
    std::thread::sleep(PAUSE);
    let served = received() - before;
    assert!(served < BUFFERED_BYTES, "the frozen node served {served} bytes");
    cluster.perform(&Action::thaw(1))?;
    wait_for_more(&readers);
    cluster.perform(&Action::freeze(1))?;
    cluster.perform(&Action::kill(1))?;
    wait_until(|| readers.iter().all(|reader| reader.is_closed.load(Ordering::Relaxed)));
    Ok(())
}

#[test]
fn stalled_readers_delay_neither_a_freeze_nor_a_kill() -> Result<()> {
    let _permit = permit::heavy();
    let (mut cluster, readers) = two_streaming_readers()?;
    let stall = |is_stalled| {
        readers.iter().for_each(|reader| reader.is_stalled.store(is_stalled, Ordering::Relaxed));
    };
    stall(true);
    std::thread::sleep(PAUSE);
    cluster.perform(&Action::freeze(1))?;
    cluster.perform(&Action::thaw(1))?;
    cluster.perform(&Action::kill(1))?;
    stall(false);
    wait_until(|| readers.iter().all(|reader| reader.is_closed.load(Ordering::Relaxed)));
    Ok(())
}

/// The size of every file and directory under `dir`.
fn sizes(dir: &Path) -> BTreeMap<PathBuf, u64> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        found.insert(entry.path(), entry.metadata().map_or(0, |metadata| metadata.len()));
        found.extend(sizes(&entry.path()));
    }
    found
}

#[test]
fn a_frozen_or_killed_node_changes_no_file() -> Result<()> {
    let _permit = permit::heavy();
    const PARTITIONS: usize = 400;
    // The controller is another node, because a step that it has begun may write after a freeze.
    let builder = one_node().controllers(1).set("broker.heartbeat.interval.ms", 100);
    let mut cluster = builder.set("broker.session.timeout.ms", 3000).with_faults(true).start()?;
    let dir = cluster.data_dir(1);
    let logs = || {
        let entries = std::fs::read_dir(&dir).expect("a log directory").flatten();
        entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(TOPIC)).count()
    };
    // Logs are created on blocking and sync threads, which the slow disk keeps busy.
    cluster.perform(&Action::slow_disk(1, Duration::from_millis(100)))?;
    let mut client = cluster.client(1)?;
    client.send(7, new_topic_request(TOPIC, PARTITIONS as i32, 1).into())?;
    wait_until(|| logs() > 0);
    cluster.perform(&Action::freeze(1))?;
    let frozen = sizes(&dir);
    std::thread::sleep(PAUSE);
    assert!(sizes(&dir) == frozen, "the frozen node changed its files");
    cluster.perform(&Action::kill(1))?;
    assert!(sizes(&dir) == frozen, "the killed node changed its files");
    cluster.perform(&Action::repair_disk(1))?;
    cluster.perform(&Action::start(1))?;
    // Half-created logs are replaced, and stay on disk for a while.
    wait_until(|| logs() >= PARTITIONS);
    Ok(())
}

#[test]
fn a_broker_stops_while_it_waits_to_verify_its_logs() -> Result<()> {
    let _permit = permit::heavy();
    let dir = tempfile::tempdir()?;
    let meta = include_str!("../../../testdata/golden/logdir/meta.properties");
    std::fs::write(dir.path().join("meta.properties"), meta)?;
    std::fs::create_dir(dir.path().join("t-0"))?;
    std::fs::write(dir.path().join("t-0/partition.metadata"), "")?;
    let before = sizes(dir.path());
    let silent_controller = std::net::TcpListener::bind("127.0.0.1:0")?;
    let settings = [
        ("node.id", "1"),
        ("process.roles", "broker"),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.voters", &format!("2@{}", silent_controller.local_addr()?)),
        ("log.dirs", &dir.path().to_string_lossy()),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()));
    let node = NodeThread::start(&settings.into(), "6thVZBuMis8HzxDZlhdOnw")?;
    silent_controller.set_nonblocking(true)?;
    wait_until(|| !node.is_running().expect("no failure") || silent_controller.accept().is_ok());
    node.stop(TIMEOUT)?;
    assert_eq!(sizes(dir.path()), before);
    Ok(())
}

#[test]
fn a_frozen_controller_does_not_act_on_its_timers() -> Result<()> {
    let _permit = permit::heavy();
    let builder = one_node().controllers(1).set("broker.heartbeat.interval.ms", 100);
    let mut cluster = builder.set("broker.session.timeout.ms", 1000).start()?;
    let controller = cluster.nodes().into_iter().max().expect("a controller");
    let dir = cluster.data_dir(controller);
    cluster.perform(&Action::freeze(controller))?;
    // A step that had begun may still finish.
    std::thread::sleep(PAUSE);
    let frozen = sizes(&dir);
    // The broker's session expires, and a running controller would write its fencing.
    std::thread::sleep(3 * PAUSE);
    assert!(!frozen.is_empty() && sizes(&dir) == frozen, "the frozen controller wrote metadata");
    cluster.perform(&Action::thaw(controller))?;
    // The controller may fence the broker before it reads the next heartbeat.
    let create = Action::create_topic(TOPIC, &[&[1]], &[]);
    wait_until(|| match cluster.perform(&create) {
        Err(error) if error.to_string().contains("INVALID_REPLICA_ASSIGNMENT") => false,
        created => created.map(|_| true).expect("the thawed controller creates a topic"),
    });
    Ok(())
}
