//! The layer of client faults and the client journal, and the trait for what it surrounds: our
//! broker, or a connection to an Apache Kafka broker.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use protocol::messages::FetchRequest;
use protocol::{ErrorCode, RequestBody, SessionEpoch, Uuid};
use replication::fetch_session::{PartitionKey, SessionRequest, SharePartitionId};

use super::entries::{self, Selection};
use super::{client_faults, journal};
use crate::core::client_faults::ClientFaults;
use crate::core::host::Clock;
use crate::core::journal::{JournalLink, ShareConfig};
use crate::core::metadata_cache::MetadataCache;
use crate::core::reply::{Outcome, Responder};
use crate::core::share_settings::OffsetReset;
use crate::core::{Broker, CallContext};

/// The error that client faults give a partition of a fetch, by its topic and index.
pub(crate) type FetchErrors = Box<dyn Fn(&str, i32) -> Option<ErrorCode> + Send>;

/// What serves the requests that have passed the client faults.
pub(crate) trait ClientService: Send + Sync {
    /// The broker's id.
    fn node(&self) -> i32;

    /// The cluster's metadata. Only the names and ids of topics are required.
    fn metadata(&self) -> Arc<MetadataCache>;

    fn client_faults(&self) -> &Arc<ClientFaults>;

    fn journal(&self) -> &JournalLink;

    fn clock(&self) -> Arc<dyn Clock>;

    /// Runs `callback` once `delay` has passed.
    fn after(&self, delay: Duration, callback: Box<dyn FnOnce() + Send>);

    /// Our own broker, which has ACLs, log directories and a trace. Without one, the journal has only
    /// what the responses show.
    fn broker(&self) -> Option<&Broker>;

    /// Handles a request.
    fn serve(self: Arc<Self>, context: CallContext, request: RequestBody, reply: Responder);

    /// Handles a fetch without waiting for data, and fails the partitions that have `errors`.
    fn serve_failing_fetch(
        self: Arc<Self>,
        context: CallContext,
        request: FetchRequest,
        errors: FetchErrors,
        reply: Responder,
    );

    /// The partitions that a fetch would read, including those that only its session names.
    fn fetch_partitions(
        &self,
        context: &CallContext,
        request: &SessionRequest,
    ) -> BTreeSet<PartitionKey>;

    /// The partitions in the share session of a group's member.
    fn share_partitions(&self, context: &CallContext, ids: ShareIds<'_>) -> Vec<SharePartitionId>;

    /// Returns a function that ends the member's share session, and so releases its records.
    fn share_session_closer(
        self: Arc<Self>,
        context: &CallContext,
        ids: ShareIds<'_>,
    ) -> Option<Box<dyn FnOnce() + Send>>;

    /// The settings of a share group, if they are known before its request is served.
    fn share_config(&self, group: &str) -> Option<ShareConfig>;
}

/// The ids that a share session belongs to.
#[derive(Clone, Copy)]
pub(crate) struct ShareIds<'a> {
    group: &'a str,
    member: &'a str,
}

impl<'a> ShareIds<'a> {
    pub(super) fn new(group: &'a Option<String>, member: &'a Option<String>) -> Option<Self> {
        Some(Self { group: group.as_deref()?, member: member.as_deref()? })
    }
}

/// Passes a request through the journal and the client faults to `service`.
pub(crate) fn handle(
    service: Arc<dyn ClientService>,
    context: CallContext,
    request: RequestBody,
    reply: Responder,
) {
    let has_faults = service.client_faults().is_active();
    if !(has_faults || service.journal().is_on()) || !journal::is_from_client(&context, &request) {
        return service.serve(context, request, reply);
    }
    let (context, reply) = journal::observe(&service, context, &request, reply);
    if has_faults {
        client_faults::intercept(service, context, request, reply);
    } else {
        serve(service, context, request, reply);
    }
}

/// Handles a request that has passed the client faults.
pub(crate) fn serve(
    service: Arc<dyn ClientService>,
    context: CallContext,
    request: RequestBody,
    reply: Responder,
) {
    let reply = journal::observe_handler(&service, &context, reply);
    service.serve(context, request, reply);
}

/// The outcome that fails every entry of a request with `UNSUPPORTED_VERSION`.
pub(crate) fn unsupported(
    service: &dyn ClientService,
    context: &CallContext,
    mut request: RequestBody,
    message: Option<&'static str>,
) -> Outcome {
    let error = ErrorCode::UnsupportedVersion;
    let mut all = Selection::new(service, context, error, Box::new(|_| true));
    all.message = message;
    entries::fail(&mut request, &mut all).map_or(Outcome::Close, Outcome::Response)
}

impl ClientService for Broker {
    fn node(&self) -> i32 {
        self.node.get()
    }

    fn metadata(&self) -> Arc<MetadataCache> {
        Broker::metadata(self)
    }

    fn client_faults(&self) -> &Arc<ClientFaults> {
        &self.client_faults
    }

    fn journal(&self) -> &JournalLink {
        &self.journal
    }

    fn clock(&self) -> Arc<dyn Clock> {
        self.host.clock.clone()
    }

    fn after(&self, delay: Duration, callback: Box<dyn FnOnce() + Send>) {
        self.scheduler.after(delay, callback);
    }

    fn broker(&self) -> Option<&Broker> {
        Some(self)
    }

    fn serve(self: Arc<Self>, context: CallContext, request: RequestBody, reply: Responder) {
        super::serve(&self, context, request, reply);
    }

    fn serve_failing_fetch(
        self: Arc<Self>,
        context: CallContext,
        request: FetchRequest,
        errors: FetchErrors,
        reply: Responder,
    ) {
        client_faults::fetch::handle(&self, &context, request, &errors, reply);
    }

    fn fetch_partitions(
        &self,
        _: &CallContext,
        request: &SessionRequest,
    ) -> BTreeSet<PartitionKey> {
        self.replicas.sessions().peek(request).unwrap_or_default()
    }

    fn share_partitions(&self, _: &CallContext, ids: ShareIds<'_>) -> Vec<SharePartitionId> {
        // Resuming with the final epoch looks a session up without changing it.
        let session =
            self.share_fetches.sessions().resume(ids.group, ids.member, SessionEpoch::FINAL);
        let metadata = Broker::metadata(self);
        let names = |id: Uuid| metadata.image.topic_name(id).cloned();
        let partitions = session.iter().flat_map(|session| session.partitions(&names, false));
        partitions.map(|partition| partition.id).collect()
    }

    fn share_session_closer(
        self: Arc<Self>,
        _: &CallContext,
        ids: ShareIds<'_>,
    ) -> Option<Box<dyn FnOnce() + Send>> {
        let fetches = self.share_fetches.clone();
        let session = fetches.sessions().resume(ids.group, ids.member, SessionEpoch::FINAL).ok()?;
        Some(Box::new(move || fetches.close_session(&session)))
    }

    fn share_config(&self, group: &str) -> Option<ShareConfig> {
        let settings = self.share_settings.group(&Broker::metadata(self).image, group);
        Some(ShareConfig {
            starts_at_latest: settings.offset_reset == OffsetReset::Latest,
            delivery_count_limit: settings.delivery_count_limit,
            record_lock_duration_ms: settings.record_lock_duration.as_millis() as u64,
        })
    }
}
