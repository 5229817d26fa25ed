//! State shared by all proxied connections: faults, connection counts and fetch sessions.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::connection::Endpoints;
use super::faults::FaultTable;
use super::mirror::LinkCounts;
use crate::agent::Agents;
use crate::sessions::FollowerSession;
use crate::{NodeId, Plane};

pub(super) type Link = (Option<NodeId>, NodeId, Plane);

#[derive(Debug)]
pub(super) struct FaultRegistry {
    table: Mutex<FaultTable>,
    /// Incremented whenever the faults change.
    version: watch::Sender<u64>,
    connections: Mutex<BTreeMap<Link, usize>>,
    /// The most recent fetch session, by follower and leader.
    sessions: Mutex<BTreeMap<(NodeId, NodeId), FollowerSession>>,
    /// The links to remote nodes, whose proxies copy the table. Locked while it is changed and
    /// published, so that they end up with the last change.
    pub(super) mirrors: Mutex<Option<Agents>>,
    /// The latest report of each of those proxies.
    pub(super) remote_counts: Mutex<BTreeMap<NodeId, LinkCounts>>,
}

/// Keeps a connection counted until it is dropped.
pub(super) struct ConnectionGuard<'a> {
    registry: &'a FaultRegistry,
    link: Link,
}

impl FaultRegistry {
    pub(super) fn new() -> Self {
        Self {
            table: Mutex::default(),
            version: watch::Sender::new(0),
            connections: Mutex::default(),
            sessions: Mutex::default(),
            mirrors: Mutex::default(),
            remote_counts: Mutex::default(),
        }
    }

    /// Accesses the fault table without waking connections.
    pub(super) fn with<T>(&self, access: impl FnOnce(&mut FaultTable) -> T) -> T {
        access(&mut self.table.lock())
    }

    /// Changes the fault table and wakes every connection.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut FaultTable) -> T) -> T {
        let result = self.with(change);
        self.version.send_modify(|version| *version += 1);
        result
    }

    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    pub(super) fn count(&self, endpoints: &Endpoints) -> ConnectionGuard<'_> {
        let link = (endpoints.dialer, endpoints.target, endpoints.plane);
        *self.connections.lock().entry(link).or_default() += 1;
        ConnectionGuard { registry: self, link }
    }

    pub(super) fn record_session(&self, endpoints: &Endpoints, session: FollowerSession) {
        if let Some(follower) = endpoints.dialer {
            self.sessions.lock().insert((follower, endpoints.target), session);
        }
    }

    pub(super) fn session(&self, follower: NodeId, leader: NodeId) -> Option<FollowerSession> {
        self.sessions.lock().get(&(follower, leader)).copied()
    }

    pub(super) fn connections(&self) -> BTreeMap<Link, usize> {
        let mut connections = self.connections.lock().clone();
        for counts in self.remote_counts.lock().values() {
            connections.extend(counts.connections.iter().copied());
        }
        connections
    }
}

impl Drop for ConnectionGuard<'_> {
    fn drop(&mut self) {
        let mut connections = self.registry.connections.lock();
        if let Some(count) = connections.get_mut(&self.link) {
            *count -= 1;
            if *count == 0 {
                connections.remove(&self.link);
            }
        }
    }
}
