"""The package's errors, process lifetime, token, plugin and methods."""

import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest
from highwater import Cluster, Control, ControlError, HighwaterError, HighwaterWarning, actions

pytest_plugins = ["pytester"]

# These tests do not depend on a quick failover, so they tolerate a very busy machine.
LONG_SESSION = {"broker.session.timeout.ms": 5000}


def is_listening(address: str) -> bool:
    host, port = address.rsplit(":", 1)
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


def test_a_missing_binary_is_explained(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("HIGHWATER_BIN", str(tmp_path / "absent"))
    with pytest.raises(HighwaterError, match="absent' is not an executable file.*HIGHWATER_BIN"):
        Cluster()
    monkeypatch.delenv("HIGHWATER_BIN")
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(HighwaterError, match="not on PATH.*cargo install"):
        Cluster()


# The second is where `pip install --target` puts it.
@pytest.mark.parametrize("installed", ["bin/highwater", "lib/site/bin/highwater"])
def test_the_wheels_binary_comes_between_the_variable_and_path(
    installed: str, tmp_path: Path
) -> None:
    site = tmp_path / "lib/site"
    shutil.copytree(Path(actions.__file__).parent, site / "highwater")
    (site / "highwater_testkit-1.dist-info").mkdir()
    for name in (installed, "path/highwater", "variable"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(f"#!/bin/sh\necho ran {name} >&2")
        (tmp_path / name).chmod(0o755)

    def failure(record: str, **environment: str) -> str:
        (site / "highwater_testkit-1.dist-info/RECORD").write_text(record)
        command = [sys.executable, "-c", "import highwater; highwater.Cluster()"]
        environment["PATH"] = str(tmp_path / "path")
        return subprocess.run(
            command, cwd=site, env=environment, capture_output=True, text=True, check=False
        ).stderr

    wheel = "highwater/__init__.py,,\n../../bin/highwater,sha256=x,1\n"
    assert f"ran {installed}" in failure(wheel)
    assert "ran variable" in failure(wheel, HIGHWATER_BIN=str(tmp_path / "variable"))
    assert "ran path/highwater" in failure("highwater/__init__.py,,\n")


def test_a_failed_start_reports_the_cause() -> None:
    with pytest.raises(HighwaterError, match=r"(?s)did not start.*many.*num\.partitions"):
        Cluster(config={"num.partitions": "many"})


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"args": "--processes"}, "args must be a list"),
        ({"config": ["num.partitions=3"]}, "config must be a dict, not list"),
        ({"config": {"client.rack": None}}, "config client.rack must be .* not NoneType"),
        ({"config": {"log.cleanup.policy": [["a"]]}}, "config log.cleanup.policy .* not list"),
        ({"token": 1}, "token must be a string, not int"),
    ],
)
def test_a_wrong_type_is_named(options: dict, message: str) -> None:
    with pytest.raises(HighwaterError, match=message):
        Cluster(**options)


def test_a_misspelt_key_is_shown_without_failing_the_test(pytester: pytest.Pytester) -> None:
    pytester.makepyfile("""
        import pytest

        @pytest.mark.highwater(brokers=1, config={"num.partition": 3})
        def test_passes(highwater):
            pass
    """)
    for options in ([], ["-W", "error"]):
        result = pytester.runpytest(*options)
        result.assert_outcomes(passed=1, warnings=1)
        result.stdout.fnmatch_lines(["*HighwaterWarning*num.partition is not known*"])


def test_a_warning_names_the_line_that_called_the_package(highwater: Cluster) -> None:
    highwater.create_topic("t", replication_factor=1)
    highwater.kill(highwater.leader("t"))
    for read in (highwater.values, highwater.all_values):
        with pytest.warns(HighwaterWarning, match="is down") as warned:
            read("t")
        assert [warning.filename for warning in warned] == [__file__]


@pytest.mark.parametrize("args", [[], ["--processes"]])
def test_a_cluster_does_not_outlive_a_killed_test(args: list[str], tmp_path: Path) -> None:
    script = f"import highwater; c = highwater.Cluster(1, args={args}); print(c.bootstrap); input()"
    with subprocess.Popen(
        [sys.executable, "-u", "-c", script],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env={**os.environ, "TMPDIR": str(tmp_path)},
        text=True,
        start_new_session=True,
    ) as test:
        bootstrap = test.stdout.readline().strip()
        assert is_listening(bootstrap) and list(tmp_path.iterdir())
        os.killpg(test.pid, signal.SIGKILL)
    deadline = time.monotonic() + 60
    while list(tmp_path.iterdir()):
        assert time.monotonic() < deadline, "the data directory is still there"
        time.sleep(0.02)
    assert not is_listening(bootstrap)


