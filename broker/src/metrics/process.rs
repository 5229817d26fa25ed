//! The standard Prometheus `process_*` metrics. Those the platform cannot provide are omitted.

use super::text::Page;
use crate::{open_files, platform};

pub(super) fn add(page: &mut Page) {
    let platform = platform::current();
    if let Some(stats) = platform.process_stats() {
        page.counter(
            "process_cpu_seconds_total",
            "User and system CPU time, in seconds.",
            stats.cpu_seconds,
        );
        page.gauge(
            "process_virtual_memory_bytes",
            "Virtual memory, in bytes.",
            stats.virtual_bytes,
        );
        page.gauge(
            "process_resident_memory_bytes",
            "Resident memory, in bytes.",
            stats.resident_bytes,
        );
        if let Some(started) = stats.start_time_seconds {
            let help = "Process start time, in seconds since the Unix epoch.";
            page.gauge("process_start_time_seconds", help, started);
        }
    }
    if let Ok(open) = std::fs::read_dir(platform.descriptor_directory()) {
        page.gauge("process_open_fds", "Open file descriptors.", open.count());
    }
    let limit = open_files::limit();
    if limit != u64::MAX {
        page.gauge("process_max_fds", "Limit on open file descriptors.", limit);
    }
}
