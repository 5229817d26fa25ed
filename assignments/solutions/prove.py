"""Tests the starters, the solutions, `check` and `grade`, in a copy of what students get.

Each argument selects the cases whose name contains it, as `java-solution` or `sink` does.
"""

import argparse
import csv
import os
import re
import runpy
import shutil
import signal
import subprocess
import sys
import textwrap
import time
import venv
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
SEND = '    send(producer, "orders", customer, order)\n'
COMMIT = "    consumer.commit(message=record, asynchronous=False)\n"
LOOP = "for record, order in records(consumer):\n"
REWIND = """
def rewind(consumer, partitions):
    for partition in partitions:
        partition.offset = -2  # OFFSET_BEGINNING
    consumer.assign(partitions)

consumer.subscribe(["orders"], on_assign=rewind)
"""
AFTER_RESTART = f"""
import os
if os.path.exists(marker := os.environ["HIGHWATER_RUN_DIR"] + "/started"):
{textwrap.indent(REWIND, "    ")}
open(marker, "w").close()
"""
CREATE_IDS = 'database.execute("CREATE TABLE IF NOT EXISTS processed (order_id PRIMARY KEY)")\n'
MARK = 'database.execute("INSERT OR IGNORE INTO processed VALUES (?)", (order_id,))'
HIT = "Also correct after a crash between the writes .* other than shop.db were not tried"
NOT_RESUMED = "without faults: the program did not resume from its group's committed offsets"
# Lazy repairs of each Python starter: the replacements in its source, and why the result fails.
LAZY = {
    "producer-sends-twice": ({SEND: SEND * 2}, r"\(weak-acks\)"),
    "producer-sleeps": (
        {"import sys": "import sys, time", SEND: SEND + "    time.sleep(0.05)\n"},
        r"\(weak-acks\)",
    ),
    "producer-only-flushes": (
        {
            '"acks": 1': '"enable.idempotence": True',
            SEND: '    producer.produce("orders", order, customer)\nproducer.flush()\n',
        },
        r"\(failed-send-ignored\)",
    ),
    "worker-rewinds": ({LOOP: REWIND + LOOP}, NOT_RESUMED),
    "worker-rewinds-after-a-restart": ({LOOP: AFTER_RESTART + LOOP}, NOT_RESUMED),
    "worker-commits-automatically": (
        {COMMIT: "", ', "enable.auto.commit": False': ""},
        r"\(commit-before-output\)",
    ),
    "worker-does-not-wait": (
        {COMMIT: "", '499}")\n': '499}")\n' + COMMIT, "producer.flush()": "producer.poll(0)"},
        r"\(commit-before-output\)",
    ),
    "sink-commits-first": ({COMMIT: "", LOOP: LOOP + COMMIT}, "too low"),
    "sink-rewinds": ({LOOP: REWIND + LOOP}, NOT_RESUMED),
    "sink-rewinds-after-a-restart": (
        {
            LOOP: AFTER_RESTART + CREATE_IDS + LOOP,
            "database.execute(ADD": f"if {MARK}.rowcount:\n            database.execute(ADD",
        },
        NOT_RESUMED,
    ),
    "sink-remembers-in-memory": (
        {
            LOOP: "seen = set()\n" + LOOP,
            "database.execute(ADD, (customer, int(cents)))": (
                "database.execute(ADD, (customer, 0 if order_id in seen else int(cents)))\n"
                "    seen.add(order_id)"
            ),
        },
        "a total is wrong",
    ),
    "sink-recounts": (
        {
            LOOP: AFTER_RESTART + "orders = {}\n" + LOOP,
            "cents + excluded.cents": "excluded.cents",
            "database.execute(ADD, (customer, int(cents)))": (
                "orders.setdefault(customer, {})[order_id] = int(cents)\n"
                "        database.execute(ADD, (customer, sum(orders[customer].values())))"
            ),
        },
        "without faults: .*too low",
    ),
    "copier-rewinds": ({LOOP: REWIND + LOOP}, NOT_RESUMED),
    # It has both bugs, and the search stops at the first that it confirms.
    "copier-commits-first": (
        {COMMIT: "", LOOP: LOOP + COMMIT},
        r"\((commit-before-output|offsets-outside-transaction)\)",
    ),
    "copier-is-only-idempotent": (
        {
            '"transactional.id": "copier"': '"enable.idempotence": True',
            "producer.init_transactions()\n": "",
            "    producer.begin_transaction()\n": "",
            "producer.commit_transaction()": "producer.flush()",
        },
        r"\(reprocessing\)",
    ),
}


