//! `highwater lab`: serves the lab on the simulator.

use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Args;

use crate::scenario::{select_file, select_files};
use crate::signals;

/// Options of `lab`.
#[derive(Debug, Args)]
pub struct LabArguments {
    /// A scenario or lesson file, or the name of a built-in scenario, to open first.
    #[arg(value_name = "FILE")]
    file: Option<String>,
    /// Port on 127.0.0.1. 0 picks a free port (default: 9070, or a free port if that is in use)
    #[arg(long)]
    port: Option<u16>,
    /// Also offer the lesson files in this directory (repeatable)
    #[arg(long, value_name = "DIR")]
    lessons: Vec<PathBuf>,
    /// Stop when standard input closes, for example because the parent process died.
    #[arg(long)]
    while_stdin: bool,
}

/// A fixed port keeps shared links working after a restart.
const DEFAULT_PORT: u16 = 9070;

/// Serves the lab until SIGINT, SIGTERM or, if requested, the end of standard input.
pub fn run(arguments: &LabArguments) -> Result<()> {
    let stop = signals::shutdown_channel(arguments.while_stdin)?;
    let start = arguments.file.as_deref().map(select_file).transpose()?;
    let mut lessons = Vec::new();
    for directory in &arguments.lessons {
        lessons.extend(select_files(directory)?);
    }
    let site = lab::host::simulator_site(start, lessons)?;
    let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    let listener = match arguments.port {
        Some(port) => bind(port).with_context(|| {
            format!(
                "cannot listen on 127.0.0.1:{port} (choose another --port, or 0 for a free one)"
            )
        })?,
        None => bind(DEFAULT_PORT).or_else(|_| bind(0)).context("cannot listen on 127.0.0.1")?,
    };
    let address = listener.local_addr()?;
    let _server = site.serve(listener)?;
    println!("ready lab=http://{address}");
    let _ = stop.recv();
    Ok(())
}
