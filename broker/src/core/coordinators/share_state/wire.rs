//! Converts between the messages of the five state APIs and their entries, one per share partition.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};
use coordinator::share_state::{
    StateError, StateRequest, StateResponse, StateResult, StateSummary, StateWrite, StoredState,
};
use protocol::messages::{
    delete_share_group_state_request as delete, delete_share_group_state_response as deleted,
    initialize_share_group_state_request as initialize,
    initialize_share_group_state_response as initialized, read_share_group_state_request as read,
    read_share_group_state_response as state, read_share_group_state_summary_request as summarize,
    read_share_group_state_summary_response as summary, write_share_group_state_request as write,
    write_share_group_state_response as written,
};
use protocol::{
    ApiKey, ErrorCode, LeaderEpoch, Offset, RequestBody, ResponseBody, UnknownTaggedField, Uuid,
};
use replication::EpochEntry;

/// The top-level tagged field of DeleteShareGroupState that holds a state epoch, as a big-endian
/// int32. Kafka has no such field, and ignores it.
const STATE_EPOCH_TAG: u32 = 10_000;

/// The tagged field of a ReadShareGroupState partition that holds entries of the leader epoch cache,
/// each a big-endian int32 epoch and int64 start offset. Kafka has no such field either.
const LOG_EPOCHS_TAG: u32 = 10_000;
const LOG_EPOCH_BYTES: usize = 12;

fn encode_log_epochs(entries: &[EpochEntry]) -> UnknownTaggedField {
    let mut data = Vec::with_capacity(entries.len() * LOG_EPOCH_BYTES);
    for entry in entries {
        data.put_i32(entry.epoch.get());
        data.put_i64(entry.start_offset.get());
    }
    UnknownTaggedField { tag: LOG_EPOCHS_TAG, data: data.into() }
}

fn decode_log_epochs(fields: &[UnknownTaggedField]) -> Vec<EpochEntry> {
    let field = fields.iter().find(|it| it.tag == LOG_EPOCHS_TAG);
    let entries = field.into_iter().flat_map(|field| field.data.as_chunks::<LOG_EPOCH_BYTES>().0);
    let decode = |mut bytes: &[u8]| EpochEntry {
        epoch: LeaderEpoch(bytes.get_i32()),
        start_offset: Offset(bytes.get_i64()),
    };
    entries.map(|entry| decode(entry)).collect()
}

/// The entries of one message, by topic id and partition.
pub(crate) type Entries<T> = BTreeMap<(Uuid, i32), T>;

/// Requests may share a message if they have the same group and the same `Kind`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Kind {
    api: ApiKey,
    /// The state epoch of a deletion.
    state_epoch: Option<i32>,
}

impl Kind {
    pub(super) fn of(request: &StateRequest) -> Self {
        let (api, state_epoch) = match request {
            StateRequest::Initialize { .. } => (ApiKey::InitializeShareGroupState, None),
            StateRequest::Read { .. } => (ApiKey::ReadShareGroupState, None),
            StateRequest::Write(_) => (ApiKey::WriteShareGroupState, None),
            StateRequest::Delete { state_epoch } => (ApiKey::DeleteShareGroupState, *state_epoch),
            StateRequest::ReadSummary => (ApiKey::ReadShareGroupStateSummary, None),
        };
        Self { api, state_epoch }
    }

    /// The version that brokers send to each other.
    pub(super) fn version(self) -> i16 {
        match self.api {
            ApiKey::WriteShareGroupState | ApiKey::ReadShareGroupStateSummary => 1,
            _ => 0,
        }
    }
}

/// Builds the topic list of a message. `$partition` makes a partition's struct from its entry.
macro_rules! nest {
    ($entries:expr, $topic:ty, $partition:expr) => {{
        let mut topics: Vec<$topic> = Vec::new();
        for (&(topic_id, index), entry) in $entries {
            if topics.last().is_none_or(|topic| topic.topic_id != topic_id) {
                topics.push(Default::default());
            }
            if let Some(topic) = topics.last_mut() {
                topic.topic_id = topic_id;
                topic.partitions.extend($partition(index, entry));
            }
        }
        topics
    }};
}

/// Collects the entries of a topic list. Of a repeated partition, the last mention counts.
macro_rules! flatten {
    ($topics:expr, |$partition:ident| $entry:expr) => {{
        let mut entries = Entries::new();
        for topic in $topics {
            for $partition in &topic.partitions {
                entries.insert((topic.topic_id, $partition.partition), $entry);
            }
        }
        entries
    }};
}

