"""Checks that `highwater explore` finds every planted bug, and nothing in the correct programs.

The parts are:
  bugs          searches each faulty program with the aimed faults, and replays every finding
                three times as it is and once with the repair
  warnings      searches each program that deserves a warning, replays that in the same way with
                --strict, and searches the repair
  correct       divides --runs among the repaired programs and the copiers
  busy          does the same with keyed input, while every core is busy
  deep          tries every single fault on a few correct programs
  random        divides --random-runs among the repaired programs and the copiers, half of them
                while every core is busy; a finding is true if it reproduces on Apache Kafka
  applications  does what `bugs --first` and `correct` do for the applications that are made of
                services, and checks which service each finding blames
  frameworks    searches the quick-start copiers of frameworks with the aimed faults, and
                compares the findings with those expected; most run only if they are named
  clients       runs the reproducer of each bug in a client, without and with its workaround; it
                runs only if it is named

A correct program may get only the warnings that are listed as true for it.
With --kafka, every finding must also reproduce on Apache Kafka, and the replays run there.
"""

import argparse
import json
import math
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
PARTS = ("bugs", "warnings", "correct", "busy", "deep", "random", "applications", "frameworks")
NO_VERDICT = 2
REPLAYS = 3
WARNING_RUNS = 16
# More than any program has single faults.
DEEP_RUNS = 1000
# Some bugs in clients are races, which about half of the runs meet.
REPRODUCER_RUNS = 8
VIOLATION = re.compile(r"FAILED: .*; read \d+ record|because of --strict", re.DOTALL)


@dataclass(frozen=True)
class Program:
    name: str
    file: str | None = "copier.yaml"
    guarantee: str = "at-least-once"
    # The violation that the planted bug causes. A copier has none.
    violation: str | None = None
    has_database: bool = False
    id: str = "value"
    is_deep: bool = False
    # Further options of a search. A replay does without them.
    options: tuple[str, ...] = ()
    # Whether it runs without being named.
    is_default: bool = True

    def is_in(self, part: str) -> bool:
        parts = {"bugs": self.violation is not None, "deep": self.is_deep}
        return parts.get(part, part in ("correct", "busy", "random"))

    def check_blame(self, finding: dict[str, Any]) -> None:
        """Raises `ProofError` if the finding blames the wrong part. A program has only one."""

    def command(self, *, repaired: bool) -> list[str]:
        """The options that searches and replays share, and the program."""
        words = ["--", str(HERE / "run"), self.name]
        if self.has_database:
            table = shlex.join([sys.executable, str(HERE / "python/invoice_table.py")])
            hooks = [f"--{action}={table} {action} invoices.db" for action in ("reset", "check")]
            words = [*hooks, *words, "invoices.db"]
        return [*words, "--repaired"] if repaired else words


def shell_command(program: str, *, repaired: bool = False) -> str:
    return shlex.join([str(HERE / "run"), program, *(["--repaired"] if repaired else [])])


@dataclass(frozen=True)
class Application(Program):
    """Programs that are each started with `--service`."""

    file: str | None = "topics.yaml"
    violation: str | None = "lost"
    id: str = "/order"
    # The program of each service. The last one has the bug.
    services: dict[str, str] = field(default_factory=dict)
    workload: str | None = None
    check: str | None = None

    def is_in(self, part: str) -> bool:
        return part == "applications"

    def check_blame(self, finding: dict[str, Any]) -> None:
        *_, faulty = self.services
        if finding["service"] != faulty:
            raise ProofError(f"the finding blames the service {finding['service']}, not {faulty}")

    def command(self, *, repaired: bool) -> list[str]:
        words = [
            f"--service={name}={shell_command(program, repaired=repaired)}"
            for name, program in self.services.items()
        ]
        hooks = {"workload": self.workload, "check": self.check}
        return words + [f"--{hook}={shell_command(name)}" for hook, name in hooks.items() if name]


