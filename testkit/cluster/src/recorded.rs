//! A client for real clusters that records its operations as a [`testkit_checker::history`].

use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::produce_response::PartitionProduceResponse;

use super::cluster::{Cluster, NodeId};
use testkit_checker::history::{Action, Phase, Recorder, name_of, phase_of};
use testkit_client::{Client, ReadRecord, batch_of, read_batches};

/// A broker connection that records its operations in a history.
///
/// Each client name has at most one operation in flight. To reconnect, create another client with
/// the same name.
#[derive(Debug)]
pub struct RecordedClient {
    client: Client,
    recorder: Recorder,
    name: String,
}

impl Cluster {
    /// Connects a client that records its operations under `name`.
    ///
    /// # Errors
    /// The node is unreachable.
    pub fn recorded_client(
        &self,
        node: NodeId,
        recorder: &Recorder,
        name: &str,
    ) -> Result<RecordedClient> {
        let client = self.client(node)?;
        Ok(RecordedClient { client, recorder: recorder.clone(), name: name.to_owned() })
    }
}

impl RecordedClient {
    /// Produces one batch and returns the response, including any error code. Values should be
    /// unique.
    ///
    /// # Errors
    /// `acks` is 0, or no response arrives. The latter is recorded as `info`: an unknown outcome.
    pub fn produce(
        &mut self,
        topic: &str,
        partition: i32,
        acks: i16,
        values: &[&[u8]],
        timeout: Duration,
    ) -> Result<PartitionProduceResponse> {
        ensure!(acks != 0, "acks=0 cannot be recorded because it has no response");
        let (batch, act) = (batch_of(values)?, Action::send(acks, values));
        let (recorder, name) = (&self.recorder, &self.name);
        recorder.begin(recorder.elapsed(), name, &format!("{topic}-{partition}"), act.clone());
        let result = self.client.produce(topic, partition, acks, batch, timeout);
        let at = recorder.elapsed();
        match &result {
            Ok(response) => match ErrorCode::from_code(response.error_code) {
                ErrorCode::None => {
                    recorder.end(at, name, Phase::Ok, act.sent_at(response.base_offset), None);
                }
                error => recorder.end_with_error(at, name, phase_of(error), format!("{error:?}")),
            },
            Err(error) => recorder.end_with_error(at, name, Phase::Info, error),
        }
        result
    }

    /// Reads from `offset` to the high watermark.
    ///
    /// # Errors
    /// A fetch fails.
    pub fn read_all(
        &mut self,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<Vec<ReadRecord>> {
        self.read(topic, partition, offset, false)
    }

    /// Performs the final read, after all faults are healed and all writes have finished. The
    /// checker reports acknowledged records that are missing from it as lost.
    ///
    /// # Errors
    /// A fetch fails.
    pub fn read_finally(
        &mut self,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> Result<Vec<ReadRecord>> {
        self.read(topic, partition, offset, true)
    }

    fn read(
        &mut self,
        topic: &str,
        index: i32,
        offset: i64,
        is_final: bool,
    ) -> Result<Vec<ReadRecord>> {
        let partition = format!("{topic}-{index}");
        self.recorder.assign(self.recorder.elapsed(), &self.name, &partition, offset);
        let (mut all, mut next) = (Vec::new(), offset);
        loop {
            let act =
                Action::Poll { from: next, records: Vec::new(), is_final, read_committed: false };
            self.recorder.begin(self.recorder.elapsed(), &self.name, &partition, act.clone());
            let read = self.fetch(topic, index, next);
            let at = self.recorder.elapsed();
            let (records, after, end) = match read {
                Ok(read) => read,
                Err(error) => {
                    self.recorder.end_with_error(at, &self.name, Phase::Fail, &error);
                    return Err(error);
                }
            };
            let named =
                records.iter().map(|record| (record.offset, name_of(record.value.as_deref())));
            self.recorder.end(at, &self.name, Phase::Ok, act.read(named.collect()), None);
            all.extend(records);
            if after >= end {
                return Ok(all);
            }
            ensure!(
                after > next,
                "{partition} returned no data at {next}, below high watermark {end}"
            );
            next = after;
        }
    }

    /// Returns the fetched records, the next offset and the high watermark.
    fn fetch(&mut self, topic: &str, index: i32, from: i64) -> Result<(Vec<ReadRecord>, i64, i64)> {
        let data = self.client.fetch(topic, index, from)?;
        let error = ErrorCode::from_code(data.error_code);
        ensure!(error == ErrorCode::None, "fetch of {topic}-{index} at {from}: {error:?}");
        let bytes = data.records.map_or(Ok(Bytes::new()), |records| records.read())?;
        let mut records = Vec::new();
        let after = read_batches(bytes, from, &mut records)?;
        Ok((records, after, data.high_watermark))
    }
}
