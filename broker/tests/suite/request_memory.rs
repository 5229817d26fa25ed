//! `queued.max.request.bytes` and the decoding budget.

use std::sync::Arc;
use std::time::Duration;

use broker::network::{BoundListeners, NetworkServer, NetworkSettings, Reply, RequestContext};
use protocol::ApiKey;
use protocol::messages::{DescribeGroupsResponse, RequestBody};
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;

use crate::support::{
    Client, Service, TIMEOUT, echo, echoing, framed, heartbeat, loopback, raw_request, start,
};

const POOL_BYTES: usize = 300_000;

/// A heartbeat padded to two thirds of the pool.
fn large(number: i32) -> Vec<u8> {
    let mut content = heartbeat(number)[4..].to_vec();
    content.resize(POOL_BYTES * 2 / 3, 0);
    framed(&content)
}

async fn listeners_with_pool() -> BoundListeners {
    let settings = NetworkSettings { max_request_bytes: POOL_BYTES, ..Default::default() };
    let mut bound = BoundListeners::bind(&[loopback("PLAINTEXT")], settings).await.expect("bound");
    bound.limit_queued_bytes(Some(POOL_BYTES));
    bound
}

/// Connects and sends all but the last byte of a large request, which the server reads.
async fn stalled_sender(server: &NetworkServer) -> Client {
    let mut client = Client::connect(server).await;
    let (request, before) = (large(1), server.counters().bytes_received.get());
    client.send(&request[..request.len() - 1]).await;
    while server.counters().bytes_received.get() < before + request.len() as u64 - 1 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    client
}

#[tokio::test]
async fn a_full_pool_delays_large_requests_until_a_sender_finishes_or_disconnects() {
    for disconnects in [false, true] {
        let server = listeners_with_pool().await.serve(echoing());
        let mut first = stalled_sender(&server).await;
        let mut second = Client::connect(&server).await;
        let mut second = tokio::spawn(async move {
            second.send(&large(2)).await;
            second.receive_id().await
        });
        assert!(tokio::time::timeout(Duration::from_millis(200), &mut second).await.is_err());
        let mut small = Client::connect(&server).await;
        small.send(&heartbeat(3)).await;
        assert_eq!(small.receive_id().await, 3, "small requests do not wait");
        if disconnects {
            first.stream.shutdown().await.expect("closed");
        } else {
            first.send(&[0]).await;
            assert_eq!(first.receive_id().await, 1);
        }
        assert_eq!(second.await.expect("a response"), 2);
    }
}

#[tokio::test]
async fn a_delayed_request_holds_no_share_of_the_pool() {
    let (parked, mut parked_requests) = mpsc::unbounded_channel();
    let service = Service(move |_: RequestContext, body: RequestBody, reply: Reply| {
        parked.send((echo(&body), reply)).expect("the receiver is alive");
    });
    let server = listeners_with_pool().await.serve(Arc::new(service));
    let mut in_flight = Vec::new();
    for number in 0..3 {
        let mut client = Client::connect(&server).await;
        client.send(&large(number)).await;
        let request = tokio::time::timeout(TIMEOUT, parked_requests.recv()).await;
        in_flight.push((client, request.expect("the request is read")));
    }
}

/// A DescribeGroups v0 request for this many empty group ids.
fn describe_groups(count: i32) -> Vec<u8> {
    let body = [&count.to_be_bytes()[..], &vec![0; 2 * count as usize]].concat();
    raw_request(ApiKey::DescribeGroups.to_i16(), 0, count, &body)
}

#[tokio::test]
async fn the_decoding_budget_grows_with_the_frame_limit() {
    let default_bytes = NetworkSettings::default().max_request_bytes;
    for (max_request_bytes, limit) in [(default_bytes, 204_800), (2 * default_bytes, 409_600)] {
        let service = Service(|_: RequestContext, _: RequestBody, reply: Reply| {
            reply.send(DescribeGroupsResponse::default().into());
        });
        let settings = NetworkSettings { max_request_bytes, ..Default::default() };
        let server = start(Arc::new(service), settings).await;
        let mut client = Client::connect(&server).await;
        for count in [limit, 1, 20_000] {
            client.send(&describe_groups(count)).await;
            assert_eq!(client.receive_id().await, count);
        }
        client.send(&describe_groups(limit + 1)).await;
        assert!(client.is_closed().await);
        let counters = server.counters();
        assert_eq!((counters.requests.get(), counters.requests_refused.get()), (4, 1));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expensive_requests_are_handled_one_at_a_time() {
    let running = parking_lot::Mutex::new(());
    let service = Service(move |_: RequestContext, _: RequestBody, reply: Reply| {
        // Dropping the reply closes the connection, which fails the test.
        if let Some(_alone) = running.try_lock() {
            std::thread::sleep(Duration::from_millis(50));
            reply.send(DescribeGroupsResponse::default().into());
        }
    });
    let server = start(Arc::new(service), NetworkSettings::default()).await;
    let mut clients = Vec::new();
    for _ in 0..4 {
        let mut client = Client::connect(&server).await;
        client.send(&describe_groups(20_000)).await;
        clients.push(client);
    }
    for client in &mut clients {
        assert_eq!(client.receive_id().await, 20_000);
    }
}
