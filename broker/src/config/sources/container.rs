//! What the compatible image adds: a mounted file, a default node, and data on the mounted volume.

use std::path::{Path, PathBuf};

use controller::config::{ConfigError, split_list};

use super::bitnami;
use super::inputs::{Settings, Sources, read_properties};

const MOUNTED_FILE: &str = "/mnt/shared/config/server.properties";
const DEFAULT_FILE: &str = "/etc/kafka/docker/server.properties";

const CONFLUENT_DATA: &str = "/var/lib/kafka/data";
const BITNAMI_DATA: &str = "/bitnami/kafka/data";
/// Where the images keep their data by default.
const DATA_DIRS: [&str; 5] = [
    CONFLUENT_DATA,
    BITNAMI_DATA,
    "/var/lib/highwater",
    "/tmp/kraft-combined-logs",
    "/tmp/kafka-logs",
];

pub(super) fn mounted_file(sources: &Sources) -> Option<PathBuf> {
    Some(sources.path(MOUNTED_FILE)).filter(|path| sources.is_container && path.exists())
}

/// The settings of a single node, unless the user has chosen a role or ZooKeeper.
pub(super) fn defaults(sources: &Sources, given: &Settings) -> Result<Settings, ConfigError> {
    let is_configured =
        ["process.roles", "zookeeper.connect"].iter().any(|key| given.contains_key(*key));
    if !sources.is_container || is_configured {
        return Ok(Settings::new());
    }
    let mut defaults = read_properties(&sources.path(DEFAULT_FILE))?;
    for (key, replacement) in [
        ("node.id", "broker.id"),
        ("advertised.listeners", "listeners"),
        ("controller.quorum.bootstrap.servers", "controller.quorum.voters"),
    ] {
        if given.contains_key(replacement) {
            defaults.remove(key);
        }
    }
    Ok(defaults)
}

/// Sets `log.dirs` to the mounted volume. If it is already set, returns a warning if it misses the
/// volume.
pub(super) fn place_data(sources: &Sources, settings: &mut Settings) -> Option<String> {
    if !sources.is_container {
        return None;
    }
    let table = std::fs::read(sources.path("/proc/self/mountinfo")).unwrap_or_default();
    let table = String::from_utf8_lossy(&table);
    let mounts: Vec<&str> = table.lines().filter_map(|line| line.split(' ').nth(4)).collect();
    // The length of the innermost mount point, apart from the root.
    let mount_of = |dir: &str| {
        let around = mounts.iter().filter(|mount| Path::new(dir).starts_with(mount));
        around.filter(|mount| **mount != "/").map(|mount| mount.len()).max()
    };
    let has_volume = |dir: &str| mount_of(dir).is_some_and(|length| length > "/tmp".len());
    let own = if bitnami::is_in_use(sources) { BITNAMI_DATA } else { CONFLUENT_DATA };
    let rank = |dir: &&str| {
        let is_formatted = sources.path(dir).join("meta.properties").exists();
        (has_volume(dir), mount_of(dir).is_some(), is_formatted, *dir == own)
    };
    let best = DATA_DIRS.into_iter().rev().max_by_key(rank).unwrap_or(own);
    let Some(dirs) = settings.get("log.dirs").or(settings.get("log.dir")) else {
        settings.insert("log.dirs".to_owned(), best.to_owned());
        return None;
    };
    let is_beside = |dir: &String| dir.starts_with('/') && mount_of(dir).is_none();
    (has_volume(best) && split_list(dirs).iter().all(is_beside)).then(|| {
        format!(
            "log.dirs is not on a volume, so its data is lost with the container; to use the \
             mounted volume, unset it or set it to {best}"
        )
    })
}
