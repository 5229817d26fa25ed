//! A read error while records are being sent (F08) takes the log directory offline, like any other
//! failed read (C08). The client's connection closes; the frame is never padded with other bytes.
//!
//! The test simulates the error by truncating a segment externally, so that neither `sendfile` nor
//! a second read finds the data.

use std::fs::{self, OpenOptions};

use testkit::model::Action;

use super::slow_readers::{Outcome, SlowReader, fill};
use crate::support::{cluster, permit};

const TOPIC: &str = "damaged";
const STORAGE_ERROR: i16 = 56;

#[test]
fn f08_a_read_error_during_a_send_takes_only_its_log_directory_offline() {
    let _permit = permit::shared();
    let root = tempfile::tempdir().expect("a directory");
    let dirs = [root.path().join("one"), root.path().join("two")];
    let both = format!("{},{}", dirs[0].display(), dirs[1].display());
    // Otherwise a short file counts as damage to its log alone (D03).
    let builder = cluster().brokers(1).set("highwater.rules", "damage-not-repaired");
    let mut cluster = builder.set_on(1, "log.dirs", both).start().expect("a node");
    cluster.perform(&Action::create_topic(TOPIC, &[&[1], &[1]], &[])).expect("a topic");
    super::wait_until_led(&mut cluster, TOPIC, 2);
    let partition_dir = |partition: i32| {
        let candidates = dirs.iter().map(|dir| dir.join(format!("{TOPIC}-{partition}")));
        let found: Vec<_> = candidates.filter(|dir| dir.is_dir()).collect();
        assert_eq!(found.len(), 1, "partition {partition} is in {found:?}");
        found[0].clone()
    };
    assert_ne!(
        partition_dir(0).parent(),
        partition_dir(1).parent(),
        "a partition in each directory"
    );
    // Spare the metadata directory: losing it would stop the node.
    let failing = i32::from(partition_dir(1).starts_with(&dirs[1]));
    let working = 1 - failing;
    let mut client = cluster.client(1).expect("a client");
    fill(&mut client, TOPIC, failing, 0..24);
    let kept = fill(&mut client, TOPIC, working, 50..51);
    // A client disconnecting mid-response is not a disk failure.
    drop(SlowReader::begin(&cluster.bootstrap(), TOPIC, failing));
    let reader = SlowReader::begin(&cluster.bootstrap(), TOPIC, failing);
    assert_eq!(client.fetch(TOPIC, failing, 0).expect("a response").error_code, 0);
    let log = fs::read_dir(partition_dir(failing)).expect("a directory").filter_map(Result::ok);
    let log =
        log.map(|entry| entry.path()).find(|path| path.extension().is_some_and(|it| it == "log"));
    let file = OpenOptions::new().write(true).open(log.expect("a segment")).expect("writable");
    file.set_len(1_000_000).expect("truncated");
    assert!(matches!(reader.finish(), Outcome::Closed(_)), "the response cannot be complete");
    cluster
        .wait_for("the directory to be offline", |cluster| {
            let error = cluster.client(1)?.list_offset(TOPIC, failing, -1)?.0;
            Ok(if error == STORAGE_ERROR { Ok(()) } else { Err(format!("error {error}")) })
        })
        .expect("offline");
    for (version, error) in [(4, 6), (5, 6), (6, STORAGE_ERROR), (12, STORAGE_ERROR)] {
        let request = testkit::client::fetch_request(TOPIC, failing, 0);
        let result = client.fetch_with(version, request, TOPIC).expect("a response");
        assert_eq!((result.error_code, result.high_watermark), (error, -1), "version {version}");
    }
    assert!(client.read_all(TOPIC, working, 0).expect("the other") == kept);
    fill(&mut client, TOPIC, working, 51..53);
    assert!(cluster.output(1).contains("log directory failed"), "{}", cluster.output(1));
}
