//! Applies the dynamic broker configs that belong to no log, and warns about dynamic configs of any
//! resource that have no effect.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use controller::config::{HIDDEN, Support, is_printable_key};
use controller::internal::remote_dir_key;
use controller::{ClusterImage, ConfigCatalogue, ConfigResource, ConfigResourceType, ImageDelta};
use protocol::NodeId;

use super::Broker;
use super::settings::{StaticConfigs, broker_layers, dynamic_value};
use crate::config::limited_listener;

#[cfg(test)]
mod tests;

impl Broker {
    /// The effective value of a broker config on this broker.
    pub(crate) fn config_value(&self, key: &str) -> Option<String> {
        let def = ConfigCatalogue::broker().get(key)?;
        let metadata = self.metadata();
        let layers = broker_layers(&metadata.image, self.node, self.replicas.static_configs());
        layers.broker_config(def).value
    }

    /// `transaction.partition.verification.enable`.
    pub(crate) fn verifies_transactions(&self) -> bool {
        self.verifies_transactions.load(Ordering::Relaxed)
    }

    /// Reacts to the config changes in `delta`. Call it before the metadata cache is updated.
    pub(super) fn apply_dynamic_configs(&self, image: &ClusterImage, delta: &ImageDelta) {
        if delta.changed_configs.is_empty() {
            return;
        }
        let statics = self.replicas.static_configs();
        for warning in warnings(self.node, statics, &self.metadata().image, image, delta) {
            tracing::warn!(broker = %self.node, "{warning}");
        }
        if !delta.changed_configs.iter().any(|of| of.kind == ConfigResourceType::Broker) {
            return;
        }
        let verifies = dynamic_value(image, self.node, "transaction.partition.verification.enable")
            .map_or(self.config.transactions.verifies, |text| text.eq_ignore_ascii_case("true"));
        self.verifies_transactions.store(verifies, Ordering::Relaxed);
        let layers = broker_layers(image, self.node, statics);
        let fetchers = layers.broker_value("num.replica.fetchers").and_then(|value| value.as_i64());
        if let Some(fetchers) = fetchers.and_then(|count| u32::try_from(count).ok()) {
            self.host.fetchers.resize(fetchers);
        }
    }
}

/// One warning for each key without effect that `delta` sets, however many resources have it.
fn warnings(
    node: NodeId,
    statics: &StaticConfigs,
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
            if before.configs(resource).and_then(|old| old.get(key)) == Some(value) {
                continue;
            }
            let Some(problem) = problem(resource, key, value, statics) else { continue };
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

/// Why a dynamic config does not take effect, as the end of a sentence.
fn problem(
    resource: &ConfigResource,
    key: &str,
    value: &str,
    statics: &StaticConfigs,
) -> Option<&'static str> {
    let is_per_broker = resource.kind == ConfigResourceType::Broker && !resource.name.is_empty();
    let is_tiered = key == "remote.storage.enable" && value.trim().eq_ignore_ascii_case("true");
    let is_absent = |listener: &str| {
        let listeners = statics.get("listeners").map_or("PLAINTEXT://", String::as_str);
        let prefix = format!("{listener}://");
        !listeners.split(',').any(|own| own.trim().to_lowercase().starts_with(&prefix))
    };
    Some(match Support::of_dynamic_key(resource.kind, key) {
        _ if limited_listener(key).is_some_and(is_absent) => {
            "has no effect: this broker has no listener with that lowercase name"
        }
        _ if is_per_broker && key == "unclean.leader.election.enable" => {
            "applies only while that node is the active controller; set it for all brokers"
        }
        Some(Support::Effective) if is_tiered && remote_dir_key(statics).is_none() => {
            "has no effect, and remote segments cannot be read; restart this broker with \
             remote.log.storage.system.enable=true"
        }
        Some(Support::Effective) => return None,
        Some(support) if support.is_implemented() => {
            "has no effect; set it in the properties file and restart"
        }
        Some(_) => "is accepted but has no effect",
        None => "is not known and is ignored",
    })
}
