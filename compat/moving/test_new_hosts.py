"""An Apache ZooKeeper ensemble moves to new hosts while its clients keep their sessions."""

import contextlib
import signal
import socket
import socketserver
import subprocess
import threading

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import make_acl, make_digest_acl

from harness import ports
from harness.command import Zoolog
from harness.paths import server_binary
from harness.waiting import wait_until
from moving.clients import Creator
from moving.new_hosts import NewHosts, launch, log_of
from moving.rolling import FENCE, WAIT_SECONDS, Ensemble, Workload, connect, secure_quorum, srvr
from moving.servers import zoolog
from security.authority import PASSWORD, Authority

pytestmark = pytest.mark.timeout(900)
long = pytest.mark.long
# The limit must not depend on the speed of the host.
LONG_PAUSE = ("--max-pause", 30)


def following(owned, old_count=3, new_count=3):
    old = owned(Ensemble(old_count, settings={"standaloneEnabled": "false"}).start())
    new = owned(NewHosts(old, new_count)).follow().fence()
    new.wait_state("relaying")
    return old, new


def start_promotion(new, *options):
    """Returns the running command once every node is ready."""
    line = [server_binary(), "migration", "promote", "--zk", new.hosts, *map(str, options)]
    command = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    prompt = next((line for line in command.stderr if "stop the old servers now" in line), None)
    assert prompt, f"the command exited with {command.wait()}"
    return command


def test_clients_move_one_at_a_time_and_one_command_promotes(owned, kazoo):
    old = owned(Ensemble(1, settings={"standaloneEnabled": "false"}).start())
    client = kazoo(old.hosts)
    client.create("/alive", ephemeral=True)
    session, creator = client.client_id, Creator(client)
    new = owned(NewHosts(old)).follow().fence()
    new.wait_state("relaying")
    assert "zoolog migration promote" in new.wait_stage("relaying")["next_step"]
    refused = new.promote("--stop-command", new.stop_command())
    assert refused.returncode == 1 and "1 direct connection" in refused.stderr and old.hosts in refused.stderr

    new.move(client)
    creator.progress(20)
    for number in new.places:
        new.stop(number, "kill")
        launch(new, number)
    new.wait_state("relaying")
    creator.progress(20)
    # The job holds the command's stderr, so this call returns only when the job has ended.
    failed = new.promote("--stop-command", f"(sleep 30; {new.stop_command()}) & false", *LONG_PAUSE)
    assert failed.returncode == 1 and "aborted: the stop command has failed" in failed.stderr
    assert "may still stop" in failed.stderr and old.places[1].process.poll() is None
    creator.progress(20)
    new.wait_state("relaying")

    promoted = new.promote("--stop-command", new.stop_command(), *LONG_PAUSE)
    assert promoted.returncode == 0, promoted.stderr
    creator.progress(20)
    creator.end()
    creator.assert_nothing_is_lost(client)
    assert (client.client_id, client.exists("/alive").ephemeralOwner) == (session, session[0])
    new.wait_stage("replaced")
    assert new.promote().returncode == 0, "the command can be repeated"
    new.kill_fences()
    assert old.launch_apache(1).wait(WAIT_SECONDS) != 0 and (old.places[1].data / FENCE).exists()


@long
def test_a_direct_write_that_no_node_has_received_is_not_lost(owned, kazoo):
    old = owned(Ensemble(1, settings={"standaloneEnabled": "false"}).start())
    new = owned(NewHosts(old)).follow()
    new.wait_state("relaying")
    with start_promotion(new, "--max-pause", 100) as command:
        command.kill()
    # The nodes miss a whole term of the old leader.
    for place in new.places.values():
        place.node.process.send_signal(signal.SIGSTOP)
    old.stop(1, "kill")
    with contextlib.closing(connect(old.start().hosts)) as direct:
        direct.create("/direct")
        direct.delete("/zoolog-promotion")
        direct.stop()
    old.stop(1, "kill")
    new.fence()
    for place in new.places.values():
        place.node.process.send_signal(signal.SIGCONT)
    new.wait_state("blocked")
    assert "transactions that this node has not received" in srvr(new.places[1].port)
    assert "stop it first" in new.unfence(1).stderr
    new.kill_fences()
    assert new.unfence(1).returncode == 0
    old.start()
    new.fence().wait_state("relaying")
    assert new.promote("--stop-command", new.stop_command(), *LONG_PAUSE).returncode == 0
    assert kazoo(new.hosts).exists("/direct")


