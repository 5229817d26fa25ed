//! Builds B-tree collections without the code that `collect()` generates.

/// Collects `items` by inserting them one at a time.
///
/// `collect()` into a `BTreeMap` or `BTreeSet` instantiates a stable sort and a bulk loader for
/// each iterator type, which costs far more build time than it saves at run time here.
pub(crate) fn insert_all<T, C: Default + Extend<T>>(items: impl IntoIterator<Item = T>) -> C {
    let mut collection = C::default();
    collection.extend(items);
    collection
}
