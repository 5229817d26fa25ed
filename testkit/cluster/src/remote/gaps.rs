//! Reports the faults that remote nodes do not apply, or have not applied all the time.

use std::collections::BTreeSet;

use testkit_model::Target;

use crate::{Faults, NodeId};

/// Where the nodes' faults differ from the supervisor's. Empty unless the nodes are remote.
#[derive(Debug, Default)]
pub(crate) struct Gaps {
    /// The nodes whose hosts have no connection to the supervisor. They may be serving.
    pub(super) disconnected: BTreeSet<NodeId>,
    /// The former ids and the descriptions of an earlier supervisor's faults, which nodes cleared.
    pub(super) cleared: BTreeSet<(u64, String)>,
    /// The same for this supervisor's faults, which nodes cleared and have since applied again.
    pub(super) lapsed: BTreeSet<(u64, String)>,
}

impl Gaps {
    pub(crate) fn forget_past(&mut self) {
        self.cleared.clear();
        self.lapsed.clear();
    }
}

impl Faults {
    /// Describes the faults that ended with an earlier supervisor, oldest first.
    pub(crate) fn cleared(&self) -> Vec<String> {
        self.gaps.lock().cleared.iter().map(|(_, description)| description.clone()).collect()
    }

    /// A warning for each fault that a node stopped applying for a while, oldest first.
    pub(crate) fn lapses(&self) -> Vec<String> {
        let warning = |(id, fault): &(u64, String)| {
            format!("fault {id} lapsed while the supervisor was unreachable: {fault}")
        };
        self.gaps.lock().lapsed.iter().map(warning).collect()
    }

    /// The lapses, and a warning for each disconnected node that an active fault covers.
    pub(crate) fn warnings(&self) -> Vec<String> {
        [self.lapses(), self.undelivered(|_| true)].concat()
    }

    /// Adds to the summary of an injection which nodes have not received its faults.
    pub(crate) fn add_warnings(&self, summary: &mut String, fault_ids: &[u64]) {
        for warning in self.undelivered(|id| fault_ids.contains(&id)) {
            summary.push_str("; ");
            summary.push_str(&warning);
        }
    }

    /// A warning for each disconnected node that a selected fault covers.
    pub(crate) fn undelivered(&self, is_selected: impl Fn(u64) -> bool) -> Vec<String> {
        let disconnected = self.gaps.lock().disconnected.clone();
        let warning = |node: NodeId| {
            let mut ids = self.covering(node).into_iter().filter(|id| is_selected(*id));
            let first = ids.next()?;
            let others: String = ids.map(|id| format!(", {id}")).collect();
            let noun = if others.is_empty() { "fault" } else { "faults" };
            Some(format!(
                "node {node} is not connected to the supervisor and may be serving; it applies \
                 {noun} {first}{others} once it connects"
            ))
        };
        disconnected.into_iter().filter_map(warning).collect()
    }

    /// The ids of the active faults that name `node`, or any node.
    fn covering(&self, node: NodeId) -> BTreeSet<u64> {
        let links = self.active().into_iter().filter(|fault| {
            [fault.filter.from, fault.filter.to].iter().any(|end| end.is_none_or(|it| it == node))
        });
        let clients = self.client.table.list().into_iter().filter(|active| {
            !active.is_exhausted()
                && active.fault.node.as_ref().is_none_or(|it| *it == Target::Node(node))
        });
        links.map(|fault| fault.id.0).chain(clients.map(|active| active.id)).collect()
    }
}
