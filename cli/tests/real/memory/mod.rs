//! Memory limits, measured on a node that cannot allocate more than 512 MB.

mod every_api;

use std::time::Duration;

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::{DescribeConfigsRequest, DescribeGroupsRequest};
use testkit::client::{
    Client, CoordinatorType, batch_of, find_coordinator_request, produce_request,
};
use testkit::model::Action;
use testkit::real::{Cluster, ClusterBuilder};

use crate::support::{TIMEOUT, cluster, permit, retry, wait_for};

/// `ulimit -d` covers the heap, anonymous mappings and thread stacks. The worker count is fixed
/// because each has a stack.
const CAP: &str = "ulimit -d 500000; TOKIO_WORKER_THREADS=4 exec \"$0\" \"$@\"";

fn capped_node() -> ClusterBuilder {
    let builder = cluster().brokers(1).under(&["sh", "-c", CAP]);
    builder.set("offsets.topic.replication.factor", 1).set("offsets.topic.num.partitions", 4)
}

/// A size in the node's `/proc` status, in megabytes.
fn status_megabytes(cluster: &Cluster, field: &str) -> u64 {
    let path = format!("/proc/{}/status", cluster.pid(1).expect("a process"));
    let status = std::fs::read_to_string(path).expect("its status");
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let line = line.unwrap_or_else(|| panic!("the node died: {}", cluster.output(1)));
    line.trim_end_matches("kB").trim().parse::<u64>().expect("a number") * 1024 / 1_000_000
}

/// Runs `work` and returns by how many megabytes the node's resident memory grew at its peak.
fn peak_growth_megabytes(cluster: &Cluster, work: impl FnOnce()) -> u64 {
    let reset_peak = format!("/proc/{}/clear_refs", cluster.pid(1).expect("a process"));
    std::fs::write(reset_peak, "5").expect("the peak is reset");
    let before = status_megabytes(cluster, "VmRSS:");
    work();
    status_megabytes(cluster, "VmHWM:").saturating_sub(before)
}

#[track_caller]
fn assert_peak_below(cluster: &Cluster, limit_megabytes: u64, what: &str, work: impl FnOnce()) {
    let growth = peak_growth_megabytes(cluster, work);
    println!("{what}: {growth} MB");
    assert!(growth < limit_megabytes, "{what} took {growth} MB");
}

fn describe_groups(client: &mut Client, groups: Vec<String>) -> anyhow::Result<usize> {
    Ok(client.call(5, DescribeGroupsRequest { groups, ..Default::default() })?.groups.len())
}

