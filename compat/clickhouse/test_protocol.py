"""Keeper's operations on the leader and on a follower of a cluster with brokers, quotas and an authorizer."""

import struct
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_acl, make_digest_acl

from clickhouse import keeper as k
from clickhouse.keeper import ANY_STAT, Error, Keeper
from harness import raw
from harness.cluster import Cluster
from harness.feed import Feed
from harness.node import Node
from harness.waiting import wait_until

CREATED, DELETED, CHILDREN_CHANGED = 1, 2, 4
SETTINGS = {
    "zookeeper.enforceQuota": "true",
    "localSessionsEnabled": "true",
    "localSessionsUpgradingEnabled": "true",
    "audit.enable": "true",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
    "super.users": "User:ANONYMOUS",
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(3, SETTINGS) as cluster:
        wait_until(lambda: all(k.has_flags(node.zk) for node in cluster.nodes.values()))
        yield cluster


@pytest.fixture(params=["leader", "follower"])
def zk_door(cluster: Cluster, request: pytest.FixtureRequest) -> str:
    return wait_until(lambda: [node.zk for number, node in cluster.nodes.items() if cluster.mode(number) == request.param])[0]


@pytest.fixture
def client(zk_door: str) -> Iterator[Keeper]:
    with closing(Keeper(zk_door, long_xids=True)) as client:
        yield client


def test_discovery(client: Keeper) -> None:
    assert [n for n in range(16) if client.flags[n // 8] & 0x80 >> n % 8] == [0, 1, 2, 3, 4, 5, 6, 9, 10, 11, 13]
    assert client(k.get("/keeper/api_version")) == b"2"
    assert client(k.get("/keeper/availability_zone")) == Error.NO_NODE


def test_stored_znodes_take_precedence_over_virtual_ones(node: Node) -> None:
    with closing(raw.Session(node.zk)) as session, closing(raw.Session(node.zk)) as reader:
        session.call(1, 1, raw.create_body("/keeper"))
        for path in k.FLAGS, "/keeper/api_version":
            # The read is pipelined behind the creation.
            session.send(2, 1, raw.create_body(path, b"mine"))
            session.send(3, 4, raw.get_body(path))
            assert session.reply()[2] == Error.OK and session.reply()[3].startswith(raw.text("mine"))
            assert reader.call(1, 4, raw.get_body(path))[3].startswith(raw.text("mine"))
        assert reader.call(2, *k.multi(k.try_remove("/a"))[:2])[2] == Error.MARSHALLING


def test_other_clients_get_zookeepers_responses(zk: KazooClient, zk_door: str) -> None:
    assert "keeper" not in zk.get_children("/") and not zk.exists(k.FLAGS)
    for opcode in range(500, 508):
        with closing(raw.Session(zk_door)) as session:
            for sent in k.multi(k.try_remove("/a")), k.multi_read(k.exists("/")):
                assert session.call(1, *sent[:2])[2] == Error.MARSHALLING
            assert session.call(2, opcode)[2] == Error.UNIMPLEMENTED and session.reply() is None


def test_special_xids_have_64_bits_and_compression_is_rejected(client: Keeper, zk_door: str) -> None:
    assert client((11, b"", lambda _: None), xid=-2) is None
    assert client((-11, b"", lambda _: None), xid=2**63 - 1) is None
    with raw.connect(zk_door) as connection:
        connection.sendall(k.handshake(compression=True))
        assert raw.receive_frame(connection) is None


def test_conditional_writes(client: Keeper, base: str) -> None:
    a, b = f"{base}/a", f"{base}/a/b"
    assert client(k.create_if_not_exists(b)) == Error.NO_NODE
    assert client(k.create_if_not_exists(a, flags=2)) == Error.BAD_ARGUMENTS
    for data in b"first", b"second":
        assert client(k.multi(*(k.create_if_not_exists(path, data) for path in (base, a, b)))) == [base, a, b]
    assert (client(k.create_if_not_exists(a)), client(k.get(a))) == (a, b"first")
    assert [client(k.check_not_exists(a, version)) for version in (-1, 0, 1)] == [Error.NODE_EXISTS, Error.NODE_EXISTS, None]
    assert client(k.multi(k.try_remove(a), k.try_remove(b, 7), k.try_remove(f"{b}/c/d"))) == [None] * 3
    failed = client(k.multi(k.remove_recursive(a), k.check_not_exists(base), k.try_remove(a)))
    assert failed == [Error.OK, Error.NODE_EXISTS, Error.RUNTIME_INCONSISTENCY] and client(k.get(b)) == b"first"
    assert client(k.multi(k.try_remove(b, 0), k.check_not_exists(b))) == [None, None]


def test_check_stat_compares_every_field(client: Keeper, base: str) -> None:
    stat = client(k.exists(base))
    assert client(k.multi(k.check_stat(base, stat, 0), k.check_stat(base, ANY_STAT))) == [None, None]
    for field, value in stat._asdict().items():
        assert client(k.check_stat(base, ANY_STAT._replace(**{field: value + 1}))) == Error.BAD_VERSION, field
    assert client(k.check_stat(base, stat, 1)) == client(k.request(13, base, "i", 1)) == Error.BAD_VERSION
    assert client(k.check_stat(f"{base}/a", ANY_STAT)) == Error.NO_NODE
    unchanged = k.check_stat(base, ANY_STAT._replace(pzxid=stat.pzxid))
    assert client(k.multi(k.create_if_not_exists(f"{base}/a"), unchanged)) == [Error.OK, Error.BAD_VERSION]


def test_lists(client: Keeper, base: str) -> None:
    p, e, deep = f"{base}/p", f"{base}/e", f"{base}/p/deep"
    client(k.multi(k.create_if_not_exists(p, b"P"), k.create_if_not_exists(deep), k.create_if_not_exists(e, b"E", flags=1)))
    parent = client(k.exists(base))
    expected = [
        (k.filtered_list(base, 0), (["e", "p"], 2)),
        (k.filtered_list(base, 1), (["p"], 2)),
        (k.filtered_list(base, 2), (["e"], 2)),
        (k.filtered_list(f"{base}/missing", 0), Error.NO_NODE),
        (k.list_with(base, True, False, 1), (["p"], parent, [client(k.exists(p))], [])),
        (k.list_with(base, False, True), (["p", "e"], parent, [], [b"P", b"E"])),
        (k.list_recursive(base), [p, e, deep]),
        (k.list_recursive(base, 2), [p, e]),
        (k.request(8, p, "?", False, decode=lambda it: it.vector(it.text)), ["deep"]),
        (k.request(12, base, "?", False, decode=lambda it: (it.vector(it.text), it.stat())), (["p", "e"], parent)),
    ]
    requests, results = zip(*expected, strict=True)
    assert [client(sent) for sent in requests] == client(k.multi_read(*requests)) == list(results)


def test_recursive_removal_is_one_ordinary_transaction(client: Keeper, base: str, cluster: Cluster) -> None:
    a, b = f"{base}/a", f"{base}/a/b"
    assert client(k.multi_read(k.exists(a, watch=True))) == [Error.NO_NODE]
    client(k.multi(k.create_if_not_exists(a), k.create_if_not_exists(b, flags=1)))
    client(k.multi_read(k.get(b, watch=True), k.exists(a, watch=True), k.filtered_list(base, 0, watch=True)))
    assert [client(k.remove_recursive(a, limit)) for limit in (1, 2, 2)] == [Error.NOT_EMPTY, None, None]
    assert client.events == [(CREATED, a), (DELETED, b), (DELETED, a), (CHILDREN_CHANGED, base)]
    zxid = client(k.exists(base)).pzxid
    with closing(Feed(cluster.kafka, zxid)) as feed:
        assert [(it.key, it.value) for it in feed.catch_up().changes if it.zxid == zxid] == [(b, None), (a, None)]

    def audited() -> list[str]:
        lines = [line for node in cluster.nodes.values() for line in (node.folder / "stderr.txt").read_text().splitlines()]
        return [line.rpartition("=")[2] for line in lines if f"operation=removeRecursive\tznode={a}" in line]

    wait_until(lambda: audited() == ["failure", "success"])


def test_acls(client: Keeper, zk: KazooClient, base: str) -> None:
    secret, below = f"{base}/secret", f"{base}/secret/below"
    zk.create(below, makepath=True)
    zk.set_acls(secret, [make_digest_acl("ann", "password", all=True)])
    reads = [k.filtered_list(base, 1), k.list_with(base, False, True), k.list_recursive(secret), k.exists(secret), k.get(secret)]
    writes = [k.check_not_exists(secret, 9), k.check_stat(secret, ANY_STAT), k.create_if_not_exists(below), k.try_remove(below),
              k.remove_recursive(below), k.remove_recursive(secret)]
    assert {client(sent) for sent in reads + writes} == set(client(k.multi_read(*reads))) == {Error.NO_AUTH}
    assert {client(k.multi(sent))[0] for sent in writes} == {Error.NO_AUTH}
    assert (client(k.filtered_list(base, 0)), client(k.list_recursive(base))) == ((["secret"], 1), [])
    client((100, struct.pack(">i", 0) + raw.text("digest") + raw.text("ann:password"), lambda _: None), xid=-4)
    assert not any(isinstance(client(sent), Error) for sent in reads + writes)
    zk.create(secret, acl=[make_acl("world", "anyone", read=True)])
    assert client(k.remove_recursive(base)) == Error.NO_AUTH


def test_quotas(client: Keeper, zk: KazooClient, base: str) -> None:
    quota, a = f"/zookeeper/quota{base}", f"{base}/a"
    zk.create(f"{quota}/zookeeper_limits", b"count=-1,bytes=-1=;countHardLimit=3", makepath=True)
    zk.create(f"{quota}/zookeeper_stats")
    created = [client(k.create_if_not_exists(path, b"x")) for path in (a, f"{a}/b", f"{a}/c", a)]
    assert created == [a, f"{a}/b", Error.QUOTA_EXCEEDED, a]
    assert client(k.multi(k.remove_recursive(a), k.create_if_not_exists(a, b"xyz"))) == [None, a]
    assert client(k.get(f"{quota}/zookeeper_stats")) == b"count=2,bytes=3"


def test_system_znodes_and_kafka_metadata_are_protected(client: Keeper) -> None:
    for path in "/", "/zookeeper", "/zookeeper/quota", "", "/a/":
        assert client(k.remove_recursive(path)) == Error.BAD_ARGUMENTS, path
    for path in "/brokers", "/brokers/topics", "/controller_epoch", "/zookeeper/levels":
        for sent in k.remove_recursive(path), k.try_remove(path), k.create_if_not_exists(path):
            assert client(sent) == Error.NO_AUTH, path
    assert client(k.list_with("/config", True, True)) == Error.NO_AUTH


def test_invalid_requests_change_nothing(client: Keeper, base: str) -> None:
    for opcode, body, decode in (k.multi(k.try_remove(base), k.check_stat("/", ANY_STAT)), k.remove_recursive(base),
                                 k.multi_read(k.get(base, watch=True), k.list_with("/", True, True))):
        assert {client((opcode, body[:length], decode)) for length in range(len(body))} == {Error.MARSHALLING}
    assert client(k.multi(k.exists(base))) == client(k.multi_read(k.try_remove(base))) == Error.MARSHALLING
    assert client(k.filtered_list(base, 3)) == Error.BAD_ARGUMENTS
    assert client(k.create_if_not_exists(f"{base}/big", bytes(1_000_000))) == f"{base}/big"
    assert client(k.multi_read(k.get(base, watch=True), *[k.list_with(base, False, True)] * 70)) == Error.BAD_ARGUMENTS
    assert client(k.remove_recursive(base)) is None and not client.events


def test_the_announced_request_size_is_accepted(client: Keeper, base: str) -> None:
    path = f"{base}/{'a' * 100_000}"
    assert client(k.multi(*[k.try_remove(path)] * 11)) == [None] * 11
    assert client((1, raw.create_body(f"{base}/large", bytes(2 << 20)), k.Reader.text)) == f"{base}/large"
    assert client(k.try_remove(f"{base}/large")) is None
    assert client(k.multi_read(*[k.exists(path)] * 11)) == [Error.NO_NODE] * 11
    assert client(k.get("/keeper/max_request_size")) == b"%d" % (16 << 20)
    client.socket.sendall(struct.pack(">i", (16 << 20) + 1))
    assert raw.is_closed(client.socket)


def test_large_multis_pass_through_a_follower_one_after_the_other() -> None:
    with k.zookeeper_only() as ensemble:
        address = ensemble.address(ensemble.wait_leader() % 3 + 1, "zk")
        wait_until(lambda: k.has_flags(address))

        def insert(name: str) -> list[str]:
            with closing(Keeper(address)) as client:
                client.socket.settimeout(120)
                return client(k.multi(*(k.create_if_not_exists(f"/{name}{row}", bytes(90_000)) for row in range(100))))

        with closing(Keeper(address)) as stalled, closing(Keeper(address)) as small, ThreadPoolExecutor(2) as pool:
            # While one client holds the whole budget, small requests continue and large ones wait.
            stalled.socket.sendall(struct.pack(">i", 16 << 20))
            assert small(k.create_if_not_exists("/small")) == "/small"
            inserts = [pool.submit(insert, name) for name in "ab"]
            assert small(k.exists("/a0")) == Error.NO_NODE
            stalled.close()
            assert [len(set(it.result())) for it in inserts] == [100, 100]
        with closing(raw.Session(address)) as ordinary:
            ordinary.socket.sendall(struct.pack(">i", 1 << 20))
            assert raw.is_closed(ordinary.socket)


@pytest.mark.long
def test_the_number_of_operations_in_a_large_multi_is_limited() -> None:
    # An unoptimized build needs seconds for these requests.
    timeouts = {f"controller.quorum.{name}.timeout.ms": 20_000 for name in ("fetch", "request")} | {"tickTime": 20_000}
    with Cluster(3, {"listeners": "", "advertised.listeners": None, **timeouts}, replicated=False) as ensemble:
        address = ensemble.address(ensemble.wait_leader() % 3 + 1, "zk")
        wait_until(lambda: k.has_flags(address))
        with closing(Keeper(address)) as client:
            client.socket.settimeout(120)
            assert client(k.multi(*[k.try_remove("/a")] * 250_000)) == [None] * 250_000
            # The leader must be able to decode the shortest operations too, or the follower would resend them forever.
            assert client(k.multi(*[k.try_remove("")] * 250_000))[0] == Error.BAD_ARGUMENTS
            assert client(k.multi(*[k.try_remove("/a")] * 250_001))[:2] == [Error.BAD_ARGUMENTS, Error.RUNTIME_INCONSISTENCY]


def test_flags_and_writes_survive_a_crash_while_a_member_stays_down() -> None:
    with k.zookeeper_only() as ensemble:
        address = ensemble.address(1, "zk")
        wait_until(lambda: k.has_flags(address))
        with closing(Keeper(address)) as client:
            client(k.multi(*map(k.create_if_not_exists, ["/a", "/a/b", "/a/b/c", "/a/d"]), k.remove_recursive("/a/b")))
        for number in ensemble.ids:
            ensemble.kill(number)
        ensemble.launch(2)
        ensemble.start_node(1)
        with closing(Keeper(address)) as client:
            assert client(k.list_recursive("/a")) == ["/a/d"]
