//! The records that `explore --input` makes of each kind of file. `tools/released-data/inputs.py`
//! wrote the files, and the released binary's records in `released`.

use std::fs;

use crate::{BINARY, RELEASE_4F2D64C7, RELEASE_7D73327E, in_parallel, run_in, unpack};

#[test]
fn input_files_give_the_same_records() {
    in_parallel([RELEASE_4F2D64C7, RELEASE_7D73327E], assert_same_records);
}

fn assert_same_records(release: &str) {
    let files = unpack(release, "inputs.tar.gz");
    let entries = fs::read_dir(files.path()).unwrap().map(Result::unwrap);
    let mut names = Vec::from_iter(entries.map(|entry| entry.file_name().into_string().unwrap()));
    names.retain(|name| name != "released");
    assert_eq!(names.len(), 13);

    // The failed check ends the search after its first run.
    let mut search =
        vec!["explore", "--jobs=1", r#"--check=cp -R "$HIGHWATER_OUTPUT" read; false"#];
    let inputs = Vec::from_iter(names.iter().map(|name| format!("--input={name}={name}")));
    search.extend(inputs.iter().map(String::as_str));
    search.extend(["--", BINARY, "topics", "--list", "--bootstrap-server={bootstrap}"]);
    let output = run_in(files.path(), &search);
    assert!(files.path().join("read").exists(), "{}", String::from_utf8_lossy(&output.stderr));
    for name in names {
        let path = |directory: &str| files.path().join(directory).join(format!("{name}.jsonl"));
        let records = |directory| fs::read_to_string(path(directory)).unwrap();
        assert_eq!(records("read"), records("released"), "{name}");
    }
}
