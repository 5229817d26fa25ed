//! Performs actions on top of a [`Driver`].
//!
//! | module | responsibility |
//! |---|---|
//! | `state` | roles, polling and administrative requests, which the others build on |
//! | `nodes` | process and disk actions, `rolling-restart` and `reset` |
//! | `tier` | faults of the remote tier, and the records that are only there |
//! | `faults` | network and client faults, and their names |
//! | `topics` | `create-topic`, `produce` and `read-replica` |
//! | `configs` | `set-config` and `set-group-config` |
//! | `requests` | offset lookups, `elect`, `reassign` and deletions |
//! | `consume` | fetches without a session |
//! | `poll`, `transactions` | consumers and transactional producers that keep state |
//! | `members` | `join-group` and `commit-offsets` |
//! | `share` | `share-fetch` and `share-acknowledge` |
//! | `coordinators`, `expiry` | `move-coordinator`, offsets and transaction states, and expiring them |
//! | `consumer_view` | `read-committed`, and the committed records and lag for conditions |
//! | `corruption` | `corrupt-records` |
//! | `metadata` | what brokers report to clients, for conditions |
//! | `leaders` | `move-leader` and `lose-records` |
//! | `quorum`, `compaction` | `campaign` and `compact`, and which topics are compacted |
//! | `conditions` | `wait` and `expect` |
//! | `progress` | what each action in progress is waiting for |

/// Like `?`, for an `Observed` value in a function that returns `Result<Observed<_>>`.
macro_rules! observed {
    ($observed:expr) => {
        match $observed {
            Ok(value) => value,
            Err(state) => return Ok(Err(state)),
        }
    };
}

mod compaction;
mod conditions;
mod configs;
mod consume;
mod consumer_view;
mod coordinators;
mod corruption;
mod expiry;
mod faults;
mod kafka_expiry;
mod leaders;
mod members;
mod metadata;
mod nodes;
mod poll;
mod progress;
mod quorum;
mod requests;
mod share;
mod state;
pub(crate) mod stream;
mod targets;
mod tier;
mod topics;
mod transactions;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use protocol::{RequestBody, ResponseBody};

pub use self::consumer_view::CommittedRead;
pub use self::coordinators::OpenTransaction;
pub use self::progress::Progress;
use crate::action::validate_target;
use crate::driver::NodeOperation;
use crate::error::Result;
use crate::{Action, Condition, Driver, Ledger, NodeId, Outcome, Record, Tally, Target};

/// Receives what a client history or an external checker needs to know about an action.
pub trait Observer {
    /// A client request is about to be sent, at the driver's time `at`.
    fn on_request(&mut self, _at: Duration, _request: &RequestBody) {}
    /// The request that was sent last has completed.
    fn on_response(&mut self, _at: Duration, _response: &anyhow::Result<ResponseBody>) {}
    /// Like `on_request`, for a request that stays pending while others are sent. Such requests
    /// are numbered from 0.
    fn on_pending_request(&mut self, _at: Duration, _number: u64, _request: &RequestBody) {}
    /// A pending request has completed.
    fn on_pending_response(
        &mut self,
        _at: Duration,
        _number: u64,
        _response: &anyhow::Result<ResponseBody>,
    ) {
    }
    /// A partition's committed records were read.
    fn on_read(&mut self, _at: Duration, _topic: &str, _partition: i32, _records: &[Record]) {}
    /// Committed records may be lost from now on.
    fn on_data_loss(&mut self) {}
}

impl Observer for () {}

