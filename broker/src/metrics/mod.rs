//! Observability: Prometheus metrics, the request log and the trace file. See
//! `docs/running/monitoring.md`.
//!
//! Events are counted where they happen, in unnamed counters ([`crate::counting`]). Everything else
//! is read from live state during a scrape. Only this module knows metric names; the core and the
//! simulator do not depend on it.
//!
//! | file | responsibility |
//! |---|---|
//! | `http.rs`, `exporter.rs`, `text.rs` | the endpoint, a scrape, text encoding |
//! | `families/`, `process.rs` | metric names, labels and help texts |
//! | `observer.rs`, `requests.rs` | per-request statistics from the network layer |
//! | `trace_counts.rs`, `syncs.rs` | counters derived from trace events; `fsync` latency |
//! | `event_log.rs` | log lines derived from trace events |
//! | `recent.rs` | sliding-window quantiles and moving averages |
//! | `request_log.rs`, `trace_file.rs`, `line_log.rs` | JSON Lines output and its writer |

mod event_log;
mod exporter;
mod families;
pub mod http;
mod line_log;
mod observer;
mod process;
mod recent;
mod request_log;
mod requests;
pub mod syncs;
mod text;
mod trace_counts;
mod trace_file;

pub use event_log::EVENT_LOGGER;
pub(crate) use event_log::EventLog;
pub use exporter::FetcherReports;
pub(crate) use exporter::{BrokerMetrics, NodeExporter, NodeMetrics};
pub use families::fetchers::FetcherReport;
pub use line_log::LineLog;
pub use observer::{InFlightRequest, Observer};
pub use trace_counts::{CountedTrace, TraceCounters, TraceRole};
pub use trace_file::TraceFile;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::host::metrics::*;
