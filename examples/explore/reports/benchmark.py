"""Measures how many known bugs of clients and frameworks `highwater explore` finds.

A bug is found if the search of the affected version reports its symptom, and a plan of that
finding shows the symptom again with that version, but not with the fixed one. A search ends as soon
as that is so. A `gave-up` names the request and the error that caused it. If none of its plans
recurs, it counts unless a search of the fixed version has it too.
The parts are:
  benchmark  the bugs that were chosen by a rule; two thirds must be found
  earlier    the reports that earlier releases found; all must be found
  further    the bugs that were chosen once the search was final; any number may be found
  staged     runs the scenarios that show the benchmark's and the further bugs without a search
The last two run only if they are named.
"""

import argparse
import json
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
PARTS = ("benchmark", "earlier", "further", "staged")
INPUT = (f"--input=orders={HERE / 'orders.jsonl'}", "--input-key=order")
COPIER = (str(HERE.parent / "copier.yaml"),)
TOPICS = str(HERE.parent / "topics.yaml")
EXACTLY_ONCE = "--guarantee=exactly-once"
# The replays of a plan that was not rerun, and the fewest that the fixed version must pass.
REPLAYS = 6
MIN_REPLAYS = 3
STAGED_RUNS = 4
POLL_SECONDS = 2


@dataclass(frozen=True)
class Bug:
    name: str
    # A pattern for the start of its finding's id.
    symptom: str
    options: tuple[str, ...] = INPUT
    has_fix: bool = True
    # A pattern for its explanation, if either version can get that id for other reasons.
    text: str = ""
    # A pattern for a fault that it needs, if the fixed version has repaired other bugs too.
    fault: str = ""
    # What the fixed version prints when it gets past this bug, and meets another in the same run.
    next_bug: str | None = None


STALL = "stall|crash-loop"
LOSS = r"(?!stall|crash|gave-up|busy-loop|protocol|shutdown-hangs)"
BENCHMARK = [
    Bug("aiokafka-727", STALL, fault="JoinGroup|SyncGroup"),
    Bug("franz-go-650", STALL, fault="FindCoordinator"),
    Bug("franz-go-undone-seek", LOSS, (*INPUT, EXACTLY_ONCE)),
    Bug(
        "kafka-python-1701",
        f"{STALL}|busy-loop",
        fault="(?=.*compaction)(?=.*for each Fetch)",
        next_bug="last_offset = unpacked[-1].offset",
    ),
    Bug(
        "kafka-python-3098",
        "busy-loop",
        text="connections in|The last: ApiVersions",
        fault="ApiVersions|unreachable",
    ),
    Bug("kafka-python-3107", STALL, text="last request was OffsetForLeaderEpoch"),
    Bug("kafka-python-3108", "shutdown-hangs", ()),
    Bug("kafka-python-3131", STALL),
    Bug("kafkajs-1351", "gave-up", text=r"request: Fetch [^.]*REPLICA_NOT_AVAILABLE"),
    Bug("kafkajs-1402", STALL),
    Bug("kafkajs-1474", "gave-up", text=r"request: OffsetCommit [^.]*ILLEGAL_GENERATION"),
    Bug("librdkafka-3325", f"{STALL}|{LOSS}", (EXACTLY_ONCE,)),
    Bug("librdkafka-4804", STALL, fault="Metadata[^.]* with UNKNOWN_TOPIC_OR_PARTITION"),
    Bug("librdkafka-4964", "crashed"),
    Bug("platformatic-318", STALL, ()),
    Bug("platformatic-368", f"{STALL}|{LOSS}", fault="ListOffsets|OffsetFetch"),
    Bug("platformatic-376", "protocol", text="after its last heartbeat"),
    Bug("quix-1125", STALL, (*INPUT, "--output-topic=invoices")),
]
EARLIER = [
    Bug("aiokafka-1134", f"{STALL}|open-transaction", (*INPUT, EXACTLY_ONCE), fault="down"),
    Bug("faust-273", LOSS, COPIER),
    Bug("faust-517", "output-outside-transaction", (*COPIER, EXACTLY_ONCE), has_fix=False),
    Bug("franz-go-57", LOSS, COPIER),
    Bug("kafka-go-1332", LOSS, COPIER, has_fix=False, text="hidden-by-highwater-aborted"),
    Bug("librdkafka-4425", f"{STALL}|busy-loop", text="OffsetForLeaderEpoch"),
    Bug("librdkafka-4953", "resend", (TOPICS, EXACTLY_ONCE), has_fix=False, text="producer epoch"),
    Bug("micronaut-607", LOSS, COPIER, fault="SIGTERM"),
    Bug("quix-333", LOSS, COPIER),
    Bug("sarama-2619", LOSS, ()),
]
FURTHER = [
    Bug("aiokafka-1151", "gave-up", (*INPUT, EXACTLY_ONCE), fault="kill|stop broker|coordinator"),
    Bug("franz-go-unconfirmed-commit", LOSS, (*INPUT, EXACTLY_ONCE), fault="EndTxn[^.]*UNKNOWN_S"),
    Bug("kafka-go-1022", STALL, (TOPICS, *INPUT), text="Heartbeat|OffsetCommit|OffsetFetch"),
    # Its affected version can also stall before the first Fetch, which is another bug.
    Bug("kafka-python-3180", STALL, text=r"(?s)\A(?!.*never\s+fetched)"),
    Bug("kafka-python-3182", f"{STALL}|shutdown-hangs", ()),
    Bug("kafkajs-1362", f"{STALL}|protocol", fault="second instance"),
    Bug("librdkafka-5585", "gave-up", text="FENCED_INSTANCE_ID"),
    Bug("platformatic-aborted-records", LOSS, fault="aborted"),
    Bug("quix-recovery-overshoot", STALL, (*INPUT, "--output-topic=invoices")),
    Bug("sarama-3851", f"{STALL}|busy-loop", text="It fetched offset|The last: Fetch"),
]
BUGS = dict(zip(PARTS, (BENCHMARK, EARLIER, FURTHER, BENCHMARK + FURTHER), strict=True))
# The thirds of each part's bugs that must be found.
REQUIRED_THIRDS = {"benchmark": 2, "earlier": 3, "further": 0, "staged": 3}


