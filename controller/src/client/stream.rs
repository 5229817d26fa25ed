//! A broker's subscription to committed metadata, in offset order and without gaps. It prefers the
//! leader but can use any controller, since all serve only committed data.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use protocol::types::{LeaderEpoch, NodeId, Offset};
use tokio::sync::mpsc;

use super::Shared;
use super::routing::Target;
use crate::image::ClusterImage;
use crate::records::{MetadataRecord, MetadataSnapshot, decode_batch};
use crate::rpc::METADATA_STATUS_INTERVAL;
use crate::rpc::proto::metadata_frame::Frame;
use crate::rpc::proto::{MetadataBatchFrame, MetadataRequest, MetadataSnapshotChunk};
use crate::voters::VoterSet;

/// Updates buffered for the broker.
const QUEUE: usize = 64;
/// Maximum size of a reassembled snapshot.
const MAX_SNAPSHOT_BYTES: usize = 256 * 1024 * 1024;

/// An item in the metadata stream.
#[derive(Clone, Debug)]
pub enum MetadataUpdate {
    /// An image, with its offset and epoch, that replaces all earlier state.
    Snapshot(Box<ClusterImage>),
    /// The next batch of records to apply.
    Batch {
        /// The batch's offset.
        offset: Offset,
        /// The quorum epoch it was written in.
        epoch: LeaderEpoch,
        /// Its records; none for a leader's first entry.
        records: Vec<MetadataRecord>,
    },
    /// The serving controller's view of the quorum.
    Status {
        /// The leader, if known.
        leader: Option<NodeId>,
        /// The quorum epoch.
        epoch: i32,
        /// The last committed offset.
        high_watermark: Offset,
    },
}

/// A subscription to committed metadata. Dropping it stops the background task.
#[derive(Debug)]
pub struct MetadataStream {
    updates: mpsc::Receiver<MetadataUpdate>,
}

impl MetadataStream {
    pub(super) fn start(shared: Arc<Shared>, from: Offset) -> Self {
        let (sender, updates) = mpsc::channel(QUEUE);
        let reader = Reader { shared, next: from, updates: sender, unreachable: None };
        crate::tasks::TaskGroup::current().spawn("the metadata stream", reader.run());
        Self { updates }
    }

    /// Waits for the next update. Returns `None` only if the runtime shuts down or the controllers
    /// belong to another cluster.
    pub async fn next(&mut self) -> Option<MetadataUpdate> {
        self.updates.recv().await
    }

    /// Returns a buffered update without waiting.
    pub fn try_next(&mut self) -> Option<MetadataUpdate> {
        self.updates.try_recv().ok()
    }
}

struct Reader {
    shared: Arc<Shared>,
    next: Offset,
    updates: mpsc::Sender<MetadataUpdate>,
    /// An unreachable leader and its epoch. Other controllers are used until the epoch changes.
    unreachable: Option<(NodeId, i32)>,
}

/// Why one connection's stream ended.
enum Ended {
    /// The receiver was dropped or the cluster id was rejected.
    Permanently,
    /// Reconnect to the reported leader.
    Redirected,
    /// Try the next controller.
    Broken(String),
}

impl Reader {
    async fn run(mut self) {
        let mut backoff = self.shared.config.backoff;
        let updates = self.updates.clone();
        loop {
            let target = self.shared.router.lock().target();
            let before = self.next;
            let ended = tokio::select! {
                ended = self.read_from(&target) => ended,
                () = updates.closed() => return,
            };
            if self.next != before {
                backoff = self.shared.config.backoff;
            }
            match ended {
                Ended::Permanently => {
                    let error = format!("{}: the metadata stream has ended", target.address);
                    *self.shared.stream_error.lock() = Some(error);
                    return;
                }
                Ended::Redirected => {}
                Ended::Broken(reason) => {
                    tracing::debug!(controller = %target.id, reason, "metadata stream ended");
                    *self.shared.stream_error.lock() =
                        Some(format!("{}: {reason}", target.address));
                    self.note_unreachable(target.id);
                    self.shared.router.lock().try_next(target.id);
                }
            }
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(self.shared.config.longest_backoff);
        }
    }

    fn note_unreachable(&mut self, id: NodeId) {
        let leader = self.shared.router.lock().leader;
        if let Some((leader, epoch)) = leader
            && leader == id
        {
            self.unreachable = Some((leader, epoch));
        }
    }

