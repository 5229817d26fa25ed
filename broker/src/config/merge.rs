//! Combines the layers of a node's settings.

use std::collections::BTreeMap;

/// Merges layers of settings; later layers win. A node uses the order file, environment, `--set`.
/// As in Kafka, values are trimmed.
pub fn merge<'a>(
    layers: impl IntoIterator<Item = &'a BTreeMap<String, String>>,
) -> BTreeMap<String, String> {
    let mut merged = BTreeMap::new();
    for layer in layers {
        merged.extend(layer.iter().map(|(key, value)| (key.clone(), value.trim().to_owned())));
    }
    merged
}
