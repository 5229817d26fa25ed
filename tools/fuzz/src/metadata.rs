//! Metadata records and snapshots, which are also applied to an image, and the records of the
//! coordinators' topics.

use bytes::Bytes;
use controller::records::{MetadataSnapshot, decode_batch, encode_batch};
use controller::{ClusterImage, ImageDelta};
use coordinator::share_state::{ShareStateShard, StateRecord};
use protocol::Offset;

/// More than the number of kinds of metadata record.
const RECORD_KINDS: u8 = 31;

pub(crate) fn run(input: &[u8]) {
    if let Ok(records) = decode_batch(input) {
        let bytes = encode_batch(&records);
        assert_eq!(encode_batch(&decode_batch(&bytes).expect("an encoded batch decodes")), bytes);
        let (mut image, mut delta) = (ClusterImage::default(), ImageDelta::default());
        if records.iter().all(|record| image.apply(record, &mut delta).is_ok()) {
            let _ = ClusterImage::from_snapshot(&image.to_snapshot());
        }
    }
    if let Ok(snapshot) = MetadataSnapshot::from_bytes(input) {
        let _ = ClusterImage::from_snapshot(&snapshot);
    }
    // The first byte is the length of a coordinator record's key.
    if let [length, rest @ ..] = input
        && let Some((key, value)) = rest.split_at_checked(usize::from(*length))
    {
        let (key, value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        let _ = coordinator::Record::decode(key.clone(), Some(value.clone()));
        if let Ok(Some(record)) = StateRecord::decode(key, Some(value)) {
            ShareStateShard::new(1).replay(Offset::ZERO, record);
        }
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    // One batch per kind, holding an empty record of that kind. Its field tag takes two bytes.
    let batch = |kind: u8| vec![0x0a, 3, kind << 3 | 0x82, kind >> 4, 0];
    let mut seeds: Vec<Vec<u8>> = (1..=RECORD_KINDS).map(batch).collect();
    let mut key = Vec::new();
    let files = ["group-coordinator-records.jsonl", "share-coordinator-records.jsonl"];
    for (line, bytes) in files.into_iter().flat_map(crate::golden) {
        let prefixed = |field: &str| {
            let prefix = line[field].as_i64().unwrap_or(0) as i16;
            [prefix.to_be_bytes().to_vec(), bytes.clone()].concat()
        };
        if line["type"] == "coordinator-key" {
            key = prefixed("key");
        } else {
            seeds.push([vec![key.len() as u8], key.clone(), prefixed("version")].concat());
        }
    }
    seeds
}
