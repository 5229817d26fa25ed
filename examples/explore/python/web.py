"""The HTTP server of the example APIs, which accepts orders on a free port."""

import os
from collections.abc import Callable
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import TCPServer

RUN_DIR = Path(os.environ["HIGHWATER_RUN_DIR"])


def serve(accept: Callable[[bytes], HTTPStatus]) -> None:
    """Calls `accept` with the body of each POST, and responds with the status that it returns."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            # This port may have belonged to a crashed API in another run.
            is_ours = self.headers["Run"] == str(RUN_DIR)
            self.send_response_only(accept(body) if is_ours else HTTPStatus.MISDIRECTED_REQUEST)
            self.end_headers()

    server = TCPServer(("127.0.0.1", 0), Handler)
    server.timeout = 1
    draft = RUN_DIR / f"port.{os.getpid()}"
    while True:
        # Every instance keeps writing the file, so it soon names one that is alive.
        draft.write_text(str(server.server_address[1]))
        draft.replace(RUN_DIR / "port")
        server.handle_request()
