//! Bytes written by Apache Kafka 4.4.0 against our messages, in both directions: every message, every version.

use std::collections::BTreeSet;

use crate::common::{all_messages, golden_lines};

#[test]
fn golden_messages_decode_and_encode() {
    let messages = all_messages();
    let lines = golden_lines();
    let mut failures = Vec::new();
    for line in &lines {
        let Some(message) = messages.get(line.message.as_str()) else {
            failures.push(format!("{}: there is no such message", line.location));
            continue;
        };
        let location = format!("{} version {}", line.location, line.version);
        match (message.round_trip)(line.bytes.clone(), line.version) {
            Err(error) => failures.push(format!("{location}: {error}")),
            Ok(round_trip) => {
                let fields = round_trip.fields;
                if fields != line.fields {
                    failures.push(format!("{location}:\n read {fields}\n want {}", line.fields));
                }
                let encoded = round_trip.encoded.map(|bytes| hex::encode(&bytes));
                if encoded.as_ref() != Ok(&hex::encode(&line.bytes)) {
                    let want = hex::encode(&line.bytes);
                    failures.push(format!("{location}:\n wrote {encoded:?}\n want {want}"));
                }
                assert_eq!(round_trip.encoded_size, Ok(line.bytes.len()), "{location}");
                let from_fields = round_trip.from_fields.map(|bytes| hex::encode(&bytes));
                if from_fields.as_ref() != Ok(&hex::encode(&line.bytes)) {
                    failures.push(format!("{location}:\n the fields made {from_fields:?}"));
                }
            }
        }
    }
    println!("{} golden lines", lines.len());
    assert!(
        failures.is_empty(),
        "{} of {} lines:\n{}",
        failures.len(),
        lines.len(),
        failures.iter().take(20).cloned().collect::<Vec<_>>().join("\n")
    );
}

#[test]
fn every_version_of_every_message_has_golden_lines() {
    let covered: BTreeSet<(String, i16)> =
        golden_lines().into_iter().map(|line| (line.message, line.version)).collect();
    for (name, message) in all_messages() {
        for version in message.first_version..=message.last_version {
            assert!(covered.contains(&(name.to_owned(), version)), "{name} version {version}");
        }
    }
}
