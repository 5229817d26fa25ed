//! Tests that need kernel TLS. `.ci/kernel-tls` runs them in a virtual machine.

use std::io::{self, Read, Write};
use std::net::TcpStream as StdTcpStream;
use std::sync::Arc;
use std::time::Duration;

use broker::network::{KernelTls, NetworkServer, Reply, RequestContext, RequestService};
use broker::tls::{TlsSettings, client_config};
use protocol::messages::RequestBody;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use tokio::io::AsyncWriteExt;

use super::{Authority, LENGTH, Served, connect, fetch, receive, serve_with};
use crate::support::{Service, TIMEOUT, echo, echoing, heartbeat};

fn require_kernel_tls() -> Arc<KernelTls> {
    Arc::new(KernelTls::probe().expect("kernel TLS is required; run .ci/kernel-tls"))
}

/// Cipher suites by the protocol they belong to.
const SUITES: [(&str, &str); 6] = [
    ("TLSv1.2", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"),
    ("TLSv1.2", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"),
    ("TLSv1.2", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"),
    ("TLSv1.3", "TLS_AES_128_GCM_SHA256"),
    ("TLSv1.3", "TLS_AES_256_GCM_SHA384"),
    ("TLSv1.3", "TLS_CHACHA20_POLY1305_SHA256"),
];

fn only((protocol, suite): (&str, &str), settings: TlsSettings) -> TlsSettings {
    let (protocols, cipher_suites) = (vec![protocol.to_owned()], vec![suite.to_owned()]);
    TlsSettings { protocols, cipher_suites, ..settings }
}

#[tokio::test]
#[ignore = "needs kernel TLS"]
async fn f08_sendfile_works_with_every_offloaded_cipher_suite() {
    let kernel = require_kernel_tls();
    let ours = Authority::new("ours");
    for suite in SUITES {
        let node = only(suite, ours.node("localhost"));
        let served = Served::start(&node, Some(Arc::clone(&kernel))).await;
        let mut stream = connect(&served.server, &ours.client()).await.expect("handshake succeeds");
        served.fetch(&mut stream).await;
        served.fetch(&mut stream).await;
        let by_sendfile = served.server.counters().bytes_sent_by_sendfile.get();
        assert_eq!(by_sendfile, 2 * LENGTH as u64, "{suite:?}");
        served.fetch_truncated(&mut stream).await;
    }
}

/// A TLS client that controls exactly when its record bytes are sent.
struct Raw {
    socket: StdTcpStream,
    connection: ClientConnection,
}

impl Raw {
    /// Performs the handshake but leaves its final records unsent.
    fn handshake(server: &NetworkServer, settings: &TlsSettings) -> Raw {
        let config = client_config(settings).expect("valid settings");
        let name = ServerName::try_from("localhost").expect("a name");
        let connection = ClientConnection::new(config, name).expect("a connection");
        let socket = StdTcpStream::connect(server.address("SSL").expect("the listener"));
        let mut raw = Raw { socket: socket.expect("connected"), connection };
        raw.socket.set_read_timeout(Some(TIMEOUT)).expect("set");
        while raw.connection.is_handshaking() {
            let records = raw.records();
            raw.socket.write_all(&records).expect("sent");
            if raw.connection.is_handshaking() {
                assert_ne!(raw.connection.read_tls(&mut raw.socket).expect("read"), 0);
                raw.connection.process_new_packets().expect("valid handshake records");
            }
        }
        raw
    }

    /// Takes the pending outgoing records.
    fn records(&mut self) -> Vec<u8> {
        let mut records = Vec::new();
        while self.connection.wants_write() {
            self.connection.write_tls(&mut records).expect("in memory");
        }
        records
    }

    fn encrypted(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.connection.writer().write_all(bytes).expect("in memory");
        self.records()
    }

    /// The correlation ID of the next response, or an error if the connection has closed.
    fn response(self) -> (io::Result<i32>, Raw) {
        let Raw { socket, connection } = self;
        let mut stream = StreamOwned::new(connection, socket);
        let mut response = || {
            let mut size = [0; 4];
            stream.read_exact(&mut size)?;
            let mut frame = vec![0; i32::from_be_bytes(size) as usize];
            stream.read_exact(&mut frame)?;
            Ok(i32::from_be_bytes(frame[..4].try_into().expect("four bytes")))
        };
        let response = response();
        let (connection, socket) = stream.into_parts();
        (response, Raw { socket, connection })
    }
}

/// Runs a client script against `server`.
async fn with_client(
    server: NetworkServer,
    client: TlsSettings,
    script: impl FnOnce(Raw) + Send + 'static,
) -> NetworkServer {
    let (server, result) = tokio::task::spawn_blocking(move || {
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            script(Raw::handshake(&server, &client));
        }));
        (server, result)
    })
    .await
    .expect("ended");
    result.expect("the client script passes");
    server
}

