//! The bare loop to compare with: a process that sends a file over every connection, piece by piece, and does
//! nothing else. A client asks by four bytes for so many bytes more; behind the end comes the begin again.
//! The sockets have the send buffer of the node's, without which the two could not be compared.
//!
//! It comes in two forms. The barest sends nothing but the file, so its readers know beforehand what comes. In the
//! other the bytes on the wire are as many, and come in as many pieces, as a fetch has: a request of that size, an
//! answer that begins with its size. What readers do about that is no server's doing, and costs as much as it does.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use broker::network::NetworkSettings;
use rustix::net::{SendFlags, send};

/// The argument by which this program is the server.
pub const SERVE: &str = "serve-file";

/// What is on the wire beside the file's bytes, in bytes.
#[derive(Clone, Copy)]
pub struct Shape {
    /// A request, of which the last four bytes say how much is asked for.
    pub request: usize,
    /// Before the file's bytes; the first four say how many bytes follow them.
    pub before: usize,
    /// Behind them.
    pub behind: usize,
    /// Whether the file's bytes are read, and written at once with those around them.
    pub copies: bool,
}

impl Shape {
    /// Nothing but the file.
    pub const BARE: Shape = Shape { request: 4, before: 0, behind: 0, copies: false };

    /// A request for so many bytes.
    pub fn request_for(&self, bytes: usize) -> Result<Vec<u8>> {
        let mut request = vec![0; self.request - 4];
        request.extend(u32::try_from(bytes)?.to_be_bytes());
        Ok(request)
    }
}

/// The server as a process of its own, whose CPU time can be told.
pub struct Server {
    process: Child,
    pub address: String,
}

impl Server {
    pub fn start(file: &Path, bytes: u64, shape: Shape) -> Result<Server> {
        let mut process = Command::new(std::env::current_exe()?)
            .arg(SERVE)
            .arg(file)
            .args([
                bytes.to_string(),
                NetworkSettings::default().send_buffer_bytes.unwrap_or(0).to_string(),
                shape.request.to_string(),
                shape.before.to_string(),
                shape.behind.to_string(),
                usize::from(shape.copies).to_string(),
            ])
            .stdout(Stdio::piped())
            .spawn()?;
        let mut line = String::new();
        BufReader::new(process.stdout.take().context("its output")?).read_line(&mut line)?;
        Ok(Server { process, address: line.trim().to_owned() })
    }

    pub fn pid(&self) -> u32 {
        self.process.id()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Fails only when it is gone already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Serves until it is killed: file, its bytes, bytes of the send buffer, 0 for the system's, and the shape.
pub fn serve(arguments: &[String]) -> Result<()> {
    let [path, numbers @ ..] = arguments else { anyhow::bail!("{SERVE} FILE NUMBERS") };
    let numbers: Vec<usize> =
        numbers.iter().map(|text| Ok(text.parse()?)).collect::<Result<_>>()?;
    let [bytes, buffer, request, before, behind, copies] = numbers[..] else {
        anyhow::bail!("{SERVE} FILE BYTES BUFFER REQUEST BEFORE BEHIND COPIES")
    };
    let shape = Shape { request, before, behind, copies: copies > 0 };
    let answer = if shape.copies { answer_with_copies } else { answer };
    let listener = TcpListener::bind("127.0.0.1:0")?;
    println!("{}", listener.local_addr()?);
    for stream in listener.incoming() {
        let (stream, file) = (stream?, File::open(path)?);
        stream.set_nodelay(true)?;
        if buffer > 0 {
            rustix::net::sockopt::set_socket_send_buffer_size(&stream, buffer)?;
        }
        std::thread::spawn(move || {
            // The reader goes away in the middle of something; that is how it ends.
            let _ = answer(&stream, &file, bytes as u64, shape);
        });
    }
    Ok(())
}

fn answer(mut stream: &TcpStream, file: &File, bytes: u64, shape: Shape) -> Result<()> {
    let mut request = vec![0; shape.request];
    let mut beside = vec![0; shape.before.max(shape.behind)];
    let mut position = 0;
    while stream.read_exact(&mut request).is_ok() {
        let asked = *request.last_chunk().context("a request without a number")?;
        let mut left = u64::from(u32::from_be_bytes(asked));
        if let Some(size) = beside.first_chunk_mut()
            && shape.before > 0
        {
            let follow = shape.before - size.len() + shape.behind;
            *size = u32::try_from(left + follow as u64)?.to_be_bytes();
            send(stream, &beside[..shape.before], SendFlags::MORE)?;
        }
        while left > 0 {
            if position == bytes {
                position = 0;
            }
            let most = left.min(bytes - position);
            let sent =
                rustix::fs::sendfile(stream, file, Some(&mut position), usize::try_from(most)?)?;
            ensure!(sent > 0, "the file is shorter than it was");
            left -= sent as u64;
        }
        if shape.behind > 0 {
            send(stream, &beside[..shape.behind], SendFlags::empty())?;
        }
    }
    Ok(())
}

fn answer_with_copies(mut stream: &TcpStream, file: &File, bytes: u64, shape: Shape) -> Result<()> {
    let mut request = vec![0; shape.request];
    let mut position = 0;
    while stream.read_exact(&mut request).is_ok() {
        let asked =
            u32::from_be_bytes(*request.last_chunk().context("a request without a number")?);
        let mut frame = vec![0; shape.before + asked as usize + shape.behind];
        let size = u32::try_from(frame.len() - 4)?;
        frame[..4].copy_from_slice(&size.to_be_bytes());
        file.read_exact_at(&mut frame[shape.before..][..asked as usize], position)?;
        position = (position + u64::from(asked)) % bytes;
        stream.write_all(&frame)?;
    }
    Ok(())
}
