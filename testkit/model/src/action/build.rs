//! Constructors for actions and their arguments. Fields without a method can be assigned.

use std::time::Duration;

use super::{
    Acks, Action, CorruptRecords, CreateTopic, FailDisk, Intercept, LoseRecords, MoveLeader,
    Produce, ReadReplica, Release, SetConfig, SlowDisk, Text,
};
use crate::{Condition, NodeId, Target, Who};

macro_rules! node_actions {
    ($($function:ident $variant:ident,)*) => {
        impl Action {
            $(
                #[doc = concat!("[`Action::", stringify!($variant), "`] on a node id or a role.")]
                pub fn $function(node: impl Into<Target>) -> Self {
                    Self::$variant(node.into())
                }
            )*
        }
    };
}

node_actions! {
    kill Kill,
    stop Stop,
    start Start,
    freeze Freeze,
    thaw Thaw,
    change_address ChangeAddress,
    power_loss PowerLoss,
    wipe Wipe,
    full_disk FullDisk,
    repair_disk RepairDisk,
    isolate Isolate,
}

impl Action {
    /// [`Action::FailDisk`] on the directory with index `dir` in `log.dirs`.
    pub fn fail_disk(node: impl Into<Target>, dir: usize) -> Self {
        Self::FailDisk(FailDisk { node: node.into(), dir })
    }

    /// [`Action::SlowDisk`].
    pub fn slow_disk(node: impl Into<Target>, latency: Duration) -> Self {
        Self::SlowDisk(SlowDisk { node: node.into(), latency_ms: millis(latency) })
    }

    /// [`Action::Hold`] on messages such as `Fetch` or `response:Fetch`. `None` is any node.
    pub fn hold(message: &str, from: Option<NodeId>, to: Option<NodeId>) -> Self {
        Self::Hold(intercept(message, from, to))
    }

    /// [`Action::Drop`], with the arguments of [`Action::hold`].
    pub fn drop_messages(message: &str, from: Option<NodeId>, to: Option<NodeId>) -> Self {
        Self::Drop(intercept(message, from, to))
    }

    /// [`Action::Release`], which delivers held messages.
    pub fn release(id: u64) -> Self {
        Self::Release(Release { id: Some(id), ..Release::default() })
    }

    /// [`Action::MoveLeader`], by default to the next in-sync replica.
    pub fn move_leader(topic: &str, partition: i32, to: Option<NodeId>) -> Self {
        Self::MoveLeader(MoveLeader { topic: topic.into(), partition, to })
    }

    /// [`Action::LoseRecords`].
    pub fn lose_records(topic: &str, partition: i32, count: u64) -> Self {
        Self::LoseRecords(LoseRecords { topic: topic.into(), partition, count })
    }

    /// [`Action::CorruptRecords`] on the leader.
    pub fn corrupt_records(topic: &str, partition: i32, offset: i64) -> Self {
        Self::CorruptRecords(CorruptRecords {
            topic: topic.into(),
            partition,
            offset,
            ..Default::default()
        })
    }

    /// [`Action::CreateTopic`] with the replicas of each partition, preferred leader first.
    pub fn create_topic(topic: &str, replicas: &[&[NodeId]], config: &[(&str, &str)]) -> Self {
        let create = CreateTopic::new(topic).replicas(replicas);
        config.iter().fold(create, |create, (key, value)| create.config(key, value)).into()
    }

    /// [`Action::SetConfig`] for one key.
    pub fn set_config(topic: &str, key: &str, value: impl ToString) -> Self {
        let config = [(key.to_owned(), Text(value.to_string()))].into();
        Self::SetConfig(SetConfig { topic: topic.into(), config })
    }

    /// [`Action::Produce`] to partition 0 with `acks=all`. [`Produce::new`] has more options.
    pub fn produce(topic: &str, values: &[&str]) -> Self {
        Produce::new(topic, values).into()
    }

    /// [`Action::ReadReplica`].
    pub fn read_replica(node: impl Into<Target>, topic: &str, partition: i32) -> Self {
        let node = Some(node.into());
        Self::ReadReplica(ReadReplica { topic: topic.into(), partition, node, tier: false })
    }
}

impl CreateTopic {
    /// One partition with up to three replicas.
    pub fn new(topic: &str) -> Self {
        Self { topic: topic.into(), ..Self::default() }
    }

    /// Sets the number of partitions.
    #[must_use]
    pub fn partitions(self, partitions: i32) -> Self {
        Self { partitions: Some(partitions), ..self }
    }

    /// Sets the replicas of each partition, preferred leader first.
    #[must_use]
    pub fn replicas(self, replicas: &[&[NodeId]]) -> Self {
        Self { replicas: Some(replicas.iter().map(|nodes| nodes.to_vec()).collect()), ..self }
    }

    /// Sets a configuration key.
    #[must_use]
    pub fn config(mut self, key: &str, value: impl ToString) -> Self {
        self.config.insert(key.into(), Text(value.to_string()));
        self
    }
}

impl From<CreateTopic> for Action {
    fn from(create: CreateTopic) -> Self {
        Self::CreateTopic(create)
    }
}

