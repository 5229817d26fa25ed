//! What crashes and faults leave of a simulated disk.

use storage::disk::DiskFile;

use super::*;

fn write(disk: &SimDisk, path: &str, text: &str, sync: bool) {
    let file = disk.open(Path::new(path), OpenMode::Create).expect("open");
    file.write_at(&[text.as_bytes()], 0).expect("write");
    if sync {
        file.sync_data().expect("sync");
    }
}

fn read(disk: &SimDisk, path: &str) -> Option<Vec<u8>> {
    disk.open(Path::new(path), OpenMode::Read).ok().map(|file| file.read_all().expect("read"))
}

#[test]
fn a_killed_process_loses_nothing_it_wrote() {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new("/d")).expect("create");
    write(&disk, "/d/a", "hello", false);
    disk.crash(CrashKind::KeepPageCache, &mut SimRandom::new(1));
    assert_eq!(read(&disk, "/d/a").as_deref(), Some(&b"hello"[..]));
}

#[test]
fn a_power_cut_keeps_what_was_synced_and_a_prefix_of_the_rest() {
    let mut lost = 0;
    for seed in 0..50 {
        let disk = SimDisk::new();
        disk.create_dir_all(Path::new("/d")).expect("create");
        write(&disk, "/d/a", "hello", true);
        disk.sync_dir(Path::new("/d")).expect("sync dir");
        let file = disk.open(Path::new("/d/a"), OpenMode::ReadWrite).expect("open");
        file.write_at(&[b" world"], 5).expect("write");
        disk.crash(CrashKind::LoseUnsynced, &mut SimRandom::new(seed));
        let bytes = read(&disk, "/d/a").expect("the name was synced");
        assert!(bytes.starts_with(b"hello"), "{bytes:?}");
        lost += usize::from(bytes != b"hello world");
    }
    assert!(lost > 10, "only {lost} of 50 crashes lost anything");
}

#[test]
fn a_renamed_file_survives_a_power_cut_under_one_of_its_names() {
    for seed in 0..50 {
        let disk = SimDisk::new();
        disk.create_dir_all(Path::new("/d")).expect("create");
        write(&disk, "/d/new", "x", true);
        disk.sync_dir(Path::new("/d")).expect("sync dir");
        disk.rename(Path::new("/d/new"), Path::new("/d/old")).expect("rename");
        disk.crash(CrashKind::LoseUnsynced, &mut SimRandom::new(seed));
        let names = [read(&disk, "/d/new"), read(&disk, "/d/old")];
        assert_eq!(names.iter().flatten().count(), 1, "seed {seed}: {names:?}");
    }
}

#[test]
fn a_full_disk_refuses_growth_and_a_failed_folder_everything() {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new("/d")).expect("create");
    write(&disk, "/d/a", "hello", false);
    disk.set_full(true);
    let file = disk.open(Path::new("/d/a"), OpenMode::ReadWrite).expect("open");
    let error = file.write_at(&[b"longer than before"], 0).expect_err("no room");
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    disk.heal();
    disk.fail_folder(Path::new("/d"));
    assert!(file.len().is_err());
    assert!(disk.list(Path::new("/d")).is_err());
}

#[test]
fn a_lock_is_held_until_its_last_handle_is_dropped() {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new("/d")).expect("create");
    let first = disk.open(Path::new("/d/.lock"), OpenMode::Create).expect("open");
    let second = disk.open(Path::new("/d/.lock"), OpenMode::Create).expect("open");
    assert!(first.try_lock().expect("lock"));
    assert!(!second.try_lock().expect("lock"));
    drop(first);
    assert!(second.try_lock().expect("lock"));
}

fn one_call(call: DiskCall, flaw: Flaw, after: u64) -> CallFault {
    CallFault { call, flaw, after, place: 3 << 32 | 5, folders: PathBuf::from("/d/t-") }
}

