//! The single faults for each kind of request, likeliest first.
//!
//! Each is something that Kafka could do to that request: an error that means "not applied" comes
//! before the request is applied, one that `errors.tsv` lacks is left out, and a real cause is preferred to an injected error. No fault
//! repairs the cluster, because `expect-output` does.
//!
//! The number next to a fault is its rank. Lower ranks run first.

mod brokers;
mod input;
mod instances;
mod share;

use std::time::Duration;

use protocol::{ApiKey, ErrorCode};
use testkit::model::{Action, ClientFault};

use super::Category::*;
use super::Step::{self, Cluster, KillCommand};
use super::errors::{Applied, errors_of};
use super::step::{Effect, discard, pause, release, sleep};
use super::{Category, Fault, Moment, Topology};
use crate::behavior::{Behavior, Site, is_for_group_coordinator, is_for_leader};

/// Faults below this rank are also aimed at the last request and at one in the middle.
const EVERY_POSITION_BELOW: usize = 10;
const LAST_REQUEST_PENALTY: usize = 15;
const MIDDLE_REQUEST_PENALTY: usize = 25;
/// Added for each earlier site with the same API, such as another output topic.
const FURTHER_SITE_PENALTY: usize = 8;

/// Added for the topics that a framework uses for itself.
const FRAMEWORK_PENALTY: usize = 50;

const FEW_ERRORS: u64 = 3;
/// More than the retries that clients with a limit make by default.
const MANY_ERRORS: u64 = 12;
/// Outlasts the default `auto.commit.interval.ms`, and short timeouts in applications.
const STALL_MS: u64 = 6000;

/// Returns every single fault for the services of a program, likeliest first.
pub(crate) fn single_faults(services: &[Topology<'_>]) -> Vec<Fault> {
    let mut ranked = Vec::new();
    let sites = || {
        services.iter().flat_map(|it| {
            it.behavior.sites.iter().enumerate().map(move |(index, site)| (*it, index, site))
        })
    };
    let first_write =
        sites().position(|(.., site)| site.api == ApiKey::Produce && site.has_data).unwrap_or(0);
    for (position, (topology, index, site)) in sites().enumerate() {
        let is_alike = |it: &&Site| it.api == site.api && it.has_data == site.has_data;
        let earlier = topology.behavior.sites[..index].iter().filter(is_alike).count();
        let is_framework =
            is_for_leader(site.api) && site.api != ApiKey::ListOffsets && !site.has_data;
        let mut catalog = Catalog {
            services,
            topology,
            site,
            penalty: earlier * FURTHER_SITE_PENALTY + usize::from(is_framework) * FRAMEWORK_PENALTY,
            partition: None,
            setup: Vec::new(),
            ranked: &mut ranked,
        };
        let without_requests =
            services.iter().filter(|it| position == first_write && it.behavior.sites.is_empty());
        without_requests
            .flat_map(|it| &it.behavior.service)
            .for_each(|name| catalog.apart(&format!(" of {name}"), |it| it.bystander(name)));
        match site.api {
            ApiKey::Produce => catalog.produce(),
            ApiKey::Fetch => catalog.fetch(),
            ApiKey::ListOffsets => catalog.list_offsets(),
            ApiKey::ShareFetch => catalog.share_fetch(),
            ApiKey::ShareAcknowledge => catalog.acknowledge(),
            ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit => catalog.commit(),
            ApiKey::EndTxn => catalog.end_transaction(),
            api if is_for_group_coordinator(api) => catalog.join(),
            _ => catalog.begin_transaction(),
        }
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, fault)| fault).collect()
}

/// Collects the faults for one site. In a description, `@` stands for the request.
struct Catalog<'a> {
    services: &'a [Topology<'a>],
    topology: Topology<'a>,
    site: &'a Site,
    penalty: usize,
    /// The partition that the next faults are limited to.
    partition: Option<i32>,
    /// The steps that the next faults need first.
    setup: Vec<Step>,
    ranked: &'a mut Vec<(usize, Fault)>,
}

