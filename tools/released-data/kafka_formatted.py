#!/usr/bin/env python3
"""Record a broker's and a controller's directory that Kafka's tool formatted and a released binary filled.

Usage: kafka_formatted.py HIGHWATER_BINARY OUTPUT_FILE (see testdata/README.md)
"""

import os
import sys
import tempfile
import time
from pathlib import Path

from binary import CLIENT, CLUSTER_ID, PORT, archive, run, running
from confluent_kafka import Producer, admin

COMMON = f"controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@127.0.0.1:{PORT + 1}\n"
# The test overrides the addresses.
NODES = {
    "controller": f"node.id=1\nlisteners=CONTROLLER://127.0.0.1:{PORT + 1}\n",
    "broker": f"node.id=2\nlisteners=PLAINTEXT://127.0.0.1:{PORT}\n",
}


def fill() -> None:
    client = admin.AdminClient(CLIENT)
    # The first release serves requests before its metadata lists any broker.
    while not client.list_topics(timeout=60).brokers:
        time.sleep(0.1)
    topic = admin.NewTopic("orders", 1, 1, config={"retention.ms": "-1"})
    client.create_topics([topic])["orders"].result()
    producer = Producer(CLIENT)
    for number in range(10):
        producer.produce("orders", f"order-{number}".encode())
    producer.flush()


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    binary, output = (Path(argument).resolve() for argument in sys.argv[1:])
    jars = run(Path(__file__).parent.parent / "reference-kafka/refkafka", "jars").strip()
    os.environ["CLUSTER_ID"] = CLUSTER_ID
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        tool = ["-cp", jars, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID]
        for role, own in NODES.items():
            text = f"{own}process.roles={role}\nlog.dirs={role}\n{COMMON}"
            (directory / f"{role}.properties").write_text(text)
            run(Path("java"), *tool, "-c", f"{role}.properties", directory=directory)
        controller, broker = ([str(binary), "serve", f"{role}.properties"] for role in NODES)
        with running(controller, directory), running(broker, directory):
            fill()
        archive(directory, output)


if __name__ == "__main__":
    main()