def expect(status: int, pattern: str, *command: str | Path) -> str:
    """Runs the command, and returns its output. `pattern` must match that as one line."""
    done = subprocess.run(
        command, cwd=HANDOUT, capture_output=True, text=True, errors="replace", check=False
    )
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
    verdict = "PASS: " if is_full else "PARTIAL: .* Only a check without --runs can pass"
    last_line = expect(0, verdict, "./check", name, *runs, "--", *program).splitlines()[-1]
    assert name != "sink" or re.search(HIT, last_line), last_line
    print(last_line)


def edited(directory: Path, name: str, replacements: dict[str, str]) -> list[str]:
    """Returns the command for a copy of a Python program with these replacements."""
    copy = WORK / "edited"
    shutil.rmtree(copy, ignore_errors=True)
    shutil.copytree(directory, copy)
    files = [copy / f"{name}.py", copy / "clients.py"]
    for old, new in replacements.items():
        file = next((file for file in files if old in file.read_text()), None)
        assert file, f"{name} no longer contains {old!r}"
        file.write_text(file.read_text().replace(old, new))
    return ["python3", str(files[0])]


def lazy(case: str) -> None:
    name = case.partition("-")[0]
    replacements, reason = LAZY[case]
    program = edited(HANDOUT / "python", name, replacements)
    expect(1, f"FAIL: .*{reason}", "./check", name, "--", *program)


def two_transactions() -> None:
    """Sinks that commit an order's id and its total separately."""
    add = "            database.execute(ADD, (customer, int(cents)))\n"
    commit = "            database.commit()\n"
    is_new = '(order_id,) not in database.execute("SELECT * FROM processed").fetchall()'
    audit = '            database.execute("INSERT INTO audit VALUES (?)", (order,))\n'
    total_first = {f"{MARK}.rowcount": is_new, add: f"{audit}{add}{commit}            {MARK}\n"}
    # It also idles with the database locked, but only while it has triggers, to keep the search short.
    total_first[LOOP] = f"""import time
database.execute("CREATE TABLE IF NOT EXISTS audit (line)")
{LOOP}    if database.execute("SELECT * FROM sqlite_master WHERE type = 'trigger'").fetchall():
        database.execute("BEGIN IMMEDIATE")
        time.sleep(10)
"""
    # A third table is part of the first transaction, and a later order would repair the total.
    recomputes = {
        LOOP: 'database.execute("CREATE TABLE IF NOT EXISTS log (customer, cents)")\n' + LOOP,
        "cents + excluded.cents": "excluded.cents",
        add: '            database.execute("INSERT INTO log VALUES (?, ?)", (customer, cents))\n'
        + commit
        + '            query = "SELECT customer, sum(cents) FROM log WHERE customer = ?"\n'
        + "            database.execute(ADD, database.execute(query, (customer,)).fetchone())\n",
    }
    for replacements, problem in (
        (recomputes, "'log': .*a total is too low"),
        (total_first, "'processed': .*a total is wrong"),
    ):
        program = edited(HERE / "python", "sink", replacements)
        reason = f"FAIL: wrong after a crash between the writes to 'totals' and {problem}"
        expect(1, reason, "./check", "sink", "--runs=1", "--", *program)