/// The faults for each API.
impl Catalog<'_> {
    fn produce(&mut self) {
        let site = self.site;
        let (is_acknowledged, is_replicated) = (site.acks != Some(0), site.acks == Some(-1));
        let text = "crash the program while @ is on its way, and lose that request";
        // A share consumer's acknowledgements wait for the long poll that is in progress.
        let wait_ms = if self.topology.behavior.sends(ApiKey::ShareFetch) { 1200 } else { 400 };
        self.crash(0, text, pause([sleep(wait_ms), KillCommand]));
        if !site.is_transactional {
            let text = "hold @ for 6 s, then crash the program and lose that request";
            // A short run does not show whether commits follow a timer.
            let rank = if self.topology.behavior.sends(ApiKey::OffsetCommit) { 1 } else { 10 };
            self.apart(" after a stall", |it| {
                it.crash(rank, text, pause([sleep(STALL_MS), KillCommand]))
            });
        }
        self.crash_after(12);
        self.disconnect(if is_acknowledged { 18 } else { 1 });
        let text = "hold @ for 6 s, then lose it";
        self.add(14, Connection, text, pause([sleep(STALL_MS)]).discarded());
        if is_acknowledged {
            self.lose_response(2);
            self.lose_response_and_fail(19, ErrorCode::NotLeaderOrFollower);
            self.fatal(3, ErrorCode::TopicAuthorizationFailed);
            let errors = [ErrorCode::NotLeaderOrFollower, ErrorCode::NotEnoughReplicas];
            self.retriable(10, errors[usize::from(is_replicated)], MANY_ERRORS);
            self.retriable(16, ErrorCode::NotLeaderOrFollower, FEW_ERRORS);
            self.apart(" that reorder", |it| {
                it.fail_pipelined(if site.is_idempotent { 24 } else { 4 })
            });
            // The Java client splits a batch that is too large, and others fail it.
            self.fail(3, BatchError, ErrorCode::MessageTooLarge);
            self.apart(" that no client splits", |it| {
                it.fail(8, BatchError, ErrorCode::InvalidRecord)
            });
            // Clients disagree on whether these are retriable.
            self.fail(26, BatchError, ErrorCode::CorruptMessage);
            self.fail(28, BatchError, ErrorCode::UnknownServerError);
            self.retriable(30, ErrorCode::UnknownTopicOrPartition, FEW_ERRORS);
            self.retriable(32, ErrorCode::KafkaStorageError, FEW_ERRORS);
            self.throttle(36);
        }
        if is_replicated {
            self.retriable_after(13, ErrorCode::RequestTimedOut);
            self.retriable_after(34, ErrorCode::NotEnoughReplicasAfterAppend);
        }
        if site.is_transactional {
            self.fatal(17, ErrorCode::TransactionAbortable);
            self.fatal(33, ErrorCode::InvalidProducerIdMapping);
        }
        self.expire_transaction(9);
        self.expire_members(15);
        self.add_member(9);
        self.deploy(5);
        self.outage(16);
        if !self.topology.behavior.consumes() {
            self.fail_all_roles(18);
        }
        self.freeze(if site.is_transactional { 6 } else { 11 });
        self.fail_leader(if is_replicated { 13 } else { 1 });
    }

    fn fetch(&mut self) {
        self.lose_response(22);
        self.retriable(26, ErrorCode::NotLeaderOrFollower, FEW_ERRORS);
        self.retriable(42, ErrorCode::NotLeaderOrFollower, MANY_ERRORS);
        if self.topology.behavior.apis_with_epoch.contains(&ApiKey::Fetch) {
            self.retriable(44, ErrorCode::FencedLeaderEpoch, 1);
            // Unlike the others, this one is retried without new metadata.
            self.retriable(46, ErrorCode::UnknownLeaderEpoch, 1);
        }
        self.fatal(23, ErrorCode::TopicAuthorizationFailed);
        // Some consumers retry these, and others raise them.
        self.fatal(45, ErrorCode::CorruptMessage);
        self.fatal(47, ErrorCode::UnknownServerError);
        self.crash_after(41);
        self.expire_members(20);
        self.add_member(35);
        self.deploy(21);
        self.outage(12);
        self.idle_outage(13);
        self.vary_input(11);
        self.fail_all_roles(18);
        self.retriable(43, ErrorCode::UnknownTopicOrPartition, FEW_ERRORS);
        self.freeze(37);
        self.fail_leader(27);
    }

    /// A consumer without a committed offset looks up where to start.
    fn list_offsets(&mut self) {
        self.lose_response(34);
        self.retriable(34, ErrorCode::NotLeaderOrFollower, FEW_ERRORS);
    }

    fn commit(&mut self) {
        // EndTxn decides what a transaction's commit means, so it is the likelier place.
        let is_plain = self.site.api == ApiKey::OffsetCommit;
        let base = if is_plain { 0 } else { 10 };
        self.crash_before(base + 1);
        // This crash skips records, whereas one before the commit repeats them.
        self.apart(" after a commit", |it| it.crash_after(base + 3));
        self.expire_members(7);
        self.expire_transaction(21);
        self.lose_response(base + 16);
        if is_plain {
            self.lose_response_and_fail(30, ErrorCode::NotCoordinator);
            self.fail_all_roles(25);
        }
        self.fatal(15, ErrorCode::GroupAuthorizationFailed);
        if is_plain && self.topology.behavior.sends(ApiKey::JoinGroup) {
            self.fatal(18, ErrorCode::RebalanceInProgress);
        }
        self.retriable_after(38, ErrorCode::CoordinatorNotAvailable);
        self.fatal(36, ErrorCode::UnknownServerError);
        self.add_member(28);
        self.deploy(base + 14);
        self.outage(base + 24);
        self.freeze(base + 12);
        self.fail_coordinator(base + 21);
    }

    fn end_transaction(&mut self) {
        self.crash_before(1);
        self.lose_response(3);
        self.expire_transaction(4);
        self.apart(" after a commit", |it| it.crash_after(5));
        let text = "hold the response to @ for 6 s, then lose it";
        self.add(11, Connection, text, pause([sleep(STALL_MS)]).after().discarded());
        self.fatal(17, ErrorCode::TransactionalIdAuthorizationFailed);
        self.retriable_after(19, ErrorCode::CoordinatorNotAvailable);
        self.retriable(29, ErrorCode::ConcurrentTransactions, FEW_ERRORS);
        self.expire_members(22);
        self.deploy(13);
        self.outage(24);
        self.lose_response_and_fail(21, ErrorCode::NotCoordinator);
        self.fail_all_roles(25);
        self.freeze(14);
        self.fail_coordinator(20);
    }

    /// The requests with which a consumer joins its group and finds its position.
    fn join(&mut self) {
        match (self.site.api, &self.site.subject) {
            (ApiKey::SyncGroup | ApiKey::OffsetFetch, _) => self.lose_response(33),
            // The client never learns its member id, so the group waits until that member's
            // session expires, which takes 45 s by default.
            (_, Some(group)) => {
                let text = "lose the response to @, and let that member's session expire";
                let steps = [Cluster(Action::expire_members(group))];
                self.add(33, Connection, text, pause(steps).after().discarded());
            }
            (_, None) => self.disconnect(33),
        }
        self.fatal(39, ErrorCode::GroupAuthorizationFailed);
        self.crash_after(45);
        if self.site.api == ApiKey::OffsetFetch
            && self.topology.behavior.sends(ApiKey::TxnOffsetCommit)
        {
            self.retriable(35, ErrorCode::UnstableOffsetCommit, FEW_ERRORS);
        }
        if matches!(self.site.api, ApiKey::SyncGroup | ApiKey::OffsetFetch) {
            self.expire_members(36);
        }
        self.fail_coordinator(40);
    }

    /// The requests with which a producer gets its id and starts a transaction.
    fn begin_transaction(&mut self) {
        self.lose_response(31);
        if !self.site.is_transactional {
            return self.retriable(43, ErrorCode::CoordinatorLoadInProgress, FEW_ERRORS);
        }
        self.retriable(37, ErrorCode::ConcurrentTransactions, FEW_ERRORS);
        match self.site.api {
            ApiKey::AddPartitionsToTxn => {
                self.fatal(25, ErrorCode::TopicAuthorizationFailed);
                // The transactional id has expired. Clients disagree on whether that is fatal.
                self.fatal(33, ErrorCode::InvalidProducerIdMapping);
            }
            ApiKey::AddOffsetsToTxn => {
                self.fatal(25, ErrorCode::GroupAuthorizationFailed);
                self.expire_transaction(23);
            }
            _ => self.fatal(41, ErrorCode::TransactionalIdAuthorizationFailed),
        }
        self.crash_after(39);
        self.fail_coordinator(42);
    }
}