/// Builds the result list of a response. `$fill` copies a successful response to its partition.
macro_rules! results {
    ($entries:expr, $module:ident :: $topic:ident, $fill:expr) => {
        nest!($entries, $module::$topic, |partition, result: &StateResult| {
            let mut wire = $module::PartitionResult { partition, ..Default::default() };
            match result {
                Ok(response) => $fill(&mut wire, response),
                Err(error) => {
                    wire.error_code = error.code.code();
                    wire.error_message = Some(error.message.clone());
                }
            }
            Some(wire)
        })
    };
}

/// Collects the entries of a response. `$response` is the entry of a partition without an error.
macro_rules! outcomes {
    ($message:expr, |$partition:ident| $response:expr) => {
        flatten!(&$message.results, |$partition| {
            match ErrorCode::from_code($partition.error_code) {
                ErrorCode::None => Ok($response),
                code => Err(match $partition.error_message.clone() {
                    Some(message) => StateError { code, message },
                    None => code.into(),
                }),
            }
        })
    };
}

/// The group id and the entries of a request. As in Kafka, a request with an empty group id has no
/// entries, and neither has one with a topic without partitions, unless it initializes state.
pub(crate) fn split_request(request: &RequestBody) -> Option<(&str, Entries<StateRequest>)> {
    macro_rules! split {
        ($request:ident, |$partition:ident| $entry:expr) => {{
            let has_empty_topic = $request.topics.iter().any(|topic| topic.partitions.is_empty());
            let entries = flatten!(&$request.topics, |$partition| $entry);
            ($request.group_id.as_str(), has_empty_topic, entries)
        }};
    }
    let (group, has_empty_topic, mut entries) = match request {
        RequestBody::InitializeShareGroupState(request) => split!(request, |it| {
            let start_offset = Offset(it.start_offset);
            StateRequest::Initialize { state_epoch: it.state_epoch, start_offset }
        }),
        RequestBody::ReadShareGroupState(request) => {
            split!(request, |it| StateRequest::Read {
                leader_epoch: LeaderEpoch(it.leader_epoch),
                log_epochs: decode_log_epochs(&it.unknown_tagged_fields),
            })
        }
        RequestBody::WriteShareGroupState(request) => split!(request, |it| {
            StateRequest::Write(StateWrite {
                state_epoch: it.state_epoch,
                leader_epoch: LeaderEpoch(it.leader_epoch),
                start_offset: Offset(it.start_offset),
                delivery_complete_count: it.delivery_complete_count,
                batches: it.state_batches.iter().map(Into::into).collect(),
            })
        }),
        RequestBody::DeleteShareGroupState(request) => {
            let field = request.unknown_tagged_fields.iter().find(|it| it.tag == STATE_EPOCH_TAG);
            let bytes = field.and_then(|field| field.data[..].try_into().ok());
            let state_epoch = bytes.map(i32::from_be_bytes);
            split!(request, |it| StateRequest::Delete { state_epoch })
        }
        RequestBody::ReadShareGroupStateSummary(request) => {
            split!(request, |it| StateRequest::ReadSummary)
        }
        _ => return None,
    };
    let initializes = request.api_key() == ApiKey::InitializeShareGroupState;
    if group.is_empty() || has_empty_topic && !initializes {
        entries.clear();
    }
    Some((group, entries))
}

