//! Applies changes of the dynamic connection limits to the listeners.

use std::sync::Arc;

use controller::ClusterImage;
use parking_lot::Mutex;
use protocol::NodeId;

use crate::config::ConnectionConfigs;
use crate::core::settings::{StaticConfigs, broker_layers};
use crate::network::ConnectionQuota;

/// Keeps the listeners' limits in line with the metadata.
pub(super) struct ConnectionLimitUpdater {
    node: NodeId,
    quota: Arc<ConnectionQuota>,
    /// The configs most recently seen, which may still be waiting for DNS.
    latest: Mutex<Option<ConnectionConfigs>>,
}

impl ConnectionLimitUpdater {
    pub(super) fn new(node: NodeId, quota: Arc<ConnectionQuota>) -> Arc<Self> {
        Arc::new(Self { node, quota, latest: Mutex::default() })
    }

    /// Applies the limits in `image`: immediately, unless host names may have to be resolved.
    pub(super) fn on_metadata(self: &Arc<Self>, image: &ClusterImage, statics: &StaticConfigs) {
        let configs = ConnectionConfigs::of(&broker_layers(image, self.node, statics));
        if self.latest.lock().replace(configs.clone()).as_ref() == Some(&configs) {
            return;
        }
        if configs.may_resolve_names() {
            let updater = Arc::clone(self);
            tokio::task::spawn_blocking(move || updater.apply(&configs));
        } else {
            self.apply(&configs);
        }
    }

    fn apply(&self, configs: &ConnectionConfigs) {
        let (quotas, errors) = configs.parse();
        for error in errors {
            tracing::warn!("ignoring a connection limit: {error}");
        }
        // No client could connect to undo this. Kafka does not apply it either.
        if quotas.limits.per_ip == 0 && quotas.limits.per_ip_overrides.is_empty() {
            return tracing::warn!(
                "keeping the previous connection limits: max.connections.per.ip may be 0 only if \
                 max.connections.per.ip.overrides is set"
            );
        }
        let latest = self.latest.lock();
        if latest.as_ref() == Some(configs) {
            self.quota.update(quotas);
        }
    }
}
