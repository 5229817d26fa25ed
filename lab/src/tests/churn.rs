//! A recording's bounded tables make room for what is new.

use protocol::{LeaderEpoch, NodeId, Offset, PartitionEpoch, TopicPartition, Uuid};
use replication::trace::{Event, Nodes, RequestInfo, Why};

use crate::Recording;
use crate::recording::What;

const WHY: Why = Why::TopicLifecycle;

/// Feeds a recording one event per millisecond.
#[derive(Default)]
struct Source {
    recording: Recording,
}

impl Source {
    fn emit(&mut self, node: i32, event: &Event, request: Option<&RequestInfo>) {
        self.recording.event(self.recording.end_us + 1000, node, event, request);
    }

    fn create(&mut self, topic: &str) {
        let (key, value) = ("min.insync.replicas".into(), "2".into());
        let resource = format!("topic:{topic}");
        self.emit(1, &Event::ConfigChanged { resource, key, value, why: WHY }, None);
        let elected = Event::LeaderElected {
            partition: TopicPartition::new(topic, 0),
            from: NodeId::NONE,
            to: NodeId(1),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            isr: Nodes(vec![NodeId(1)]),
            clean: true,
            why: WHY,
        };
        self.emit(1, &elected, None);
    }

    fn delete(&mut self, topic: &str) {
        let deleted = Event::TopicDeleted { topic: topic.into(), topic_id: Uuid::ZERO, why: WHY };
        self.emit(1, &deleted, None);
    }

    fn shows(&self, topic: &str) -> bool {
        let recording = &self.recording;
        let selected = recording.select(Some(&format!("{topic}-0")), recording.end_us);
        selected.is_some_and(|index| *recording.partitions[index].name.topic == *topic)
    }
}

#[test]
fn new_topics_are_shown_after_many_were_created_and_deleted() {
    let mut source = Source::default();
    source.create("old");
    for topic in (0..45_000).map(|number| number.to_string()) {
        source.create(&topic);
        source.delete(&topic);
    }
    source.create("new");
    let recording = &source.recording;
    for topic in ["old", "new"] {
        assert!(source.shows(topic), "{topic}");
        assert_eq!(recording.configs[topic].last().unwrap().min_isr, Some(2), "{topic}");
    }
    assert!(recording.partitions.len() <= 22_000 && recording.configs.len() <= 22_000);
    assert!(recording.events.len() > 10_000, "recent history is kept");
    for recorded in &recording.events {
        let What::Trace { event, .. } = &recorded.what else { panic!("{recorded:?}") };
        let name = recorded.partition.map(|index| &recording.partitions[index].name);
        assert_eq!(name, event.partition());
    }
}

#[test]
fn too_many_existing_partitions_are_reported_once_and_deleting_makes_room() {
    let mut source = Source::default();
    (0..22_010).for_each(|number| source.create(&number.to_string()));
    assert!(source.shows("0") && !source.shows("22005"));
    let notes = source.recording.events.iter().filter(|it| matches!(it.what, What::Action { .. }));
    assert_eq!(notes.count(), 1);
    (0..2_001).for_each(|number| source.delete(&number.to_string()));
    source.create("new");
    assert!(source.shows("new"));
}

#[test]
fn new_clients_and_replicas_replace_idle_ones() {
    let mut source = Source::default();
    source.create("t");
    for number in 0..100 {
        source.recording.advance(source.recording.end_us + 1_000_000);
        let (partition, end) = (TopicPartition::new("t", 0), Offset(1));
        let refused =
            Event::ProduceRefused { partition: partition.clone(), error_code: 19, why: WHY };
        let mut request = RequestInfo::default();
        request.client_id = Some(number.to_string());
        source.emit(1, &refused, Some(&request));
        source.emit(
            number,
            &Event::TruncatedFully { partition, from: end, to: end, why: WHY },
            None,
        );
    }
    let partition = &source.recording.partitions[0];
    assert!(partition.clients.keys().any(|client| &*client.name == "99"));
    assert!(partition.replicas.contains_key(&99));
    assert_eq!((partition.clients.len(), partition.replicas.len()), (32, 32));
}
