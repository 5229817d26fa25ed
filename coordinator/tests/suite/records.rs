//! Round-trips `__consumer_offsets` records against golden bytes from Kafka, and checks unknown and
//! malformed records.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::{BufMut, Bytes, BytesMut};
use coordinator::{Record, RecordError};
use serde_json::Value;

/// One line of the golden file.
struct Golden {
    message: String,
    key: i16,
    version: i16,
    case: String,
    bytes: Bytes,
}

fn golden() -> Vec<Golden> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../testdata/golden/group-coordinator-records.jsonl");
    let text = std::fs::read_to_string(&path)
        .unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()));
    let lines = text.lines().map(|line| {
        let line: Value = serde_json::from_str(line).expect("a line of JSON");
        let bytes = hex::decode(line["hex"].as_str().expect("hex")).expect("valid hex");
        let number = |name: &str| i16::try_from(line[name].as_i64().expect(name)).expect(name);
        Golden {
            message: line["message"].as_str().expect("message").to_owned(),
            key: number("key"),
            version: number("version"),
            case: line["case"].as_str().expect("case").to_owned(),
            bytes: bytes.into(),
        }
    });
    lines.collect()
}

fn prefixed(prefix: i16, body: &[u8]) -> Bytes {
    let mut bytes = BytesMut::new();
    bytes.put_i16(prefix);
    bytes.put_slice(body);
    bytes.freeze()
}

const KNOWN: [i16; 10] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 16];

#[test]
fn every_known_record_is_read_and_written_byte_for_byte() {
    let lines = golden();
    let keys: BTreeMap<i16, Bytes> = lines
        .iter()
        .filter(|line| line.message.ends_with("Key") && line.case == "filled")
        .map(|line| (line.key, prefixed(line.key, &line.bytes)))
        .collect();
    let mut values = 0;
    for line in lines.iter().filter(|line| KNOWN.contains(&line.key)) {
        let what = format!("{} v{} {}", line.message, line.version, line.case);
        if line.message.ends_with("Key") {
            let key = prefixed(line.key, &line.bytes);
            let record = Record::decode(key.clone(), None).expect(&what).expect(&what);
            assert_eq!(record.encode().expect(&what), (key, None), "{what}");
            continue;
        }
        let value = prefixed(line.version, &line.bytes);
        let key = keys[&line.key].clone();
        let record = Record::decode(key.clone(), Some(value.clone())).expect(&what).expect(&what);
        assert_eq!(record.group(), "s1", "{what}");
        let (written_key, written) = record.encode().expect(&what);
        assert_eq!(written_key, key, "{what}");
        let written = written.expect("a value");
        let written_version = i16::from_be_bytes([written[0], written[1]]);
        if written_version == line.version {
            assert_eq!(written, value, "{what}");
            values += 1;
        } else {
            // Kafka 4.4 writes a different version, so check that the contents survive re-encoding.
            let again = Record::decode(written_key, Some(written)).expect(&what).expect(&what);
            assert_eq!(again.encode().expect(&what), record.encode().expect(&what), "{what}");
        }
    }
    // Expect a filled and an empty value per record type in its written version, which is 1 for an
    // OffsetCommit with an expiry time.
    assert!(values >= 18, "only {values} values were compared");
}

#[test]
fn every_share_group_record_is_read_and_written_byte_for_byte() {
    let lines = golden();
    let lines: Vec<&Golden> = lines.iter().filter(|line| (10..=15).contains(&line.key)).collect();
    let (keys, values): (Vec<&Golden>, Vec<_>) =
        lines.iter().partition(|line| line.message.ends_with("Key"));
    assert!(values.len() >= 12, "only {} values were compared", values.len());
    for line in values {
        let key = keys.iter().find(|key| key.key == line.key).expect("a key");
        let bytes = (prefixed(key.key, &key.bytes), Some(prefixed(line.version, &line.bytes)));
        let record = coordinator::ShareRecord::decode(bytes.0.clone(), bytes.1.clone());
        assert_eq!(record.unwrap().unwrap().encode(), Ok(bytes), "{}", line.message);
    }
}

#[test]
fn unknown_record_types_and_their_tombstones_are_skipped() {
    for number in [9, 10, 17, 25, 999, -1] {
        let key = prefixed(number, b"\0\x02s1");
        assert_eq!(Record::decode(key.clone(), None), Ok(None));
        assert_eq!(Record::decode(key, Some(Bytes::from_static(b"\0\0what ever"))), Ok(None));
    }
}

#[test]
fn malformed_records_fail_without_panicking() {
    assert_eq!(Record::decode(Bytes::new(), None), Err(RecordError::NoKey));
    let key = prefixed(2, b"\0\x01g");
    let unknown = Record::decode(key.clone(), Some(prefixed(9, b"")));
    assert!(matches!(unknown, Err(RecordError::UnknownVersion { version: 9, .. })), "{unknown:?}");
    assert!(matches!(
        Record::decode(key.clone(), Some(prefixed(3, b"\0"))),
        Err(RecordError::Decode(_))
    ));
    assert!(matches!(Record::decode(prefixed(2, b"\0\x05g"), None), Err(RecordError::Decode(_))));
    let lines = golden();
    for line in lines.iter().filter(|line| line.message.ends_with("Value")) {
        for length in 0..line.bytes.len() {
            let value = prefixed(line.version, &line.bytes[..length]);
            let _ = Record::decode(prefixed(line.key, b"\0\x01g"), Some(value));
        }
    }
}