/// The faults themselves. One that does not apply to the program adds nothing.
impl Catalog<'_> {
    fn lose_response(&mut self, rank: usize) {
        self.add(rank, Connection, "lose the response to @", ClientFault::drop_response().count(1));
    }

    /// As when a leader or coordinator steps down. The error does not mean that the request had no effect.
    /// The retry is held so that later requests queue behind it, as they can once the program is under way.
    fn lose_response_and_fail(&mut self, rank: usize, error: ErrorCode) {
        let hold = self.inject(self.site, ClientFault::pause().named("retry").count(1));
        let fail = self.inject(self.site, ClientFault::error(error).count(2));
        let steps = [sleep(300), hold, discard("lost"), sleep(1000), fail, release("retry")];
        let text = format!("lose the response to @, and fail the next 2 with {error}");
        self.apart(" before errors", |it| {
            it.add(rank, Connection, &text, pause(steps).after().named("lost"))
        });
        if let Some((_, fault)) = self.ranked.last_mut() {
            *fault = fault.skipping((fault.requests - 1) / 2);
        }
    }

    fn disconnect(&mut self, rank: usize) {
        let text = "lose @ with its connection";
        self.add(rank, Connection, text, ClientFault::disconnect().count(1));
    }

    fn retriable(&mut self, rank: usize, error: ErrorCode, count: u64) {
        let text = match count {
            1 => format!("fail @ with {error}"),
            _ => format!("fail @ and the next {} with {error}", count - 1),
        };
        let effect = ClientFault::error(error).count(count);
        self.add(rank, RetriableError, &text, effect);
    }

    fn retriable_after(&mut self, rank: usize, error: ErrorCode) {
        let text = format!("apply @, but respond with {error}");
        self.add(rank, RetriableError, &text, ClientFault::error(error).after().count(1));
    }

    fn fatal(&mut self, rank: usize, error: ErrorCode) {
        self.fail(rank, FatalError, error);
    }

    fn fail(&mut self, rank: usize, category: Category, error: ErrorCode) {
        let text = format!("fail @ with {error}");
        self.add(rank, category, &text, ClientFault::error(error).count(1));
    }

    fn throttle(&mut self, rank: usize) {
        let fault = ClientFault::throttle(Duration::from_secs(2)).count(1);
        self.add(rank, Connection, "throttle the client for 2 s after @", fault);
    }

    /// The pause lets later requests queue behind the one that fails, and so overtake its retry.
    fn fail_pipelined(&mut self, rank: usize) {
        let error = ErrorCode::NotLeaderOrFollower;
        let text = format!("fail @ with {error}, and accept those sent after it");
        let fail = self.inject(self.site, ClientFault::error(error).count(1));
        self.add(rank, RetriableError, &text, pause([sleep(300), fail]));
    }

    /// The step that aims `fault` at the next requests of `site`.
    fn inject(&self, site: &Site, fault: ClientFault) -> Step {
        Cluster(Action::ClientFault(filtered(self.topology.behavior, site, None, fault)))
    }

    fn expire_transaction(&mut self, rank: usize) {
        let Some(id) = &self.site.transaction else { return };
        let action = Action::expire_transaction(id);
        self.before(rank, TransactionTimeout, "time out the transaction", action);
    }
}

