//! All ACLs of a cluster, indexed by resource pattern and by principal.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use super::filter::AclFilter;
use super::host::HostPattern;
use super::model::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD};

/// The ACLs of one resource pattern, each with its parsed host. Never empty.
pub(super) type Entries = RedBlackTreeMapSync<Arc<Acl>, HostPattern>;
/// Resource names, or prefixes, of one type.
type Patterns = RedBlackTreeMapSync<Arc<str>, Entries>;

/// A set of ACLs. Clones share their structure, so changing one takes logarithmic time, as does
/// finding the ACLs of a resource or a principal.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct AclSet {
    patterns: BTreeMap<(ResourceType, PatternType), Patterns>,
    /// The same ACLs by principal. No set is empty.
    by_principal: RedBlackTreeMapSync<Arc<str>, RedBlackTreeSetSync<Arc<Acl>>>,
}

impl std::fmt::Debug for AclSet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

impl AclSet {
    /// Adds an ACL, unless it is present.
    pub fn insert(&mut self, acl: Acl) {
        let (host, acl) = (HostPattern::parse(&acl.host), Arc::new(acl));
        let patterns = self.patterns.entry((acl.resource_type, acl.pattern_type)).or_default();
        get_or_default(patterns, &acl.resource_name).insert_mut(acl.clone(), host);
        get_or_default(&mut self.by_principal, &acl.principal).insert_mut(acl.clone());
    }

    /// Removes an ACL, if it is present.
    pub fn remove(&mut self, acl: &Acl) {
        let (kind, name) = ((acl.resource_type, acl.pattern_type), acl.resource_name.as_str());
        let Some(patterns) = self.patterns.get_mut(&kind) else { return };
        let Some(entries) = patterns.get_mut(name) else { return };
        entries.remove_mut(acl);
        if entries.is_empty() {
            patterns.remove_mut(name);
        }
        if patterns.is_empty() {
            self.patterns.remove(&kind);
        }
        let Some(of_principal) = self.by_principal.get_mut(acl.principal.as_str()) else { return };
        of_principal.remove_mut(acl);
        if of_principal.is_empty() {
            self.by_principal.remove_mut(acl.principal.as_str());
        }
    }

    /// Whether exactly this ACL is present.
    pub fn contains(&self, acl: &Acl) -> bool {
        let entries = self.entries(acl.resource_type, acl.pattern_type, &acl.resource_name);
        entries.is_some_and(|entries| entries.contains_key(acl))
    }

    /// Every ACL, in order. Those of one resource pattern are adjacent.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        let entries = self.patterns.values().flat_map(Patterns::values);
        entries.flat_map(Entries::keys).map(|acl| &**acl)
    }

    /// The ACLs that `filter` selects, in order.
    pub fn matching(&self, filter: &AclFilter<'_>) -> Vec<&Acl> {
        let mut found = Vec::new();
        self.for_each_candidate(filter, &mut |acl| {
            found.extend(filter.matches(acl).then_some(acl));
        });
        found.sort_unstable();
        found
    }

    /// Visits the ACLs that `filter` may select. Only a filter with neither a resource name nor a
    /// principal visits all ACLs of its resource types.
    fn for_each_candidate<'a>(&'a self, filter: &AclFilter<'_>, visit: &mut dyn FnMut(&'a Acl)) {
        let mut kinds: Vec<ResourceType> = self.patterns.keys().map(|(kind, _)| *kind).collect();
        kinds.dedup();
        kinds.retain(|kind| filter.resource_type.is_none_or(|wanted| wanted == *kind));
        match (filter.resource_name, filter.principal) {
            // Every pattern that a named filter selects also applies to a resource of that name.
            (Some(name), _) => kinds.into_iter().for_each(|kind| {
                self.for_each_pattern(kind, name, &mut |entries| narrow(entries, filter, visit));
            }),
            (None, Some(principal)) => {
                self.by_principal.get(principal).into_iter().flatten().for_each(|acl| visit(acl));
            }
            (None, None) => {
                kinds
                    .into_iter()
                    .flat_map(|kind| self.of_type(kind))
                    .for_each(|(acl, _)| visit(acl));
            }
        }
    }

    /// The ACLs of all resources of one type.
    pub(super) fn of_type(&self, kind: ResourceType) -> impl Iterator<Item = (&Acl, &HostPattern)> {
        let patterns =
            self.patterns.range((kind, PatternType::Literal)..=(kind, PatternType::Prefixed));
        let entries = patterns.flat_map(|(_, patterns)| patterns.values()).flatten();
        entries.map(|(acl, host)| (&**acl, host))
    }

    /// Visits each pattern that applies to a resource: its name, the wildcard and its prefixes.
    pub(super) fn for_each_pattern<'a>(
        &'a self,
        kind: ResourceType,
        name: &str,
        visit: &mut dyn FnMut(&'a Entries),
    ) {
        for literal in [WILDCARD].into_iter().chain((name != WILDCARD).then_some(name)) {
            if let Some(entries) = self.entries(kind, PatternType::Literal, literal) {
                visit(entries);
            }
        }
        let Some(prefixes) = self.patterns.get(&(kind, PatternType::Prefixed)) else { return };
        // Prefixes of the name sort before it. After any other key, the next candidate is the part
        // that the two have in common.
        let mut end = Bound::Included(name);
        while let Some((key, entries)) =
            prefixes.range::<str, _>((Bound::Unbounded, end)).next_back()
        {
            if name.starts_with(&**key) {
                visit(entries);
                end = Bound::Excluded(&**key);
            } else {
                let common = name.chars().zip(key.chars()).take_while(|(ours, its)| ours == its);
                let length: usize = common.map(|(ours, _)| ours.len_utf8()).sum();
                end = Bound::Included(&name[..length]);
            }
        }
    }

    fn entries(&self, kind: ResourceType, pattern: PatternType, name: &str) -> Option<&Entries> {
        self.patterns.get(&(kind, pattern))?.get(name)
    }
}

