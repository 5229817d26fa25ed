//! Share sessions (KIP-932): the partitions that one member of a share group fetches from a broker.
//!
//! They have their own shard of the cache, so they never evict or delay a fetch session. They share
//! its partition sets, rotation (S05), topic ids (S07) and epoch sequence (S01), and differ in this:
//!
//! - The key is the group and member, not an id that the broker chooses.
//! - A session lasts until it is closed or replaced, or until the connection that opened it closes.
//!   It may be empty, and a full shard rejects new sessions instead of evicting old ones.
//! - A response has no offsets, so a partition is news only if it has records or an error, has just
//!   been added, or has recovered from an error.
//!
//! Invariant: `by_connection` refers only to current entries of `sessions`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use protocol::{ErrorCode, LeaderEpoch, Offset, SessionEpoch, TopicId};

use super::context::{TopicNames, lock};
use super::partitions::{PartitionSet, PartitionSlot};
use super::{PartitionFetch, PartitionKey, TopicKey};

/// The share partition, not the member, chooses the fetch offset.
const NO_PARAMETERS: PartitionFetch = PartitionFetch {
    fetch_offset: Offset::NONE,
    log_start_offset: Offset::NONE,
    max_bytes: i32::MAX,
    current_leader_epoch: LeaderEpoch::NONE,
    last_fetched_epoch: LeaderEpoch::NONE,
};

/// A topic id and a partition index.
pub type SharePartitionId = (TopicId, i32);

/// A group id and a member id.
type SessionKey = (Arc<str>, Arc<str>);

#[derive(Debug)]
struct Session {
    partitions: PartitionSet,
    /// The epoch that the next request must have.
    epoch: SessionEpoch,
    /// The partitions that no fetch has listed since they were added.
    added: BTreeSet<PartitionSlot>,
    /// The partitions that the next response includes even if they have no records.
    unreported: BTreeSet<PartitionSlot>,
    /// Why the session has left the cache.
    end: Option<ShareSessionState>,
}

#[derive(Debug)]
struct Entry {
    session: Arc<Mutex<Session>>,
    connection: Option<u64>,
}

#[derive(Debug, Default)]
struct Shard {
    sessions: BTreeMap<SessionKey, Entry>,
    by_connection: BTreeSet<(u64, SessionKey)>,
    evictions: u64,
}

/// The shard of the session cache that holds the share sessions.
#[derive(Debug, Default)]
pub struct ShareSessions(Mutex<Shard>);

/// A session that has ended. The caller releases its member's records.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ClosedShareSession {
    /// The group id.
    pub group: Arc<str>,
    /// The member id.
    pub member: Arc<str>,
    /// Whether the group has no other session on this broker.
    pub was_last: bool,
}

/// The counters behind the share session metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct ShareSessionStats {
    /// The number of sessions.
    pub sessions: usize,
    /// The number of partitions in all sessions.
    pub partitions: usize,
    /// The total number of sessions that ended because their connection closed.
    pub evictions: u64,
}

impl ShareSessions {
    /// Opens a session, replacing the member's previous one. The member keeps its records.
    ///
    /// # Errors
    /// `SHARE_SESSION_LIMIT_REACHED` if there are `limit` other sessions.
    pub fn open(
        &self,
        group: &str,
        member: &str,
        connection: Option<u64>,
        limit: usize,
    ) -> Result<ShareContext, ErrorCode> {
        let key: SessionKey = (group.into(), member.into());
        let mut shard = lock(&self.0);
        shard.remove(&key, ShareSessionState::Replaced);
        if shard.sessions.len() >= limit {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        let session = Arc::new(Mutex::new(Session {
            partitions: PartitionSet::default(),
            epoch: SessionEpoch::INITIAL.next(),
            added: BTreeSet::new(),
            unreported: BTreeSet::new(),
            end: None,
        }));
        shard.by_connection.extend(connection.map(|connection| (connection, key.clone())));
        shard.sessions.insert(key.clone(), Entry { session: session.clone(), connection });
        Ok(ShareContext { key, session, epoch: SessionEpoch::INITIAL })
    }

    /// Accepts the session's next request. The final epoch is accepted at any time, and the caller
    /// then calls [`Self::close`].
    ///
    /// # Errors
    /// `SHARE_SESSION_NOT_FOUND` or `INVALID_SHARE_SESSION_EPOCH`. The session does not change.
    pub fn resume(
        &self,
        group: &str,
        member: &str,
        epoch: SessionEpoch,
    ) -> Result<ShareContext, ErrorCode> {
        if epoch == SessionEpoch::INITIAL {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        let key: SessionKey = (group.into(), member.into());
        let found = lock(&self.0).sessions.get(&key).map(|entry| entry.session.clone());
        let session = found.ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch != SessionEpoch::FINAL {
            let mut session = lock(&session);
            if session.epoch != epoch {
                return Err(ErrorCode::InvalidShareSessionEpoch);
            }
            session.epoch = epoch.next();
        }
        Ok(ShareContext { key, session, epoch })
    }

    /// Closes the session of `context`, unless it has already ended.
    pub fn close(&self, context: &ShareContext) -> Option<ClosedShareSession> {
        let mut shard = lock(&self.0);
        let current = &shard.sessions.get(&context.key)?.session;
        Arc::ptr_eq(current, &context.session).then(|| shard.close(context.key.clone()))
    }

    /// Closes the sessions that `connection` opened.
    pub fn on_connection_closed(&self, connection: u64) -> Vec<ClosedShareSession> {
        let mut shard = lock(&self.0);
        if shard.by_connection.is_empty() {
            return Vec::new();
        }
        let from = shard.by_connection.range((connection, ("".into(), "".into()))..);
        let own = from.take_while(|(id, _)| *id == connection);
        let keys: Vec<SessionKey> = own.map(|(_, key)| key.clone()).collect();
        shard.evictions += keys.len() as u64;
        keys.into_iter().map(|key| shard.close(key)).collect()
    }

    /// Drops all sessions, because share groups have been turned off.
    pub fn clear(&self) {
        let mut shard = lock(&self.0);
        while let Some(key) = shard.sessions.keys().next().cloned() {
            shard.remove(&key, ShareSessionState::Closed);
        }
    }

    /// Takes a snapshot of the counters. Visits every session.
    pub fn stats(&self) -> ShareSessionStats {
        let shard = lock(&self.0);
        let sizes = shard.sessions.values().map(|entry| lock(&entry.session).partitions.len());
        ShareSessionStats {
            sessions: shard.sessions.len(),
            partitions: sizes.sum(),
            evictions: shard.evictions,
        }
    }
}

impl Shard {
    fn remove(&mut self, key: &SessionKey, end: ShareSessionState) {
        let Some(entry) = self.sessions.remove(key) else { return };
        lock(&entry.session).end = Some(end);
        if let Some(connection) = entry.connection {
            self.by_connection.remove(&(connection, key.clone()));
        }
    }

    fn close(&mut self, key: SessionKey) -> ClosedShareSession {
        self.remove(&key, ShareSessionState::Closed);
        let (group, member) = key;
        let next = self.sessions.range((group.clone(), "".into())..).next();
        let was_last = next.is_none_or(|((other, _), _)| *other != group);
        ClosedShareSession { group, member, was_last }
    }
}

/// What has happened to a request's session since the request arrived.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ShareSessionState {
    /// Nothing: the request is the session's latest.
    Current,
    /// The session has accepted a later request.
    Superseded,
    /// The member has opened another session.
    Replaced,
    /// The session has been closed.
    Closed,
}

/// A partition to fetch.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ShareSessionPartition {
    /// The partition as requests name it.
    pub id: SharePartitionId,
    /// The topic's name, or `None` while the id is unresolved (S07).
    pub topic: Option<Arc<str>>,
    /// Whether this is the first fetch since the partition was added to the session.
    pub is_new: bool,
}