/// Whether Kafka could return the fault's error, if it has one, for the requests of a site.
fn is_possible(fault: &ClientFault, site: &Site) -> bool {
    let Some(error) = &fault.error else { return true };
    errors_of(site.api, Some(site.version)).any(|row| {
        row.error.kafka_name() == error && (fault.when.is_none() || row.applied == Applied::Maybe)
    })
}

/// Aims `fault` at the requests of a site.
fn filtered(
    behavior: &Behavior,
    site: &Site,
    partition: Option<i32>,
    mut fault: ClientFault,
) -> ClientFault {
    fault.service.clone_from(&behavior.service);
    *match site.api {
        api if is_for_leader(api) => &mut fault.topic,
        api if is_for_group_coordinator(api) => &mut fault.group,
        _ => &mut fault.transaction,
    } = site.subject.clone();
    (fault.partition, fault.client_id) = (partition, site.client_id.clone());
    match site.api {
        ApiKey::ShareAcknowledge => fault.with_acknowledgements(),
        // Only its response shows whether a fetch matters, and reading changes nothing. A ShareFetch
        // acquires records, which a real error would not leave locked.
        api if api == ApiKey::Fetch || (api == ApiKey::ShareFetch && fault.error.is_none()) => {
            fault.api(api.name()).with_records().after()
        }
        api => fault.api(api.name()),
    }
}

