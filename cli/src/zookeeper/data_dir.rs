//! A ZooKeeper server's `dataDir`: its default, its `myid` file, and where the stand-in's data goes.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use broker::config::properties::{self, PropertiesError};

/// Where the images keep their data. The first is the default in a container.
const IMAGE_DIRS: [&str; 8] = [
    "/var/lib/zookeeper/data",
    "/bitnami/zookeeper/data",
    "/data",
    "/opt/zookeeper-3.4.13/data",
    "/var/lib/zookeeper/log",
    "/datalog",
    HOST_DIR,
    "/opt/zookeeper/data",
];
const HOST_DIR: &str = "/tmp/zookeeper";
/// The volume that the compatible image declares.
const IMAGE_VOLUME: &str = "/var/lib/highwater-zookeeper";
/// The controller's directory within `dataDir`, where ZooKeeper may have left its own files.
const SUBDIR: &str = "highwater";

/// The mount points of a container. Empty outside one.
pub(super) struct Mounts(Vec<String>);

impl Mounts {
    pub(super) fn read(is_container: bool) -> Mounts {
        let table = is_container.then(|| std::fs::read("/proc/self/mountinfo").ok()).flatten();
        let table = String::from_utf8_lossy(table.as_deref().unwrap_or_default());
        let points = table.lines().filter_map(|line| line.split(' ').nth(4));
        Mounts(points.filter(|point| !["/", "/tmp"].contains(point)).map(str::to_owned).collect())
    }

    fn cover(&self, path: &Path) -> bool {
        self.0.iter().any(|point| path.starts_with(point))
    }

    /// The directory of an image that is on a volume.
    pub(super) fn data_dir(&self) -> Option<&'static str> {
        IMAGE_DIRS.into_iter().find(|dir| self.cover(Path::new(dir)))
    }

    /// A `myid` that is mounted by itself in the directory of an image.
    pub(super) fn myid_file(&self) -> Option<PathBuf> {
        let mut files = IMAGE_DIRS.into_iter().map(|dir| Path::new(dir).join("myid"));
        files.find(|file| self.0.iter().any(|point| file == Path::new(point)))
    }

    /// The controller's directory. The replaced images declare their `dataDir` as a volume, so that
    /// it outlives the container. If nothing is mounted there, this image's volume takes its place.
    pub(super) fn controller_dir(&self, data_dir: &Path) -> PathBuf {
        let own = data_dir.join(SUBDIR);
        let is_declared =
            IMAGE_DIRS.iter().any(|dir| *dir != HOST_DIR && data_dir == Path::new(dir));
        if is_declared && !self.cover(&own) && !own.exists() && self.cover(Path::new(IMAGE_VOLUME))
        {
            return Path::new(IMAGE_VOLUME).join(SUBDIR);
        }
        own
    }
}

/// The `dataDir` of a server that has no volume and sets none.
pub(super) fn default_dir(is_container: bool) -> &'static str {
    if is_container { IMAGE_DIRS[0] } else { HOST_DIR }
}

/// The text of a `myid` file in any encoding that `zoo.cfg` may have. `None` if it is missing or empty.
pub(super) fn read_myid(path: &Path) -> Result<Option<String>> {
    let mut entries = match properties::read_file(path) {
        Err(PropertiesError::Unreadable { source, .. }) if source.kind() == ErrorKind::NotFound => {
            return Ok(None);
        }
        Err(error) => bail!("{error}"),
        Ok(entries) => entries.into_iter(),
    };
    match (entries.next(), entries.next()) {
        (None, _) => Ok(None),
        (Some((id, rest)), None) if rest.is_empty() && id.parse::<i64>().is_ok() => Ok(Some(id)),
        _ => bail!("{} must hold the server id and nothing else", path.display()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_volume_is_used_only_in_place_of_a_missing_mount() {
        let in_volume = "/var/lib/highwater-zookeeper/highwater";
        for (mounted, data_dir, expected) in [
            ("/etc/hosts", None, in_volume),
            ("/datalog/other", Some("/opt/zookeeper-3.4.13/data/"), in_volume),
            ("/data", None, "/data/highwater"),
            ("/var/lib/zookeeper", None, "/var/lib/zookeeper/data/highwater"),
            ("/var/lib/zookeeper/data/highwater", None, "/var/lib/zookeeper/data/highwater"),
            ("/etc/hosts", Some("/srv/one"), "/srv/one/highwater"),
        ] {
            let mounts = Mounts(vec![IMAGE_VOLUME.to_owned(), mounted.to_owned()]);
            let data_dir = data_dir.or(mounts.data_dir()).unwrap_or(default_dir(true));
            assert_eq!(
                mounts.controller_dir(Path::new(data_dir)),
                Path::new(expected),
                "{mounted}"
            );
        }
    }
}
