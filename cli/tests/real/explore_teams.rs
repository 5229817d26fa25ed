//! Accepted findings, shards, a CI job, ignored fields, and binary input and output.

use std::process::Command;

use serde_json::Value;

use super::scenario_applications::{RUN, project, run};
use super::scenario_files::{Project, assert_contains};
use crate::support::process::text;
use crate::support::{BINARY, permit, workspace_root};

/// Ignores every error of its one Produce.
const CARELESS: &str = "@echo a | put out --sync; true";

#[test]
fn an_accepted_finding_passes_the_search_and_its_replay_but_hides_no_other_service() {
    let _permit = permit::heavy();
    let (project, pay) = (project(""), &*format!("pay={CARELESS}"));
    let id = "failed-send-ignored@pay";
    let search = |options: &str, status| {
        let words = format!("explore a.yaml --runs 8 --max-findings 1 --junit junit.xml{options}");
        run(&project, &words, &[("--service", pay)], status)
    };
    let hint = format!("matched no finding. `--accept {id}` would match.");
    let printed = search(" --accept failed-send-ignored", 1);
    assert_contains(&printed, &[&format!("Id          {id}\n")]);
    assert_contains(&printed.replace('\n', " "), &[&hint]);

    let printed = search(&format!(" --accept {id} --accept resend"), 0);
    let notices =
        [&*format!("Finding 1 is accepted as {id}"), "--accept resend matched no finding"];
    assert_contains(&printed, &[&["--runs 8 was reached"], &notices[..]].concat());
    assert_contains(&project.read("findings/report.html"), &notices);
    assert_contains(&project.read("junit.xml"), &["failures=\"0\"", &format!("accepted: {id}")]);

    let replay = |entry: &str, status| {
        let words = format!("scenario run findings/finding-1.yaml --real --accept {entry}");
        run(&project, &words, &[("--service", pay)], status)
    };
    assert_contains(&replay(id, 0), &["accepted: "]);
    assert_contains(&replay(&id.replace("pay", "ship"), 1), &[&hint]);
    assert_contains(&replay("failed-send-ignored", 1), &[&hint]);

    let ship = format!("ship={}", CARELESS.replace("out", "mid"));
    let words = format!("explore a.yaml --max-findings 1 --accept {id}");
    let printed = run(&project, &words, &[("--service", pay), ("--service", &ship)], 1);
    assert_contains(&printed, &["Id          failed-send-ignored@ship"]);
}

#[test]
fn shards_divide_the_scenarios_and_may_be_empty() {
    let file = "version: 1\ntitle: t\nsteps: [sleep: 1]";
    let project = Project::new(&[("all/a.yaml", file), ("all/b.yaml", file), ("all/c.yaml", file)]);
    let shard =
        |shard, status| project.run(&format!("scenario run all --shard {shard}"), None, status);
    assert_contains(&shard("1/2", 0), &["a.yaml", "c.yaml", "2 passed"]);
    assert_contains(&shard("2/2", 0), &["result: PASSED", "has 1 of the 3"]);
    assert_contains(&shard("4/4", 0), &["0 passed", "has 0 of the 3"]);
    for invalid in ["0/4", "5/4", "1/33", "2", "1/0"] {
        assert_contains(&shard(invalid, 2), &["as in 2/4"]);
    }
}

#[test]
fn a_shard_fails_if_no_shard_has_a_scenario_that_can_run() {
    let file = "version: 1\ntitle: t\nonly: [real]\nsteps: [sleep: 1]";
    let project = Project::new(&[("all/a.yaml", file), ("all/b.yaml", file)]);
    for shard in ["1/2", "4/4"] {
        let printed = project.run(&format!("scenario run all --shard {shard}"), None, 1);
        assert_contains(&printed, &["no scenario runs on the simulated backend"]);
    }
}

#[test]
fn a_replay_accepts_a_stall_only_under_its_own_family_of_faults() {
    let _permit = permit::heavy();
    let expectation = "{restart: true, records: {out: [{ids: [a]}]}}";
    let steps = format!("steps: [start-command, expect-output: {expectation}]");
    let project = project(&format!("# Id: crash-loop@pay/rebalances\n{steps}"));
    let replay = |entry: &str, status| {
        run(&project, &format!("{RUN} --accept {entry}"), &[("--service", "pay=exit 1")], status)
    };
    assert_contains(&replay("crash-loop@pay/rebalances", 0), &["accepted: "]);
    let hint = "matched no finding. `--accept crash-loop@pay/rebalances` would match.";
    assert_contains(&replay("crash-loop@pay/long-outages", 1), &[hint]);
}

