//! Generates a small cluster with a careless layout.

use testkit::model::action::CreateTopic;
use testkit::model::internal::{GROUP_TOPIC, TRANSACTION_TOPIC};
use testkit::model::{ClusterSetup, NodeId};
use testkit::sim::random::SimRandom;

pub(super) const PARTITIONS: i32 = 3;

pub(super) struct Layout {
    pub(super) setup: ClusterSetup,
    pub(super) topics: Vec<CreateTopic>,
    /// A broker that is down from the start.
    pub(super) down: Option<NodeId>,
    /// A broker that is cut off from the other brokers, but not from the controllers.
    pub(super) lagging: Option<NodeId>,
    /// Each broker, and each rack that is not just one of them, in a random order.
    pub(super) failures: Vec<Vec<NodeId>>,
}

fn shuffled<T>(mut items: Vec<T>, random: &mut SimRandom) -> Vec<T> {
    items.sort_by_cached_key(|_| random.next_u64());
    items
}

impl Layout {
    pub(super) fn generate(seed: u64) -> Self {
        let random = &mut SimRandom::new(seed);
        let first = *random.choose(&[0, 1, 101]).unwrap();
        let brokers = Vec::from_iter(first..first + random.between(3, 4) as i32);
        let voters = match random.below(5) {
            0 => vec![brokers[1]],
            1 => vec![50],
            2 => vec![brokers[0], brokers[2], 50],
            _ => brokers[..3].to_vec(),
        };
        let mut setup = ClusterSetup::with_brokers(brokers.len() as i32)
            .set("auto.leader.rebalance.enable", false)
            .set("broker.session.timeout.ms", 2500)
            .set("controller.quorum.election.timeout.ms", 1000)
            .set("controller.quorum.fetch.timeout.ms", 2000)
            // A broker that has forwarded a request to a frozen controller tries the next one after this.
            .set("controller.socket.timeout.ms", 2000)
            .set("min.insync.replicas", random.between(1, 2))
            .set("offsets.topic.num.partitions", PARTITIONS)
            .set("replica.lag.time.max.ms", 3000)
            .set("transaction.state.log.num.partitions", PARTITIONS);
        (setup.broker_list, setup.controller_list) = (brokers.clone(), voters.clone());
        setup.elr = !random.one_in(3);
        let (nodes, rack_count) =
            (shuffled(setup.topology().node_ids(), random), random.between(2, 3));
        let racks = Vec::from_iter((0..rack_count as usize).map(|rack| {
            Vec::from_iter(nodes.iter().copied().skip(rack).step_by(rack_count as usize))
        }));
        for (members, name) in racks.iter().zip('a'..) {
            setup.rack_names.extend(members.iter().map(|id| format!("{id}={name}")));
        }
        let topic = |name| {
            let factor = *random.choose(&[1, 2, 2, 3, 3, 3]).unwrap();
            let mut topic = CreateTopic::new(name);
            let replicas = |_| shuffled(brokers.clone(), random)[..factor].to_vec();
            topic.replicas = Some((0..PARTITIONS).map(replicas).collect());
            if !random.one_in(3) {
                topic = topic.config("min.insync.replicas", random.between(1, 3));
            }
            topic.config("unclean.leader.election.enable", random.one_in(3))
        };
        let topics =
            ["orders", "payments", "logs", GROUP_TOPIC, TRANSACTION_TOPIC].map(topic).into();
        let odd = *random.choose(&brokers).unwrap();
        let down = (seed % 4 == 1 && voters != [odd]).then_some(odd);
        let lagging = (seed % 4 == 2).then_some(odd);
        let mut failures = Vec::from_iter(brokers.iter().map(|id| vec![*id]).chain(racks));
        failures.iter_mut().for_each(|nodes| nodes.retain(|id| Some(*id) != down));
        let leaves_a_broker =
            |nodes: &Vec<NodeId>| brokers.iter().any(|id| !nodes.contains(id) && Some(*id) != down);
        failures.retain(|nodes| !nodes.is_empty() && leaves_a_broker(nodes));
        failures.sort();
        failures.dedup();
        Self { setup, topics, down, lagging, failures: shuffled(failures, random) }
    }
}
