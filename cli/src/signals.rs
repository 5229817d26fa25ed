//! Shutdown on SIGINT and SIGTERM.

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

/// [`shutdown`] for synchronous code: the channel receives a message on the first signal.
pub fn shutdown_channel() -> io::Result<mpsc::Receiver<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let signalled = {
        let _context = runtime.enter();
        shutdown()?
    };
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        runtime.block_on(signalled);
        let _ = sender.send(());
    });
    Ok(receiver)
}
