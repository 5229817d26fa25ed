//! Round trips with third-party clients: they create topics, produce with acks=all and each
//! compression codec, and consume everything from assigned partitions.

use crate::support::clients::{kcat, run_client, script};
use crate::support::process::{Process, stdout_of};
use crate::support::{cluster, permit};

#[test]
#[ignore = "needs confluent-kafka and kafka-python"]
fn python_clients_round_trip_every_codec() {
    let _permit = permit::heavy();
    let cluster = cluster().start().expect("a cluster");
    for name in ["round_trip_confluent.py", "round_trip_kafka_python.py"] {
        run_client(script(name, &cluster.bootstrap(), &[]));
    }
}

#[test]
#[ignore = "needs kcat"]
fn kcat_round_trips_every_codec_through_auto_created_topics() {
    let _permit = permit::shared();
    let cluster = cluster().set("default.replication.factor", 3).start().expect("a cluster");
    let bootstrap = cluster.bootstrap();
    let lines: String = (0..1000).map(|i| format!("line {i}\n")).collect();
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let topic = format!("kcat-{codec}");
        let producer = ["-t", &topic, "-P", "-z", codec, "-X", "acks=all"];
        Process::spawn(kcat(&bootstrap, &[]).args(producer)).finish_with_input(&lines);
        let consumer = ["-t", &topic, "-C", "-o", "beginning", "-e", "-q"];
        assert_eq!(stdout_of(kcat(&bootstrap, &[]).args(consumer)), lines, "{codec}");
    }
}
