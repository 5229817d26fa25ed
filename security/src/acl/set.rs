//! All ACLs of a cluster, indexed by resource pattern.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use super::filter::AclFilter;
use super::host::HostPattern;
use super::model::{Acl, PatternType, ResourceType, WILDCARD};

/// The ACLs of one resource pattern, each with its parsed host. Never empty.
pub(super) type Entries = BTreeMap<Acl, HostPattern>;
/// Resource names, or prefixes, of one type. Entries are shared between clones of the set.
type Patterns = BTreeMap<Arc<str>, Arc<Entries>>;

/// A set of ACLs. Finding those of one resource takes logarithmic time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclSet(BTreeMap<(ResourceType, PatternType), Patterns>);

impl AclSet {
    /// Adds an ACL, unless it is present.
    pub fn insert(&mut self, acl: Acl) {
        let patterns = self.0.entry((acl.resource_type, acl.pattern_type)).or_default();
        let entries = patterns.entry(acl.resource_name.as_str().into()).or_default();
        let host = HostPattern::parse(&acl.host);
        Arc::make_mut(entries).insert(acl, host);
    }

    /// Removes an ACL, if it is present.
    pub fn remove(&mut self, acl: &Acl) {
        let (kind, name) = ((acl.resource_type, acl.pattern_type), acl.resource_name.as_str());
        let Some(patterns) = self.0.get_mut(&kind) else { return };
        let Some(entries) = patterns.get_mut(name) else { return };
        Arc::make_mut(entries).remove(acl);
        if entries.is_empty() {
            patterns.remove(name);
        }
        if patterns.is_empty() {
            self.0.remove(&kind);
        }
    }

    /// Whether exactly this ACL is present.
    pub fn contains(&self, acl: &Acl) -> bool {
        let entries = self.entries(acl.resource_type, acl.pattern_type, &acl.resource_name);
        entries.is_some_and(|entries| entries.contains_key(acl))
    }

    /// Every ACL, in order. Those of one resource pattern are adjacent.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.0.values().flat_map(Patterns::values).flat_map(|entries| entries.keys())
    }

    /// The ACLs that `filter` selects, in order.
    pub fn matching(&self, filter: &AclFilter<'_>) -> Vec<&Acl> {
        let mut found = Vec::new();
        match (filter.resource_type, filter.resource_name) {
            // Every pattern that a named filter selects also applies to a resource of that name.
            (Some(kind), Some(name)) => self.for_each_pattern(kind, name, &mut |entries| {
                found.extend(entries.keys().filter(|acl| filter.matches(acl)));
            }),
            _ => found.extend(self.iter().filter(|acl| filter.matches(acl))),
        }
        found.sort_unstable();
        found
    }

    /// The ACLs of all resources of one type.
    pub(super) fn of_type(&self, kind: ResourceType) -> impl Iterator<Item = (&Acl, &HostPattern)> {
        let patterns = self.0.range((kind, PatternType::Literal)..=(kind, PatternType::Prefixed));
        patterns.flat_map(|(_, patterns)| patterns.values()).flat_map(|entries| entries.iter())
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
        let Some(prefixes) = self.0.get(&(kind, PatternType::Prefixed)) else { return };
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
        self.0.get(&(kind, pattern))?.get(name).map(|entries| &**entries)
    }
}
