//! AlterClientQuotas. Error codes, but not messages, were recorded from Kafka 4.4.0.

use protocol::messages::AlterClientQuotasRequest;
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};

use super::*;
use crate::image::quota::{QuotaEntity, QuotaName};

const PRODUCER: &str = "producer_byte_rate";
const CONNECTIONS: &str = "connection_creation_rate";

type Part<'a> = (&'a str, Option<&'a str>);

fn entry(parts: &[Part<'_>], ops: &[(&str, Option<f64>)]) -> EntryData {
    let part = |(kind, name): &Part<'_>| EntityData {
        entity_type: (*kind).to_owned(),
        entity_name: name.map(str::to_owned),
        ..Default::default()
    };
    let op = |(key, value): &(&str, Option<f64>)| OpData {
        key: (*key).to_owned(),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
        ..Default::default()
    };
    EntryData {
        entity: parts.iter().map(part).collect(),
        ops: ops.iter().map(op).collect(),
        ..Default::default()
    }
}

/// Returns each entry's error code.
fn alter(cluster: &mut Cluster, validate_only: bool, entries: Vec<EntryData>) -> Vec<i16> {
    let request = AlterClientQuotasRequest { entries, validate_only, ..Default::default() };
    let response = cluster.send(1, request);
    response.entries.iter().map(|entry| entry.error_code).collect()
}

