"""Call a released binary's HTTP APIs, and record the files and links that it gives users."""

import contextlib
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
DURABILITY = Path(__file__).resolve().parents[2] / "docs/reference/durability.md"
WAIT = {"max_wait_ms": 30_000}
# Each list of actions is performed on the lab's default cluster, and shared as a link.
LAB_RUNS: list[list[object]] = [
    [{"produce": {"topic": "orders", "values": ["a", "\u00e9 <b>"]}}],
    [{"produce": {"topic": "orders", "values": ["a"]}}, {"kill": 3}, {"start": 3}],
    [{"isolate": 3}, {"produce": {"topic": "orders", "values": ["a"], "acks": 1}}, "heal"],
]


def write_lines(path: Path, lines: Iterable[str]) -> None:
    path.write_text("".join(f"{line}\n" for line in lines))


def scenario_ids_and_names(binary: Path) -> list[tuple[str, str]]:
    return re.findall(r"^(\S+)  +\S+  +(\S+/\S+)  ", run(binary, "scenario", "list"), re.MULTILINE)


def lesson_names(binary: Path) -> list[str]:
    """The names in the order of their numbers, which is not that of the tracks."""
    text = run(binary, "lesson", "list")
    lessons = re.findall(r"^\S+  (\S+) .*\(id (\d+)\)$", text, re.MULTILINE)
    return [name for name, _ in sorted(lessons, key=lambda lesson: int(lesson[1]))]


def record_trace(binary: Path, output: Path) -> None:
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


def record_lab(binary: Path, output: Path) -> None:
    with running([str(binary), "lab", "--port=0"], output, "ready lab=") as ready:
        lab = Lab(ready.strip().partition("http://")[2])
        comparisons = [each["id"] for each in lab.call("hello")["comparisons"]]
        write_lines(output / "lab-links.jsonl", map(json.dumps, lab.links(comparisons)))
