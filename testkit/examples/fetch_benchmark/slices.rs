//! From which size on `sendfile` pays: the CPU time of an answer whose slice is read and written with its frame
//! in one call, and of one that takes three calls and no copy. `SENDFILE_MIN_BYTES` of the broker comes from here.

use std::io::Write;

use anyhow::Result;

use crate::sendfile::{Server, Shape};
use crate::table::{self, Column};
use crate::{Options, machine, throughput};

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
            // About what a fetch of one partition has around its records.
            let shape = Shape { request: 100, before: 70, behind: 3, copies };
            let server = Server::start(file.path(), FILE_BYTES as u64, shape)?;
            let slice = kilobytes << 10;
            let rate = throughput::of_server(&server, shape, slice, CONNECTIONS, options.length)?;
            let cpu_us = rate.cpu_for(slice).as_secs_f64() * 1e6;
            column.add(format!("{kilobytes} KB, CPU of an answer"), format!("{cpu_us:.1} us"));
        }
    }
    machine::print("fetch_benchmark");
    table::print(&columns);
    Ok(())
}
