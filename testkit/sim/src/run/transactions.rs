//! The transactional workload of random runs: producers, `read_committed` consumers, fencing, and
//! faults aimed at the coordinator and its messages. These events use a separate RNG and are
//! numbered last, so enabling them leaves the other events unchanged.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use broker::core::internal_topics::TRANSACTION_TOPIC;
use protocol::{ApiKey, NodeId};
use testkit_checker::internal::TierChecks;

use super::event::{Action, Event, MessageFilter, Target};
use super::plan::SimPlan;
use super::{Run, TOPIC};
use crate::clients::{ConsumerSettings, TransactionalProducerSettings};
use crate::network::{MessageClass, MessageKind};
use crate::random::SimRandom;
use crate::world::Simulation;

/// The message types involved in transactions. Produce is listed twice for extra weight.
const KINDS: [MessageKind; 8] = [
    MessageKind::Request(ApiKey::Produce),
    MessageKind::Request(ApiKey::Produce),
    MessageKind::Request(ApiKey::AddPartitionsToTxn),
    MessageKind::Response(ApiKey::AddPartitionsToTxn),
    MessageKind::Request(ApiKey::EndTxn),
    MessageKind::Response(ApiKey::EndTxn),
    MessageKind::Request(ApiKey::WriteTxnMarkers),
    MessageKind::Response(ApiKey::WriteTxnMarkers),
];

fn millis(random: &mut SimRandom, from: u64, to: u64) -> Duration {
    Duration::from_millis(random.between(from, to))
}

impl SimPlan {
    /// Adds the transactional workload and its faults to a run's events.
    pub(super) fn add_transactions(&self, seed: u64, events: &mut Vec<Event>) {
        // An unclean election can lose a marker and leave a transaction open forever, as in Kafka.
        if self.transactions == 0 || self.unclean {
            return;
        }
        let random = &mut SimRandom::new(seed ^ 0x7a11_5ac7);
        let partitions = self.busy_partitions();
        let mut actions: Vec<(Duration, Action)> = Vec::new();
        for partition in 0..partitions {
            let near = self.racks.then_some(NodeId(2));
            let settings =
                ConsumerSettings { committed: true, near, ..ConsumerSettings::default() };
            actions.push((Duration::ZERO, Action::Consume { partition, settings }));
        }
        for at in 0..self.transactions {
            let settings = TransactionalProducerSettings {
                id: format!("tx{at}"),
                raises_epoch: random.one_in(2),
                timeout: millis(random, 1000, 6000),
                batches: random.between(1, 5),
                records: 1 + random.below(2) as usize,
                tries: random.between(1, 4) as u32,
                interval: millis(random, 0, 300),
                ..TransactionalProducerSettings::default()
            };
            let first = random.below(partitions as u64) as i32;
            let some = (0..random.between(1, partitions as u64 + 1) as i32)
                .map(|next| (first + next) % partitions);
            actions
                .push((Duration::ZERO, Action::Transact { partitions: some.collect(), settings }));
        }
        let mut at = Duration::ZERO;
        loop {
            at += millis(random, 100, 2500);
            if at >= self.duration {
                break;
            }
            actions.extend(self.transaction_fault(random).map(|action| (at, action)));
        }
        Event::merge(events, actions);
    }

    fn transaction_fault(&self, random: &mut SimRandom) -> Option<Action> {
        let (target, faults) = (Target::Coordinator, self.faults);
        let lasts = millis(random, 20, 6000);
        let kind = *random.choose(&KINDS).unwrap_or(&KINDS[0]);
        let messages = MessageFilter { class: MessageClass::Of(kind), from: None, to: None };
        let down = millis(random, 0, 3000);
        match random.below(8) {
            0 | 1 => Some(Action::Renew {
                which: random.below(64),
                hangs: random.one_in(2),
                replaced: !random.one_in(3),
            }),
            2 | 3 if faults.holds => {
                let limit = if random.one_in(2) { 1 } else { usize::MAX };
                Some(Action::Hold { messages, limit, arrives: !random.one_in(4), lasts })
            }
            4 if faults.slow => {
                Some(Action::Slow { messages, by: millis(random, 20, 1500), lasts })
            }
            5 if faults.crashes => {
                let target = if random.one_in(2) { target } else { Target::Leader(0) };
                Some(Action::When { messages, then: Box::new(Action::Crash { target, down }) })
            }
            6 if faults.crashes => Some(Action::Crash { target, down }),
            7 if faults.freezes => Some(Action::Freeze { target, lasts }),
            _ => None,
        }
    }
}

impl Run<'_> {
    /// The leader of the only `__transaction_state` partition.
    pub(super) fn coordinator(&self) -> Option<NodeId> {
        self.simulation.partition_image(TRANSACTION_TOPIC, 0).map(|image| image.leader)
    }

    pub(super) fn transact(
        &mut self,
        partitions: &[i32],
        settings: &TransactionalProducerSettings,
    ) -> Result<()> {
        let ids = partitions.iter().map(|index| self.simulation.partition_id(TOPIC, *index));
        let producer = self
            .simulation
            .add_transactional_producer(ids.collect::<Result<_>>()?, settings.clone());
        self.transactional_producers.push((producer, partitions.to_vec(), settings.clone()));
        Ok(())
    }

    /// Optionally hangs a transactional producer, and optionally starts another with the same id.
    pub(super) fn renew(&mut self, which: u64, hangs: bool, replaced: bool) -> Result<()> {
        if self.transactional_producers.is_empty() {
            return Ok(());
        }
        let at = (which % self.transactional_producers.len() as u64) as usize;
        let (client, partitions, settings) = self.transactional_producers[at].clone();
        if hangs {
            self.log(format!("client {client} hangs in its transaction"));
            self.simulation.hang(client);
        }
        if replaced {
            self.log(format!("start another producer with transactional id {}", settings.id));
            self.transactional_producers.remove(at);
            self.transact(&partitions, &settings)?;
        }
        Ok(())
    }

    /// Checks that a `read_committed` consumer read exactly the committed records (INV-X1).
    pub(super) fn check_committed_reading(&self, index: i32, consumer: u32) -> Result<()> {
        let partition = self.simulation.partition_id(TOPIC, index)?;
        let committed = self.simulation.checker().committed_records(&partition)?;
        let consumer = self.simulation.consumer(consumer).context("no consumer")?;
        // Compaction may remove records before the consumer reaches them.
        ensure!(
            self.plan.cleaning
                || consumer.has_read(&committed, self.simulation.checker.deleted_below(&partition)),
            "the records read with read_committed differ from the committed records"
        );
        Ok(())
    }
}

impl Simulation {
    /// Whether every partition's last stable offset has reached its log end.
    pub fn transactions_are_ended(&self) -> bool {
        self.cluster().partitions().all(|(topic, index, _)| {
            let leader = self.leads(&topic.name, index);
            let facts = leader.and_then(|leader| self.replica(leader, &topic.name, index));
            facts.is_some_and(|facts| facts.last_stable == facts.log_end)
        })
    }
}
