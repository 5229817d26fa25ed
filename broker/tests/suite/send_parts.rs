//! Tests of responses with file regions: exact bytes at any read rate, and files that are deleted,
//! truncated or unreadable during a send (F08).

use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use broker::network::{
    NetworkSettings, Reply, RequestContext, RequestService, SendError, Sent, send_parts,
};
use bytes::Bytes;
use parking_lot::Mutex;
use protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use protocol::messages::{FetchRequest, FetchResponse, RequestBody, ResponseBody};
use protocol::{ApiKey, FileRegion, Part, Records};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};

use crate::support::{Client, TIMEOUT, start, uses_sendfile};

/// A file region that either exposes its file or supports only `read`.
#[derive(Debug)]
struct Region {
    file: Arc<File>,
    start: u64,
    length: usize,
    has_file: bool,
}

impl FileRegion for Region {
    fn len(&self) -> usize {
        self.length
    }

    fn read(&self) -> io::Result<Bytes> {
        use std::os::unix::fs::FileExt;
        let mut bytes = vec![0; self.length];
        self.file.read_exact_at(&mut bytes, self.start)?;
        Ok(bytes.into())
    }

    fn file(&self) -> Option<(&File, u64)> {
        self.has_file.then_some((&*self.file, self.start))
    }
}

struct Disk {
    dir: tempfile::TempDir,
    file: Arc<File>,
    content: Vec<u8>,
}

