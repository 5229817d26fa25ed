//! Tests of the request timings on a server with one worker. A lower bound is a delay that the test
//! imposed, and an upper bound is an interval that it measured, so both hold on a loaded machine.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::sleep;
use std::time::{Duration, Instant};

use controller::handshake::Acceptor;
use protocol::ApiKey;
use protocol::messages::{DescribeGroupsResponse, RequestBody};
use rustls::{ClientConnection, StreamOwned};
use tokio::runtime::{Builder, Runtime};

use crate::network::{
    BoundListeners, CompletedRequest, ListenerAddress, ListenerCounters, NetworkCounters,
    NetworkServer, NetworkSettings, Reply, RequestContext, RequestObserver, RequestService,
    RequestTimings, ServerObserver,
};
use crate::platform;
use crate::tls::{KeyStore, TlsSettings, client_config, server_config};

const DELAY: Duration = Duration::from_millis(100);
/// Allows for the conversion of a timestamp between clocks.
const MARGIN: Duration = Duration::from_millis(20);
const TIMEOUT: Duration = Duration::from_secs(60);
const LISTENERS: [&str; 2] = ["PLAINTEXT", "SSL"];

/// What the service does with a request, which carries this as its correlation ID.
#[derive(Clone, Copy)]
enum Handling {
    Respond,
    /// Blocks its thread for [`DELAY`].
    Slow,
    /// Passes the reply to the test, like a long poll.
    Delay,
}

/// The service and its observer.
#[derive(Clone)]
struct Stub {
    delayed: Sender<Reply>,
    completed: Sender<RequestTimings>,
}

impl RequestService for Stub {
    fn serves(&self, _: &str, _: ApiKey, _: i16) -> bool {
        true
    }

    fn call(&self, context: RequestContext, _: RequestBody, reply: Reply) {
        if context.correlation_id == Handling::Delay as i32 {
            return self.delayed.send(reply).unwrap();
        }
        if context.correlation_id == Handling::Slow as i32 {
            sleep(DELAY);
        }
        reply.send(DescribeGroupsResponse::default().into());
    }
}

impl ServerObserver for Stub {
    fn network_counters(&self) -> Arc<NetworkCounters> {
        Arc::default()
    }

    fn listener_counters(&self, _: &Arc<str>) -> Arc<ListenerCounters> {
        Arc::default()
    }

    fn observe_connection(self: Arc<Self>) -> Box<dyn RequestObserver> {
        Box::new(Stub::clone(&self))
    }
}

impl RequestObserver for Stub {
    fn is_enabled(&self) -> bool {
        true
    }

    fn begin(&mut self, _: &RequestContext, _: &RequestBody) {}

    fn end(&mut self, ended: &CompletedRequest<'_>) {
        let _ = self.completed.send(RequestTimings { throttle: ended.throttle(), ..ended.times });
    }
}

trait Transport: Read + Write + Send {}
impl<T: Read + Write + Send> Transport for T {}

struct Server {
    network: NetworkServer,
    runtime: Runtime,
    tls: TlsSettings,
    delayed: Receiver<Reply>,
    completed: Receiver<RequestTimings>,
}

impl Server {
    fn start() -> Server {
        let certified = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let (key, chain) = (certified.signing_key.serialize_pem(), certified.cert.pem());
        let tls = TlsSettings {
            trusted: Some(chain.clone()),
            key_store: Some(KeyStore { key, chain, password: None }),
            ..TlsSettings::default()
        };
        let addresses = LISTENERS.map(|name| ListenerAddress {
            name: name.to_owned(),
            host: "127.0.0.1".to_owned(),
            port: 0,
            is_protected: false,
        });
        let ((delayed, replies), (completed, timings)) = (channel(), channel());
        let stub = Arc::new(Stub { delayed, completed });
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let network = runtime.block_on(async {
            let bound = BoundListeners::bind(&addresses, NetworkSettings::default()).await;
            let mut bound = bound.unwrap();
            let config = tokio::sync::watch::channel(server_config(&tls).unwrap()).1;
            bound.encrypt("SSL", &Acceptor::new(config), None);
            bound.serve_with(stub.clone(), Some(stub))
        });
        Server { network, runtime, tls, delayed: replies, completed: timings }
    }

