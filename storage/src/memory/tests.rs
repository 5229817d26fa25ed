//! Tests of the in-memory disk's crash models and faults.

use crate::disk::{Disk, DiskFile, OpenMode};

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
fn process_kill_loses_no_writes() {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new("/d")).expect("create");
    write(&disk, "/d/a", "hello", false);
    disk.crash(CrashKind::KeepPageCache, &mut SimRandom::new(1));
    assert_eq!(read(&disk, "/d/a").as_deref(), Some(&b"hello"[..]));
}

#[test]
fn power_loss_keeps_synced_data_and_a_prefix_of_the_rest() {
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
fn renamed_file_survives_power_loss_under_exactly_one_name() {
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
fn full_disk_rejects_growth_and_failed_directory_rejects_all_access() {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new("/d")).expect("create");
    write(&disk, "/d/a", "hello", false);
    disk.set_full(true);
    let file = disk.open(Path::new("/d/a"), OpenMode::ReadWrite).expect("open");
    let error = file.write_at(&[b"longer than before"], 0).expect_err("disk is full");
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    disk.heal();
    disk.fail_dir(Path::new("/d"));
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

fn io_fault(call: IoOperation, kind: IoFaultKind, after: u64) -> OneShotFault {
    OneShotFault::new(call, kind, after, 3 << 32 | 5, "/d/t-")
}

#[test]
fn io_fault_hits_only_the_selected_operation() {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new("/d")).expect("create");
    write(&disk, "/d/a", "hello", false);
    let file = disk.open(Path::new("/d/a"), OpenMode::ReadWrite).expect("open");
    type Call<'a> = Box<dyn Fn() -> io::Result<()> + 'a>;
    let io_faults: [(IoOperation, Call<'_>); 5] = [
        (IoOperation::Open, Box::new(|| disk.open(Path::new("/d/a"), OpenMode::Read).map(|_| ()))),
        (IoOperation::Read, Box::new(|| file.read_at(&mut [0], 0).map(|_| ()))),
        (IoOperation::Write, Box::new(|| file.write_at(&[b"h"], 0))),
        (IoOperation::Sync, Box::new(|| file.sync_data())),
        (IoOperation::Rename, Box::new(|| disk.rename(Path::new("/d/a"), Path::new("/d/a")))),
    ];
    for (call, make) in &io_faults {
        disk.inject_fault(io_fault(*call, IoFaultKind::Fails, 1));
        assert!(disk.is_broken(), "a pending fault can stop the broker");
        for (other, make) in &io_faults {
            assert!(other == call || make().is_ok(), "{other:?} is not {call:?}");
        }
        assert!(make().is_ok(), "the first operation succeeds");
        {
            let _inspection = disk.inspect();
            assert!(make().is_ok(), "inspection bypasses faults");
        }
        assert!(make().is_err(), "{call:?}");
        assert!(make().is_ok(), "the fault triggers only once");
        assert!(disk.is_broken(), "the broker may not have exited yet");
        assert_eq!(disk.end_call_fault(), Some(IoFaultKind::Fails));
        assert!(!disk.is_broken());
    }
}

#[test]
fn torn_write_stores_a_prefix_and_fails() {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new("/d")).expect("create");
    write(&disk, "/d/a", "12", true);
    let file = disk.open(Path::new("/d/a"), OpenMode::ReadWrite).expect("open");
    disk.inject_fault(io_fault(IoOperation::Write, IoFaultKind::IsTorn, 0));
    file.write_at(&[b"345", b"6789"], 2).expect_err("torn");
    assert_eq!(disk.end_call_fault(), Some(IoFaultKind::IsTorn));
    let length = 2 + ((3u64 << 32 | 5) % 7) as usize;
    assert_eq!(read(&disk, "/d/a").as_deref(), Some(&b"123456789"[..length]));
}

/// A fake batch: 12 bytes of offset and length, then 60 more.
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
fn corrupt_write_stores_a_bit_flip_that_inspection_hides() {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new("/d/t-0")).expect("create");
    disk.create_dir_all(Path::new("/d/u-0")).expect("create");
    disk.inject_fault(io_fault(IoOperation::Write, IoFaultKind::FlipsABit, 0));
    for other in ["/d/u-0/0.log", "/d/t-0/0.index"] {
        write(&disk, other, std::str::from_utf8(&batch()).expect("text"), false);
        assert_eq!(read(&disk, other), Some(batch()), "{other}");
    }
    assert!(!disk.is_broken(), "corruption is silent");
    let path = Path::new("/d/t-0/0.log");
    let file = disk.open(path, OpenMode::Create).expect("open");
    file.write_at(&[&batch()], 0).expect("the corrupt write succeeds");
    file.write_at(&[&batch()], 72).expect("the next write succeeds");
    file.sync_data().expect("sync");
    disk.sync_dir(Path::new("/d")).expect("sync");
    let both = [batch(), batch()].concat();
    let bit_flips = flipped(&file.read_all().expect("read"), &both);
    assert!(matches!(bit_flips[..], [(17..72, 8)]), "{bit_flips:?}");
    {
        let _inspection = disk.inspect();
        assert_eq!(file.read_all().expect("read"), both);
    }
    disk.crash(CrashKind::LoseUnsynced, &mut SimRandom::new(1));
    let kept = read(&disk, "/d/t-0/0.log").expect("synced");
    assert_eq!(flipped(&kept, &both), bit_flips, "the flip is durable");
}

