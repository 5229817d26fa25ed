"""Record a released binary's commands, HTTP APIs, and the files and links that it gives users."""

import contextlib
import itertools
import json
import re
import subprocess
import tempfile
import urllib.request
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from binary import archive, run, running

CONTROL = "127.0.0.1:17080"
METRICS_PORT = 17404
DURABILITY = Path(__file__).resolve().parents[2] / "docs/reference/durability.md"
WAIT = {"max_wait_ms": 30_000}
# The test replays these in order, and compares the keys of the responses.
REQUESTS: list[tuple[str, object]] = [
    ("POST /actions/create-topic", {"topic": "pinned", "replicas": [[1, 2, 3]]}),
    ("POST /journal", {}),
    ("POST /actions/produce", {"topic": "pinned", "values": ["a", "b"]}),
    ("GET /journal", None),
    ("DELETE /journal", None),
    ("GET /actions", None),
    ("POST /actions/wait", {"topic": "pinned", "high_watermark": 2}),
    ("POST /actions/read-replica", {"topic": "pinned"}),
    ("POST /actions", {"poll": {"topic": "pinned"}}),
    ("POST /actions/share-fetch", {"topic": "jobs", "group": "workers", "consumer": "C", **WAIT}),
    ("POST /faults/move-leader", {"topic": "pinned"}),
    ("POST /faults/slow", {"from": 1, "to": 2, "latency_ms": 1, "name": "slow"}),
    ("POST /faults/hold", {"message": "AlterPartition"}),
    ("POST /faults/client", {"action": "error", "api": "Produce", "error": "REQUEST_TIMED_OUT"}),
    ("POST /faults/slow-disk", {"node": 3, "latency_ms": 1}),
    ("GET /faults", None),
    ("GET /cluster", None),
    ("POST /faults/repair-disk", {"node": 3}),
    ("POST /faults/release", {"name": "slow"}),
    ("POST /faults/heal", {}),
    ("POST /faults/kill", {"node": 3}),
    ("POST /faults/start", {"node": 3}),
]
# Each list of actions is performed on the lab's default cluster, and shared as a link.
LAB_RUNS: list[list[object]] = [
    [{"produce": {"topic": "orders", "values": ["a", "\u00e9 <b>"]}}],
    [{"produce": {"topic": "orders", "values": ["a"]}}, {"kill": 3}, {"start": 3}],
    [{"isolate": 3}, {"produce": {"topic": "orders", "values": ["a"], "acks": 1}}, "heal"],
]


def write_lines(path: Path, lines: Iterable[str]) -> None:
    path.write_text("".join(f"{line}\n" for line in lines))


def flags(binary: Path, *command: str) -> Iterator[str]:
    """Yield each subcommand, and each of its flags followed by VALUE if it takes one."""
    text = run(binary, *command, "-h")
    if command:
        yield " ".join(command)
    for flag, value in re.findall(r"^  (?:-\w,|   ) (--[\w-]+)( \[?<)?", text, re.MULTILINE):
        if flag != "--help":
            yield " ".join([*command, flag]) + " VALUE" * bool(value)
    commands = text.partition("Commands:\n")[2].partition("\n\n")[0]
    for name in re.findall(r"^  ([\w-]+)", commands, re.MULTILINE):
        if name != "help":
            yield from flags(binary, *command, name)


def scenario_ids_and_names(binary: Path) -> list[tuple[str, str]]:
    return re.findall(r"^(\S+)  +\S+  +(\S+/\S+)  ", run(binary, "scenario", "list"), re.MULTILINE)


def lesson_names(binary: Path) -> list[str]:
    """The names in the order of their numbers, which is not that of the tracks."""
    text = run(binary, "lesson", "list")
    lessons = re.findall(r"^\S+  (\S+) .*\(id (\d+)\)$", text, re.MULTILINE)
    return [name for name, _ in sorted(lessons, key=lambda lesson: int(lesson[1]))]


def record_commands(binary: Path, output: Path) -> None:
    write_lines(output / "flags.txt", flags(binary))
    write_lines(output / "scenarios.txt", itertools.chain(*scenario_ids_and_names(binary)))
    write_lines(output / "lessons.txt", lesson_names(binary))
    (output / "lesson-list.txt").write_text(run(binary, "lesson", "list"))
    trace = str(output / "trace.jsonl")
    run(binary, "scenario", "run", "X01", "--trace", trace)
    (output / "history.jsonl").write_text(run(binary, "trace", trace, "--to", "history"))


