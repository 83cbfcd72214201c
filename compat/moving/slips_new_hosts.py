"""The procedures that copy a running ensemble to new hosts, and what operators get wrong in them."""

import os
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

from harness.paths import server_binary
from harness.waiting import wait_until
from moving.new_hosts import NewHosts, launch
from moving.rolling import FENCE, WAIT_SECONDS, Ensemble, connect
from moving.servers import START_SECONDS, succeeded, zoolog
from moving.slips import Procedure, Run

UNPRIVILEGED_ID = 65534
# The limit must not depend on the speed of the host.
LONG_PAUSE = ("--max-pause", 40)


class Move:
    """An ensemble under load, and the steps of a move with `--follow`."""

    def __init__(self, run: Run):
        self.run, self.slip = run, run.slip
        # With the default snapCount, a young 3.4 ensemble has no snapshot.
        self.old = old = run.ensemble(settings={"snapCount": run.random.choice([20, 100_000])})
        if run.slip == "no-log-volume" or run.random.random() < 0.5:
            for place in old.places.values():
                (place.folder / "logs").mkdir()
                place.configure({"dataLogDir": place.folder / "logs"})
        if run.slip == "as-root" and os.geteuid() == 0:
            old.user = UNPRIVILEGED_ID
            for place in old.places.values():
                for path in [place.folder, *place.folder.rglob("*")]:
                    os.chown(path, UNPRIVILEGED_ID, UNPRIVILEGED_ID)
            run.stack.callback(os.umask, os.umask(0o077))
        self.new = run.own(NewHosts(old))
        self.new.overrides["listeners"] = ""
        self.clients = run.clients(old.start().hosts)

    def promote(self, *numbers: int) -> subprocess.CompletedProcess[str]:
        """Promotes with a command that stops these old servers, or all of them."""
        self.new.wait_state("relaying")
        return self.new.promote("--stop-command", self.new.stop_command(*numbers), *LONG_PAUSE)

    def assert_refused(self, text: str) -> None:
        """Checks that a promotion is rejected, and has stopped no server."""
        self.run.refused(self.promote(), text)
        assert all(place.process and place.process.poll() is None for place in self.old.places.values())
        self.clients.progress()

    def follow(self) -> None:
        """Steps 1 and 2."""
        new, slip = self.new, self.slip
        if slip == "first-start-without-flag":
            for number in new.places:
                launch(new, number)
            new.wait_serving(*new.places)
            self.run.refused(new.promote(), "does not follow an ensemble")
            for number, place in new.places.items():
                new.stop(number)
                node = launch(new, number, "--follow", ",".join(new.quorum_ports()))
                self.run.refused(node, "started without --follow")
                node.wipe()
                place.data.mkdir()
                (place.data / "myid").write_text(f"{number}\n")
        new.follow().wait_stage("relaying")
        if slip == "clients-not-moved":
            self.assert_refused("direct connection")
        for client in self.clients.sessions:
            new.move(client)
        self.clients.progress()
        if slip == "no-follow-flag":
            for number in new.places:
                new.stop(number, self.run.random.choice(["stop", "kill"]))
            for number in new.places:
                launch(new, number)
        elif slip == "election":
            leader = self.old.leader()
            self.old.stop(leader, "kill")
            self.clients.progress()
            self.old.launch_apache(leader)
            self.old.wait_serving(leader)
        elif slip == "early-finalize":
            self.run.refused(zoolog("migration", "finalize", "--yes", "--zk", new.hosts), "not in a rolling migration")
        new.wait_state("relaying")
        self.clients.progress()

    def fence(self) -> None:
        """Step 3."""
        old, new, slip = self.old, self.new, self.slip
        if slip == "fence-in-stop-command":
            return
        first, *others = self.run.random.sample(sorted(old.places), 3)
        if slip == "no-fence":
            self.assert_refused("`zoolog fence` has not responded")
        elif slip == "one-fence":
            new.fence(first)
            self.assert_refused("must run for 2 of the old voters")
            new.kill_fences()
        elif slip == "no-log-volume":
            empty = old.places[first].folder / "unmounted"
            (empty / "version-2").mkdir(parents=True)
            refused = zoolog("fence", old.places[first].file, f"--override=dataLogDir={empty}")
            assert refused.returncode == 1 and ("mount both" in refused.stderr or "contains no data" in refused.stderr), refused
        elif slip == "fence-on-every-host":
            self.run.refused(zoolog("fence", new.places[first].file), "contains no data of an ensemble member")
        elif slip == "stopped-before-promotion":
            self.fence_early()
        new.fence(*(others if slip == "two-fences" else old.places))
        if slip == "repeated":
            self.run.refused(zoolog("fence", old.places[first].file), "in use")

    def fence_early(self) -> None:
        """Stops and fences the old servers without a promotion, and undoes that."""
        old, new = self.old, self.new
        for number in old.places:
            old.stop(number, "kill")
        new.fence().wait_state("blocked")
        new.kill_fences()
        for number, place in old.places.items():
            removed = new.unfence(number)
            assert removed.returncode == 0 and not (place.data / FENCE).exists(), removed
        old.start()
        self.clients.progress()

    def finish(self) -> None:
        """Steps 4 to 6."""
        old, new, slip = self.old, self.new, self.slip
        if slip == "promote-on-every-host":
            with ThreadPoolExecutor() as pool:
                results = list(pool.map(lambda _: self.promote(), new.places))
            # The commands can also abort each other.
            done = next((it for it in results if it.returncode == 0), None) or self.promote()
        elif slip == "fence-in-stop-command":
            done = new.promote("--stop-command", new.stop_and_fence_command(*old.places), *LONG_PAUSE)
        elif slip == "leader-not-stopped":
            done = self.promote(*old.leader_last()[:2])
        else:
            done = self.promote()
        assert done.returncode == 0, done.stderr
        self.clients.progress()
        new.wait_stage("replaced")
        fenced = [number for number, place in old.places.items() if (place.data / FENCE).exists()]
        if slip == "as-root":
            data = old.places[fenced[0]].data
            assert {path.stat().st_uid for path in data.rglob("*")} == {data.stat().st_uid}
        new.kill_fences()
        if slip == "repeated":
            assert new.promote().returncode == 0
        elif slip == "late-unfence":
            self.run.refused(new.unfence(fenced[0]), "the fence stays")
        elif slip in ("old-service-restarts", "as-root"):
            for process in [old.launch_apache(number) for number in fenced]:
                assert process.wait(START_SECONDS) != 0
        elif slip == "no-follow-flag":
            new.stop(1, "kill")
            launch(new, 1)
            new.wait_stage("replaced")
        succeeded("migration", "finalize", "--yes", "--zk", new.hosts)


