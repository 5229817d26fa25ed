//! The single faults for each kind of request, likeliest first.
//!
//! Each is something that Kafka could do to that request: an error that means "not applied" comes
//! before the request is applied, and a real cause is preferred to an injected error. No fault
//! repairs the cluster, because `expect-output` does.
//!
//! The number next to a fault is its rank. Lower ranks run first.

mod share;

use protocol::ApiKey;
use serde_json::{Value, json};

use super::{Category, Fault, Topology};
use crate::behavior::{Site, is_for_group_coordinator, is_for_leader};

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

/// When a trigger pauses the request, and what becomes of it.
#[derive(Clone, Copy, PartialEq)]
enum Pause {
    Before,
    BeforeAndDiscard,
    After,
    AfterAndDiscard,
}

/// Returns every single fault for the program, likeliest first.
pub(crate) fn single_faults(topology: Topology<'_>) -> Vec<Fault> {
    let sites = &topology.behavior.sites;
    let mut ranked = Vec::new();
    for (index, site) in sites.iter().enumerate() {
        let earlier = sites[..index].iter().filter(|other| other.api == site.api).count();
        let mut catalog = Catalog {
            topology,
            site,
            penalty: earlier * FURTHER_SITE_PENALTY,
            partition: None,
            setup: Vec::new(),
            ranked: &mut ranked,
        };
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
    setup: Vec<Value>,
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
        self.crash(0, text, Pause::BeforeAndDiscard, Some(wait_ms));
        if !site.is_transactional {
            let text = "hold @ for 6 s, then crash the program and lose that request";
            self.crash(10, text, Pause::BeforeAndDiscard, Some(STALL_MS));
        }
        self.crash_after(12);
        self.disconnect(if is_acknowledged { 18 } else { 1 });
        self.stall(14, Pause::BeforeAndDiscard);
        if is_acknowledged {
            self.lose_response(2);
            self.fatal(3, "TOPIC_AUTHORIZATION_FAILED");
            let error =
                if is_replicated { "NOT_ENOUGH_REPLICAS" } else { "NOT_LEADER_OR_FOLLOWER" };
            self.retriable(10, error, MANY_ERRORS);
            self.retriable(16, "NOT_LEADER_OR_FOLLOWER", FEW_ERRORS);
            self.fail_pipelined(if site.is_idempotent { 24 } else { 4 });
        }
        if is_replicated {
            self.retriable_after(13, "REQUEST_TIMED_OUT");
            self.retriable_after(34, "NOT_ENOUGH_REPLICAS_AFTER_APPEND");
        }
        if site.is_transactional && site.version >= ABORTABLE_PRODUCE_VERSION {
            self.fatal(17, "TRANSACTION_ABORTABLE");
        }
        self.expire_transaction(9);
        self.expire_members(15);
        self.add_member(19);
        self.freeze(if site.is_transactional { 6 } else { 11 });
        self.fail_leader(if is_replicated { 13 } else { 1 });
    }

    fn fetch(&mut self) {
        self.lose_response(22);
        self.retriable(26, "NOT_LEADER_OR_FOLLOWER", FEW_ERRORS);
        self.retriable(42, "NOT_LEADER_OR_FOLLOWER", MANY_ERRORS);
        if self.site.version >= EPOCH_FETCH_VERSION {
            self.retriable(44, "FENCED_LEADER_EPOCH", 1);
        }
        self.fatal(23, "TOPIC_AUTHORIZATION_FAILED");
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
        self.fatal(15, "GROUP_AUTHORIZATION_FAILED");
        if is_plain && self.topology.behavior.sends(ApiKey::JoinGroup) {
            self.fatal(18, "REBALANCE_IN_PROGRESS");
        }
        self.retriable_after(38, "COORDINATOR_NOT_AVAILABLE");
        self.add_member(28);
        self.freeze(base + 12);
        self.fail_coordinator(base + 21);
    }

    fn end_transaction(&mut self) {
        self.crash_before(1);
        self.lose_response(3);
        self.expire_transaction(4);
        self.crash_after(5);
        self.stall(11, Pause::AfterAndDiscard);
        self.fatal(17, "TRANSACTIONAL_ID_AUTHORIZATION_FAILED");
        self.retriable_after(19, "COORDINATOR_NOT_AVAILABLE");
        self.retriable(29, "CONCURRENT_TRANSACTIONS", FEW_ERRORS);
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
                let steps = json!([{"expire-member": {"group": group}}]);
                self.trigger(33, Category::Connection, text, Pause::AfterAndDiscard, steps);
            }
            (_, None) => self.disconnect(33),
        }
        self.fatal(39, "GROUP_AUTHORIZATION_FAILED");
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
            return self.retriable(43, "COORDINATOR_LOAD_IN_PROGRESS", FEW_ERRORS);
        }
        self.retriable(37, "CONCURRENT_TRANSACTIONS", FEW_ERRORS);
        match self.site.api {
            ApiKey::AddPartitionsToTxn => self.fatal(25, "TOPIC_AUTHORIZATION_FAILED"),
            ApiKey::AddOffsetsToTxn => {
                self.fatal(25, "GROUP_AUTHORIZATION_FAILED");
                self.expire_transaction(23);
            }
            _ => self.fatal(41, "TRANSACTIONAL_ID_AUTHORIZATION_FAILED"),
        }
        self.crash_after(39);
        self.fail_coordinator(42);
    }
}

