//! The Linux implementation: `sendfile`, `MSG_MORE`, `TCP_CORK`, receive timestamps, kernel TLS,
//! `/proc` and `malloc_trim`.

use std::fs::{self, File};
use std::io::{self, IoSliceMut};
use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::{SystemTime, UNIX_EPOCH};

use nix::libc;
use nix::sys::socket::sockopt::{ReceiveTimestampns, TcpTlsRx, TcpTlsTx, TcpUlp, TlsCryptoInfo};
use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg, setsockopt};
use rustix::io::Errno;
use rustix::net::SendFlags;
use rustls::ProtocolVersion;

use super::{Cipher, Platform, ProcessStats, TlsKeys};

pub(super) struct Linux;

/// Room for one timestamp control message, with the alignment of its header.
#[repr(align(8))]
struct ControlBuffer([u8; 64]);

impl Platform for Linux {
    fn has_sendfile(&self) -> bool {
        true
    }

    fn sendfile(
        &self,
        socket: BorrowedFd<'_>,
        file: &File,
        mut position: u64,
        bytes: usize,
    ) -> Result<usize, Errno> {
        rustix::fs::sendfile(socket, file, Some(&mut position), bytes)
    }

    fn send_flags(&self, more: bool) -> SendFlags {
        if more { SendFlags::NOSIGNAL | SendFlags::MORE } else { SendFlags::NOSIGNAL }
    }

    fn set_cork(&self, socket: BorrowedFd<'_>, is_corked: bool) -> io::Result<()> {
        Ok(rustix::net::sockopt::set_tcp_cork(socket, is_corked)?)
    }

    fn has_receive_timestamps(&self) -> bool {
        true
    }

    fn enable_receive_timestamps(&self, socket: BorrowedFd<'_>) -> io::Result<()> {
        Ok(setsockopt(&socket, ReceiveTimestampns, &true)?)
    }

    fn receive(
        &self,
        socket: BorrowedFd<'_>,
        buffer: &mut [u8],
    ) -> Result<(usize, Option<SystemTime>), Errno> {
        let (mut buffers, mut control) = ([IoSliceMut::new(buffer)], ControlBuffer([0; 64]));
        let control = Some(&mut control.0[..]);
        let message = recvmsg::<()>(socket.as_raw_fd(), &mut buffers, control, MsgFlags::empty())
            .map_err(|error| Errno::from_raw_os_error(error as i32))?;
        let timestamp = message.cmsgs().into_iter().flatten().find_map(|control| match control {
            ControlMessageOwned::ScmTimestampns(time) => UNIX_EPOCH.checked_add(time.into()),
            _ => None,
        });
        Ok((message.bytes, timestamp))
    }

    fn attach_tls(&self, socket: BorrowedFd<'_>) -> io::Result<()> {
        Ok(setsockopt(&socket, TcpUlp::default(), b"tls")?)
    }

    fn set_tls_keys(
        &self,
        socket: BorrowedFd<'_>,
        send: &TlsKeys<'_>,
        receive: &TlsKeys<'_>,
    ) -> io::Result<()> {
        let convert = |keys: &TlsKeys<'_>| {
            kernel_keys(keys.version, keys.cipher, keys.key, keys.iv, keys.sequence)
                .ok_or_else(|| io::Error::other("key or IV length does not match the cipher"))
        };
        setsockopt(&socket, TcpTlsTx, &convert(send)?)?;
        Ok(setsockopt(&socket, TcpTlsRx, &convert(receive)?)?)
    }

    fn descriptor_directory(&self) -> &'static str {
        "/proc/self/fd"
    }

    /// glibc keeps freed memory in per-thread arenas, so successive bursts on different threads
    /// would add up.
    #[cfg(target_env = "gnu")]
    #[allow(unsafe_code)]
    fn release_free_memory(&self) {
        // SAFETY: `malloc_trim` is thread-safe, takes no pointer and has no preconditions.
        unsafe { libc::malloc_trim(0) };
    }

    fn process_stats(&self) -> Option<ProcessStats> {
        let stat = fs::read_to_string("/proc/self/stat").ok()?;
        // Field 2, the command name, may contain spaces and parentheses, so parse from field 3.
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let field = |number: usize| fields.get(number - 3)?.parse::<f64>().ok();
        let ticks = rustix::param::clock_ticks_per_second() as f64;
        let seconds_after_boot = field(22)? / ticks;
        Some(ProcessStats {
            cpu_seconds: (field(14)? + field(15)?) / ticks,
            virtual_bytes: field(23)?,
            resident_bytes: field(24)? * rustix::param::page_size() as f64,
            start_time_seconds: boot_time().map(|boot| boot + seconds_after_boot),
        })
    }
}

