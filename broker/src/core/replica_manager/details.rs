//! Lists the delayed requests and fetch sessions of one partition.

use protocol::{NodeId, TopicPartition};
use replication::fetch_session::PartitionKey;
use replication::partition::FetchReader;
use replication::time::Instant;

use super::ReplicaManager;
use super::fetch::FetchKey;
use crate::core::details::{MAX_ENTRIES, PartitionDetails, SessionView};

impl ReplicaManager {
    /// The delayed requests and sessions of `name`. The other fields are left empty.
    pub(crate) fn request_details(&self, name: &TopicPartition) -> PartitionDetails {
        let now = self.now().monotonic;
        let mut details =
            PartitionDetails { sessions: self.session_views(name, now), ..Default::default() };
        self.produces.inspect(name, MAX_ENTRIES, &mut |produce, deadline| {
            details.produces.extend(produce.view(name, now, deadline));
        });
        let fetches = &mut details.fetches;
        for session in &details.sessions {
            let key = FetchKey::Session(session.id.into());
            self.fetches.inspect(&key, 1, &mut |fetch, deadline| {
                let view = fetch.as_fetch().map(|it| it.view(name, Some(session), now, deadline));
                fetches.extend(view);
            });
        }
        let room = MAX_ENTRIES.saturating_sub(fetches.len());
        self.fetches.inspect(&FetchKey::Partition(name.clone()), room, &mut |fetch, deadline| {
            fetches.extend(fetch.as_fetch().map(|it| it.view(name, None, now, deadline)));
        });
        details
    }

    /// The followers' sessions, then the consumers' most recently used.
    fn session_views(&self, name: &TopicPartition, now: Instant) -> Vec<SessionView> {
        let mut keys = vec![PartitionKey::by_name(name.topic.clone(), name.partition)];
        if let Some(topic) = self.metadata().image.topic_by_name(&name.topic) {
            keys.push(PartitionKey::by_id(topic.id, name.partition));
        }
        let sessions = self.sessions.sessions_with(&keys).into_iter().map(|session| SessionView {
            id: session.id.get(),
            epoch: session.epoch.get(),
            reader: match session.reader {
                Some(FetchReader::Replica(id)) => id.get(),
                _ => NodeId::NONE.get(),
            },
            is_follower: session.is_follower,
            partitions: session.partitions,
            fetch_offset: session.partition.fetch.fetch_offset.get(),
            sent_high_watermark: session.partition.sent_high_watermark().get(),
            idle_ms: now.since(session.last_used).as_millis() as u64,
        });
        let mut sessions: Vec<SessionView> = sessions.collect();
        sessions.sort_by_key(|session| (!session.is_follower, session.idle_ms));
        sessions.truncate(MAX_ENTRIES);
        // A stable order keeps the rows of a panel in place.
        sessions.sort_by_key(|session| (!session.is_follower, session.reader, session.id));
        sessions
    }
}
