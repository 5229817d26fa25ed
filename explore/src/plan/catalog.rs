//! The single faults for each kind of request, likeliest first.
//!
//! Each is something that Kafka could do to that request: an error that means "not applied" comes
//! before the request is applied, and a real cause is preferred to an injected error. No fault
//! repairs the cluster, because `expect-output` does.
//!
//! The number next to a fault is its rank. Lower ranks run first.

mod share;

use protocol::{ApiKey, ErrorCode};
use testkit::model::{Action, ClientFault, Target};

use super::Category::*;
use super::Step::{self, Cluster, FreezeCommand, KillCommand, ThawCommand};
use super::step::{Effect, after_response, pause};
use super::{Category, Fault, Topology};
use crate::behavior::{Behavior, Site, is_for_group_coordinator, is_for_leader};

/// Faults below this rank are also aimed at the last request and at one in the middle.
const EVERY_POSITION_BELOW: usize = 10;
const LAST_REQUEST_PENALTY: usize = 15;
const MIDDLE_REQUEST_PENALTY: usize = 25;
/// Added for each earlier site with the same API, such as another output topic.
const FURTHER_SITE_PENALTY: usize = 8;

const FEW_ERRORS: u64 = 3;
/// More than the retries that clients with a limit make by default.
const MANY_ERRORS: u64 = 12;
/// Outlasts the default `auto.commit.interval.ms`, and short timeouts in applications.
const STALL_MS: u64 = 6000;
/// Outlasts a broker's session with the default timeouts.
const FAILOVER_MS: u64 = 2500;
const MAX_GATHERED_PARTITIONS: i32 = 8;
/// The first Produce version whose clients know `TRANSACTION_ABORTABLE` (KIP-890).
const ABORTABLE_PRODUCE_VERSION: i16 = 11;
/// The first Fetch version with a leader epoch (KIP-320).
const EPOCH_FETCH_VERSION: i16 = 9;

