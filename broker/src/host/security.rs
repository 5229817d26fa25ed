//! A node's TLS and SASL configuration, for its listeners and for connections to other nodes.
//!
//! As in Kafka, key and trust stores are reloaded whenever this broker's dynamic configuration is
//! altered, even to the same value (KIP-226). Only new connections are affected.
//!
//! An unusable store never replaces the active one. The request is rejected or, if the file changed
//! after validation, a warning is logged. When the value is unchanged and only the file is bad,
//! Kafka reports success; Highwater rejects the request so that the problem is noticed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use controller::config::{ConfigResource, STORE_KEYS};
use controller::handshake::{Acceptor, Authentication, Connector};
use controller::image::ConfigMap;
use controller::rpc::ControlSecurity;
use controller::{ClusterImage, ImageDelta};
use fetcher::{Dial, Dialing, Opening, Session, Wire};
use parking_lot::Mutex;
use protocol::NodeId;
use rustls::{ClientConfig, ServerConfig};
use security::scram::UserCredential;
use tokio::sync::watch;

use super::errors::StartError;
use super::users;
use crate::config::{BrokerConfig, Endpoint, listener_prefix, reload_tls_settings};
use crate::core::host::Certificates;
use crate::network::{BoundListeners, KernelTls};
use crate::tls::{
    TlsError, TlsSettings, check_names_kept, client_config, date_warnings, server_config,
};

/// The security state of a node. Empty if all listeners are PLAINTEXT.
pub(super) struct NodeSecurity {
    node: NodeId,
    /// The static configuration.
    properties: BTreeMap<String, String>,
    /// The TLS listeners that this node accepts on or connects to, by name.
    listeners: BTreeMap<String, ListenerTls>,
    /// How the listeners that are not PLAINTEXT identify their clients, by name.
    authentication: BTreeMap<String, Arc<Authentication>>,
    /// `highwater.initial.scram.users`.
    pub(super) initial_users: Vec<UserCredential>,
    /// The broker's listeners with TLS.
    broker_listeners: Vec<String>,
    /// Kernel TLS capabilities for the broker's listeners.
    kernel: Option<Arc<KernelTls>>,
    /// The connector for inter-broker connections.
    to_brokers: Option<Connector>,
    /// The handshakes for the controller listener and for connections to controllers.
    pub(super) control: ControlSecurity,
}

impl std::fmt::Debug for NodeSecurity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeSecurity").field("listeners", &self.listeners).finish_non_exhaustive()
    }
}

/// A listener's active settings, and the channels that publish reloaded configurations.
#[derive(Debug)]
struct ListenerTls {
    active: Mutex<TlsSettings>,
    server: Option<watch::Sender<Arc<ServerConfig>>>,
    client: Option<watch::Sender<Arc<ClientConfig>>>,
}

/// A validated configuration that is not yet active.
struct Prepared {
    settings: TlsSettings,
    server: Option<Arc<ServerConfig>>,
    client: Option<Arc<ClientConfig>>,
}