def record_files(binary: Path, output: Path) -> None:
    """Archive the scenario and lesson files that users are told to start from."""
    with tempfile.TemporaryDirectory() as name:
        scenarios, lessons = Path(name, "scenarios"), Path(name, "lessons")
        scenarios.mkdir()
        lessons.mkdir()
        run(binary, "scenario", "new", "template.yaml", directory=scenarios)
        for _, scenario in scenario_ids_and_names(binary):
            # Scenarios that are Rust scripts have no file.
            with contextlib.suppress(subprocess.CalledProcessError):
                text = run(binary, "scenario", "show", scenario)
                (scenarios / f"{scenario.replace('/', '-')}.yaml").write_text(text)
        for lesson in lesson_names(binary):
            (lessons / f"{lesson}.yaml").write_text(run(binary, "lesson", "show", lesson))
        archive(Path(name), output / "files.tar.gz")


def send(address: str, route: str, body: object = None) -> str:
    method, path = route.split()
    data = None if body is None else json.dumps(body).encode()
    headers = {"Content-Type": "application/json"}
    request = urllib.request.Request(f"http://{address}{path}", data, headers, method=method)
    with urllib.request.urlopen(request) as response:
        return str(response.read().decode())


def perform(action: str, arguments: object) -> dict[str, Any]:
    """Perform an action through the control API, and return its outcome."""
    return dict(json.loads(send(CONTROL, "POST /actions", {action: arguments})))


def record_control_api(output: Path) -> None:
    paths = json.loads(send(CONTROL, "GET /openapi.json"))["paths"]
    methods = ("get", "post", "delete")
    routes = [f"{m.upper()} {path}" for path in paths for m in methods if m in paths[path]]
    write_lines(output / "routes.txt", routes)
    page = send(f"127.0.0.1:{METRICS_PORT}", "GET /metrics")
    write_lines(output / "metrics.txt", re.findall(r"^# TYPE (.*)", page, re.MULTILINE))
    exchanges = (
        {"route": route, "body": body, "response": json.loads(send(CONTROL, route, body))}
        for route, body in REQUESTS
    )
    write_lines(output / "responses.jsonl", map(json.dumps, exchanges))


class Lab:
    """The JSON API of `highwater lab`."""

    def __init__(self, address: str) -> None:
        self.address = address

    def call(self, op: str, **arguments: object) -> dict[str, Any]:
        response = dict(json.loads(send(self.address, "POST /api", {"op": op, **arguments})))
        if "error" in response:
            raise RuntimeError(response["error"])
        return response

    def advance(self, shown: dict[str, Any], to_us: int) -> dict[str, Any]:
        while (shown := self.call("frame", run=shown["run"]["id"], at_us=to_us))["busy"]:
            pass
        return shown

    def share(self, shown: dict[str, Any]) -> dict[str, Any]:
        """A link to the run, and what the link must show."""
        run, frame = shown["run"], shown["frame"]
        expected = {f"/run/{key}": run[key] for key in ("seed", "bugs", "rules")}
        expected |= {f"/frame/{key}": frame[key] for key in ("at_us", "counters")}
        expected |= {
            f"/frame/partition/{key}": frame["partition"][key] for key in ("name", "leader")
        }
        return {**self.call("share", run=run["id"], at_us=frame["at_us"]), "shows": expected}

    def links(self, comparisons: list[str]) -> Iterator[dict[str, Any]]:
        for seed, actions in enumerate(LAB_RUNS):
            shown = self.call("open", seed=seed, rules="kafka" if seed % 2 else "highwater")
            for action in actions:
                at_us = shown["frame"]["at_us"]
                shown = self.call("act", run=shown["run"]["id"], at_us=at_us, actions=[action])
                shown = self.advance(shown, at_us + 5_000_000)
            yield self.share(shown)
        # The tables link to counterexamples, which the lab shows as lessons.
        link = re.findall(
            r"^\[elr-3-2-acks-all\]: \S+#run=(\S+)", DURABILITY.read_text(), re.MULTILINE
        )[0]
        run = self.call("open", link=link)["run"]
        yield {"link": link, "shows": {f"/run/{key}": run[key] for key in ("title", "rules")}}
        for comparison in comparisons:
            for shown in self.call("compare", id=comparison).values():
                yield self.share(self.advance(shown, 30_000_000))


def is_difference(binary: Path, bug: str) -> bool:
    """Whether Kafka still has the bug, so that `--rules` accepts its name."""
    command = [str(binary), "sim", f"--rules={bug}", "--help"]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def record_lab(binary: Path, output: Path) -> None:
    with running([str(binary), "lab", "--port=0"], output, "ready lab=") as ready:
        lab = Lab(ready.strip().partition("http://")[2])
        hello = lab.call("hello")
        comparisons = [each["id"] for each in hello["comparisons"]]
        names = {
            "lessons": [each["id"] for each in hello["lessons"]],
            "comparisons": comparisons,
            "bugs": [each["name"] for each in hello["bugs"]],
        }
        write_lines(output / "lab-names.json", [json.dumps(names, indent=2)])
        differences = (bug for bug in names["bugs"] if is_difference(binary, bug))
        write_lines(output / "differences.txt", differences)
        write_lines(output / "lab-links.jsonl", map(json.dumps, lab.links(comparisons)))