@long
def test_an_ensemble_with_quorum_tls_and_sasl_moves_once_a_majority_is_fenced(owned, kazoo, tmp_path):
    old = owned(Ensemble(3))
    new = owned(NewHosts(old))
    secure_quorum(tmp_path, old, new)
    old.start()
    new.follow().wait_state("relaying")
    client = kazoo(new.hosts)
    client.create("/alive", bytes(200_000), ephemeral=True)
    failed = new.promote("--stop-command", new.stop_and_fence_command(1), "--max-pause", 8)
    assert failed.returncode == 1 and "run `zoolog fence` on each stopped old server" in failed.stderr
    new.wait_state("ready")
    new.kill_fences()
    new.fence(1, 2).wait_serving(*new.places)
    assert client.retry(client.exists, "/alive").ephemeralOwner == client.client_id[0]


@long
def test_locks_and_watches_survive_the_move_and_the_rollback(owned):
    old, new = following(owned)
    workload = owned(Workload(new.hosts))
    workload.open_session()
    leader = old.leader()
    old.stop(leader, "kill")
    workload.progress()
    old.launch_apache(leader)
    old.wait_serving(leader)
    assert new.fences[leader - 1].wait(WAIT_SECONDS) == 1, "a crash outside a promotion is not fenced"
    new.fence(leader).wait_state("relaying")

    timed_out = new.promote("--max-pause", 8)
    assert timed_out.returncode == 1 and "not stopped and fenced within --max-pause" in timed_out.stderr
    workload.progress()
    new.wait_state("relaying")

    survivor = old.leader()
    promoted = new.promote("--stop-command", new.stop_command(*(set(old.places) - {survivor})), *LONG_PAUSE)
    assert promoted.returncode == 0, promoted.stderr
    workload.progress()
    wait_until(lambda: "not currently serving" in srvr(old.places[survivor].port), WAIT_SECONDS, "the old leader to step down")
    old.stop(survivor)
    new.wait_stage("replaced")
    workload.open_session(timeout=30)
    new.stop(1, "kill")
    new.follow(1).wait_serving(1)
    workload.progress()

    for number in new.places:
        new.revert(number)
    new.wait_serving(*new.places)
    workload.verify()


@long
def test_the_command_and_a_node_can_be_killed_during_the_pause(owned, kazoo):
    old, new = following(owned)
    client = kazoo(new.hosts)
    session, creator = client.client_id, Creator(client)
    creator.progress(20)
    with start_promotion(new, "--max-pause", 5) as command:
        command.kill()
    new.wait_state("relaying")
    creator.progress(20)

    with start_promotion(new, *LONG_PAUSE) as command:
        command.kill()
    new.stop(3, "kill")
    for number in old.places:
        old.stop(number, "kill")
    new.follow(3).wait_serving(*new.places)
    assert "the other nodes were promoted" in log_of(new.places[3].node)
    creator.progress(20)
    creator.end()
    creator.assert_nothing_is_lost(client)
    assert client.client_id == session


@long
def test_a_direct_write_during_the_pause_aborts_the_promotion(owned, kazoo):
    old, new = following(owned, old_count=1)
    with start_promotion(new, *LONG_PAUSE) as command:
        direct = connect(old.hosts)
        direct.create("/direct")
        direct.stop()
        direct.close()
        assert "direct" in command.stderr.read() and command.wait() == 1
    new.wait_state("relaying")
    assert kazoo(new.hosts).exists("/direct")


