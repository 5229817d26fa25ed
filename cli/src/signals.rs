//! Shutdown on SIGINT, SIGTERM and the end of standard input.

use std::io;
use std::sync::mpsc;

use tokio::signal::unix::{SignalKind, signal};

/// Installs the handlers immediately, and returns a future that resolves on the first signal.
pub fn shutdown() -> io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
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
