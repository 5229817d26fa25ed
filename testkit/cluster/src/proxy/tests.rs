//! Tests of the proxy between plain sockets.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use protocol::frame::{encode_request, request_header};
use protocol::messages::FetchRequest;
use protocol::{ApiKey, RequestBody};

use super::*;

const FETCH: MessageType = MessageType::Request(ApiKey::Fetch);
const DATA_FROM_2: LinkFilter = LinkFilter { from: Some(2), to: Some(1), plane: Some(Plane::Data) };
/// Limit for expected events. Absence of data is checked only for `SILENCE`.
const TIMEOUT: Duration = Duration::from_secs(20);
const SILENCE: Duration = Duration::from_millis(60);

fn fetch(correlation_id: i32) -> Vec<u8> {
    let header = request_header(ApiKey::Fetch, 17, correlation_id, Some("broker-2-fetcher-0"));
    let body = RequestBody::Fetch(FetchRequest::default());
    protocol::join_parts(encode_request(header, &body).expect("encoded")).expect("bytes").to_vec()
}

fn response(correlation_id: i32) -> Vec<u8> {
    [&8i32.to_be_bytes()[..], &correlation_id.to_be_bytes(), b"body"].concat()
}

/// A fake broker 1 behind the proxy.
struct Fixture {
    proxy: Proxy,
    broker: TcpListener,
    proxy_address: SocketAddr,
}

impl Fixture {
    fn new() -> Fixture {
        let broker = TcpListener::bind(("127.0.0.1", 0)).expect("a port");
        let proxy = Proxy::start().expect("a proxy");
        let address = broker.local_addr().expect("an address").to_string();
        let proxy_address = proxy.to_broker(1, &address, None).expect("a proxy listener");
        Fixture { proxy, broker, proxy_address }
    }

    fn follower(&self) -> TcpStream {
        let stream = TcpStream::connect(self.proxy_address).expect("connect to the proxy");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a socket");
        stream
    }

    /// Accepts the proxy's connection on the broker's side.
    fn accepted(&self) -> TcpStream {
        let (stream, _) = self.broker.accept().expect("a connection");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a socket");
        stream
    }

    fn faults(&self) -> &Faults {
        self.proxy.faults()
    }

