//! The connections that carry share sessions.
//!
//! Other simulated requests have a connection each. A share session ends with its connection, so a
//! member's ShareFetch and ShareAcknowledge requests to a broker share one, until a request fails or
//! the client closes it. The close is a message, which can overtake a request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::{NodeId, RequestBody};

use super::network::{Address, MessageBody, MessageKind, SimMessage};
use super::world::Simulation;

/// The ends of a connection.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Endpoints {
    client: u32,
    node: NodeId,
    pub(super) group: String,
    pub(super) member: String,
}

/// A connection's id is the RPC id of its first request.
#[derive(Debug, Default)]
pub(super) struct ShareConnections {
    /// The connections that their clients still use.
    open: BTreeMap<Arc<Endpoints>, u64>,
    by_request: BTreeMap<u64, (u64, Arc<Endpoints>)>,
    /// The connections that their brokers have seen end.
    closed: BTreeSet<u64>,
}

impl ShareConnections {
    /// Puts a request on its member's connection, if it belongs to a share session.
    pub(super) fn on_send(&mut self, rpc: u64, client: u32, node: NodeId, body: &RequestBody) {
        let (group, member) = match body {
            RequestBody::ShareFetch(request) => (&request.group_id, &request.member_id),
            RequestBody::ShareAcknowledge(request) => (&request.group_id, &request.member_id),
            _ => return,
        };
        let [group, member] = [group, member].map(|id| id.clone().unwrap_or_default());
        let entry = self.open.entry(Arc::new(Endpoints { client, node, group, member }));
        let endpoints = entry.key().clone();
        self.by_request.insert(rpc, (*entry.or_insert(rpc), endpoints));
    }

    pub(super) fn id(&self, rpc: u64) -> Option<u64> {
        self.by_request.get(&rpc).map(|(id, _)| *id)
    }

    pub(super) fn endpoints(&self, rpc: u64) -> Option<Arc<Endpoints>> {
        self.by_request.get(&rpc).map(|(_, endpoints)| endpoints.clone())
    }

    pub(super) fn is_closed(&self, rpc: u64) -> bool {
        self.id(rpc).is_some_and(|id| self.closed.contains(&id))
    }
}

impl Simulation {
    /// Closes the client's end of a request's connection.
    pub(super) fn close_share_connection(&mut self, rpc: u64) {
        let ShareConnections { open, by_request, .. } = &mut self.share_connections;
        let Some((id, endpoints)) = by_request.get(&rpc) else { return };
        if open.get(endpoints) == Some(id) {
            open.remove(endpoints);
            let (from, to) = (Address::Client(endpoints.client), Address::Node(endpoints.node));
            let (kind, payload) = (MessageKind::Close, MessageBody::Close(*id));
            self.transmit(SimMessage { from, to, kind, payload });
        }
    }

    /// Closes all of a client's connections, and abandons its requests.
    pub(super) fn close_share_connections(&mut self, client: u32) {
        self.abandon_all_of(Address::Client(client));
        let own = self.share_connections.open.iter().filter(|(ends, _)| ends.client == client);
        for id in own.map(|(_, id)| *id).collect::<Vec<_>>() {
            self.close_share_connection(id);
        }
    }

    /// Closes the broker's end of a request's connection.
    pub(super) fn on_share_connection_closed(&mut self, node: NodeId, rpc: u64) {
        let Some(id) = self.share_connections.id(rpc) else { return };
        self.share_connections.closed.insert(id);
        self.observe_share_session_end(node, rpc);
        if let Some(process) = self.process(node).filter(|process| process.closed_by.is_none()) {
            process.connections.gone(rpc);
            process.broker.on_connection_closed(id);
        }
    }
}
