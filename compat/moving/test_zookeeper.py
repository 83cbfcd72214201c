"""From Apache ZooKeeper and back, with a client that stays connected."""

import shutil
import threading

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import make_digest_acl

from harness import ports
from harness.waiting import wait_until
from moving.clients import TIMEOUT, Creator, dump
from moving.servers import START_SECONDS, ZooKeeperPlace, succeeded, zoolog

pytestmark = pytest.mark.timeout(600)
long = pytest.mark.long
FENCE_NAME = "log.7fffffffffffffff"


def furnish(client):
    client.add_auth("digest", "ann:secret")
    client.create("/app/private", b"mine", acl=[make_digest_acl("ann", "secret", all=True)], makepath=True)
    client.create("/app/null", None)
    client.create("/app/grüße", b"\0\xff" * 50_000)
    client.create("/app/alive", b"yes", ephemeral=True)
    client.create("/zookeeper/quota/app/zookeeper_limits", b"count=100,bytes=-1", makepath=True)
    client.create("/zookeeper/quota/app/zookeeper_stats", b"count=0,bytes=0")
    assert client.Lock("/app/lock").acquire()


def quiet_part(client):
    return dump(client, "/app") | {"usage": client.get("/zookeeper/quota/app/zookeeper_stats")[0]}


@pytest.mark.parametrize(
    ("how", "compression", "logs_apart"),
    [("kill", "", False), pytest.param("stop", "gz", True, marks=long), pytest.param("kill", "snappy", True, marks=long)],
)
def test_there_and_back_again(owned, kazoo, how, compression, logs_apart):
    place = owned(ZooKeeperPlace(ports.block(1)))
    directories = [place.data, place.folder / "logs"] if logs_apart else [place.data]
    place.configure({"snapshot.compression.method": compression, "dataLogDir": directories[-1]})
    place.start_apache()
    client = kazoo(place.address)
    furnish(client)
    session, before, changed = client.client_id, quiet_part(client), threading.Event()
    refused = zoolog("serve", place.file)
    assert refused.returncode == 1 and not list(place.folder.glob("*/__znodes-0")), "the old server still runs"
    creator = Creator(client)
    creator.progress(450)
    place.end_apache(how)

    assert "digest equals Apache's" in succeeded("import", "--check", *directories)
    old_files = {file: file.read_bytes() for file in place.folder.glob("*/version-2/*")}
    assert any(file.name.endswith(compression) for file in old_files)
    node = place.zoolog().wait_ready(START_SECONDS)
    creator.progress(50)
    assert "migrated Apache ZooKeeper's data" in node.said()
    assert (client.client_id, quiet_part(client)) == (session, before)
    stranger = kazoo(place.address)
    assert not stranger.Lock("/app/lock").acquire(blocking=False)
    with pytest.raises(NoAuthError):
        stranger.get("/app/private")
    stranger.stop()
    client.get("/app/null", watch=lambda _: changed.set())
    client.set("/app/null", b"written meanwhile")
    assert changed.wait(TIMEOUT)
    before = quiet_part(client)
    node.restart()
    creator.progress(10)
    files = {file: file.read_bytes() for file in place.folder.glob("*/version-2/*")}
    assert files.items() > old_files.items() and {file.name for file in files.keys() - old_files} == {FENCE_NAME}

    place.move_out()
    assert (place.data / "version-2" / FENCE_NAME).exists(), "the old files lack the node's writes"
    place.start_apache()
    creator.progress(50)
    creator.end()
    assert (client.client_id, quiet_part(client)) == (session, before)
    creator.assert_nothing_is_lost(client)


@long
def test_what_the_old_server_writes_later_is_not_passed_over(owned, kazoo):
    place = owned(ZooKeeperPlace(ports.block(1)))
    place.start_apache()
    client = kazoo(place.address)
    place.end_apache()
    node = place.zoolog().wait_ready(START_SECONDS)
    assert (place.data / "version-2" / FENCE_NAME).exists()
    assert node.stop() == 0
    client.stop()
    place.start_apache()
    kazoo(place.address).create("/later")
    (place.data / "zookeeper_server.pid").write_text(str(place.process.pid))
    elsewhere = ["serve", place.file, "--override", "clientPort=0", "--override", "listeners="]
    assert "has written to this directory since" in zoolog(*elsewhere).stderr
    shutil.rmtree(place.data / "__znodes-0")
    assert f"is running as process {place.process.pid}" in zoolog(*elsewhere).stderr
    place.end_apache("kill")
    place.zoolog().wait_ready(START_SECONDS)
    assert kazoo(place.address).exists("/later")


@long
@pytest.mark.parametrize("others", ["one lags", "two are empty"])
def test_three_servers_agree_on_the_newest_tree(owned, kazoo, others):
    first = ports.block(9)
    members = {number: first + 1 + 2 * number for number in (1, 2, 3)}
    places = [owned(ZooKeeperPlace(first + number - 1, number, members)) for number in members]
    for place in places:
        place.start_apache()
    client = kazoo(",".join(place.address for place in places))
    furnish(client)
    session, before, creator = client.client_id, quiet_part(client), Creator(client)
    creator.progress(250)
    places[2].end_apache("kill")
    creator.progress(250)
    for place in places[:2]:
        place.end_apache("kill" if others == "one lags" else "stop")
    if others == "two are empty":
        for place in places[1:]:
            shutil.rmtree(place.data / "version-2")

    for node in [place.zoolog() for place in reversed(places)]:
        node.wait_ready(START_SECONDS)
    creator.progress(50)
    assert (client.client_id, quiet_part(client)) == (session, before)
    for place in places:
        reader = kazoo(place.address)
        creator_so_far = len(creator.acknowledged)
        reader.sync("/")
        assert len(reader.get_children("/load")) >= creator_so_far
        reader.stop()

    for place in places:
        place.move_out()
    for place in places:
        place.start_apache()
    creator.progress(50)
    creator.end()
    wait_until(lambda: client.connected, TIMEOUT, "a connection")
    assert (client.client_id, quiet_part(client)) == (session, before)
    creator.assert_nothing_is_lost(client)
