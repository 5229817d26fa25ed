//! Encodes a file and a position in it as a short string for a URL.

use std::io::{Read, Write};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use flate2::Compression;
use flate2::read::ZlibDecoder;
use flate2::write::ZlibEncoder;
use scenarios::file::MAX_FILE_BYTES;
use serde::{Deserialize, Serialize};

use super::attempt::Move;
use crate::error::{Error, Kind, Result};

pub(crate) const MAX_LINK_BYTES: usize = 64 << 10;
/// The prefixes name the kind of [`Position`], which is the first line of the compressed text.
const RUN_PREFIX: &str = "1.";
const LESSON_PREFIX: &str = "2.";
/// Follows the file, so that a link that was cut short is never mistaken for a shorter run.
const END: &str = "\0";

/// Where a link opens its file.
#[derive(PartialEq, Debug)]
pub(super) enum Position {
    /// A time in a scenario.
    Time(u64),
    Page(Bookmark),
}

/// A page of a lesson, and what the user has done there if it is a challenge.
#[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Bookmark {
    pub(super) seed: u64,
    pub(super) page: usize,
    pub(super) moves: Vec<Move>,
    /// The cursor, as the time since the page's moment.
    pub(super) after_us: u64,
}

pub(super) fn encode(position: &Position, file: &str) -> Result<String> {
    let (prefix, header, what, remedy) = match position {
        Position::Time(at_us) => (RUN_PREFIX, at_us.to_string(), "run", "Export it instead"),
        Position::Page(bookmark) => {
            let remedy = match bookmark.moves.is_empty() {
                true => "Share its file instead",
                false => "Export the run instead",
            };
            (LESSON_PREFIX, serde_json::json!(bookmark).to_string(), "lesson", remedy)
        }
    };
    let text = format!("{header}\n{file}{END}");
    let link = (text.len() <= MAX_FILE_BYTES).then(|| pack(prefix, &text)).transpose()?;
    link.filter(|link| link.len() <= MAX_LINK_BYTES).ok_or_else(|| {
        let limit = MAX_LINK_BYTES >> 10;
        let message =
            format!("This {what} is too large for a link, which holds {limit} KiB. {remedy}.");
        Error::new(Kind::Limit, message)
    })
}

/// The value of `#run=` that opens the scenario `file` at its start, unless it is too large.
pub fn scenario_link(file: &str) -> Option<String> {
    encode(&Position::Time(0), file).ok()
}

fn pack(prefix: &str, text: &str) -> Result<String> {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::best());
    let packed = encoder.write_all(text.as_bytes()).and_then(|()| encoder.finish());
    let packed = packed.map_err(|error| Error::new(Kind::Failed, error.to_string()))?;
    Ok(format!("{prefix}{}", URL_SAFE_NO_PAD.encode(packed)))
}

pub(super) fn decode(link: &str) -> Result<(Position, String)> {
    let too_large =
        || Error::new(Kind::Limit, "This link is too large. Ask for the run or lesson as a file.");
    let damaged =
        || Error::invalid("This link is incomplete or damaged. Check that it was copied in full.");
    if link.len() > MAX_LINK_BYTES {
        return Err(too_large());
    }
    let parts = link.trim().split_at_checked(RUN_PREFIX.len());
    let parts = parts.filter(|(prefix, _)| [RUN_PREFIX, LESSON_PREFIX].contains(prefix));
    let (prefix, encoded) = parts.ok_or_else(|| {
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
    let (header, file) =
        text.strip_suffix(END).and_then(|it| it.split_once('\n')).ok_or_else(damaged)?;
    let position = match prefix {
        RUN_PREFIX => header.parse().ok().map(Position::Time),
        _ => serde_json::from_str(header).ok().map(Position::Page),
    };
    Ok((position.ok_or_else(damaged)?, file.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_that_was_cut_short_or_expands_too_far_is_rejected() {
        let file = "steps:\n  - kill: 1\n  - kill: 2\n";
        let link = encode(&Position::Time(7), file).unwrap();
        assert_eq!(decode(&link).unwrap(), (Position::Time(7), file.to_owned()));
        for length in 0..link.len() {
            assert!(decode(&link[..length]).ok().is_none_or(|(_, text)| text == file), "{length}");
        }
        let bomb = pack(RUN_PREFIX, &" ".repeat(MAX_FILE_BYTES + 1)).unwrap();
        assert_eq!(decode(&bomb).unwrap_err().kind, Kind::Limit);
    }

    #[test]
    fn a_link_cannot_solve_a_challenge_with_other_controls() {
        let file = include_str!("../../../testdata/scenarios/challenge.yaml");
        let moves = vec![(0, testkit::model::Action::lose_records("t", 0, 1))];
        let bookmark = Bookmark { seed: 1, page: 3, moves, after_us: 0 };
        let link = encode(&Position::Page(bookmark), file).unwrap();
        let request = serde_json::json!({ "op": "open", "link": link });
        let response = crate::Lab::new().handle(&request.to_string());
        assert!(response.contains("does not allow lose-records"), "{response}");
    }
}