def three_transactions() -> None:
    """Sinks that claim an order, add it, and mark it as done. Only the second gap is harmful."""

    def sink(claim: str, finish: str, gap: str = "database.commit()") -> list[str]:
        replacements = {
            "(order_id TEXT PRIMARY KEY)": "(order_id, state, time)",
            f"if {MARK}.rowcount:": f"""def run(statement):
            return database.execute(statement, {{"id": order_id}}).fetchall()
        {claim}
        database.commit()
        if run("SELECT * FROM processed WHERE order_id = :id AND state = 'open'"):""",
            "int(cents)))\n": f"int(cents)))\n            {gap}\n            run({finish!r})\n",
        }
        return ["./check", "sink", "--runs=1", "--", *edited(HERE / "python", "sink", replacements)]

    claim = """if not run("SELECT * FROM processed WHERE order_id = :id"):
            run("INSERT INTO processed VALUES (:id, 'open', 0), (:id, 'seen', 0)")"""
    renew = """\n        run("UPDATE processed SET time = time + 1 WHERE order_id = :id")"""
    update = "UPDATE processed SET state = 'done' WHERE order_id = :id"
    delete = "DELETE FROM processed WHERE order_id = :id AND state = 'open'"
    reason = "FAIL: wrong after a crash between the writes .* 'processed': .*a total is wrong"
    expect(1, reason, *sink(claim + renew, update))
    expect(1, reason, *sink(claim, delete))
    expect(0, "PARTIAL: .*Also correct after a second crash", *sink(claim, update, gap=""))


def ids_in_another_file() -> None:
    """The crash between two writes cannot reach this sink, and the verdict says so."""
    attach = """database.execute("ATTACH ? AS ids", [os.environ["HIGHWATER_RUN_DIR"] + "/ids"])\n"""
    create = 'database.execute("CREATE TABLE IF NOT EXISTS '
    program = edited(HERE / "python", "sink", {f"{create}proc": f"{attach}{create}ids.proc"})
    verdict = (
        "PARTIAL: .* Not hit: a crash between the writes .*, because shop.db has no other table"
        ".* shop.db were not tried"
    )
    expect(0, verdict, "./check", "sink", "--runs=1", "--", *program)


def unused_tables() -> None:
    """The verdict tells the crash that hit from those that did not, also with a write-ahead log."""
    start = """database.execute("PRAGMA journal_mode = WAL")
database.execute("CREATE TABLE IF NOT EXISTS quits (line)")
database.execute("CREATE TABLE IF NOT EXISTS unused (line)")
if database.execute("SELECT * FROM sqlite_master WHERE name = 'held_copy_quits'").fetchall():
    raise SystemExit
"""
    program = edited(HERE / "python", "sink", {LOOP: start + LOOP})
    verdict = (
        "Also correct .* 'processed'. Not hit: .* 'quits', because the sink exited. "
        "Not hit: .* 'unused', because no trigger was seen"
    )
    expect(0, f"PARTIAL: .*{verdict}", "./check", "sink", "--runs=1", "--", *program)


def only_grade(submission: Path, *options: str) -> dict[str, str]:
    """Grades a class of one student, and returns the only row of the CSV."""
    out = submission.parent.with_name("out")
    expect(0, "", "./grade", submission.parent, out, *options)
    with (out / "grades.csv").open(newline="") as file:
        [row] = csv.DictReader(file)
    return row


def sink_error() -> None:
    """This sink fails only in the run that crashes it between writes. The CSV has its error."""
    submission = WORK / "sink-error/class/ada"
    shutil.rmtree(WORK / "sink-error", ignore_errors=True)
    shutil.copytree(HERE / "python", submission)
    (submission / "run").write_text(
        '[ -e "$HIGHWATER_RUN_DIR/held.sql" ] || exec python3 sink.py\n'
        'echo "error: gave up" >&2; exit 1'
    )
    row = only_grade(submission, "--only=sink", "--runs=1")
    assert row["verdict"] == "FAIL", row
    assert row["reason"].startswith("wrong after a crash or restart: "), row
    assert row["error"] == "error: gave up", row


def dead_coordinator() -> None:
    """The copier survives a stall of its client, which few runs of a check reach."""
    text = (HERE.parents[1] / "examples/explore/reproducers/dead-coordinator.yaml").read_text()
    file = WORK / "dead-coordinator.yaml"
    file.write_text(text.replace("billing", "copier").replace("invoices", "archive"))
    replay = [os.environ["HIGHWATER_BIN"], "scenario", "run", str(file), "--real"]
    errors = WORK / "dead-coordinator.stderr"
    errors.write_text("")
    program = ["sh", "-c", 'exec python3 "$0" 2>>"$1"', str(HERE / "python/copier.py"), str(errors)]
    expect(0, "read 2 records, expected 2", *replay, "--", *program)
    first_instance, _, _ = errors.read_text().partition("in <module>")
    error = runpy.run_path(str(HANDOUT / "grade"))["last_error"](first_instance)
    assert error == "Timeout (0:00:10)!", f"the watchdog's line is not the last error: {error}"


