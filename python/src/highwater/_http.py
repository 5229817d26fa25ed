"""JSON requests to the control API."""

import http.client
import json
import os
import re
from contextlib import closing
from pathlib import Path
from typing import Any

TOKEN_VARIABLE = "HIGHWATER_CONTROL_TOKEN"
TOKEN_FILE_VARIABLE = "HIGHWATER_CONTROL_TOKEN_FILE"
# The server has its own timeouts, which report the cluster's state. This one is a last resort.
_TIMEOUT_SECONDS = 180


class HighwaterError(Exception):
    """The cluster cannot be started or reached, a request failed, or a search has no verdict."""


class ControlError(HighwaterError):
    """The control API rejected a request, a wait timed out, or an expectation failed."""

    status: int
    """The HTTP status of the response."""


def resolve_token(token: str | None) -> str | None:
    """Returns `token`, or else the token that the `highwater` command would use."""
    if token is None:
        token = os.environ.get(TOKEN_VARIABLE)
    if token is None and TOKEN_FILE_VARIABLE in os.environ:
        try:
            token = Path(os.environ[TOKEN_FILE_VARIABLE]).read_text("utf-8-sig", "replace")
        except OSError as error:
            message = f"{TOKEN_FILE_VARIABLE}: cannot read the file: {error.strerror}"
            raise HighwaterError(message) from None
    if token is None:
        return None
    if not isinstance(token, str):
        raise HighwaterError(f"token must be a string, not {type(token).__name__}")
    # http.client would quote an invalid header value in its exception.
    if not re.fullmatch(r"[!-~]{1,1024}", token.strip()):
        raise HighwaterError("invalid token; use 1 to 1024 ASCII letters, digits or punctuation")
    return token.strip()


def token_in_url(address: str | int) -> str | None:
    """Returns the token in the URL that `up --lab` prints, if it has one."""
    match = re.search(r"\?token=(\w+)", str(address))
    return match[1] if match else None


def _generated_token(address: str) -> str | None:
    """Returns the token that this user's cluster at `address` has generated, if there is one."""
    state = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
    try:
        return resolve_token(Path(state, "highwater/tokens", address).read_text())
    except OSError, ValueError:
        return None


def host_and_port(address: str | int) -> str:
    """Reduces the lab's URL to `host:port`, and expands a bare port to a loopback address."""
    text = str(address).strip().removeprefix("http://")
    if not isinstance(address, str | int) or not text or "://" in text:
        raise HighwaterError(
            "the control API's address must be HOST:PORT, a port or an http:// URL"
        )
    text = re.split("[/?#]", text)[0]
    return f"127.0.0.1:{text}" if text.isdigit() else text


class HttpClient:
    """Sends each request on its own connection, so threads can share it. Ignores proxies."""

    def __init__(self, address: str, token: str | None) -> None:
        self._address = address
        self._token = token

    def _headers(self) -> dict[str, str]:
        headers = {"Content-Type": "application/json"}
        # A generated token changes when its cluster restarts, so it is read for each request.
        if token := self._token or _generated_token(self._address):
            headers["Authorization"] = f"Bearer {token}"
        return headers

    def request(self, method: str, path: str, body: object = None) -> Any:  # noqa: ANN401
        __tracebackhide__ = True
        try:
            data = None if body is None else json.dumps(body).encode()
        except TypeError as cause:
            raise HighwaterError(f"an argument has the wrong type: {cause}") from None
        try:
            connection = http.client.HTTPConnection(self._address, timeout=_TIMEOUT_SECONDS)
            with closing(connection):
                connection.request(method, path, data, self._headers())
                response = connection.getresponse()
                result = json.load(response)
        except (OSError, ValueError, http.client.HTTPException) as cause:
            message = f"no control API at {self._address} ({cause}); is the cluster running?"
            raise HighwaterError(message) from None
        if response.status != 200:
            error = ControlError(result.get("error") if isinstance(result, dict) else result)
            error.status = response.status
            raise error
        return result