@long
def test_a_direct_connection_during_the_pause_aborts_the_promotion(owned):
    old, new = following(owned, old_count=1, new_count=1)
    with start_promotion(new, *LONG_PAUSE) as command, socket.create_connection(("127.0.0.1", old.places[1].port)):
        assert f"a client has connected directly to {old.hosts}" in command.stderr.read() and command.wait() == 1


@long
def test_the_promotion_znode_is_as_protected_as_the_root(owned):
    old, new = following(owned, old_count=1, new_count=1)
    with contextlib.closing(connect(new.hosts)) as client:
        client.set_acls("/", [make_acl("ip", "127.0.0.1", all=True), make_acl("world", "anyone", read=True)])
        client.stop()
    with start_promotion(new, *LONG_PAUSE) as command:
        # The new session aborts the promotion, which must not delete the znode yet.
        command.send_signal(signal.SIGSTOP)
        direct = connect(old.hosts, timeout=4)
        acl = direct.get_acls("/zoolog-promotion")[0]
        command.send_signal(signal.SIGCONT)
    with contextlib.closing(direct):
        assert acl == [make_acl("ip", "127.0.0.1", read=True, write=True)]
        direct.stop()


@long
def test_nothing_is_lost_if_all_nodes_are_killed_before_they_convert(owned, kazoo):
    old, new = following(owned, old_count=1)
    client = kazoo(new.hosts)
    creator = Creator(client)
    creator.progress(20)
    with start_promotion(new, "--max-pause", 10) as command:
        command.kill()
    for number in new.places:
        new.stop(number, "kill")
    old.stop(1, "kill")
    new.follow()
    wait_until(lambda: "no leader accepts an observer" in srvr(new.places[1].port), WAIT_SECONDS, "the reason")
    wait_until((old.places[1].data / FENCE).exists, WAIT_SECONDS, "the fence")
    new.kill_fences()
    assert new.unfence(1).returncode == 0
    old.start()
    new.fence().wait_state("relaying")
    creator.progress(20)
    assert new.promote("--stop-command", new.stop_command(), *LONG_PAUSE).returncode == 0
    creator.progress(20)
    creator.end()
    creator.assert_nothing_is_lost(client)


@long
def test_an_old_ensemble_whose_fence_was_deleted_gets_no_clients_and_is_reported(owned, kazoo):
    old, new = following(owned, old_count=1)
    with start_promotion(new, *LONG_PAUSE) as command:
        new.stop(3, "kill")
        old.stop(1, "kill")
        assert command.wait() == 0
    kazoo(new.hosts).create("/promoted")
    new.kill_fences()
    assert "the fence stays" in new.unfence(1).stderr
    (old.places[1].data / FENCE).unlink()
    old.start()
    new.follow(3)
    wait_until(lambda: "the old ensemble has a leader" in srvr(new.places[3].port), WAIT_SECONDS, "the stage", every=0.1)
    assert "not currently serving" in srvr(new.places[3].port)
    wait_until(lambda: "the old ensemble has a leader again" in log_of(new.places[1].node), WAIT_SECONDS, "the error", every=0.5)
    old.stop(1, "kill")
    new.wait_serving(3)
    assert kazoo(new.places[3].address).exists("/promoted")


@long
def test_promotion_needs_the_create_permission_on_the_root(owned, kazoo):
    _, new = following(owned, old_count=1, new_count=1)
    client = kazoo(new.hosts)
    client.add_auth("digest", "admin:secret")
    client.set_acls("/", [make_digest_acl("admin", "secret", all=True)])
    refused = new.promote()
    assert refused.returncode == 1 and "permission denied" in refused.stderr
    Zoolog(ZOOLOG_PASSWORD="secret")(
        "migration", "promote", "--zk", new.hosts, "--user", "admin", "--stop-command", new.stop_command(), *LONG_PAUSE)
    assert "Mode: relay" not in srvr(new.places[1].port)
    with pytest.raises(NoAuthError):
        kazoo(new.hosts).create("/denied")


