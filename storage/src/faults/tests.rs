//! Tests of the faulty disk. Power loss is compared with the in-memory disk's.

use std::io::Write;

use proptest::prelude::*;

use super::*;
use crate::memory::SimDisk;
use crate::{Disk, DiskFile, DynDisk, OpenMode};

struct Fixture {
    root: tempfile::TempDir,
    faults: FaultDir,
    data: PathBuf,
}

impl Fixture {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let (faults, data) = (FaultDir::new(root.path().join("faults")), root.path().join("data"));
        fs::create_dir(&data).unwrap();
        Self { root, faults, data }
    }

    /// The disk of a newly started process.
    fn start(&self) -> FaultyDisk {
        FaultyDisk::new(&self.faults).unwrap()
    }

    fn open(&self, name: &str) -> FaultyFile {
        self.start().open(&self.data.join(name), OpenMode::Create).unwrap()
    }

    fn lose_power(&self) {
        self.faults.discard_unsynced(std::slice::from_ref(&self.data)).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.data.join(name)).unwrap()
    }

    fn entries(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.faults.journal_dir()).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect()
    }
}

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Performs one operation, selected by `kind`, and returns whether it succeeded.
fn apply(disk: &DynDisk, dir: &Path, (kind, file, position, fill): (u8, usize, u64, u8)) -> bool {
    let path = dir.join(NAMES[file]);
    let open = || disk.open(&path, OpenMode::Create);
    let bytes = vec![fill; 1 + usize::from(fill % 8)];
    match kind {
        0..=2 => open().and_then(|file| file.write_at(&[&bytes, &bytes], file.len()?)),
        3..=4 => open().and_then(|file| file.write_at(&[&bytes], position)),
        5..=6 => open().and_then(|file| file.sync_data()),
        7 => open().and_then(|file| file.set_len(position)),
        8 => disk.open(&path, OpenMode::Truncate).map(drop),
        9 => disk.rename(&path, &dir.join(NAMES[(file + 1) % NAMES.len()])),
        _ => disk.remove_file(&path),
    }
    .is_ok()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn power_loss_leaves_the_same_files_as_in_the_simulator(
        steps in prop::collection::vec((0..13_u8, 0..NAMES.len(), 0..24_u64, any::<u8>()), 1..50)
    ) {
        const KILL: u8 = 11;
        const POWER_LOSS: u8 = 12;
        let fixture = Fixture::new();
        let model = SimDisk::new();
        model.create_dir_all(&fixture.data).unwrap();
        let (mut real, simulated) = (DynDisk::new(fixture.start()), DynDisk::new(model.clone()));
        for step in steps.into_iter().chain([(POWER_LOSS, 0, 0, 0)]) {
            if step.0 == POWER_LOSS {
                fixture.lose_power();
                model.discard_unsynced_writes();
            }
            if step.0 >= KILL {
                real = DynDisk::new(fixture.start());
            } else {
                let dir = &fixture.data;
                prop_assert_eq!(apply(&real, dir, step), apply(&simulated, dir, step));
            }
            for path in NAMES.map(|name| fixture.data.join(name)) {
                let expected = model.open(&path, OpenMode::Read).and_then(|file| file.read_all());
                prop_assert_eq!(fs::read(&path).ok(), expected.ok());
            }
        }
    }
}

#[test]
fn existing_contents_count_as_synced_and_a_restart_syncs_nothing() {
    let fixture = Fixture::new();
    fs::write(fixture.data.join("log"), "old").unwrap();
    fixture.open("log").write_at(&[b" first"], 3).unwrap();
    fixture.open("log").write_at(&[b" second"], 9).unwrap();
    assert_eq!(fixture.read("log"), "old first second");
    fixture.lose_power();
    assert_eq!(fixture.read("log"), "old");
}

#[test]
fn a_torn_undo_record_is_ignored_and_replaced() {
    let fixture = Fixture::new();
    fs::write(fixture.data.join("log"), "abcdef").unwrap();
    fixture.open("log").set_len(4).unwrap();
    let mut entry = File::options().append(true).open(&fixture.entries()[0]).unwrap();
    entry.write_all([0_u64, 4].map(u64::to_le_bytes).as_flattened()).unwrap();
    entry.write_all(b"a").unwrap();
    fixture.open("log").write_at(&[b"XY"], 1).unwrap();
    fixture.lose_power();
    assert_eq!(fixture.read("log"), "abcdef");
}

#[test]
fn power_loss_touches_nothing_outside_the_given_directories() {
    let fixture = Fixture::new();
    let outside = fixture.root.path().join("outside");
    fs::create_dir(&outside).unwrap();
    fixture.open("log").write_at(&[b"moved away"], 0).unwrap();
    fs::rename(fixture.data.join("log"), outside.join("log")).unwrap();
    std::os::unix::fs::symlink(outside.join("log"), fixture.data.join("log")).unwrap();
    std::os::unix::fs::symlink(&outside, fixture.data.join("t-0")).unwrap();
    fixture.lose_power();
    assert_eq!(fixture.read("log"), "moved away");
}

#[test]
fn synced_and_deleted_files_leave_no_journal_entry() {
    let fixture = Fixture::new();
    let (disk, paths) = (fixture.start(), NAMES.map(|name| fixture.data.join(name)));
    let files = paths.each_ref().map(|path| disk.open(path, OpenMode::Create).unwrap());
    files.iter().for_each(|file| file.write_at(&[b"x"], 0).unwrap());
    assert_eq!(fixture.entries().len(), 3);
    files[0].sync_data().unwrap();
    disk.rename(&paths[0], &paths[1]).unwrap();
    disk.remove_file(&paths[2]).unwrap();
    assert_eq!(fixture.entries(), Vec::<PathBuf>::new());
}

#[test]
fn a_full_disk_rejects_only_growth_until_it_is_repaired() {
    let fixture = Fixture::new();
    let (disk, file) = (fixture.start(), fixture.open("log"));
    file.write_at(&[b"abc"], 0).unwrap();
    fixture.faults.set_full(true).unwrap();
    for error in [file.write_at(&[b"d"], 3), disk.before_durable_write()] {
        assert_eq!(error.unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
    assert_eq!(disk.space(&fixture.data).unwrap().unwrap().usable_bytes, 0);
    file.write_at(&[b"A"], 0).unwrap();
    assert_eq!(fixture.faults.repair().unwrap(), 1);
    assert_eq!(fixture.faults.repair().unwrap(), 0);
    file.write_at(&[b"d"], 3).unwrap();
    assert_eq!(fixture.read("log"), "Abcd");
    assert!(file.as_std().is_some(), "sendfile needs the descriptor");
}

#[test]
fn a_delayed_sync_completes_on_repair_and_fails_on_a_kill() {
    for (is_killed, expected) in [(false, "x"), (true, "")] {
        let fixture = Fixture::new();
        let file = fixture.open("log");
        fixture.faults.set_sync_latency(Duration::from_secs(3600)).unwrap();
        file.write_at(&[b"x"], 0).unwrap();
        let sync = std::thread::spawn(move || file.sync_data());
        std::thread::sleep(Duration::from_millis(30));
        assert!(!sync.is_finished());
        if is_killed {
            fixture.faults.abort_delayed_syncs().unwrap();
        } else {
            fixture.faults.repair().unwrap();
        }
        assert_eq!(sync.join().unwrap().is_err(), is_killed);
        fixture.lose_power();
        assert_eq!(fixture.read("log"), expected);
    }
}