#[test]
fn corrupt_read_spares_batch_headers_and_stored_data() {
    let disk = SimDisk::new();
    disk.create_dir_all(Path::new("/d/t-0")).expect("create");
    let file = disk.open(Path::new("/d/t-0/0.log"), OpenMode::Create).expect("open");
    file.write_at(&[&batch()], 0).expect("write");
    disk.inject_fault(io_fault(IoOperation::Read, IoFaultKind::FlipsABit, 0));
    let mut head = [0; 61];
    file.read_at(&mut head, 0).expect("read");
    assert_eq!(flipped(&head, &batch()), [], "headers are not corrupted");
    let mut whole = vec![0; 72];
    file.read_at(&mut whole, 0).expect("read");
    let bit_flips = flipped(&whole, &batch());
    assert!(matches!(bit_flips[..], [(61..72, 8)]), "{bit_flips:?}");
    assert_eq!(file.read_all().expect("read"), batch(), "once");
    assert_eq!(disk.end_call_fault(), Some(IoFaultKind::FlipsABit));
}

#[test]
fn unordered_disk_syncs_one_directory_and_keeps_any_subset_of_the_rest() {
    let disk = SimDisk::unordered();
    for dir in ["/d", "/e"] {
        disk.create_dir_all(Path::new(dir)).expect("create");
    }
    let paths = ["/d/a", "/d/b", "/e/c"];
    for path in paths {
        write(&disk, path, "x", true);
    }
    disk.sync_dir(Path::new("/e")).expect("sync");
    let survivors = |crash| {
        let disk = disk.after_crash(crash);
        paths.map(|path| read(&disk, path).is_some())
    };
    assert_eq!(survivors(Crash::LoseUnsynced), [false, false, true]);
    for (a, b) in [(false, false), (false, true), (true, false), (true, true)] {
        assert!((0..50).any(|seed| survivors(Crash::Torn(seed)) == [a, b, true]), "{a} {b}");
    }
}

#[test]
fn copy_after_a_kill_is_independent_and_still_unsynced() {
    let disk = SimDisk::unordered();
    disk.create_dir_all(Path::new("/d")).expect("create");
    write(&disk, "/d/a", "old", false);
    let copy = disk.after_crash(Crash::KeepAll);
    assert_eq!(read(&copy.after_crash(Crash::LoseUnsynced), "/d/a"), None);
    write(&copy, "/d/a", "new", true);
    copy.sync_dir(Path::new("/d")).expect("sync");
    assert_eq!(read(&copy.after_crash(Crash::LoseUnsynced), "/d/a"), Some(b"new".to_vec()));
    assert_eq!(read(&disk, "/d/a"), Some(b"old".to_vec()));
}

#[test]
fn generator_matches_the_splitmix64_reference_output() {
    assert_eq!(SimRandom::new(0).next_u64(), 0xe220_a839_7b1d_cdaf);
}

#[test]
fn directory_operations_ignore_siblings_with_the_same_prefix() {
    let disk = SimDisk::new();
    // As strings, `t-1-x` and `t-1.x` sort between `t-1` and `t-1/a`.
    for dir in ["/d/t-0", "/d/t-1/sub", "/d/t-1-x", "/d/t-1.x", "/d/t-10"] {
        disk.create_dir_all(Path::new(dir)).expect("create");
        write(&disk, &format!("{dir}/a"), "x", false);
    }
    write(&disk, "/d/t-1/z", "x", false);
    let names = |dir: &str| -> Vec<String> {
        disk.list(Path::new(dir)).expect("list").into_iter().map(|entry| entry.name).collect()
    };
    assert_eq!(names("/d"), ["t-0", "t-1", "t-1-x", "t-1.x", "t-10"]);
    assert_eq!(names("/d/t-1"), ["sub", "z"]);
    let files = disk.files(Path::new("/d/t-1"), "").into_iter().map(|(path, _)| path);
    assert_eq!(files.collect::<Vec<_>>(), ["/d/t-1/sub/a", "/d/t-1/z"].map(PathBuf::from));

    let (old, new) = (Path::new("/d/t-1"), Path::new("/d/t"));
    for result in [disk.remove_dir(old), disk.rename(Path::new("/d/t-0"), old)] {
        assert_eq!(result.expect_err("not empty").kind(), io::ErrorKind::DirectoryNotEmpty);
    }
    disk.rename(old, new).expect("rename");
    assert_eq!(names("/d"), ["t", "t-0", "t-1-x", "t-1.x", "t-10"]);
    assert_eq!(names("/d/t/sub"), ["a"]);
    disk.create_dir_all(old).and_then(|()| disk.remove_dir(old)).expect("it is empty");
}