class WrappedPipeline(Application):
    """The pipeline's stages under one shell, which exits as soon as either does."""

    def check_blame(self, finding: dict[str, Any]) -> None:
        text = finding["explanation"]
        if "shipping" not in text or "billing" in text:
            raise ProofError(f"the finding must name the group shipping, and not billing: {text}")

    def command(self, *, repaired: bool) -> list[str]:
        stages = [shell_command(program, repaired=repaired) for program in self.services.values()]
        return ["--", "bash", "-c", " & ".join([*stages, "wait -n"])]


@dataclass(frozen=True)
class Framework(Program):
    """A quick-start copier. Its `violation`, if it has one, is due to the framework's defaults."""

    is_default: bool = False

    def is_in(self, part: str) -> bool:
        return part == "frameworks"

    def command(self, *, repaired: bool) -> list[str]:
        return ["--", str(HERE / "frameworks/run"), self.name]


@dataclass(frozen=True)
class Misbehaving(Program):
    """A program whose output is right, but whose planted bug deserves a warning."""

    warning: str = ""

    def is_in(self, part: str) -> bool:
        return part == "warnings"


def input_options(file: str, key: str) -> tuple[str, ...]:
    return f"--input=orders={HERE / file}", f"--input-key={key}"


STAGES = {"pay": "pay.py", "ship": "ship.py"}
PROGRAMS = [
    Program("commit_before_flush.py", violation="lost", is_deep=True),
    Program("auto_commit.py", violation="lost"),
    Program("ignored_delivery_errors.py", file=None, violation="lost", is_deep=True),
    Program("acks_one.py", file=None, violation="lost"),
    Program("database_after_commit.py", violation="check-failed", has_database=True),
    Program("OffsetsOutsideTransaction.java", guarantee="exactly-once", violation="duplicated"),
    Program("AbortWithoutRewind.java", guarantee="exactly-once", violation="lost"),
    Program("ReorderedRetries.java", file="documents.yaml", violation="reordered"),
    Program("AcceptBeforeFlush.java", file="share.yaml", violation="lost"),
    Program("swallowed_exception.js", violation="lost"),
    Program("commit_on_shutdown.py", violation="lost"),
    Program("commit_on_revocation.py", violation="lost"),
    Program("skipped_batch.py", violation="lost"),
    Program("stopped_consumer.js", violation="no-progress"),
    Program("duplicated_retries.js", file=None, guarantee="exactly-once", violation="duplicated"),
    Program("StreamsCopier.java", guarantee="exactly-once"),
    Program("librdkafka_copier.py", guarantee="exactly-once"),
    Program("aiokafka_copier.py", guarantee="exactly-once"),
    Program("kafkajs_copier.js", guarantee="exactly-once"),
    Program("franz_copier.go", guarantee="exactly-once", is_deep=True),
    Program("franz_share_copier.go", file="share.yaml", is_deep=True),
    Program("dead_letter_copier.py", id="/order"),
    Misbehaving("panicking_producer.go", file=None, warning="crashed"),
    Misbehaving("no_retries.py", file=None, warning="gave-up"),
    Misbehaving("endless_shutdown.py", warning="shutdown-hangs"),
    Misbehaving("spinning_producer.py", file=None, warning="busy-loop"),
    Misbehaving("counted_offsets.py", warning="protocol"),
    Application("http", services={"api": "order_api.py"}, workload="post_orders.py"),
    Application(
        "outbox",
        services={"api": "outbox_api.py", "relay": "outbox_relay.py"},
        workload="post_orders.py",
    ),
    Application("pipeline", services=STAGES, options=input_options("orders.jsonl", "customer")),
    WrappedPipeline("wrapper", services=STAGES, options=input_options("orders.jsonl", "customer")),
    Application(
        "aggregator",
        services={"totals": "totals.py"},
        check="check_totals.py",
        violation="check-failed",
        id="value",
        options=(*input_options("orders.csv", "customer"), "--check-only"),
    ),
    Application(
        "dead-letters",
        services={"invoicer": "invoicer.py"},
        options=(*input_options("orders.jsonl", "order"), "--dead-letter=dead-letters"),
    ),
    Framework("watermill", violation="lost", is_default=True),
    Framework("faststream", violation="lost", is_default=True),
    Framework("bytewax", violation="lost"),
    Framework("nestjs", violation="no-progress"),
    Framework("quix-streams"),
    Framework("kafka-streams"),
    Framework("spring-kafka", violation="lost"),
    Framework("kafka-connect", violation="no-progress", options=("--output-topic=invoices",)),
]
# The warnings that repaired programs deserve, by id and explanation. explore-results.md says why.
TRUE_WARNINGS = {
    r"gave-up.* request: Offset(Commit|Fetch) ": (
        "commit_before_flush.py",
        "database_after_commit.py",
        "commit_on_shutdown.py",
        "commit_on_revocation.py",
        "skipped_batch.py",
        "librdkafka_copier.py",
        "dead_letter_copier.py",
        "endless_shutdown.py",
        "counted_offsets.py",
        "pipeline",
        "aggregator",
        "dead-letters",
    ),
    r"gave-up.* request: EndTxn ": ("kafkajs_copier.js",),
    r"gave-up.* request: (JoinGroup|SyncGroup|OffsetFetch) ": ("stopped_consumer.js",),
    r"gave-up.* request: TxnOffsetCommit .* broker stopped": ("franz_copier.go",),
    r"busy-loop: .* connections in ": ("aiokafka_copier.py",),
}


