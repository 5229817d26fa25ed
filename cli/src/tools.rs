//! Runs Kafka's tools, selected by the program name or the first argument.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use kafka_tools::{Invocation, Tool};
use tokio::signal::unix::{SignalKind, signal};

/// How long the producer and consumer get to finish after a signal.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);

static STOP: AtomicBool = AtomicBool::new(false);
/// The exit code after a signal: 128 plus its number, as for a JVM.
static SIGNAL_CODE: AtomicU8 = AtomicU8::new(0);

/// Runs the tool that the command line names, if it names one.
pub fn run_if_named() -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    let program = arguments.next()?;
    let by_program = Path::new(&program).file_name().and_then(|name| name.to_str());
    let invocation = match by_program.and_then(Invocation::of_program) {
        Some(invocation) => invocation,
        None => Invocation::of_subcommand(arguments.next()?.to_str()?)?,
    };
    let is_streaming = matches!(invocation.tool(), Tool::Produce | Tool::Consume);
    if let Err(error) = watch_signals(if is_streaming { SHUTDOWN_GRACE } else { Duration::ZERO }) {
        eprintln!("highwater: cannot install signal handlers: {error}");
        return Some(ExitCode::FAILURE);
    }
    let code = invocation.run(arguments.collect::<Vec<OsString>>(), &STOP);
    Some(code.max(SIGNAL_CODE.load(Ordering::SeqCst)).into())
}

/// On SIGINT or SIGTERM, sets [`STOP`] and exits after `grace`. Even a tool without cleanup needs
/// the handlers, because a container's first process has no default ones.
fn watch_signals(grace: Duration) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let (mut interrupt, mut terminate) = {
        let _context = runtime.enter();
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?)
    };
    std::thread::spawn(move || {
        let code = runtime.block_on(async {
            tokio::select! {
                _ = interrupt.recv() => 130,
                _ = terminate.recv() => 143,
            }
        });
        SIGNAL_CODE.store(code, Ordering::SeqCst);
        STOP.store(true, Ordering::SeqCst);
        std::thread::sleep(grace);
        std::process::exit(code.into());
    });
    Ok(())
}
