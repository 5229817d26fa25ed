//! Minimal consumer group clients: offset commits, and classic-protocol members that record every
//! assignment.
//!
//! Like real clients, they rediscover the coordinator and retry after a coordinator error or a lost
//! connection. The caller validates the results.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, OffsetCommitRequest, OffsetFetchRequest,
    SyncGroupRequest,
};
use protocol::{ErrorCode, Request, RequestBody, ResponseBody};

use crate::{Bootstrap, Client, CoordinatorType, address_of, find_coordinator_request};

/// Socket timeout for one attempt. It must exceed the longest rebalance in the tests.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_BACKOFF: Duration = Duration::from_millis(20);
/// An empty version 0 subscription. The group leader already knows the partition count.
const SUBSCRIPTION: &[u8] = &[0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff];

/// A connection to a group's coordinator, rediscovered after a failure.
#[derive(Debug)]
pub struct GroupClient {
    bootstrap: Mutex<Bootstrap>,
    group: String,
    connection: Option<Client>,
    /// Number of coordinator lookups so far.
    pub searches: usize,
}

impl GroupClient {
    /// Creates a client that connects on first use.
    pub fn new(bootstrap: &str, group: &str) -> Self {
        let bootstrap =
            Mutex::new(Bootstrap::new(bootstrap.split(',').map(str::to_owned).collect()));
        Self { bootstrap, group: group.into(), connection: None, searches: 0 }
    }

    /// Connects to `address` first, whether or not it is the coordinator.
    pub fn at(address: &str, group: &str) -> Result<Self> {
        let connection = Some(Client::connect(address, ATTEMPT_TIMEOUT)?);
        Ok(Self { connection, ..Self::new(address, group) })
    }

    /// Looks up the current coordinator's node id and address.
    pub fn coordinator(&self) -> Result<(i32, String)> {
        self.bootstrap().query(Duration::from_secs(3), |client| self.find_coordinator(client))
    }

    fn bootstrap(&self) -> MutexGuard<'_, Bootstrap> {
        self.bootstrap.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn find_coordinator(&self, client: &mut Client) -> Result<(i32, String)> {
        let request = find_coordinator_request(CoordinatorType::Group, &self.group);
        let response = client.call(4, request)?;
        let found = response.coordinators.first().context("the response has no coordinator")?;
        match ErrorCode::from_code(found.error_code) {
            ErrorCode::None => Ok((found.node_id, address_of(&found.host, found.port))),
            error => bail!("FindCoordinator: {}", error.kafka_name()),
        }
    }

    /// Sends one request to the coordinator. Drops the connection if no valid response arrives.
    pub fn call<R: Request>(&mut self, version: i16, request: R) -> Result<R::Response> {
        Ok(self.exchange(version, request.into())?.try_into()?)
    }

