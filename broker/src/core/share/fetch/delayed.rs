//! A share fetch from its arrival to its response. It acquires nothing until it can respond, so a
//! waiting fetch holds no records. The wait ends when:
//!
//! - the share partitions that have a lock to spare have `min_bytes` between them;
//! - a partition fails, because its leader has changed, it was deleted or it could not be loaded;
//! - the maximum wait has elapsed, the client has disconnected or the broker shuts down.
//!
//! The fetch watches each log, each share partition and a key of its own for the disconnect. One
//! change can wake several members. They acquire in order of arrival, and those that find nothing
//! left wait again, ahead of any later request.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use replication::fetch_session::{ShareContext, ShareSessionState};
use replication::purgatory::Trigger;
use replication::time::Instant;
use replication::trace::FetchCompletion;

use super::ShareFetches;
use super::acquire::{AcquirePass, ShareFetchParams, ShareFetchResult, Target};
use crate::core::ClientGone;
use crate::core::replica_manager::{DelayedRead, FetchKey};

/// Receives the results of a share fetch.
pub(crate) type OnShareFetched = Box<dyn FnOnce(Vec<ShareFetchResult>) + Send>;

pub(super) struct ShareFetch {
    fetches: Arc<ShareFetches>,
    /// `None` for a request that only waits.
    session: Option<ShareContext>,
    params: ShareFetchParams,
    targets: Vec<Target>,
    sequence: u64,
    deadline: Instant,
    is_gone: Arc<AtomicBool>,
    /// Whether the host reports the end of the request's connection.
    has_connection: bool,
    reply: OnShareFetched,
}

/// What a partition contributes to the condition.
enum Status {
    Waiting,
    Readable(u64),
    Failed,
}

impl ShareFetch {
    pub(super) fn start(
        fetches: &Arc<ShareFetches>,
        session: Option<ShareContext>,
        params: ShareFetchParams,
        targets: Vec<Target>,
        client: &dyn ClientGone,
        reply: OnShareFetched,
    ) {
        let (sequence, now) = fetches.replicas.begin_delayed_read();
        let is_gone = Arc::new(AtomicBool::new(client.is_gone()));
        let fetch = Box::new(ShareFetch {
            fetches: fetches.clone(),
            session,
            params,
            targets,
            sequence,
            deadline: now + params.max_wait,
            is_gone: is_gone.clone(),
            has_connection: client.connection().is_some(),
            reply,
        });
        if let Some(fetch) = fetch.try_respond(params.max_wait.is_zero()) {
            let replicas = Arc::downgrade(&fetches.replicas);
            client.on_gone(Box::new(move || {
                is_gone.store(true, Ordering::SeqCst);
                if let Some(replicas) = replicas.upgrade() {
                    replicas.wake_share_fetches(&FetchKey::ShareRequest(sequence));
                }
            }));
            fetch.wait();
        }
    }

    /// Responds if the fetch is ready or `is_due`. Otherwise returns it.
    fn try_respond(self: Box<Self>, is_due: bool) -> Option<Box<Self>> {
        let results = if self.is_abandoned() {
            Vec::new()
        } else if is_due || self.is_ready() {
            let results = self.acquire();
            // If the fetch is still ready, waiting would only repeat the same pass.
            if !is_due && !results.iter().any(ShareFetchResult::has_news) && !self.is_ready() {
                return Some(self);
            }
            results
        } else {
            return Some(self);
        };
        (self.reply)(results);
        None
    }

    /// Whether nobody would acknowledge the records of a response. If the client has gone and its host
    /// will not report that, this closes the session.
    fn is_abandoned(&self) -> bool {
        let is_gone = self.is_gone.load(Ordering::SeqCst);
        let Some(session) = &self.session else { return is_gone };
        if is_gone && !self.has_connection {
            self.fetches.close_session(session);
        }
        is_gone || session.state() != ShareSessionState::Current
    }

    fn acquire(&self) -> Vec<ShareFetchResult> {
        let Some(session) = &self.session else { return Vec::new() };
        let ShareFetches { replicas, shares, .. } = &*self.fetches;
        let pass = AcquirePass::new(replicas, shares, &self.params, session.member().clone());
        let results = pass.run(&self.targets);
        if session.state() == ShareSessionState::Closed {
            // The close has raced with this pass, and may have released too early.
            shares.release(session.group(), session.member());
            return Vec::new();
        }
        results
    }

    fn wait(self: Box<Self>) {
        let mut keys = vec![FetchKey::ShareRequest(self.sequence)];
        for target in &self.targets {
            keys.push(FetchKey::Partition(target.log.id().topic_partition.clone()));
            keys.push(FetchKey::SharePartition(target.share.key().group.clone(), target.id()));
        }
        let (fetches, sequence, deadline) = (self.fetches.clone(), self.sequence, self.deadline);
        fetches.delayed.add(1);
        fetches.replicas.delay_read(self, sequence, &keys, deadline);
    }

    fn is_ready(&self) -> bool {
        let mut total: u64 = 0;
        self.targets.iter().any(|target| match self.status(target) {
            Status::Waiting => false,
            Status::Failed => true,
            Status::Readable(bytes) => {
                total = total.saturating_add(bytes);
                total >= self.params.min_bytes
            }
        })
    }

    fn status(&self, target: &Target) -> Status {
        let Some(session) = &self.session else { return Status::Waiting };
        match target.position(session.member(), self.params.isolation) {
            Ok(None) if !target.log.is_removed() => Status::Waiting,
            Ok(Some(position)) => {
                let replicas = &self.fetches.replicas;
                let bytes =
                    replicas.share_bytes_available(&target.log, &position, self.params.min_bytes);
                bytes.map_or(Status::Failed, Status::Readable)
            }
            _ => Status::Failed,
        }
    }

    /// The partition that `key` reports a change of.
    fn target_of(&self, key: &FetchKey) -> Option<&Target> {
        self.targets.iter().find(|target| match key {
            FetchKey::Partition(name) => target.log.id().topic_partition == *name,
            FetchKey::SharePartition(_, id) => target.id() == *id,
            _ => false,
        })
    }
}

impl DelayedRead for ShareFetch {
    fn is_satisfied(&self, trigger: Trigger<'_, FetchKey>) -> bool {
        if self.is_gone.load(Ordering::SeqCst) {
            return true;
        }
        if let Trigger::Key(key) = trigger
            && let Some(changed) = self.target_of(key)
        {
            // Most changes, such as an append that is not committed yet, need no look at the others.
            match self.status(changed) {
                Status::Failed => return true,
                Status::Readable(bytes) if bytes >= self.params.min_bytes => return true,
                Status::Waiting | Status::Readable(0) => return false,
                Status::Readable(_) => {}
            }
        }
        self.is_ready()
    }

    fn complete(self: Box<Self>, forced: Option<FetchCompletion>) {
        self.fetches.delayed.subtract(1);
        match forced {
            Some(FetchCompletion::MaxWaitElapsed) => self.fetches.expired.add(1),
            Some(_) => return (self.reply)(Vec::new()),
            None => {}
        }
        if let Some(fetch) = self.try_respond(forced.is_some()) {
            fetch.wait();
        }
    }
}