impl Produce {
    /// One batch for the leader of partition 0, with `acks=all`.
    ///
    /// ```
    /// use testkit_model::Action;
    /// use testkit_model::action::{Acks, Produce};
    ///
    /// let action: Action = Produce::new("orders", &["a"]).acks(Acks::Leader).node(1).into();
    /// assert_eq!(action.to_string(), "produce orders: values [a], acks 1, node 1");
    /// ```
    pub fn new(topic: &str, values: &[&str]) -> Self {
        Self { topic: topic.into(), values: texts(values), ..Self::default() }
    }

    /// Sets the partition.
    #[must_use]
    pub fn partition(self, partition: i32) -> Self {
        Self { partition, ..self }
    }

    /// Sets `acks`.
    #[must_use]
    pub fn acks(self, acks: Acks) -> Self {
        Self { acks, ..self }
    }

    /// Sends the batch to this broker, whether or not it is the leader.
    #[must_use]
    pub fn node(self, node: impl Into<Target>) -> Self {
        Self { node: Some(node.into()), ..self }
    }

    /// Expects this Kafka error instead of an acknowledgement.
    #[must_use]
    pub fn error(self, name: &str) -> Self {
        Self { error: Some(name.into()), ..self }
    }
}

impl From<Produce> for Action {
    fn from(produce: Produce) -> Self {
        Self::Produce(produce)
    }
}

impl From<NodeId> for Who {
    fn from(node: NodeId) -> Self {
        Self::Node(node)
    }
}

impl Condition {
    /// Starts a condition on a partition.
    ///
    /// ```
    /// use testkit_model::{Action, Condition};
    ///
    /// let action = Action::Wait(Condition::on("orders", 0).leader(2).isr(&[2, 3]));
    /// assert_eq!(action.to_string(), "wait orders: leader 2, isr [2, 3]");
    /// ```
    pub fn on(topic: &str, partition: i32) -> Self {
        Self { topic: Some(topic.into()), partition, ..Self::default() }
    }

    /// Requires the fault with this id to have affected `hits` messages. A wait accepts more.
    pub fn fault_hits(id: u64, hits: u64) -> Self {
        Self { fault: Some(id.to_string()), hits: Some(hits), ..Self::default() }
    }

    /// Requires a group's total lag to be `lag`.
    pub fn lag(group: &str, lag: u64) -> Self {
        Self { group: Some(group.into()), lag: Some(lag), ..Self::default() }
    }

    /// Requires a group to have committed this offset of the partition, or none if it is -1.
    #[must_use]
    pub fn committed(self, group: &str, offset: i64) -> Self {
        Self { group: Some(group.into()), committed: Some(offset), ..self }
    }

    /// Requires this high watermark or a higher one.
    #[must_use]
    pub fn min_high_watermark(self, offset: i64) -> Self {
        Self { min_high_watermark: Some(offset), ..self }
    }

    /// Checks records and lag as a `read_committed` consumer sees them.
    #[must_use]
    pub fn read_committed(self) -> Self {
        Self { read_committed: true, ..self }
    }

    /// Selects the replica that the offsets and values refer to.
    #[must_use]
    pub fn node(self, node: impl Into<Target>) -> Self {
        Self { node: Some(node.into()), ..self }
    }

    /// Requires this leader.
    #[must_use]
    pub fn leader(self, leader: impl Into<Who>) -> Self {
        Self { leader: Some(leader.into()), ..self }
    }

    /// Requires a leader other than `node`.
    #[must_use]
    pub fn not_leader(self, node: NodeId) -> Self {
        Self { not_leader: Some(node), ..self }
    }

    /// Requires this ISR, in any order.
    #[must_use]
    pub fn isr(self, isr: &[NodeId]) -> Self {
        Self { isr: Some(isr.to_vec()), ..self }
    }

    /// Requires this log start offset.
    #[must_use]
    pub fn log_start(self, offset: i64) -> Self {
        Self { log_start: Some(offset), ..self }
    }

    /// Requires this log end offset.
    #[must_use]
    pub fn log_end(self, offset: i64) -> Self {
        Self { log_end: Some(offset), ..self }
    }

    /// Requires this high watermark.
    #[must_use]
    pub fn high_watermark(self, offset: i64) -> Self {
        Self { high_watermark: Some(offset), ..self }
    }

    /// Requires exactly these values.
    #[must_use]
    pub fn values(self, values: &[&str]) -> Self {
        Self { values: Some(texts(values)), ..self }
    }

    /// Requires exactly these acknowledged values to be lost.
    #[must_use]
    pub fn lost(self, values: &[&str]) -> Self {
        Self { lost: Some(texts(values)), ..self }
    }

    /// Sets the longest time to wait.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout_ms: Some(millis(timeout)), ..self }
    }
}

fn intercept(message: &str, from: Option<NodeId>, to: Option<NodeId>) -> Intercept {
    let (from, to) = (from.map(Target::Node), to.map(Target::Node));
    Intercept { message: message.into(), from, to, ..Intercept::default() }
}

fn texts(values: &[&str]) -> Vec<Text> {
    values.iter().map(|value| Text((*value).into())).collect()
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}
