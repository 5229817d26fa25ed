//! The `highwater.*` keys for metrics, the request log and the trace file.

use std::path::PathBuf;

use super::endpoint::HostAndPort;
use super::reader::Reader;

/// Metrics, the request log and the trace, `highwater.*`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObservabilityConfig {
    /// `highwater.metrics.listener`: the address of `/metrics`, disabled by default. An empty host
    /// means all interfaces.
    pub metrics_listener: Option<HostAndPort>,
    /// The initial value of `highwater.request.log.enable`.
    pub log_requests: bool,
    /// `highwater.request.log.file`; standard error by default.
    pub request_log_file: Option<PathBuf>,
    /// `highwater.trace.file`: the output for trace events, disabled by default.
    pub trace_file: Option<PathBuf>,
}

pub(super) fn read(reader: &mut Reader<'_>) -> ObservabilityConfig {
    const LISTENER: &str = "highwater.metrics.listener";
    let text = reader.text(LISTENER);
    let metrics_listener = text.as_deref().and_then(HostAndPort::parse);
    if let (Some(text), None) = (text, &metrics_listener) {
        reader.reject(LISTENER, text, "it must be host:port, or :port for all interfaces");
    }
    ObservabilityConfig {
        metrics_listener,
        log_requests: reader.flag("highwater.request.log.enable"),
        request_log_file: reader.text("highwater.request.log.file").map(PathBuf::from),
        trace_file: reader.text("highwater.trace.file").map(PathBuf::from),
    }
}
