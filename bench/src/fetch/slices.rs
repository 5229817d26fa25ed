//! Finds the response size above which `sendfile` (three system calls, no copy) uses less CPU than
//! `read` and `write`. The broker's `SENDFILE_MIN_BYTES` is based on this.

use std::io::Write;

use anyhow::Result;

use super::sendfile::{Framing, Server};
use super::{Options, throughput};
use crate::table::{self, Column};

/// A multiple of every slice, and more than the processor's caches hold.
const FILE_BYTES: usize = 128 << 20;
const CONNECTIONS: usize = 4;

/// Measures both ways at every size, and prints the table.
pub fn measure(options: &Options) -> Result<()> {
    let mut file = tempfile::NamedTempFile::new()?;
    file.write_all(&vec![7; FILE_BYTES])?;
    let mut columns = ["read and write", "sendfile"].map(Column::new);
    for kilobytes in [1, 4, 8, 16, 32, 64, 128, 256] {
        for (column, copies) in columns.iter_mut().zip([true, false]) {
            // Approximate framing of a single-partition fetch.
            let framing = Framing { request: 100, before: 70, after: 3, copies };
            let server = Server::start(&[file.path().into()], FILE_BYTES as u64, framing)?;
            let slice = kilobytes << 10;
            let rate = throughput::of_server(
                &server,
                framing,
                slice,
                false,
                CONNECTIONS,
                options.duration,
            )?;
            let cpu_us = rate.cpu_for(slice).as_secs_f64() * 1e6;
            column.add(format!("{kilobytes} KB, CPU per response"), format!("{cpu_us:.1} us"));
        }
    }
    table::print(&columns);
    Ok(())
}
