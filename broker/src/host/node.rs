//! A node with the broker role, the controller role or both. Components start in dependency order
//! and stop in reverse, after a controlled shutdown has moved leadership away (C03).

use std::mem::ManuallyDrop;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use controller::internal::rules_of;
use controller::node::NodeStatus;
use controller::rpc::{ControllerHandle, ControllerHost, MonotonicClock};
use controller::tasks::TaskGroup;
use fetcher::host::run_blocking;
use protocol::{Offset, UnknownTaggedField};
use storage::LogDir;
use tokio::sync::watch;

use super::agent::{AgentTask, serve_expiry, serve_view};
use super::broker::{NodeServices, RunningBroker};
use super::errors::{FatalError, StartError};
use super::log_dirs::{LockedDirs, lock_dirs, make_dirs_absolute};
use super::observability::{Endpoint, Observability};
use super::options::NodeOptions;
use super::quorum::ControllerStart;
use super::security::NodeSecurity;
#[allow(deprecated)]
use crate::compat::host::CoreHandle;
use crate::config::BrokerConfig;
use crate::core::Broker;
use crate::metrics::TraceRole;
use crate::open_files;

type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A running node.
pub struct Node {
    broker: ManuallyDrop<Option<RunningBroker>>,
    controller: ManuallyDrop<Option<ControllerHost>>,
    /// Empty unless the released `Node::core` was called.
    #[allow(deprecated)]
    pub(crate) core_handle: CoreHandle,
    observability: Arc<Observability>,
    metrics: Option<Endpoint>,
    tasks: TaskGroup,
    _agent: Option<AgentTask>,
    /// Held for their locks.
    _locked: Vec<LogDir>,
}

impl Node {
    /// Starts the node. On return its ports are bound; the broker serves requests once it has
    /// registered and caught up with the metadata. If Kafka's tool formatted a broker-only node's
    /// directory and it has logs, this waits for the controllers to confirm that they are ours.
    ///
    /// # Errors
    /// See [`StartError`]. Nothing is left running after an error.
    pub async fn start(config: BrokerConfig, options: NodeOptions) -> Result<Node, StartError> {
        Self::start_boxed(config, options, Vec::new()).await
    }

    /// The broker's core, if the node is a broker.
    pub fn broker(&self) -> Option<&Arc<Broker>> {
        self.broker.as_ref().map(|broker| &broker.core)
    }

    /// The local controller, if the node has one.
    pub fn controller(&self) -> Option<ControllerHandle> {
        self.controller.as_ref().map(ControllerHost::handle)
    }

    /// The bound address of a broker listener.
    pub fn address(&self, listener: &str) -> Option<SocketAddr> {
        self.broker.as_ref().and_then(|broker| broker.addresses.get(listener).copied())
    }

    /// The bound address of the metrics endpoint, if enabled.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics.as_ref().map(Endpoint::address)
    }

    /// Watches the local controller, if any. The channel closes once the controller has stopped and
    /// closed its files.
    pub fn controller_status(&self) -> Option<watch::Receiver<NodeStatus>> {
        self.controller.as_ref().map(|controller| controller.handle().status())
    }

    /// Watches the last metadata offset applied by the broker.
    pub fn applied_metadata(&self) -> Option<watch::Receiver<Offset>> {
        self.broker.as_ref().map(|broker| broker.applied.clone())
    }

    /// Waits for a fatal failure: a task that panicked or cannot continue, an unrecoverable
    /// controller error, or the loss of log directories that the broker cannot run without (C08).
    pub async fn wait_for_failure(&mut self) -> FatalError {
        self.failed_boxed().await
    }

    /// Performs a controlled shutdown of the broker and leaves the controller running. To stop a
    /// whole cluster, stop all brokers first, while the quorum is still available.
    pub async fn stop_broker(&mut self) {
        self.stop_broker_boxed().await;
    }

    /// Performs a controlled shutdown of the broker, then stops the controller.
    pub async fn stop(self) {
        self.stop_boxed().await;
    }
}