/// Runs a client script against an echo server that allows one cipher suite.
async fn with_echoes(
    suite: (&str, &str),
    kernel: &Arc<KernelTls>,
    script: impl FnOnce(Raw) + Send + 'static,
) -> NetworkServer {
    let ours = Authority::new("ours");
    let node = only(suite, ours.node("localhost"));
    let server = serve_with(echoing(), &node, Some(Arc::clone(kernel))).await;
    with_client(server, ours.client(), script).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs kernel TLS"]
async fn requests_sent_with_the_last_handshake_record_survive_the_handover() {
    let kernel = require_kernel_tls();
    for suite in [SUITES[0], SUITES[3], SUITES[5]] {
        // How much of the second request accompanies the handshake: none, part of the record
        // header, part of the body, or all of it.
        for part in [0, 3, 20, usize::MAX] {
            let script = move |mut raw: Raw| {
                let mut first = raw.records();
                first.extend(raw.encrypted(&heartbeat(1)));
                let second = raw.encrypted(&heartbeat(2));
                let part = part.min(second.len());
                first.extend(&second[..part]);
                raw.socket.write_all(&first).expect("sent");
                std::thread::sleep(Duration::from_millis(20));
                raw.socket.write_all(&second[part..]).expect("sent");
                for expected in 1..=2 {
                    let (response, after) = raw.response();
                    assert_eq!(response.expect("a response"), expected, "{suite:?} {part}");
                    raw = after;
                }
                let third = raw.encrypted(&heartbeat(3));
                raw.socket.write_all(&third).expect("sent");
                assert_eq!(raw.response().0.expect("a response"), 3);
            };
            with_echoes(suite, &kernel, script).await;
        }
    }
}

/// Delays its response so that the client's `close_notify` arrives first.
fn slow() -> Arc<dyn RequestService> {
    Arc::new(Service(|_: RequestContext, body: RequestBody, reply: Reply| {
        std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(100));
            reply.send(echo(&body));
        });
    }))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs kernel TLS"]
async fn request_before_close_notify_gets_its_response() {
    let kernel = require_kernel_tls();
    let ours = Authority::new("ours");
    let server = serve_with(slow(), &only(SUITES[3], ours.node("localhost")), Some(kernel)).await;
    let close_notify = |mut raw: Raw| {
        let mut records = raw.encrypted(&heartbeat(1));
        raw.connection.send_close_notify();
        records.extend(raw.records());
        raw.socket.write_all(&records).expect("sent");
        let (response, raw) = raw.response();
        assert_eq!(response.expect("a response"), 1);
        raw.response().0.expect_err("the connection closes");
    };
    with_client(server, ours.client(), close_notify).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs kernel TLS"]
async fn key_update_closes_the_connection() {
    let kernel = require_kernel_tls();
    let key_update = |mut raw: Raw| {
        let mut records = raw.encrypted(&heartbeat(1));
        raw.connection.refresh_traffic_keys().expect("TLS 1.3");
        records.extend(raw.encrypted(&heartbeat(2)));
        raw.socket.write_all(&records).expect("sent");
        let (response, raw) = raw.response();
        assert_eq!(response.expect("a response"), 1);
        raw.response().0.expect_err("the connection closes");
    };
    let server = with_echoes(SUITES[3], &kernel, key_update).await;
    assert_eq!(server.counters().requests.get(), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs kernel TLS"]
async fn undecryptable_record_closes_the_connection_without_a_disk_error() {
    let kernel = require_kernel_tls();
    for suite in [SUITES[0], SUITES[3]] {
        let ours = Authority::new("ours");
        let node = only(suite, ours.node("localhost"));
        let served = Served::start(&node, Some(Arc::clone(&kernel))).await;
        let script = |mut raw: Raw| {
            // One write, so that the kernel sees the corrupt record before the fetch response is
            // sent.
            let mut records = raw.encrypted(&fetch());
            let mut damaged = raw.encrypted(&heartbeat(2));
            *damaged.last_mut().expect("a record") ^= 1;
            records.extend(damaged);
            raw.socket.write_all(&records).expect("sent");
            let (first, after) = raw.response();
            assert!(first.is_err() || after.response().0.is_err(), "the connection closes");
        };
        let server = with_client(served.server, ours.client(), script).await;
        assert_eq!(server.counters().requests.get(), 1);
        assert_eq!(server.counters().disk_errors.get(), 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs kernel TLS"]
async fn garbage_received_during_sendfile_is_not_a_disk_error() {
    let kernel = require_kernel_tls();
    for suite in [SUITES[0], SUITES[3]] {
        let ours = Authority::new("ours");
        let node = only(suite, ours.node("localhost"));
        let served = Served::start(&node, Some(Arc::clone(&kernel))).await;
        let script = |mut raw: Raw| {
            let records = raw.encrypted(&fetch());
            raw.socket.write_all(&records).expect("sent");
            // The response exceeds the socket buffers, so the server blocks in the middle of the
            // file.
            std::thread::sleep(Duration::from_millis(100));
            raw.socket.write_all(&[0xff; 64]).expect("sent");
            raw.response().0.expect_err("the connection closes");
        };
        let server = with_client(served.server, ours.client(), script).await;
        assert!(server.counters().bytes_sent_by_sendfile.get() > 0);
        assert_eq!(server.counters().disk_errors.get(), 0);
    }
}

#[tokio::test]
#[ignore = "needs kernel TLS"]
async fn pipelined_responses_keep_their_order() {
    let kernel = require_kernel_tls();
    let ours = Authority::new("ours");
    let server = serve_with(echoing(), &ours.node("localhost"), Some(kernel)).await;
    let mut stream = connect(&server, &ours.client()).await.expect("handshake succeeds");
    let requests: Vec<u8> = (2..2000).flat_map(heartbeat).collect();
    let (mut reading, mut writing) = tokio::io::split(stream);
    let write = async {
        writing.write_all(&requests).await.expect("sent");
        writing.flush().await.expect("sent");
    };
    let read = async {
        for number in 2..2000i32 {
            let mut frame =
                vec![0; tokio::io::AsyncReadExt::read_i32(&mut reading).await? as usize];
            tokio::io::AsyncReadExt::read_exact(&mut reading, &mut frame).await?;
            assert_eq!(frame[..4], number.to_be_bytes());
        }
        io::Result::Ok(())
    };
    let ((), read) = tokio::join!(write, read);
    read.expect("all responses arrive");
    stream = reading.unsplit(writing);
    stream.shutdown().await.expect("ended");
    receive(&mut stream).await.expect_err("the connection closes");
}
