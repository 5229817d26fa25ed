//! The ephemeral znode that a broker holds while it serves alone beside a real ZooKeeper. Without
//! it, brokers that are meant to be one cluster would each form their own.

use std::io;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use kafka_tools::zookeeper::ConnectString;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::session::{CreateMode, Session};

const ZNODE: &str = "highwater-broker";
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) enum LockError {
    /// Another running broker holds the znode. The error has the remedy.
    Held(anyhow::Error),
    ZooKeeper(io::Error),
}

impl From<io::Error> for LockError {
    fn from(error: io::Error) -> LockError {
        LockError::ZooKeeper(error)
    }
}

/// A znode that a task keeps, or creates again, until it is released or another broker has it.
pub(super) struct Lock {
    release: oneshot::Sender<()>,
    task: JoinHandle<Option<anyhow::Error>>,
}

impl Lock {
    /// `holder` identifies the broker and its data across restarts.
    pub(super) async fn acquire(
        connect: &ConnectString,
        holder: String,
    ) -> Result<Lock, LockError> {
        let path = format!("{}/{ZNODE}", connect.chroot.trim_end_matches('/'));
        let mut znode = Znode { session: Session::new(connect.servers.clone()), path, holder };
        // After a crash, the broker's old session excludes the others until the task takes over.
        if !znode.session.has_data(&znode.path, znode.holder.as_bytes()).await? {
            znode.acquire().await?;
        }
        let (release, released) = oneshot::channel();
        let task = tokio::spawn(async move {
            tokio::select! {
                error = znode.keep() => return Some(error),
                _ = released => {}
            }
            // If this fails, the znode goes when the session expires.
            let _ = znode.session.close().await;
            None
        });
        Ok(Lock { release, task })
    }

    /// Returns once another broker has taken the znode, after which this one must exit.
    pub(super) async fn lost(&mut self) -> Option<anyhow::Error> {
        (&mut self.task).await.unwrap_or_else(|error| Some(error.into()))
    }

    /// Deletes the znode, so that the next start need not wait for the session to expire.
    pub(super) async fn release(self) {
        if self.release.send(()).is_ok() {
            let _ = timeout(RELEASE_TIMEOUT, self.task).await;
        }
    }
}

struct Znode {
    session: Session,
    path: String,
    holder: String,
}

impl Znode {
    /// Returns once this session owns the znode. A predecessor that was killed owns it until its
    /// session expires, which ZooKeeper rounds up to a tick.
    async fn acquire(&mut self) -> Result<(), LockError> {
        let mut waiting_since = None;
        while !self.try_acquire().await? {
            let path = &self.path;
            let since = waiting_since.get_or_insert_with(|| {
                tracing::info!(
                    "waiting for the session that holds {path} in ZooKeeper to expire; if it is \
                     that of another running broker, change the ZooKeeper image too"
                );
                Instant::now()
            });
            if since.elapsed() > 2 * self.session.timeout() {
                return Err(LockError::Held(anyhow!(
                    "change the ZooKeeper image too: another running broker holds {path} in a real \
                     ZooKeeper, through which Highwater brokers cannot form a cluster. If they are \
                     meant to be separate clusters, give each its own chroot in zookeeper.connect"
                )));
            }
            sleep(self.poll_interval()).await;
        }
        Ok(())
    }

    async fn try_acquire(&mut self) -> io::Result<bool> {
        let Znode { session, path, holder } = self;
        let mut owner = session.owner(path).await?;
        if owner.is_none() {
            // As in Kafka, a missing chroot is created.
            for (end, _) in path.match_indices('/').skip(1) {
                if session.owner(&path[..end]).await?.is_none() {
                    session.create(&path[..end], b"", CreateMode::Persistent).await?;
                }
            }
            session.create(path, holder.as_bytes(), CreateMode::Ephemeral).await?;
            owner = session.owner(path).await?;
        }
        Ok(owner == Some(session.id()))
    }

    /// Checks the znode regularly, which also keeps the session alive. The broker goes on serving
    /// while ZooKeeper is down, because no other broker can start then.
    async fn keep(&mut self) -> anyhow::Error {
        let mut was_reachable = true;
        loop {
            sleep(self.poll_interval()).await;
            match self.acquire().await {
                Ok(()) => was_reachable = true,
                Err(LockError::Held(error)) => return error,
                Err(LockError::ZooKeeper(error)) => {
                    if std::mem::take(&mut was_reachable) {
                        tracing::warn!("reconnecting to ZooKeeper ({error})");
                    }
                }
            }
        }
    }

    fn poll_interval(&self) -> Duration {
        MAX_POLL_INTERVAL.min(self.session.timeout() / 3)
    }
}
