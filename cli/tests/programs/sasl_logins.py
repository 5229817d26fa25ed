"""Logs in with librdkafka and kafka-python, with each mechanism and a right and a wrong password.
For OAUTHBEARER, the scope of an unsecured token takes the place of the password.

usage: sasl_logins.py BOOTSTRAP TOPIC PROTOCOL CA_FILE
"""

import base64
import io
import json
import logging
import sys
import time

import confluent_kafka
import kafka
from kafka.net.sasl.oauth import AbstractTokenProvider
from kafka.net.transport import KafkaSSLTransport, KafkaTCPTransport

BOOTSTRAP, TOPIC, PROTOCOL, CA_FILE = sys.argv[1:]
TIMEOUT = 60


class UnsecuredTokens(AbstractTokenProvider):
    def __init__(self, scope: str) -> None:
        self.scope = scope

    def token(self) -> str:
        claims = {"sub": "alice", "scope": self.scope, "exp": time.time() + 3600}
        parts = (json.dumps(part).encode() for part in ({"alg": "none"}, claims))
        return "".join(base64.urlsafe_b64encode(part).decode().rstrip("=") + "." for part in parts)


def rejection(mechanism: str) -> str:
    if mechanism == "OAUTHBEARER":
        return '{"status":"insufficient_scope", "scope":"[kafka]"}'
    if mechanism == "PLAIN":
        return "Authentication failed: Invalid username or password"
    return f"due to invalid credentials with SASL mechanism {mechanism}"


def with_librdkafka(mechanism: str, password: str) -> str:
    """Produces a record. Returns "delivered" or the authentication error."""
    results = []

    def on_error(error: confluent_kafka.KafkaError) -> None:
        if error.code() == confluent_kafka.KafkaError._AUTHENTICATION:
            results.append(error.str())

    producer = confluent_kafka.Producer(
        {
            "bootstrap.servers": BOOTSTRAP,
            "security.protocol": PROTOCOL,
            "ssl.ca.location": CA_FILE,
            "sasl.mechanism": mechanism,
            "sasl.username": "alice",
            "sasl.password": password,
            "enable.sasl.oauthbearer.unsecure.jwt": True,
            "sasl.oauthbearer.config": f"principal=alice scope={password} extension_id=1",
            "error_cb": on_error,
            "log_level": 0,
        }
    )
    producer.produce(TOPIC, b"x", on_delivery=lambda error, _: results.append(error or "delivered"))
    deadline = time.monotonic() + TIMEOUT
    while not results and time.monotonic() < deadline:
        producer.poll(0.05)
    producer.purge()
    return str(results[0])


def deliver_data_before_eof(transport: type) -> None:
    """kafka-python drops a response that it reads together with the EOF, as on a busy machine."""
    receive = transport._sock_recv

    def receive_data_first(self: object) -> tuple[bytes, Exception | None]:
        data, error = receive(self)
        return data, None if data else error

    transport._sock_recv = receive_data_first


def with_kafka_python(mechanism: str, password: str) -> str:
    """Produces a record. Returns "delivered" or the authentication error."""
    # This client only logs a rejected login, and retries until its bootstrap timeout.
    log = io.StringIO()
    logging.getLogger("kafka").handlers = [logging.StreamHandler(log)]
    deadline = time.monotonic() + TIMEOUT
    timeout_ms = 1000
    while "SaslAuthenticationFailed" not in log.getvalue() and time.monotonic() < deadline:
        try:
            producer = kafka.KafkaProducer(
                bootstrap_servers=BOOTSTRAP,
                bootstrap_timeout_ms=timeout_ms,
                security_protocol=PROTOCOL,
                ssl_cafile=CA_FILE,
                sasl_mechanism=mechanism,
                sasl_plain_username="alice",
                sasl_plain_password=password,
                sasl_oauth_token_provider=UnsecuredTokens(password),
            )
        except kafka.errors.KafkaTimeoutError:
            timeout_ms *= 2
            continue
        producer.send(TOPIC, b"x").get(TIMEOUT)
        producer.close()
        return "delivered"
    return log.getvalue()


def main() -> None:
    deliver_data_before_eof(KafkaTCPTransport)
    deliver_data_before_eof(KafkaSSLTransport)
    for produce in (with_librdkafka, with_kafka_python):
        for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"):
            right = "kafka" if mechanism == "OAUTHBEARER" else "alice-secret"
            for password, expected in ((right, "delivered"), ("x", rejection(mechanism))):
                result = produce(mechanism, password)
                assert expected in result, (produce.__name__, mechanism, result)
    print("ok")


main()
