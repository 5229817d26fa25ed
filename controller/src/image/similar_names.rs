//! Finds the topics whose names would collide with another name.

use std::sync::Arc;

use crate::collections::SharedMap;

/// Topic names, indexed by the two spellings in which different names become equal.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct SimilarNames {
    by_metric_name: Index,
    by_lowercase: Index,
}

/// Pairs of a normalized name and a topic's name.
type Index = SharedMap<(String, Arc<str>), ()>;

impl SimilarNames {
    pub(super) fn insert(&mut self, name: &Arc<str>) {
        if let Some(key) = metric_name(name) {
            self.by_metric_name.insert_mut((key, name.clone()), ());
        }
        self.by_lowercase.insert_mut((name.to_ascii_lowercase(), name.clone()), ());
    }

    pub(super) fn remove(&mut self, name: &Arc<str>) {
        if let Some(key) = metric_name(name) {
            self.by_metric_name.remove_mut(&(key, name.clone()));
        }
        self.by_lowercase.remove_mut(&(name.to_ascii_lowercase(), name.clone()));
    }

    /// The first other name that differs from `name` only in its dots and underscores.
    pub(crate) fn with_metric_name_of<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        others(&self.by_metric_name, metric_name(name)?, name).next()
    }

    /// The other names that differ from `name` only in case.
    pub(crate) fn in_other_case<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        others(&self.by_lowercase, name.to_ascii_lowercase(), name)
    }
}

/// A topic's name in metrics. `None` if no other name can have the same one.
fn metric_name(name: &str) -> Option<String> {
    name.contains(['.', '_']).then(|| name.replace('.', "_"))
}

fn others<'a>(index: &'a Index, key: String, name: &'a str) -> impl Iterator<Item = &'a str> {
    let from = index.range((key.clone(), Arc::<str>::from(""))..).map(|(pair, ())| pair);
    let equal = from.take_while(move |(found, _)| *found == key);
    equal.map(|(_, other)| &**other).filter(move |other| *other != name)
}
