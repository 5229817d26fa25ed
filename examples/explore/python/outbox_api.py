"""An HTTP service that stores each order in an outbox table, and never connects to Kafka."""

import json
from http import HTTPStatus

from store import connect
from web import serve

database = connect()


def accept(order: bytes) -> HTTPStatus:
    row = (json.loads(order)["order"], order)
    database.execute("INSERT OR IGNORE INTO outbox (id, body) VALUES (?, ?)", row)
    return HTTPStatus.OK


serve(accept)
