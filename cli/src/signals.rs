//! Shutdown on SIGINT, SIGTERM, SIGHUP and the end of standard input.

use std::io;
use std::process::Command;
use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::time::Duration;

/// Whether a signal has arrived since [`catch_interruptions`].
pub use testkit::real::internal::INTERRUPTED;
use tokio::signal::unix::{SignalKind, signal};

/// After a signal, a run gets this long to stop its command and remove its cluster. If the process
/// then exits, they end by themselves.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The shell's status for a command that Ctrl-C ended.
const INTERRUPTED_STATUS: i32 = 130;

/// Installs the handlers immediately, and returns a future that resolves on the first signal.
pub fn shutdown() -> io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = (!ignores_hangup()).then(|| signal(SignalKind::hangup())).transpose()?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            Some(()) = async { hangup.as_mut()?.recv().await } => {}
        }
    })
}

/// Whether SIGHUP has no effect on this process, as under `nohup` or as a container's first process.
/// A handler would end that, for child processes too.
///
/// Reading a signal's disposition needs `unsafe`, so a shell that inherits it signals itself.
fn ignores_hangup() -> bool {
    let survives = || Command::new("/bin/sh").args(["-c", "kill -s HUP $$"]).status();
    std::process::id() == 1 || survives().is_ok_and(|status| status.success())
}

/// Resolves when standard input closes, if enabled. The read cannot be cancelled, so it gets a
/// detached thread.
pub async fn end_of_stdin(enabled: bool) {
    if !enabled {
        return std::future::pending().await;
    }
    let (sender, ended) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        let _ = sender.send(());
    });
    let _ = ended.await;
}

/// [`shutdown`], for which the end of standard input counts as a signal with `while_stdin`.
pub fn shutdown_or_end_of_stdin(while_stdin: bool) -> io::Result<impl Future<Output = ()>> {
    let signalled = shutdown()?;
    Ok(async move {
        tokio::select! {
            () = signalled => {}
            () = end_of_stdin(while_stdin) => tracing::info!("standard input closed"),
        }
    })
}

/// [`shutdown`] for synchronous code: the channel receives a message on the first signal.
/// With `while_stdin`, the end of standard input counts as a signal.
pub fn shutdown_channel(while_stdin: bool) -> io::Result<mpsc::Receiver<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let signalled = {
        let _context = runtime.enter();
        shutdown()?
    };
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                () = signalled => {}
                () = end_of_stdin(while_stdin) => {}
            }
        });
        let _ = sender.send(());
    });
    Ok(receiver)
}

/// Makes the signals of [`shutdown`] set [`INTERRUPTED`], so that runs can end and their destructors run.
pub fn catch_interruptions() -> io::Result<()> {
    let signalled = shutdown_channel(false)?;
    std::thread::spawn(move || {
        if signalled.recv().is_ok() {
            INTERRUPTED.store(true, Ordering::SeqCst);
            std::thread::sleep(CLEANUP_TIMEOUT);
            exit_if_interrupted();
        }
    });
    Ok(())
}

/// Ends the process if [`INTERRUPTED`] is set.
pub fn exit_if_interrupted() {
    if INTERRUPTED.load(Ordering::SeqCst) {
        eprintln!("highwater: interrupted");
        std::process::exit(INTERRUPTED_STATUS)
    }
}
