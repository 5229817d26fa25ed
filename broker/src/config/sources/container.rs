//! What the compatible image adds: a mounted file, and data on the mounted volume.

use std::path::{Path, PathBuf};

use controller::config::{ConfigError, split_list};

use super::defaults::{Family, INTERNAL_REPLICAS};
use super::inputs::{Settings, Sources, is_set, is_zookeeper_mode, read_properties};

const MOUNTED_FILE: &str = "/mnt/shared/config/server.properties";
const SAMPLE_FILE: &str = "/etc/kafka/docker/server.properties";
/// The content of the sample file, as the image has it.
const SAMPLE: [(&str, &str); 9] = [
    ("node.id", "1"),
    ("process.roles", "broker,controller"),
    ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
    ("advertised.listeners", "PLAINTEXT://localhost:9092"),
    ("controller.listener.names", "CONTROLLER"),
    ("controller.quorum.bootstrap.servers", "localhost:9093"),
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
];

const CONFLUENT_DATA: &str = "/var/lib/kafka/data";
const BITNAMI_DATA: &str = "/bitnami/kafka/data";
const WURSTMEISTER_DATA: &str = "/kafka/kafka-logs";
/// On the volume that the compatible image declares.
const ZOOKEEPER_MODE_DATA: &str = "/var/lib/highwater-zookeeper/kafka-logs";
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

/// The defaults in a sample file that the user has edited or replaced, for a node with neither roles
/// nor `zookeeper.connect`. The image's own entries are left out, because derived ones fit better.
pub(super) fn edited_defaults(
    sources: &Sources,
    given: &Settings,
) -> Result<Settings, ConfigError> {
    let path = sources.path(SAMPLE_FILE);
    let has_mode = ["process.roles", "zookeeper.connect"].iter().any(|key| is_set(given, key));
    if !sources.is_container || has_mode || !path.is_file() {
        return Ok(Settings::new());
    }
    let mut defaults = read_properties(&path)?;
    if SAMPLE.iter().all(|(key, value)| defaults.get(*key).is_some_and(|own| own == value)) {
        defaults.retain(|key, _| SAMPLE.iter().all(|(own, _)| own != key));
    }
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

/// Drops the KRaft settings of the image's sample file if an override selects ZooKeeper mode, which
/// was the mode of that file before Kafka 4. Each broker would otherwise form its own cluster.
pub(super) fn yield_to_zookeeper(sources: &Sources, file: &mut Settings) {
    if sources.is_container
        && is_set(&sources.overrides, "zookeeper.connect")
        && read_properties(&sources.path(SAMPLE_FILE)).is_ok_and(|sample| sample == *file)
    {
        file.retain(|key, _| INTERNAL_REPLICAS.contains(&key.as_str()));
    }
}

/// Sets `log.dirs` to the mounted volume. If it is already set, returns a warning if it misses the
/// volume.
pub(super) fn place_data(
    sources: &Sources,
    settings: &mut Settings,
    family: Family,
) -> Option<String> {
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
    let own = if family == Family::Bitnami { BITNAMI_DATA } else { CONFLUENT_DATA };
    let rank = |dir: &&str| {
        let is_formatted = sources.path(dir).join("meta.properties").exists();
        (has_volume(dir), mount_of(dir).is_some(), is_formatted, *dir == own)
    };
    // Files for the other images mount scripts and certificates on /kafka.
    let may_be_wurstmeister =
        family == Family::Wurstmeister || family == Family::Apache && is_zookeeper_mode(settings);
    let known = DATA_DIRS.into_iter().chain(may_be_wurstmeister.then_some(WURSTMEISTER_DATA));
    let best = known.rev().max_by_key(rank).unwrap_or(own);
    let Some(dirs) = settings.get("log.dirs").or(settings.get("log.dir")) else {
        // A stand-in's topics outlive its container, so their logs must too.
        let (_, is_mounted, is_formatted, _) = rank(&best);
        let is_kept = is_zookeeper_mode(settings) && has_volume(ZOOKEEPER_MODE_DATA);
        let dir = if is_kept && !is_mounted && !is_formatted { ZOOKEEPER_MODE_DATA } else { best };
        settings.insert("log.dirs".to_owned(), dir.to_owned());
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
