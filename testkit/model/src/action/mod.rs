//! The actions, and their serialized form.
//!
//! An action is written as its name (`heal`), or as a map from its name to its arguments
//! (`{"kill": 1}`).

mod build;
mod clients;
mod display;
mod faults;
mod names;
mod requests;
mod topics;
mod validate;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use clients::{Poll, Transaction};
pub use faults::*;
pub use requests::*;
pub use topics::*;
pub use validate::{MAX_PARTITIONS, MAX_VALUE_BYTES, MAX_VALUES, MAX_WAIT_MS};
pub(crate) use validate::{error_code, target as validate_target};

use crate::{ClientFault, Condition, Target};

/// Something that can be done to a cluster: a fault, a client operation or a wait.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Action {
    /// Crashes a node. Written data survives in the page cache.
    Kill(Target),
    /// Shuts a node down cleanly.
    Stop(Target),
    /// Starts a node that is down.
    Start(Target),
    /// Suspends a node. Its connections stay open.
    Freeze(Target),
    /// Resumes a frozen node.
    Thaw(Target),
    /// Crashes a node and discards its unsynced writes.
    PowerLoss(Target),
    /// Crashes a node if it is running, and deletes all its data.
    Wipe(Target),
    /// Fails a log directory.
    FailDisk(FailDisk),
    /// Delays a node's disk operations.
    SlowDisk(SlowDisk),
    /// Makes a node's writes fail for lack of space.
    FullDisk(Target),
    /// Repairs a failed, slow or full disk.
    RepairDisk(Target),
    /// Partitions a node from all other nodes, but not from clients.
    Isolate(Target),
    /// Partitions the network between nodes.
    Cut(Cut),
    /// Adds latency or limits bandwidth between nodes.
    Slow(Slow),
    /// Holds messages of one type between nodes.
    Hold(Intercept),
    /// Drops messages of one type between nodes.
    Drop(Intercept),
    /// Injects a fault into matching client requests.
    ClientFault(ClientFault),
    /// Removes one network or client fault.
    Release(Release),
    /// Removes all network and client faults, and delivers held messages.
    Heal,
    /// Moves a partition's leadership to another in-sync replica.
    MoveLeader(MoveLeader),
    /// Restarts the brokers cleanly, one at a time, waiting for each to rejoin its ISRs.
    RollingRestart,
    /// Makes a partition lose its last records through an unclean election.
    LoseRecords(LoseRecords),
    /// Creates a topic and waits until its partitions have leaders.
    CreateTopic(CreateTopic),
    /// Changes a topic's configuration.
    SetConfig(SetConfig),
    /// Produces one batch.
    Produce(Produce),
    /// Waits for the response to a pending `produce`, and checks it.
    AwaitProduce,
    /// Commits a producer's open transaction.
    Commit(Transaction),
    /// Aborts a producer's open transaction.
    Abort(Transaction),
    /// Sends one Fetch request as a consumer that keeps its positions, and checks the response.
    Poll(Poll),
    /// Waits for the response to a pending `poll`, and checks it.
    AwaitPoll,
    /// Fetches as a consumer, and checks the response.
    Consume(Consume),
    /// Looks up an offset, and checks the response.
    ListOffsets(ListOffsets),
    /// Looks up where a leader epoch ends, and checks the response.
    EpochEnd(EpochEnd),
    /// Requests a preferred or unclean leader election.
    Elect(Elect),
    /// Starts to move a partition to other brokers.
    Reassign(Reassign),
    /// Advances a partition's log start offset.
    DeleteRecords(DeleteRecords),
    /// Deletes a topic.
    DeleteTopic(DeleteTopic),
    /// Reads one replica's log, including uncommitted records.
    ReadReplica(ReadReplica),
    /// Removes all faults, starts all nodes, and deletes all topics and groups.
    Reset,
    /// Waits until a condition holds. On timeout, reports the last observed state.
    Wait(Condition),
    /// Fails unless a condition holds.
    Expect(Condition),
    /// Lets the cluster run for this many milliseconds.
    Sleep(u64),
}
