//! Compares the shard's records with those that Kafka 4.4.0's share coordinator wrote for the same
//! requests, with a snapshot after every three updates.

use bytes::Bytes;

use super::*;

const SNAPSHOT_KEY: &str = "00000001670101010101010101010101010101010100000000";
const UPDATE_KEY: &str = "00010001670101010101010101010101010101010100000000";

const RECORDS: [(&str, &str); 8] = [
    (
        SNAPSHOT_KEY,
        "0000000000000000000700000000ffffffffffffffff0000018bcfe568000000018bcfe568000100",
    ),
    (UPDATE_KEY, "00000000000000000003ffffffffffffffff0100"),
    (
        UPDATE_KEY,
        "00000000000000000003000000000000000a03000000000000000a000000000000000e000001000000000000\
         00000f00000000000000130200010001000400000005",
    ),
    (
        UPDATE_KEY,
        "00000000000000000003000000000000000c03000000000000000c000000000000000d000002000000000000\
         00001e000000000000001e0400010001000400000006",
    ),
    (
        SNAPSHOT_KEY,
        "0000000000010000000700000003000000000000000c0000018bcfe568000000018bcfe56800050000000000\
         00000c000000000000000d00000200000000000000000e000000000000000e00000100000000000000000f00\
         0000000000001802000100000000000000001e000000000000001e0400010001000400000006",
    ),
    (
        UPDATE_KEY,
        "00000000000100000003000000000000000c02000000000000000e000000000000000e040002000100040000\
         000c",
    ),
    (
        SNAPSHOT_KEY,
        "0000000000020000000700000003000000000000000c0000018bcfe568000000018bcfe9fbe0050000000000\
         00000c000000000000000d00000200000000000000000e000000000000000e04000200000000000000000f00\
         0000000000001802000100000000000000001e000000000000001e040001000100040000000c",
    ),
    (SNAPSHOT_KEY, ""),
];

fn kafka_record(index: usize) -> (Bytes, Option<Bytes>) {
    let bytes = |text: &str| Bytes::from(hex::decode(text).unwrap());
    let (key, value) = RECORDS[index];
    (bytes(key), Some(bytes(value)).filter(|value| !value.is_empty()))
}

#[test]
fn writes_the_bytes_that_kafka_writes() {
    let mut fixture = Fixture::new(3);
    fixture.run(
        0,
        &[
            initialize(7, -1),
            read(3),
            write((7, 3), 10, 5, &[(10, 19, 0, 1), (15, 19, 2, 1)]),
            write((7, 3), 12, 6, &[(10, 13, 0, 2), (30, 30, 4, 1)]),
            write((7, 3), -1, 0, &[(20, 24, 2, 1)]),
            write((7, 3), 12, 12, &[(14, 14, 4, 2)]),
        ],
    );
    fixture.snapshot_cold();
    fixture.run(0, &[read(3), StateRequest::Delete { state_epoch: None }]);
    // The one difference: Kafka stores the leader epoch 0 for state that no leader has read.
    let Change::Snapshot(first) = &mut fixture.log[0].change else { panic!("not a snapshot") };
    assert_eq!(first.summary.leader_epoch, LeaderEpoch::NONE);
    first.summary.leader_epoch = LeaderEpoch(0);
    let written: Vec<_> = fixture.log.iter().map(|record| record.encode().unwrap()).collect();
    assert_eq!(written, (0..RECORDS.len()).map(kafka_record).collect::<Vec<_>>());
}

#[test]
fn loads_the_state_that_kafka_reports() {
    let load = |count: usize| {
        let mut fixture = Fixture::new(3);
        fixture.append((0..count).map(|index| {
            let (key, value) = kafka_record(index);
            StateRecord::decode(key, value).unwrap().unwrap()
        }));
        fixture.call(0, &read(3))
    };
    let reported = state(7, 12, &[(12, 13, 0, 2), (14, 14, 4, 2), (15, 24, 2, 1), (30, 30, 4, 1)]);
    assert_eq!(load(6), Ok(reported.clone()));
    assert_eq!(load(7), Ok(reported));
    assert_eq!(load(8), Err(ErrorCode::InvalidRequest));
}