    fn exchange(&mut self, version: i16, request: RequestBody) -> Result<ResponseBody> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                self.searches += 1;
                let (_, address) = self.coordinator()?;
                Client::connect(&address, ATTEMPT_TIMEOUT)?
            }
        };
        let response = connection.exchange(version, request)?;
        self.connection = Some(connection);
        Ok(response)
    }

    /// Drops the connection, so that the next request rediscovers the coordinator, starting
    /// with another broker.
    pub fn disconnect(&mut self) {
        self.connection = None;
        self.bootstrap().rotate();
    }

    /// Sends a request, retrying on connection and coordinator errors until `timeout` expires.
    /// `error_of` extracts the response's error code.
    pub fn call_with_retry<R: Request + Clone>(
        &mut self,
        version: i16,
        request: &R,
        timeout: Duration,
        error_of: impl Fn(&R::Response) -> i16,
    ) -> Result<(ErrorCode, R::Response)> {
        let deadline = Instant::now() + timeout;
        loop {
            let last = match self.call(version, request.clone()) {
                Ok(response) => match ErrorCode::from_code(error_of(&response)) {
                    error @ (ErrorCode::NotCoordinator
                    | ErrorCode::CoordinatorNotAvailable
                    | ErrorCode::CoordinatorLoadInProgress) => error.kafka_name().to_owned(),
                    error => return Ok((error, response)),
                },
                Err(error) => format!("{error:#}"),
            };
            self.disconnect();
            if Instant::now() > deadline {
                bail!("{:?} timed out after {timeout:?}; last error: {last}", R::KEY);
            }
            std::thread::sleep(RETRY_BACKOFF);
        }
    }

    /// Commits one offset and returns the partition's error. `member` is the member id and
    /// generation, or `None` for a standalone consumer.
    pub fn commit(
        &mut self,
        topic: &str,
        partition: i32,
        offset: i64,
        member: Option<(&str, i32)>,
        timeout: Duration,
    ) -> Result<ErrorCode> {
        let (member_id, generation) = member.unwrap_or(("", -1));
        let request = OffsetCommitRequest {
            group_id: self.group.clone(),
            generation_id_or_member_epoch: generation,
            member_id: member_id.into(),
            topics: vec![OffsetCommitRequestTopic {
                name: topic.into(),
                partitions: vec![OffsetCommitRequestPartition {
                    partition_index: partition,
                    committed_offset: offset,
                    committed_leader_epoch: -1,
                    ..OffsetCommitRequestPartition::default()
                }],
                ..OffsetCommitRequestTopic::default()
            }],
            ..OffsetCommitRequest::default()
        };
        let (error, _) = self.call_with_retry(8, &request, timeout, |response| {
            let topic = response.topics.first();
            topic.and_then(|topic| topic.partitions.first()).map_or(-1, |part| part.error_code)
        })?;
        Ok(error)
    }

    /// Sends one OffsetFetch without retrying and returns the group's error.
    pub fn error_of_fetch(&mut self) -> Result<ErrorCode> {
        let group = OffsetFetchRequestGroup {
            group_id: self.group.clone(),
            member_epoch: -1,
            ..Default::default()
        };
        let request = OffsetFetchRequest { groups: vec![group], ..OffsetFetchRequest::default() };
        let response = self.call(8, request)?;
        Ok(ErrorCode::from_code(
            response.groups.first().context("the response has no group")?.error_code,
        ))
    }

    /// Returns a partition's committed offset, or -1 if it has none.
    pub fn committed(&mut self, topic: &str, partition: i32, timeout: Duration) -> Result<i64> {
        let request = OffsetFetchRequest {
            groups: vec![OffsetFetchRequestGroup {
                group_id: self.group.clone(),
                member_epoch: -1,
                topics: Some(vec![OffsetFetchRequestTopics {
                    name: topic.into(),
                    partition_indexes: vec![partition],
                    ..OffsetFetchRequestTopics::default()
                }]),
                ..OffsetFetchRequestGroup::default()
            }],
            require_stable: true,
            ..OffsetFetchRequest::default()
        };
        let (error, response) = self.call_with_retry(8, &request, timeout, |response| {
            response.groups.first().map_or(-1, |group| group.error_code)
        })?;
        if error != ErrorCode::None {
            bail!("OffsetFetch: {}", error.kafka_name());
        }
        let topic = response.groups.first().and_then(|group| group.topics.first());
        let found = topic
            .and_then(|topic| topic.partitions.first())
            .context("the response has no partition")?;
        Ok(found.committed_offset)
    }
}

/// A member's assignment in one generation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Owned {
    /// The group's generation.
    pub generation: i32,
    /// The member's id.
    pub member_id: String,
    /// The assigned partitions.
    pub partitions: Vec<i32>,
}

/// A classic-protocol group member. As group leader it assigns partitions round-robin.
#[derive(Debug)]
pub struct RawMember {
    /// The coordinator connection.
    pub client: GroupClient,
    partitions: i32,
    session: Duration,
    member_id: String,
    leads: bool,
    /// Every assignment received, oldest first.
    pub history: Vec<Owned>,
}

impl RawMember {
    /// Creates a member of a group that shares partitions `0..partitions`.
    pub fn new(bootstrap: &str, group: &str, partitions: i32, session: Duration) -> Self {
        let client = GroupClient::new(bootstrap, group);
        Self {
            client,
            partitions,
            session,
            member_id: String::new(),
            leads: false,
            history: Vec::new(),
        }
    }

    /// Returns the member id, which is empty until the coordinator assigns one.
    pub fn id(&self) -> &str {
        &self.member_id
    }

    /// Returns the latest assignment.
    pub fn owned(&self) -> Option<&Owned> {
        self.history.last()
    }

    /// Returns whether the last join made this member the group leader.
    pub fn leads(&self) -> bool {
        self.leads
    }

