//! Broker sessions: last heartbeat and metadata offset. They are not replicated, so a new active
//! controller gives every unfenced broker a fresh session.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use protocol::types::{BrokerEpoch, NodeId, Offset, Uuid};
use replication::time::Instant;

use crate::collections::insert_all;
use crate::image::ClusterImage;

#[derive(Clone, Debug)]
struct BrokerSession {
    epoch: BrokerEpoch,
    last: Instant,
    /// The last applied offset that the broker reported, or -1.
    metadata_offset: Offset,
    /// During controlled shutdown, the offset of the batch that moved its leaderships.
    shutdown_offset: Option<Offset>,
    /// The log directories that have failed during this session.
    failed_dirs: Vec<Uuid>,
}

/// The sessions of all brokers.
#[derive(Clone, Debug)]
pub(super) struct BrokerSessions {
    session_timeout: Duration,
    by_broker: BTreeMap<NodeId, BrokerSession>,
    /// The last epoch in which each broker completed a controlled shutdown.
    shut_down: BTreeMap<NodeId, BrokerEpoch>,
}

impl BrokerSessions {
    pub fn new(image: &ClusterImage, session_timeout: Duration, now: Instant) -> Self {
        let unfenced = image.brokers().filter(|broker| !broker.fenced).map(|broker| {
            let session = BrokerSession {
                epoch: broker.epoch,
                last: now,
                metadata_offset: Offset::NONE,
                // Any offset at or after the shutdown batch is safe.
                shutdown_offset: broker.in_controlled_shutdown.then_some(image.offset()),
                failed_dirs: Vec::new(),
            };
            (broker.id, session)
        });
        BrokerSessions {
            session_timeout,
            by_broker: insert_all(unfenced),
            shut_down: BTreeMap::new(),
        }
    }

    /// Renews a session on registration or heartbeat, even a late one (C01).
    pub fn touch(&mut self, broker: NodeId, epoch: BrokerEpoch, now: Instant) {
        let session = BrokerSession {
            epoch,
            last: now,
            metadata_offset: Offset::NONE,
            shutdown_offset: None,
            failed_dirs: Vec::new(),
        };
        let known = self.by_broker.entry(broker).or_insert(session.clone());
        if known.epoch == epoch {
            known.last = now;
        } else {
            *known = session;
        }
    }

    pub fn set_metadata_offset(&mut self, broker: NodeId, offset: Offset) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            session.metadata_offset = offset;
        }
    }

    pub fn add_failed_dirs(&mut self, broker: NodeId, dirs: Vec<Uuid>) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            session.failed_dirs.extend(dirs);
        }
    }

    pub fn has_failed_dir(&self, broker: NodeId, dir: Uuid) -> bool {
        self.by_broker.get(&broker).is_some_and(|session| session.failed_dirs.contains(&dir))
    }

    /// Starts a controlled shutdown that ends when every active broker has read `offset` (C03).
    pub fn begin_shutdown(&mut self, broker: NodeId, offset: Offset) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            session.shutdown_offset.get_or_insert(offset);
        }
    }

    /// Ends controlled shutdown on fencing, so that the next heartbeat permits exit immediately.
    pub fn end_shutdown(&mut self, broker: NodeId) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            session.shutdown_offset = None;
        }
    }

    pub fn shutdown_offset(&self, broker: NodeId) -> Option<Offset> {
        self.by_broker.get(&broker).and_then(|session| session.shutdown_offset)
    }

    pub fn remove(&mut self, broker: NodeId) {
        self.by_broker.remove(&broker);
    }

    /// Ends the session for good, so that the next incarnation can register immediately.
    pub fn complete_shutdown(&mut self, broker: NodeId, epoch: BrokerEpoch) {
        self.remove(broker);
        self.shut_down.insert(broker, epoch);
    }

    pub fn has_shut_down(&self, broker: NodeId, epoch: BrokerEpoch) -> bool {
        self.shut_down.get(&broker) == Some(&epoch)
    }

    /// Whether `broker` has an unexpired session in `epoch`.
    pub fn has_valid_session(&self, broker: NodeId, epoch: BrokerEpoch, now: Instant) -> bool {
        self.by_broker.get(&broker).is_some_and(|session| {
            session.epoch == epoch && now.since(session.last) < self.session_timeout
        })
    }

    /// See [`super::stepping::hash_state`].
    pub fn hash_broker(
        &self,
        broker: NodeId,
        epoch: BrokerEpoch,
        now: Instant,
        hasher: &mut impl Hasher,
    ) {
        let Self { by_broker, session_timeout: _, shut_down: _ } = self;
        (self.has_valid_session(broker, epoch, now), self.has_shut_down(broker, epoch))
            .hash(hasher);
        if let Some(session) = by_broker.get(&broker) {
            // The offsets only time the handover of a controlled shutdown, which the caller skips.
            let BrokerSession {
                failed_dirs,
                epoch: _,
                last: _,
                metadata_offset: _,
                shutdown_offset: _,
            } = session;
            failed_dirs.iter().for_each(|dir| dir.hash(hasher));
        }
    }

    /// The unfenced brokers whose sessions have expired.
    pub fn expired(&self, image: &ClusterImage, now: Instant) -> Vec<NodeId> {
        let expired = image.brokers().filter(|broker| {
            !broker.fenced && !self.has_valid_session(broker.id, broker.epoch, now)
        });
        expired.map(|broker| broker.id).collect()
    }

    /// The unfenced broker whose session expired first, if any.
    pub fn stalest(&self, image: &ClusterImage, now: Instant) -> Option<NodeId> {
        self.expired(image, now).into_iter().min_by_key(|id| {
            (self.by_broker.get(id).map_or(Instant::ZERO, |session| session.last), *id)
        })
    }

    /// The lowest metadata offset among active brokers, if there are any.
    pub fn lowest_active_offset(&self, image: &ClusterImage) -> Option<Offset> {
        let active = image.brokers().filter(|broker| broker.is_active());
        active
            .map(|broker| {
                let session = self.by_broker.get(&broker.id);
                session.map_or(Offset::NONE, |session| session.metadata_offset)
            })
            .min()
    }
}
