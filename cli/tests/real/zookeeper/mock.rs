//! A mock of a real ZooKeeper: one response to every four-letter command, sessions and znodes.
//! Sessions expire only when a test ends them.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread::JoinHandle;

use bytes::{Buf, BufMut};
use parking_lot::{Mutex, MutexGuard};

use super::Setup;
use crate::support::retry;

const PASSWORD: [u8; 16] = [7; 16];
const NO_NODE: i32 = -101;
const NO_AUTH: i32 = -102;
const NODE_EXISTS: i32 = -110;

/// Listens on the port of server 0 until it is dropped.
pub(super) struct Mock {
    address: String,
    state: Arc<Mutex<State>>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
pub(super) struct State {
    /// If not, it closes the connections of sessions, as a server without a quorum does.
    pub(super) is_serving: bool,
    pub(super) requires_credentials: bool,
    pub(super) session_timeout_ms: i32,
    /// The owning session by path, or zero for a persistent znode.
    pub(super) znodes: BTreeMap<String, i64>,
    /// The sessions that a client has reconnected to.
    pub(super) resumed: BTreeSet<i64>,
    /// What each znode was last created with, after its length.
    data: BTreeMap<String, Vec<u8>>,
    sessions: BTreeSet<i64>,
    last_session: i64,
    is_stopped: bool,
}

impl Mock {
    pub(super) fn start(setup: &Setup, response: &'static str) -> Mock {
        let address = setup.server(0).to_string();
        // A child that another test is spawning can still hold the previous mock's socket.
        let listener = retry("the port", || Ok(TcpListener::bind(&address)?));
        let state = State { is_serving: true, session_timeout_ms: 600_000, ..State::default() };
        let state = Arc::new(Mutex::new(state));
        let shared = state.clone();
        let thread = std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if shared.lock().is_stopped {
                    return;
                }
                let state = shared.clone();
                std::thread::spawn(move || serve(stream, response, &state));
            }
        });
        Mock { address, state, thread: Some(thread) }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn owner(&self, path: &str) -> Option<i64> {
        self.state().znodes.get(path).copied()
    }
}

impl Drop for Mock {
    fn drop(&mut self) {
        self.state().is_stopped = true;
        let _ = TcpStream::connect(&self.address);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn serve(mut stream: TcpStream, command_response: &str, state: &Mutex<State>) -> io::Result<()> {
    let mut session = None;
    loop {
        let mut word = [0; 4];
        stream.read_exact(&mut word)?;
        if word.iter().all(u8::is_ascii_lowercase) {
            return stream.write_all(command_response.as_bytes());
        }
        let mut request = vec![0; u32::from_be_bytes(word) as usize];
        stream.read_exact(&mut request)?;
        let mut state = state.lock();
        let response = match session {
            _ if !state.is_serving => return Ok(()),
            None => state.connect(&request, &mut session),
            Some(id) if state.sessions.contains(&id) => state.respond(&request, id),
            Some(_) => return Ok(()),
        };
        let length = u32::try_from(response.len()).unwrap().to_be_bytes();
        stream.write_all(&[&length[..], &response].concat())?;
    }
}

impl State {
    pub(super) fn end_session(&mut self, id: i64) {
        self.sessions.remove(&id);
        self.znodes.retain(|_, owner| *owner != id);
    }

    fn connect(&mut self, mut request: &[u8], session: &mut Option<i64>) -> Vec<u8> {
        request.advance(16);
        let mut id = request.get_i64();
        if id == 0 {
            self.last_session += 1;
            id = self.last_session;
            self.sessions.insert(id);
        } else if self.sessions.contains(&id) && request[4..20] == PASSWORD {
            self.resumed.insert(id);
        } else {
            id = 0;
        }
        *session = Some(id);
        let mut response = vec![0; 4];
        response.put_i32(if id == 0 { 0 } else { self.session_timeout_ms });
        response.put_i64(id);
        response.put_i32(16);
        response.put_slice(&PASSWORD);
        response
    }

    fn respond(&mut self, mut request: &[u8], session: i64) -> Vec<u8> {
        let (xid, operation) = (request.get_i32(), request.get_i32());
        let mut body = Vec::new();
        let code = match operation {
            1 => self.create(request, session),
            3 => self.znodes.get(&path(request)).map_or(NO_NODE, |owner| {
                body = [&[0; 44][..], &owner.to_be_bytes(), &[0; 16]].concat();
                0
            }),
            4 if self.znodes.contains_key(&path(request)) => {
                body = [&self.data[&path(request)][..], &[0; 68]].concat();
                0
            }
            4 => NO_NODE,
            -11 => {
                self.end_session(session);
                0
            }
            _ => panic!("unexpected operation {operation}"),
        };
        [&xid.to_be_bytes()[..], &[0; 8], &code.to_be_bytes(), &body].concat()
    }

    fn create(&mut self, request: &[u8], session: i64) -> i32 {
        let path = path(request);
        let (parent, _) = path.rsplit_once('/').unwrap();
        if self.requires_credentials {
            NO_AUTH
        } else if !parent.is_empty() && !self.znodes.contains_key(parent) {
            NO_NODE
        } else if let Entry::Vacant(znode) = self.znodes.entry(path) {
            let data = &request[4 + znode.key().len()..];
            let length = (&data[..4]).get_u32() as usize;
            self.data.insert(znode.key().clone(), data[..4 + length].to_vec());
            let is_ephemeral = request.ends_with(&[1]);
            znode.insert(if is_ephemeral { session } else { 0 });
            0
        } else {
            NODE_EXISTS
        }
    }
}

fn path(mut request: &[u8]) -> String {
    let length = request.get_u32() as usize;
    String::from_utf8(request[..length].to_vec()).unwrap()
}