/// A zstd batch with one keyed record, whose value is `blocks` times 128 KiB of zeros. Each block
/// takes four bytes.
fn zstd_bomb(blocks: usize, window_log: u8) -> Bytes {
    const BLOCK_BYTES: usize = 128 * 1024;
    let varint = |value: usize| {
        let (mut bytes, mut rest) = (Vec::new(), value << 1);
        while rest >= 0x80 {
            bytes.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        bytes.push(rest as u8);
        bytes
    };
    // Attributes, timestamp and offset deltas, and an empty key. The last zero is the header count.
    let zeros = blocks * BLOCK_BYTES;
    let fields = [vec![0; 4], varint(zeros - 1)].concat();
    let start = [varint(fields.len() + zeros), fields].concat();
    let block = |size: usize, flags: usize| (size << 3 | flags).to_le_bytes()[..3].to_vec();
    let mut frame = vec![0x28, 0xb5, 0x2f, 0xfd, 0, (window_log - 10) << 3];
    frame.extend([block(start.len(), 0), start].concat());
    for at in 1..=blocks {
        // A run-length block, and whether it is the last.
        frame.extend(block(BLOCK_BYTES, 2 | usize::from(at == blocks)));
        frame.push(0);
    }
    let mut batch = [&batch_of(&[b""]).expect("a batch")[..61], &frame].concat();
    let length = batch.len() as u32 - 12;
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[22] |= 4;
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch.into()
}

fn produce(client: &mut Client, topic: &str, batch: Bytes) -> ErrorCode {
    let response = client.produce(topic, 0, 1, batch, TIMEOUT).expect("a response");
    ErrorCode::from_code(response.error_code)
}

#[test]
fn describing_a_million_groups_does_not_exhaust_memory() {
    let _permit = permit::shared();
    let cluster = capped_node().start().expect("a node");
    let mut client = cluster.client(1).expect("a client");
    wait_for("a group coordinator", || {
        let found = client.call(4, find_coordinator_request(CoordinatorType::Group, "g"));
        found.expect("a response").coordinators[0].error_code == 0
    });
    assert_peak_below(&cluster, 16, "1.5 MB of empty group ids", || {
        assert!(describe_groups(&mut client, vec![String::new(); 1_500_000]).is_err());
    });
    wait_for("the reason", || cluster.output(1).contains("exceeds the decoding budget"));
    let mut client = cluster.client(1).expect("a client");
    assert_peak_below(&cluster, 220, "1.5 MB of distinct group ids", || {
        let groups = (0..190_000).map(|number| format!("{number:07}")).collect();
        assert_eq!(describe_groups(&mut client, groups).expect("a response"), 190_000);
    });
}

#[test]
fn the_memory_of_an_expensive_request_is_returned_to_the_os() {
    let _permit = permit::shared();
    let cluster = capped_node().start().expect("a node");
    let mut client = cluster.client(1).expect("a client");
    let group = |number: i32| DescribeConfigsResource {
        resource_type: 32,
        resource_name: number.to_string(),
        ..Default::default()
    };
    let resources = (0..20_000).map(group).collect();
    let request =
        DescribeConfigsRequest { resources, include_synonyms: true, ..Default::default() };
    let before = status_megabytes(&cluster, "VmRSS:");
    let peak = peak_growth_megabytes(&cluster, || {
        client.send(4, request.into()).and_then(|_| client.read_frame()).expect("a response");
        client.metadata().expect("the previous response has been dropped");
    });
    let held = status_megabytes(&cluster, "VmRSS:").saturating_sub(before);
    assert!(held < peak / 2, "{held} of {peak} MB are still held");
}

/// Twenty clients each send one request of this size at the same time, and stay connected.
fn send_concurrently(cluster: &Cluster, size_bytes: usize) -> Vec<Client> {
    let request = produce_request("none", 0, 1, vec![0; size_bytes].into(), Duration::ZERO);
    let clients: Vec<Client> = (0..20).map(|_| cluster.client(1).expect("a client")).collect();
    std::thread::scope(|scope| {
        let send = |mut client: Client| {
            let request = request.clone();
            scope.spawn(move || client.call(9, request).map(|_| client).expect("a response"))
        };
        let senders: Vec<_> = clients.into_iter().map(send).collect();
        senders.into_iter().map(|sender| sender.join().expect("a client")).collect()
    })
}

#[test]
fn idle_clients_hold_no_request_buffers() {
    let _permit = permit::shared();
    let cluster = capped_node().start().expect("a node");
    let before = status_megabytes(&cluster, "VmRSS:");
    let _idle = send_concurrently(&cluster, 16_000_000);
    let held = status_megabytes(&cluster, "VmRSS:").saturating_sub(before);
    println!("twenty idle clients: {held} MB");
    assert!(held < 48, "twenty idle clients hold {held} MB");
}

#[test]
fn queued_max_request_bytes_bounds_concurrent_requests() {
    let _permit = permit::shared();
    let builder = capped_node().set("socket.request.max.bytes", 20_000_000);
    let cluster = builder.set("queued.max.request.bytes", 20_000_000).start().expect("a node");
    assert_peak_below(&cluster, 48, "twenty queued requests", || {
        send_concurrently(&cluster, 16_000_000);
    });
}

#[test]
fn a_small_batch_that_decompresses_to_half_a_gigabyte_is_never_held_whole() {
    let _permit = permit::shared();
    let mut cluster = capped_node().start().expect("a node");
    let mut client = cluster.client(1).expect("a client");
    let bomb = zstd_bomb(4000, 21);
    assert!(bomb.len() < 16 * 1024);
    for (topic, config, expected) in [
        ("lz4", ("compression.type", "lz4"), ErrorCode::MessageTooLarge),
        ("plain", ("compression.type", "uncompressed"), ErrorCode::MessageTooLarge),
        ("compacted", ("cleanup.policy", "compact"), ErrorCode::InvalidRecord),
        ("stored", ("compression.type", "producer"), ErrorCode::None),
    ] {
        cluster.perform(&Action::create_topic(topic, &[&[1]], &[config])).expect("a topic");
        wait_for("a leader", || produce(&mut client, topic, zstd_bomb(1, 21)) == ErrorCode::None);
        assert_peak_below(&cluster, 16, topic, || {
            assert_eq!(produce(&mut client, topic, bomb.clone()), expected, "{topic}");
        });
    }
    assert_peak_below(&cluster, 16, "a timestamp lookup", || {
        client.call(2, testkit::client::delete_records_request("stored", 0, 1)).expect("deleted");
        assert_eq!(client.list_offset("stored", 0, 0).expect("a response"), (0, 1));
    });
    assert_peak_below(&cluster, 150, "the largest zstd window", || {
        assert_eq!(produce(&mut client, "plain", zstd_bomb(4000, 27)), ErrorCode::MessageTooLarge);
    });
}

#[test]
fn record_errors_are_limited_per_produce_response() {
    let _permit = permit::shared();
    let mut cluster = capped_node().start().expect("a node");
    cluster
        .perform(&Action::create_topic("t", &[&[1][..]; 12], &[("cleanup.policy", "compact")]))
        .expect("a topic");
    let keyless = batch_of(&[&b"v"[..]; 1000]).expect("a batch");
    let mut request = produce_request("t", 0, 1, keyless, TIMEOUT);
    let partitions = &mut request.topic_data[0].partition_data;
    partitions.resize(12, partitions[0].clone());
    (0..).zip(partitions).for_each(|(index, partition)| partition.index = index);
    let mut client = cluster.client(1).expect("a client");
    let listed = retry("all leaders", || {
        let results = client.call(9, request.clone())?.responses.remove(0).partition_responses;
        let listed: Vec<usize> = results.iter().map(|result| result.record_errors.len()).collect();
        anyhow::ensure!(!listed.contains(&0), "{listed:?}");
        Ok(listed)
    });
    assert_eq!(listed[9..], [1000, 1, 1]);
}
