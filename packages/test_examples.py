"""Tests the failover examples for Node.js, Java and Go. Python's are in python/tests.

Run it in a copy of examples/LANGUAGE:

    test_examples.py extract LANGUAGE               adds the example of docs/testing/fixtures.md
    test_examples.py one-replica LANGUAGE COMMAND   gives both examples one replica, and checks
                                                    that COMMAND reports a failure of each
"""

import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

MANUAL = Path(__file__).resolve().parents[1] / "docs/testing/fixtures.md"


class Language(NamedTuple):
    fence: str
    """The language of the example's code block in the manual."""
    file: str
    """Where that example is saved."""
    edits: dict[str, dict[str, str]]
    """Replacements by file. They set one replica, and timeouts that a failover still meets."""
    failures: list[str]
    """A regular expression for the failure of each example."""


JAVA_TIMEOUTS = {"delivery.timeout.ms": 5000, "request.timeout.ms": 2000, "max.block.ms": 5000}
LANGUAGES = {
    "node": Language(
        "ts",
        "manual.test.ts",
        {
            "manual.test.ts": {
                'createTopic("orders")': 'createTopic("orders", { replication_factor: 1 })',
                "retries: 10": "retries: 10, maxRetryTime: 400",
            },
            "failover.test.ts": {
                "{ config:": "{ replication_factor: 1, config:",
                "retries: 50": "retries: 10",
            },
        },
        # Vitest prints an error once for all the tests that it has failed.
        [
            r"FAIL +manual.test.ts.*\n( FAIL .*\n)?KafkaJSNumberOfRetriesExceeded",
            r"FAIL +failover.test.ts.*\n( FAIL .*\n)?KafkaJSNumberOfRetriesExceeded",
        ],
    ),
    "java": Language(
        "java",
        "src/test/java/OrdersTest.java",
        {
            "src/test/java/OrdersTest.java": {
                'createTopic("orders")': (
                    'createTopic(new Action.CreateTopic("orders").replicationFactor(1))'
                ),
                "Map.of(": "Map.of("
                + "".join(f'"{key}", {value}, ' for key, value in JAVA_TIMEOUTS.items()),
            },
            "src/main/java/orders/OrderApplication.java": {"replicas(3)": "replicas(1)"},
            "src/main/resources/application.properties": {
                "logging.": "".join(
                    f"spring.kafka.producer.properties.{key}={value}\n"
                    for key, value in JAVA_TIMEOUTS.items()
                )
                + "logging."
            },
        },
        [
            r"OrdersTest.aProducerSurvivesAFailover:\d+ .*Expiring 1 record",
            r"LeaderFailoverTest.everyOrderShipsAlthoughTheLeaderDies:\d+ .*Failed to send",
        ],
    ),
    "go": Language(
        "go",
        "manual/failover_test.go",
        {
            "manual/failover_test.go": {
                '"testing"': '"testing"; "time"; "highwater.invalid/highwater/action"',
                'CreateTopic("orders")': (
                    'CreateTopicWith(action.CreateTopic{Topic: "orders", '
                    "ReplicationFactor: action.Ptr(1)})"
                ),
                "kgo.NewClient(": (
                    "kgo.NewClient(kgo.RecordDeliveryTimeout(4*time.Second), "
                    "kgo.MetadataMinAge(100*time.Millisecond), "
                ),
            },
            "failover_test.go": {
                "Config: map": "ReplicationFactor: action.Ptr(1), Config: map",
                "NotLeader:": "TimeoutMs: action.Ptr(4000), NotLeader:",
            },
        },
        [
            r"FAIL: TestAProducerSurvivesAFailover.*\n.*(LEADER_NOT_AVAILABLE|timed out)",
            r"FAIL: TestEveryRecordSurvivesALeaderCrashOnce.*\n.*timed out.*leader",
        ],
    ),
}


def extract(language: Language) -> None:
    [code] = re.findall(rf"```{language.fence}\n(.*?)```", MANUAL.read_text("utf-8"), re.DOTALL)
    Path(language.file).parent.mkdir(exist_ok=True)
    Path(language.file).write_text(code, "utf-8")


def check_one_replica(language: Language, command: list[str]) -> None:
    for name, edits in language.edits.items():
        text = Path(name).read_text("utf-8")
        for old, new in edits.items():
            if text.count(old) != 1:
                sys.exit(f"{name} must contain {old!r} once; update {__file__}")
            text = text.replace(old, new)
        Path(name).write_text(text, "utf-8")
    run = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    output = re.sub(r"\x1b\[[0-9;]*m", "", run.stdout.decode(errors="replace"))
    for failure in language.failures:
        if run.returncode == 0 or not re.search(failure, output):
            sys.exit(f"{output}\nwith one replica, an example did not fail with: {failure}")
    print(f"with one replica, {len(language.failures)} examples fail as they must")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["extract", name] if name in LANGUAGES:
            extract(LANGUAGES[name])
        case ["one-replica", name, *command] if name in LANGUAGES and command:
            check_one_replica(LANGUAGES[name], command)
        case _:
            sys.exit(__doc__)
