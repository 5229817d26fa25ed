//! Opens the data of a ZooKeeper stand-in and its broker. `tools/released-data/stand_in.py` wrote it.

use std::fs;

use anyhow::{Result, ensure};
use protocol::ErrorCode;
use protocol::messages::DescribeUserScramCredentialsRequest;
use testkit::client::{Client, metadata_request, new_topic_request};
use testkit::real::free_port_range;

use crate::{RELEASES_WITH_EXPLORE, Served, TIMEOUT, retry, unpack};

#[test]
fn stand_in_keeps_its_cluster_ids_settings_and_users() -> Result<()> {
    RELEASES_WITH_EXPLORE.into_iter().try_for_each(assert_opens_whole)
}

fn assert_opens_whole(release: &str) -> Result<()> {
    let data = unpack(release, "stand-in.tar.gz");
    let (data, port) = (data.path(), free_port_range(3)?);
    let meta = fs::read_to_string(data.join("broker/meta.properties"))?;
    let config = fs::read_to_string(data.join("zoo.cfg"))?;
    fs::write(data.join("zoo.cfg"), config.replace("=17094", &format!("={port}")))?;
    let _stand_in = Served::spawn(data, &["zookeeper-server-start", "zoo.cfg"], &[]);
    let broker = |number: u16, directory: &str, chroot: &str| {
        let settings = [
            format!("zookeeper.connect=127.0.0.1:{port}{chroot}"),
            format!("listeners=PLAINTEXT://127.0.0.1:{}", port + number),
            format!("log.dirs={directory}"),
        ];
        Served::spawn(data, &["serve", "server.properties"], &settings)
    };

    // This is the first broker since the upgrade, so only the stored chroot can refuse it.
    let mut refused = broker(2, "refused", "/other");
    assert!(!refused.wait().success());
    assert!(refused.log().contains("cannot hold another at /other"), "{}", refused.log());

    let first = broker(1, "broker", "/kafka");
    let (mut client, records) = retry(|| {
        let connected = Client::connect(&format!("127.0.0.1:{}", port + 1), TIMEOUT);
        let mut client = connected.map_err(|error| error.context(first.log()))?;
        let records = client.read_all("orders", 0, 0)?;
        ensure!(records.len() == 10, "{records:?}");
        Ok((client, records))
    });
    for (number, record) in records.into_iter().enumerate() {
        assert_eq!(record.value, Some(format!("order-{number}").into_bytes()));
    }
    assert!(meta.contains(&format!("cluster.id={}\n", client.metadata()?.cluster_id.unwrap())));
    let private = client.call(12, metadata_request(Some(&["private"])))?;
    assert_eq!(private.topics[0].error_code, ErrorCode::TopicAuthorizationFailed.code());
    // `removed` is still among the broker's initial users, which are created only once.
    let request = DescribeUserScramCredentialsRequest { users: None, ..Default::default() };
    let users: Vec<_> = client.call(0, request)?.results.into_iter().map(|it| it.user).collect();
    assert_eq!(users, ["alice"]);

    // Broker 1002, which stays down, has set the number of partitions.
    let created = client.call(5, new_topic_request("new", -1, 1))?.topics.remove(0);
    assert_eq!((created.error_code, created.num_partitions), (0, 3));
    let _third = broker(2, "third", "/kafka");
    retry(|| {
        let mut ids: Vec<_> = client.metadata()?.brokers.iter().map(|it| it.node_id).collect();
        ids.sort_unstable();
        ensure!(ids == [1001, 1003], "{ids:?}");
        Ok(())
    });
    Ok(())
}
