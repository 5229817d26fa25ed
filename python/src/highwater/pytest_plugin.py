"""The `highwater` fixture. pytest loads this module when the package is installed."""

import time
from collections.abc import Iterator

import pytest

import highwater as package

from . import Cluster, HighwaterError

# A node collects events for 100 ms before it logs them.
_LOG_DELAY_SECONDS = 0.3


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "highwater(**options): arguments of highwater.Cluster for the highwater fixture"
    )


@pytest.fixture
def highwater(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new cluster of three brokers with short timeouts. Its log is shown if the test fails."""
    marker = request.node.get_closest_marker("highwater")
    try:
        cluster = Cluster(*marker.args, **marker.kwargs) if marker else Cluster()
    except HighwaterError as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None
    # In a test that takes this fixture, its name hides the package's.
    vars(cluster).update({name: getattr(package, name) for name in package.__all__})
    failures = request.session.testsfailed
    with cluster:
        yield cluster
        if request.session.testsfailed > failures:
            time.sleep(_LOG_DELAY_SECONDS)
        request.node.add_report_section("teardown", "highwater log", cluster.log)