/// The faults themselves. One that does not apply to the program adds nothing.
impl Catalog<'_> {
    fn crash(&mut self, rank: usize, text: &str, pause: Pause, after_ms: Option<u64>) {
        if self.topology.behavior.consumes() {
            let sleep = after_ms.map(|ms| json!({"sleep": ms}));
            let steps = sleep.into_iter().chain([json!("kill-command")]).collect();
            self.trigger(rank, Category::Crash, text, pause, steps);
        }
    }

    fn crash_before(&mut self, rank: usize) {
        self.crash(rank, "crash the program just before @", Pause::BeforeAndDiscard, None);
    }

    fn crash_after(&mut self, rank: usize) {
        self.crash(rank, "crash the program just after @", Pause::AfterAndDiscard, None);
    }

    fn lose_response(&mut self, rank: usize) {
        let effect = json!({"action": "drop-response", "count": 1});
        self.client_fault(rank, Category::Connection, "lose the response to @", effect);
    }

    fn disconnect(&mut self, rank: usize) {
        let effect = json!({"action": "disconnect", "count": 1});
        self.client_fault(rank, Category::Connection, "lose @ with its connection", effect);
    }

    fn stall(&mut self, rank: usize, pause: Pause) {
        let text = match pause {
            Pause::BeforeAndDiscard => "hold @ for 6 s, then lose it",
            _ => "hold the response to @ for 6 s, then lose it",
        };
        self.trigger(rank, Category::Connection, text, pause, json!([{"sleep": STALL_MS}]));
    }

    fn retriable(&mut self, rank: usize, error: &str, count: u64) {
        let text = match count {
            1 => format!("fail @ with {error}"),
            _ => format!("fail @ and the next {} with {error}", count - 1),
        };
        let effect = json!({"action": "error", "error": error, "count": count});
        self.client_fault(rank, Category::RetriableError, &text, effect);
    }

    fn retriable_after(&mut self, rank: usize, error: &str) {
        let effect = json!({"action": "error", "error": error, "when": "after", "count": 1});
        let text = format!("apply @, but respond with {error}");
        self.client_fault(rank, Category::RetriableError, &text, effect);
    }

    fn fatal(&mut self, rank: usize, error: &str) {
        let effect = json!({"action": "error", "error": error, "count": 1});
        self.client_fault(rank, Category::FatalError, &format!("fail @ with {error}"), effect);
    }

    /// The pause lets later requests queue behind the one that fails, and so overtake its retry.
    fn fail_pipelined(&mut self, rank: usize) {
        let error = "NOT_LEADER_OR_FOLLOWER";
        let fault = self.filtered(json!({"action": "error", "error": error, "count": 1}));
        let steps = json!([{"sleep": 300}, {"client-fault": fault}]);
        let text = format!("fail @ with {error}, and accept those sent after it");
        self.trigger(rank, Category::RetriableError, &text, Pause::Before, steps);
    }

    fn expire_transaction(&mut self, rank: usize) {
        let Some(id) = &self.site.transaction else { return };
        let steps = json!([{"expire-transaction": {"transaction": id}}]);
        let text = "time out the transaction just before @";
        self.trigger(rank, Category::TransactionTimeout, text, Pause::Before, steps);
    }

    /// The group that the program is a member of when it sends this request.
    fn group(&self) -> Option<String> {
        let behavior = self.topology.behavior;
        let joined = behavior.group.clone().filter(|_| behavior.consumes())?;
        if is_for_group_coordinator(self.site.api) {
            self.site.subject.clone()
        } else {
            Some(joined)
        }
    }

    fn expire_members(&mut self, rank: usize) {
        let Some(group) = self.group() else { return };
        let steps = json!([{"expire-member": {"group": group}}]);
        let text = "expire the consumer's session just before @";
        self.trigger(rank, Category::Rebalance, text, Pause::Before, steps);
    }

    /// The steps that start a second instance, and give it the time that the first needed in all.
    fn second_instance(&self) -> [Value; 2] {
        let busy_ms = self.topology.behavior.busy_time.as_millis() as u64;
        let sleep_ms = (busy_ms * 3 / 2).next_multiple_of(1000).clamp(2000, 20_000);
        [json!({"start-command": {"name": "second"}}), json!({"sleep": sleep_ms})]
    }

    fn add_member(&mut self, rank: usize) {
        if self.group().is_some() {
            let text = "start a second instance during @";
            let steps = self.second_instance().into_iter().collect();
            self.trigger(rank, Category::Rebalance, text, Pause::Before, steps);
        }
    }

    /// A group member becomes a zombie: it resumes after another instance has taken over its work.
    fn freeze(&mut self, rank: usize) {
        let Some(group) = self.group() else {
            let steps = json!(["freeze-command", {"sleep": 2000}, "thaw-command"]);
            let text = "freeze the program for 2 s at @";
            return self.trigger(rank + 30, Category::Freeze, text, Pause::Before, steps);
        };
        let [start, sleep] = self.second_instance();
        let expire = json!({"expire-member": {"group": group}});
        let steps = json!(["freeze-command", expire, start, sleep, "thaw-command"]);
        let text = "freeze the program at @ until a second instance has taken over";
        self.trigger(rank, Category::Freeze, text, Pause::Before, steps);
    }

    fn fail_coordinator(&mut self, rank: usize) {
        self.retriable(rank + 4, "COORDINATOR_LOAD_IN_PROGRESS", FEW_ERRORS);
        self.retriable(rank + 12, "COORDINATOR_NOT_AVAILABLE", MANY_ERRORS);
        let Some(name) = &self.site.subject else { return };
        let (role, key) = if is_for_group_coordinator(self.site.api) {
            (format!("coordinator:{name}"), "group")
        } else {
            (format!("transaction-coordinator:{name}"), "transaction")
        };
        let mut add = |rank, verb: &str, steps| {
            let text = format!("{verb} the coordinator just before @");
            self.trigger(rank, Category::Coordinator, &text, Pause::Before, steps);
        };
        add(rank + 2, "kill", json!([{"kill": role}]));
        add(rank + 14, "isolate", json!([{"isolate": role}, {"sleep": FAILOVER_MS}]));
        if self.topology.can_move_coordinators() {
            let (text, steps) =
                ("move the coordinator just before @", json!([{"move-coordinator": {key: name}}]));
            self.trigger(rank, Category::Coordinator, text, Pause::Before, steps);
        }
    }

    /// Limits the next faults to requests that one known leader receives, and returns a partition
    /// that it leads. If the client picks partitions at random, one broker is made to lead them all.
    fn aim_at_leader(&mut self, topic: &str) -> i32 {
        let partitions = self.topology.partitions_on_all_brokers(topic);
        if let (true, Some(count @ 2..=MAX_GATHERED_PARTITIONS)) =
            (self.site.has_unkeyed_records, partitions)
        {
            let to = self.topology.brokers().start;
            let step = |it| json!({"move-leader": {"topic": topic, "partition": it, "to": to}});
            self.setup = (0..count).map(step).collect();
            return 0;
        }
        let busiest = self.site.partitions.iter().rev().max_by_key(|(_, requests)| **requests);
        *self.partition.insert(busiest.map_or(0, |(partition, _)| *partition))
    }

    /// This comes last for a site, because it narrows the filter.
    fn fail_leader(&mut self, rank: usize) {
        let Some(topic) = self.site.subject.as_deref() else { return };
        let partition = self.aim_at_leader(topic);
        let leader = format!("leader:{topic}:{partition}");
        let replicas = self.topology.replication_factor(topic);
        let is_replicated = replicas.is_some_and(|replicas| replicas > 1);
        let isolate = if is_replicated && self.topology.survives_a_broker() {
            let elected = json!({
                "topic": topic, "partition": partition, "not_leader": "$old", "timeout_ms": 20_000,
            });
            json!([{"isolate": leader, "as": "old"}, {"wait": elected}])
        } else {
            json!([{"isolate": leader}, {"sleep": FAILOVER_MS}])
        };
        let text = "isolate the leader from the other brokers just before @";
        self.trigger(rank, Category::Leader, text, Pause::Before, isolate);
        let kill = json!([{"kill": leader}]);
        let text = "kill the leader before it responds to @";
        self.trigger(rank + 9, Category::Leader, text, Pause::After, kill);
        if is_replicated {
            let steps = json!([{"move-leader": {"topic": topic, "partition": partition}}]);
            let text = "move the leader just before @";
            self.trigger(rank + 12, Category::Leader, text, Pause::Before, steps);
        }
        self.lose_data(topic, partition, &leader);
    }

    /// The faults with which Kafka does not keep its promises.
    fn lose_data(&mut self, topic: &str, partition: i32, leader: &str) {
        if self.topology.unclean_elections {
            // With gathered leaders, the request may be for any partition.
            let gathered = (std::mem::take(&mut self.setup), self.partition.replace(partition));
            let lose = json!({"topic": topic, "partition": partition, "count": 1});
            let text = "lose the last record in an unclean election after the response to @";
            let steps = vec![json!({"lose-records": lose})];
            self.after_response(5, Category::UncleanElection, text, steps);
            (self.setup, self.partition) = gathered;
        }
        if self.topology.power_loss {
            let text = "the leader loses power after the response to @";
            self.after_response(8, Category::PowerLoss, text, vec![json!({"power-loss": leader})]);
            let steps = self.topology.brokers().map(|node| json!({"power-loss": node})).collect();
            let text = "all brokers lose power after the response to @";
            self.after_response(5, Category::PowerLoss, text, steps);
        }
    }
}