/// Returns every single fault for the services of a program, likeliest first.
pub(crate) fn single_faults(services: &[Topology<'_>]) -> Vec<Fault> {
    let mut ranked = Vec::new();
    let sites = || {
        services.iter().flat_map(|it| {
            it.behavior.sites.iter().enumerate().map(move |(index, site)| (*it, index, site))
        })
    };
    let first_write = sites().position(|(.., site)| site.api == ApiKey::Produce).unwrap_or(0);
    for (position, (topology, index, site)) in sites().enumerate() {
        let earlier =
            topology.behavior.sites[..index].iter().filter(|it| it.api == site.api).count();
        let mut catalog = Catalog {
            topology,
            site,
            penalty: earlier * FURTHER_SITE_PENALTY,
            partition: None,
            setup: Vec::new(),
            ranked: &mut ranked,
        };
        let without_requests =
            services.iter().filter(|it| position == first_write && it.behavior.sites.is_empty());
        without_requests
            .flat_map(|it| &it.behavior.service)
            .for_each(|name| catalog.bystander(name));
        match site.api {
            ApiKey::Produce => catalog.produce(),
            ApiKey::Fetch => catalog.fetch(),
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
            self.crash(10, text, pause([sleep(STALL_MS), KillCommand]));
        }
        self.crash_after(12);
        self.disconnect(if is_acknowledged { 18 } else { 1 });
        let text = "hold @ for 6 s, then lose it";
        self.add(14, Connection, text, pause([sleep(STALL_MS)]).discarded());
        if is_acknowledged {
            self.lose_response(2);
            self.fatal(3, ErrorCode::TopicAuthorizationFailed);
            let errors = [ErrorCode::NotLeaderOrFollower, ErrorCode::NotEnoughReplicas];
            self.retriable(10, errors[usize::from(is_replicated)], MANY_ERRORS);
            self.retriable(16, ErrorCode::NotLeaderOrFollower, FEW_ERRORS);
            self.fail_pipelined(if site.is_idempotent { 24 } else { 4 });
        }
        if is_replicated {
            self.retriable_after(13, ErrorCode::RequestTimedOut);
            self.retriable_after(34, ErrorCode::NotEnoughReplicasAfterAppend);
        }
        if site.is_transactional && site.version >= ABORTABLE_PRODUCE_VERSION {
            self.fatal(17, ErrorCode::TransactionAbortable);
        }
        self.expire_transaction(9);
        self.expire_members(15);
        self.add_member(19);
        self.freeze(if site.is_transactional { 6 } else { 11 });
        self.fail_leader(if is_replicated { 13 } else { 1 });
    }

    /// A service that sends no request is crashed and frozen at those of another.
    fn bystander(&mut self, service: &str) {
        let name = || service.to_owned();
        self.add(
            1,
            Crash,
            &format!("crash {service} at @"),
            pause([Step::KillNamed { name: name() }]),
        );
        let steps =
            [Step::FreezeNamed { name: name() }, sleep(2000), Step::ThawNamed { name: name() }];
        self.add(30, Freeze, &format!("freeze {service} for 2 s at @"), pause(steps));
    }

    fn fetch(&mut self) {
        self.lose_response(22);
        self.retriable(26, ErrorCode::NotLeaderOrFollower, FEW_ERRORS);
        self.retriable(42, ErrorCode::NotLeaderOrFollower, MANY_ERRORS);
        if self.site.version >= EPOCH_FETCH_VERSION {
            self.retriable(44, ErrorCode::FencedLeaderEpoch, 1);
        }
        self.fatal(23, ErrorCode::TopicAuthorizationFailed);
        self.crash_after(41);
        self.expire_members(20);
        self.add_member(35);
        self.freeze(37);
        self.fail_leader(27);
    }

    fn commit(&mut self) {
        // EndTxn decides what a transaction's commit means, so it is the likelier place.
        let is_plain = self.site.api == ApiKey::OffsetCommit;
        let base = if is_plain { 0 } else { 10 };
        self.crash_before(base + 1);
        self.crash_after(base + 3);
        self.expire_members(7);
        self.expire_transaction(21);
        self.lose_response(base + 16);
        self.fatal(15, ErrorCode::GroupAuthorizationFailed);
        if is_plain && self.topology.behavior.sends(ApiKey::JoinGroup) {
            self.fatal(18, ErrorCode::RebalanceInProgress);
        }
        self.retriable_after(38, ErrorCode::CoordinatorNotAvailable);
        self.add_member(28);
        self.freeze(base + 12);
        self.fail_coordinator(base + 21);
    }

    fn end_transaction(&mut self) {
        self.crash_before(1);
        self.lose_response(3);
        self.expire_transaction(4);
        self.crash_after(5);
        let text = "hold the response to @ for 6 s, then lose it";
        self.add(11, Connection, text, pause([sleep(STALL_MS)]).after().discarded());
        self.fatal(17, ErrorCode::TransactionalIdAuthorizationFailed);
        self.retriable_after(19, ErrorCode::CoordinatorNotAvailable);
        self.retriable(29, ErrorCode::ConcurrentTransactions, FEW_ERRORS);
        self.expire_members(22);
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
            ApiKey::AddPartitionsToTxn => self.fatal(25, ErrorCode::TopicAuthorizationFailed),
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

fn sleep(ms: u64) -> Step {
    Cluster(Action::Sleep(ms))
}

/// The faults themselves. One that does not apply to the program adds nothing.
impl Catalog<'_> {
    fn crash(&mut self, rank: usize, text: &str, effect: Effect) {
        if self.topology.behavior.is_restarted() {
            self.add(rank, Crash, text, effect.discarded());
        }
    }

    fn crash_before(&mut self, rank: usize) {
        self.crash(rank, "crash the program just before @", pause([KillCommand]));
    }

    fn crash_after(&mut self, rank: usize) {
        self.crash(rank, "crash the program just after @", pause([KillCommand]).after());
    }

    fn lose_response(&mut self, rank: usize) {
        self.add(rank, Connection, "lose the response to @", ClientFault::drop_response().count(1));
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
        let text = format!("fail @ with {error}");
        self.add(rank, FatalError, &text, ClientFault::error(error).count(1));
    }

    /// The pause lets later requests queue behind the one that fails, and so overtake its retry.
    fn fail_pipelined(&mut self, rank: usize) {
        let error = ErrorCode::NotLeaderOrFollower;
        let text = format!("fail @ with {error}, and accept those sent after it");
        self.add(
            rank,
            RetriableError,
            &text,
            pause([sleep(300), self.fail_next(self.site, error)]),
        );
    }

    /// The step that fails the next request of `site`.
    fn fail_next(&self, site: &Site, error: ErrorCode) -> Step {
        let fault = ClientFault::error(error).count(1);
        Cluster(Action::ClientFault(filtered(self.topology.behavior, site, None, fault)))
    }

    fn expire_transaction(&mut self, rank: usize) {
        let Some(id) = &self.site.transaction else { return };
        let action = Action::expire_transaction(id);
        self.before(rank, TransactionTimeout, "time out the transaction", action);
    }

    /// The group that the program is a member of when it sends this request.
    fn group(&self) -> Option<String> {
        let behavior = self.topology.behavior;
        let named = self.site.group.as_ref().filter(|it| behavior.groups.contains(it));
        let first = behavior.groups.first().filter(|_| !is_for_group_coordinator(self.site.api));
        named.or(first).filter(|_| behavior.consumes()).cloned()
    }

    fn expire_members(&mut self, rank: usize) {
        let Some(group) = self.group() else { return };
        let action = Action::expire_members(&group);
        self.before(rank, Rebalance, "expire the consumer's session", action);
    }

    /// The steps that start a second instance, and give it the time that the first needed in all.
    fn second_instance(&self) -> [Step; 2] {
        let busy_ms = self.topology.behavior.busy_time.as_millis() as u64;
        let sleep_ms = (busy_ms * 3 / 2).next_multiple_of(1000).clamp(2000, 20_000);
        let service = self.topology.behavior.service.as_ref();
        let name = service.map_or("second".to_owned(), |name| format!("{name}/second"));
        [Step::StartCommand { name }, sleep(sleep_ms)]
    }

    fn add_member(&mut self, rank: usize) {
        if self.group().is_some() {
            let text = "start a second instance during @";
            self.add(rank, Rebalance, text, pause(self.second_instance()));
        }
    }

    /// A group member becomes a zombie: it resumes after another instance has taken over its work.
    fn freeze(&mut self, rank: usize) {
        let Some(group) = self.group() else {
            let steps = [FreezeCommand, sleep(2000), ThawCommand];
            let text = "freeze the program for 2 s at @";
            return self.add(rank + 30, Freeze, text, pause(steps));
        };
        let ([start, sleep], expire) = (self.second_instance(), Action::expire_members(&group));
        let steps = [FreezeCommand, Cluster(expire), start, sleep, ThawCommand];
        let text = "freeze the program at @ until a second instance has taken over";
        self.add(rank, Freeze, text, pause(steps));
    }

    fn fail_coordinator(&mut self, rank: usize) {
        self.retriable(rank + 4, ErrorCode::CoordinatorLoadInProgress, FEW_ERRORS);
        self.retriable(rank + 12, ErrorCode::CoordinatorNotAvailable, MANY_ERRORS);
        let Some(name) = &self.site.subject else { return };
        let (role, moving) = if is_for_group_coordinator(self.site.api) {
            (Target::Coordinator(name.clone()), Action::move_group_coordinator(name))
        } else {
            let role = Target::TransactionCoordinator(name.clone());
            (role, Action::move_transaction_coordinator(name))
        };
        self.before(rank + 2, Coordinator, "kill the coordinator", Action::Kill(role.clone()));
        let steps = [Cluster(Action::isolate(role)), sleep(FAILOVER_MS)];
        let text = "isolate the coordinator just before @";
        self.add(rank + 14, Coordinator, text, pause(steps));
        if self.topology.can_move_coordinators() {
            self.before(rank, Coordinator, "move the coordinator", moving);
        }
    }

    /// Limits the next faults to requests that one known leader receives, and returns a partition
    /// that it leads. If the client picks partitions at random, one broker is made to lead them all.
    fn aim_at_leader(&mut self, topic: &str) -> i32 {
        let partitions = self.topology.partitions_on_all_brokers(topic);
        if let (true, Some(count @ 2..=MAX_GATHERED_PARTITIONS)) =
            (self.site.has_unkeyed_records, partitions)
        {
            let to = Some(self.topology.brokers().start);
            self.setup = (0..count).map(|it| Cluster(Action::move_leader(topic, it, to))).collect();
            return 0;
        }
        let busiest = self.site.partitions.iter().rev().max_by_key(|(_, requests)| **requests);
        *self.partition.insert(busiest.map_or(0, |(partition, _)| *partition))
    }

    /// This comes last for a site, because it narrows the filter.
    fn fail_leader(&mut self, rank: usize) {
        let Some(topic) = self.site.subject.as_deref() else { return };
        let partition = self.aim_at_leader(topic);
        let leader = Target::leader(topic, partition);
        let replicas = self.topology.replication_factor(topic);
        let is_replicated = replicas.is_some_and(|replicas| replicas > 1);
        let isolate = if is_replicated && self.topology.survives_a_broker() {
            let (topic, not_leader, timeout_ms) = (topic.to_owned(), "$old", 20_000);
            let elected = Step::Wait { topic, partition, not_leader, timeout_ms };
            [Step::Named { isolate: leader.clone(), r#as: "old" }, elected]
        } else {
            [Cluster(Action::isolate(leader.clone())), sleep(FAILOVER_MS)]
        };
        let text = "isolate the leader from the other brokers just before @";
        self.add(rank, Leader, text, pause(isolate));
        let text = "kill the leader before it responds to @";
        self.add(rank + 9, Leader, text, pause([Cluster(Action::Kill(leader))]).after());
        if is_replicated {
            let action = Action::move_leader(topic, partition, None);
            self.before(rank + 12, Leader, "move the leader", action);
        }
        self.lose_data(topic, partition);
    }

    /// The faults with which Kafka does not keep its promises.
    fn lose_data(&mut self, topic: &str, partition: i32) {
        if self.topology.unclean_elections {
            // With gathered leaders, the request may be for any partition.
            let gathered = (std::mem::take(&mut self.setup), self.partition.replace(partition));
            let text = "lose the last record in an unclean election after the response to @";
            let lose = [Action::lose_records(topic, partition, 1)];
            self.add(5, UncleanElection, text, after_response(lose));
            (self.setup, self.partition) = gathered;
        }
        if self.topology.power_loss {
            let text = "the leader loses power after the response to @";
            let leader = [Action::power_loss(Target::leader(topic, partition))];
            self.add(8, PowerLoss, text, after_response(leader));
            let all = self.topology.brokers().map(Action::power_loss);
            let text = "all brokers lose power after the response to @";
            self.add(5, PowerLoss, text, after_response(all));
        }
    }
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

    fn add(&mut self, rank: usize, category: Category, text: &str, effect: impl Into<Effect>) {
        let mut effect = effect.into();
        effect.fault = filtered(self.topology.behavior, self.site, self.partition, effect.fault);
        let text = match &self.topology.behavior.service {
            Some(name) if text.contains("the program") => text.replace("the program", name),
            Some(name) => text.replace('@', &format!("@ by {name}")),
            None => text.to_owned(),
        };
        let (before, after) = text.split_once('@').unwrap_or((&text, ""));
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
        let fault = Fault {
            id: self.ranked.len(),
            category,
            setup: self.setup.clone(),
            effect,
            requests: requests.max(1),
            text: (before.to_owned(), self.site.describe(self.partition) + after),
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
