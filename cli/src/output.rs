//! Output whose reader may leave early, as `head` or a terminal does.
//!
//! A closed pipe or terminal is not an error, so a cluster keeps running or cleans up, and a verdict
//! keeps its exit status. The macros replace the standard ones, which would panic.

use std::fmt::Arguments;
use std::io::{self, ErrorKind, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

/// The shell's status for a command that SIGPIPE ended.
const CLOSED_PIPE_STATUS: i32 = 141;

static IS_DIVERTED: AtomicBool = AtomicBool::new(false);

macro_rules! print {
    ($($arguments:tt)*) => { $crate::output::print_or_exit(format_args!($($arguments)*)) };
}

macro_rules! println {
    ($($arguments:tt)*) => { print!("{}\n", format_args!($($arguments)*)) };
}

macro_rules! eprintln {
    ($($arguments:tt)*) => { $crate::output::print_error_line(format_args!($($arguments)*)) };
}

/// Standard output. It discards what is written after the reader has exited.
pub struct Stdout;

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if IS_DIVERTED.load(Ordering::SeqCst) {
            return Ok(io::stderr().write(bytes).unwrap_or(bytes.len()));
        }
        unless_closed(io::stdout().write(bytes), bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        unless_closed(io::stdout().flush(), ())
    }
}

/// Sends what is printed to standard error instead, which keeps standard output free for JSON.
pub fn divert_to_stderr(is_diverted: bool) {
    IS_DIVERTED.store(is_diverted, Ordering::SeqCst);
}

fn unless_closed<T>(result: io::Result<T>, discarded: T) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(discarded),
        // A closed terminal fails with EIO, but so does a file on a broken disk.
        Err(error) if Errno::from_io_error(&error) == Some(Errno::IO) && is_reader_gone() => {
            Ok(discarded)
        }
        result => result,
    }
}

/// Implements `print!`. A command that must clean up writes to [`Stdout`] instead.
pub fn print_or_exit(text: Arguments<'_>) {
    if let Err(error) = Stdout.write_fmt(text).and_then(|()| Stdout.flush()) {
        eprintln!("highwater: cannot write to standard output: {error}");
        std::process::exit(1);
    }
}

/// Implements `eprintln!`. A failure has nowhere to be reported.
pub fn print_error_line(text: Arguments<'_>) {
    let _ = writeln!(anstream::stderr(), "{text}");
}

/// Detects a closed pipe without writing, so that an endless command ends after `| grep -m1`.
pub fn is_reader_gone() -> bool {
    let stdout = io::stdout();
    let mut fds = [PollFd::new(&stdout, PollFlags::OUT)];
    let polled = poll(&mut fds, Some(&Timespec { tv_sec: 0, tv_nsec: 0 }));
    polled.is_ok() && fds[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
}

/// Ends a check that has no reader and no verdict yet. Status 0 would claim that it passed.
pub fn exit_unfinished() -> ! {
    std::process::exit(CLOSED_PIPE_STATUS)
}