class ProofError(Exception):
    """A program did not get the result that it should."""


@dataclass(frozen=True)
class Workspace:
    """Runs Highwater in a directory that keeps its output."""

    binary: Path
    directory: Path
    # The option of `scenario run` that selects the cluster of a replay.
    backend: str

    def at(self, name: str) -> Workspace:
        """An empty subdirectory."""
        directory = self.directory / name
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        return replace(self, directory=directory)

    def run(self, arguments: list[str]) -> int:
        with (
            (self.directory / "stdout").open("w") as out,
            (self.directory / "stderr").open("w") as err,
        ):
            command = [str(self.binary), *arguments]
            return subprocess.call(command, cwd=self.directory, stdout=out, stderr=err)

    def explore(self, program: Program, options: list[str], *, repaired: bool) -> dict[str, Any]:
        file = [str(HERE / program.file)] if program.file else []
        options = [*file, "--guarantee", program.guarantee, "--id", program.id, "--json", *options]
        confirms = self.backend == "--kafka" or "--only=random" in program.options
        options += [*program.options, *(["--confirm=kafka"] if confirms else [])]
        status = self.run(["explore", *options, *program.command(repaired=repaired)])
        summary: dict[str, Any] = json.loads((self.directory / "stdout").read_text() or "{}")
        # A random run can meet a rare race in the client. The search reports no finding for it.
        if status == NO_VERDICT and "--only=random" in options and summary.get("unconfirmed"):
            return summary
        if status not in (0, 1):
            raise ProofError(f"the search exited with {status}")
        if status != bool(summary["findings"]):
            raise ProofError(f"exit status {status} with {len(summary['findings'])} findings")
        for finding in summary["findings"]:
            if confirms and not finding["kafka"]["reproduced"]:
                raise ProofError(f"Kafka does not confirm '{finding['title']}': {finding['kafka']}")
        return summary

    def fails(self, file: Path, command: list[str]) -> bool:
        """Replays a finding. A run that fails for another reason than its output is an error."""
        status = self.run(["scenario", "run", str(file), self.backend, *command])
        printed = (self.directory / "stdout").read_text(errors="replace")
        if status != 0 and (status != 1 or not VIOLATION.search(printed)):
            raise ProofError(f"{self.directory.name} ended without a verdict on the output")
        return status == 1