/// System boot time, in seconds since the Unix epoch.
fn boot_time() -> Option<f64> {
    let stat = fs::read_to_string("/proc/stat").ok()?;
    stat.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()
}

/// Converts keys to the kernel's layout, or returns `None` if their lengths do not match the
/// cipher. The kernel calls the first four bytes of an AES-GCM nonce the salt.
fn kernel_keys(
    version: ProtocolVersion,
    cipher: Cipher,
    key: &[u8],
    iv: &[u8],
    sequence: u64,
) -> Option<TlsCryptoInfo> {
    let info = |cipher_type| libc::tls_crypto_info { version: version.into(), cipher_type };
    let rec_seq = sequence.to_be_bytes();
    let (salt, rest) = iv.split_first_chunk::<4>()?;
    Some(match cipher {
        Cipher::Aes128Gcm => TlsCryptoInfo::Aes128Gcm(libc::tls12_crypto_info_aes_gcm_128 {
            info: info(libc::TLS_CIPHER_AES_GCM_128),
            iv: rest.try_into().ok()?,
            key: key.try_into().ok()?,
            salt: *salt,
            rec_seq,
        }),
        Cipher::Aes256Gcm => TlsCryptoInfo::Aes256Gcm(libc::tls12_crypto_info_aes_gcm_256 {
            info: info(libc::TLS_CIPHER_AES_GCM_256),
            iv: rest.try_into().ok()?,
            key: key.try_into().ok()?,
            salt: *salt,
            rec_seq,
        }),
        Cipher::Chacha20Poly1305 => {
            TlsCryptoInfo::Chacha20Poly1305(libc::tls12_crypto_info_chacha20_poly1305 {
                info: info(libc::TLS_CIPHER_CHACHA20_POLY1305),
                iv: iv.try_into().ok()?,
                key: key.try_into().ok()?,
                salt: [],
                rec_seq,
            })
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_converted_to_the_kernel_layout() {
        let iv: [u8; 12] = std::array::from_fn(|at| at as u8);
        let keys = kernel_keys(ProtocolVersion::TLSv1_2, Cipher::Aes128Gcm, &[7; 16], &iv, 0x0102);
        let Some(TlsCryptoInfo::Aes128Gcm(keys)) = keys else { panic!("{keys:?}") };
        assert_eq!((keys.info.version, keys.info.cipher_type), (0x0303, 51));
        assert_eq!((keys.salt, keys.iv), ([0, 1, 2, 3], [4, 5, 6, 7, 8, 9, 10, 11]));
        assert_eq!((keys.key, keys.rec_seq), ([7; 16], [0, 0, 0, 0, 0, 0, 1, 2]));
        let keys =
            kernel_keys(ProtocolVersion::TLSv1_3, Cipher::Chacha20Poly1305, &[9; 32], &iv, 1);
        let Some(TlsCryptoInfo::Chacha20Poly1305(keys)) = keys else { panic!("{keys:?}") };
        assert_eq!((keys.info.version, keys.info.cipher_type), (0x0304, 54));
        assert_eq!((keys.iv, keys.key), (iv, [9; 32]));
        let short = kernel_keys(ProtocolVersion::TLSv1_3, Cipher::Aes256Gcm, &[0; 16], &iv, 0);
        assert!(short.is_none(), "wrong key length");
    }
}