// The body of an `async fn` is compiled in every crate that awaits it, along with all the generic
// code it reaches: here, the whole broker. Boxing behind plain functions compiles it once.
impl Node {
    #[inline(never)]
    pub(crate) fn start_boxed(
        mut config: BrokerConfig,
        mut options: NodeOptions,
        registration_fields: Vec<UnknownTaggedField>,
    ) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(TaskGroup::current().scope(async move {
            replication::bugs::disable();
            tracing::info!(id = %config.node_id, "following {}", rules_of(&config.properties).title());
            open_files::raise_limit();
            make_dirs_absolute(&mut config.log);
            let config = super::initial_voters::with_initial_voters(config).await?;
            super::initial_voters::log_if_joining(&config);
            let clock = MonotonicClock::start();
            let observability = Observability::prepare(&config, &options.cluster_id, clock)?;
            let security = Arc::new(NodeSecurity::of(&config)?);
            let listener = observability.bind(&config).await?;
            let agent_task = AgentTask::connect(&config).await;
            let agent = agent_task.as_ref().map(|task| task.agent().clone());
            if let Some(task) = &agent_task {
                options.trace = task.trace_sink(options.trace);
            }
            super::kafka_data::verify(&config, &options.cluster_id, &security).await?;
            let dirs = run_blocking(|| lock_dirs(&config, &options.cluster_id))?;
            let controller = if config.roles.controller {
                let options = observability.with_trace_sinks(TraceRole::Controller, &options);
                let directory_id = dirs.metadata_directory_id(&config);
                let write_hook = dirs.write_hook.clone();
                let start = ControllerStart { config: &config, directory_id, clock, write_hook };
                Some(start.controller(&options, &security).await?)
            } else {
                None
            };
            let LockedDirs { logs, locked, .. } = dirs;
            let broker = if config.roles.broker {
                let options = observability.with_trace_sinks(TraceRole::Broker, &options);
                let services = NodeServices {
                    security: &security,
                    observability: &observability,
                    controller: controller.as_ref(),
                    agent: agent.as_ref(),
                    registration_fields: &registration_fields,
                };
                Some(RunningBroker::start(&config, &options, services, clock, logs).await?)
            } else {
                None
            };
            if let Some(agent) = &agent {
                let core = broker.as_ref().map(|broker| &broker.core);
                serve_view(agent, &config, core, controller.as_ref());
                if let Some(core) = core {
                    serve_expiry(agent, core);
                }
            }
            let metrics = observability.serve(listener, &config, controller.as_ref());
            Ok(Node {
                broker: ManuallyDrop::new(broker),
                controller: ManuallyDrop::new(controller),
                #[allow(deprecated)]
                core_handle: CoreHandle::default(),
                observability,
                metrics,
                tasks: TaskGroup::current(),
                _agent: agent_task,
                _locked: locked,
            })
        }))
    }

    #[inline(never)]
    fn failed_boxed(&mut self) -> BoxFuture<'_, FatalError> {
        Box::pin(async move {
            let broker = &mut *self.broker;
            let dirs_failed = async {
                if let Some(broker) = broker
                    && let Ok(failure) = broker.dirs_failed.wait_for(Option::is_some).await
                    && let Some(failure) = failure.clone()
                {
                    return FatalError::from(failure);
                }
                std::future::pending().await
            };
            let controller = &mut *self.controller;
            let controller_failed = async {
                match controller {
                    Some(controller) => controller.wait_for_failure().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                failure = self.tasks.failed() => failure.into(),
                error = controller_failed => error.into(),
                failure = dirs_failed => failure,
            }
        })
    }

    #[inline(never)]
    fn stop_broker_boxed(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(broker) = self.broker.take() {
                broker.stop().await;
                drop(std::mem::take(&mut self.core_handle));
            }
            self.observability.flush().await;
        })
    }

    #[inline(never)]
    fn stop_boxed(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.stop_broker().await;
            if let Some(controller) = self.controller.take()
                && let Err(error) = controller.stop().await
            {
                tracing::error!(%error, "the controller did not stop cleanly");
            }
            if let Some(metrics) = self.metrics.take() {
                metrics.stop().await;
            }
        })
    }
}

// Drop glue is also compiled in each calling crate. `ManuallyDrop` keeps that of the two roles here.
impl Drop for Node {
    #[inline(never)]
    fn drop(&mut self) {
        *self.broker = None;
        *self.controller = None;
        self.observability.flush_events();
    }
}