def find_bug(workspace: Workspace, program: Program, options: list[str]) -> str:
    started = time.monotonic()
    summary = workspace.explore(program, [*options, "--only=aimed"], repaired=False)
    seconds = time.monotonic() - started
    findings = summary["findings"]
    if program.violation not in [finding["kind"] for finding in findings]:
        raise ProofError(f"no '{program.violation}' finding in {summary['coverage']['runs']} runs")
    first = min(finding["seconds"] for finding in findings)
    lines = [
        f"first finding at {first:.0f} s, {summary['coverage']['runs']} runs in {seconds:.0f} s"
    ]
    for finding in findings:
        program.check_blame(finding)
        failures = replay(workspace, program, f"finding-{finding['number']}")
        lines.append(f"{finding['title']} (fails {failures} of {REPLAYS} replays, passes repaired)")
    return "\n    ".join(lines)


def find_warning(workspace: Workspace, program: Misbehaving) -> str:
    """Its bug can also have a finding, but a warning must not change the exit status."""
    summary = workspace.explore(program, ["--runs", str(WARNING_RUNS)], repaired=False)
    warning = next((it for it in summary["warnings"] if it["id"] == program.warning), None)
    if warning is None:
        raise ProofError(f"no warning '{program.warning}' in {summary['coverage']['runs']} runs")
    failures = replay(workspace, program, f"warning-{warning['number']}", "--strict")
    repair, _ = find_nothing(workspace.at("repaired"), program, WARNING_RUNS)
    return f"{warning['title']} (fails {failures} of {REPLAYS} replays); repaired, {repair}"


def replay(workspace: Workspace, program: Program, finding: str, *options: str) -> int:
    """Returns how many replays failed."""
    file = workspace.directory / "findings" / f"{finding}.yaml"

    def fails(attempt: int) -> bool:
        name = f"replay-{attempt}" if attempt else "repaired"
        command = [*options, *program.command(repaired=not attempt)]
        return workspace.at(f"{finding}-{name}").fails(file, command)

    with ThreadPoolExecutor(REPLAYS + 1) as pool:
        repair_fails, *results = pool.map(fails, range(REPLAYS + 1))
    if sum(results) < 2:
        raise ProofError(f"{finding} fails only {sum(results)} of {REPLAYS} replays")
    if repair_fails:
        raise ProofError(f"{finding} also fails with the repair")
    return sum(results)


def run_reproducers(root: Workspace) -> int:
    """Returns the number of reproducers with a wrong result.

    The first line of each has its command. Its last flag, if it has one, turns
    the program's workaround off.
    """
    failures = 0
    for file in sorted((HERE / "reproducers").glob("*.yaml")):
        _, name, *flags = file.read_text().splitlines()[0].split(" -- ")[1].split()
        workspace = root.at(f"clients/{file.stem}")
        command = ["--", str(HERE / "run"), name, *flags[:-1]]
        repaired = workspace.at("repaired")
        result = f"reproduced, and passes {REPLAYS} runs with the workaround"
        if not any(workspace.fails(file, [*command, *flags[-1:]]) for _ in range(REPRODUCER_RUNS)):
            result = "FAILED: not reproduced"
        elif not flags:
            result = "reproduced; the program has no workaround"
        elif any(repaired.fails(file, [*command, "--repaired"]) for _ in range(REPLAYS)):
            result = "FAILED: it also fails with the workaround"
        failures += result.startswith("FAILED")
        print(f"clients {file.stem}: {result}", flush=True)
    return failures


def is_true(warning: dict[str, Any], program: Program) -> bool:
    text = f"{warning['id']}: {warning['explanation']}"
    patterns = [pattern for pattern, names in TRUE_WARNINGS.items() if program.name in names]
    return any(re.match(pattern, text) for pattern in patterns)


