"""A cluster in a child process."""

import json
import os
import selectors
import subprocess
import tempfile
from typing import Any, Self

from ._binary import find_binary
from ._config import Arguments, Config, argument_list, config_options, warn
from ._control import Control
from ._http import TOKEN_FILE_VARIABLE, TOKEN_VARIABLE, HighwaterError, resolve_token

# `highwater up` reports its own timeouts, which are shorter.
_START_TIMEOUT_SECONDS = 90
_STOP_TIMEOUT_SECONDS = 40


class Cluster(Control):
    """Starts a cluster on free ports, and returns when it is ready.

    It runs until `close` or the end of a `with` block, and exits by itself if this process dies.

    Args:
        brokers: Number of brokers. Their ids start at 1.
        preset: "fast" for short timeouts and a dedicated controller; None for Kafka's defaults.
        config: Broker configuration, which overrides the preset. A key that is unknown or has no
            effect causes a `HighwaterWarning`.
        rules: "kafka" for Apache Kafka's replication and group rules. The default is "highwater".
        kafka_version: The release of Apache Kafka whose API versions and features clients see, such
            as "3.9".
        racks: Rack names, which the nodes get in turn. "ID=NAME" names one node's rack.
        args: More options for `highwater up`, such as `["--processes"]`.
        binary: The `highwater` binary. The default is HIGHWATER_BIN, then the one in this
            package's wheel, then the one on PATH.
        token: A token for the control API to require. Without one, a cluster with authentication
            or an authorizer generates its own.
    """

    def __init__(
        self,
        brokers: int = 3,
        *,
        preset: str | None = "fast",
        config: Config | None = None,
        rules: str | None = None,
        kafka_version: str | None = None,
        racks: Arguments = (),
        args: Arguments = (),
        binary: str | os.PathLike[str] | None = None,
        token: str | None = None,
    ) -> None:
        command = [find_binary(binary), "up", "--port=0", "--control=0", "--json"]
        command += ["--while-stdin", f"--brokers={brokers}", *argument_list(args or ())]
        command += [f"--preset={preset}"] if preset else []
        command += [f"--rules={rules}"] if rules else []
        command += [f"--kafka-version={kafka_version}"] if kafka_version else []
        command += [f"--racks={rack}" for rack in argument_list(racks or (), "racks")]
        environment = dict(os.environ)
        environment.pop(TOKEN_FILE_VARIABLE, None)
        if token := resolve_token(token):
            environment[TOKEN_VARIABLE] = token
        with config_options(config) as options:
            ready = self._start(command + options, environment)
        super().__init__(ready["control"], token=token or ready.get("token"))
        self.bootstrap: str = ready["bootstrap"]
        """The value for a client's `bootstrap.servers`."""
        self.brokers: list[str] = self.bootstrap.split(",")
        """The same addresses as a list."""
        self.pid: int = self._process.pid
        """The id of the cluster's process."""
        self.rules: str = ready.get("rules", "highwater")
        """The rules that the cluster follows: "highwater" or "kafka"."""
        for warning in ready.get("warnings", ()):
            warn(warning)

    def _start(self, command: list[str], environment: dict[str, str]) -> dict[str, Any]:
        # A pipe that nobody reads would eventually block the cluster.
        self._stderr = tempfile.TemporaryFile()  # noqa: SIM115 (it lives until `close`)
        self._log = ""
        try:
            self._process = subprocess.Popen(
                command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=self._stderr,
                env=environment,
                # Ctrl-C, for example in a debugger, must not reach the cluster.
                start_new_session=True,
            )
        except OSError as error:
            self._stderr.close()
            raise HighwaterError(f"cannot run {command[0]}: {error.strerror}") from None
        try:
            return self._wait_until_ready()
        except BaseException:
            self.close()
            raise

    def _wait_until_ready(self) -> dict[str, Any]:
        assert self._process.stdout is not None
        with selectors.DefaultSelector() as selector:
            selector.register(self._process.stdout, selectors.EVENT_READ)
            if not selector.select(_START_TIMEOUT_SECONDS):
                message = f"the cluster is not ready after {_START_TIMEOUT_SECONDS} s"
                raise HighwaterError(f"{message}:\n{self.log}")
        try:
            return dict(json.loads(self._process.stdout.readline()))
        except ValueError:
            self.close()
            message = f"`highwater up` did not start (exit status {self._process.returncode})"
            raise HighwaterError(f"{message}:\n{self.log}") from None

    @property
    def log(self) -> str:
        """The cluster's log so far: warnings, elections, ISR changes and truncations.

        With `--processes`, the nodes log to files in the data directory instead.
        """
        if not self._stderr.closed:
            # The child shares the file position, so it must not move.
            file = self._stderr.fileno()
            self._log = os.pread(file, os.fstat(file).st_size, 0).decode(errors="replace")
        return self._log

    def close(self) -> None:
        """Stops the cluster and deletes its data. Later calls do nothing."""
        if self._stderr.closed:
            return
        # Closing standard input is not enough if a forked process has inherited the pipe.
        self._process.terminate()
        try:
            self._process.communicate(timeout=_STOP_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.communicate()
        self._log = self.log
        self._stderr.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
