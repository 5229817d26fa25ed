//! The actions that choose the order of events: one held message at a time, and timers on demand.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use broker::internal::{ReplicaTask, run_task};
use controller::ConfigResourceType;
use controller::internal::{Timeout, fire_on};
use controller::node::MetadataRead;
use protocol::{
    ApiKey, ErrorCode, NodeId, Offset, RequestBody, ResponseBody, TopicPartition, Uuid,
};
use testkit_client::internal::{cancel_reassignment_request, unregister_request};
use testkit_client::{reassignment_request, set_config_request};
use testkit_model::action::{Deliver, RunTask, Task};
use testkit_model::{Error, ErrorKind};

use super::network::{
    Address, MessageBody, MessageClass, MessageKind, Pattern, RpcOutcome, SimMessage,
};
use super::settle::Woken;
use super::world::{Purpose, Simulation};

/// How long `deliver` waits for a message to be sent.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(3);
/// Long enough for a request, its response and the next request.
const SETTLE: Duration = Duration::from_millis(10);
/// Long enough for the controller's next tick.
const CONTROLLER_SETTLE: Duration = Duration::from_millis(150);

fn wrong_state(message: String) -> Error {
    Error::new(ErrorKind::WrongState, message)
}

impl Simulation {
    pub(super) fn deliver_held(&mut self, kind: MessageKind, deliver: &Deliver) -> Result<()> {
        let (from, to) = (deliver.from.map(NodeId), deliver.to.map(NodeId));
        let pattern = Pattern { class: MessageClass::Of(kind), from, to };
        let (mut left, mut deadline) = (deliver.count.unwrap_or(1), self.after(MESSAGE_TIMEOUT));
        while left > 0 {
            if deliver.next {
                let lost = self.take_held(pattern, deliver, deadline)?;
                self.time_out(&lost)?;
            }
            let mut message = self.take_held(pattern, deliver, deadline)?;
            let mut is_empty = false;
            if let MessageBody::Response(_, RpcOutcome::Read { read, .. }) = &mut message.payload
                && let MetadataRead::Batches(batches) = read
            {
                batches.truncate(1);
                is_empty = batches.is_empty();
            }
            if deliver.lose_response {
                self.time_out(&message)?;
            }
            let delivery = self.network.pass(self.now(), message.into());
            self.schedule_delivery(delivery);
            self.run_for(SETTLE)?;
            if !is_empty {
                (left, deadline) = (left - 1, self.after(MESSAGE_TIMEOUT));
            }
        }
        Ok(())
    }

    /// Waits until a suitable message is held, and removes the newest from its hold.
    fn take_held(
        &mut self,
        pattern: Pattern,
        deliver: &Deliver,
        deadline: replication::time::Instant,
    ) -> Result<SimMessage> {
        loop {
            let is_awaited = |rpc| self.rpcs.contains_key(&rpc);
            let is_suitable =
                |it: &SimMessage| it.payload.rpc().is_none_or(is_awaited) != deliver.abandoned;
            if let Some(message) = self.network.take_newest(pattern, is_suitable) {
                return Ok(message);
            }
            if self.now() >= deadline {
                let state = if deliver.abandoned { "abandoned " } else { "" };
                bail!(wrong_state(format!(
                    "no further {state}message was held within {MESSAGE_TIMEOUT:?}; `deliver` needs a \
                     `hold` of {}, and a node that sends it",
                    deliver.message
                )));
            }
            self.run_to(deadline, |_| true)?;
        }
    }

    /// Fails a request at its sender, which does not repeat it unchanged.
    fn time_out(&mut self, request: &SimMessage) -> Result<()> {
        let (Some(rpc), Address::Node(sender)) = (request.payload.rpc(), request.from) else {
            return Ok(());
        };
        let now = self.now();
        if let Some(Purpose::Call(call)) = self.rpcs.get(&rpc).map(|it| it.purpose)
            && let Some(call) = self.process(sender).and_then(|it| it.calls.get_mut(&call))
        {
            call.deadline = now;
        }
        let _bugs = replication::bugs::SimulationScope::enter();
        self.on_rpc_timeout(rpc)
    }