/// What the engine remembers about the faults that it injected.
#[derive(Debug, Default)]
struct Injected {
    /// The ids of each named fault. A fault in both directions has two.
    names: BTreeMap<String, Vec<u64>>,
    /// The final hit counts of named faults that were removed.
    final_hits: BTreeMap<u64, u64>,
    /// The node that each `isolate` fault applies to.
    isolated: BTreeMap<u64, NodeId>,
    /// Nodes that lost data and have not been seen to rejoin since.
    damaged: BTreeSet<NodeId>,
    /// Nodes whose disk has failed or been full since they were started.
    bad_disks: BTreeSet<NodeId>,
    /// The number of requests that the observer has been given as pending.
    pending_sent: u64,
    /// Nodes that were wiped.
    wiped: BTreeSet<NodeId>,
    /// Brokers that are not at their original address.
    moved: BTreeSet<NodeId>,
    /// The `max-version` faults by id, including removed ones.
    version_limits: BTreeMap<u64, crate::ClientFault>,
    /// The replicas of each partition that `corrupt-records` has damaged.
    corrupted: BTreeMap<(String, i32), BTreeSet<NodeId>>,
    uncommitted: Vec<consumer_view::Uncommitted>,
    /// The `produce` actions that `await-produce` completes, oldest first.
    pending: VecDeque<topics::InFlight>,
    /// The `consume` actions that `await-consume` completes, oldest first.
    pending_consumes: VecDeque<consume::InFlight>,
    consumers: poll::Consumers,
    /// The `share-fetch` members, by group and name.
    share_members: BTreeMap<(String, String), share::Member>,
    /// Each group and key that `set-group-config` has set.
    group_configs: BTreeSet<(String, String)>,
    /// The idempotent producers, by name.
    idempotent: BTreeMap<String, transactions::Producer>,
    /// The transactional producers, by transactional id.
    producers: BTreeMap<String, transactions::Producer>,
}

/// Performs actions on one cluster, and remembers its named faults and produced records.
///
/// Clones share that state and can perform actions concurrently.
#[derive(Clone, Debug, Default)]
pub struct Engine {
    injected: Arc<Mutex<Injected>>,
    ledger: Arc<Mutex<Ledger>>,
    /// The last known rack of each node.
    racks: Arc<Mutex<BTreeMap<NodeId, String>>>,
    running: Arc<Mutex<Vec<Weak<Mutex<Progress>>>>>,
}

/// One action in progress.
pub(crate) struct Run<'a> {
    engine: &'a Engine,
    driver: &'a mut dyn Driver,
    observer: &'a mut dyn Observer,
    progress: Arc<Mutex<Progress>>,
}

impl Engine {
    /// Validates and performs an action.
    ///
    /// # Errors
    /// See [`ErrorKind`](crate::ErrorKind).
    pub fn perform(&self, driver: &mut dyn Driver, action: &Action) -> Result<Outcome> {
        self.perform_observed(driver, &mut (), action)
    }

    /// Like [`Engine::perform`], and reports to `observer`.
    ///
    /// # Errors
    /// See [`ErrorKind`](crate::ErrorKind).
    pub fn perform_observed(
        &self,
        driver: &mut dyn Driver,
        observer: &mut dyn Observer,
        action: &Action,
    ) -> Result<Outcome> {
        action.validate()?;
        driver.kind().check(action)?;
        driver.check(action)?;
        self.follow_journal(driver);
        Run { engine: self, driver, observer, progress: self.announce(action) }.perform(action)
    }

    /// Counts the acknowledged, lost and duplicated records in the [`Engine::ledger`].
    ///
    /// # Errors
    /// The cluster's state cannot be read.
    pub fn tally(&self, driver: &mut dyn Driver) -> Result<Tally> {
        self.inspect(driver, |run| run.tally())
    }

    /// Describes how the cluster differs from a condition at this instant, or returns `None` if the
    /// condition holds. Unlike `expect`, it does not wait for a replica, and it counts the
    /// acknowledgements that pending produces have received.
    ///
    /// # Errors
    /// The cluster's state cannot be read.
    pub fn mismatch(
        &self,
        driver: &mut dyn Driver,
        condition: &Condition,
    ) -> Result<Option<String>> {
        self.inspect(driver, |run| run.mismatch_now(condition))
    }