    async fn read_from(&mut self, target: &Target) -> Ended {
        let request = MetadataRequest {
            cluster_id: self.shared.config.cluster_id.clone(),
            from_offset: self.next.get(),
            node_id: self.shared.config.node_id.get(),
        };
        let timeout = METADATA_STATUS_INTERVAL * 3;
        let mut client = self.shared.client(target);
        let mut frames = match with_timeout(timeout, client.metadata(request)).await {
            Ok(response) => response.into_inner(),
            Err(ended) => return ended,
        };
        let mut snapshot = BytesMut::new();
        loop {
            let frame = match with_timeout(timeout, frames.message()).await {
                Ok(Some(frame)) => frame.frame,
                Ok(None) => return Ended::Broken("closed by the controller".to_owned()),
                Err(ended) => return ended,
            };
            let outcome = match frame {
                Some(Frame::Snapshot(chunk)) => self.on_chunk(&mut snapshot, chunk).await,
                Some(Frame::Batch(batch)) => self.on_batch(batch).await,
                Some(Frame::Status(status)) => self.on_status(target, status).await,
                None => Ok(()),
            };
            if let Err(ended) = outcome {
                return ended;
            }
        }
    }

    async fn on_chunk(
        &mut self,
        snapshot: &mut BytesMut,
        chunk: MetadataSnapshotChunk,
    ) -> Result<(), Ended> {
        if snapshot.len() + chunk.payload.len() > MAX_SNAPSHOT_BYTES {
            return Err(Ended::Broken("the snapshot is too large".to_owned()));
        }
        snapshot.extend_from_slice(&chunk.payload);
        if !chunk.last {
            return Ok(());
        }
        let bytes = snapshot.split().freeze();
        let image = MetadataSnapshot::from_bytes(&bytes)
            .map_err(|error| Ended::Broken(error.to_string()))
            .and_then(|decoded| {
                ClusterImage::from_snapshot(&decoded)
                    .map_err(|error| Ended::Broken(error.to_string()))
            })?;
        self.next = image.offset().next();
        self.update_voters(image.voters());
        self.emit(MetadataUpdate::Snapshot(Box::new(image))).await
    }

    async fn on_batch(&mut self, batch: MetadataBatchFrame) -> Result<(), Ended> {
        let offset = Offset(batch.offset);
        if offset != self.next.max(Offset(1)) {
            let gap = format!("received batch {offset}, expected {}", self.next);
            return Err(Ended::Broken(gap));
        }
        let records = decode_batch(&batch.payload)
            .map_err(|error| Ended::Broken(format!("batch {offset}: {error}")))?;
        self.next = offset.next();
        if let Some(voters) = VoterSet::from_records(&records) {
            self.update_voters(&voters);
        }
        let epoch = LeaderEpoch(batch.epoch);
        self.emit(MetadataUpdate::Batch { offset, epoch, records }).await
    }

    fn update_voters(&self, voters: &VoterSet) {
        let tls = self.shared.config.tls.as_ref();
        self.shared.router.lock().update_voters(voters, tls);
    }

    async fn on_status(
        &mut self,
        target: &Target,
        status: crate::rpc::proto::MetadataStatus,
    ) -> Result<(), Ended> {
        let serving = NodeId(status.node_id);
        self.shared.router.lock().resolve_id(target.id, serving);
        let leader = (status.leader_id >= 0).then_some(NodeId(status.leader_id));
        *self.shared.stream_error.lock() =
            leader.is_none().then(|| format!("controller {serving} has no leader"));
        let epoch = status.leader_epoch;
        let high_watermark = Offset(status.high_watermark);
        self.emit(MetadataUpdate::Status { leader, epoch, high_watermark }).await?;
        let mut router = self.shared.router.lock();
        // A partitioned controller reports no leader.
        let Some((leader, epoch)) = leader.map(|leader| (leader, epoch)).or(router.leader) else {
            return Ok(());
        };
        let is_elsewhere = leader != serving && self.unreachable != Some((leader, epoch));
        if is_elsewhere && router.get(leader).is_some() {
            router.update_leader(leader.get(), epoch);
            // Redirect only if the target changed; the router may know a newer epoch.
            if router.target().id != serving {
                return Err(Ended::Redirected);
            }
        }
        Ok(())
    }

    async fn emit(&self, update: MetadataUpdate) -> Result<(), Ended> {
        self.updates.send(update).await.map_err(|_| Ended::Permanently)
    }
}

/// Awaits a gRPC operation for up to `timeout` and classifies its failure.
async fn with_timeout<T>(
    timeout: Duration,
    call: impl Future<Output = Result<T, tonic::Status>>,
) -> Result<T, Ended> {
    match tokio::time::timeout(timeout, call).await {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(status)) if status.code() == tonic::Code::FailedPrecondition => {
            tracing::error!(
                reason = status.message(),
                "the controller rejected the metadata stream"
            );
            Err(Ended::Permanently)
        }
        Ok(Err(status)) => Err(Ended::Broken(status.message().to_owned())),
        Err(_) => Err(Ended::Broken("timed out".to_owned())),
    }
}
