//! Transactions in a random run: who makes them, who reads what they commit, newer producers of the same ids, and
//! faults where they hurt them: at their coordinator, and at the messages that decide on them. Drawn by a chance of
//! their own and numbered behind a run's other events, which are the same with and without them.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use broker::core::internal_topics::TRANSACTION_TOPIC;
use protocol::{ApiKey, NodeId};

use super::super::clients::{ConsumerSettings, TransactorSettings};
use super::super::network::{Kind, Sort};
use super::super::random::SimRandom;
use super::super::world::Simulation;
use super::event::{Act, Event, Messages, Who};
use super::plan::RunPlan;
use super::{Run, TOPIC};

/// The messages that make and decide transactions.
const KINDS: [Kind; 8] = [
    Kind::Request(ApiKey::Produce),
    Kind::Request(ApiKey::Produce),
    Kind::Request(ApiKey::AddPartitionsToTxn),
    Kind::Response(ApiKey::AddPartitionsToTxn),
    Kind::Request(ApiKey::EndTxn),
    Kind::Response(ApiKey::EndTxn),
    Kind::Request(ApiKey::WriteTxnMarkers),
    Kind::Response(ApiKey::WriteTxnMarkers),
];

fn millis(random: &mut SimRandom, from: u64, to: u64) -> Duration {
    Duration::from_millis(random.between(from, to))
}

impl RunPlan {
    /// Adds a run's transactions, and what is aimed at them, to its other events.
    pub(super) fn add_transactions(&self, seed: u64, events: &mut Vec<Event>) {
        // An unclean election may lose a decision and leave its transaction open for ever, in Kafka too.
        if self.transactions == 0 || self.unclean {
            return;
        }
        let random = &mut SimRandom::new(seed ^ 0x7a11_5ac7);
        let partitions = self.partitions.clamp(1, 3);
        let mut acts: Vec<(Duration, Act)> = Vec::new();
        for partition in 0..partitions {
            let near = self.racks.then_some(NodeId(2));
            let settings =
                ConsumerSettings { committed: true, near, ..ConsumerSettings::default() };
            acts.push((Duration::ZERO, Act::Consume { partition, settings }));
        }
        for at in 0..self.transactions {
            let settings = TransactorSettings {
                id: format!("tx{at}"),
                raises_epoch: random.one_in(2),
                timeout: millis(random, 1000, 6000),
                batches: random.between(1, 5),
                records: 1 + random.below(2) as usize,
                tries: random.between(1, 4) as u32,
                interval: millis(random, 0, 300),
                ..TransactorSettings::default()
            };
            let first = random.below(partitions as u64) as i32;
            let some = (0..random.between(1, partitions as u64 + 1) as i32)
                .map(|next| (first + next) % partitions);
            acts.push((Duration::ZERO, Act::Transact { partitions: some.collect(), settings }));
        }
        let mut at = Duration::ZERO;
        loop {
            at += millis(random, 100, 2500);
            if at >= self.duration {
                break;
            }
            acts.extend(self.against_transactions(random).map(|act| (at, act)));
        }
        for (number, (at, act)) in (events.len() as u32 + 1..).zip(acts) {
            events.push(Event { number, at, act });
        }
        events.sort_by_key(|event| event.at);
    }

    fn against_transactions(&self, random: &mut SimRandom) -> Option<Act> {
        let (who, faults) = (Who::Coordinator, self.faults);
        let lasts = millis(random, 20, 6000);
        let kind = *random.choose(&KINDS).unwrap_or(&KINDS[0]);
        let messages = Messages { sort: Sort::Of(kind), from: None, to: None };
        let down = millis(random, 0, 3000);
        match random.below(8) {
            0 | 1 => Some(Act::Renew {
                which: random.below(64),
                hangs: random.one_in(2),
                comes: !random.one_in(3),
            }),
            2 | 3 if faults.holds => {
                let limit = if random.one_in(2) { 1 } else { usize::MAX };
                Some(Act::Hold { messages, limit, arrives: !random.one_in(4), lasts })
            }
            4 if faults.slow => Some(Act::Slow { messages, by: millis(random, 20, 1500), lasts }),
            5 if faults.crashes => {
                let who = if random.one_in(2) { who } else { Who::Leader(0) };
                Some(Act::When { messages, then: Box::new(Act::Crash { who, down }) })
            }
            6 if faults.crashes => Some(Act::Crash { who, down }),
            7 if faults.freezes => Some(Act::Freeze { who, lasts }),
            _ => None,
        }
    }
}

impl Run<'_> {
    /// Who leads the partition that keeps the transactions.
    pub(super) fn coordinator(&self) -> Option<NodeId> {
        self.simulation.partition_image(TRANSACTION_TOPIC, 0).map(|image| image.leader)
    }

    pub(super) fn transact(
        &mut self,
        partitions: &[i32],
        settings: &TransactorSettings,
    ) -> Result<()> {
        let ids = partitions.iter().map(|index| self.simulation.partition_id(TOPIC, *index));
        let producer =
            self.simulation.add_transactor(ids.collect::<Result<_>>()?, settings.clone());
        self.transactors.push((producer, partitions.to_vec(), settings.clone()));
        Ok(())
    }

    /// A producer of transactions hangs or does not know it yet, and another one of its id comes, or none does.
    pub(super) fn renew(&mut self, which: u64, hangs: bool, comes: bool) -> Result<()> {
        if self.transactors.is_empty() {
            return Ok(());
        }
        let at = which as usize % self.transactors.len();
        let (client, partitions, settings) = self.transactors[at].clone();
        if hangs {
            self.tell(format!("client {client} hangs in its transaction"));
            self.simulation.hang(client);
        }
        if comes {
            self.tell(format!("another producer of {} comes", settings.id));
            self.transactors.remove(at);
            self.transact(&partitions, &settings)?;
        }
        Ok(())
    }

    /// What a reader of committed transactions has read is what they committed (X1).
    pub(super) fn check_committed_reading(&self, index: i32, consumer: u32) -> Result<()> {
        let partition = self.simulation.partition_id(TOPIC, index)?;
        let committed = self.simulation.checker().committed_records(&partition)?;
        let consumer = self.simulation.consumer(consumer).context("no consumer")?;
        // What was cleaned before it came there it did not miss.
        ensure!(
            self.plan.cleaning || consumer.records() == committed,
            "a reader of committed transactions read something else than they committed"
        );
        Ok(())
    }
}

impl Simulation {
    /// Whether no transaction is open anywhere, and none waits for its markers to be committed.
    pub fn transactions_are_ended(&self) -> bool {
        self.cluster().partitions().all(|(topic, index, _)| {
            let leader = self.leads(&topic.name, index);
            let facts = leader.and_then(|leader| self.replica(leader, &topic.name, index));
            facts.is_some_and(|facts| facts.last_stable == facts.log_end)
        })
    }
}