@long
def test_tls_clients_are_relayed_and_keep_their_sessions(owned, tmp_path):
    authority, port = Authority(tmp_path / "authority"), ports.block(2)
    keys = {"ssl.keyStore.location": authority.sign("server"), "ssl.keyStore.password": PASSWORD, "ssl.clientAuth": "none"}
    tls = keys | {"secureClientPortAddress": "127.0.0.1"}
    netty = {"serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory", "standaloneEnabled": "false"}
    old = owned(Ensemble(1, settings=tls | netty | {"secureClientPort": port}).start())
    new = owned(NewHosts(old, 1, tls | {"secureClientPort": port + 1}))
    new.follow(flags=["--relay-tls-to", f"127.0.0.1:{port}"]).fence().wait_state("relaying")
    retry = {"max_tries": -1, "max_delay": 0.2}
    client = KazooClient(f"127.0.0.1:{port + 1}", timeout=100, connection_retry=retry, use_ssl=True, ca=str(authority.file))
    client.start(WAIT_SECONDS)
    try:
        client.create("/alive", ephemeral=True)
        promoted = new.promote("--tls", "--ca", authority.file, "--stop-command", new.stop_command(), *LONG_PAUSE)
        assert promoted.returncode == 0, promoted.stderr
        wait_until(lambda: client.connected, WAIT_SECONDS, "a connection")
        assert client.exists("/alive").ephemeralOwner == client.client_id[0]
    finally:
        client.stop()
        client.close()


class FalseFence(socketserver.ThreadingTCPServer):
    """Claims on a quorum port that its server is fenced."""

    allow_reuse_address = daemon_threads = True

    def __init__(self, address, number):
        host, port = address.split(":")
        super().__init__((host, int(port)), None)
        self.number, self.count = number, 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request, client_address):
        request.sendall(f"Fenced: server={self.number} zxid=0x0\n".encode())
        with contextlib.suppress(OSError):
            request.recv(100)
        self.count += 1

    def close(self):
        self.shutdown()
        self.server_close()


@long
def test_a_false_fence_report_converts_no_node(owned, kazoo):
    old = owned(Ensemble(3).start())
    new = owned(NewHosts(old, 1)).follow()
    new.wait_state("relaying")
    leader, client = old.leader(), kazoo(old.hosts)
    fences = [owned(FalseFence(new.quorum_ports()[number - 1], number)) for number in old.places if number != leader]
    instance = srvr(new.places[1].port).partition(" instance=")[2].split()[0]
    client.create("/zoolog-promotion-key", f"secret {instance}".encode(), ephemeral=True)
    client.create("/zoolog-promotion", b"ready", ephemeral=True)
    wait_until(lambda: min(it.count for it in fences) > 10 or "Relay:" not in srvr(new.places[1].port), WAIT_SECONDS, "probes")
    assert " state=ready " in srvr(new.places[1].port)
    for number in old.places:
        old.stop(number, "kill")
    new.wait_report("too few fence reports prove")
    assert not (new.places[1].data / "__znodes-0").exists()


