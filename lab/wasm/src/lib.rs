//! The lab as a WebAssembly module, for `lab/web/worker.js`.
//!
//! Requests and responses are UTF-8 JSON, and pass through one buffer. The worker calls `reserve`,
//! writes the request to `buffer_address`, calls `handle`, and reads the buffer again. If `handle`
//! traps, the buffer holds the panic message. The module imports nothing, so it has no access to a
//! clock or any other input that could make a run differ from a native one.

#![cfg(all(target_arch = "wasm32", target_os = "unknown"))]
// Exporting a function under its own name counts as unsafe code.
#![allow(unsafe_code)]

use std::cell::RefCell;

use lab::Course;

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    static COURSE: RefCell<Course> = {
        std::panic::set_hook(Box::new(|panic| BUFFER.set(panic.to_string().into_bytes())));
        RefCell::default()
    };
}

/// Makes room for a request of `length` bytes.
#[unsafe(no_mangle)]
pub extern "C" fn reserve(length: usize) {
    BUFFER.set(vec![0; length]);
}

/// The buffer's position in the module's memory, until the next `reserve` or `handle`.
#[unsafe(no_mangle)]
pub extern "C" fn buffer_address() -> *mut u8 {
    BUFFER.with_borrow_mut(Vec::as_mut_ptr)
}

/// The buffer's length in bytes.
#[unsafe(no_mangle)]
pub extern "C" fn buffer_length() -> usize {
    BUFFER.with_borrow(Vec::len)
}

/// Takes the site's `course.json` from the buffer, and leaves there the error, if there is one.
#[unsafe(no_mangle)]
pub extern "C" fn load_course() {
    let text = BUFFER.take();
    COURSE.with_borrow_mut(|course| match Course::from_json(&String::from_utf8_lossy(&text)) {
        Ok(loaded) => *course = loaded,
        Err(error) => BUFFER.set(format!("{error:#}").into_bytes()),
    });
}

/// Replaces the request in the buffer with its response.
#[unsafe(no_mangle)]
pub extern "C" fn handle() {
    let request = BUFFER.take();
    let response =
        COURSE.with_borrow_mut(|course| course.handle(&String::from_utf8_lossy(&request)));
    BUFFER.set(response.into_bytes());
}

/// Only `raft` asks the system for randomness, for an election timeout that the controller then
/// replaces with one derived from the seed.
fn no_entropy(bytes: &mut [u8]) -> Result<(), getrandom::Error> {
    bytes.fill(0);
    Ok(())
}

getrandom::register_custom_getrandom!(no_entropy);