impl Disk {
    fn with_bytes(length: usize) -> Disk {
        let dir = tempfile::tempdir().expect("a temporary directory");
        // The pattern does not repeat, so a duplicated or missing byte is detected.
        let mut content = Vec::with_capacity(length + 8);
        while content.len() < length {
            let number = (content.len() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            content.extend_from_slice(&number.to_le_bytes());
        }
        content.truncate(length);
        let path = dir.path().join("00000000000000000000.log");
        File::create(&path).and_then(|mut file| file.write_all(&content)).expect("written");
        let file = File::options().read(true).write(true).open(&path).expect("opened");
        Disk { dir, file: Arc::new(file), content }
    }

    fn region(&self, start: usize, length: usize) -> Part {
        self.any_region(start, length, true)
    }

    fn any_region(&self, start: usize, length: usize, has_file: bool) -> Part {
        Part::File(Arc::new(Region {
            file: Arc::clone(&self.file),
            start: start as u64,
            length,
            has_file,
        }))
    }
}

async fn socket_pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let (client, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
    (accepted.expect("accepted").0, client.expect("connected"))
}

fn spawn_send(
    stream: TcpStream,
    parts: Vec<Part>,
    timeout: Duration,
) -> tokio::task::JoinHandle<(Result<(), SendError>, Sent)> {
    tokio::spawn(async move {
        let mut sent = Sent::default();
        let result = send_parts(&stream, parts, timeout, &mut sent).await;
        (result, sent)
    })
}

/// Reads to EOF, slowly at first so that the sender's buffer fills up.
async fn read_slowly(stream: &mut TcpStream) -> Vec<u8> {
    let mut all = Vec::new();
    let mut chunk = vec![0; 50_021];
    for step in 0.. {
        if step < 40 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        match stream.read(&mut chunk).await.expect("readable") {
            0 => break,
            read => all.extend_from_slice(&chunk[..read]),
        }
    }
    all
}

#[tokio::test]
async fn buffers_and_regions_arrive_byte_exact_at_a_slow_reader() {
    let disk = Disk::with_bytes(20_000_000);
    let mut parts = vec![Part::Bytes(Bytes::from_static(b"head"))];
    let mut expected = b"head".to_vec();
    let mut by_sendfile = 0;
    // Long, short and empty regions, with and without a file, between buffers of all sizes.
    for (index, (start, length, has_file)) in [
        (0, 9_000_000, true),
        (9_000_000, 0, true),
        (17, 15, true),
        (100, 16 * 1024 - 1, true),
        (200, 16 * 1024, true),
        (5_000_000, 3_000_001, false),
        (19_999_999, 1, true),
        (1, 9_999_999, true),
    ]
    .into_iter()
    .enumerate()
    {
        parts.push(disk.any_region(start, length, has_file));
        expected.extend_from_slice(&disk.content[start..start + length]);
        if uses_sendfile() && has_file && length >= 16 * 1024 {
            by_sendfile += length as u64;
        }
        let between = vec![index as u8; index * 1000];
        expected.extend_from_slice(&between);
        parts.push(Part::Bytes(between.into()));
    }
    // More consecutive buffers than fit in one system call.
    for index in 0..200u8 {
        parts.push(Part::Bytes(vec![index; usize::from(index) * 7].into()));
        expected.extend(vec![index; usize::from(index) * 7]);
    }
    let (server, mut client) = socket_pair().await;
    let sending = spawn_send(server, parts, TIMEOUT);
    let received = read_slowly(&mut client).await;
    let (result, sent) = sending.await.expect("no panic");
    result.expect("all sent");
    assert_eq!(received.len(), expected.len());
    assert!(received == expected, "the bytes differ");
    assert_eq!(sent, Sent { bytes: expected.len() as u64, by_sendfile });
}

#[tokio::test]
async fn f08_a_file_deleted_while_it_is_sent_is_sent_to_its_end() {
    let disk = Disk::with_bytes(16_000_000);
    let (server, mut client) = socket_pair().await;
    let sending = spawn_send(server, vec![disk.region(0, 16_000_000)], TIMEOUT);
    let mut first = vec![0; 1000];
    client.read_exact(&mut first).await.expect("the first bytes");
    assert!(!sending.is_finished(), "the socket's buffers hold less than the region");
    std::fs::remove_file(disk.dir.path().join("00000000000000000000.log")).expect("deleted");
    first.extend(read_slowly(&mut client).await);
    sending.await.expect("no panic").0.expect("all sent");
    assert!(first == disk.content, "the bytes differ");
}

#[tokio::test]
async fn f08_file_truncated_during_send_is_a_disk_error() {
    let disk = Disk::with_bytes(16_000_000);
    let (server, mut client) = socket_pair().await;
    let sending = spawn_send(server, vec![disk.region(0, 16_000_000)], TIMEOUT);
    let mut first = vec![0; 1000];
    client.read_exact(&mut first).await.expect("the first bytes");
    disk.file.set_len(15_999_999).expect("truncated");
    first.extend(read_slowly(&mut client).await);
    let (result, sent) = sending.await.expect("no panic");
    let Err(SendError::Disk { error, .. }) = result else {
        panic!("expected a disk error: {result:?}")
    };
    assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    assert_eq!(sent.bytes, 15_999_999);
    assert!(first == disk.content[..15_999_999], "only bytes from the file were sent");
}

#[tokio::test]
async fn f08_short_region_past_eof_is_a_disk_error() {
    let disk = Disk::with_bytes(1000);
    for has_file in [true, false] {
        let (server, _client) = socket_pair().await;
        let (result, sent) = spawn_send(server, vec![disk.any_region(500, 501, has_file)], TIMEOUT)
            .await
            .expect("no panic");
        assert!(matches!(result, Err(SendError::Disk { .. })), "{result:?}");
        assert_eq!(sent.bytes, 0, "nothing is sent if the read fails");
    }
}

#[tokio::test]
async fn f08_disconnect_during_send_is_a_client_error() {
    let disk = Disk::with_bytes(16_000_000);
    for reset in [false, true] {
        let (server, mut client) = socket_pair().await;
        let sending = spawn_send(server, vec![disk.region(0, 16_000_000)], TIMEOUT);
        let mut first = vec![0; 1000];
        client.read_exact(&mut first).await.expect("the first bytes");
        if reset {
            client.set_zero_linger().expect("set");
        }
        drop(client);
        let (result, _) = sending.await.expect("no panic");
        assert!(matches!(result, Err(SendError::Client(_))), "{result:?}");
    }
}

#[tokio::test]
async fn stalled_reader_times_out() {
    let disk = Disk::with_bytes(16_000_000);
    let (server, _client) = socket_pair().await;
    let timeout = Duration::from_millis(100);
    let (result, _) =
        spawn_send(server, vec![disk.region(0, 16_000_000)], timeout).await.expect("no panic");
    assert!(matches!(result, Err(SendError::Stalled(_))), "{result:?}");
}

/// Responds to every fetch with one region and records reported disk errors.
struct Fetching {
    region: Arc<Region>,
    disk_errors: Mutex<Vec<io::ErrorKind>>,
}

impl RequestService for Fetching {
    fn serves(&self, _: &str, _: ApiKey, _: i16) -> bool {
        true
    }

