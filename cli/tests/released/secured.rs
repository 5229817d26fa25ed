//! Opens ACLs, SCRAM credentials and user quotas. `tools/released-data/secured.py` wrote them.

use std::path::Path;

use anyhow::Result;
use protocol::ErrorCode;
use protocol::messages::{
    DescribeAclsRequest, DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest,
};
use testkit::client::{Client, Login, Mechanism, metadata_request};
use testkit::real::free_port_range;

use crate::{RELEASES_WITH_LAB, Served, TIMEOUT, retry, unpack};

/// The code of `ANY` in each field of an ACL filter.
const ANY: i8 = 1;
const USERS: [&str; 2] = ["in-log", "in-snapshot"];

/// Starts the node, and returns it with its port and a connection of the super user.
fn start(data: &Path) -> (Served, u16, Client) {
    let port = free_port_range(2).unwrap();
    let listeners =
        format!("listeners=CLIENT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{}", port + 1);
    let node = Served::start(data, "node.properties", port + 1, &[listeners]);
    let admin = retry(|| {
        log_in(port, Mechanism::ScramSha512, "admin").map_err(|error| error.context(node.log()))
    });
    (node, port, admin)
}

fn log_in(port: u16, mechanism: Mechanism, user: &str) -> Result<Client> {
    let mut client = Client::connect(&format!("127.0.0.1:{port}"), TIMEOUT)?;
    client.authenticate(&Login::new(mechanism, user, &format!("{user}-secret")))?;
    Ok(client)
}

/// Whether the node's newest metadata snapshot mentions `user`.
fn is_in_snapshot(data: &Path, user: &str) -> bool {
    let files = std::fs::read_dir(data.join("data/__cluster_metadata-0")).unwrap();
    let paths = files.map(|entry| entry.unwrap().path());
    let newest = paths.filter(|path| path.extension().is_some_and(|it| it == "checkpoint")).max();
    String::from_utf8_lossy(&std::fs::read(newest.unwrap()).unwrap()).contains(user)
}

fn assert_listed(admin: &mut Client) -> Result<()> {
    let everything = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
        ..Default::default()
    };
    let mut acls = Vec::new();
    for resource in admin.call(3, everything)?.resources {
        let name = &resource.resource_name;
        acls.extend(resource.acls.iter().map(|it| format!("{name} {} {}", it.principal, it.host)));
    }
    acls.sort();
    let of_user =
        |user| [format!("{user} User:{user} *"), format!("{user}-denied User:{user} 127.0.0.1")];
    assert_eq!(acls, USERS.map(of_user).concat());

    let request = DescribeUserScramCredentialsRequest { users: None, ..Default::default() };
    let mut users: Vec<_> = admin.call(0, request)?.results.into_iter().map(|it| it.user).collect();
    users.sort();
    assert_eq!(users, ["admin", USERS[0], USERS[1]]);

    let mut quotas = Vec::new();
    for entry in admin.call(1, DescribeClientQuotasRequest::default())?.entries.unwrap() {
        let (user, quota) = (entry.entity[0].entity_name.as_deref().unwrap(), &entry.values[0]);
        quotas.push(format!("{user} {}={}", quota.key, quota.value));
    }
    quotas.sort();
    assert_eq!(quotas, USERS.map(|user| format!("{user} producer_byte_rate=777777")));
    Ok(())
}

#[test]
fn acls_and_credentials_in_the_snapshot_and_the_log_are_enforced() -> Result<()> {
    RELEASES_WITH_LAB.into_iter().try_for_each(assert_enforced)
}

fn assert_enforced(release: &str) -> Result<()> {
    let data = unpack(release, "secured.tar.gz");
    let recorded = ["in-snapshot", "removed", "in-log"];
    assert_eq!(recorded.map(|user| is_in_snapshot(data.path(), user)), [true, true, false]);
    let (_node, port, mut admin) = start(data.path());
    assert_listed(&mut admin)?;
    for mechanism in [Mechanism::ScramSha256, Mechanism::ScramSha512] {
        assert!(log_in(port, mechanism, "removed").is_err());
        for user in USERS {
            let mut client = log_in(port, mechanism, user)?;
            // No topic exists, so the error shows whether the user may describe it.
            for (topic, expected) in [
                (format!("{user}-allowed"), ErrorCode::UnknownTopicOrPartition),
                (format!("{user}-denied"), ErrorCode::TopicAuthorizationFailed),
                ("other".to_owned(), ErrorCode::TopicAuthorizationFailed),
            ] {
                let response = client.call(12, metadata_request(Some(&[&topic])))?;
                assert_eq!(response.topics[0].error_code, expected.code(), "{topic}");
            }
        }
    }
    Ok(())
}

#[test]
fn directory_that_was_only_formatted_starts_with_its_scram_user() -> Result<()> {
    for release in RELEASES_WITH_LAB {
        let data = unpack(release, "secured-formatted.tar.gz");
        let (_node, _, mut admin) = start(data.path());
        assert_eq!(admin.metadata()?.cluster_id.as_deref(), Some("5L6g3nShT-eMCtK--X86sw"));
    }
    Ok(())
}
