"""Runs packages/cases.json, which the packages for all languages share."""

import json
import os
import socket
import subprocess
import warnings
from dataclasses import asdict, is_dataclass
from pathlib import Path
from typing import Any

import pytest
from highwater import ClientFault, Cluster, Control, HighwaterError, HighwaterWarning, actions

CASES = Path(os.environ.get("HIGHWATER_CASES") or Path(__file__).parents[2] / "packages/cases.json")
TYPES = {action.NAME: action for action in actions.Action.__subclasses__()}
NESTED_TYPES = {
    "records": actions.NewRecord,
    "headers": actions.Header,
    "found": actions.EpochOffset,
}


def build(type_: type | None, value: object) -> object:
    """Converts JSON to the generated types."""
    if isinstance(value, list):
        return [build(type_, item) for item in value]
    if not isinstance(value, dict):
        return value
    if type_ is None:
        return bytes.fromhex(value["hex"]) if "hex" in value else value
    fields = {key: build(NESTED_TYPES.get(key), item) for key, item in value.items()}
    return type_(**{"from_" if key == "from" else key: item for key, item in fields.items()})


def run(cluster: Cluster, step: dict[str, Any], faults: list[ClientFault]) -> object:
    match step:
        case {"method": {"client-fault": arguments}}:
            faults.append(cluster.client_fault(**arguments))
        case {"method": {"read-committed": arguments}}:
            return cluster.consume(**arguments)
        case {"method": action}:
            ((name, arguments),) = action.items()
            return getattr(cluster, name.replace("-", "_"))(**arguments)
        case {"fault": ["hits"]}:
            return faults[-1].hits
        case {"fault": ["wait", hits, *timeout]}:
            faults[-1].wait(hits, timeout_ms=timeout[0] if timeout else None)
        case {"fault": ["remove" | "discard" as end]}:
            faults[-1].remove(discard=end == "discard")
        case {"connect": address}:
            host, port = cluster.control.split(":")
            token = None if step.get("without_token") else "s3cret"
            control = Control(address.replace("HOST", host).replace("PORT", port), token=token)
            assert control.control == cluster.control
            control.heal()
        case {"perform": action}:
            ((name, arguments),) = action.items()
            return cluster.perform(build(TYPES[name], arguments))
        case {"request": arguments}:
            return cluster.request(*arguments)
        case {"call": [method, *arguments]}:
            return getattr(cluster, method)(*arguments)
        case {"hidden_from_ps": secret}:
            ps = ["ps", "-ww", "-o", "args=", "-p", str(cluster.pid)]
            arguments = subprocess.check_output(ps, text=True).strip()
            _, file = arguments.split("--config-file=")
            assert secret not in arguments and not Path(file).exists()
        case {"log_contains": text}:
            assert text in cluster.log
        case {"bootstrap_servers": count}:
            assert len(cluster.brokers) == count and ",".join(cluster.brokers) == cluster.bootstrap
        case {"every_action_has_a_type": True}:
            paths = cluster.request("GET", "/openapi.json")["paths"]
            routes = {path for path in paths if path.startswith("/actions/")}
            assert routes == {f"/actions/{name}" for name in TYPES}
        case _:
            pytest.fail(f"unknown step {step}")
    return None


def matches(actual: object, expected: object) -> bool:
    if is_dataclass(actual):
        actual = asdict(actual)
    if isinstance(expected, dict) and isinstance(actual, dict):
        return all(matches(actual.get(key), item) for key, item in expected.items())
    if isinstance(expected, list) and isinstance(actual, list):
        return len(actual) == len(expected) and all(map(matches, actual, expected, strict=True))
    return actual == expected


def check(cluster: Cluster, step: dict[str, Any], faults: list[ClientFault]) -> None:
    if "error" in step:
        with pytest.raises(HighwaterError) as failure:
            run(cluster, step, faults)
        assert step["error"]["message"] in str(failure.value), step
        if "status" in step["error"]:
            assert failure.value.status == step["error"]["status"], step
    else:
        result = run(cluster, step, faults)
        assert "result" not in step or matches(result, step["result"]), (step, result)


def check_warning(recwarn: pytest.WarningsRecorder, expected: dict[str, Any]) -> None:
    """Checks that the warnings since the last call are the one of this case or step, or none."""
    warned = [str(it.message) for it in recwarn if it.category is HighwaterWarning]
    recwarn.clear()
    assert len(warned) == ("warning" in expected), (expected, warned)
    assert all(expected["warning"] in text for text in warned), (expected, warned)


@pytest.mark.parametrize("case", json.loads(CASES.read_bytes())["cases"], ids=lambda it: it["name"])
def test_case(case: dict[str, Any], recwarn: pytest.WarningsRecorder) -> None:
    # All steps are called from one line, where Python would show the same warning only once.
    warnings.simplefilter("always", HighwaterWarning)
    if "start_error" in case:
        with pytest.raises(HighwaterError) as failure:
            Cluster(**case["start"])
        assert case["start_error"] in str(failure.value)
        return
    with Cluster(**case["start"]) as cluster:
        check_warning(recwarn, case)
        faults: list[ClientFault] = []
        for step in case["steps"]:
            check(cluster, step, faults)
            check_warning(recwarn, step)
    cluster.close()
    with pytest.raises(ProcessLookupError):
        os.kill(cluster.pid, 0)
    for address in [cluster.control, *cluster.bootstrap.split(",")]:
        host, port = address.rsplit(":", 1)
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((host, int(port)))
    with pytest.raises(HighwaterError):
        cluster.heal()
