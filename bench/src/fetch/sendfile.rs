//! The baseline for fetch throughput: a process that only calls `sendfile`, on each of its files in
//! turn. Its sockets use the broker's send buffer size so that the two are comparable.
//!
//! The bare form sends only file contents. The framed form adds as many bytes around them as a
//! Fetch request and response have, which accounts for the client's cost of handling frames.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use broker::network::NetworkSettings;
use rustix::net::{SendFlags, send};

/// The hidden subcommand that runs the server.
pub const SERVE: &str = "serve-file";

/// Sizes of the framing around the file contents, in bytes.
#[derive(Clone, Copy)]
pub struct Framing {
    /// Request size. The last four bytes hold the number of file bytes requested.
    pub request: usize,
    /// Response header size, including the size prefix.
    pub before: usize,
    /// Response trailer size.
    pub after: usize,
    /// Whether to use `read` and `write` instead of `sendfile`.
    pub copies: bool,
}

impl Framing {
    /// No framing.
    pub const BARE: Framing = Framing { request: 4, before: 0, after: 0, copies: false };

    /// Encodes a request for `bytes` file bytes.
    pub fn request_for(&self, bytes: usize) -> Result<Vec<u8>> {
        let mut request = vec![0; self.request - 4];
        request.extend(u32::try_from(bytes)?.to_be_bytes());
        Ok(request)
    }
}

/// The server, run as a child process so that its CPU time can be measured.
pub struct Server {
    process: Child,
    pub address: String,
}

impl Server {
    /// Serves the first `bytes` of each file.
    pub fn start(files: &[PathBuf], bytes: u64, framing: Framing) -> Result<Server> {
        let mut process = Command::new(std::env::current_exe()?)
            .arg(SERVE)
            .args(files)
            .args([
                bytes.to_string(),
                NetworkSettings::default().send_buffer_bytes.unwrap_or(0).to_string(),
                framing.request.to_string(),
                framing.before.to_string(),
                framing.after.to_string(),
                usize::from(framing.copies).to_string(),
            ])
            .stdout(Stdio::piped())
            .spawn()?;
        let mut line = String::new();
        BufReader::new(process.stdout.take().context("the output is piped")?)
            .read_line(&mut line)?;
        Ok(Server { process, address: line.trim().to_owned() })
    }

    pub fn pid(&self) -> u32 {
        self.process.id()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Fails only if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Serves until killed. The arguments are those passed by [`Server::start`].
pub fn serve(arguments: &[String]) -> Result<()> {
    let usage = || format!("{SERVE} FILE... BYTES BUFFER REQUEST BEFORE BEHIND COPIES");
    let (paths, numbers) = arguments.split_last_chunk::<6>().with_context(usage)?;
    ensure!(!paths.is_empty(), usage());
    let [bytes, buffer, request, before, after, copies] = numbers.each_ref().map(|it| it.parse());
    let [bytes, buffer, request, before, after, copies]: [usize; 6] =
        [bytes?, buffer?, request?, before?, after?, copies?];
    let framing = Framing { request, before, after, copies: copies > 0 };
    let respond = if framing.copies { respond_with_copies } else { respond_with_sendfile };
    let listener = TcpListener::bind("127.0.0.1:0")?;
    println!("{}", listener.local_addr()?);
    for stream in listener.incoming() {
        let (stream, files) =
            (stream?, paths.iter().map(File::open).collect::<Result<Vec<_>, _>>()?);
        stream.set_nodelay(true)?;
        if buffer > 0 {
            rustix::net::sockopt::set_socket_send_buffer_size(&stream, buffer)?;
        }
        std::thread::spawn(move || {
            // Readers disconnect at any point, so errors are expected.
            let _ = respond(&stream, &files, bytes as u64, framing);
        });
    }
    Ok(())
}

fn respond_with_sendfile(
    mut stream: &TcpStream,
    files: &[File],
    bytes: u64,
    framing: Framing,
) -> Result<()> {
    let mut request = vec![0; framing.request];
    let mut overhead = vec![0; framing.before.max(framing.after)];
    let (mut turn, mut position) = (0, 0);
    while stream.read_exact(&mut request).is_ok() {
        let requested = *request.last_chunk().context("a request without a number")?;
        let mut left = u64::from(u32::from_be_bytes(requested));
        if let Some(size) = overhead.first_chunk_mut()
            && framing.before > 0
        {
            let follow = framing.before - size.len() + framing.after;
            *size = u32::try_from(left + follow as u64)?.to_be_bytes();
            send(stream, &overhead[..framing.before], SendFlags::MORE)?;
        }
        while left > 0 {
            if position == bytes {
                (turn, position) = ((turn + 1) % files.len(), 0);
            }
            let most = left.min(bytes - position);
            let sent = rustix::fs::sendfile(
                stream,
                &files[turn],
                Some(&mut position),
                usize::try_from(most)?,
            )?;
            ensure!(sent > 0, "the file is shorter than it was");
            left -= sent as u64;
        }
        if framing.after > 0 {
            send(stream, &overhead[..framing.after], SendFlags::empty())?;
        }
    }
    Ok(())
}

fn respond_with_copies(
    mut stream: &TcpStream,
    files: &[File],
    bytes: u64,
    framing: Framing,
) -> Result<()> {
    let mut request = vec![0; framing.request];
    let mut position = 0;
    while stream.read_exact(&mut request).is_ok() {
        let requested =
            u32::from_be_bytes(*request.last_chunk().context("a request without a number")?);
        let mut frame = vec![0; framing.before + requested as usize + framing.after];
        let size = u32::try_from(frame.len() - 4)?;
        frame[..4].copy_from_slice(&size.to_be_bytes());
        files[0].read_exact_at(&mut frame[framing.before..][..requested as usize], position)?;
        position = (position + u64::from(requested)) % bytes;
        stream.write_all(&frame)?;
    }
    Ok(())
}
