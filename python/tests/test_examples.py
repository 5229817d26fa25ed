"""Runs the text of the failover examples. With one replica, each must fail."""

import re
from pathlib import Path

import pytest
from highwater import Cluster, ControlError, HighwaterWarning

ROOT = Path(__file__).parents[2]
README = ("README.md", "test_failover")
MANUAL = ("docs/testing/fixtures.md", "test_a_producer_survives_a_failover")
MID_PRODUCE = ("examples/python/test_failures.py", "test_leader_dies_mid_produce")
ONE_REPLICA = {'create_topic("orders"': 'create_topic("orders", replication_factor=1'}


def run(example, cluster, edits):
    path, test = example
    code = (ROOT / path).read_text("utf-8")
    if path.endswith(".md"):
        blocks = re.findall(r"```python\n(.*?)```", code, re.DOTALL)
        [code] = [block for block in blocks if f"def {test}(" in block]
    for old, new in edits.items():
        assert old in code
        code = code.replace(old, new)
    names = {}
    exec(compile(code, path, "exec"), names)  # noqa: S102
    names[test](cluster)


@pytest.mark.parametrize("example", [README, MANUAL], ids=lambda example: example[0])
def test_the_example_passes(highwater: Cluster, example, recwarn):
    run(example, highwater, {})
    assert not [warning for warning in recwarn if warning.category is HighwaterWarning]


def test_the_readme_example_fails_with_one_replica(highwater: Cluster):
    timeout = {'consume("orders")': 'consume("orders", timeout_ms=2000)'}
    with pytest.raises(ControlError, match=r"timed out .* leaders of orders.*node \d: down"):
        run(README, highwater, ONE_REPLICA | timeout)


@pytest.mark.parametrize("example", [MANUAL, MID_PRODUCE], ids=lambda example: example[0])
def test_a_producer_example_fails_with_one_replica(highwater: Cluster, example):
    with pytest.raises(AssertionError):
        run(example, highwater, ONE_REPLICA | {"flush(30)": "flush(3)"})
    # The example has got as far as the kill.
    highwater.wait("orders", leader=None, timeout_ms=10_000)
