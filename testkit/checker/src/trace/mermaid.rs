//! Renders a trace as a Mermaid sequence diagram. Messages between nodes become arrows, and local
//! decisions become notes.

use std::collections::BTreeMap;
use std::fmt::Write;

use protocol::TopicPartition;
use replication::trace::Event;

use super::{TraceLine, nodes};

/// Renders the first `max_events` events. A final note counts any omitted events, so that a
/// truncated diagram is not mistaken for the full trace. Successful fetches are left out, because
/// the followers' appends show those that matter.
pub fn mermaid(lines: &[TraceLine], max_events: usize) -> String {
    let mut text = String::from("sequenceDiagram\n");
    let nodes = nodes(lines);
    for node in &nodes {
        let _ = writeln!(text, "    participant n{node} as node {node}");
    }
    let mut peers = Peers::default();
    let is_shown = |line: &&TraceLine| !matches!(line.event, Event::FetchServed { .. });
    let lines: Vec<&TraceLine> = lines.iter().filter(is_shown).collect();
    for line in lines.iter().take(max_events) {
        let label = sanitize(&match line.partition() {
            Some(partition) => format!("{} {partition}: {}", line.seconds(), line.summary()),
            None => format!("{} {}", line.seconds(), line.summary()),
        });
        let _ = match peers.arrow(line) {
            Some((from, to)) if from != to && nodes.contains(&from) && nodes.contains(&to) => {
                writeln!(text, "    n{from}->>n{to}: {label}")
            }
            _ => writeln!(text, "    Note over n{}: {label}", line.node),
        };
    }
    if let (omitted @ 1.., Some(last)) = (lines.len().saturating_sub(max_events), nodes.last()) {
        let _ = writeln!(text, "    Note over n{last}: {omitted} events are not shown");
    }
    text
}

/// The controller and partition leaders, inferred from the events so far.
#[derive(Default)]
struct Peers<'a> {
    controller: Option<i32>,
    /// Leader by follower and partition.
    leaders: BTreeMap<(i32, &'a TopicPartition), i32>,
}

impl<'a> Peers<'a> {
    /// Applies the next event. Returns the sender and receiver if it represents a message.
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

/// Replaces characters that end a Mermaid statement or start a comment.
fn sanitize(text: &str) -> String {
    text.replace([';', '#', '\n'], ",")
}

#[cfg(test)]
mod tests {
    use super::super::testing::trace;
    use super::*;

    #[test]
    fn draws_arrows_to_receivers_and_counts_omitted_events() {
        let expected = "sequenceDiagram
    participant n1 as node 1
    participant n2 as node 2
    participant n3 as node 3
    Note over n1: 0.000001 node 1 started
    n3->>n1: 0.052000 a<b,c-0: leader -1 -> 1 at epoch 0, partition epoch 0, ISR [1,2], clean true
    Note over n2: 0.060000 a<b,c-0: follows 1 at epoch 0
    n1->>n2: 0.061500 a<b,c-0: follower appended [0, 1) at epoch 0
    n2->>n1: 1.100000 a<b,c-0: follower 2 log end 0 -> 1
";
        assert_eq!(mermaid(&trace(), 100), expected);
        let two = mermaid(&trace(), 2);
        assert!(two.ends_with("clean true\n    Note over n3: 3 events are not shown\n"), "{two}");
        assert_eq!(mermaid(&[], 5), "sequenceDiagram\n");
    }
}