impl NodeSecurity {
    pub(super) fn of(config: &BrokerConfig) -> Result<Self, StartError> {
        let listeners = &config.listeners;
        let is_ssl = |endpoint: &&Endpoint| endpoint.protocol.uses_tls();
        let mut settings =
            config.authentication().map_err(|error| StartError::Properties(error.to_string()))?;
        let control = listeners.controller.first().map(|own| &own.listener);
        if let Some(control) = control.and_then(|name| settings.listeners.get_mut(name)) {
            control.initial_users = users::stored_or(config, &settings.initial_users)?;
        }
        let authentication = settings.listeners.into_iter();
        let mut security = NodeSecurity {
            node: config.node_id,
            properties: config.properties.clone(),
            listeners: BTreeMap::new(),
            authentication: authentication.map(|(name, own)| (name, Arc::new(own))).collect(),
            initial_users: settings.initial_users,
            broker_listeners: Vec::new(),
            kernel: None,
            to_brokers: None,
            control: ControlSecurity::default(),
        };
        for endpoint in listeners.broker.iter().filter(is_ssl) {
            security.broker_listeners.push(endpoint.listener.clone());
        }
        security.kernel = security.kernel_tls(config.kernel_tls);
        let accepting = security.broker_listeners.iter();
        let accepting = accepting.chain(listeners.controller.first().map(|own| &own.listener));
        let accepting: Vec<String> = accepting.cloned().collect();
        let inter_broker = Some(&listeners.inter_broker_name);
        let to_brokers = inter_broker.filter(|_| !listeners.broker.is_empty());
        let to_controllers = listeners.controller_names.first();
        for (name, settings) in &listeners.tls {
            let accepts = accepting.contains(name);
            let connects = [to_brokers, to_controllers].contains(&Some(name));
            let tls = ListenerTls::of(settings, accepts, connects)?;
            security.listeners.insert(name.clone(), tls);
            warn_about_expiry(name, settings);
        }
        security.to_brokers = to_brokers.and_then(|name| security.connector(name));
        security.control.client = to_controllers.and_then(|name| security.connector(name));
        security.control.server = control.and_then(|name| {
            let authentication = Arc::clone(security.authentication.get(name)?);
            Some(Acceptor::authenticating(security.acceptor(name), authentication))
        });
        Ok(security)
    }

    /// Probes for kernel TLS if any broker listener uses TLS, and logs the result.
    fn kernel_tls(&self, is_allowed: bool) -> Option<Arc<KernelTls>> {
        let listeners = self.broker_listeners.join(",");
        if listeners.is_empty() {
            return None;
        }
        let off = || "highwater.kernel.tls.enable is false".to_owned();
        match is_allowed.then(KernelTls::probe).unwrap_or_else(|| Err(off())) {
            Ok(kernel) => {
                tracing::info!(listeners, "using kernel TLS for {kernel}");
                Some(Arc::new(kernel))
            }
            Err(reason) => {
                tracing::info!(listeners, "using userspace TLS: {reason}");
                None
            }
        }
    }

    fn acceptor(&self, listener: &str) -> Option<Acceptor> {
        let server = self.listeners.get(listener)?.server.as_ref()?;
        Some(Acceptor::new(server.subscribe()))
    }

    fn connector(&self, listener: &str) -> Option<Connector> {
        let client = self.listeners.get(listener).and_then(|tls| tls.client.as_ref());
        let tls = client.map(|client| Connector::new(client.subscribe()));
        let Some(login) = self.authentication.get(listener).and_then(|own| own.login.clone())
        else {
            return tls;
        };
        // The fault proxy identifies a node by the client id of its first request.
        Some(Connector::authenticating(tls, login, &format!("broker-{}-sasl", self.node)))
    }

    /// The dialer for inter-broker connections, if they use TLS or SASL.
    pub(super) fn inter_broker_dialer(&self) -> Option<Arc<dyn Dial>> {
        self.to_brokers.clone().map(|connector| Arc::new(Dialer(connector)) as Arc<dyn Dial>)
    }

    /// Enables TLS and authentication on the listeners configured for them.
    pub(super) fn secure(&self, bound: &mut BoundListeners) {
        for (name, authentication) in &self.authentication {
            bound.authenticate(name, authentication);
        }
        for name in &self.broker_listeners {
            if let Some(acceptor) = self.acceptor(name) {
                bound.encrypt(name, &acceptor, self.kernel.as_ref());
            }
        }
    }

