"""The command line, connected to a Zoolog node or to Apache's servers."""

import contextlib
import types

import pytest
from kazoo.client import KazooClient

from harness import peers
from harness.command import Zoolog


@pytest.fixture(scope="session", params=["ours", pytest.param("apache", marks=pytest.mark.long)])
def servers(request):
    """Has `zk` and `kafka`."""
    if request.param == "ours":
        yield request.getfixturevalue("server")
        return
    with contextlib.closing(peers.Zookeeper()) as zookeeper, contextlib.closing(peers.Kafka()) as kafka:
        Zoolog().run("status", "--kafka", kafka.kafka, "--wait")
        yield types.SimpleNamespace(zk=zookeeper.zk, kafka=kafka.kafka)


@pytest.fixture
def zoolog(servers):
    """The CLI with the environment variables that name these servers."""
    return Zoolog(ZOOLOG_ZK=servers.zk, ZOOLOG_KAFKA=servers.kafka)


@pytest.fixture
def kazoo(servers):
    """A third-party client."""
    client = KazooClient(servers.zk)
    client.start(30)
    yield client
    client.stop()
    client.close()
