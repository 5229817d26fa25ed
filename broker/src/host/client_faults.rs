//! Connects a broker's client faults to its supervisor, which publishes them and counts their hits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use controller::tasks::TaskGroup;
use serde::Deserialize;
use serde_json::json;
use tokio::runtime::Handle;

use super::agent::Agent;
use crate::core::client_faults::rule::RuleSet;
use crate::core::client_faults::{Arbiter, CLAIM_CALL, METADATA_CALL, RULES_KEY, Verdict};
use crate::handlers::client_service::ClientService;
use crate::network::ConnectionResetter;

/// Gets verdicts over the agent link.
struct RemoteArbiter {
    agent: Agent,
    runtime: Handle,
    group: TaskGroup,
    /// Whether the supervisor takes the connection with a claim. A remote one may be older.
    takes_connection: AtomicBool,
}

/// What the supervisor publishes.
#[derive(Deserialize)]
struct Published {
    #[serde(flatten)]
    rules: RuleSet,
    #[serde(default)]
    takes_connection: bool,
}

impl Arbiter for RemoteArbiter {
    fn claim(&self, id: u64, reply: Box<dyn FnOnce(Verdict) + Send>) {
        self.claim_on(id, None, reply);
    }

    fn claim_on(&self, id: u64, connection: Option<u64>, reply: Box<dyn FnOnce(Verdict) + Send>) {
        let (agent, group) = (self.agent.clone(), self.group.clone());
        let claim = if self.takes_connection.load(Ordering::Relaxed) {
            json!((id, connection))
        } else {
            json!(id)
        };
        self.runtime.spawn(async move {
            let verdict = agent.call::<Verdict>(CLAIM_CALL, &claim).await;
            let verdict = verdict.unwrap_or_else(|error| {
                tracing::debug!(id, error, "no verdict for a client fault; serving the request");
                Verdict::default()
            });
            // The request's handler runs here. If it panics, the group stops the node.
            let _ = group.run("a request with a client fault", || reply(verdict));
        });
    }
}

/// Installs the published faults, now and whenever they change. Call it before serving requests.
pub(super) fn attach(
    agent: &Agent,
    core: &Arc<dyn ClientService>,
    connections: ConnectionResetter,
) {
    let (runtime, group) = (Handle::current(), TaskGroup::current());
    let takes_connection = AtomicBool::new(false);
    let remote = Arc::new(RemoteArbiter { agent: agent.clone(), runtime, group, takes_connection });
    let (arbiter, broker): (Arc<dyn Arbiter>, _) = (remote.clone(), Arc::downgrade(core));
    agent.subscribe(RULES_KEY, move |Published { rules, takes_connection }| {
        remote.takes_connection.store(takes_connection, Ordering::Relaxed);
        let Some(broker) = broker.upgrade() else { return };
        for filter in broker.client_faults().set_rules(rules, &arbiter) {
            connections.reset(&|client_id| filter.matches_connection(broker.node(), client_id));
        }
    });
    let broker = Arc::downgrade(core);
    agent.serve(METADATA_CALL, move |(): ()| {
        let metadata = broker.upgrade().ok_or("the broker has stopped")?.metadata();
        Ok((metadata.offset().get(), metadata.image.to_snapshot().to_bytes().to_vec()))
    });
}