    /// Returns the node that has an id or a role now.
    ///
    /// # Errors
    /// The node does not exist, or no node has the role.
    pub fn resolve(&self, driver: &mut dyn Driver, target: &Target) -> Result<NodeId> {
        validate_target("node", Some(target))?;
        self.inspect(driver, |run| run.resolve(target))
    }

    /// Whether `await-produce` is known to complete without waiting.
    pub fn has_produce_response(&self, driver: &mut dyn Driver) -> bool {
        self.injected().pending.front().is_some_and(|sent| sent.has_response(driver))
    }

    /// Whether `awaiting` is one of the [actions](Engine::pending_requests) that complete a pending
    /// request, and its response is not known to have arrived.
    pub fn would_wait(&self, driver: &mut dyn Driver, awaiting: &Action) -> bool {
        let injected = self.injected();
        let has_response = match awaiting {
            Action::AwaitProduce => injected.pending.front().map(|it| it.has_response(driver)),
            Action::AwaitConsume => {
                injected.pending_consumes.front().map(|it| it.has_response(driver))
            }
            Action::AwaitPoll => injected.consumers.has_response(driver),
            _ => None,
        };
        has_response == Some(false)
    }

    /// Each action that completes a pending request, with the number of requests that await it. It
    /// completes the oldest first.
    pub fn pending_requests(&self) -> Vec<(Action, usize)> {
        let injected = self.injected();
        vec![
            (Action::AwaitProduce, injected.pending.len()),
            (Action::AwaitConsume, injected.pending_consumes.len()),
            (Action::AwaitPoll, usize::from(injected.consumers.has_pending())),
        ]
    }

    /// Locks the ledger of produced records.
    pub fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.ledger)
    }

    /// Reads the cluster's state outside any action.
    fn inspect<T>(&self, driver: &mut dyn Driver, read: impl FnOnce(&mut Run<'_>) -> T) -> T {
        read(&mut Run { engine: self, driver, observer: &mut (), progress: Arc::default() })
    }

    /// Adds what programs have written to the ledger, if the client journal is on.
    fn follow_journal(&self, driver: &mut dyn Driver) {
        if let Some(journal) = driver.journal() {
            self.ledger().follow(&journal);
        }
    }

    fn next_request_number(&self) -> u64 {
        let mut injected = self.injected();
        injected.pending_sent += 1;
        injected.pending_sent - 1
    }

    fn injected(&self) -> MutexGuard<'_, Injected> {
        lock(&self.injected)
    }
}

