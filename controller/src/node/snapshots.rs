//! Writes and restores snapshots of a controller's committed state.

use super::receipts::Receipts;
use super::{ControllerNode, EffectSink, NodeError};
use crate::image::ClusterImage;
use crate::quorum::{QuorumSnapshot, QuorumStorage};
use crate::records::MetadataSnapshot;

impl<S: QuorumStorage> ControllerNode<S> {
    pub(super) fn apply_snapshot(
        &mut self,
        snapshot: &QuorumSnapshot,
        sink: &mut dyn EffectSink,
    ) -> Result<(), NodeError> {
        // Only followers receive snapshots, and the outcome of pending proposals is unknown.
        self.fail_pending();
        (self.committed, self.receipts) = restore(snapshot)?;
        self.since_snapshot = (0, 0);
        sink.replaced(&self.committed);
        Ok(())
    }

    pub(super) fn maybe_snapshot(&mut self) -> Result<(), NodeError> {
        let (bytes, batches) = self.since_snapshot;
        if bytes < self.config.snapshot_bytes && batches < self.config.snapshot_batches {
            return Ok(());
        }
        self.since_snapshot = (0, 0);
        let index = self.committed.offset().get() as u64;
        let data = self.receipts.appended_to(&self.committed.to_snapshot().to_bytes());
        tracing::info!(offset = index, bytes = data.len(), "writing metadata snapshot");
        Ok(self.quorum.create_snapshot(index, data, self.config.kept_batches)?)
    }
}

pub(super) fn restore(snapshot: &QuorumSnapshot) -> Result<(ClusterImage, Receipts), NodeError> {
    let offset = snapshot.index;
    let malformed = |source| NodeError::Decode { offset, source };
    let decoded = MetadataSnapshot::from_bytes(&snapshot.data).map_err(malformed)?;
    let mut receipts = Receipts::default();
    receipts.on_committed(&snapshot.data).map_err(malformed)?;
    let image = ClusterImage::from_snapshot(&decoded);
    Ok((image.map_err(|source| NodeError::Apply { offset, source })?, receipts))
}
