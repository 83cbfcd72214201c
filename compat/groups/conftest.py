"""Nodes with short group timeouts, and members of their groups."""

import pytest

from groups.members import QUICK, Member
from groups.word_count import compile_into
from harness.node import Node, from_environment


@pytest.fixture(scope="module")
def address():
    """The Kafka address of a node that all tests of a file share, or of the external server."""
    outside = from_environment()
    if outside:
        yield outside.kafka
        return
    with Node(QUICK) as node:
        yield node.kafka


@pytest.fixture
def member(name):
    """Makes members of the test's group: call it with an address, what they subscribe to, and settings."""
    made = []

    def make(address, *topics, **settings):
        made.append(Member(address, name, list(topics or [name]), settings))
        return made[-1]

    yield make
    for one in made:
        one.close()


@pytest.fixture(scope="session")
def classes(tmp_path_factory):
    """The directory of the compiled word count."""
    directory = tmp_path_factory.mktemp("classes")
    compile_into(directory)
    return directory