    fn join_request(&self) -> JoinGroupRequest {
        JoinGroupRequest {
            group_id: self.client.group.clone(),
            session_timeout_ms: self.session.as_millis() as i32,
            rebalance_timeout_ms: self.session.as_millis() as i32,
            member_id: self.member_id.clone(),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "in turn".into(),
                metadata: Bytes::from_static(SUBSCRIPTION),
                ..JoinGroupRequestProtocol::default()
            }],
            ..JoinGroupRequest::default()
        }
    }

    /// Sends one JoinGroup request without acting on the response.
    pub fn try_join(&mut self) -> Result<JoinGroupResponse> {
        self.client.call(7, self.join_request())
    }

    /// Sends JoinGroup until it succeeds. Follow it with [`Self::sync`].
    pub fn join(&mut self, timeout: Duration) -> Result<JoinGroupResponse> {
        let deadline = Instant::now() + timeout;
        loop {
            let request = self.join_request();
            let (error, response) =
                self.client
                    .call_with_retry(7, &request, timeout, |response| response.error_code)?;
            match error {
                ErrorCode::None => {
                    self.member_id.clone_from(&response.member_id);
                    self.leads = response.leader == response.member_id;
                    return Ok(response);
                }
                ErrorCode::MemberIdRequired => self.member_id.clone_from(&response.member_id),
                ErrorCode::UnknownMemberId => self.member_id.clear(),
                ErrorCode::RebalanceInProgress => {}
                error => bail!("JoinGroup: {}", error.kafka_name()),
            }
            if Instant::now() > deadline {
                bail!("JoinGroup timed out after {timeout:?}");
            }
        }
    }

    /// Sends SyncGroup. Returns `true` on receiving an assignment and `false` if the member must
    /// rejoin.
    pub fn sync(&mut self, joined: &JoinGroupResponse, timeout: Duration) -> Result<bool> {
        let shares = (0..).zip(&joined.members).map(|(index, member)| {
            let share = (0..self.partitions)
                .filter(|partition| *partition as usize % joined.members.len() == index)
                .flat_map(i32::to_be_bytes);
            SyncGroupRequestAssignment {
                member_id: member.member_id.clone(),
                assignment: share.collect::<Vec<u8>>().into(),
                ..SyncGroupRequestAssignment::default()
            }
        });
        let request = SyncGroupRequest {
            group_id: self.client.group.clone(),
            generation_id: joined.generation_id,
            member_id: self.member_id.clone(),
            protocol_type: Some("consumer".into()),
            protocol_name: joined.protocol_name.clone(),
            assignments: shares.collect(),
            ..SyncGroupRequest::default()
        };
        let (error, response) =
            self.client.call_with_retry(5, &request, timeout, |response| response.error_code)?;
        match error {
            ErrorCode::None => {}
            ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration => return Ok(false),
            ErrorCode::UnknownMemberId => {
                self.member_id.clear();
                return Ok(false);
            }
            error => bail!("SyncGroup: {}", error.kafka_name()),
        }
        let partitions = response.assignment.as_chunks().0.iter().copied().map(i32::from_be_bytes);
        self.history.push(Owned {
            generation: joined.generation_id,
            member_id: self.member_id.clone(),
            partitions: partitions.collect(),
        });
        Ok(true)
    }

    /// Joins and syncs until the member has an assignment.
    pub fn enter(&mut self, timeout: Duration) -> Result<()> {
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline {
            let joined = self.join(timeout)?;
            if self.sync(&joined, timeout)? {
                return Ok(());
            }
        }
        bail!("no assignment within {timeout:?}")
    }

    /// Sends a heartbeat. Returns `false` if the member must rejoin.
    pub fn heartbeat(&mut self, timeout: Duration) -> Result<bool> {
        let generation = self.owned().map_or(-1, |owned| owned.generation);
        let request = HeartbeatRequest {
            group_id: self.client.group.clone(),
            generation_id: generation,
            member_id: self.member_id.clone(),
            ..HeartbeatRequest::default()
        };
        let (error, _) =
            self.client.call_with_retry(4, &request, timeout, |response| response.error_code)?;
        match error {
            ErrorCode::None => Ok(true),
            ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration => Ok(false),
            ErrorCode::UnknownMemberId => {
                self.member_id.clear();
                Ok(false)
            }
            error => bail!("Heartbeat: {}", error.kafka_name()),
        }
    }
}
