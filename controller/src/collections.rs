//! Helpers for the ordered collections that hold metadata.

/// An ordered map whose clones share their structure. A clone takes constant time, and a change to
/// one copies only a logarithmic number of nodes.
pub(crate) type SharedMap<K, V> = rpds::RedBlackTreeMapSync<K, V>;

/// Changes the value of `key`, starting from the default if it has none. A value that ends as the
/// default is removed.
pub(crate) fn update<K: Ord + Clone, V: Clone + Default + PartialEq>(
    map: &mut SharedMap<K, V>,
    key: &K,
    change: impl FnOnce(&mut V),
) {
    let mut value = map.get(key).cloned().unwrap_or_default();
    change(&mut value);
    if value == V::default() {
        map.remove_mut(key);
    } else {
        map.insert_mut(key.clone(), value);
    }
}

/// Collects `items` by inserting them one at a time.
///
/// `collect()` into a `BTreeMap` or `BTreeSet` instantiates a stable sort and a bulk loader for
/// each iterator type, which costs far more build time than it saves at run time here.
pub(crate) fn insert_all<T, C: Default + Extend<T>>(items: impl IntoIterator<Item = T>) -> C {
    let mut collection = C::default();
    collection.extend(items);
    collection
}