/// Builds a request from entries that are all of this `kind`.
pub(super) fn build_request(
    kind: Kind,
    group: &str,
    entries: &Entries<&StateRequest>,
) -> RequestBody {
    macro_rules! request {
        ($module:ident :: $message:ident, $topic:ident, $entry:pat => { $($fields:tt)* }) => {
            $module::$message {
                group_id: group.to_owned(),
                topics: nest!(entries, $module::$topic, |partition, request: &&StateRequest| {
                    let $entry = request else { return None };
                    Some($module::PartitionData { partition, $($fields)* ..Default::default() })
                }),
                ..Default::default()
            }
        };
    }
    match kind.api {
        ApiKey::InitializeShareGroupState => request!(
            initialize::InitializeShareGroupStateRequest, InitializeStateData,
            StateRequest::Initialize { state_epoch, start_offset } => {
                state_epoch: *state_epoch,
                start_offset: start_offset.get(),
            }
        )
        .into(),
        #[allow(clippy::needless_update, reason = "the macro supplies the other APIs' defaults")]
        ApiKey::ReadShareGroupState => request!(
            read::ReadShareGroupStateRequest, ReadStateData,
            StateRequest::Read { leader_epoch, log_epochs } => {
                leader_epoch: leader_epoch.get(),
                unknown_tagged_fields: vec![encode_log_epochs(log_epochs)],
            }
        )
        .into(),
        ApiKey::WriteShareGroupState => request!(
            write::WriteShareGroupStateRequest, WriteStateData,
            StateRequest::Write(it) => {
                state_epoch: it.state_epoch,
                leader_epoch: it.leader_epoch.get(),
                start_offset: it.start_offset.get(),
                delivery_complete_count: it.delivery_complete_count,
                state_batches: it.batches.iter().map(Into::into).collect(),
            }
        )
        .into(),
        ApiKey::DeleteShareGroupState => {
            let mut request = request!(
                delete::DeleteShareGroupStateRequest, DeleteStateData,
                StateRequest::Delete { .. } => {}
            );
            request.unknown_tagged_fields.extend(kind.state_epoch.map(|epoch| {
                let data = Bytes::copy_from_slice(&epoch.to_be_bytes());
                UnknownTaggedField { tag: STATE_EPOCH_TAG, data }
            }));
            request.into()
        }
        _ => request!(
            summarize::ReadShareGroupStateSummaryRequest, ReadStateSummaryData,
            StateRequest::ReadSummary => {}
        )
        .into(),
    }
}

/// Builds the response of one of the state APIs.
pub(crate) fn build_response(api: ApiKey, entries: &Entries<StateResult>) -> ResponseBody {
    macro_rules! response {
        ($module:ident :: $message:ident, $topic:ident, $fill:expr) => {{
            let results = results!(entries, $module::$topic, $fill);
            $module::$message { results, ..Default::default() }.into()
        }};
    }
    fn nothing<P>(_: &mut P, _: &StateResponse) {}
    match api {
        ApiKey::InitializeShareGroupState => {
            response!(
                initialized::InitializeShareGroupStateResponse,
                InitializeStateResult,
                nothing
            )
        }
        ApiKey::ReadShareGroupState => {
            response!(state::ReadShareGroupStateResponse, ReadStateResult, fill_state)
        }
        ApiKey::WriteShareGroupState => {
            response!(written::WriteShareGroupStateResponse, WriteStateResult, nothing)
        }
        ApiKey::DeleteShareGroupState => {
            response!(deleted::DeleteShareGroupStateResponse, DeleteStateResult, nothing)
        }
        _ => response!(
            summary::ReadShareGroupStateSummaryResponse,
            ReadStateSummaryResult,
            fill_summary
        ),
    }
}

fn fill_state(partition: &mut state::PartitionResult, response: &StateResponse) {
    if let StateResponse::State(state) = response {
        partition.state_epoch = state.state_epoch;
        partition.start_offset = state.start_offset.get();
        partition.state_batches = state.batches.iter().map(Into::into).collect();
    }
}

fn fill_summary(partition: &mut summary::PartitionResult, response: &StateResponse) {
    if let StateResponse::Summary(summary) = response {
        partition.state_epoch = summary.state_epoch;
        partition.leader_epoch = summary.leader_epoch.get();
        partition.start_offset = summary.start_offset.get();
        partition.delivery_complete_count = summary.delivery_complete_count;
    }
}

/// The entries of a response; none if it belongs to another API.
pub(super) fn split_response(response: &ResponseBody) -> Entries<StateResult> {
    match response {
        ResponseBody::InitializeShareGroupState(body) => outcomes!(body, |it| StateResponse::Done),
        ResponseBody::WriteShareGroupState(body) => outcomes!(body, |it| StateResponse::Done),
        ResponseBody::DeleteShareGroupState(body) => outcomes!(body, |it| StateResponse::Done),
        ResponseBody::ReadShareGroupState(body) => outcomes!(body, |it| {
            StateResponse::State(StoredState {
                state_epoch: it.state_epoch,
                start_offset: Offset(it.start_offset),
                batches: it.state_batches.iter().map(Into::into).collect(),
            })
        }),
        ResponseBody::ReadShareGroupStateSummary(body) => outcomes!(body, |it| {
            StateResponse::Summary(StateSummary {
                state_epoch: it.state_epoch,
                leader_epoch: LeaderEpoch(it.leader_epoch),
                start_offset: Offset(it.start_offset),
                delivery_complete_count: it.delivery_complete_count,
            })
        }),
        _ => Entries::new(),
    }
}