#[test]
fn a_single_call_of_its_kind_fails_and_those_before_and_after_it_do_not() {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new("/d")).expect("create");
    write(&disk, "/d/a", "hello", false);
    let file = disk.open(Path::new("/d/a"), OpenMode::ReadWrite).expect("open");
    type Call<'a> = Box<dyn Fn() -> io::Result<()> + 'a>;
    let calls: [(DiskCall, Call<'_>); 5] = [
        (DiskCall::Open, Box::new(|| disk.open(Path::new("/d/a"), OpenMode::Read).map(|_| ()))),
        (DiskCall::Read, Box::new(|| file.read_at(&mut [0], 0).map(|_| ()))),
        (DiskCall::Write, Box::new(|| file.write_at(&[b"h"], 0))),
        (DiskCall::Sync, Box::new(|| file.sync_data())),
        (DiskCall::Rename, Box::new(|| disk.rename(Path::new("/d/a"), Path::new("/d/a")))),
    ];
    for (call, make) in &calls {
        disk.fail_call(one_call(*call, Flaw::Fails, 1));
        assert!(disk.is_broken(), "a process may end by it");
        for (other, make) in &calls {
            assert!(other == call || make().is_ok(), "{other:?} is not {call:?}");
        }
        assert!(make().is_ok(), "the first goes well");
        {
            let _aside = disk.aside();
            assert!(make().is_ok(), "who looks from outside meets nothing");
        }
        assert!(make().is_err(), "{call:?}");
        assert!(make().is_ok(), "one call and no more");
        assert!(disk.is_broken(), "what ends by it may still be to come");
        assert_eq!(disk.end_call_fault(), Some(Flaw::Fails));
        assert!(!disk.is_broken());
    }
}

#[test]
fn a_torn_write_stores_a_part_and_tells_of_its_failure() {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new("/d")).expect("create");
    write(&disk, "/d/a", "12", true);
    let file = disk.open(Path::new("/d/a"), OpenMode::ReadWrite).expect("open");
    disk.fail_call(one_call(DiskCall::Write, Flaw::IsTorn, 0));
    file.write_at(&[b"345", b"6789"], 2).expect_err("torn");
    assert_eq!(disk.end_call_fault(), Some(Flaw::IsTorn));
    let length = 2 + ((3u64 << 32 | 5) % 7) as usize;
    assert_eq!(read(&disk, "/d/a").as_deref(), Some(&b"123456789"[..length]));
}

/// A batch of 12 bytes before its length's end and 60 behind it.
fn batch() -> Vec<u8> {
    let mut bytes = vec![7; 72];
    bytes[8..12].copy_from_slice(&60u32.to_be_bytes());
    bytes
}

fn flipped(one: &[u8], other: &[u8]) -> Vec<(usize, u8)> {
    let pairs = one.iter().zip(other).enumerate();
    pairs.filter(|(_, (a, b))| a != b).map(|(at, (a, b))| (at, a ^ b)).collect()
}

#[test]
fn a_lying_write_flips_one_bit_on_the_medium_that_a_checksum_sees_and_only_outsiders_do_not_see() {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new("/d/t-0")).expect("create");
    disk.create_dir_all(Path::new("/d/u-0")).expect("create");
    disk.fail_call(one_call(DiskCall::Write, Flaw::FlipsABit, 0));
    for other in ["/d/u-0/0.log", "/d/t-0/0.index"] {
        write(&disk, other, std::str::from_utf8(&batch()).expect("text"), false);
        assert_eq!(read(&disk, other), Some(batch()), "{other}");
    }
    assert!(!disk.is_broken(), "nobody is told");
    let path = Path::new("/d/t-0/0.log");
    let file = disk.open(path, OpenMode::Create).expect("open");
    file.write_at(&[&batch()], 0).expect("it says that all is well");
    file.write_at(&[&batch()], 72).expect("and only one write lies");
    file.sync_data().expect("sync");
    disk.sync_dir(Path::new("/d")).expect("sync");
    let both = [batch(), batch()].concat();
    let lies = flipped(&file.read_all().expect("read"), &both);
    assert!(matches!(lies[..], [(17..72, 8)]), "{lies:?}");
    {
        let _aside = disk.aside();
        assert_eq!(file.read_all().expect("read"), both);
    }
    disk.crash(CrashKind::LoseUnsynced, &mut SimRandom::new(1));
    let kept = read(&disk, "/d/t-0/0.log").expect("synced");
    assert_eq!(flipped(&kept, &both), lies, "the medium has it");
}

#[test]
fn a_lying_read_leaves_the_medium_and_the_heads_of_batches_as_they_are() {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new("/d/t-0")).expect("create");
    let file = disk.open(Path::new("/d/t-0/0.log"), OpenMode::Create).expect("open");
    file.write_at(&[&batch()], 0).expect("write");
    disk.fail_call(one_call(DiskCall::Read, Flaw::FlipsABit, 0));
    let mut head = [0; 61];
    file.read_at(&mut head, 0).expect("read");
    assert_eq!(flipped(&head, &batch()), [], "heads do not lie");
    let mut whole = vec![0; 72];
    file.read_at(&mut whole, 0).expect("read");
    let lies = flipped(&whole, &batch());
    assert!(matches!(lies[..], [(61..72, 8)]), "{lies:?}");
    assert_eq!(file.read_all().expect("read"), batch(), "once");
    assert_eq!(disk.end_call_fault(), Some(Flaw::FlipsABit));
}