    /// Returns a connection that has completed one request.
    fn connect(&self, listener: &str) -> Box<dyn Transport> {
        let socket = TcpStream::connect(self.network.address(listener).unwrap()).unwrap();
        socket.set_nodelay(true).unwrap();
        let mut client: Box<dyn Transport> = if listener == "SSL" {
            let config = client_config(&self.tls).unwrap();
            let session = ClientConnection::new(config, "localhost".try_into().unwrap());
            Box::new(StreamOwned::new(session.unwrap(), socket))
        } else {
            Box::new(socket)
        };
        client.write_all(&request(Handling::Respond, 0)).unwrap();
        self.next_completed();
        client
    }

    fn next_completed(&self) -> RequestTimings {
        self.completed.recv_timeout(TIMEOUT).unwrap()
    }

    /// Waits until the server has read more than `received_bytes` in total.
    fn wait_for_read(&self, received_bytes: u64) {
        let deadline = Instant::now() + TIMEOUT;
        while self.network.counters().bytes_received.get() == received_bytes {
            assert!(Instant::now() < deadline, "the server read nothing");
            sleep(Duration::from_millis(1));
        }
    }

    /// Blocks the worker until the result is dropped.
    fn block_worker(&self) -> Sender<()> {
        let ((started, has_started), (release, released)) = (channel(), channel());
        self.runtime.spawn(async move {
            started.send(()).unwrap();
            let _ = released.recv();
        });
        has_started.recv_timeout(TIMEOUT).unwrap();
        // The kernel enables timestamps in the background.
        sleep(DELAY);
        release
    }
}

/// How much of a [`DELAY`] in the socket this platform can measure.
fn visible_socket_wait() -> Duration {
    if platform::current().has_receive_timestamps() { DELAY } else { Duration::ZERO }
}

/// A DescribeGroups v0 frame with a null client ID and `groups` empty group IDs.
fn request(handling: Handling, groups: i32) -> Vec<u8> {
    let content = [
        &ApiKey::DescribeGroups.to_i16().to_be_bytes()[..],
        &[0, 0],
        &(handling as i32).to_be_bytes(),
        &[0xff, 0xff],
        &groups.to_be_bytes(),
        &vec![0; 2 * groups as usize],
    ]
    .concat();
    [&(content.len() as i32).to_be_bytes()[..], &content].concat()
}

#[test]
fn waits_in_the_socket_and_in_the_run_queue_are_queue_time() {
    let server = Server::start();
    let in_socket = visible_socket_wait();
    for listener in LISTENERS {
        let mut clients = [server.connect(listener), server.connect(listener)];
        let blocked = server.block_worker();
        for client in &mut clients {
            client.write_all(&request(Handling::Slow, 0)).unwrap();
        }
        sleep(DELAY + MARGIN);
        drop(blocked);
        let (first, second) = (server.next_completed(), server.next_completed());
        assert!(first.queue >= in_socket && first.local >= DELAY, "{listener}: {first:?}");
        assert!(second.queue >= in_socket + DELAY, "{listener}: {second:?}");
    }
}

#[test]
fn a_request_that_takes_several_reads_keeps_the_wait_of_each() {
    let server = Server::start();
    for listener in LISTENERS {
        let (mut client, request) = (server.connect(listener), request(Handling::Respond, 10));
        let (start, rest) = request.split_at(10);
        let received = server.network.counters().bytes_received.get();
        let blocked = server.block_worker();
        client.write_all(start).unwrap();
        sleep(DELAY + MARGIN);
        drop(blocked);
        server.wait_for_read(received);
        let blocked = server.block_worker();
        client.write_all(rest).unwrap();
        sleep(DELAY + MARGIN);
        drop(blocked);
        let times = server.next_completed();
        assert!(times.queue >= 2 * visible_socket_wait(), "{listener}: {times:?}");
    }
}