fn get_or_default<'a, V: Clone + Default>(
    map: &'a mut RedBlackTreeMapSync<Arc<str>, V>,
    key: &str,
) -> &'a mut V {
    if !map.contains_key(key) {
        map.insert_mut(key.into(), V::default());
    }
    map.get_mut(key).expect("the key is present")
}

/// Visits the entries of one pattern that have the filter's principal and host. They are adjacent,
/// because entries sort by those fields first.
fn narrow<'a>(entries: &'a Entries, filter: &AclFilter<'_>, visit: &mut dyn FnMut(&'a Acl)) {
    let Some((first, _)) = entries.first().filter(|(acl, _)| filter.matches_pattern(acl)) else {
        return;
    };
    let Some(principal) = filter.principal else {
        return entries.keys().for_each(|acl| visit(acl));
    };
    let lowest = Acl {
        principal: principal.to_owned(),
        host: filter.host.unwrap_or_default().to_owned(),
        operation: Operation::All,
        permission: Permission::Deny,
        ..Acl::clone(first)
    };
    for (acl, _) in entries.range::<Acl, _>(lowest..) {
        if acl.principal != principal || filter.host.is_some_and(|host| host != acl.host) {
            break;
        }
        visit(acl);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::AclCodes;

    const ANY: i8 = 1;

    /// 100 topics that every user may read, then 100 users and 100 hosts of the topic `shared`.
    fn acls() -> AclSet {
        let read = |user: &str, topic: &str| {
            Acl::allow(&format!("User:{user}"), Operation::Read, ResourceType::Topic, topic)
        };
        let mut acls = AclSet::default();
        for number in (0..100).map(|number| number.to_string()) {
            acls.insert(read("*", &number));
            acls.insert(read(&number, "shared"));
            acls.insert(read(&number, WILDCARD));
            acls.insert(Acl { host: format!("10.0.0.{number}"), ..read("roaming", "shared") });
        }
        acls
    }

    #[test]
    fn a_filter_with_a_name_or_a_principal_visits_only_what_it_selects() {
        let acls = acls();
        for (name, principal, host, selected) in [
            (Some("7"), None, None, 1),
            (Some("7"), Some("User:*"), Some("*"), 1),
            (Some("shared"), Some("User:7"), None, 1),
            (Some("shared"), Some("User:roaming"), Some("10.0.0.7"), 1),
            (Some("shared"), Some("User:nobody"), None, 0),
            (None, Some("User:7"), None, 2),
        ] {
            for resource_type in [ANY, ResourceType::Topic.code()] {
                let codes =
                    AclCodes { resource_type, pattern_type: ANY, operation: ANY, permission: ANY };
                let filter = AclFilter::decode(codes, name, principal, host).unwrap();
                let mut visited = 0;
                acls.for_each_candidate(&filter, &mut |_| visited += 1);
                let scanned: Vec<&Acl> = acls.iter().filter(|acl| filter.matches(acl)).collect();
                assert_eq!((visited, scanned.len()), (selected, selected), "{filter:?}");
                assert_eq!(acls.matching(&filter), scanned, "{filter:?}");
            }
        }
    }

    #[test]
    fn removing_from_a_clone_empties_both_indexes_and_leaves_the_original() {
        let original = acls();
        let mut clone = original.clone();
        original.iter().for_each(|acl| clone.remove(acl));
        assert_eq!((clone, original), (AclSet::default(), acls()));
    }
}