def wrong_output() -> None:
    wrong = "FAIL: wrong even without faults: "
    output = expect(1, wrong + "10 records lost", "./check", "producer", "--", "true")
    [directory] = re.findall(r"Transcript: (.*)/", output)
    hard_coded = f"python/run producer <{directory}/orders.txt"
    expect(1, wrong + "10 records lost", "./check", "producer", "--", "sh", "-c", hard_coded)
    no_table = edited(HERE / "python", "sink", {"totals": "sums"})
    expect(1, wrong + ".*no such table", "./check", "sink", "--", *no_table)
    expect(1, wrong + ".*status 3", "./check", "sink", "--", "sh", "-c", "exit 3")
    expect(1, wrong + ".*several partitions", "./check", "producer", "--", "python3", "-c", SPREAD)
    error_exit = "python/run producer; exit 3"
    expect(1, wrong + ".*status 3", "./check", "producer", "--", "sh", "-c", error_exit)
    latest = edited(HERE / "python", "worker", {"earliest": "latest"})
    expect(1, wrong + ".*5 records", "./check", "worker", "--", *latest)
    no_commit = "cd python && grep -v commit worker.py | python3"
    expect(1, wrong + "lag of group worker", "./check", "worker", "--", "sh", "-c", no_commit)


def excuse() -> None:
    """After its first error, this producer only exits with an error. The CSV has that error."""
    root = WORK / "excuse"
    shutil.rmtree(root, ignore_errors=True)
    shutil.copytree(HERE / "python", root / "class/ada")
    (root / "class/ada/run").write_text(
        'f=$HIGHWATER_RUN_DIR/f; [ ! -e "$f" ] && python3 producer.py ||'
        ' { touch "$f"; echo "error: gave up" >&2; exit 1; }'
    )
    row = only_grade(root / "class/ada", "--only=producer")
    assert row["verdict"] == "FAIL" and row["reason"].endswith("(crash-loop)"), row
    assert row["error"] == "error: gave up", row


def grader() -> None:
    root = WORK / "grader"
    shutil.rmtree(root, ignore_errors=True)
    shutil.copytree(HERE / "python", root / "class/=good")
    shutil.copy(HANDOUT / "python/run", root / "class/=good")
    shutil.copytree(HANDOUT / "python", root / 'class/a,"b\nc')
    shutil.copytree(HANDOUT / "python", root / "class/starter")
    (root / 'class/a,"b\nc/build').write_text("echo 'A.java:1: error: bad'; echo 1 error; exit 1")
    (root / "class/crash").mkdir()
    (root / "class/crash/run").write_text("python3 -c 'import missing'")
    for student in ("a", "b", "c"):
        (root / "stuck" / student).mkdir(parents=True)
    pid_file = root / "pid"
    (root / "stuck/b/run").write_text(f"trap '' TERM; echo $$ >'{pid_file}'; exec sleep 600")

    def command(submissions: str, out: str, option: str) -> list[str | Path]:
        return [HANDOUT / "grade", root / submissions, root / out, "--only=producer", option]

    def assert_grades(out: str, expected: dict[str, str], column: str = "verdict") -> None:
        with (root / out / "grades.csv").open(newline="") as file:
            grades = {row["student"]: row[column] for row in csv.DictReader(file)}
        assert grades == expected, grades

    def assert_stopped() -> None:
        ps = subprocess.run(
            ["ps", "-o", "stat=", pid_file.read_text().strip()], stdout=subprocess.PIPE, check=False
        )
        assert ps.stdout.strip()[:1] in (b"", b"Z"), "the submission is still running"
        pid_file.unlink()

    expect(0, "", *command("class", "graded", "--runs=4"))
    unbuilt = 'a,"b\\nc'
    assert_grades(
        "graded", {"'=good": "PARTIAL", unbuilt: "FAIL", "crash": "FAIL", "starter": "FAIL"}
    )
    errors = {
        unbuilt: "A.java:1: error: bad",
        "crash": "ModuleNotFoundError: No module named 'missing'",
    }
    assert_grades("graded", {"'=good": "", "starter": "", **errors}, "error")
    expect(0, "", *command("stuck", "timed-out", "--timeout=15"))
    assert_grades("timed-out", {"a": "MISSING", "b": "NO VERDICT", "c": "MISSING"})
    assert_stopped()
    with subprocess.Popen(command("stuck", "interrupted", "--timeout=100")) as process:
        while process.poll() is None and not pid_file.exists():
            time.sleep(0.1)
        process.send_signal(signal.SIGTERM)
    assert_grades("interrupted", {"a": "MISSING"})
    assert_stopped()


