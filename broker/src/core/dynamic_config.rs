//! Applies the dynamic broker configs that belong to no log, and warns about dynamic configs of any
//! resource that have no effect.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use controller::config::{HIDDEN, Support, is_printable_key};
use controller::{ClusterImage, ConfigResource, ConfigResourceType, ImageDelta};
use protocol::NodeId;

use super::Broker;
use super::settings::{broker_layers, dynamic_value};

#[cfg(test)]
mod tests;

impl Broker {
    /// `transaction.partition.verification.enable`.
    pub(crate) fn verifies_transactions(&self) -> bool {
        self.verifies_transactions.load(Ordering::Relaxed)
    }

    /// Reacts to the config changes in `delta`. Call it before the metadata cache is updated.
    pub(super) fn apply_dynamic_configs(&self, image: &ClusterImage, delta: &ImageDelta) {
        if delta.changed_configs.is_empty() {
            return;
        }
        for warning in warnings(self.node, &self.metadata().image, image, delta) {
            tracing::warn!(broker = %self.node, "{warning}");
        }
        if !delta.changed_configs.iter().any(|of| of.kind == ConfigResourceType::Broker) {
            return;
        }
        let verifies = dynamic_value(image, self.node, "transaction.partition.verification.enable")
            .map_or(self.config.transactions.verifies, |text| text.eq_ignore_ascii_case("true"));
        self.verifies_transactions.store(verifies, Ordering::Relaxed);
        let layers = broker_layers(image, self.node, self.replicas.static_configs());
        let fetchers = layers.broker_value("num.replica.fetchers").and_then(|value| value.as_i64());
        if let Some(fetchers) = fetchers.and_then(|count| u32::try_from(count).ok()) {
            self.host.fetchers.resize(fetchers);
        }
    }
}

/// One warning for each key without effect that `delta` sets, however many resources have it.
fn warnings(
    node: NodeId,
    before: &ClusterImage,
    after: &ClusterImage,
    delta: &ImageDelta,
) -> Vec<String> {
    let own = ConfigResource::broker(node);
    let mut found: BTreeMap<(&str, &str), Vec<&ConfigResource>> = BTreeMap::new();
    for resource in &delta.changed_configs {
        if resource.kind == ConfigResourceType::Broker
            && !resource.name.is_empty()
            && *resource != own
        {
            continue;
        }
        for (key, value) in after.configs(resource).into_iter().flatten() {
            let problem = match Support::of_dynamic_key(resource.kind, key) {
                Some(Support::Effective) => continue,
                _ if before.configs(resource).and_then(|old| old.get(key)) == Some(value) => {
                    continue;
                }
                Some(support) if support.is_implemented() => {
                    "has no effect; set it in the properties file and restart"
                }
                Some(_) => "is accepted but has no effect yet",
                None => "is not known and is ignored",
            };
            let key = if is_printable_key(key, value) { key.as_str() } else { HIDDEN };
            found.entry((key, problem)).or_default().push(resource);
        }
    }
    let describe = |((key, problem), resources): ((&str, &str), Vec<&ConfigResource>)| {
        let first = match resources[0] {
            ConfigResource { name, .. } if name.is_empty() => "all brokers".to_owned(),
            ConfigResource { kind, name } => {
                format!("{} {name:?}", kind.to_string().to_lowercase())
            }
        };
        match resources.len() - 1 {
            0 => format!("dynamic configuration {key} of {first} {problem}"),
            more => format!("dynamic configuration {key} of {first} and {more} more {problem}"),
        }
    };
    found.into_iter().map(describe).collect()
}
