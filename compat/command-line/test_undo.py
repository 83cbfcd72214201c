"""Repairs on three nodes while an application keeps running."""

import json
import re
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError
from kazoo.security import make_digest_acl

from harness.cluster import Cluster
from harness.command import Zoolog
from harness.node import from_environment


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    if from_environment():
        pytest.skip("the tests start their own nodes")
    with Cluster(3, {"admin.serverPort": 0, "admin.enableServer": "true", "admin.rateLimiterIntervalInMS": 0}) as cluster:
        yield cluster


@pytest.fixture
def app(cluster: Cluster) -> Iterator[KazooClient]:
    client = KazooClient(cluster.address(cluster.wait_leader(), "zk"), auth_data=[("digest", "ann:secret")])
    client.start(60)
    yield client
    client.stop()
    client.close()


@pytest.fixture
def zoolog(cluster: Cluster) -> Zoolog:
    """A client of a follower."""
    return Zoolog(ZOOLOG_ZK=cluster.address(cluster.wait_leader() % 3 + 1, "zk"))


def enqueue(app: KazooClient, queue: str, count: int = 1) -> list[int]:
    return [int(app.create(f"{queue}/item-", b"x", sequence=True, makepath=True)[-10:]) for _ in range(count)]


def test_the_accident_is_undone_and_not_the_application(app: KazooClient, zoolog: Zoolog) -> None:
    app.create("/shop/stock", b"17", makepath=True)
    bulk = app.transaction()
    for number in range(700):
        bulk.create(f"/shop/stock/{number}")
    bulk.commit()
    enqueue(app, "/orders", 3)
    zoolog("rm", "-r", "--yes", "/shop")
    app.ensure_path("/shop/stock")
    app.create("/shop/new")
    assert "--yes" in zoolog.fails(2, "undo", "/shop", "--last", "delete")
    output = zoolog("undo", "/shop", "--last", "delete", "--yes")
    assert re.match(r"Last deletion of /shop: 20\S+Z \(.*s ago\), zxid 0x\w+, session 0x\w+\n", output)
    assert (app.get("/shop/stock")[0], len(app.get_children("/shop/stock"))) == (b"17", 700)
    assert app.exists("/shop/new") and len(app.get_children("/orders")) == 3
    app.set("/shop/stock", b"wrong")
    zoolog("undo", "/shop/stock", "--last", "update", "--yes")
    assert app.get("/shop/stock")[0] == b"17"


def test_rm_deletes_what_was_created_after_it_listed_the_subtree(app: KazooClient, zoolog: Zoolog) -> None:
    enqueue(app, "/live/queue", 3)
    for number in range(3):
        app.create(f"/live/zone/{number}", makepath=True)
    stopped = threading.Event()

    def produce() -> None:
        with suppress(NoNodeError):
            while not stopped.is_set():
                app.create("/live/queue/item-", sequence=True)

    producer = threading.Thread(target=produce)
    producer.start()
    try:
        done = zoolog.run("rm", "-r", "--yes", "/live", code=None)
    finally:
        stopped.set()
        producer.join()
    if done.returncode == 0:
        assert not app.exists("/live")
    else:
        assert b"clients keep creating children of /live/queue, so" in done.stderr
        assert app.get_children("/live") == ["queue"]


def test_a_search_of_the_descendants_lists_the_sessions(app: KazooClient, zoolog: Zoolog) -> None:
    app.create("/jobs/conf", b"settings", makepath=True)
    app.create("/jobs/finished")
    zoolog("rm", "--yes", "/jobs/conf")
    app.delete("/jobs/finished")
    undo = ("undo", "/jobs", "-r", "--last", "delete", "--yes")
    consumer, operator = re.findall(r"^zoolog: session (0x\w+): 1 change", zoolog.fails(1, *undo), re.MULTILINE)
    assert int(consumer, 16) == app.client_id[0] % 2**64
    zoolog(*undo, "--session", operator)
    assert app.get_children("/jobs") == ["conf"]


def test_a_recreated_queue_does_not_jam(app: KazooClient, zoolog: Zoolog) -> None:
    app.create("/b/log", b"settings", makepath=True)
    for number in enqueue(app, "/b/log", 20)[:17]:
        app.delete(f"/b/log/item-{number:010}")
    zoolog("rm", "-r", "--yes", "/b")
    session = zoolog.json("history", "/b", "-n", 1)[0]["session"]
    app.ensure_path("/b/log")
    undo = zoolog.run("undo", "/b", "--session", session, "--since", "10m ago", "--yes", code=1)
    assert b"not restored: data" in undo.stdout
    assert enqueue(app, "/b/log", 2) == [20, 21]
    zoolog(*undo.stderr.decode().rpartition("run: zoolog ")[2].split(), "--yes")
    assert app.get("/b/log")[0] == b"settings" and enqueue(app, "/b/log") == [22]


@pytest.mark.parametrize("repair", ["restore", "snapshot"])
def test_a_restore_continues_after_the_highest_number(
    cluster: Cluster, app: KazooClient, zoolog: Zoolog, repair: str, tmp_path: Path,
) -> None:
    queue, admin = f"/{repair}/log", ("--admin", cluster.nodes[cluster.wait_leader() % 3 + 1].http)
    enqueue(app, queue, 5)
    zxid = app.exists(queue).pzxid
    zoolog("snapshot", "save", tmp_path / "tree", *admin)
    enqueue(app, queue, 5)
    stale = app.set(queue, b"later").version
    app.delete(f"/{repair}", recursive=True)
    enqueue(app, queue, 2)
    if repair == "restore":
        zoolog("restore", f"/{repair}", "--at", zxid, "--yes")
    else:
        zoolog("snapshot", "restore", tmp_path / "tree", "--yes", *admin)
    assert app.exists(queue).version > stale and enqueue(app, queue) == [10]


def test_a_deleted_secret_stays_secret(cluster: Cluster, app: KazooClient, zoolog: Zoolog) -> None:
    app.create("/db", b"hunter2")
    app.set_acls("/db", [make_digest_acl("ann", "secret", all=True)])
    zoolog("rm", "--yes", "/db")
    assert "permission denied" in zoolog.fails(1, "history", "/db")
    zoolog("create", "/db", "open")
    assert "hunter2" not in json.dumps(zoolog.json("history", "/db"))
    records = Zoolog(ZOOLOG_KAFKA=cluster.kafka)("read", "__znodes")
    assert "open" in records and "hunter2" not in records


def test_zookeeper_lists_only_config_and_quota(app: KazooClient, zoolog: Zoolog) -> None:
    names, stat = app.get_children("/zookeeper", include_data=True)
    assert (sorted(names), stat.numChildren) == (["config", "quota"], 2)
    assert "level" in json.loads(app.get("/zookeeper/levels")[0])
    assert zoolog("ls", "/zookeeper") == zoolog("ls", "/zookeeper", "--at", "now") == "config\nquota\n"
