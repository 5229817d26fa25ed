"""Tests the starters, the solutions, `check` and `grade`, in a copy of what students get.

Each argument selects the cases whose name contains it, as `java-solution` or `sink` does.
"""

import argparse
import csv
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

HERE = Path(__file__).resolve().parent
WORK = HERE.parents[1] / "target/assignments"
HANDOUT = WORK / "hand out"
# What the check of each starter must print.
REASONS = {
    "producer": r"FAIL: .*\(weak-acks\)",
    "worker": r"FAIL: .*\(commit-before-output\)",
    "sink": r"should have .* twice\..* FAIL: .*\(check-failed\)",
    "copier": r"FAIL: .*\(offsets-outside-transaction\)",
}
# A producer that sets the key, but alternates between the partitions.
SPREAD = """
import os, sys, confluent_kafka
producer = confluent_kafka.Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
for index, order in enumerate(sys.stdin.read().splitlines()):
    producer.produce("orders", order, order.split(",")[1], partition=index % 2)
producer.flush()
"""


def expect(status: int, pattern: str, *command: str | Path) -> str:
    """Runs the command, and returns its output. `pattern` must match that as one line."""
    done = subprocess.run(command, cwd=HANDOUT, capture_output=True, text=True, errors="replace")
    is_expected = done.returncode == status and re.search(pattern, " ".join(done.stdout.split()))
    assert is_expected, f"expected status {status} and {pattern}:\n{done.stdout}{done.stderr}"
    return done.stdout


def starter(language: str, name: str) -> None:
    if language == "java":
        expect(0, "", "java/build")
    output = expect(1, REASONS[name], "./check", name, "--", f"{language}/run", name)
    [replay] = re.findall(r"^  Replay +highwater (.*)", output, re.MULTILINE)[-1:]
    expect(1, "FAILED: .* read [0-9]+ record", "bash", "-c", f'"$HIGHWATER_BIN" {replay}')


def solution(language: str, name: str, is_full: bool) -> None:
    program = ["python3", str(HERE / f"python/{name}.py")]
    if language == "java":
        expect(0, "", "java/build", HERE / "java")
        program = ["java/run", name]
    runs = [] if is_full else [f"--runs={10 if language == 'java' else 24}"]
    print(expect(0, "PASS: ", "./check", name, *runs, "--", *program).splitlines()[-1])


def wrong_output() -> None:
    wrong = "FAIL: wrong even without faults: "
    output = expect(1, wrong + "10 records lost", "./check", "producer", "--", "true")
    [directory] = re.findall(r"Transcript: (.*)/", output)
    hard_coded = f"python/run producer <{directory}/orders.txt"
    expect(1, wrong + "10 records lost", "./check", "producer", "--", "sh", "-c", hard_coded)
    expect(1, wrong + ".*no such table", "./check", "sink", "--", "python/run", "worker")
    expect(1, wrong + ".*several partitions", "./check", "producer", "--", "python3", "-c", SPREAD)
    error_exit = "python/run producer; exit 3"
    expect(1, wrong + ".*status 3", "./check", "producer", "--", "sh", "-c", error_exit)
    no_commit = "cd python && grep -v commit worker.py | python3"
    expect(1, wrong + "lag of group worker", "./check", "worker", "--", "sh", "-c", no_commit)


def excuse() -> None:
    """After its first error, this producer only exits with an error."""
    script = 'f=$HIGHWATER_RUN_DIR/f; [ ! -e "$f" ] && python3 "$0" || { touch "$f"; exit 1; }'
    program = ["sh", "-c", script, str(HERE / "python/producer.py")]
    expect(1, r"FAIL: .*\(crash-loop\)", "./check", "producer", "--", *program)


def grader() -> None:
    root = WORK / "grader"
    shutil.rmtree(root, ignore_errors=True)
    shutil.copytree(HERE / "python", root / "class/=good")
    shutil.copy(HANDOUT / "python/run", root / "class/=good")
    shutil.copytree(HANDOUT / "python", root / 'class/a,"b\nc')
    (root / 'class/a,"b\nc/build').write_text("exit 1")
    shutil.copytree(HANDOUT / "python", root / "class/starter")
    for student in ("a", "b", "c"):
        (root / "stuck" / student).mkdir(parents=True)
    pid_file = root / "pid"
    (root / "stuck/b/run").write_text(f"trap '' TERM; echo $$ >'{pid_file}'; exec sleep 600")

    def command(submissions: str, out: str, option: str) -> list[str | Path]:
        return [HANDOUT / "grade", root / submissions, root / out, "--only=producer", option]

    def assert_grades(out: str, expected: dict[str, str]) -> None:
        with (root / out / "grades.csv").open(newline="") as file:
            grades = {row["student"]: row["verdict"] for row in csv.DictReader(file)}
        assert grades == expected, grades

    def assert_stopped() -> None:
        ps = subprocess.run(
            ["ps", "-o", "stat=", pid_file.read_text().strip()], stdout=subprocess.PIPE
        )
        assert ps.stdout.strip()[:1] in (b"", b"Z"), "the submission is still running"
        pid_file.unlink()

    expect(0, "", *command("class", "graded", "--runs=4"))
    assert_grades("graded", {"'=good": "PASS", 'a,"b\\nc': "FAIL", "starter": "FAIL"})
    expect(0, "", *command("stuck", "timed-out", "--timeout=15"))
    assert_grades("timed-out", {"a": "MISSING", "b": "NO VERDICT", "c": "MISSING"})
    assert_stopped()
    with subprocess.Popen(command("stuck", "interrupted", "--timeout=100")) as process:
        while process.poll() is None and not pid_file.exists():
            time.sleep(0.1)
        process.send_signal(signal.SIGTERM)
    assert_grades("interrupted", {"a": "MISSING"})
    assert_stopped()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="CASE", help="default: all")
    parser.add_argument("--full", action="store_true", help="check solutions without --runs")
    args = parser.parse_intermixed_args()
    cases: dict[str, Callable[[], None]] = {"wrong-output": wrong_output, "excuse": excuse}
    cases["grader"] = grader
    for language, name in ((language, name) for language in ("python", "java") for name in REASONS):
        cases[f"{language}-starter-{name}"] = partial(starter, language, name)
        cases[f"{language}-solution-{name}"] = partial(solution, language, name, args.full)
    if unknown := [name for name in args.names if not any(name in case for case in cases)]:
        parser.error(f"no case contains {unknown[0]}; the cases are: {' '.join(cases)}")

    os.environ["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    for directory in ("python", "findings"):
        shutil.rmtree(HANDOUT / directory, ignore_errors=True)
    private = shutil.ignore_patterns("solutions", "target", "findings")
    shutil.copytree(HERE.parent, HANDOUT, ignore=private, dirs_exist_ok=True)
    failed = []
    for case in (it for it in cases if any(name in it for name in args.names or [""])):
        started = time.monotonic()
        try:
            cases[case]()
            print(f"{case}: passed in {time.monotonic() - started:.0f} s", flush=True)
        except AssertionError as error:
            failed.append(case)
            print(f"{case}: FAILED: {error}", flush=True)
    sys.exit(f"failed: {' '.join(failed)}" if failed else 0)


if __name__ == "__main__":
    main()