def program(bug: Bug, *variant: str) -> list[str]:
    return ["--", str(HERE / "run"), bug.name, *variant]


def install(bug: Bug) -> None:
    for variant in [[], ["--fixed"]] if bug.has_fix else [[]]:
        subprocess.run([HERE / "run", "--install", bug.name, *variant], check=True)


def replay(binary: Path, file: Path, options: list[str]) -> tuple[int, str]:
    """Returns the exit status and the output."""
    command = [str(binary), "scenario", "run", str(file), "--real", *options]
    result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    return result.returncode, result.stdout.decode(errors="replace")


def shows_bug(binary: Path, bug: Bug, file: Path, finding_id: str) -> bool | None:
    """Whether a plan passes with the fixed version, or None if it does not recur with the old."""
    own = re.search(r"^repeat: (\d+)$", file.read_text(), re.MULTILINE)
    has_recurred = re.search(r"^# It failed again in [1-9]", file.read_text(), re.MULTILINE)
    runs = max(MIN_REPLAYS, int(own[1]) if own else 1) if has_recurred else REPLAYS

    def has_id(output: str) -> bool:
        return "matched no finding" not in output and re.search(bug.text, output) is not None

    def has_other_failure(status: int, output: str) -> bool:
        return status != 0 and not (status == 1 and bug.next_bug and bug.next_bug in output)

    def shown(*variant: str) -> list[str]:
        """What each replay shows: `bug`, `nothing`, or `other` for another failure."""
        # Only --json captures the program's output, which shows a panic.
        options = ["--repeat=1", "--json", f"--accept={finding_id}", *program(bug, *variant)]
        with ThreadPoolExecutor(REPLAYS) as pool:
            replays = list(pool.map(lambda _: replay(binary, file, options), range(runs)))
        results = [
            "bug" if has_id(text) else "other" if has_other_failure(status, text) else "nothing"
            for status, text in replays
        ]
        print(f"  {file} {' '.join(variant)}: {' '.join(results)}", file=sys.stderr, flush=True)
        return results

    if not has_recurred and "bug" not in shown():
        return None
    return not bug.has_fix or set(shown("--fixed")) == {"nothing"}


