//! Reads what consumers and transactional producers have left in the cluster.

use std::collections::BTreeMap;

use super::{Harness, Host, host};
use crate::model::{CommittedRead, Error, OpenTransaction};

impl<H: Host + ?Sized> Harness<H> {
    /// See [`Engine::committed_offsets`](crate::model::Engine::committed_offsets).
    ///
    /// # Errors
    /// The coordinator does not become available.
    pub fn committed_offsets(
        &mut self,
        group: &str,
    ) -> Result<BTreeMap<(String, i32), i64>, Error> {
        host::drive(&mut self.host, |driver| self.engine.committed_offsets(driver, group))
    }

    /// See [`Engine::open_transactions`](crate::model::Engine::open_transactions).
    ///
    /// # Errors
    /// A coordinator does not become available.
    pub fn open_transactions(&mut self) -> Result<Vec<OpenTransaction>, Error> {
        host::drive(&mut self.host, |driver| self.engine.open_transactions(driver))
    }

    /// See [`Engine::read_committed`](crate::model::Engine::read_committed).
    ///
    /// # Errors
    /// The partition cannot be read.
    pub fn read_committed(
        &mut self,
        topic: &str,
        partition: i32,
        from: i64,
        limit: usize,
    ) -> Result<CommittedRead, Error> {
        let Self { host, engine, .. } = self;
        host::drive(host, |driver| engine.read_committed(driver, topic, partition, from, limit))
    }
}
