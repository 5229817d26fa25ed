//! A trace as a Mermaid sequence diagram: what one node gives or answers to another is an arrow, what it decides
//! for itself a note.

use std::collections::BTreeMap;
use std::fmt::Write;

use protocol::TopicPartition;
use replication::trace::Event;

use super::{TraceLine, nodes};

/// Draws the first `most` events. What is left out is counted in a last note, so that nobody takes a part for the
/// whole.
pub fn mermaid(lines: &[TraceLine], most: usize) -> String {
    let mut text = String::from("sequenceDiagram\n");
    let nodes = nodes(lines);
    for node in &nodes {
        let _ = writeln!(text, "    participant n{node} as node {node}");
    }
    let mut parties = Parties::default();
    for line in lines.iter().take(most) {
        let said = plain(&match line.partition() {
            Some(partition) => format!("{} {partition}: {}", line.seconds(), line.what()),
            None => format!("{} {}", line.seconds(), line.what()),
        });
        let _ = match parties.arrow(line) {
            Some((from, to)) if from != to && nodes.contains(&from) && nodes.contains(&to) => {
                writeln!(text, "    n{from}->>n{to}: {said}")
            }
            _ => writeln!(text, "    Note over n{}: {said}", line.node),
        };
    }
    if let (left_out @ 1.., Some(last)) = (lines.len().saturating_sub(most), nodes.last()) {
        let _ = writeln!(text, "    Note over n{last}: {left_out} events are not shown");
    }
    text
}

/// Whom nodes talk to, by the events so far.
#[derive(Default)]
struct Parties<'a> {
    controller: Option<i32>,
    /// By follower and partition.
    leaders: BTreeMap<(i32, &'a TopicPartition), i32>,
}

impl<'a> Parties<'a> {
    /// Takes the next line; gives sender and receiver of the message behind it.
    fn arrow(&mut self, line: &'a TraceLine) -> Option<(i32, i32)> {
        let node = line.node;
        match &line.event {
            Event::ControllerElected { .. } => {
                self.controller = Some(node);
                None
            }
            Event::BecameFollower { partition, leader, .. } => {
                self.leaders.insert((node, partition), leader.get());
                None
            }
            Event::AppendedAsFollower { partition, .. } => {
                Some((*self.leaders.get(&(node, partition))?, node))
            }
            Event::FollowerProgressed { replica, .. } => Some((replica.get(), node)),
            Event::FetchDiverged { reader: to, .. } | Event::LeaderElected { to, .. } => {
                Some((node, to.get()))
            }
            Event::IsrProposed { .. } => Some((node, self.controller?)),
            Event::IsrChanged { .. } | Event::IsrRejected { .. } => Some((self.controller?, node)),
            _ => None,
        }
    }
}

/// Without what ends a statement of a diagram, or begins a comment.
fn plain(text: &str) -> String {
    text.replace([';', '#', '\n'], ",")
}

#[cfg(test)]
mod tests {
    use super::super::testing::trace;
    use super::*;

    #[test]
    fn arrows_go_to_who_hears_of_it_and_the_rest_is_counted() {
        let whole = "sequenceDiagram
    participant n1 as node 1
    participant n2 as node 2
    participant n3 as node 3
    Note over n1: 0.000001 node 1 started
    n3->>n1: 0.052000 a<b,c-0: leader -1 -> 1 at epoch 0, partition epoch 0, ISR [1,2], clean true
    Note over n2: 0.060000 a<b,c-0: follows 1 at epoch 0
    n1->>n2: 0.061500 a<b,c-0: follower appended [0, 1) under epoch 0
    n2->>n1: 1.100000 a<b,c-0: follower 2 at 0 -> 1
";
        assert_eq!(mermaid(&trace(), 100), whole);
        let two = mermaid(&trace(), 2);
        assert!(two.ends_with("clean true\n    Note over n3: 3 events are not shown\n"), "{two}");
        assert_eq!(mermaid(&[], 5), "sequenceDiagram\n");
    }
}
