"""Typed methods for the actions of the control API."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields
from typing import Any, Literal, TypeAlias

from ._config import Config, config_text, warn
from ._http import HighwaterError, HttpClient, host_and_port, resolve_token, token_in_url
from .actions import Action, ClientFaultAction, Wait

Node: TypeAlias = int | str
"""A node id, "rack:NAME" or ids such as "2,5" for a fault, or a role:
"controller", "leader:TOPIC[:PARTITION]", "coordinator:GROUP",
"transaction-coordinator:ID" or "share-coordinator:TOPIC:PARTITION:GROUP"."""


@dataclass(frozen=True)
class Record:
    """A record in a replica's log. Keys and values are decoded as UTF-8.

    One that is not UTF-8 is also in `key_hex` or `value_hex`, as "0x" and its hex digits.
    """

    offset: int
    leader_epoch: int
    key: str | None
    value: str | None
    key_hex: str | None = field(default=None, compare=False)
    value_hex: str | None = field(default=None, compare=False)
    headers: tuple[tuple[str, bytes | None], ...] = field(default=(), compare=False)


class ClientFault:
    """A fault that was injected into client requests."""

    def __init__(self, control: Control, fault_id: int) -> None:
        self._control = control
        self._final_hits: int | None = None
        self.id = fault_id

    @property
    def hits(self) -> int:
        """The number of requests affected so far. `remove` keeps it, but `heal` does not."""
        if self._final_hits is not None:
            return self._final_hits
        return int(self._control.request("GET", f"/faults/{self.id}")["hits"])

    def wait(self, hits: int = 1, *, timeout_ms: int | None = None) -> None:
        """Waits until the fault has affected at least `hits` requests."""
        self._control.wait(fault=str(self.id), hits=hits, timeout_ms=timeout_ms)

    def remove(self, *, discard: bool = False) -> None:
        """Removes the fault. With `discard`, a paused connection closes instead of resuming."""
        query = "?lost=true" if discard else ""
        removed = self._control.request("DELETE", f"/faults/{self.id}{query}")["ended"]
        self._final_hits = int(removed["hits"])


class Control:
    """Controls a cluster that was started with `highwater up --control`.

    `address` is `HOST:PORT`, a port on loopback, or the URL that `up --lab` prints.
    Methods raise `ControlError` with the server's message. Those that take a `Node` return its id.
    The default `token` is that in the URL, or else that of HIGHWATER_CONTROL_TOKEN or
    HIGHWATER_CONTROL_TOKEN_FILE, or else the one that this user's cluster has generated.
    """

    def __init__(self, address: str | int, *, token: str | None = None) -> None:
        self.control = host_and_port(address)
        """The control API's `host:port`."""
        token = token_in_url(address) if token is None else token
        self._http = HttpClient(self.control, resolve_token(token))

    def request(self, method: str, path: str, body: object = None) -> Any:  # noqa: ANN401
        """Sends any request and returns the decoded response; see `GET /openapi.json`."""
        return self._http.request(method, path, body)

    def perform(self, action: Action | str | Mapping[str, object]) -> dict[str, Any]:
        """Performs any action and returns its outcome.

        It is one of `highwater.actions`, or is written as a step of a scenario file.
        """
        body = action.to_json() if isinstance(action, Action) else action
        return dict(self.request("POST", "/actions", body))

    def _perform(self, action: str, /, **arguments: object) -> dict[str, Any]:
        given = {key: value for key, value in arguments.items() if value is not None}
        return self.perform({action: given})

    def _on_node(self, action: str, node: Node) -> int:
        return int(self.perform({action: node})["node"])

    def create_topic(
        self,
        topic: str,
        *,
        partitions: int | None = None,
        replication_factor: int | None = None,
        replicas: Sequence[Sequence[int]] | None = None,
        config: Config | None = None,
    ) -> None:
        """Creates a topic, by default of one partition with up to three replicas.

        `replicas` lists the brokers of each partition, leader first. Waits for the leaders.
        """
        self._perform(
            "create-topic",
            topic=topic,
            partitions=partitions,
            replication_factor=replication_factor,
            replicas=replicas,
            config=config_text(dict(config or {})),
        )

    def produce(
        self,
        topic: str,
        values: Sequence[str],
        *,
        key: str | None = None,
        partition: int = 0,
        acks: Literal[1, "all"] = "all",
    ) -> int:
        """Produces one batch and returns its first offset. `key` does not choose the partition."""
        outcome = self._perform(
            "produce", topic=topic, values=values, key=key, partition=partition, acks=acks
        )
        return int(outcome["offset"])

    def consume(
        self, topic: str, partition: int | None = None, *, timeout_ms: int | None = None
    ) -> list[str | None]:
        """Waits for live leaders, and returns the values that a `read_committed` consumer gets.

        The default is the whole topic, ordered by partition and then by offset.
        """
        read = self._perform(
            "read-committed", topic=topic, partition=partition, timeout_ms=timeout_ms
        )
        return [record.value for record in _records(read)]

    def read_replica(
        self, topic: str, partition: int = 0, *, node: Node | None = None
    ) -> list[Record]:
        """Reads the files of one replica, by default the leader, but not the remote tier."""
        return _records(self._perform("read-replica", topic=topic, partition=partition, node=node))

    def values(
        self, topic: str, partition: int = 0, *, node: Node | None = None
    ) -> list[str | None]:
        """One partition's values, including uncommitted and tiered ones. See `all_values`.

        It reads files, and only warns if their node is down. `consume` shows what has survived.
        """
        read = self._perform("read-replica", topic=topic, partition=partition, node=node, tier=True)
        if "warning" in read:
            warn(read["warning"])
        return [record.value for record in _records(read)]

    def all_values(self, topic: str) -> list[str | None]:
        """The `values` of every partition, ordered by partition and then by offset."""
        partitions = range(len(self._partitions(topic)))
        if not partitions:
            raise HighwaterError(f"the cluster has no topic {topic}")
        return [value for partition in partitions for value in self.values(topic, partition)]

    def snapshot(self, *, internal: bool = False) -> dict[str, Any]:
        """The nodes, faults, topics and replicas, as in `highwater describe --json`."""
        return dict(self.request("GET", "/cluster?internal=true" if internal else "/cluster"))

    def leader(self, topic: str, partition: int = 0) -> int | None:
        """The partition's leader according to the controller, if it has one."""
        partitions = self._partitions(topic)
        if partition not in range(len(partitions)):
            raise HighwaterError(f"the cluster has no partition {topic}-{partition!r}")
        leader = int(partitions[partition]["leader"])
        return leader if leader >= 0 else None

    def _partitions(self, topic: str) -> list[dict[str, Any]]:
        while True:
            snapshot = self.snapshot(internal=str(topic).startswith("__"))
            for known in snapshot["topics"]:
                if known["name"] == topic:
                    return list(known["partitions"])
            # Only an active controller can show that a topic does not exist.
            if not snapshot.get("stale"):
                return []
            self.wait(controller="any")

    def wait(self, topic: str | None = None, **condition: object) -> None:
        """Waits for a condition such as `leader=2`, `isr=[1, 2]` or `high_watermark=5`.

        `leader=None` and `controller=None` wait until there is none. Any other `None` is
        ignored. After `timeout_ms`, the error reports the last observed state.
        """
        known = {each.name for each in fields(Wait)}
        for key, value in condition.items():
            # An unknown key must reach the server, which rejects it with a suggestion.
            if value is None and (key in ("leader", "controller") or key not in known):
                condition[key] = "none"
        self._perform("wait", topic=topic, **condition)

    def client_fault(
        self,
        action: ClientFaultAction,
        *,
        api: str | None = None,
        topic: str | None = None,
        partition: int | None = None,
        client_id: str | None = None,
        group: str | None = None,
        transaction: str | None = None,
        with_records: bool | None = None,
        with_acknowledgements: bool | None = None,
        node: Node | None = None,
        error: str | None = None,
        when: Literal["before", "after"] | None = None,
        delay_ms: int | None = None,
        version: int | None = None,
        count: int | None = None,
        skip: int | None = None,
        probability: float | None = None,
        seed: int | None = None,
    ) -> ClientFault:
        """Injects a fault into the client requests that match every filter that is given."""
        outcome = self._perform(
            "client-fault",
            action=action,
            api=api,
            topic=topic,
            partition=partition,
            client_id=client_id,
            group=group,
            transaction=transaction,
            with_records=with_records,
            with_acknowledgements=with_acknowledgements,
            node=node,
            error=error,
            when=when,
            delay_ms=delay_ms,
            version=version,
            count=count,
            skip=skip,
            probability=probability,
            seed=seed,
        )
        return ClientFault(self, outcome["fault_ids"][0])

    def kill(self, node: Node) -> int:
        """Crashes a node. Written data survives in the page cache."""
        return self._on_node("kill", node)

    def power_loss(self, node: Node) -> int:
        """Crashes a node and discards its unsynced writes."""
        return self._on_node("power-loss", node)

    def wipe(self, node: Node) -> int:
        """Crashes a node and deletes all its data."""
        return self._on_node("wipe", node)

    def stop(self, node: Node) -> int:
        """Shuts a node down cleanly."""
        return self._on_node("stop", node)

    def start(self, node: Node) -> int:
        """Starts a node that is down."""
        return self._on_node("start", node)

    def freeze(self, node: Node) -> int:
        """Suspends a node. Its connections stay open."""
        return self._on_node("freeze", node)

    def thaw(self, node: Node) -> int:
        """Resumes a frozen node."""
        return self._on_node("thaw", node)

    def isolate(self, node: Node) -> int:
        """Partitions a node from the other nodes, but not from clients, until `heal`."""
        return self._on_node("isolate", node)

    def move_leader(self, topic: str, partition: int = 0, *, to: int | None = None) -> int:
        """Moves leadership, by default to the next in-sync replica. Returns the new leader."""
        return int(self._perform("move-leader", topic=topic, partition=partition, to=to)["node"])

    def lose_records(self, topic: str, count: int, *, partition: int = 0) -> list[Record]:
        """Loses a partition's last records through an unclean election, and returns them."""
        outcome = self._perform("lose-records", topic=topic, partition=partition, count=count)
        return _records(outcome)

    def rolling_restart(self) -> None:
        """Restarts the brokers cleanly, one at a time."""
        self.perform("rolling-restart")

    def heal(self) -> None:
        """Removes all network and client faults."""
        self.perform("heal")

    def reset(self) -> None:
        """Removes all faults, starts all nodes, and deletes all topics and groups."""
        self.perform("reset")


def _records(outcome: Mapping[str, Any]) -> list[Record]:
    return [
        Record(
            record["offset"],
            record["leader_epoch"],
            record["key"],
            record["value"],
            record.get("key_hex"),
            record.get("value_hex"),
            tuple((it["key"], _payload(it["value"])) for it in record.get("headers", ())),
        )
        for record in outcome["records"]
    ]


def _payload(value: str | Mapping[str, str] | None) -> bytes | None:
    if value is None:
        return None
    return value.encode() if isinstance(value, str) else bytes.fromhex(value["hex"])
