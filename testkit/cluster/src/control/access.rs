//! Decides whether a cluster's control API requires a token.
//!
//! The API reads and writes every topic as a super user. So a cluster that authenticates or
//! authorizes its clients gets a random token, unless its owner has chosen one.

use std::sync::{Arc, OnceLock};

use broker::config::{BrokerConfig, Endpoint};
use broker::tls::ClientAuth;

use super::ControlToken;
use crate::supervisor_listener::LISTENER as SUPERVISOR_LISTENER;

/// The token of one cluster. Clones share it, because a remote node may need one while the API is
/// already being served. Once there is a token, it never changes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Access {
    chosen: Option<ControlToken>,
    generated: Arc<OnceLock<ControlToken>>,
}

impl Access {
    pub(crate) fn new(chosen: Option<ControlToken>) -> Self {
        Self { chosen, generated: Arc::default() }
    }

    /// Generates a token unless there is one.
    pub(crate) fn restrict(&self) {
        if self.chosen.is_none() {
            self.generated.get_or_init(ControlToken::random);
        }
    }

    /// The token that requests must carry.
    pub(crate) fn required(&self) -> Option<&ControlToken> {
        self.chosen().or(self.generated())
    }

    /// The token that the owner has set. Remote nodes must have it too.
    pub(crate) fn chosen(&self) -> Option<&ControlToken> {
        self.chosen.as_ref()
    }

    pub(crate) fn generated(&self) -> Option<&ControlToken> {
        self.generated.get()
    }
}

/// Whether a node has an authorizer, or authenticates clients with SASL or certificates.
pub(crate) fn restricts_clients(config: &BrokerConfig) -> bool {
    let authenticates = |endpoint: &Endpoint| {
        let tls = config.listeners.tls.get(&endpoint.listener);
        endpoint.protocol.uses_sasl() || tls.is_some_and(|tls| tls.client_auth != ClientAuth::None)
    };
    let is_for_clients = |endpoint: &&Endpoint| endpoint.listener != SUPERVISOR_LISTENER;
    let authorizer = config.properties.get("authorizer.class.name");
    authorizer.is_some_and(|class| !class.trim().is_empty())
        || config.listeners.broker.iter().filter(is_for_clients).any(authenticates)
}
