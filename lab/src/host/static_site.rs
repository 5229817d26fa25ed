//! Adds a teacher's files to the site that `lab/wasm/build-site` built, and writes or serves it.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use testkit::real::control::SiteServer;

use super::files::media_type;
use crate::Course;

const DIRECTORY_VARIABLE: &str = "HIGHWATER_SITE";
/// Where the site is, from the parent of the binary's directory: in a release archive, and in
/// Cargo's target directory.
const LOCATIONS: [&str; 2] = ["share/highwater/site", "site"];
const MODULE: &str = "lab.wasm";
const COURSE: &str = "course.json";
/// The directory that `tools/manual/build` adds.
const MANUAL: &str = "manual";

/// The lab with the simulator in WebAssembly, so that each browser runs its own.
#[derive(Debug)]
pub struct StaticSite {
    files: BTreeMap<String, Vec<u8>>,
}

impl StaticSite {
    /// Returns the directory in `HIGHWATER_SITE`, or else the site that came with this binary.
    pub fn locate() -> Option<PathBuf> {
        if let Some(directory) = env::var_os(DIRECTORY_VARIABLE).filter(|it| !it.is_empty()) {
            return Some(directory.into());
        }
        let binary = env::current_exe().and_then(fs::canonicalize).ok()?;
        let top = binary.parent()?.parent()?;
        LOCATIONS.iter().map(|location| top.join(location)).find(|it| it.join(MODULE).is_file())
    }

    /// Reads the site in `directory`, with its manual if it has one, and replaces its course.
    ///
    /// # Errors
    /// The directory holds no site.
    pub fn read(directory: &Path, course: &Course) -> Result<Self> {
        let unreadable = |path: &Path| format!("cannot read the static site: {}", path.display());
        let mut paths = Vec::from([MODULE, "index.html", "worker.js"].map(str::to_owned));
        let mut pending = vec!["src".to_owned()];
        pending.extend(directory.join(MANUAL).is_dir().then(|| MANUAL.to_owned()));
        while let Some(parent) = pending.pop() {
            let listed = directory.join(&parent);
            for entry in fs::read_dir(&listed).with_context(|| unreadable(&listed))? {
                let entry = entry?;
                let path = format!("{parent}/{}", entry.file_name().to_string_lossy());
                if entry.file_type()?.is_dir() { &mut pending } else { &mut paths }.push(path);
            }
        }
        ensure!(
            directory.join(COURSE).is_file(),
            "the static site in {} is from an earlier version; run lab/wasm/build-site again",
            directory.display()
        );
        let mut files = BTreeMap::from([(COURSE.to_owned(), course.to_json().into_bytes())]);
        for path in paths.into_iter().filter(|path| media_type(path).is_some()) {
            let file = directory.join(&path);
            files.insert(path, fs::read(&file).with_context(|| unreadable(&file))?);
        }
        Ok(Self { files })
    }

    /// Writes the site to a new or empty directory, or over an earlier site.
    ///
    /// # Errors
    /// The directory holds something else, or cannot be written.
    pub fn write(&self, directory: &Path) -> Result<()> {
        let is_empty = fs::read_dir(directory).map_or(true, |mut files| files.next().is_none());
        ensure!(
            is_empty || directory.join(MODULE).is_file(),
            "{} is not empty and holds no earlier site; choose a new directory",
            directory.display()
        );
        // Every manual that Highwater builds has this file.
        let (manual, mark) = (directory.join(MANUAL), format!("{MANUAL}/assignments.zip"));
        ensure!(
            !self.files.contains_key(&mark) || !manual.exists() || directory.join(mark).is_file(),
            "{} is not an earlier manual; move it, or choose another directory",
            manual.display()
        );
        let unwritable = |path: &Path| format!("cannot write {}", path.display());
        self.files.iter().try_for_each(|(path, content)| {
            let file = directory.join(path);
            let parent = file.parent().unwrap_or(directory);
            fs::create_dir_all(parent).with_context(|| unwritable(parent))?;
            fs::write(&file, content).with_context(|| unwritable(&file))
        })
    }

    /// Serves the site to anyone who can reach `listener`.
    ///
    /// # Errors
    /// The server's thread cannot be started, or the socket has failed.
    pub fn serve(self, listener: TcpListener) -> Result<SiteServer> {
        let mut served = Vec::new();
        for (path, content) in self.files {
            let Some(media_type) = media_type(&path) else { continue };
            if let Some(directory) = path.strip_suffix("/index.html") {
                served.push((format!("{directory}/"), media_type, content.clone()));
            }
            served.push((path, media_type, content));
        }
        SiteServer::for_files(listener, served)
    }
}