fn one(cluster: &mut Cluster, parts: &[Part<'_>], key: &str, value: Option<f64>) -> i16 {
    alter(cluster, false, vec![entry(parts, &[(key, value)])])[0]
}

fn user(name: &str) -> QuotaEntity {
    QuotaEntity { user: Some(QuotaName::of(Some(name))), ..QuotaEntity::default() }
}

fn quota(cluster: &Cluster, name: &str, key: &str) -> Option<f64> {
    let (_, values) =
        cluster.follower.client_quotas().find(|(entity, _)| **entity == user(name))?;
    values.get(key).copied()
}

#[test]
fn quotas_can_be_altered_and_survive_failover_and_snapshot() {
    let mut cluster = Cluster::empty();
    let alice = [("user", Some("alice"))];
    assert_eq!(one(&mut cluster, &alice, PRODUCER, Some(1000.0)), 0);
    assert_eq!(one(&mut cluster, &alice, "consumer_byte_rate", Some(5.0)), 0);
    assert_eq!(one(&mut cluster, &alice, PRODUCER, Some(2000.0)), 0);
    assert_eq!(quota(&cluster, "alice", PRODUCER), Some(2000.0));
    cluster.fail_over();
    let snapshot = cluster.follower.to_snapshot();
    assert_eq!(ClusterImage::from_snapshot(&snapshot).unwrap(), cluster.follower);
    for key in [PRODUCER, "consumer_byte_rate", "request_percentage", "nosuch"] {
        assert_eq!(one(&mut cluster, &alice, key, None), 0, "removing an absent quota succeeds");
    }
    assert_eq!(cluster.follower.client_quotas().count(), 0);
}

#[test]
fn invalid_entities_are_rejected() {
    let mut cluster = Cluster::empty();
    let (user, client, ip) =
        (("user", Some("u")), ("client-id", Some("c")), ("ip", Some("1.2.3.4")));
    let rejected: [&[Part<'_>]; 11] = [
        &[],
        &[("user", Some(""))],
        &[("client-id", Some(""))],
        &[("ip", Some(""))],
        &[("x", Some("y"))],
        &[("", None)],
        &[ip, user],
        &[ip, client],
        &[("ip", None), ("user", None)],
        &[("ip", Some("300.1.1.1"))],
        &[("ip", Some("no such host"))],
    ];
    for parts in rejected {
        let key = if parts.iter().any(|(kind, _)| *kind == "ip") { CONNECTIONS } else { PRODUCER };
        assert_eq!(one(&mut cluster, parts, key, Some(5.0)), 42, "{parts:?}");
    }
    assert_eq!(cluster.follower.client_quotas().count(), 0);
    let taken: [&[Part<'_>]; 9] = [
        &[user],
        &[client],
        &[user, client],
        &[("user", None), client],
        &[("user", None), ("client-id", None)],
        &[ip],
        &[("ip", None)],
        &[("ip", Some("::1"))],
        &[("ip", Some("localhost"))],
    ];
    for parts in taken {
        let key = if parts.iter().any(|(kind, _)| *kind == "ip") { CONNECTIONS } else { PRODUCER };
        assert_eq!(one(&mut cluster, parts, key, Some(5.0)), 0, "{parts:?}");
    }
    assert_eq!(cluster.follower.client_quotas().count(), taken.len());
}

#[test]
fn keys_and_values_are_validated_per_entity_type() {
    let mut cluster = Cluster::empty();
    let (user, ip) = ([("user", Some("u"))], [("ip", Some("1.2.3.4"))]);
    let cases: [(&[Part<'_>], &str, f64, i16); 20] = [
        (&user, PRODUCER, 0.0, 42),
        (&user, PRODUCER, -1.0, 42),
        (&user, PRODUCER, 1.5, 42),
        (&user, PRODUCER, 1.000_000_1, 0),
        (&user, PRODUCER, 9.3e18, 42),
        (&user, PRODUCER, f64::INFINITY, 42),
        (&user, PRODUCER, f64::NAN, 42),
        (&user, "consumer_byte_rate", 1.5, 42),
        (&user, "request_percentage", 0.5, 0),
        (&user, "request_percentage", 1e300, 0),
        (&user, "controller_mutation_rate", 0.1, 0),
        (&user, "nosuch", 1.0, 42),
        (&user, "", 1.0, 42),
        (&user, CONNECTIONS, 1.0, 42),
        (&ip, CONNECTIONS, 1.0, 0),
        (&ip, CONNECTIONS, 1.5, 42),
        (&ip, CONNECTIONS, 3e9, 42),
        (&ip, CONNECTIONS, 2_147_483_647.0, 0),
        (&ip, CONNECTIONS, 0.0, 42),
        (&ip, PRODUCER, 1.0, 42),
    ];
    for (parts, key, value, code) in cases {
        assert_eq!(one(&mut cluster, parts, key, Some(value)), code, "{key} {value}");
    }
}

#[test]
fn entity_change_is_atomic_and_first_duplicate_applies() {
    let mut cluster = Cluster::empty();
    let of = |name| [("user", Some(name))];
    let bad = entry(&of("a"), &[(PRODUCER, Some(1.0)), ("consumer_byte_rate", Some(-2.0))]);
    let good = entry(&of("b"), &[(PRODUCER, Some(2.0))]);
    assert_eq!(alter(&mut cluster, false, vec![bad, good]), [42, 0]);
    assert_eq!(quota(&cluster, "a", PRODUCER), None);
    assert_eq!(quota(&cluster, "b", PRODUCER), Some(2.0));
    let twice = |name: &'static str| [1.0, 2.0].map(|v| entry(&of(name), &[(PRODUCER, Some(v))]));
    assert_eq!(alter(&mut cluster, false, twice("c").to_vec()), [42]);
    assert_eq!(quota(&cluster, "c", PRODUCER), Some(1.0));
    let same_key = entry(&of("d"), &[(PRODUCER, Some(1.0)), (PRODUCER, None)]);
    assert_eq!(alter(&mut cluster, false, vec![same_key]), [42]);
    assert_eq!(quota(&cluster, "d", PRODUCER), None);
    let last_name = entry(&[("user", Some("x")), ("user", Some("e"))], &[(PRODUCER, Some(1.0))]);
    assert_eq!(alter(&mut cluster, false, vec![last_name]), [0]);
    assert_eq!(quota(&cluster, "e", PRODUCER), Some(1.0));
    let try_only = entry(&of("f"), &[(PRODUCER, Some(1.0))]);
    assert_eq!(alter(&mut cluster, true, vec![try_only]), [0]);
    assert_eq!(quota(&cluster, "f", PRODUCER), None);
    assert_eq!(alter(&mut cluster, false, Vec::new()), [0; 0]);
}