def test_a_token_is_required_and_never_shown(monkeypatch: pytest.MonkeyPatch) -> None:
    with Cluster(1, token="s3cret") as cluster:
        cluster.heal()
        with pytest.raises(ControlError, match="requires a token") as rejection:
            Control(cluster.control).heal()
        assert rejection.value.status == 401
        monkeypatch.setenv("HIGHWATER_CONTROL_TOKEN", "s3cret")
        Control(cluster.control).heal()
    with pytest.raises(HighwaterError, match="no control API at"):
        cluster.heal()
    with pytest.raises(HighwaterError, match="invalid token") as invalid:
        Control(cluster.control, token="s3cret\nx: y")
    assert "s3cret" not in str(invalid.value) + cluster.log


def test_a_failed_test_shows_the_clusters_log(pytester: pytest.Pytester) -> None:
    pytester.makepyfile("""
        import pytest

        @pytest.mark.highwater(brokers=1, config={"no.such.key": True})
        def test_fails(highwater):
            highwater.create_topic("last")
            assert "," in highwater.bootstrap
    """)
    result = pytester.runpytest("--strict-markers")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*highwater log*", "*no.such.key*", "*topic last created*"])


@pytest.mark.highwater(brokers=1, rules="kafka")
def test_a_cluster_follows_kafkas_rules(highwater: Cluster) -> None:
    assert highwater.rules == "kafka"


@pytest.mark.highwater(brokers=2, kafka_version="3.9", racks=["a", "b"])
def test_a_cluster_has_a_release_and_racks(highwater: Cluster) -> None:
    assert highwater.perform({"kill": "rack:b"})["nodes"] == [2]
    with pytest.raises(ControlError, match="versions 0-0"):
        highwater.perform({"set-elr": {"enabled": True}})


@pytest.mark.highwater(config=LONG_SESSION)
def test_topics_and_waits(highwater: Cluster) -> None:
    highwater.create_topic("t", replicas=[[1, 2], [2, 3]], config={"retention.ms": -1})
    highwater.create_topic("both", config={"cleanup.policy": ["compact", "delete"]})
    with pytest.raises(ControlError, match="did you mean leader"):
        highwater.wait("t", leadr=None, high_watermark=0)
    assert [highwater.produce("t", [value], partition=1) for value in "ab"] == [0, 1]
    assert [(r.offset, r.value) for r in highwater.read_replica("t", 1, node=3)] == [
        (0, "a"),
        (1, "b"),
    ]
    assert highwater.move_leader("t", 1) == highwater.leader("t", 1) == 3
    with pytest.raises(ControlError, match="leader"):
        highwater.wait("t", leader=3, timeout_ms=50)
    with pytest.raises(ControlError, match="leader"):
        highwater.wait("t", leader=None, high_watermark=0, timeout_ms=50)
    highwater.wait("t", high_watermark=0, isr=None, node=None, timeout_ms=None)
    with pytest.raises(ControlError, match="Produce"):
        highwater.client_fault("disconnect", api="Prodcue")
    fault = highwater.client_fault("disconnect", api="Produce")
    assert fault.hits == 0
    fault.remove()
    assert fault.hits == 0
    assert highwater.produce("t", ["c" * 100_000]) == 0
    with pytest.raises(ControlError, match="exceeds 1048576 bytes"):
        highwater.produce("t", ["c" * 1_100_000])
    highwater.reset()
    with pytest.raises(HighwaterError, match="no partition t-0"):
        highwater.leader("t")


def test_a_discarded_pause_never_applies_its_request(highwater: Cluster) -> None:
    highwater.create_topic("t")
    fault = highwater.client_fault("pause", api="Produce", count=1)
    pending = {"topic": "t", "values": ["a"], "pending": True, "error": "NETWORK_EXCEPTION"}
    highwater.perform({"produce": pending})
    fault.wait()
    fault.remove(discard=True)
    highwater.perform("await-produce")
    assert highwater.produce("t", ["b"]) == 0


def test_node_faults(highwater: Cluster) -> None:
    def state(node: int) -> str:
        return highwater.snapshot()["nodes"][node - 1]["state"]

    highwater.create_topic("t", replicas=[[2, 1, 3]])
    assert state(highwater.freeze(3)) == "frozen"
    assert state(highwater.thaw(3)) == "running"
    for fault in (highwater.stop, highwater.wipe):
        assert state(fault(3)) == "down"
        assert state(highwater.start(3)) == "running"
    highwater.wait("t", isr=[1, 2, 3])
    isolated = highwater.isolate("leader:t")
    highwater.wait("t", not_leader=isolated)
    highwater.heal()
    highwater.wait("t", isr=[1, 2, 3])
    highwater.rolling_restart()
    highwater.wait("t", isr=[1, 2, 3], live=[1, 2, 3])


def test_bytes_are_refused_with_the_packages_own_error() -> None:
    with Cluster(brokers=1) as cluster:
        cluster.create_topic("t")
        with pytest.raises(HighwaterError, match="bytes"):
            cluster.produce("t", [b"x"])