def move(run: Run) -> None:
    """Follow and promote."""
    steps = Move(run)
    steps.follow()
    steps.fence()
    steps.finish()


class Import:
    """`zoolog import --from-zookeeper` for one new node."""

    def __init__(self, run: Run, new: NewHosts, source: Ensemble, number: int = 1):
        place = new.places[number]
        self.output = place.folder / "import.txt"
        # The command queries the source's state on the client port in its own configuration.
        client_port = f"--override=clientPort={source.places[1].port}"
        quorum_ports = ",".join(":".join(str(source.places[1].settings[f"server.{it}"]).split(":")[:2]) for it in source.places)
        line = [str(server_binary()), "import", str(place.file), client_port, "--from-zookeeper", quorum_ports]
        with open(self.output, "wb") as output:
            self.process = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        run.own(self)
        self.wait_for("caught up")

    def wait_for(self, text: str) -> None:
        """Waits for a line of the output."""
        wait_until(lambda: text in self.output.read_text() or self.process.poll() is not None, WAIT_SECONDS, text)
        assert text in self.output.read_text(), self.output.read_text()

    def finish(self) -> None:
        """Presses Ctrl-C after the source has stopped."""
        self.wait_for("the leader disconnected")
        self.process.send_signal(signal.SIGINT)
        self.wait_for("any write after zxid")
        assert self.process.wait(WAIT_SECONDS) == 0

    def close(self) -> None:
        """Kills the command."""
        self.process.kill()
        self.process.wait()


def copy(run: Run) -> None:
    """Copy a running ensemble, stop it, and start the new nodes."""
    old = run.ensemble()
    new = run.own(NewHosts(old))
    new.overrides["listeners"] = ""
    if run.slip == "other-ensemble":
        # The saved copy has a zxid that the right ensemble will have too.
        other = run.ensemble().start()
        client = connect(other.hosts)
        client.create("/other")
        client.stop()
        client.close()
        Import(run, new, other).close()
        for number in other.places:
            other.stop(number, "kill")
    clients = run.clients(old.start().hosts)
    if run.slip in ("not-finished", "repeated"):
        Import(run, new, old).close()
        clients.progress()
    if run.slip == "not-finished":
        run.refused(launch(new, 1), "has not finished")
    imports = [Import(run, new, old, number) for number in (new.places if run.slip == "every-host" else [1])]
    clients.progress()
    clients.move(f"{old.hosts},{new.hosts}")
    # The manual stops the writes only by stopping the servers, and then asks for a comparison of the zxids.
    for number in old.leader_last():
        old.stop(number, "kill")
    for one in imports:
        one.finish()
    if run.slip == "repeated":
        run.refused(zoolog("import", new.places[1].file, "--from-zookeeper", new.quorum_ports()[0]), "contains data")
    for number in sorted(new.places, reverse=run.slip == "empty-nodes-first"):
        if number == 1 and run.slip == "empty-nodes-first":
            new.wait_report("not currently serving", 2, 3)
        launch(new, number)
    new.wait_serving(*new.places)
    client = clients.sessions[0]
    assert client.retry(client.exists, "/other") is None


MOVE_SLIPS = (
    "none", "first-start-without-flag", "no-follow-flag", "clients-not-moved", "election", "early-finalize", "no-fence",
    "one-fence", "two-fences", "no-log-volume", "fence-on-every-host", "stopped-before-promotion", "repeated", "as-root",
    "promote-on-every-host", "leader-not-stopped", "fence-in-stop-command", "late-unfence", "old-service-restarts",
)
PROCEDURES = [
    Procedure("new-hosts", move, MOVE_SLIPS),
    Procedure("import", copy, ("none", "not-finished", "repeated", "every-host", "other-ensemble", "empty-nodes-first")),
]
