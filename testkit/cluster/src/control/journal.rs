//! The operations on the client journal. It is off at first, because it delays every response.

use serde::Serialize;
use testkit_model::Driver;
use testkit_model::journal::{Entry, Page};
use utoipa::ToSchema;

use super::error::ApiError;
use super::operations::{Api, ApiResult, Operation, json};
use super::requests::ApiRequest;
use crate::driver::ClusterDriver;

const PATH: &str = "/journal";
const MAX_ENTRIES: usize = 1000;

/// A part of the client journal. The manual's page "Client journal" lists the fields of an entry.
#[derive(Serialize, ToSchema)]
struct JournalPage {
    /// At most 1,000 entries, in order.
    #[schema(value_type = Vec<Object>)]
    entries: Vec<Line>,
    /// The requests that have not ended.
    #[schema(value_type = Vec<Object>)]
    pending: Vec<Line>,
    /// The value of `from` that reads on.
    next: u64,
    /// The number of entries that were evicted or lost.
    dropped: u64,
}

#[derive(Serialize)]
struct Line {
    text: String,
    #[serde(flatten)]
    entry: Entry,
}

/// Whether the client journal is on.
#[derive(Serialize, ToSchema)]
struct JournalState {
    /// Whether it is on.
    on: bool,
    /// The index of its next entry.
    next: u64,
}

pub(super) fn operations() -> [Operation; 3] {
    let get = "Reads the client journal.\n\nIt lists what each client experienced. Fails with 409 \
        while the journal is off.";
    let from = ("from", "integer", "The index of the first entry. The default is 0.");
    let nothing = serde_json::json!({ "type": "object", "additionalProperties": false });
    [
        Operation { query: Some(from), ..Operation::new::<JournalPage>("GET", PATH, read, get) },
        Operation::new::<JournalState>("POST", PATH, start, "Turns the client journal on.")
            .body(nothing),
        Operation::new::<JournalState>("DELETE", PATH, stop, "Turns it off and discards it."),
    ]
}

fn read(api: &Api, request: &ApiRequest) -> ApiResult {
    let from = match request.uri.query().filter(|query| !query.is_empty()) {
        None => 0,
        Some(query) => {
            query.strip_prefix("from=").and_then(|it| it.parse().ok()).ok_or_else(|| {
                ApiError::bad_request(format!("invalid query {query:?}; expected from=INDEX"))
            })?
        }
    };
    let journal = ClusterDriver::shared(&api.cluster).journal().ok_or_else(|| {
        ApiError::conflict("the client journal is off; turn it on with POST /journal")
    })?;
    let Page { entries, pending, next, dropped, .. } = journal.read_at_most(from, MAX_ENTRIES);
    let lines = |entries: Vec<Entry>| {
        entries.into_iter().map(|entry| Line { text: entry.to_string(), entry }).collect()
    };
    json(&JournalPage { entries: lines(entries), pending: lines(pending), next, dropped })
}

fn start(api: &Api, request: &ApiRequest) -> ApiResult {
    if request.value()? != serde_json::json!({}) {
        return Err(ApiError::bad_request("POST /journal takes no arguments"));
    }
    let journal =
        ClusterDriver::shared(&api.cluster).start_journal().map_err(ApiError::internal)?;
    json(&JournalState { on: true, next: journal.read(u64::MAX).next })
}

fn stop(api: &Api, _: &ApiRequest) -> ApiResult {
    let journal = ClusterDriver::shared(&api.cluster).journal();
    let cluster = api.cluster.lock();
    cluster.supervisor.agents().and_then(|it| it.stop_journal()).map_err(ApiError::internal)?;
    if let Some(journal) = journal {
        // The conditions on records still cover what was written while it was on.
        cluster.engine().ledger().follow(&journal);
    }
    json(&JournalState { on: false, next: 0 })
}
