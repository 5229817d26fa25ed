"""`explore` turns the result of a search into the result of a test."""

import json
import os
import signal
from pathlib import Path

import pytest
from highwater import Cluster, HighwaterError, explore
from highwater._binary import find_binary

PRODUCE = 'echo a | "$0" produce --bootstrap-server {bootstrap} --topic out --sync'


@pytest.fixture(autouse=True)
def in_empty_directory(monkeypatch, tmp_path):
    monkeypatch.setenv("HIGHWATER_BIN", os.path.abspath(find_binary(None)))
    monkeypatch.chdir(tmp_path)


def program(script):
    return ["--", "sh", "-c", script, find_binary(None), "s3cret"]


def mock_binary(script):
    Path("mock").write_text(f"#!/bin/sh\necho Replay s3cret >&2\n{script}")
    Path("mock").chmod(0o755)
    return "./mock"


def failure(kind, args, **options):
    with pytest.raises(kind) as raised:
        explore(args, **options)
    assert "s3cret" not in str(raised.getrepr(funcargs=True, style="short"))
    return str(raised.value)


def test_findings_fail_the_test_and_outlast_a_later_search():
    message = failure(AssertionError, ["--max-findings=1", *program(f"{PRODUCE}; true"), "--out"])
    explore(["--runs=1", *program(PRODUCE)])
    (out,) = Path("findings").absolute().iterdir()
    assert "Finding 1: A Produce error is ignored\n  The Produce of `a`" in message
    assert "\n  Fault: fail the first Produce" in message
    assert "\nRules: highwater\n" in message
    assert f"\n  Replay: highwater scenario run {out}/finding-1.yaml" in message
    assert message.endswith(f"\nReport: {out}/report.html")
    assert (out / "finding-1.yaml").is_file()


def test_an_accepted_finding_passes_and_is_printed(capsys):
    args = ["--runs=8", "--max-findings=1", *program(f"{PRODUCE}; true")]
    assert "\n  Id: failed-send-ignored\n" in failure(AssertionError, args)
    explore(["--accept", "failed-send-ignored", "--accept", "resend", *args])
    printed = capsys.readouterr().err
    assert "Finding 1 is accepted" in printed and "--accept resend matched no finding" in printed


def test_a_chosen_directory_is_kept():
    explore(["--runs=1", "--out", Path("mine"), *program(PRODUCE)])
    assert Path("mine/report.html").is_file()


def test_a_search_that_cannot_run_gives_the_reason():
    assert "no verdict: the program failed" in failure(HighwaterError, program("exit 3"))
    assert "argument '--rnus' found" in failure(HighwaterError, ["--rnus", *program("true")])
    for misplaced in ("app 's3cret' found", "--check s3cret"):
        assert "unexpected argument found" in failure(HighwaterError, ["a.yaml", misplaced])
    assert "must be a list" in failure(HighwaterError, "-- app")
    assert "'./absent' is not an executable" in failure(HighwaterError, [], binary="./absent")
    killed = mock_binary("kill -s KILL $$")
    assert "without a result (signal 9)" in failure(HighwaterError, [], binary=killed)


def test_the_service_and_inconclusive_plans_are_named():
    finding = {
        "number": 1,
        "title": "T",
        "service": "pay",
        "explanation": "E",
        "faults": [],
        "replay": "R",
    }
    plans = [
        {"description": "passed", "reason": None},
        {"description": "freeze", "reason": "stuck"},
    ]
    for status, kind, findings, expected in [
        (1, AssertionError, [finding], "\nFinding 1: T\n  Service: pay\n  E\n  Replay: R"),
        (2, HighwaterError, [], "  freeze: stuck"),
    ]:
        result = {"verdict": "V", "report": "P", "findings": findings, "coverage": {"plans": plans}}
        binary = mock_binary(f"echo '{json.dumps(result)}'; exit {status}")
        assert failure(kind, [], binary=binary) == f"highwater explore: V\n{expected}\n\nReport: P"


def test_a_cancelled_test_stops_the_program():
    script = f"mkdir once && echo $$ > pid && kill -s USR1 {os.getpid()}; sleep 20; touch finished"
    previous = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    try:
        failure(KeyboardInterrupt, program(script))
    finally:
        signal.signal(signal.SIGUSR1, previous)
    with pytest.raises(ProcessLookupError):
        os.kill(int(Path("pid").read_text()), 0)
    assert not Path("finished").exists()


def test_numbers_are_arguments_and_other_types_are_named():
    binary = mock_binary('echo "$@" > words; echo {}')
    explore(["--runs", 2, 0.5, b"bytes", Path("path")], binary=binary)
    assert Path("words").read_text().endswith(" --runs 2 0.5 bytes path\n")
    for start in (explore, lambda args, **options: Cluster(args=args, **options)):
        for args, options, expected in [
            (["--runs", None], {}, "args[1] must be a string, number or path, not NoneType"),
            ([["s3cret"]], {}, "args[0] must be a string, number or path, not list"),
            (["s3cret\0"], {}, "args[0] contains a NUL character"),
            (7, {}, "args must be a list, not int"),
            (b"--runs", {}, "args must be a list, not bytes"),
            ({"--runs": 2}, {}, "args must be a list, not dict"),
            ([], {"binary": 7}, "binary must be a string or path, not int"),
        ]:
            with pytest.raises(HighwaterError) as raised:
                start(args, **options)
            assert str(raised.value) == expected


@pytest.mark.highwater(brokers=1)
def test_the_fixture_does_not_hide_the_package(highwater):
    highwater.explore([], binary=mock_binary("echo {}"))
    with pytest.raises(highwater.ControlError):
        highwater.Control(highwater.control).perform(highwater.actions.Kill(9))
