//! What `explore` and `scenario run` store and print has no secret of the user's commands.

use std::fs;
use std::path::Path;

use super::scenario_files::{Project, assert_contains};
use crate::support::{load, permit};

const PASSWORD: &str = "hunter2-of-the-database";
const TOKEN: &str = "token-on-the-command-line";
const MASKED_URL: &str = "postgres://app:[hidden]@db/shop";

/// Like [`Project::run`], with a password in the environment. Checks what is printed for secrets.
#[track_caller]
fn run(project: &Project, words: &str, script: &str, status: i32) -> String {
    let mut command = project.command(words, Some(script));
    command.arg(format!("--token={TOKEN}"));
    command.env("DATABASE_URL", format!("postgres://app:{PASSWORD}@db/shop"));
    let output = command.output().expect("highwater runs");
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    assert_eq!(output.status.code(), Some(status), "{printed}");
    assert!(!printed.contains(PASSWORD) && !printed.contains(TOKEN), "{printed}");
    printed
}

fn assert_no_secret_in(path: &Path) {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.for_each(|entry| assert_no_secret_in(&entry.expect("a file").path()));
    }
    let text = fs::read_to_string(path).expect("text");
    assert!(!text.contains(PASSWORD) && !text.contains(TOKEN), "{}", path.display());
}

#[test]
fn a_search_keeps_no_secret_and_its_finding_replays() {
    let _permit = permit::heavy();
    let cluster = load::fast_yaml(3);
    let file = format!("version: 1\ntitle: t\ncluster: {cluster}\ntopics: {{out: }}\n");
    let project = Project::new(&[("a.yaml", &file)]);
    // The program ignores a failed send.
    let script = r#"echo "using $DATABASE_URL and $1"
        echo "card-$((6 * 7))" | "$0" produce --bootstrap-server {bootstrap} --topic out || true"#;
    let search = "explore a.yaml --only aimed --max-findings 1 --jobs 2 --json --junit junit.xml";
    assert_contains(&run(&project, search, script, 1), &["Replay", "--token=[hidden]"]);
    assert_no_secret_in(project.0.path());
    assert_contains(&project.read("findings/report.html"), &["card-42", MASKED_URL]);
    let upstream = project.read("findings/finding-1.md");
    assert_contains(&upstream, &["record #1", "min.insync.replicas=2", "out-0 [1 record]"]);
    assert!(!upstream.contains("card-42"), "{upstream}");

    assert_contains(&project.read("findings/finding-1.yaml"), &["min.insync.replicas: "]);
    let replay = run(&project, "scenario run findings/finding-1.yaml --real", script, 1);
    assert_contains(&replay, &[MASKED_URL, "lost from out (card-42)"]);
}

#[test]
fn a_scenario_masks_what_each_command_prints() {
    let _permit = permit::heavy();
    let cluster = load::fast_yaml(1);
    let file = format!("version: 1\ntitle: t\ncluster: {cluster}\nsteps: [start-command]\n");
    let failing = "echo $DATABASE_URL; exit 1";
    let project = Project::new(&[("a.yaml", &file), ("fail", failing)]);
    // Options are split at spaces, and a shell takes a tab as well.
    for (options, script, status) in [
        ("", "echo $DATABASE_URL $1 >&2", 0),
        (" --json", "echo $DATABASE_URL $1", 0),
        (" --strict", "echo $DATABASE_URL $1", 0),
        (" --check sh\tfail", "true", 1),
        (" --reset sh\tfail", "true", 1),
        (" --workload sh\tfail", "true", 1),
    ] {
        let words = format!("scenario run a.yaml --real --junit junit.xml{options}");
        assert_contains(&run(&project, &words, script, status), &[MASKED_URL]);
        assert_no_secret_in(project.0.path());
    }
}