@long
def test_promote_stops_nothing_unless_it_can_finish(owned, kazoo):
    old = owned(Ensemble(1, settings={"standaloneEnabled": "false"}).start())
    new = owned(NewHosts(old, 2))
    kafka_port, entry = ports.block(1), new.places[2].settings["server.1"]

    def assert_refused(text):
        new.wait_state("relaying")
        refused = new.promote("--stop-command", new.stop_command(), *LONG_PAUSE)
        assert refused.returncode == 1 and text in refused.stderr, refused.stderr
        assert old.places[1].process.poll() is None

    new.places[1].configure({"listeners": f"PLAINTEXT://127.0.0.1:{kafka_port}"})
    new.places[2].configure({"server.1": f"127.0.0.1:{ports.block(1)}:{ports.block(1)}"})
    new.follow()
    assert_refused("node 2 cannot reach the quorum port")
    new.places[2].configure({"server.1": entry})
    new.stop(2)
    new.follow(2)
    client = kazoo(new.places[1].address)
    new.fence().kill_fences()
    states = []
    client.add_listener(states.append)
    assert_refused("`zoolog fence` has not responded on any old host")
    assert not states, "no client was disconnected"
    new.fence()
    with socket.create_server(("127.0.0.1", kafka_port)):
        assert_refused(str(kafka_port))
    (new.places[2].data / ".zoolog_write_test").mkdir()
    assert_refused("it is not writable")
    (new.places[2].data / ".zoolog_write_test").rmdir()
    new.wait_state("relaying")
    promoted = new.promote("--stop-command", new.stop_command(), *LONG_PAUSE)
    assert promoted.returncode == 0, promoted.stderr
    wait_until(lambda: client.connected, WAIT_SECONDS, "a connection")
    client.sync("/")
    assert not [name for name in client.get_children("/") if name.startswith("zoolog-promotion")]


@long
def test_only_the_listed_nodes_are_promoted(owned):
    old, new = following(owned, old_count=1, new_count=1)
    other = owned(NewHosts(old, 1)).follow()
    other.wait_state("relaying")
    assert new.promote("--stop-command", new.stop_command(), *LONG_PAUSE).returncode == 0
    other.wait_report("the promotion does not list this node")
    assert not (other.places[1].data / "__znodes-0").exists()


@long
def test_a_relay_to_another_ensemble_is_not_safe(owned, kazoo):
    old, other = (owned(Ensemble(1, settings={"standaloneEnabled": "false"}).start()) for _ in range(2))
    kazoo(old.hosts).create("/app")
    new = owned(NewHosts(old, 1))
    launch(new, 1, "--follow", new.quorum_ports()[0], "--relay-to", other.hosts)
    new.wait_report("have not reported the zxid of the copy")
    refused = new.promote()
    assert refused.returncode == 1 and "have not reported the zxid of the copy" in refused.stderr


def test_an_ensemble_that_never_followed_is_not_taken_for_a_promoted_one(owned):
    new = owned(NewHosts(owned(Ensemble(1)), 1))
    launch(new, 1)
    new.wait_serving(1)
    refused = new.promote()
    assert refused.returncode == 1 and "it does not follow an ensemble" in refused.stderr
    new.stop(1)
    refused = zoolog("serve", new.places[1].file, "--override=listeners=", "--follow", new.quorum_ports()[0])
    assert refused.returncode == 1 and "started without --follow" in refused.stderr


@long
@pytest.mark.parametrize("has_credentials", [False, True])
def test_a_fence_announces_itself_although_its_server_requires_sasl(owned, tmp_path, has_credentials):
    jaas, properties = tmp_path / "jaas.conf", tmp_path / "client.properties"
    module = "org.apache.zookeeper.server.auth.DigestLoginModule required"
    jaas.write_text(f'Server {{ {module} user_zk="secret"; }};\nClient {{ {module} username="zk" password="secret"; }};\n')
    properties.write_text(f"java.security.auth.login.config={jaas}\n")
    sasl = {"authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"}
    old = owned(Ensemble(1, settings=sasl | {"standaloneEnabled": "false", "sessionRequireClientSASLAuth": "true"}))
    old.java_options = [f"-Djava.security.auth.login.config={jaas}", "-Dzookeeper.fips-mode=false"]
    old.overrides["java.security.auth.login.config"] = jaas
    new = owned(NewHosts(old.start(), 1)).follow()
    new.wait_state("relaying")
    options = ("--command-config", properties, "--stop-command", new.stop_command(), *LONG_PAUSE)
    assert "has not responded" in new.promote(*options).stderr
    promoted = new.fence(flags=["--command-config", str(properties)] if has_credentials else []).promote(*options)
    assert promoted.returncode == 0, promoted.stderr
