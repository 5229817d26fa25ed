//! Tests of ACL evaluation, filters and settings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::Operation::*;
use super::ResourceType::{Cluster, Group, Topic};
use super::*;
use crate::Principal;

const OPEN: (&str, &str) = ("allow.everyone.if.no.acl.found", "TRUE");

fn properties(settings: &[(&str, &str)]) -> BTreeMap<String, String> {
    let all = [("authorizer.class.name", STANDARD_AUTHORIZER)].into_iter();
    all.chain(settings.iter().copied()).map(|(key, value)| (key.into(), value.into())).collect()
}

fn set(acls: &[Acl]) -> AclSet {
    let mut set = AclSet::default();
    acls.iter().for_each(|acl| set.insert(acl.clone()));
    set
}

fn alice_at(address: &str, settings: &[(&str, &str)], acls: Option<&[Acl]>) -> Access {
    let client = Client { principal: Principal::user("alice"), address: address.parse().ok() };
    let authorizer = Authorizer::configured(&properties(settings)).unwrap();
    authorizer.access(acls.map(|acls| Arc::new(set(acls))), client, "Test", Duration::ZERO)
}

fn alice(acls: &[Acl]) -> Access {
    alice_at("10.1.2.3", &[], Some(acls))
}

/// An ACL for Alice on topics. A name that ends in `..` is a prefix.
fn allow(operation: Operation, name: &str) -> Acl {
    let prefix = name.strip_suffix("..");
    Acl {
        pattern_type: if prefix.is_some() { PatternType::Prefixed } else { PatternType::Literal },
        ..Acl::allow("User:alice", operation, Topic, prefix.unwrap_or(name))
    }
}

fn deny(operation: Operation, name: &str) -> Acl {
    Acl { permission: Permission::Deny, ..allow(operation, name) }
}

#[test]
fn patterns_match_by_name_prefix_or_wildcard() {
    let names = ["", "*", "a", "ab", "abc", "abd", "ac", "b", "é", "éa", "è", "*x"];
    let prefixes: Vec<Acl> = names[1..].iter().map(|n| allow(Read, &format!("{n}.."))).collect();
    // Every subset of the prefixes, so that the search has to skip any combination of others.
    for subset in 0..1 << prefixes.len() {
        let chosen = (0..).zip(&prefixes).filter(|(bit, _)| subset & (1 << bit) != 0);
        let acls = set(&chosen.map(|(_, acl)| acl.clone()).collect::<Vec<_>>());
        for name in names {
            let mut found = Vec::new();
            acls.for_each_pattern(Topic, name, &mut |entries| {
                found.extend(entries.keys().map(|acl| &**acl))
            });
            found.reverse();
            let expected = acls.iter().filter(|acl| name.starts_with(&acl.resource_name));
            assert_eq!(found, expected.collect::<Vec<_>>(), "{name}");
        }
    }
    for (pattern, expected) in
        [("ab", true), ("a", false), ("*", true), ("*..", false), ("a*", false)]
    {
        let access = alice(&[allow(Read, pattern)]);
        assert_eq!(access.allows(Read, Topic, "ab"), expected, "{pattern}");
        assert!(!access.allows(Read, Group, "ab"));
    }
}

#[test]
fn deny_takes_precedence_over_any_allow() {
    for allowed in ["t", "t..", "*"] {
        for denied in ["t", "t..", "*"] {
            assert!(!alice(&[allow(All, allowed), deny(Read, denied)]).allows(Read, Topic, "t"));
            assert!(!alice(&[allow(Read, allowed), deny(All, denied)]).allows(Read, Topic, "t"));
        }
    }
}

#[test]
fn only_allowed_operations_imply_others() {
    let operations = |acls: &[Acl]| {
        let bits = alice(acls).allowed_operations(i32::MAX, Topic, "t");
        (0..31).filter(|bit| bits & (1 << bit) != 0).filter_map(Operation::from_code).collect()
    };
    for (granted, expected) in [
        (Read, vec![Read, Describe]),
        (Write, vec![Write, Describe]),
        (Delete, vec![Delete, Describe]),
        (Alter, vec![Alter, Describe]),
        (AlterConfigs, vec![DescribeConfigs, AlterConfigs]),
        (Create, vec![Create]),
        (Describe, vec![Describe]),
    ] {
        let found: Vec<Operation> = operations(&[allow(granted, "t")]);
        assert_eq!(found, expected);
    }
    assert_eq!(operations(&[allow(Read, "t"), deny(Read, "t")]), [Describe]);
    assert_eq!(operations(&[allow(Read, "t"), deny(Describe, "t")]), [Read]);
}

#[test]
fn principals_match_exactly_or_by_the_user_wildcard() {
    for (principal, expected) in [
        ("User:alice", true),
        ("User:*", true),
        ("User:Alice", false),
        ("user:alice", false),
        ("User:al*", false),
        ("Group:*", false),
    ] {
        let acl = Acl { principal: principal.into(), ..allow(Read, "t") };
        assert_eq!(alice(&[acl]).allows(Read, Topic, "t"), expected, "{principal}");
    }
}