impl Catalog<'_> {
    /// Performs `action`, which `what` describes, just before the request.
    fn before(&mut self, rank: usize, category: Category, what: &str, action: Action) {
        self.add(rank, category, &format!("{what} just before @"), pause([Cluster(action)]));
    }

    /// Makes the faults that `add` adds a kind of their own, which no other in their category replaces.
    /// They share no run either: after another fault's reported failure, order is not compared.
    fn apart(&mut self, suffix: &str, add: impl FnOnce(&mut Self)) {
        let known = self.ranked.len();
        add(self);
        for (_, fault) in &mut self.ranked[known..] {
            let category = fault.category.to_string();
            fault.recurs = false;
            fault.kind.iter_mut().for_each(|kind| kind.insert_str(category.len(), suffix));
        }
    }

    /// Adds a fault that waits for no request, and is a kind of its own.
    fn add_at(&mut self, moment: Moment, rank: usize, fault: Fault) {
        // Services can have their input in common.
        if self.ranked.iter().all(|(_, other)| other.moment != moment) {
            let (id, kind) =
                (self.ranked.len(), Some(format!("{}: {}", fault.category, fault.text.0)));
            self.ranked.push((rank + self.penalty, Fault { id, kind, moment, ..fault }));
        }
    }

    fn add(&mut self, rank: usize, category: Category, text: &str, effect: impl Into<Effect>) {
        let mut effect = effect.into();
        if !is_possible(&effect.fault, self.site) {
            return;
        }
        effect.fault = filtered(self.topology.behavior, self.site, self.partition, effect.fault);
        let text = match &self.topology.behavior.service {
            Some(name) if text.contains("the program") => text.replace("the program", name),
            Some(name) => text.replace('@', &format!("@ by {name}")),
            None => text.to_owned(),
        };
        let requests = match self.partition {
            Some(partition) => self.site.partitions.get(&partition).copied().unwrap_or(0),
            // The journal folds plain heartbeats, so their number is unknown.
            None if matches!(
                self.site.api,
                ApiKey::ConsumerGroupHeartbeat | ApiKey::ShareGroupHeartbeat
            ) =>
            {
                1
            }
            None => self.site.requests,
        };
        let sender = self.topology.behavior.service.as_ref().map(|name| format!(" by {name}"));
        let kind =
            format!("{category} on {}{}", self.site.describe(None), sender.unwrap_or_default());
        let fault = Fault {
            id: self.ranked.len(),
            kind: self.site.has_data.then_some(kind),
            // The instance that a freeze adds keeps running, and would take other faults' requests.
            recurs: self.site.has_data && self.site.recurs && category != Category::Freeze,
            setup: self.setup.clone(),
            requests: requests.max(1),
            ..Fault::new(category, effect, &text, &self.site.describe(self.partition))
        };
        let last = fault.requests - 1;
        let mut positions = vec![(0, 0)];
        if rank < EVERY_POSITION_BELOW {
            positions.extend([(last / 2, MIDDLE_REQUEST_PENALTY), (last, LAST_REQUEST_PENALTY)]);
            positions.dedup_by_key(|(skip, _)| *skip);
        }
        for (skip, penalty) in positions {
            self.ranked.push((rank + self.penalty + penalty, fault.skipping(skip)));
        }
    }
}