    pub(super) fn run_task(&mut self, task: &RunTask) -> Result<()> {
        let _bugs = replication::bugs::SimulationScope::enter();
        let id = task.node.map_or(NodeId::NONE, NodeId);
        let (topic, index) = (task.topic.as_deref().unwrap_or_default(), task.partition);
        let replica_task = match task.task {
            Task::FailOver => return self.fire(Timeout::Failover),
            Task::RepeatAlterPartition => return self.repeat_alter_partition(id),
            Task::Reassign => {
                let replicas = task.replicas.as_deref().unwrap_or_default();
                return self.operate(reassignment_request(topic, index, replicas).into());
            }
            Task::CancelReassignment => {
                return self.operate(cancel_reassignment_request(topic, index).into());
            }
            Task::SetMinIsr => {
                let (kind, value) =
                    (ConfigResourceType::Topic.code(), task.min_isr.unwrap_or_default());
                return self.operate(
                    set_config_request(kind, topic, "min.insync.replicas", &value.to_string())
                        .into(),
                );
            }
            Task::UnregisterBroker => return self.operate(unregister_request(id.get()).into()),
            Task::ExpireSession => return self.fire(Timeout::Session(id)),
            Task::Rebalance => return self.fire(Timeout::Rebalance),
            Task::EndRecoveryWait => return self.fire(Timeout::RecoveryWait),
            Task::ExpireRecovery => return self.fire(Timeout::Recovery),
            Task::SuspendMaintenance => {
                self.nodes.get_mut(&id).context("no such node")?.is_maintenance_suspended = true;
                return Ok(());
            }
            Task::ExpireFollowers => {
                let followers = task.followers.iter().flatten().copied().map(NodeId);
                Some(ReplicaTask::ExpireFollowers(followers.collect()))
            }
            Task::CheckpointEpochs => Some(ReplicaTask::CheckpointEpochs),
            Task::CheckpointLogStart => Some(ReplicaTask::CheckpointLogStarts),
            Task::CheckpointHighWatermark => Some(ReplicaTask::CheckpointHighWatermarks),
            Task::DeleteRecords => Some(ReplicaTask::DeleteRecords),
            Task::Retention => Some(ReplicaTask::Retention),
            _ => None,
        };
        let name = TopicPartition::new(topic, index);
        let replicas = self.process(id).context("the node is not running")?.broker.replicas.clone();
        let partition = replicas.partition(&name, Uuid::ZERO);
        let partition =
            partition.map_err(|_| wrong_state(format!("node {id} has no replica of {name}")))?;
        let needs_leader = matches!(task.task, Task::ExpireFollowers | Task::DeleteRecords);
        let is_leader = partition.lock().state.is_leader();
        ensure!(is_leader || !needs_leader, wrong_state(format!("node {id} does not lead {name}")));
        match replica_task {
            Some(task) => run_task(&replicas, &partition, &task),
            None => {
                let end = Offset(task.offset.unwrap_or_default());
                storage::internal::write_back(&self.node(id).disk, &partition.lock().log, end)?;
            }
        }
        self.settle(id, Woken { controller: false, broker: true })?;
        self.run_for(SETTLE)
    }

    /// Sends an operator's request to the controller, and fails if it is rejected.
    fn operate(&mut self, request: RequestBody) -> Result<()> {
        let (code, message) = match self.call_controller(0, request)? {
            ResponseBody::AlterPartitionReassignments(mut response) => {
                let result = response.responses.pop().and_then(|mut topic| topic.partitions.pop());
                result.map(|result| (result.error_code, result.error_message))
            }
            ResponseBody::IncrementalAlterConfigs(mut response) => {
                response.responses.pop().map(|result| (result.error_code, result.error_message))
            }
            ResponseBody::UnregisterBroker(result) => {
                Some((result.error_code, result.error_message))
            }
            _ => None,
        }
        .context("the controller's response is empty")?;
        let error = ErrorCode::from_code(code);
        let cause = message.map(|message| format!(": {message}")).unwrap_or_default();
        ensure!(error.is_none(), wrong_state(format!("the controller returned {error}{cause}")));
        self.run_for(CONTROLLER_SETTLE)
    }

    fn repeat_alter_partition(&mut self, id: NodeId) -> Result<()> {
        let calls = self.node(id).running().into_iter().flat_map(|process| &process.calls);
        let mut calls = calls.filter(|(_, call)| call.request.api_key() == ApiKey::AlterPartition);
        let wanted = calls.next().map(|(number, _)| *number);
        let found = self.rpcs.iter().find_map(|(number, rpc)| {
            matches!(rpc.purpose, Purpose::Call(call) if Some(call) == wanted).then_some(*number)
        });
        let missing = || wrong_state(format!("node {id} has no AlterPartition request in flight"));
        self.on_rpc_timeout(found.ok_or_else(missing)?)?;
        self.run_for(self.config().quorum.retry_backoff + SETTLE)
    }

    fn fire(&mut self, timeout: Timeout) -> Result<()> {
        let inactive = || wrong_state("no controller is active".to_owned());
        let (id, _) = self.active_controller.ok_or_else(inactive)?;
        let (now, is_responsive) = (self.node(id).clock.read(), self.node(id).is_responsive());
        let process = self.process(id).filter(|_| is_responsive).ok_or_else(inactive)?;
        ensure!(fire_on(&mut process.controller, timeout, now), inactive());
        self.settle(id, Woken { controller: true, broker: false })?;
        self.run_for(CONTROLLER_SETTLE)
    }
}
