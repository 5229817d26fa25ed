//! Encodes a run as a short string for a URL: its cursor and scenario file, compressed.

use std::io::{Read, Write};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use flate2::Compression;
use flate2::read::ZlibDecoder;
use flate2::write::ZlibEncoder;
use scenarios::file::MAX_FILE_BYTES;

use crate::error::{Error, Kind, Result};

pub(crate) const MAX_LINK_BYTES: usize = 64 << 10;
/// The version of the encoding.
const PREFIX: &str = "1.";
/// Follows the file, so that a link that was cut short is never mistaken for a shorter run.
const END: &str = "\0";

pub(super) fn encode(at_us: u64, file: &str) -> Result<String> {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::best());
    let packed = write!(encoder, "{at_us}\n{file}{END}").and_then(|()| encoder.finish());
    let packed = packed.map_err(|error| Error::new(Kind::Failed, error.to_string()))?;
    let link = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(packed));
    if link.len() > MAX_LINK_BYTES {
        return Err(Error::new(
            Kind::Limit,
            "This run is too large for a link. Export it instead.",
        ));
    }
    Ok(link)
}

pub(super) fn decode(link: &str) -> Result<(u64, String)> {
    let too_large =
        || Error::new(Kind::Limit, "This link is too large. Ask for the run as a scenario file.");
    let damaged =
        || Error::invalid("This link is incomplete or damaged. Check that it was copied in full.");
    if link.len() > MAX_LINK_BYTES {
        return Err(too_large());
    }
    let encoded = link.trim().strip_prefix(PREFIX).ok_or_else(|| {
        Error::invalid("This is not a lab link, or it comes from a newer version of Highwater.")
    })?;
    let packed = URL_SAFE_NO_PAD.decode(encoded).map_err(|_| damaged())?;
    let mut bytes = Vec::new();
    let mut limited = ZlibDecoder::new(&packed[..]).take(MAX_FILE_BYTES as u64 + 1);
    limited.read_to_end(&mut bytes).map_err(|_| damaged())?;
    if bytes.len() > MAX_FILE_BYTES {
        return Err(too_large());
    }
    let text = String::from_utf8(bytes).map_err(|_| damaged())?;
    let (at_us, file) =
        text.strip_suffix(END).and_then(|it| it.split_once('\n')).ok_or_else(damaged)?;
    Ok((at_us.parse().map_err(|_| damaged())?, file.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_that_was_cut_short_or_expands_too_far_is_rejected() {
        let file = "steps:\n  - kill: 1\n  - kill: 2\n";
        let link = encode(7, file).unwrap();
        assert_eq!(decode(&link).unwrap(), (7, file.to_owned()));
        for length in 0..link.len() {
            assert!(decode(&link[..length]).ok().is_none_or(|(_, text)| text == file), "{length}");
        }
        let bomb = encode(0, &" ".repeat(MAX_FILE_BYTES)).unwrap();
        assert_eq!(decode(&bomb).unwrap_err().kind, Kind::Limit);
    }
}