    fn until(&self, reached: impl Fn(&Faults) -> bool) {
        let deadline = std::time::Instant::now() + TIMEOUT;
        while !reached(self.faults()) {
            assert!(std::time::Instant::now() < deadline, "{:?}", self.faults().active());
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

fn expect(stream: &mut TcpStream, bytes: &[u8]) {
    let mut read = vec![0; bytes.len()];
    stream.read_exact(&mut read).expect("bytes");
    assert_eq!(read, bytes);
}

fn is_silent(stream: &mut TcpStream) -> bool {
    stream.set_read_timeout(Some(SILENCE)).expect("a socket");
    let read = stream.read(&mut [0]);
    stream.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    matches!(read, Err(error) if error.kind() == io::ErrorKind::WouldBlock)
}

fn has_ended(stream: &mut TcpStream) -> bool {
    matches!(stream.read(&mut [0]), Ok(0) | Err(_))
}

#[test]
fn frames_and_eof_are_forwarded_unchanged() {
    let fixture = Fixture::new();
    let mut follower = fixture.follower();
    follower.write_all(&fetch(1)).expect("sent");
    let mut broker = fixture.accepted();
    expect(&mut broker, &fetch(1));
    broker.write_all(&response(1)).expect("sent");
    expect(&mut follower, &response(1));
    assert_eq!(fixture.faults().connections(), BTreeMap::from([((Some(2), 1, Plane::Data), 1)]));
    drop(follower);
    assert!(has_ended(&mut broker));
    drop(broker);
    fixture.until(|faults| faults.connections().is_empty());
}

#[test]
fn held_requests_are_delivered_in_order() {
    let fixture = Fixture::new();
    let hold = fixture.faults().inject(DATA_FROM_2, LinkEffect::Hold(FETCH)).expect("a fault");
    let mut follower = fixture.follower();
    follower.write_all(&[fetch(1), fetch(2)].concat()).expect("sent");
    let mut broker = fixture.accepted();
    fixture.until(|faults| faults.find(hold).is_some_and(|fault| fault.held == 2));
    assert!(is_silent(&mut broker));
    let ended = fixture.faults().remove(hold, false).expect("an active fault");
    assert_eq!((ended.held, ended.hits), (2, 2));
    expect(&mut broker, &[fetch(1), fetch(2)].concat());
}

#[test]
fn a_held_request_is_delivered_after_its_sender_disconnects() {
    let fixture = Fixture::new();
    let hold = fixture.faults().inject(DATA_FROM_2, LinkEffect::Hold(FETCH)).expect("a fault");
    let mut follower = fixture.follower();
    follower.write_all(&fetch(1)).expect("sent");
    let mut broker = fixture.accepted();
    fixture.until(|faults| faults.find(hold).is_some_and(|fault| fault.held == 1));
    drop(follower);
    assert!(is_silent(&mut broker));
    fixture.faults().remove(hold, false);
    expect(&mut broker, &fetch(1));
    assert!(has_ended(&mut broker));
}

#[test]
fn a_dropped_frame_closes_both_ends() {
    let fixture = Fixture::new();
    let hold = fixture.faults().inject(DATA_FROM_2, LinkEffect::Hold(FETCH)).expect("a fault");
    let mut follower = fixture.follower();
    follower.write_all(&fetch(1)).expect("sent");
    let mut broker = fixture.accepted();
    fixture.until(|faults| faults.find(hold).is_some_and(|fault| fault.held == 1));
    fixture.faults().remove(hold, true);
    assert!(has_ended(&mut follower) && has_ended(&mut broker));
    let drop = fixture.faults().inject(DATA_FROM_2, LinkEffect::Drop(FETCH)).expect("a fault");
    let mut follower = fixture.follower();
    follower.write_all(&fetch(2)).expect("sent");
    assert!(has_ended(&mut follower));
    assert_eq!(fixture.faults().find(drop).map(|fault| fault.hits), Some(1));
}

#[test]
fn a_response_is_matched_by_the_api_of_its_request() {
    let fixture = Fixture::new();
    let filter = LinkFilter { from: Some(1), to: Some(2), plane: None };
    let message = MessageType::Response(ApiKey::Fetch);
    let hold = fixture.faults().inject(filter, LinkEffect::Hold(message)).expect("a fault");
    let mut follower = fixture.follower();
    follower.write_all(&fetch(1)).expect("sent");
    let mut broker = fixture.accepted();
    expect(&mut broker, &fetch(1));
    broker.write_all(&response(1)).expect("sent");
    fixture.until(|faults| faults.find(hold).is_some_and(|fault| fault.held == 1));
    assert!(is_silent(&mut follower));
    fixture.faults().remove(hold, false);
    expect(&mut follower, &response(1));
}

#[test]
fn a_one_way_partition_delays_data_and_new_connections_until_healed() {
    let fixture = Fixture::new();
    let mut follower = fixture.follower();
    follower.write_all(&fetch(1)).expect("sent");
    let mut broker = fixture.accepted();
    expect(&mut broker, &fetch(1));
    let cut = fixture.faults().inject(LinkFilter::between(1, 2), LinkEffect::Cut).expect("a fault");
    broker.write_all(&response(1)).expect("sent");
    assert!(is_silent(&mut follower));
    follower.write_all(&fetch(2)).expect("sent");
    expect(&mut broker, &fetch(2));
    let mut second = fixture.follower();
    second.write_all(&fetch(3)).expect("sent");
    fixture.broker.set_nonblocking(true).expect("a socket");
    std::thread::sleep(SILENCE);
    assert!(fixture.broker.accept().is_err(), "no connection reaches the broker");
    fixture.broker.set_nonblocking(false).expect("a socket");
    fixture.faults().remove(cut, false);
    expect(&mut follower, &response(1));
    expect(&mut fixture.accepted(), &fetch(3));
}

#[test]
fn a_connection_abandoned_during_a_partition_never_reaches_the_target() {
    let fixture = Fixture::new();
    fixture.faults().cut_both_ways(1, 2, None).expect("faults");
    let mut follower = fixture.follower();
    follower.write_all(&fetch(1)).expect("sent");
    fixture.until(|faults| faults.connections().len() == 1);
    drop(follower);
    fixture.until(|faults| faults.connections().is_empty());
    assert_eq!(fixture.faults().remove_if(|fault| fault.effect == LinkEffect::Cut), 2);
    let mut follower = fixture.follower();
    follower.write_all(&fetch(2)).expect("sent");
    expect(&mut fixture.accepted(), &fetch(2));
}

#[test]
fn a_slow_link_enforces_latency_and_bandwidth() {
    let fixture = Fixture::new();
    let latency = Duration::from_millis(80);
    let effect = LinkEffect::Slow { latency, bytes_per_second: Some(fetch(1).len() as u64 * 10) };
    fixture.faults().inject(DATA_FROM_2, effect).expect("a fault");
    let mut follower = fixture.follower();
    let begun = std::time::Instant::now();
    follower.write_all(&[fetch(1), fetch(2)].concat()).expect("sent");
    expect(&mut fixture.accepted(), &[fetch(1), fetch(2)].concat());
    let took = begun.elapsed();
    assert!(took >= latency + Duration::from_millis(90), "only {took:?}");
}

#[test]
fn invalid_frames_and_unreachable_targets_close_the_connection() {
    let fixture = Fixture::new();
    for bytes in [&b"\x16\x03\x01\x02\x00\x01"[..], &[0xff; 8], b"GET / HTTP/1.1\r\n"] {
        let mut client = fixture.follower();
        client.write_all(bytes).expect("sent");
        assert!(has_ended(&mut client));
    }
    let (proxy_address, proxy) = (fixture.proxy_address, fixture.proxy);
    drop(fixture.broker);
    let mut follower = TcpStream::connect(proxy_address).expect("connect to the proxy");
    follower.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    follower.write_all(&fetch(1)).expect("sent");
    assert!(has_ended(&mut follower));
    let mut follower = TcpStream::connect(proxy_address).expect("connect to the proxy");
    follower.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    drop(proxy);
    assert!(has_ended(&mut follower), "dropping the proxy closes its connections");
}

#[test]
fn unsupported_faults_are_rejected_with_a_reason() {
    let proxy = Proxy::start().expect("a proxy");
    let refused = |filter: LinkFilter, effect| {
        proxy.faults().inject(filter, effect).expect_err("an unsupported fault").to_string()
    };
    assert!(refused(LinkFilter::default(), LinkEffect::Drop(MessageType::Raft)).contains("raft"));
    let effect = LinkEffect::Slow { latency: Duration::from_secs(61), bytes_per_second: None };
    assert!(refused(LinkFilter::default(), effect).contains("60s"));
    assert!(refused(LinkFilter::between(1, 1), LinkEffect::Cut).contains("two different nodes"));
    let effect = LinkEffect::Hold(MessageType::Request(ApiKey::AlterPartition));
    assert!(refused(LinkFilter::default().on(Plane::Data), effect).contains("control plane only"));
    let effect = LinkEffect::Drop(MessageType::Request(ApiKey::Produce));
    assert!(refused(LinkFilter::default(), effect).contains("clients bypass the proxy"));
    assert!(proxy.faults().active().is_empty());
}
