//! Finds duplicates in a request in one pass. A quadratic search would let a request of a few
//! megabytes stall the controller for hours.

use std::collections::BTreeSet;

/// The keys that occur more than once.
pub(super) fn duplicates<K: Ord>(keys: impl Iterator<Item = K>) -> BTreeSet<K> {
    let (mut seen, mut duplicates) = (BTreeSet::new(), BTreeSet::new());
    for key in keys {
        if let Some(earlier) = seen.replace(key) {
            duplicates.insert(earlier);
        }
    }
    duplicates
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_only_duplicate_keys() {
        let found = duplicates(["a", "b", "a", "c", "a"].into_iter());
        assert_eq!(found, BTreeSet::from(["a"]));
        assert!(duplicates(["a", "b"].into_iter()).is_empty());
    }
}