    fn call(&self, _: RequestContext, _: RequestBody, reply: Reply) {
        let partition = PartitionData {
            records: Some(Records::File(Arc::clone(&self.region) as Arc<dyn FileRegion>)),
            ..Default::default()
        };
        let topic = FetchableTopicResponse { partitions: vec![partition], ..Default::default() };
        reply.send(ResponseBody::Fetch(FetchResponse {
            responses: vec![topic],
            ..Default::default()
        }));
    }

    fn on_disk_error(&self, region: &Arc<dyn FileRegion>, error: &io::Error) {
        assert_eq!(region.len(), self.region.length);
        self.disk_errors.lock().push(error.kind());
    }
}

fn fetch_request() -> Bytes {
    let header = protocol::frame::request_header(ApiKey::Fetch, 13, 1, None);
    let parts =
        protocol::frame::encode_request(header, &RequestBody::Fetch(FetchRequest::default()));
    protocol::join_parts(parts.expect("writable")).expect("in memory")
}

#[tokio::test]
async fn fetch_response_contains_the_file_region() {
    let disk = Disk::with_bytes(3_000_000);
    let region = Arc::new(Region {
        file: Arc::clone(&disk.file),
        start: 100,
        length: 2_000_000,
        has_file: true,
    });
    let service = Arc::new(Fetching { region, disk_errors: Mutex::default() });
    let server = start(service, NetworkSettings::default()).await;
    let mut client = Client::connect(&server).await;
    client.send(&[fetch_request(), fetch_request()].concat()).await;
    for _ in 0..2 {
        let frame = client.receive().await.expect("a response");
        let response =
            protocol::frame::decode_response(frame.into(), 1, ApiKey::Fetch, 13).expect("readable");
        let ResponseBody::Fetch(response) = response else { panic!("expected a fetch response") };
        let records = response.responses[0].partitions[0].records.as_ref().expect("records");
        assert!(records.read().expect("in memory") == disk.content[100..2_000_100]);
    }
    let by_sendfile = if uses_sendfile() { 4_000_000 } else { 0 };
    assert_eq!(server.counters().bytes_sent_by_sendfile.get(), by_sendfile);
}

#[tokio::test]
async fn f08_a_failing_disk_closes_the_connection_and_is_reported() {
    let disk = Disk::with_bytes(100_000);
    let region = Arc::new(Region {
        file: Arc::clone(&disk.file),
        start: 50_000,
        length: 60_000,
        has_file: true,
    });
    let service = Arc::new(Fetching { region, disk_errors: Mutex::default() });
    let server =
        start(Arc::clone(&service) as Arc<dyn RequestService>, NetworkSettings::default()).await;
    let mut client = Client::connect(&server).await;
    client.send(&fetch_request()).await;
    let mut received = Vec::new();
    client.stream.read_to_end(&mut received).await.expect("closed");
    let promised = i32::from_be_bytes(received[..4].try_into().expect("a size")) as usize;
    assert!(received.len() < 4 + promised, "the frame is not padded");
    assert_eq!(*service.disk_errors.lock(), [io::ErrorKind::UnexpectedEof]);
    assert_eq!(server.counters().disk_errors.get(), 1);
}

fn large_region(disk: &Disk) -> Arc<Region> {
    Arc::new(Region { file: Arc::clone(&disk.file), start: 7, length: 1_000_000, has_file: true })
}

/// Sends many fetches, two at a time, and verifies the responses.
async fn fetch_repeatedly(client: &mut Client, expected: &[u8]) {
    for _ in 0..15 {
        client.send(&[fetch_request(), fetch_request()].concat()).await;
        for _ in 0..2 {
            let frame = client.receive().await.expect("a response");
            let at = frame.len() - expected.len() - 3;
            assert!(frame[at..][..expected.len()] == *expected, "the bytes differ");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streaming_readers_get_threads_and_exact_bytes() {
    let disk = Disk::with_bytes(1_100_000);
    let service = Arc::new(Fetching { region: large_region(&disk), disk_errors: Mutex::default() });
    let server = start(service, NetworkSettings::default()).await;
    let mut readers = Vec::new();
    for _ in 0..3 {
        let (mut client, expected) =
            (Client::connect(&server).await, disk.content[7..1_000_007].to_vec());
        readers.push(tokio::spawn(async move {
            fetch_repeatedly(&mut client, &expected).await;
            // The connection must keep working after a pause, and close cleanly.
            tokio::time::sleep(Duration::from_millis(20)).await;
            fetch_repeatedly(&mut client, &expected).await;
        }));
    }
    for reader in readers {
        reader.await.expect("every response is correct");
    }
    let got_threads = server.counters().threads_lent.get() > 0;
    assert_eq!(got_threads, uses_sendfile(), "dedicated threads are used only with sendfile");
    while server.counters().connections_open.get() > 0 {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_bulk_response_gets_a_thread_that_does_not_block_shutdown() {
    const LENGTH: usize = 5_000_000;
    let disk = Disk::with_bytes(LENGTH);
    let file = Arc::clone(&disk.file);
    let region = Arc::new(Region { file, start: 0, length: LENGTH, has_file: true });
    let service = Arc::new(Fetching { region, disk_errors: Mutex::default() });
    let server = start(service, NetworkSettings::default()).await;
    let counters = Arc::clone(server.counters());
    let mut client = Client::connect(&server).await;
    for responses in 1..=2 {
        client.send(&fetch_request()).await;
        let frame = client.receive().await.expect("a response");
        assert!(frame[frame.len() - LENGTH - 3..][..LENGTH] == *disk.content, "the bytes differ");
        assert_eq!(counters.threads_lent.get(), responses);
    }
    client.send(&fetch_request().repeat(20)).await;
    let stalls_and_closes = async {
        while counters.threads_lent.get() == 2 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        server.shutdown(Duration::from_millis(10)).await;
        while counters.connections_open.get() > 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, stalls_and_closes).await.expect("the connection ends");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn p02_a_streaming_reader_gets_its_responses_before_a_bad_frame_closes_the_connection() {
    const FETCHES: usize = 20;
    let disk = Disk::with_bytes(1_100_000);
    let service = Arc::new(Fetching { region: large_region(&disk), disk_errors: Mutex::default() });
    let server = start(service, NetworkSettings::default()).await;
    let mut clients = [Client::connect(&server).await, Client::connect(&server).await];
    for client in &mut clients {
        client.send(&fetch_request().repeat(FETCHES)).await;
    }
    for _ in 0..FETCHES / 2 {
        for client in &mut clients {
            client.receive().await.expect("a response");
        }
    }
    // A frame with a negative size, followed by more bytes than the server reads ahead.
    clients[0].send(&[0xff; 32 * 1024]).await;
    for _ in 0..FETCHES / 2 {
        clients[0].receive().await.expect("a response");
    }
    assert_eq!(clients[0].stream.read(&mut [0]).await.expect("a close without a reset"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_streaming_reader_does_not_block_shutdown() {
    let disk = Disk::with_bytes(1_100_000);
    let service = Arc::new(Fetching { region: large_region(&disk), disk_errors: Mutex::default() });
    let server = start(service, NetworkSettings::default()).await;
    let mut clients = [Client::connect(&server).await, Client::connect(&server).await];
    let requests: Vec<u8> = (0..40).flat_map(|_| fetch_request()).collect();
    for client in &mut clients {
        client.send(&requests).await;
    }
    while uses_sendfile() && server.counters().threads_lent.get() == 0 {
        for client in &mut clients {
            client.receive().await.expect("a response");
        }
    }
    let counters = Arc::clone(server.counters());
    server.shutdown(Duration::from_millis(10)).await;
    let all_closed = async {
        while counters.connections_open.get() > 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, all_closed).await.expect("connections end soon after the server");
}
