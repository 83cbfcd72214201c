"""The directory IDs in the quorum's voter set.

The leader records them one at a time, shortly after the first election. Until then, a node with a new disk takes over its
vote without a voter change. Call `wait_directories_recorded` before a test that depends on that change empties a disk.
"""

import struct

from harness import raw
from harness.cluster import Cluster
from harness.waiting import wait_until

DESCRIBE_QUORUM = 55
TOPIC = b"__znodes"
# ID, directory ID, log end offset, two timestamps, and no tagged fields.
REPLICA = struct.Struct(">i16sqqqx")


def recorded_voters(address: str) -> set[int]:
    """The voters whose directory IDs the leader has recorded. The set is empty while there is no leader."""
    header = struct.pack(">hhihx", DESCRIBE_QUORUM, 2, 1, -1)
    body = bytes([2, len(TOPIC) + 1]) + TOPIC + struct.pack(">bixxx", 2, 0)
    with raw.connect(address) as connection:
        connection.sendall(raw.frame(header + body))
        response = raw.receive_frame(connection)
    _, found, partition = (response or b"").partition(TOPIC)
    if not found or struct.unpack_from(">5xh", partition) != (0,):
        return set()
    # The voters follow the partition's index, error code, empty error message, leader, epoch and high watermark.
    length = struct.Struct(">24xB")
    count = length.unpack_from(partition)[0] - 1
    voters = REPLICA.iter_unpack(partition[length.size:length.size + count * REPLICA.size])
    return {number for number, directory, *_ in voters if any(directory)}


def wait_directories_recorded(cluster: Cluster) -> None:
    """Waits until the leader has recorded the directory IDs of all nodes."""
    address = cluster.address(cluster.wait_leader(), "kafka")
    wait_until(lambda: recorded_voters(address) == set(cluster.ids), what="the directory IDs of all voters", every=0.05)
