//! `highwater lab`, `up --lab` and `trace --to html`, through the requests that the page sends.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use serde_json::{Value, json};
use testkit::client::batch_of;
use testkit::metrics::{HttpResponse, http};

use crate::support::process::{Process, highwater, stdout_of, text};
use crate::support::topics::{connect_to_leader, produce};
use crate::support::{BINARY, TIMEOUT, load, permit, retry};

const SCENARIO: &str = "version: 1
title: Mine <b>
description: Two records.
topics: {mine: {partitions: 1}}
steps:
  - produce: {topic: mine, values: [a, b]}
";

/// The address in a process's `ready lab=` line.
struct Page(String);

impl Page {
    fn of(process: &mut Process) -> Page {
        process.wait_for_output("ready lab=");
        let stdout = process.stdout();
        let address = stdout.lines().find_map(|line| line.strip_prefix("ready lab=http://"));
        Page(address.expect("a ready line").to_owned())
    }

    fn send(&self, line: &str, headers: &str, body: &str) -> HttpResponse {
        let (host, length) = (&self.0, body.len());
        let head = format!("{line} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\n");
        http(host, &format!("{head}{headers}\r\n{body}")).expect("a response")
    }

    #[track_caller]
    fn call(&self, request: Value) -> Value {
        let headers = format!("Content-Type: application/json\r\nOrigin: http://{}\r\n", self.0);
        let response = self.send("POST /api", &headers, &request.to_string());
        let body: Value = serde_json::from_str(&response.body).expect("JSON");
        assert!(response.status == 200 && body["error"].is_null(), "{request}: {body}");
        body
    }

