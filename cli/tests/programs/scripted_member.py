"""The only member of a group, which fetches `in-0` for ever and sends heartbeats as it is told.

Usage: scripted_member.py GROUP FIRST INTERVAL. Two heartbeats follow its assignment at once, the
next after FIRST seconds, and then one every INTERVAL seconds. It needs a single broker, and two
records in that partition.
"""

import os
import socket
import struct
import sys
import time

FETCH, FIND_COORDINATOR, JOIN_GROUP, HEARTBEAT, SYNC_GROUP = 1, 10, 11, 12, 14
group, first, interval = sys.argv[1], float(sys.argv[2]), float(sys.argv[3])
host, port = os.environ["KAFKA_BOOTSTRAP_SERVERS"].rsplit(":", 1)
stream = socket.create_connection((host, int(port))).makefile("rwb")


def ints(*values):
    return struct.pack(f">{len(values)}i", *values)


def string(text):
    return struct.pack(">h", len(text)) + text.encode()


def sized(data):
    return ints(len(data)) + data


def call(api, version, body, client_id="member"):
    stream.write(sized(struct.pack(">hhi", api, version, 0) + string(client_id) + body))
    stream.flush()
    return stream.read(int.from_bytes(stream.read(4)))[4:]


def join():
    """Returns the group, the generation and the member id, as later requests begin."""
    subscription = bytes(2) + ints(1) + string("in") + ints(-1)
    protocols = string("consumer") + ints(1) + string("range") + sized(subscription)
    while True:
        call(FIND_COORDINATOR, 0, string(group))
        joined = call(JOIN_GROUP, 2, string(group) + ints(60_000, 60_000) + string("") + protocols)
        if joined[4:6] == bytes(2):
            break
        time.sleep(0.1)
    leader = joined[10:].removeprefix(string("range"))
    member_id = leader[: 2 + int.from_bytes(leader[:2])]
    member = string(group) + joined[6:10] + member_id
    assignment = bytes(2) + ints(1) + string("in") + ints(1, 0, -1)
    call(SYNC_GROUP, 0, member + ints(1) + member_id + sized(assignment))
    return member


def fetch(offset):
    partition = struct.pack(">iqi", 0, offset, 1024)
    topics = ints(1) + string("in") + ints(1) + partition
    call(FETCH, 4, ints(-1, 1000, 1, 1024) + bytes(1) + topics)


member = join()
# The journal would merge these with later ones of the same client, and average their intervals.
call(HEARTBEAT, 0, member, "early")
call(HEARTBEAT, 0, member, "early")
due = time.monotonic() + first
fetch(0)
while True:
    fetch(2)
    if time.monotonic() >= due:
        call(HEARTBEAT, 0, member)
        due += interval