def reports(
    bug: Bug, args: argparse.Namespace, *variant: str
) -> Generator[tuple[Path, str, float], None, None]:
    """Searches one version. Yields each plan that fits the bug, with its id and its time."""
    directory = args.out / "".join((bug.name, *variant))
    shutil.rmtree(directory, ignore_errors=True)
    (seen := directory / "seen").mkdir(parents=True)
    options = [*bug.options, *args.option, "--verbose", f"--seconds={args.seconds}"]
    with (directory / "result.json").open("w") as out, (directory / "log").open("w") as log:
        command = [str(args.binary), "explore", "--json", *options, *program(bug, *variant)]
        process = subprocess.Popen(command, cwd=directory, stdout=out, stderr=log)
    started, is_running = time.monotonic(), True
    texts: set[str] = set()
    try:
        while is_running:
            is_running = process.poll() is None
            time.sleep(POLL_SECONDS)
            for file in sorted(directory.glob("findings/**/*.yaml")):
                text, seconds = file.read_text(), time.monotonic() - started
                line = re.search(r"^# Id: (.*)$", text, re.MULTILINE)
                steps = text.partition("\nversion:")[2]
                is_new = steps not in texts and "unconfirmed" not in file.name
                comments = text.partition("\nversion:")[0].replace("\n# ", " ").replace("\n#", "")
                is_new &= all(re.search(pattern, comments) for pattern in (bug.text, bug.fault))
                if not (line and is_new and re.match(bug.symptom, line[1])):
                    continue
                texts.add(steps)
                # The search replaces the file when it has a shorter plan.
                for part in file.parent.glob(f"{file.stem}.*[ln]"):
                    shutil.copy(part, seen / part.name.replace(file.stem, str(len(texts))))
                yield seen / f"{len(texts)}.yaml", line[1], seconds
    finally:
        process.send_signal(signal.SIGINT)
        process.wait()
    summary = json.loads((directory / "result.json").read_text())
    # An affected version that fails even without faults is a miss.
    error = summary.get("error")
    runs = 0 if error else summary["coverage"]["random"]["runs"]
    print(f"  {directory.name}: {error or f'{runs} random runs'}", file=sys.stderr, flush=True)
    if variant and not runs:
        sys.exit(f"the search of {directory.name} had no random run; {error or 'raise --seconds'}")


def search(bug: Bug, args: argparse.Namespace) -> str | None:
    """Returns the id of the finding that shows the bug, and when it was reported."""
    results = {}
    with closing(reports(bug, args)) as plans:
        for file, finding_id, seconds in plans:
            text = f"{finding_id} after {seconds:.0f} s, in {file}"
            results[text] = shows_bug(args.binary, bug, file, finding_id)
            if results[text]:
                return text
    if not (bug.symptom == "gave-up" and bug.text and set(results.values()) == {None}):
        return None
    with closing(reports(bug, args, "--fixed")) as plans:
        return None if any(plans) else f"{next(iter(results))}, which did not recur"


def stage(bug: Bug, args: argparse.Namespace) -> str | None:
    """Some bugs are races, so one failure in several runs is enough."""
    file = HERE / "staged" / f"{bug.name}.yaml"
    old, _ = replay(args.binary, file, ["--strict", f"--repeat={STAGED_RUNS}", *program(bug)])
    fixed, _ = replay(args.binary, file, ["--strict", *program(bug, "--fixed")])
    return "fails, and passes with the fixed version" if (old, fixed) == (1, 0) else None


def run_part(part: str, args: argparse.Namespace) -> bool:
    """Returns whether enough of the selected bugs were found."""
    known = BUGS[part]
    names = set(args.names) - set(PARTS)
    bugs = [bug for bug in known if bug.name in names or not names]
    found = 0
    for bug in bugs:
        if not args.installed:
            install(bug)
        result = stage(bug, args) if part == "staged" else search(bug, args)
        print(f"{part} {bug.name}: {result or 'MISSED'}", flush=True)
        found += result is not None
    print(f"{part}: {found} of {len(bugs)}, out of {len(known)} known\n")
    return 3 * found >= REQUIRED_THIRDS[part] * len(bugs)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("names", nargs="*", metavar="PART|BUG", help="default: all")
    parser.add_argument("--binary", type=Path, required=True, help="the highwater binary")
    parser.add_argument("--out", type=Path, default=HERE.parents[2] / "target/explore/benchmark")
    parser.add_argument("--seconds", type=int, default=600, help="of each search")
    parser.add_argument("--option", action="append", default=[], help="a further one of explore")
    parser.add_argument("--installed", action="store_true", help="do not install the programs")
    args = parser.parse_intermixed_args()
    args.binary, args.out = args.binary.resolve(), args.out.resolve()
    known = [*PARTS, *(bug.name for bug in BENCHMARK + EARLIER + FURTHER)]
    if unknown := [name for name in args.names if name not in known]:
        parser.error(f"unknown name {unknown[0]}; the names are: {' '.join(known)}")
    parts = [part for part in PARTS if part in args.names] or PARTS[:2]
    selectable = [*PARTS, *(bug.name for part in parts for bug in BUGS[part])]
    if outside := [name for name in args.names if name not in selectable]:
        parser.error(f"{outside[0]} is not in {' or '.join(parts)}; name its part too")
    results = [run_part(part, args) for part in parts]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
