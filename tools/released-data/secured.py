"""Record a node with ACLs, SCRAM users and user quotas, in both its snapshot and its log."""

import tempfile
from pathlib import Path
from typing import Any

from binary import CLIENT, CLUSTER_ID, PORT, archive, run, running
from confluent_kafka import admin

JAAS = "org.apache.kafka.common.security.scram.ScramLoginModule required"
# The test overrides the addresses.
PROPERTIES = f"""\
node.id=1
process.roles=broker,controller
log.dirs=data
listeners=CLIENT://127.0.0.1:{PORT},CONTROLLER://127.0.0.1:{PORT + 1}
controller.quorum.voters=1@127.0.0.1:{PORT + 1}
controller.listener.names=CONTROLLER
inter.broker.listener.name=CLIENT
listener.security.protocol.map=CLIENT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512
sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512
listener.name.client.scram-sha-256.sasl.jaas.config={JAAS};
listener.name.client.scram-sha-512.sasl.jaas.config={JAAS} username=admin password=admin-secret;
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:ANONYMOUS
"""
LOGIN = {
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "SCRAM-SHA-512",
    "sasl.username": "admin",
    "sasl.password": "admin-secret",
}
READY = "Kafka Server started"


def acls(user: str) -> list[tuple[Any, ...]]:
    """The user may describe the topics that start with its name, except one."""
    rules = [(user, "PREFIXED", "*", "ALLOW"), (f"{user}-denied", "LITERAL", "127.0.0.1", "DENY")]
    return [
        ("TOPIC", name, pattern, f"User:{user}", host, "DESCRIBE", permission)
        for name, pattern, host, permission in rules
    ]


def add_user(binary: Path, directory: Path, user: str) -> None:
    client = admin.AdminClient({**CLIENT, **LOGIN})
    for future in client.create_acls([admin.AclBinding(*rule) for rule in acls(user)]).values():
        future.result()
    for bits in (256, 512):
        configure(
            binary, directory, user, f"--add-config=SCRAM-SHA-{bits}=[password={user}-secret]"
        )
    configure(binary, directory, user, "--add-config=producer_byte_rate=777777")


def remove_user(binary: Path, directory: Path, user: str) -> None:
    client = admin.AdminClient({**CLIENT, **LOGIN})
    filters = [admin.AclBindingFilter(*rule) for rule in acls(user)]
    for future in client.delete_acls(filters).values():
        future.result()
    for key in ("SCRAM-SHA-256", "SCRAM-SHA-512", "producer_byte_rate"):
        configure(binary, directory, user, f"--delete-config={key}")


def configure(binary: Path, directory: Path, user: str, change: str) -> None:
    server = [f"--bootstrap-server=127.0.0.1:{PORT}", f"--command-config={directory}/admin"]
    run(
        binary,
        "configs",
        *server,
        "--alter",
        "--entity-type=users",
        f"--entity-name={user}",
        change,
    )


def record(binary: Path, output: Path) -> None:
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        (directory / "node.properties").write_text(PROPERTIES)
        (directory / "admin").write_text(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n"
            f"sasl.jaas.config={JAAS} username=admin password=admin-secret;\n"
        )
        tool = directory / "kafka-storage"
        tool.symlink_to(binary)
        user = "--add-scram=SCRAM-SHA-512=[name=admin,password=admin-secret]"
        run(tool, "format", "-t", CLUSTER_ID, "-c", "node.properties", user, directory=directory)
        tool.unlink()
        archive(directory, output / "secured-formatted.tar.gz")
        serve = [str(binary), "serve", "--container", "node.properties"]
        snapshots = "--set=metadata.log.max.record.bytes.between.snapshots=1"
        with running([*serve, snapshots], directory, READY):
            for user in ("in-snapshot", "removed"):
                add_user(binary, directory, user)
        with running(serve, directory, READY):
            add_user(binary, directory, "in-log")
            remove_user(binary, directory, "removed")
        archive(directory, output / "secured.tar.gz")
