//! The released form of [`NodeLaunch`].

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use anyhow::Result;

use crate::{Hosting, NodeId, NodeLaunch, Supervisor};

/// See [`NodeLaunch`].
#[derive(Clone, Default)]
pub struct NodeSpec {
    /// See [`NodeLaunch::settings`].
    pub settings: BTreeMap<String, String>,
    /// See [`NodeLaunch::dir`].
    pub folder: PathBuf,
    /// See [`NodeLaunch::command`].
    pub command: Vec<String>,
}

impl From<NodeSpec> for NodeLaunch {
    fn from(NodeSpec { settings, folder, command }: NodeSpec) -> Self {
        Self { settings, dir: folder, command }
    }
}

impl From<NodeLaunch> for NodeSpec {
    fn from(NodeLaunch { settings, dir, command }: NodeLaunch) -> Self {
        Self { settings, folder: dir, command }
    }
}

impl fmt::Debug for NodeSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        NodeLaunch::from(self.clone()).fmt(f)
    }
}

#[doc(hidden)]
impl Supervisor {
    pub fn new(
        hosting: Hosting,
        cluster_id: Option<String>,
        specs: BTreeMap<NodeId, NodeSpec>,
    ) -> Self {
        Self::with_nodes(hosting, cluster_id, convert(specs))
    }

    pub fn spec(&self, node: NodeId) -> Result<&NodeSpec> {
        self.launch_of(node)?;
        Ok(&self.released_specs.get_or_init(|| convert(self.specs.clone()))[&node])
    }
}

fn convert<A, B: From<A>>(nodes: BTreeMap<NodeId, A>) -> BTreeMap<NodeId, B> {
    nodes.into_iter().map(|(id, node)| (id, node.into())).collect()
}