impl Run<'_> {
    fn perform(&mut self, action: &Action) -> Result<Outcome> {
        let name = action.name();
        match action {
            Action::Kill(node) => self.operate(name, node, NodeOperation::Kill),
            Action::Stop(node) => self.operate(name, node, NodeOperation::Stop),
            Action::Start(node) => self.operate(name, node, NodeOperation::Start),
            Action::Freeze(node) => self.operate(name, node, NodeOperation::Freeze),
            Action::Thaw(node) => self.operate(name, node, NodeOperation::Thaw),
            Action::PowerLoss(node) => self.operate(name, node, NodeOperation::PowerLoss),
            Action::Wipe(node) => self.operate(name, node, NodeOperation::Wipe),
            Action::FullDisk(node) => self.operate(name, node, NodeOperation::FullDisk),
            Action::RepairDisk(node) => self.operate(name, node, NodeOperation::RepairDisk),
            Action::FailDisk(fail) => {
                self.operate(name, &fail.node, NodeOperation::FailDisk(fail.dir))
            }
            Action::SlowDisk(slow) => {
                let latency = Duration::from_millis(slow.latency_ms);
                self.operate(name, &slow.node, NodeOperation::SlowDisk(latency))
            }
            Action::SlowTier(slow) => {
                self.set_tier_fault(&slow.node, Some(Duration::from_millis(slow.latency_ms)), None)
            }
            Action::FailTier(fail) => self.set_tier_fault(&fail.node, None, Some(true)),
            Action::RepairTier(repair) => {
                self.set_tier_fault(&repair.node, Some(Duration::ZERO), Some(false))
            }
            Action::Isolate(node) => self.isolate(node),
            Action::Cut(cut) => self.cut(cut),
            Action::Slow(slow) => self.slow(slow),
            Action::Hold(intercept) => self.intercept(intercept, false),
            Action::Drop(intercept) => self.intercept(intercept, true),
            Action::ClientFault(fault) => self.client_fault(fault),
            Action::Release(release) => self.release(release),
            Action::Deliver(deliver) => self.deliver(deliver),
            Action::RunTask(task) => self.run_task(task),
            Action::Heal => self.heal(),
            Action::MoveLeader(change) => self.move_leader(change),
            Action::RollingRestart => self.rolling_restart(),
            Action::ChangeAddress(node) => self.change_address(node),
            Action::LoseRecords(lose) => self.lose_records(lose),
            Action::CorruptRecords(corrupt) => self.corrupt_records(corrupt),
            Action::MoveCoordinator(change) => self.move_coordinator(change),
            Action::ExpireMember(expire) => self.expire_members(expire),
            Action::ExpireTransaction(expire) => self.expire_transaction(&expire.transaction),
            Action::ExpireOffsets(expire) => self.expire_offsets(&expire.group),
            Action::CreateTopic(create) => self.create_topic(create),
            Action::SetConfig(set) => self.set_config(set),
            Action::SetGroupConfig(set) => self.set_group_config(set),
            Action::Produce(produce) => self.produce(produce),
            Action::AwaitProduce => self.await_produce(),
            Action::Commit(end) => self.end_transaction(&end.transaction, true),
            Action::Abort(end) => self.end_transaction(&end.transaction, false),
            Action::Poll(poll) => self.send_poll(poll),
            Action::AwaitPoll => self.await_poll(),
            Action::JoinGroup(join) => self.join_group(join),
            Action::CommitOffsets(commit) => self.commit_offsets(commit),
            Action::ShareFetch(fetch) => self.share_fetch(fetch),
            Action::ShareAcknowledge(acknowledge) => self.share_acknowledge(acknowledge),
            Action::Consume(request) => self.consume(request),
            Action::AwaitConsume => self.await_consume(),
            Action::Campaign(node) => self.campaign(node),
            Action::Compact(compact) => self.compact(compact),
            Action::ListOffsets(request) => self.list_offsets(request),
            Action::EpochEnd(request) => self.epoch_end(request),
            Action::Elect(request) => self.elect(request),
            Action::Reassign(request) => self.reassign(request),
            Action::CancelReassignment(request) => self.cancel_reassignment(request),
            Action::UnregisterBroker(node) => self.unregister_broker(node),
            Action::SetElr(request) => self.set_elr(request.enabled),
            Action::DeleteRecords(request) => self.delete_records(request),
            Action::DeleteTopic(request) => self.delete_topic(request),
            Action::ReadCommitted(read) => self.read_committed(read),
            Action::ReadReplica(read) => self.read_replica(read),
            Action::Reset => self.reset(),
            Action::Wait(condition) => self.wait(condition),
            Action::Expect(condition) => self.expect(condition),
            Action::Sleep(ms) => {
                self.driver.sleep(Duration::from_millis(*ms))?;
                Ok(outcome(format!("{ms} ms passed")))
            }
        }
    }

    /// Tells the invariant checkers that the action gives up committed records.
    fn expect_data_loss(&mut self) {
        self.driver.expect_data_loss();
        self.observer.on_data_loss();
    }

    /// Tells the invariant checkers that the action may destroy the last copy of committed records.
    fn expect_destroyed_records(&mut self) {
        self.driver.expect_destroyed_records();
        self.observer.on_data_loss();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn outcome(summary: String) -> Outcome {
    Outcome { summary, ..Outcome::default() }
}
