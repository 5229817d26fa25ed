"""Record the scenario files that `highwater model-check` writes."""

import subprocess
import sys
import tempfile
from pathlib import Path

from binary import archive, capture

SMALL = "--replicas=2 --min-isr=1"
# Between them, these use each property, each kind of fault, delays, operations and Kafka's rules.
COUNTEREXAMPLES = {
    "unclean": f"{SMALL} --faults=2 --unclean",
    "acks-1": f"{SMALL} --faults=1 --acks=1",
    "power-loss": "--replicas=2 --min-isr=2 --faults=2 --power-losses=1 --recovery-timeouts",
    "wipe": f"{SMALL} --faults=1 --wipes=1",
    "monotonicity": f"{SMALL} --faults=2 --unclean --property=monotonicity",
    "retention": f"{SMALL} --faults=2 --unclean --records=1 --property=retention",
    "maximal-isr": "--bug=stale-min-isr-shrink --property=maximal-isr",
    "kafka-rules": "--rules=kafka --replicas=2 --min-isr=2 --faults=1 --power-losses=1 --records=1",
    "no-elr": "--no-elr --replicas=2 --min-isr=2 --faults=1 --power-losses=1 --records=1",
    "flush": f"{SMALL} --faults=1 --wipes=1 --flush",
}
BUGS = [
    "acked-by-append-alone",
    "latest-offset-goes-back",
    "watermark-from-diverging-response",
    "truncate-to-high-watermark",
    "watermark-from-proposed-isr",
    "watermark-from-committed-isr",
    "watermark-under-min-isr",
    "joins-below-epoch-start",
    "stale-broker-epoch-joins",
    "one-step-epoch-lookup",
    "no-epoch-fencing",
    "unclean-replica-stays-eligible",
    "reassignment-drops-eligible",
    "min-isr-change-strands-partition",
    "follower-ignores-epoch-bump",
]


def record(binary: Path, output: Path) -> None:
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        for case, options in (COUNTEREXAMPLES | {bug: f"--bug={bug}" for bug in BUGS}).items():
            search = f"model-check {options} --out={case}.yaml --json"
            if capture(binary, search, directory)["status"] != 1:
                sys.exit(f"{search} found nothing")
            replay = [str(binary), "scenario", "run", f"{case}.yaml"]
            result = subprocess.run(
                replay, cwd=directory, capture_output=True, text=True, check=False
            )
            line = next(line for line in result.stdout.splitlines() if line.startswith("result: "))
            # The parentheses describe the cluster's state, which is not part of the verdict.
            verdict = line.partition(" (")[0]
            (directory / f"{case}.txt").write_text(verdict)
        archive(directory, output / "counterexamples.tar.gz")
