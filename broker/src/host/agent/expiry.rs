//! Fires coordinator timeouts at the supervisor's request.

use std::sync::Arc;

use super::Agent;
use crate::core::Broker;
use crate::core::coordinators::expiry::Expiry;

/// The request for [`Broker::expire`]. Its argument is an [`Expiry`].
pub const EXPIRE: &str = "expire";

pub(in crate::host) fn serve_expiry(agent: &Agent, broker: &Arc<Broker>) {
    let broker = Arc::downgrade(broker);
    agent.serve(EXPIRE, move |expiry: Expiry| {
        let broker = broker.upgrade().ok_or("the broker has stopped")?;
        broker.expire(&expiry).map_err(|error| error.to_string())
    });
}