def find_nothing(workspace: Workspace, program: Program, runs: int) -> tuple[str, list[str]]:
    """Returns the result, and the category of each run that passed with all its faults hit."""
    started = time.monotonic()
    is_random = "--only=random" in program.options
    options = ["--runs", str(runs), *([] if is_random else ["--only=aimed"])]
    has_repair = program.violation is not None or isinstance(program, Misbehaving)
    summary = workspace.explore(program, options, repaired=has_repair)
    # Faults that follow each other exhaust any number of retries, so no list could be complete.
    false = [it for it in summary["warnings"] if not (is_random or is_true(it, program))]
    # Kafka has confirmed each finding of a random run.
    findings = "; ".join(f"{it['id']}: {it['title']}" for it in summary["findings"] + false)
    if findings and not is_random:
        raise ProofError(findings)
    coverage = summary["coverage"]
    passed = [plan["category"] for plan in coverage["plans"] if plan["outcome"] == "passed"]
    if len(passed) * 2 < len(coverage["plans"]) - coverage["not_run"]:
        raise ProofError(f"only {len(passed)} of {coverage['runs']} runs tested anything")
    counts = ", ".join(f"{coverage[key]} {key}" for key in ("passed", "not_hit", "inconclusive"))
    warnings = "".join(f"; {warning['id']}" for warning in summary["warnings"])
    warnings += "".join(f"; unconfirmed {it['id']}" for it in summary["unconfirmed"])
    result = f"true on Kafka ({findings})" if findings else "no finding"
    return f"{result}: {counts} in {time.monotonic() - started:.0f} s{warnings}", passed


def search_framework(workspace: Workspace, framework: Framework) -> str:
    if subprocess.call([HERE / "frameworks/build", framework.name]) != 0:
        raise ProofError("it could not be built")
    started = time.monotonic()
    summary = workspace.explore(framework, ["--only=aimed"], repaired=False)
    findings, seconds = summary["findings"], time.monotonic() - started
    lines = [f"{summary['coverage']['runs']} runs in {seconds:.0f} s"]
    lines += [f"{it['kind']}: {it['title']}" for it in findings] or ["no finding"]
    result = "\n    ".join(lines)
    if {finding["kind"] for finding in findings} != {framework.violation} - {None}:
        raise ProofError(f"expected {framework.violation or 'no finding'}, but got {result}")
    return result


@contextmanager
def busy_cores(count: int) -> Iterator[None]:
    # A loop also ends if this process is killed.
    loop = f"import os\nwhile os.getppid() == {os.getpid()}: pass"
    processes = [subprocess.Popen([sys.executable, "-c", loop]) for _ in range(count)]
    try:
        yield
    finally:
        for process in processes:
            process.kill()
            process.wait()


def run_part(part: str, root: Workspace, programs: list[Program], args: argparse.Namespace) -> int:
    """Returns the number of programs with a wrong result."""
    started, failures, passed = time.monotonic(), 0, 0
    for index, program in enumerate(programs):
        workspace = root.at(f"{part}/{program.name}")
        if part == "busy" and program.file == "copier.yaml":
            program = replace(program, file="keyed.yaml")
        try:
            if isinstance(program, Framework):
                result = search_framework(workspace, program)
            elif isinstance(program, Misbehaving):
                result = find_warning(workspace, program)
            elif part == "bugs":
                result = find_bug(workspace, program, ["--max-findings=1"] if args.first else [])
            elif part == "deep":
                result, categories = find_nothing(workspace, program, DEEP_RUNS)
                passed += len(categories)
            else:
                # A run that tested nothing does not count, so later programs make up for it.
                runs = max(1, math.ceil((args.runs - passed) / (len(programs) - index)))
                result, categories = find_nothing(workspace, program, runs)
                passed += len(categories)
                # The last application makes up for its own.
                is_last = isinstance(program, Application) and program is programs[-1]
                while is_last and passed < args.runs:
                    workspace = workspace.at("more")
                    more, categories = find_nothing(workspace, program, args.runs - passed)
                    result += f"; {more}"
                    passed += len(categories)
        except ProofError as error:
            result = f"FAILED: {error}; see {workspace.directory}"
            failures += 1
            # Later programs need not make up for this one.
            passed += args.runs // len(programs)
        print(f"{part} {program.name}: {result}", flush=True)
    total = (
        "" if part in ("bugs", "warnings", "frameworks") or failures else f", {passed} runs passed"
    )
    seconds = time.monotonic() - started
    print(f"{part}: {failures} of {len(programs)} programs failed{total}, {seconds:.0f} s\n")
    return failures


