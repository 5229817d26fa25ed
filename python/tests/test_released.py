"""Programs written for the released package keep working."""

import json
from importlib.metadata import distribution
from pathlib import Path

import pytest
from highwater import Cluster, Control, ControlError, Record
from released_api import describe

RELEASED = {
    pin: json.loads((Path(__file__).parents[2] / "testdata/released" / pin).read_text())
    for pin in (
        "c7d1598/python-api.json",
        "98c5ad4c/packages/python.json",
        "56e54265/packages/python.json",
        "4f2d64c7/packages/python.json",
    )
}
CURRENT = describe()


def accepts_every_call(released: list, current: list) -> bool:
    """Positional parameters keep their order, none changes, and new ones are optional."""
    positional = [each for each in released if each[1].startswith("POSITIONAL")]
    added = [each for each in current if each not in released]
    return (
        current[: len(positional)] == positional
        and all(each in current for each in released)
        and all(default is not None or kind.startswith("VAR_") for _, kind, default in added)
    )


def test_only_compatible_signatures_are_accepted() -> None:
    a, b = ["a", "POSITIONAL_OR_KEYWORD", None], ["b", "POSITIONAL_OR_KEYWORD", "0"]
    assert accepts_every_call([a, b], [a, b, ["c", "KEYWORD_ONLY", "None"]])
    for changed in ([a], [b, a], [a, [*b[:2], "1"]], [a, b, ["c", "KEYWORD_ONLY", None]]):
        assert not accepts_every_call([a, b], changed)


@pytest.mark.parametrize(("pin", "name"), [(pin, it) for pin in RELEASED for it in RELEASED[pin]])
def test_a_released_name_keeps_its_signature(pin: str, name: str) -> None:
    released, current = RELEASED[pin][name], CURRENT[name]
    assert released.keys() == current.keys()
    assert set(released.get("facts", [])) <= set(current.get("facts", []))
    assert accepts_every_call(released.get("parameters", []), current.get("parameters", []))


def test_the_distribution_keeps_its_name_plugin_and_types() -> None:
    package = distribution("highwater-testkit")
    (plugin,) = package.entry_points.select(group="pytest11", name="highwater")
    assert hasattr(plugin.load(), "highwater")
    assert "py.typed" in {file.name for file in package.files}


def test_released_attributes_and_results_are_the_same() -> None:
    with Cluster(1, config={"broker.session.timeout.ms": 30_000}) as cluster:
        assert cluster.bootstrap.startswith("127.0.0.1:")
        control = Control(cluster.control)
        assert control.create_topic("t") is None
        assert control.produce("t", ["a", "b"]) == 0
        assert control.read_replica("t")[1] == Record(offset=1, leader_epoch=0, key=None, value="b")
        assert (control.leader("t"), control.values("t")) == (1, ["a", "b"])
        fault = control.client_fault("error", api="Produce", error="NOT_ENOUGH_REPLICAS")
        with pytest.raises(ControlError) as failure:
            control.produce("t", ["c"])
        assert (failure.value.status, fault.hits, type(fault.id)) == (417, 1, int)
        assert control.heal() is None
        assert control.produce("t", ["c"]) == 2
