"""Record a ZooKeeper stand-in and a broker that has joined it."""

import tempfile
from pathlib import Path

from binary import CLIENT, PORT, archive, run, running
from confluent_kafka import Producer, admin

ZOO_CFG = f"dataDir=zookeeper\nclientPortAddress=127.0.0.1\nclientPort={PORT + 2}\n"
USERS = ";".join(f"SCRAM-SHA-256=[name={user},password=secret]" for user in ("alice", "removed"))
# The test overrides the addresses.
PROPERTIES = f"""\
zookeeper.connect=127.0.0.1:{PORT + 2}/kafka
listeners=PLAINTEXT://127.0.0.1:{PORT}
log.dirs=broker
authorizer.class.name=kafka.security.authorizer.AclAuthorizer
allow.everyone.if.no.acl.found=true
highwater.initial.scram.users={USERS}
"""
READY = "] started (kafka.server.KafkaServer)"


def fill(binary: Path) -> None:
    client = admin.AdminClient(CLIENT)
    topic = admin.NewTopic("orders", 1, 1, config={"retention.ms": "-1"})
    client.create_topics([topic])["orders"].result()
    producer = Producer(CLIENT)
    for number in range(10):
        producer.produce("orders", f"order-{number}".encode())
    producer.flush()
    server = f"--bootstrap-server=127.0.0.1:{PORT}"
    user = ["--entity-type=users", "--entity-name=removed"]
    run(binary, "configs", server, "--alter", *user, "--delete-config=SCRAM-SHA-256")
    run(binary, "kafka-acls", server, "--add", "--allow-principal=User:alice", "--topic=private")


def record(binary: Path, output: Path) -> None:
    with tempfile.TemporaryDirectory() as name, tempfile.TemporaryDirectory() as other:
        directory = Path(name)
        (directory / "zoo.cfg").write_text(ZOO_CFG)
        (directory / "server.properties").write_text(PROPERTIES)
        broker = [str(binary), "serve", "--container", "server.properties"]
        # A second broker leaves its generated id and one setting in the stand-in.
        settings = [f"log.dirs={other}", f"listeners=PLAINTEXT://127.0.0.1:{PORT + 1}"]
        second = [*broker, *(f"--set={each}" for each in [*settings, "num.partitions=3"])]
        stand_in = [str(binary), "zookeeper-server-start", "zoo.cfg"]
        with running(stand_in, directory), running(broker, directory, READY):
            fill(binary)
            with running(second, directory, READY):
                pass
        archive(directory, output / "stand-in.tar.gz")