    /// Polls the newest frame until `is_reached` accepts it.
    #[track_caller]
    fn frame(&self, run: &Value, what: &str, is_reached: impl Fn(&Value) -> bool) -> Value {
        retry(what, || {
            let request = json!({ "op": "frame", "run": run, "view": { "panels": true } });
            let frame = self.call(request)["frame"].take();
            ensure!(is_reached(&frame), "{frame}");
            Ok(frame)
        })
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

#[test]
fn lab_serves_its_page_a_file_and_a_teachers_lessons() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("mine.yaml");
    let utf16 = format!("\u{feff}{SCENARIO}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write::<_, Vec<u8>>(&file, utf16).unwrap();
    let mut command = Command::new(BINARY);
    command.args(["lab", "--port", "0", "--lessons"]).arg(dir.path()).arg(&file);
    let mut lab = Process::spawn(&mut command);
    let page = Page::of(&mut lab);
    assert!(page.0.starts_with("127.0.0.1:") && lab.stdout().lines().count() == 1);

    let index = page.send("GET /", "", "");
    assert!(index.headers["content-security-policy"].contains("default-src 'none'"));
    let mut paths: Vec<&str> = index.body.split('"').collect();
    paths.retain(|text| text.starts_with("src/"));
    assert!(paths.contains(&"src/main.js"), "{}", index.body);
    for path in paths {
        assert_eq!(page.send(&format!("GET /{path}"), "", "").status, 200, "{path}");
    }
    assert_eq!(page.send("GET /package.json", "", "").status, 404);

    let lessons = page.call(json!({ "op": "hello" }))["lessons"].take();
    assert!(lessons[0]["title"] == "Mine <b>" && items(&lessons).len() > 1, "{lessons}");
    for open in [json!({ "op": "open" }), json!({ "op": "open", "lesson": lessons[0]["id"] })] {
        assert_eq!(page.call(open)["run"]["title"], "Mine <b>");
    }
    let built_in = page.call(json!({ "op": "open", "lesson": lessons[1]["id"] }));
    assert_eq!(built_in["lesson"]["title"], lessons[1]["title"]);

    let taken = highwater(&["lab", "--port", page.0.rsplit(':').next().unwrap()]);
    assert!(text(&taken.stderr).contains("choose another --port"), "{taken:?}");
    lab.interrupt();

    std::fs::write(&file, SCENARIO.replace("produce", "prodce")).unwrap();
    for option in [&[][..], &["--lessons"]] {
        let path = if option.is_empty() { &file } else { dir.path() }.to_str().unwrap();
        let output = highwater(&[&["lab", "--port", "0"], option, &[path]].concat());
        assert!(!output.status.success() && text(&output.stderr).contains("mine.yaml:6"));
    }
}

/// Writes a lesson and a stand-in for the built site, and returns `highwater lab` with both.
fn teachers_command(dir: &Path) -> Command {
    std::fs::create_dir_all(dir.join("built/src")).unwrap();
    for file in ["lab.wasm", "index.html", "worker.js", "course.json", "src/main.js"] {
        std::fs::write(dir.join("built").join(file), format!("built/{file}")).unwrap();
    }
    std::fs::create_dir_all(dir.join("private")).unwrap();
    std::fs::write(dir.join("private/mine.yaml"), SCENARIO).unwrap();
    let mut command = Command::new(BINARY);
    command.env("HIGHWATER_SITE", dir.join("built"));
    command.args(["lab", "--lessons"]).arg(dir.join("private"));
    command
}

#[test]
fn a_static_site_has_the_teachers_lessons_and_replaces_only_an_earlier_site() {
    let dir = tempfile::tempdir().unwrap();
    let (out, other) = (dir.path().join("out"), dir.path().join("private"));
    for _ in 0..2 {
        stdout_of(teachers_command(dir.path()).arg("--site").arg(&out));
    }
    let read = |file| std::fs::read_to_string(out.join(file)).unwrap();
    assert_eq!(read("src/main.js"), "built/src/main.js");
    assert!(!read("course.json").contains("private"), "{}", read("course.json"));
    let mut course = lab::Course::from_json(&read("course.json")).unwrap();
    let opened = course.handle(r#"{"op": "open", "lesson": "custom-mine"}"#);
    assert_eq!(serde_json::from_str::<Value>(&opened).unwrap()["run"]["title"], "Mine <b>");

    let refused = teachers_command(dir.path()).arg("--site").arg(&other).output().unwrap();
    assert!(text(&refused.stderr).contains("holds no earlier site"), "{refused:?}");
    assert_eq!(std::fs::read_dir(other).unwrap().count(), 1);

    let wrong = dir.path().join("private/wrong.yaml");
    let steps = "  - explain: One.\n  - expect: {topic: mine, log_end: 9}\n";
    std::fs::write(&wrong, format!("{SCENARIO}{steps}")).unwrap();
    let failed = teachers_command(dir.path()).arg("--site").arg(&out).output().unwrap();
    assert!(text(&failed.stderr).contains("wrong.yaml:8"), "{failed:?}");
    assert!(!read("course.json").contains("wrong"));
    std::fs::remove_file(wrong).unwrap();

    let mut command = teachers_command(dir.path());
    std::fs::remove_file(dir.path().join("built/course.json")).unwrap();
    let outdated = command.arg("--site").arg(&out).output().unwrap();
    assert!(text(&outdated.stderr).contains("from an earlier version"), "{outdated:?}");
}

#[test]
fn a_class_gets_only_the_static_site_however_many_connect() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = teachers_command(dir.path());
    std::fs::create_dir_all(dir.path().join("built/manual/images")).unwrap();
    for file in ["manual/index.html", "manual/assignments.zip", "manual/images/a.png"] {
        std::fs::write(dir.path().join("built").join(file), file).unwrap();
    }
    stdout_of(teachers_command(dir.path()).arg("--site").arg(dir.path().join("out")));
    assert!(dir.path().join("out/manual/images/a.png").is_file());
    std::fs::remove_file(dir.path().join("out/manual/assignments.zip")).unwrap();
    let own = teachers_command(dir.path()).arg("--site").arg(dir.path().join("out")).output();
    assert!(text(&own.unwrap().stderr).contains("manual is not an earlier manual"));
    let mut lab = Process::spawn(command.args(["--listen", "127.0.0.1", "--port", "0"]));
    let page = Page::of(&mut lab);
    let _others: Vec<_> = (0..100).map(|_| TcpStream::connect(&page.0).unwrap()).collect();
    let index = http(&page.0, "GET / HTTP/1.1\r\nHost: teacher.example\r\n\r\n").unwrap();
    assert_eq!(index.body, "built/index.html");
    assert!(page.send("GET /course.json", "", "").body.contains("Mine <b>"));
    assert_eq!(page.send("GET /manual/", "", "").body, "manual/index.html");
    assert_eq!(page.send("GET /manual/assignments.zip", "", "").body, "manual/assignments.zip");
    assert_eq!(page.send("GET /../private/mine.yaml", "", "").status, 404);
    assert_eq!(page.send("POST /api", "", "").status, 405);
    lab.interrupt();
}

#[test]
fn up_lab_follows_a_users_client_and_acts_on_the_cluster() {
    let _permit = permit::shared();
    let mut up = Process::up(&[&["--lab", "--port", "0"], &load::fast_options()[..]].concat());
    let page = Page::of(&mut up);
    let stdout = up.stdout();
    let bootstrap = stdout.lines().next().unwrap().strip_prefix("ready bootstrap=").unwrap();
    assert_eq!(page.send("GET /cluster", "", "").status, 200);
    assert_eq!(
        page.send("GET /cluster", &format!("Origin: http://{}\r\n", page.0), "").status,
        403
    );

    let opened = page.call(json!({ "op": "open" }));
    let run = &opened["run"]["id"];
    assert_eq!(items(&opened["frame"]["nodes"]).len(), 4, "{opened}");
    let act = |action: Value| {
        let now = page.call(json!({ "op": "frame", "run": run }))["frame"]["at_us"].take();
        page.call(json!({ "op": "act", "run": run, "at_us": now, "actions": [action] }));
    };
    act(json!({ "create-topic": { "topic": "t", "replicas": [[1, 2, 3]] } }));
    page.frame(run, "the topic", |frame| frame["partition"]["leader"] == 1);

    let (_, mut client) = connect_to_leader(bootstrap.split(',').next().unwrap(), "t");
    produce(&mut client, "t", 0, &[b"<img src=x>"]);
    let frame = page.frame(run, "the record on every replica", |frame| {
        let cells = items(&frame["partition"]["replicas"]).iter().map(|it| &it["cells"][0]);
        cells.filter(|it| it["value"] == "<img src=x>" && it["acknowledged"] == true).count() == 3
    });
    assert!(items(&frame["clients"]).iter().any(|client| client["kind"] == "producer"), "{frame}");
    // An arrow lasts two seconds, so on a slow machine only an earlier frame has it.
    let mut times = (0..=frame["at_us"].as_u64().unwrap()).rev().step_by(1_000_000);
    let has_arrow = times.any(|at_us| {
        let frame = page.call(json!({ "op": "frame", "run": run, "at_us": at_us }))["frame"].take();
        items(&frame["arrows"]).iter().any(|arrow| arrow["api"] == "Produce")
    });
    assert!(has_arrow, "{frame}");
    act(json!({ "consume": { "topic": "t" } }));
    page.frame(run, "the consumer's position and a parked follower", |frame| {
        items(&frame["clients"]).iter().any(|client| client["position"] == 1)
            && items(&frame["partition"]["replicas"]).iter().any(|it| it["parked"].is_object())
    });

    act(json!({ "kill": 1 }));
    page.frame(run, "a new leader", |frame| {
        frame["nodes"][0]["state"] == "down" && frame["partition"]["leader"].as_i64() > Some(1)
    });
    // A restarted node streams its events again.
    act(json!({ "start": 1 }));
    retry("the restarted node's events", || {
        let request = json!({ "op": "events", "run": run, "level": "all", "count": 500 });
        let events = page.call(request)["events"].take();
        ensure!(items(&events).iter().any(|it| it["kind"] == "LogRecovered"), "{events}");
        Ok(())
    });
    act(json!({ "cut": { "from": 2, "to": 3 } }));
    page.frame(run, "the cut", |frame| frame["faults"][0]["kind"] == "cut");
    // An action in progress does not delay the shutdown.
    act(json!({ "sleep": TIMEOUT.as_millis() as u64 * 2 }));
    up.interrupt();
}

#[test]
fn up_lab_finds_an_off_screen_duplicate_and_leaves_the_users_journal_alone() {
    let _permit = permit::shared();
    let mut up = Process::up(&["--lab", "--port", "0", "--brokers", "1"]);
    let page = Page::of(&mut up);
    let stdout = up.stdout();
    let bootstrap = stdout.lines().next().unwrap().strip_prefix("ready bootstrap=").unwrap();
    let control = |line, body| page.send(line, "Content-Type: application/json\r\n", body);
    let connect = || connect_to_leader(bootstrap, "t").1;
    produce(&mut connect(), "t", 0, &[b"first"]);
    assert_eq!(control("GET /journal", "").status, 409);
    assert_eq!(control("POST /journal", "{}").status, 200);
    assert!(!control("GET /journal", "").body.contains("first"));
    assert_eq!(control("DELETE /journal", "").status, 200);

    let fault = r#"{"client-fault": {"action": "drop-response", "api": "Produce", "count": 1}}"#;
    assert_eq!(control("POST /actions", fault).status, 200);
    assert!(connect().produce("t", 0, -1, batch_of(&[b"twice"]).unwrap(), TIMEOUT).is_err());
    produce(&mut connect(), "t", 0, &[b"twice"]);
    produce(&mut connect(), "t", 0, &[&b"filler"[..]; 100]);
    retry("the duplicate in the timeline", || {
        let view = page.call(json!({ "op": "clients", "run": 1 })).to_string();
        ensure!(view.contains("offsets 1 and 2") && view.contains("offsets 3 to 102"), "{view}");
        Ok(())
    });
    page.frame(&json!(1), "the duplicate in the counters", |frame| {
        frame["counters"]["duplicated"] == 1 && frame["counters"]["unchecked"].is_null()
    });
    up.interrupt();
}

#[test]
fn a_trace_of_real_nodes_becomes_one_page_in_which_its_text_is_not_markup() {
    let _permit = permit::shared();
    let dir = tempfile::tempdir().unwrap();
    let trace = dir.path().join("<img src=x>.jsonl").to_str().unwrap().to_owned();
    let setting = format!("highwater.trace.file={trace}");
    let up = Process::up(&["--port", "0", "--brokers", "1", "--set", &setting]);
    let stdout = up.stdout();
    assert!(stdout.contains("--lab") && !stdout.contains("ready lab="), "{stdout}");
    let bootstrap = stdout.lines().next().unwrap().strip_prefix("ready bootstrap=").unwrap();
    produce(&mut connect_to_leader(bootstrap, "t").1, "t", 0, &[b"a"]);
    up.interrupt();

    let lines = std::fs::read_to_string(&trace).unwrap();
    let produced = lines.lines().find(|line| line.contains("ProduceAnswered")).expect("an event");
    assert!(produced.contains(r#""request":{"client_id":"#), "{produced}");
    let hostile = "</noscript></script><img src=x>";
    std::fs::write(&trace, lines.replace("\"t-0\"", &format!("\"{hostile}-0\""))).unwrap();
    let output = highwater(&["trace", &trace, "--to", "html"]);
    let page = text(&output.stdout);
    assert!(output.status.success() && !page.contains("<img src=x"), "{output:?}");
    let archive = page.split_once("id=\"lab-recording\">").expect("a recording").1;
    let archive: Value = serde_json::from_str(archive.split_once("</script>").unwrap().0).unwrap();
    assert_eq!(archive["hello"]["source"], "trace");
    let names = items(&archive["partitions"]).iter().map(|it| &it["summary"]["name"]);
    assert!(names.clone().any(|name| *name == format!("{hostile}-0")), "{:?}", names.count());
}