#[test]
fn the_wait_for_the_expensive_request_permit_is_queue_time() {
    let server = Server::start();
    let mut clients = [(); 3].map(|()| server.connect("PLAINTEXT"));
    let blocked = server.block_worker();
    for client in &mut clients {
        client.write_all(&request(Handling::Slow, 20_000)).unwrap();
    }
    drop(blocked);
    let times = [(); 3].map(|()| server.next_completed());
    // An expensive request leaves the worker free, so only the permit delays the last one.
    assert!(times[2].queue >= DELAY, "{times:?}");
    assert!(times.iter().all(|times| !times.send.is_zero()), "encoding is timed: {times:?}");
}

#[test]
fn the_wait_behind_a_long_poll_is_not_queue_time() {
    let server = Server::start();
    // The second size exceeds the read-ahead, so the rest of that request stays in the socket.
    for (listener, padding_bytes) in LISTENERS.into_iter().flat_map(|l| [(l, 0), (l, 100_000)]) {
        let mut client = server.connect(listener);
        let mut second = request(Handling::Respond, 0);
        second.resize(second.len() + padding_bytes, 0);
        let size = second.len() as i32 - 4;
        second[..4].copy_from_slice(&size.to_be_bytes());
        client.write_all(&[request(Handling::Delay, 0), second].concat()).unwrap();
        let reply = server.delayed.recv_timeout(TIMEOUT).unwrap();
        sleep(DELAY);
        let ready = Instant::now();
        reply.send(DescribeGroupsResponse::default().into());
        let (first, second) = (server.next_completed(), server.next_completed());
        assert!(first.local + first.remote >= DELAY, "{listener}: {first:?}");
        assert!(second.total() <= ready.elapsed(), "{listener}: {second:?}");
    }
}

#[test]
fn a_throttle_is_not_queue_time_but_a_late_unmute_is() {
    let server = Server::start();
    let mut client = server.connect("PLAINTEXT");
    let requests = [request(Handling::Delay, 0), request(Handling::Respond, 0)].concat();
    client.write_all(&requests).unwrap();
    let reply = server.delayed.recv_timeout(TIMEOUT).unwrap();
    let (mute, muted) = (5 * DELAY, Instant::now());
    reply.send_and_mute(None, mute);
    let first = server.next_completed();
    assert!(first.throttle + muted.elapsed() >= mute, "without a response: {first:?}");
    let blocked = server.block_worker();
    let was_still_muted = muted.elapsed() < mute;
    sleep(mute + DELAY);
    drop(blocked);
    let second = server.next_completed();
    assert!(second.queue + mute <= muted.elapsed(), "{second:?}");
    assert!(second.queue >= DELAY || !was_still_muted, "{second:?}");
}

#[test]
fn an_idle_or_slow_client_adds_no_queue_time() {
    let server = Server::start();
    for listener in LISTENERS {
        let (mut client, request) = (server.connect(listener), request(Handling::Respond, 0));
        let (start, rest) = request.split_at(10);
        sleep(DELAY);
        let (received, started) = (server.network.counters().bytes_received.get(), Instant::now());
        client.write_all(start).unwrap();
        server.wait_for_read(received);
        sleep(DELAY + MARGIN);
        client.write_all(rest).unwrap();
        let times = server.next_completed();
        assert!(times.total() + DELAY <= started.elapsed(), "{listener}: {times:?}");
    }
}

/// The switch is read once per process, so the tests run in a child process.
#[test]
#[cfg(target_os = "linux")]
fn timings_hold_with_portable_io() {
    let output = std::process::Command::new(std::env::current_exe().unwrap())
        .env("HIGHWATER_PORTABLE_IO", "1")
        .args(["network::arrival::", "--skip", "portable_io"])
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && stdout.contains("run_queue"), "{stdout}");
}
