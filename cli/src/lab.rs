//! `highwater lab`: serves the lab on the simulator, or writes it as a static site.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use lab::Course;
use lab::host::StaticSite;
use scenarios::TRANSCRIPT_SEED;
use scenarios::file::ScenarioFile;
use scenarios::lesson::Lesson;

use crate::bugs::RulesArgument;
use crate::scenario::{select_file, select_files};
use crate::signals;

/// Options of `lab`.
#[derive(Debug, Args)]
pub struct LabArguments {
    /// A scenario or lesson file, or the name of a built-in scenario, to open first.
    #[arg(value_name = "FILE")]
    file: Option<String>,
    #[command(flatten)]
    rules: RulesArgument,
    /// Port to listen on. 0 picks a free port (default: 9070, or a free port if that is in use)
    #[arg(long)]
    port: Option<u16>,
    /// Also offer the lesson files in this directory (repeatable)
    #[arg(long, value_name = "DIR")]
    lessons: Vec<PathBuf>,
    /// Serve a class at this address instead of 127.0.0.1; 0.0.0.0 means every network. There is no
    /// password.
    #[arg(long, value_name = "IP")]
    listen: Option<IpAddr>,
    /// Write the lab, with FILE and --lessons, as a static site instead of serving it.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["port", "listen", "while_stdin"])]
    site: Option<PathBuf>,
    /// Stop when standard input closes, for example because the parent process died.
    #[arg(long)]
    while_stdin: bool,
}

/// A fixed port keeps shared links working after a restart.
const DEFAULT_PORT: u16 = 9070;
const NO_SITE: &str = "this installation has no simulator for browsers; use the binary in a \
    release archive, or run lab/wasm/build-site and set HIGHWATER_SITE to its directory";

/// Writes the static site, or serves the lab until SIGINT, SIGTERM or, if requested, the end of
/// standard input.
pub fn run(arguments: &LabArguments) -> Result<()> {
    let start = arguments.file.as_deref().map(select_file).transpose()?;
    let mut lessons = Vec::new();
    for directory in &arguments.lessons {
        lessons.extend(select_files(directory)?);
    }
    if arguments.site.is_some() || arguments.listen.is_some() {
        start.iter().chain(&lessons).filter(|file| file.is_lesson()).try_for_each(rehearse)?;
    }
    let rules = arguments.rules.selected;
    ensure!(
        rules.is_none() || !start.as_ref().is_some_and(ScenarioFile::is_lesson),
        "a lesson's answers depend on its own rules; omit --rules, or set `rules` in its `cluster`"
    );
    let course = Course::new(start, lessons)?.with_rules(rules);
    if let Some(directory) = &arguments.site {
        let built = StaticSite::locate().context(NO_SITE)?;
        StaticSite::read(&built, &course)?.write(directory)?;
        println!("wrote {}; copy it to any web server", directory.display());
        return Ok(());
    }
    let stop = signals::shutdown_channel(arguments.while_stdin)?;
    let listener = bind(arguments)?;
    let address = listener.local_addr()?;
    let _server = match arguments.listen.and_then(|_| StaticSite::locate()) {
        Some(built) => StaticSite::read(&built, &course)?.serve(listener)?,
        None => {
            if arguments.listen.is_some() {
                eprintln!(
                    "warning: all visitors share one simulator, and can end each other's runs: \
                     {NO_SITE}"
                );
            }
            lab::internal::course_site(course).serve(listener)?
        }
    };
    println!("ready lab=http://{}", reachable(address));
    let _ = stop.recv();
    Ok(())
}

/// Runs a lesson to its end, so that the teacher and not the class finds a wrong answer.
fn rehearse(file: &ScenarioFile) -> Result<()> {
    let seed = file.seed.unwrap_or(TRANSCRIPT_SEED);
    let mut cluster = file.simulation(seed)?;
    let mut lesson = Lesson::start(file.clone(), seed, &mut cluster)?;
    while lesson.advance(&mut cluster)?.is_some() {}
    Ok(())
}

fn bind(arguments: &LabArguments) -> Result<TcpListener> {
    let ip = arguments.listen.unwrap_or(Ipv4Addr::LOCALHOST.into());
    let bind = |port| TcpListener::bind((ip, port));
    let listener = match arguments.port {
        Some(port) => bind(port),
        None => bind(DEFAULT_PORT).or_else(|_| bind(0)),
    };
    listener.map_err(|error| {
        let hint = match error.kind() {
            ErrorKind::AddrNotAvailable => "--listen takes an address of this machine, or 0.0.0.0",
            _ => "choose another --port, or 0 for a free one",
        };
        let address = SocketAddr::new(ip, arguments.port.unwrap_or(DEFAULT_PORT));
        anyhow!(error).context(format!("cannot listen on {address} ({hint})"))
    })
}

/// Replaces a wildcard by this machine's address on its default route, which others can open.
fn reachable(address: SocketAddr) -> SocketAddr {
    if !address.ip().is_unspecified() {
        return address;
    }
    // Connecting a UDP socket only selects a route. The address is reserved for documentation.
    let routed = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).and_then(|socket| {
        socket.connect((Ipv4Addr::new(192, 0, 2, 1), 9))?;
        socket.local_addr()
    });
    SocketAddr::new(routed.map_or(Ipv4Addr::LOCALHOST.into(), |it| it.ip()), address.port())
}