/// The steps that inject them.
impl Catalog<'_> {
    /// Puts the site's filters before `effect`.
    fn filtered(&self, effect: Value) -> Value {
        let site = self.site;
        let subject = match site.api {
            api if is_for_leader(api) => "topic",
            api if is_for_group_coordinator(api) => "group",
            _ => "transaction",
        };
        let mut arguments = json!({
            "api": (site.api != ApiKey::ShareAcknowledge).then_some(site.api.name()),
            "with_acknowledgements": (site.api == ApiKey::ShareAcknowledge).then_some(true),
            subject: site.subject,
            "partition": self.partition,
            "client_id": site.client_id,
        });
        // Only its response shows whether a fetch matters, and reading changes nothing. A ShareFetch
        // acquires records, which a real error would not leave locked.
        let needs_records = site.api == ApiKey::Fetch
            || (site.api == ApiKey::ShareFetch && effect["action"] != "error");
        let fetch = needs_records.then(|| json!({"with_records": true, "when": "after"}));
        if let Some(fields) = arguments.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
            let more = fetch.iter().chain([&effect]).filter_map(Value::as_object).flatten();
            for (key, value) in more {
                fields.entry(key).or_insert_with(|| value.clone());
            }
        }
        arguments
    }

    fn client_fault(&mut self, rank: usize, category: Category, text: &str, effect: Value) {
        self.add(rank, category, text, "client-fault", effect);
    }

    fn trigger(&mut self, rank: usize, category: Category, text: &str, pause: Pause, steps: Value) {
        let is_before = matches!(pause, Pause::Before | Pause::BeforeAndDiscard);
        let mut effect =
            json!({"when": if is_before { "before" } else { "after" }, "steps": steps});
        if matches!(pause, Pause::BeforeAndDiscard | Pause::AfterAndDiscard) {
            effect["discard"] = true.into();
        }
        self.add(rank, category, text, "trigger", effect);
    }

    /// Runs `steps` once the client has its response, so that it has no reason to retry.
    fn after_response(&mut self, rank: usize, category: Category, text: &str, steps: Vec<Value>) {
        let deliver = vec![json!({"release": {"name": "response"}}), json!({"sleep": 200})];
        let steps = [deliver, steps].concat();
        let effect = json!({"when": "after", "name": "response", "steps": steps});
        self.add(rank, category, text, "trigger", effect);
    }

    fn add(
        &mut self,
        rank: usize,
        category: Category,
        text: &str,
        name: &'static str,
        effect: Value,
    ) {
        let (before, after) = text.split_once('@').unwrap_or((text, ""));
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
            name,
            arguments: self.filtered(effect),
            skip: 0,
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
