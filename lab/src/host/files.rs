//! The page's source files, embedded in the binary.

use std::borrow::Cow;
use std::path::Path;

/// Each file's path below `lab/web`, and its text.
const FILES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/web_files.rs"));
/// In a debug build, names a `lab/web` directory to read instead, so that edits need no rebuild.
const DIRECTORY_VARIABLE: &str = "HIGHWATER_LAB_WEB";

/// The media type and text of `index.html` or of a file in `src`.
pub(super) fn get(path: &str) -> Option<(&'static str, Cow<'static, str>)> {
    let name = if path == "index.html" { path } else { path.strip_prefix("src/")? };
    let media_type = media_type(name).filter(|_| !name.contains('/'))?;
    let text = match std::env::var_os(DIRECTORY_VARIABLE).filter(|_| cfg!(debug_assertions)) {
        Some(directory) => std::fs::read_to_string(Path::new(&directory).join(path)).ok()?.into(),
        None => FILES.iter().find(|(own, _)| *own == path)?.1.into(),
    };
    Some((media_type, text))
}

/// The media type of a file, if it is of a kind that the page or the manual uses.
pub(super) fn media_type(path: &str) -> Option<&'static str> {
    match path.rsplit_once('.')?.1 {
        "html" => Some("text/html; charset=utf-8"),
        "js" => Some("text/javascript; charset=utf-8"),
        "css" => Some("text/css; charset=utf-8"),
        "json" => Some("application/json"),
        "wasm" => Some("application/wasm"),
        "txt" => Some("text/plain; charset=utf-8"),
        "svg" => Some("image/svg+xml"),
        "png" => Some("image/png"),
        "gif" => Some("image/gif"),
        "woff2" => Some("font/woff2"),
        "zip" => Some("application/zip"),
        _ => None,
    }
}
