//! The lab: watch replication, break it and rewind it in a browser.
//!
//! A source feeds a [`Recording`], from which a frame can be drawn for any moment. A frame holds
//! everything that the page shows, so the page has no replication logic. [`Lab::handle`] answers
//! the page's requests, and `lab/web/api.d.ts` is their contract. Without the default `host`
//! feature, the crate compiles for WebAssembly.
//!
//! | module | responsibility |
//! |---|---|
//! | `api`, `request`, `responses`, `error` | the JSON API |
//! | `recording` | the bounded history of a run, from any source |
//! | `frame` | cells, arrows, counters, panels and the explanation at one moment |
//! | `clients` | each client's timeline, with the cluster's faults and elections |
//! | `overview`, `record` | all partitions and groups, and the contents of one record |
//! | `timeline`, `rules`, `pace` | events with their causes, rule texts, and slow motion |
//! | `actions` | where a button's action goes, and its text |
//! | `sim` | simulated runs: act, fork, compare, share, export and lessons |
//! | `course` | the simulator with a teacher's own files |
//! | `live`, `archive` | a real cluster, and the data of an offline page |
//! | `host` | the embedded page, with the simulator, a real cluster or a trace file as its source |

mod actions;
mod api;
mod archive;
mod clients;
mod course;
mod error;
mod frame;
#[cfg(feature = "host")]
pub mod host;
#[doc(hidden)]
pub mod internal;
mod live;
mod overview;
mod pace;
mod record;
mod recording;
mod request;
mod responses;
mod rules;
mod sim;
#[cfg(test)]
mod tests;
mod text;
mod timeline;

pub use api::Lab;
pub use course::Course;
pub use live::LiveCluster;
pub use overview::journal_overview;
pub use recording::Recording;

/// The size limit of a request. It leaves room for the largest scenario file as a JSON string.
pub const MAX_REQUEST_BYTES: usize = 4 << 20;
