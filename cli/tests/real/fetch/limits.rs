//! Request, partition and broker size limits with the one-batch minimum (F01), whole batches from
//! any offset (F05), and the fields of an error response (F06).

use protocol::messages::fetch_request::FetchPartition;
use protocol::messages::{FetchRequest, ListOffsetsRequest};

use super::{BY_ID, batches_of, fetch, one_node, only, part, rows};
use crate::support::permit;
use crate::support::topics::produce;

/// More than three batches, less than four.
const BROKER_LIMIT: usize = 2000;
const VALUE: [u8; 450] = [7; 450];

/// The bytes that partitions 1 and 2 return under the given limits. Partition 0 is empty.
struct Case {
    max_bytes: i32,
    partition_max_bytes: i32,
    first: usize,
    second: usize,
}

fn cases(batch: usize) -> Vec<Case> {
    let size = batch as i32;
    let case = |max_bytes, partition_max_bytes, first, second| Case {
        max_bytes,
        partition_max_bytes,
        first,
        second,
    };
    vec![
        // The first non-empty partition, and only that one, returns a batch regardless of the
        // limits.
        case(1, 1, batch, 0),
        case(0, 0, batch, 0),
        case(i32::MAX, 0, batch, 0),
        case(0, i32::MAX, batch, 0),
        case(i32::MAX, size - 1, batch, 0),
        case(size, size, batch, 0),
        // The second partition gets exactly the remaining bytes, provided that a batch fits.
        case(2 * size - 1, size, batch, 0),
        case(2 * size, size, batch, batch),
        case(2 * size + 10, size + 20, batch + 20, 0),
        case(2 * size + 30, size + 20, batch + 20, batch + 10),
        case(2 * size, i32::MAX, 2 * batch, 0),
        // The broker's limit applies like the request's.
        case(i32::MAX, i32::MAX, BROKER_LIMIT, 0),
        case(i32::MAX, size, batch, batch),
        case(i32::MAX, BROKER_LIMIT as i32 - size, BROKER_LIMIT - batch, batch),
    ]
}

#[test]
fn f01_size_limits_hold_except_for_the_first_batch() {
    let _permit = permit::shared();
    let limit = BROKER_LIMIT.to_string();
    let (_cluster, mut client, topic) = one_node("limits", 3, &[("fetch.max.bytes", &limit)]);
    for partition in [1, 2] {
        for _ in 0..4 {
            produce(&mut client, "limits", partition, &[&VALUE]);
        }
    }
    let whole =
        fetch(vec![topic.with(vec![FetchPartition { partition_max_bytes: 1, ..part(1, 0) }])]);
    let batch = rows(&client.call(BY_ID, whole).expect("a response"))[0].2;
    assert!(3 * batch < BROKER_LIMIT && BROKER_LIMIT < 4 * batch, "batches of {batch} bytes");
    for version in [4, 7, 12, 13, BY_ID] {
        for case in cases(batch) {
            let limited = |partition, offset| FetchPartition {
                partition_max_bytes: case.partition_max_bytes,
                ..part(partition, offset)
            };
            let partitions = vec![limited(0, 0), limited(1, 0), limited(2, 0)];
            let request =
                FetchRequest { max_bytes: case.max_bytes, ..fetch(vec![topic.with(partitions)]) };
            let got = rows(&client.call(version, request).expect("a response"));
            let expected = [(0, 0, 0), (1, 0, case.first), (2, 0, case.second)];
            let limits = (case.max_bytes, case.partition_max_bytes);
            assert_eq!(got, expected, "version {version}, limits {limits:?} of batches of {batch}");
        }
    }
    // The one-batch minimum passes over a failed partition. Unknown partitions come last.
    let partitions = vec![part(9, 0), part(1, 99), part(2, 0)];
    let request = FetchRequest { max_bytes: 1, ..fetch(vec![topic.with(partitions)]) };
    let got = rows(&client.call(BY_ID, request).expect("a response"));
    assert_eq!(got, [(1, 1, 0), (2, 0, batch), (9, 3, 0)]);
}

#[test]
fn f05_a_fetch_inside_a_batch_returns_the_whole_batch() {
    let _permit = permit::shared();
    let (_cluster, mut client, topic) = one_node("batches", 1, &[]);
    for _ in 0..3 {
        produce(&mut client, "batches", 0, &[b"a", b"b", b"c"]);
    }
    let batches = [(0, 2), (3, 5), (6, 8)];
    for offset in 0..9 {
        let request = fetch(vec![topic.with(vec![part(0, offset)])]);
        let data = only(client.call(BY_ID, request).expect("a response"));
        assert_eq!(batches_of(&data), &batches[offset as usize / 3..], "at {offset}");
        assert_eq!((data.high_watermark, data.log_start_offset), (9, 0));
    }
    let data =
        only(client.call(BY_ID, fetch(vec![topic.with(vec![part(0, 9)])])).expect("a response"));
    assert_eq!((data.error_code, super::bytes_of(&data)), (0, 0));
}

/// As measured on Kafka 4.4.0, the aborted transaction list is empty for an unknown partition and
/// null for a known one.
#[test]
fn f06_a_partition_error_has_no_offsets_or_records_and_affects_no_other_partition() {
    let _permit = permit::shared();
    let (cluster, mut client, topic) = one_node("errors", 1, &[]);
    produce(&mut client, "errors", 0, &[b"here"]);
    let epoch = |current_leader_epoch| FetchPartition { current_leader_epoch, ..part(0, 0) };
    for version in 4..=BY_ID {
        let mut wrong =
            vec![(part(9, 0), 3, true), (part(0, 2), 1, false), (part(0, -1), 1, false)];
        if version >= 9 {
            wrong.push((epoch(77), 75, false));
        }
        for (wrong, error, is_unknown) in wrong {
            for isolation_level in [0, 1] {
                let request = FetchRequest {
                    isolation_level,
                    ..fetch(vec![topic.with(vec![wrong.clone()])])
                };
                let data = only(client.call(version, request).expect("a response"));
                let context = format!("version {version}, error {error}: {data:?}");
                assert_eq!(data.error_code, error, "{context}");
                let offsets = (data.high_watermark, data.last_stable_offset, data.log_start_offset);
                assert_eq!(offsets, (-1, -1, -1), "{context}");
                assert!(
                    data.records.as_ref().is_some_and(|records| records.is_empty()),
                    "{context}"
                );
                let aborted = data.aborted_transactions.as_ref().map(Vec::len);
                assert_eq!(aborted, is_unknown.then_some(0), "{context}");
                assert_eq!(data.preferred_read_replica, -1, "{context}");
                assert_eq!((data.diverging_epoch.epoch, data.diverging_epoch.end_offset), (-1, -1));
            }
        }
        let both = fetch(vec![topic.with(vec![part(9, 0), part(0, 0)])]);
        let got = rows(&client.call(version, both).expect("a response"));
        assert_eq!(got.len(), 2, "version {version}: {got:?}");
        assert!(got[0].0 == 0 && got[0].1 == 0 && got[0].2 > 0, "version {version}: {got:?}");
        assert_eq!(got[1], (9, 3, 0), "version {version}");
    }
    // A malformed request closes its own connection only.
    let mut second = cluster.client(1).expect("a client");
    second
        .send_raw(&[&12i32.to_be_bytes(), &[0, 1, 0, 12, 0, 0, 0, 1, 0, 1, b'x', 0]])
        .expect("sent");
    assert!(second.is_closed());
    let response = client.call(11, ListOffsetsRequest { replica_id: -1, ..Default::default() });
    assert!(response.expect("a response").topics.is_empty());
}