#[test]
fn hosts_match_by_address_or_cidr_block() {
    for (host, client, expected) in [
        ("10.1.2.3", "10.1.2.3", true),
        ("10.1.2.3", "::ffff:10.1.2.3", true),
        ("10.1.2.3", "10.1.2.4", false),
        ("10.1.2.3", "unknown", false),
        ("*", "unknown", true),
        ("localhost", "127.0.0.1", false),
        ("0:0:0:0:0:0:0:1", "::1", true),
        ("::1", "::1", false),
        ("10.1.2.77/24", "10.1.2.0", true),
        ("10.1.2.0/24", "10.1.3.0", false),
        ("0.0.0.0/0", "10.1.2.3", true),
        ("0.0.0.0/0", "::1", false),
        ("::/0", "2001:db8::1", true),
        ("2001:db8::/32", "2001:db8::1", true),
        ("2001:db8::/32", "2001:db9::1", false),
    ] {
        let acls = [Acl { host: host.into(), ..allow(Read, "t") }];
        let access = alice_at(client, &[], Some(&acls));
        assert_eq!(access.allows(Read, Topic, "t"), expected, "{client} in {host}");
    }
}

#[test]
fn the_default_applies_only_to_resources_without_any_acl() {
    let acls = [Acl { principal: "User:bob".into(), ..deny(Write, "private..") }];
    let access = alice_at("10.1.2.3", &[OPEN], Some(&acls));
    assert!(access.allows(Read, Topic, "public") && access.allows_cluster(Alter));
    assert!(!access.allows(Read, Topic, "private.1"));
    assert!(!alice(&acls).allows(Read, Topic, "public"));
}

#[test]
fn super_users_need_no_acls_and_are_the_only_ones_allowed_before_they_load() {
    let supers = [("super.users", " User:CN=a,O=b ; User:alice;;Group:x")];
    assert!(alice_at("::1", &supers, Some(&[deny(All, "*")])).allows(Read, Topic, "t"));
    assert!(alice_at("::1", &supers, None).authorize_cluster(ClusterAction));
    let loading = alice_at("::1", &[OPEN], None);
    assert!(!loading.authorize_cluster(ClusterAction) && !loading.allows_any(Write, Topic));
}

#[test]
fn any_resource_is_allowed_unless_every_allow_is_covered_by_a_deny() {
    for (allowed, denied, expected) in [
        ("t", "u", true),
        ("t", "t", false),
        ("t1", "t..", false),
        ("t..", "t", true),
        ("t..", "t..", false),
        ("t..", "t1..", true),
        ("t..", "*", false),
        ("*", "hard..", true),
        ("*", "*", false),
    ] {
        let access = alice(&[allow(Write, allowed), deny(All, denied)]);
        assert_eq!(access.allows_any(Write, Topic), expected, "{allowed} but not {denied}");
    }
    assert!(!alice(&[allow(Read, "*")]).allows_any(Write, Topic));
    assert!(alice_at("::1", &[OPEN], Some(&[])).allows_any(Write, Topic));
}

#[test]
fn filters_compare_exactly_unless_the_pattern_type_is_match() {
    let acls = set(&["*", "ab", "a", "a..", "ab..", "abc.."].map(|name| allow(Read, name)));
    let names = |resource_type, pattern_type, name| {
        let codes = AclCodes { resource_type, pattern_type, operation: 1, permission: 1 };
        let found = acls.matching(&AclFilter::decode(codes, name, None, None).unwrap());
        found.iter().map(|acl| acl.resource_name.as_str()).collect::<Vec<_>>().join(" ")
    };
    for resource_type in [1, Topic.code()] {
        assert_eq!(names(resource_type, 1, Some("ab")), "ab ab");
        assert_eq!(names(resource_type, 2, Some("ab")), "* ab a ab");
        assert_eq!(names(resource_type, 2, Some("*")), "*");
        assert_eq!(names(resource_type, 3, Some("ab")), "ab");
        assert_eq!(names(resource_type, 4, None), "a ab abc");
    }
    assert_eq!(names(Group.code(), 1, None), "");
}

#[test]
fn removing_the_last_acl_leaves_a_resource_unprotected() {
    let mut acls = set(&[allow(Read, "t"), allow(Read, "t")]);
    acls.remove(&allow(Write, "t"));
    assert!(acls.contains(&allow(Read, "t")));
    acls.remove(&allow(Read, "t"));
    assert_eq!(acls, AclSet::default());
}

#[test]
fn invalid_acls_are_rejected() {
    let valid = || allow(Read, "t");
    let with_host = |host: &str| Acl { host: host.into(), ..valid() };
    for acl in ["", "10.0.0.0/33", "10.0.0.0/", "10.0.0.0/+8", "a/8", "::/129"].map(with_host) {
        assert!(acl.validate().is_err(), "{acl:?}");
    }
    assert!(Acl { principal: "alice".into(), ..valid() }.validate().is_err());
    assert!(Acl { resource_type: Cluster, ..valid() }.validate().is_err());
    assert!(allow(Read, "").validate().is_err());
    assert_eq!(with_host("example.com").validate(), Ok(()));
}

#[test]
fn invalid_settings_name_their_key_and_never_disable_authorization() {
    for (key, value) in [("authorizer.class.name", "com.example.Acls"), ("super.users", "admin")] {
        let settings = properties(&[OPEN, (key, value)]);
        let error = Authorizer::from_properties(&settings).unwrap_err();
        assert_eq!((error.key, error.value.as_str()), (key, value));
        assert!(!Authorizer::configured(&settings).unwrap().allows_unprotected);
    }
    assert!(Authorizer::configured(&properties(&[("authorizer.class.name", " ")])).is_none());
}