    /// The store keys in `configs` whose prefix matches no TLS listener.
    fn unused_store_keys<'a>(&self, configs: &'a ConfigMap) -> Vec<&'a str> {
        let prefixes: Vec<String> =
            self.listeners.keys().map(|name| listener_prefix(name)).collect();
        let is_unused = |key: &&str| {
            STORE_KEYS.iter().any(|store| key.ends_with(store))
                && !prefixes.iter().any(|prefix| key.starts_with(prefix))
        };
        configs.keys().map(String::as_str).filter(is_unused).collect()
    }

    /// Reloads the stores if this broker's dynamic configuration was altered.
    pub(super) fn on_metadata(&self, image: &ClusterImage, delta: &ImageDelta) {
        let own = ConfigResource::broker(self.node);
        if !delta.changed_configs.contains(&own) {
            return;
        }
        let configs = image.configs(&own).cloned().unwrap_or_default();
        for key in self.unused_store_keys(&configs) {
            tracing::warn!(key, "dynamic configuration has no effect: it names no TLS listener");
        }
        for (listener, tls) in &self.listeners {
            match tls.prepare(&self.properties, &configs, listener) {
                Ok(None) => {}
                Ok(Some(prepared)) => {
                    warn_about_expiry(listener, &prepared.settings);
                    tls.activate(prepared);
                    tracing::info!(
                        listener,
                        "reloaded TLS keys and certificates for new connections"
                    );
                }
                Err(error) => tracing::warn!(
                    listener,
                    "cannot reload TLS keys and certificates; keeping the current ones: {error}"
                ),
            }
        }
    }
}

/// Adapts a connector to the fetcher's [`Dial`] trait.
#[derive(Debug)]
struct Dialer(Connector);

impl Dial for Dialer {
    fn dial<'a>(&'a self, host: &'a str, port: u16) -> Dialing<'a> {
        Box::pin(async move { Ok(Box::new(self.0.connect(host, port).await?) as Box<dyn Wire>) })
    }

    fn open<'a>(&'a self, host: &'a str, port: u16) -> Opening<'a> {
        Box::pin(async move {
            let stream = self.0.connect(host, port).await?;
            let renew_after = stream.renew_after();
            Ok(Session::new(Box::new(stream), renew_after))
        })
    }
}

impl Certificates for NodeSecurity {
    fn check(&self, configs: &ConfigMap, changed: &[&str]) -> Result<(), String> {
        for (listener, tls) in &self.listeners {
            let prefix = listener_prefix(listener);
            let is_store = |key: &&str| {
                key.strip_prefix(&prefix).is_some_and(|base| STORE_KEYS.contains(&base))
            };
            if changed.iter().any(is_store) {
                let prepared = tls.prepare(&self.properties, configs, listener);
                prepared.map_err(|error| format!("listener {listener}: {error}"))?;
            }
        }
        Ok(())
    }
}

impl ListenerTls {
    fn of(settings: &TlsSettings, accepts: bool, connects: bool) -> Result<Self, TlsError> {
        let server = accepts.then(|| server_config(settings)).transpose()?;
        let client = connects.then(|| client_config(settings)).transpose()?;
        Ok(Self {
            active: Mutex::new(settings.clone()),
            server: server.map(watch::Sender::new),
            client: client.map(watch::Sender::new),
        })
    }

    /// Loads and validates the settings that `configs` would produce. Returns `None` if they equal
    /// the active ones.
    fn prepare(
        &self,
        properties: &BTreeMap<String, String>,
        configs: &ConfigMap,
        listener: &str,
    ) -> Result<Option<Prepared>, String> {
        let mut settings = reload_tls_settings(properties, configs, listener)?;
        let active = self.active.lock().clone();
        // This is not dynamic, and startup has applied the listener's protocol to it.
        settings.client_auth = active.client_auth;
        if active == settings {
            return Ok(None);
        }
        let server = self.server.as_ref().map(|_| server_config(&settings)).transpose();
        let client = self.client.as_ref().map(|_| client_config(&settings)).transpose();
        let to_error = |error: TlsError| error.to_string();
        let (server, client) = (server.map_err(to_error)?, client.map_err(to_error)?);
        check_names_kept(&active, &settings).map_err(to_error)?;
        Ok(Some(Prepared { settings, server, client }))
    }

    fn activate(&self, prepared: Prepared) {
        if let (Some(sender), Some(config)) = (&self.server, prepared.server) {
            sender.send_replace(config);
        }
        if let (Some(sender), Some(config)) = (&self.client, prepared.client) {
            sender.send_replace(config);
        }
        *self.active.lock() = prepared.settings;
    }
}

fn warn_about_expiry(listener: &str, settings: &TlsSettings) {
    for line in date_warnings(settings, SystemTime::now()) {
        tracing::warn!(listener, "{line}");
    }
}

#[cfg(test)]
mod tests;