def environment() -> None:
    """`grade` refuses to start without a tool that the class needs, and needs no others."""
    root = WORK / "environment"
    shutil.rmtree(root, ignore_errors=True)
    venv.create(root / "bare")
    tools = root / "bare/bin"

    def grade(language: str) -> subprocess.CompletedProcess[str]:
        submissions = root / language
        private = shutil.ignore_patterns("run", "target")
        if not submissions.exists():
            shutil.copytree(HANDOUT / language, submissions / "ada", ignore=private)
        command: list[str | Path] = [HANDOUT / "grade", submissions, root / "out"]
        variables = {**os.environ, "PATH": str(tools)}
        return subprocess.run(command, env=variables, capture_output=True, text=True, check=False)

    def assert_refused(language: str, pattern: str) -> None:
        done = grade(language)
        assert done.returncode == 1 and re.search(pattern, done.stderr, re.DOTALL), done
        assert not (root / "out").exists()

    assert_refused("python", "No module named 'confluent_kafka'.*virtual environment")
    shutil.move(root / "python/ada", root / "src")
    shutil.copytree(root / "src", root / "nested/ada/src")
    (root / "nested/ada/build").write_text("python3 -m compileall src")
    assert_refused("nested", "No module named 'confluent_kafka'")
    assert_refused("java", "javac.*Install a JDK")
    (tools / "javac").symlink_to(str(shutil.which("true")))
    assert_refused("java", "mvn.*Install Maven")
    (tools / "mvn").symlink_to(str(shutil.which("true")))
    assert grade("java").returncode == 0, "a Java class needs no Python client"


def stored_offsets() -> None:
    """A sink may resume from offsets in its database, and from the group's without them."""
    seek = REWIND.replace(
        "partition.offset = -2  # OFFSET_BEGINNING",
        'query = "SELECT COALESCE(MAX(next), -1001) FROM offsets WHERE partition = ?"\n'
        "        [partition.offset] = database.execute(query, (partition.partition,)).fetchone()",
    )
    replacements = {
        "processed (order_id TEXT PRIMARY KEY)": "offsets (partition, next, UNIQUE (partition, next))",
        'processed VALUES (?)", (order_id,)': (
            'offsets VALUES (?, ?)", (record.partition(), record.offset() + 1)'
        ),
        LOOP: seek + LOOP,
    }
    program = edited(HERE / "python", "sink", replacements)
    expect(0, f"PARTIAL: .*{HIT}", "./check", "sink", "--runs=1", "--", *program)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="CASE", help="default: all")
    parser.add_argument("--full", action="store_true", help="check solutions without --runs")
    args = parser.parse_intermixed_args()
    cases: dict[str, Callable[[], None]] = {"wrong-output": wrong_output, "excuse": excuse}
    cases |= {"grader": grader, "environment": environment, "stored-offsets": stored_offsets}
    cases |= {"sink-two-transactions": two_transactions, "sink-two-files": ids_in_another_file}
    cases |= {"sink-unused-tables": unused_tables, "sink-error": sink_error}
    cases["sink-three-transactions"] = three_transactions
    cases["copier-dead-coordinator"] = dead_coordinator
    for language, name in ((language, name) for language in ("python", "java") for name in REASONS):
        cases[f"{language}-starter-{name}"] = partial(starter, language, name)
        cases[f"{language}-solution-{name}"] = partial(solution, language, name, args.full)
    cases |= {f"lazy-{case}": partial(lazy, case) for case in LAZY}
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
