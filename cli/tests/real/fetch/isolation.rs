//! What each isolation level sees of transactions (F03, X03), using a log written by Apache Kafka:
//! six transactions of five records at offsets 0 to 35, every second one aborted. The expected
//! values are Kafka 4.4.0's responses for the same files.

use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::FetchPartition;
use testkit::client::Client;
use testkit::model::Action;
use testkit::real::Cluster;

use super::{BY_ID, BY_NAME, Topic, batches_of, fetch, one_node, only, part, wait_until_led};
use crate::support::{permit, workspace_root};

const TOPIC: &str = "transfers";
/// The segment length at which the second transaction is open with three records. The log end
/// offset is then 9.
const WITHIN_SECOND_BYTES: u64 = 1254;

/// Starts a node that recovers these segments, optionally truncated, after a crash.
fn node_with(files: &[(&str, Option<u64>)]) -> (Cluster, Client, Topic) {
    let golden = workspace_root().join(format!("testdata/golden/logdir/{TOPIC}-0"));
    // The restart waits for the old session to expire.
    let settings = [("broker.session.timeout.ms", "3000"), ("broker.heartbeat.interval.ms", "300")];
    let (mut cluster, client, topic) = one_node(TOPIC, 1, &settings);
    drop(client);
    cluster.perform(&Action::kill(1)).expect("killed");
    let dir = cluster.data_dir(1).join(format!("{TOPIC}-0"));
    for file in std::fs::read_dir(&dir).expect("the log").map(|file| file.expect("listed")) {
        if file.file_name() != "partition.metadata" {
            std::fs::remove_file(file.path()).expect("removed");
        }
    }
    for (name, length) in files {
        let mut bytes = std::fs::read(golden.join(name)).expect("Kafka's file");
        bytes.truncate(length.map_or(usize::MAX, |length| length as usize));
        std::fs::write(dir.join(name), bytes).expect("written");
    }
    cluster.perform(&Action::start(1)).expect("started");
    cluster.wait_until_all_live().expect("ready");
    wait_until_led(&mut cluster, TOPIC, 1);
    let client = cluster.client(1).expect("a client");
    (cluster, client, topic)
}

/// The fields of a fetch response that depend on the isolation level.
#[derive(PartialEq, Eq, Debug)]
struct Fetched {
    high_watermark: i64,
    last_stable: i64,
    /// The first and last offset returned.
    offsets: Option<(i64, i64)>,
    /// The producer id and first offset of each aborted transaction; `None` for a null list.
    aborted: Option<Vec<(i64, i64)>>,
}

fn fetch_with_isolation(
    client: &mut Client,
    topic: &Topic,
    version: i16,
    isolation_level: i8,
    part: FetchPartition,
) -> Fetched {
    let request = FetchRequest { isolation_level, ..fetch(vec![topic.with(vec![part])]) };
    let data = only(client.call(version, request).expect("a response"));
    assert_eq!(data.error_code, 0);
    let batches = batches_of(&data);
    let aborted = data.aborted_transactions.map(|aborted| {
        aborted.iter().map(|aborted| (aborted.producer_id, aborted.first_offset)).collect()
    });
    Fetched {
        high_watermark: data.high_watermark,
        last_stable: data.last_stable_offset,
        offsets: batches.first().zip(batches.last()).map(|(first, last)| (first.0, last.1)),
        aborted,
    }
}

#[test]
fn f03_x03_only_read_committed_fetches_list_aborted_transactions() {
    let _permit = permit::shared();
    let files = ["00000000000000000000.log", "00000000000000000030.log"].map(|name| (name, None));
    let (_cluster, mut client, topic) = node_with(&files);
    for version in [4, BY_NAME, BY_ID] {
        let mut fetched =
            |isolation, part| fetch_with_isolation(&mut client, &topic, version, isolation, part);
        let all = |offsets: (i64, i64), aborted: Option<&[i64]>| Fetched {
            high_watermark: 36,
            last_stable: 36,
            offsets: Some(offsets),
            aborted: aborted.map(|firsts| firsts.iter().map(|first| (1, *first)).collect()),
        };
        // A fetch reads one segment. For read_uncommitted the list is null.
        assert_eq!(fetched(0, part(0, 0)), all((0, 29), None), "version {version}");
        assert_eq!(fetched(1, part(0, 0)), all((0, 29), Some(&[6, 18])));
        assert_eq!(fetched(1, part(0, 30)), all((30, 35), Some(&[30])));
        // Inside an aborted transaction, and after its marker.
        assert_eq!(fetched(1, part(0, 8)), all((8, 29), Some(&[6, 18])));
        assert_eq!(fetched(1, part(0, 12)), all((12, 29), Some(&[18])));
        // With a size limit the upper bound comes from the offset index, which here has no entry
        // before the end of the segment.
        let few = |at, bytes| FetchPartition { partition_max_bytes: bytes, ..part(0, at) };
        assert_eq!(fetched(1, few(0, 300)), all((0, 1), Some(&[6, 18])));
        assert_eq!(fetched(1, few(4, 400)), all((4, 6), Some(&[6, 18])));
    }
}

#[test]
fn f03_x03_read_committed_sees_nothing_of_an_open_transaction() {
    let _permit = permit::shared();
    let files = [("00000000000000000000.log", Some(WITHIN_SECOND_BYTES))];
    let (_cluster, mut client, topic) = node_with(&files);
    for version in [4, BY_NAME, BY_ID] {
        let mut fetched = |isolation, at| {
            fetch_with_isolation(&mut client, &topic, version, isolation, part(0, at))
        };
        let expected =
            |offsets, aborted| Fetched { high_watermark: 9, last_stable: 6, offsets, aborted };
        assert_eq!(fetched(0, 0), expected(Some((0, 8)), None), "version {version}");
        assert_eq!(fetched(1, 0), expected(Some((0, 5)), Some(Vec::new())));
        assert_eq!(fetched(1, 6), expected(None, Some(Vec::new())));
        assert_eq!(fetched(0, 6), expected(Some((6, 8)), None));
        // An offset between the last stable offset and the high watermark returns no records and no
        // error.
        assert_eq!(fetched(1, 8), expected(None, Some(Vec::new())));
    }
    let diverging = FetchPartition { last_fetched_epoch: 0, ..part(0, 20) };
    assert_eq!(fetch_with_isolation(&mut client, &topic, BY_ID, 1, diverging).aborted, None);
}