/// One request's access to its share session.
#[derive(Clone, Debug)]
pub struct ShareContext {
    key: SessionKey,
    session: Arc<Mutex<Session>>,
    /// The request's epoch.
    epoch: SessionEpoch,
}

impl ShareContext {
    /// The group id.
    pub fn group(&self) -> &Arc<str> {
        &self.key.0
    }

    /// The member id.
    pub fn member(&self) -> &Arc<str> {
        &self.key.1
    }

    /// The request's epoch.
    pub fn epoch(&self) -> SessionEpoch {
        self.epoch
    }

    /// Whether the request is still the session's latest.
    pub fn state(&self) -> ShareSessionState {
        let session = lock(&self.session);
        let is_latest = session.epoch == self.epoch.next();
        let open =
            if is_latest { ShareSessionState::Current } else { ShareSessionState::Superseded };
        session.end.unwrap_or(open)
    }

    /// Adds and forgets partitions. A partition in both lists is forgotten (S06).
    pub fn update(
        &self,
        listed: impl IntoIterator<Item = SharePartitionId>,
        forgotten: impl IntoIterator<Item = SharePartitionId>,
    ) {
        let mut session = lock(&self.session);
        for (topic_id, index) in listed {
            let size = session.partitions.len();
            let slot =
                session.partitions.upsert(PartitionKey::by_id(topic_id, index), NO_PARAMETERS);
            if session.partitions.len() > size {
                session.added.insert(slot);
                if self.epoch != SessionEpoch::INITIAL {
                    session.unreported.insert(slot);
                }
            }
        }
        for (topic_id, index) in forgotten {
            if let Some(slot) = session.partitions.remove(&PartitionKey::by_id(topic_id, index)) {
                session.added.remove(&slot);
                session.unreported.remove(&slot);
            }
        }
    }

    /// The partitions in read order. Only a caller that `is_fetching` them ends their being new.
    pub fn partitions(
        &self,
        names: &dyn TopicNames,
        is_fetching: bool,
    ) -> Vec<ShareSessionPartition> {
        let mut session = lock(&self.session);
        let Session { partitions, added, .. } = &mut *session;
        let mut listed = Vec::with_capacity(partitions.len());
        partitions.for_each_mut(|slot, partition| {
            partition.resolve(names);
            if let TopicKey::Id(topic_id) = partition.key.topic {
                let (id, topic) = ((topic_id, partition.key.partition), partition.topic.clone());
                listed.push(ShareSessionPartition { id, topic, is_new: added.contains(&slot) });
            }
        });
        if is_fetching {
            added.clear();
        }
        listed
    }

    /// Records a partition's result and returns whether the response includes it. A partition with
    /// records moves to the end of the read order, so that it cannot starve the others (S05).
    pub fn report(&self, id: SharePartitionId, has_records: bool, has_error: bool) -> bool {
        let mut session = lock(&self.session);
        let Some(slot) = session.partitions.find(&PartitionKey::by_id(id.0, id.1)) else {
            return has_records || has_error;
        };
        if has_records {
            session.partitions.move_to_end(slot);
        }
        if self.epoch == SessionEpoch::INITIAL {
            return true;
        }
        let was_unreported = session.unreported.remove(&slot);
        if has_error {
            session.unreported.insert(slot);
        }
        has_records || has_error || was_unreported
    }
}

#[cfg(test)]
mod tests;
