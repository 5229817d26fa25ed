"""The README's failover test."""

import re
from pathlib import Path


def test_the_example_passes(highwater):
    readme = (Path(__file__).parents[2] / "README.md").read_text()
    [code] = re.findall(r"```python\n(.*?)```", readme, re.DOTALL)
    names = {}
    exec(code, names)  # noqa: S102
    names["test_failover"](highwater)
