//! The released names of `rpc`, and the constructors that take the released [`HostConfig`].

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use protocol::{NodeId, RequestBody};
use replication::trace::{NoTrace, TraceSink};
use tokio::net::TcpListener;

use super::node::Reply;
use crate::node::NodeConfig;
use crate::quorum::WriteHook;
pub use crate::rpc::host::HANDOVER_TIMEOUT as HANDOVER_PATIENCE;
use crate::rpc::{
    CallFailure, ControlSecurity, ControllerHandle, ControllerHost, ControllerHostConfig,
    HostError, MonotonicClock,
};
use crate::state::RequestContext;

/// The released form of [`ControllerHostConfig`].
#[derive(Clone, Debug)]
pub struct HostConfig {
    pub cluster_id: String,
    pub node: NodeConfig,
    pub folder: PathBuf,
    pub peers: BTreeMap<NodeId, String>,
    pub address: String,
    pub clock: MonotonicClock,
    pub security: ControlSecurity,
    pub handover_patience: Duration,
}

impl From<HostConfig> for ControllerHostConfig {
    fn from(config: HostConfig) -> Self {
        Self {
            cluster_id: config.cluster_id,
            node: config.node,
            dir: config.folder,
            peers: config.peers,
            address: config.address,
            clock: config.clock,
            security: config.security,
            handover_timeout: config.handover_patience,
        }
    }
}

#[doc(hidden)]
impl ControllerHost {
    pub async fn start(config: HostConfig, listener: TcpListener) -> Result<Self, HostError> {
        Self::start_traced(config, listener, Arc::new(NoTrace)).await
    }

    pub async fn start_traced(
        config: HostConfig,
        listener: TcpListener,
        trace: Arc<dyn TraceSink>,
    ) -> Result<Self, HostError> {
        Self::start_with_hook(config, listener, trace, WriteHook::default()).await
    }

    pub async fn start_with_hook(
        config: HostConfig,
        listener: TcpListener,
        trace: Arc<dyn TraceSink>,
        hook: WriteHook,
    ) -> Result<Self, HostError> {
        Self::spawn(config.into(), listener, trace, hook).await
    }
}

#[doc(hidden)]
impl ControllerHandle {
    pub async fn call(
        &self,
        context: RequestContext,
        api_version: i16,
        body: RequestBody,
    ) -> Result<Reply, CallFailure> {
        self.request(context, api_version, body).await.map(Reply::from)
    }
}
