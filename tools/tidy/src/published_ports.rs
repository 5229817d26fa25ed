//! Examples and compose files publish ports on loopback only. Without an address, Docker publishes a
//! port on every interface, past the host's firewall.

use std::sync::LazyLock;

use regex::Regex;

use crate::{assert_none, paths, root};

/// The value is a list in brackets, or the lines of a list that follow.
const COMPOSE: &str = r"(?m)^ *ports: *(\[[^\]]*\]|(?:\n *- .*)+)";
const ENTRY: &str = r"[^\s,\[\]]*[0-9$][^\s,\[\]]*";
const COMMAND: &str = r#"docker"? (?:compose )?(?:run|create) .*"#;
const OPTION: &str = r" (?:(?:-[dit]*p|--publish)[ =](\S+)|(-P|--publish-all)\b)";
static PATTERNS: LazyLock<[Regex; 4]> =
    LazyLock::new(|| [COMPOSE, ENTRY, COMMAND, OPTION].map(|text| Regex::new(text).unwrap()));

/// The ports that `text` publishes, in `ports:` of a compose file or with `docker run`.
fn published_ports(text: &str) -> Vec<String> {
    if !text.contains("ports:") && !text.contains("docker") {
        return Vec::new();
    }
    let [compose, entry, command, option] = &*PATTERNS;
    let (text, mut ports) = (text.replace("\\\n", ""), Vec::new());
    for list in compose.captures_iter(&text) {
        ports.extend(entry.find_iter(&list[1]).map(|entry| entry.as_str().to_owned()));
    }
    for command in command.find_iter(&text) {
        let options = option.captures_iter(command.as_str());
        ports.extend(options.map(|option| option.extract::<1>().1[0].to_owned()));
    }
    ports.iter().map(|port| port.trim_matches(['"', '\'']).to_owned()).collect()
}

#[test]
fn ports_are_published_on_loopback_only() {
    let (mut problems, mut count) = (Vec::new(), 0);
    for path in paths().iter().filter(|path| !path.starts_with("testdata/")) {
        let bytes = std::fs::read(root().join(path)).unwrap();
        for port in published_ports(&String::from_utf8_lossy(&bytes)) {
            count += 1;
            if !port.starts_with("127.0.0.1:") {
                problems
                    .push(format!("{path} publishes {port} on every interface; add 127.0.0.1:"));
            }
        }
    }
    assert!(count > 0, "no published port was found");
    assert_none(&problems);
}

#[test]
fn each_way_to_publish_a_port_is_recognized() {
    for (text, expected) in [
        (r#"    ports: ["9092:9092", 127.0.0.1:1:2]"#, &["9092:9092", "127.0.0.1:1:2"][..]),
        ("ports:\n  - 9092\n  - '1:2'\nvolumes:\n  - a1:/b", &["9092", "1:2"]),
        ("docker run --rm -p 1:2 \\\n  --publish=3:4 -P image", &["1:2", "3:4", "-P"]),
        ("mkdir -p 9092", &[]),
    ] {
        assert_eq!(published_ports(text), expected, "{text}");
    }
}