def run_applications(root: Workspace, programs: list[Program], args: argparse.Namespace) -> int:
    """Returns the number of wrong results."""
    root = replace(root, directory=root.directory / "applications")
    # Their ports and files belong to one run, so runs can overlap despite --workload and --check.
    programs = [replace(program, options=(*program.options, "--jobs=4")) for program in programs]
    failures = run_part("bugs", root, programs, argparse.Namespace(runs=args.runs, first=True))
    if repaired := [program for program in programs if not isinstance(program, WrappedPipeline)]:
        failures += run_part("correct", root, repaired, args)
    return failures


def with_random_runs(program: Program, seed: int) -> Program:
    """A copier gets enough input for a long run, with keys whose order is checked."""
    options = (*program.options, "--only=random", f"--seed={seed}")
    # The database's check knows only the orders of copier.yaml.
    if program.file != "copier.yaml" or program.has_database:
        return replace(program, options=options)
    orders = input_options("reports/orders.jsonl", "amount")
    return replace(program, file="topics.yaml", options=(*options, *orders))


def run_random(root: Workspace, programs: list[Program], args: argparse.Namespace) -> int:
    """Returns the number of wrong results."""
    failures, half = 0, argparse.Namespace(runs=math.ceil(args.random_runs / 2))
    for half_number, cores in enumerate((0, os.cpu_count() or 2), 1):
        # Programs with one seed would get nearly the same runs.
        flowing = [with_random_runs(it, 2 * at + half_number) for at, it in enumerate(programs)]
        with busy_cores(cores):
            failures += run_part(f"random-{half_number}", root, flowing, half)
    return failures


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("names", nargs="*", metavar="PART|PROGRAM", help="default: all")
    parser.add_argument("--binary", type=Path, required=True, help="the highwater binary")
    parser.add_argument("--out", type=Path, default=HERE.parents[1] / "target/explore/proof")
    parser.add_argument("--runs", type=int, default=300, help="per part that divides runs")
    parser.add_argument("--random-runs", type=int, default=500, help="in the part `random`")
    parser.add_argument("--first", action="store_true", help="end a search at its first finding")
    parser.add_argument("--kafka", action="store_true", help="replay on Apache Kafka")
    args = parser.parse_intermixed_args()
    known = [*PARTS, "clients", *(program.name for program in PROGRAMS)]
    if unknown := [name for name in args.names if name not in known]:
        parser.error(f"unknown name {unknown[0]}; the names are: {' '.join(known)}")

    root = Workspace(
        args.binary.resolve(), args.out.resolve(), "--kafka" if args.kafka else "--real"
    )
    selected = [program for program in PROGRAMS if program.name in args.names]
    selected = selected or [program for program in PROGRAMS if program.is_default]
    has_clients = "clients" in args.names
    parts = [part for part in PARTS if part in args.names] or ([] if has_clients else list(PARTS))
    parts = [part for part in parts if any(program.is_in(part) for program in selected)]
    if not parts and not has_clients:
        parser.error("none of these programs is in these parts")
    failures = run_reproducers(root) if has_clients else 0
    for part in parts:
        programs = [program for program in selected if program.is_in(part)]
        if part in ("applications", "random"):
            failures += (run_random if part == "random" else run_applications)(root, programs, args)
            continue
        with busy_cores((os.cpu_count() or 2) if part == "busy" else 0):
            failures += run_part(part, root, programs, args)
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