/// `docker/test-explore` runs the whole job in an image.
#[test]
fn the_guides_job_skips_the_replay_only_before_the_first_finding() {
    let guide = workspace_root().join("docs/testing/explore-in-ci.md");
    let guide = std::fs::read_to_string(guide).expect("the guide");
    let (_, step) = guide.split_once("run: |\n").expect("the step that replays");
    let (step, _) = step.split_once("- name:").expect("the next step");
    let replay = |files: &[(&str, &str)], step: &str, status| {
        let script = ("in-image.sh", r#"in_image() { "$HIGHWATER" "$@"; }"#);
        let project = Project::new(&[files, &[script]].concat());
        let mut shell = Command::new("sh");
        shell.args(["-ec", step]).current_dir(&project.0).env("HIGHWATER", BINARY);
        shell.envs([("SHARD", "1/4"), ("ACCEPTED", "--accept check-failed")]);
        let output = shell.output().expect("sh runs");
        let printed = text(&output.stdout) + &text(&output.stderr);
        assert_eq!(output.status.code(), Some(status), "{printed}");
        printed
    };
    for files in [&[][..], &[("tests/findings/.gitkeep", "")], &[("tests/findings/README.md", "")]]
    {
        assert_eq!(replay(files, step, 0), "No finding to replay yet.\n");
    }
    let invalid = [("tests/findings/a.yaml", "version: 1\ntitle: t\nsteps: [explode]")];
    assert_contains(&replay(&invalid, step, 1), &["tests/findings/a.yaml:3"]);
    let mistyped = step.replace("run tests/findings", "run tests/findngs");
    assert_contains(&replay(&invalid, &mistyped, 1), &["tests/findngs"]);
}

#[test]
fn a_directory_without_scenarios_is_an_error() {
    let project = Project::new(&[("all/.gitkeep", "")]);
    assert_contains(&project.run("scenario run all --shard 1/4", None, 1), &["contains no .yaml"]);
}

#[test]
fn a_search_reports_how_it_read_its_input_and_which_options_matched_nothing() {
    let _permit = permit::heavy();
    let project = project("");
    let input = r#"[{"order":1,"at":1},{"order":2,"at":2}]"#;
    std::fs::write(project.0.path().join("a.json"), input).expect("a file");
    let copier = "a=@get in g 2 $(wait_ms) >> $HIGHWATER_RUN_DIR/b; put out < $HIGHWATER_RUN_DIR/b";
    let words = "explore a.yaml --runs 1 --json --input in=a.json --ignore /at --ignore /ta";
    let mut search = project.command(words, None);
    search.args(["--service", &copier.replace('@', ". ./clients; ")]).env("HIGHWATER", BINARY);
    search.arg(format!("--input=inn={}/a.json", project.0.path().display()));
    let output = search.output().expect("highwater runs");
    let result: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let expected = [
        "--input in=a.json: read 2 records, one from each element of its JSON array.",
        "--input inn=a.json: read 2 records, one from each element of its JSON array.",
        "Warning: --ignore /ta matched no field of the output in the runs without faults; check its spelling.",
        "Warning: --input inn names a topic that the program did not read.",
    ];
    assert_eq!(result["notices"], Value::from_iter(expected), "{result}");
    let printed = text(&output.stderr);
    assert_eq!(expected.map(|notice| printed.matches(notice).count()), [1; 4], "{printed}");
    let report = project.read("findings/report.html");
    assert!(report.contains(expected[1]) && !report.contains("/a.json"), "{report}");
}

#[test]
fn a_wrong_total_is_a_finding_although_a_field_is_ignored() {
    let _permit = permit::heavy();
    let project = project("");
    let service = r#"a=@write() { echo "{\"order\": 1, \"total\": $1, \"at\": $$}" | put out --sync; }
        echo "{\"order\": 1, \"at\": $$}" | put mid --sync && { write 10 || write 11; }"#;
    let search = |options, status| {
        run(
            &project,
            &format!("explore a.yaml --max-findings 1{options}"),
            &[("--service", service)],
            status,
        )
    };
    let suggestion = "They agree with `--ignore /at`. They also agree with `--id mid=/order`";
    assert_contains(&search("", 2), &[suggestion, "Also, ", "records to out"]);
    assert_contains(&search(" --ignore /ta", 2), &["--ignore /ta matched no field", suggestion]);
    let printed = search(" --ignore /at --id mid=/order", 1);
    assert!(!printed.contains("matched no field"), "{printed}");
    assert_contains(
        &printed,
        &[r#"{"order":1,"total":11}"#, "wrong values in mid", "ignored fields (/at)"],
    );
    let replay = "scenario run findings/finding-1.yaml --real";
    run(&project, replay, &[("--service", service)], 1);
    run(&project, replay, &[("--service", &service.replace("write 11", "write 10"))], 0);
    for (options, message) in [
        (" --ignore at", "`at` is not a JSON pointer"),
        (" --ignore /at --id key", "--id TOPIC=SELECTOR"),
        (" --id out=key --check-only --check true", "--check-only compares no topic"),
        (" --id out=key --id out=value", "twice for out"),
        (" --id owt=key", "wrote nothing to the topic of --id owt"),
    ] {
        assert_contains(&search(options, 2), &[message]);
    }
}

#[test]
fn records_pass_unchanged_from_an_input_file_to_a_sample_and_to_the_check() {
    let _permit = permit::heavy();
    let lines = concat!(
        r#"{"partition":0,"offset":0,"key":{"hex":"ff"},"value":"\n\u0002o1\u0018\n","headers":[{"key":"h","value":null},{"key":"h","value":{"hex":"fe"}}]}"#,
        "\n",
        "{\"partition\":0,\"offset\":1,\"key\":\"\x7f\u{2028}\",\"value\":\"\",\"headers\":[]}",
        "\n",
        r#"{"partition":0,"offset":2,"key":"k","value":null,"headers":[]}"#,
        "\n",
    );
    let project = project("");
    std::fs::write(project.0.path().join("in.jsonl"), lines).expect("a file");
    let check = r#"sample() { "$HIGHWATER" consume --sample $* --command-property group.id=app; }
        sample 9 --topic in --timeout-ms 3000 > all; sample 1 --topic in > first
        sample 1 --topic typo --timeout-ms 1000 2> errors; "$HIGHWATER" topics --list > topics
        "$HIGHWATER" groups --list > groups; cp "$HIGHWATER_OUTPUT/in.jsonl" output; false"#;
    let options = [("--service", "a=@echo a | put out"), ("--check", check)];
    run(&project, "explore a.yaml --jobs 1 --input in=in.jsonl", &options, 2);
    assert_eq!([project.read("all"), project.read("output")], [lines; 2]);
    assert_eq!(
        project.read("first").lines().collect::<Vec<_>>(),
        lines.lines().take(1).collect::<Vec<_>>()
    );
    assert_contains(&project.read("errors"), &["topic typo"]);
    assert_eq!([project.read("topics"), project.read("groups")], ["in\nmid\nout\n", ""]);
}

#[test]
#[ignore = "needs confluent-kafka and fastavro"]
fn the_avro_example_has_a_finding_in_hex_until_it_is_repaired() {
    let _permit = permit::heavy();
    let examples = workspace_root().join("examples/explore");
    let input = std::fs::read_to_string(examples.join("avro_orders.jsonl")).expect("the input");
    let project = Project::new(&[("orders.jsonl", &input)]);
    let faulty = format!("exec '{}/run' avro_copier.py", examples.display());
    let search = "explore --input orders=orders.jsonl --runs 8 --jobs 2 --max-findings 1 --json";
    let output = project.command(search, Some(&faulty)).output().expect("highwater runs");
    let result: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(result["findings"][0]["id"], "commit-before-output", "{result}");
    // Schema 2, the order o1, and 2500 cents.
    let invoice = "0x0000000002046f318827";
    assert_contains(&project.read("findings/report.html"), &[&format!("<code>{invoice}</code>")]);
    let replay = "scenario run findings/finding-1.yaml --real";
    assert_contains(
        &project.run(replay, Some(&faulty), 1),
        &["0x0000000001046f3202d89a01", invoice],
    );
    project.run(replay, Some(&format!("{faulty} --repaired")), 0);
}

#[test]
#[cfg(target_os = "linux")]
fn compressed_output_is_read_in_bounded_memory() {
    let _permit = permit::heavy();
    let project = project("steps: [start-command, expect-output: {check: true, check_only: true}]");
    let service = "a=@value=$(head -c 900000 /dev/zero | tr '\\0' a)
        for _ in $(seq 300); do echo $value; done | put out --compression-codec zstd";
    // The check is a child of the process that has just read the output.
    let check =
        r#"grep VmHWM /proc/$PPID/status > peak; wc -l < "$HIGHWATER_OUTPUT/out.jsonl" > lines"#;
    run(
        &project,
        &format!("{RUN} --command-timeout 300"),
        &[("--service", service), ("--check", check)],
        0,
    );
    let peak = project.read("peak");
    let peak_kb: u64 = peak.split_whitespace().nth(1).expect("a size").parse().expect("a number");
    assert!(project.read("lines").trim() == "300" && peak_kb < 200_000, "{peak}");
}
