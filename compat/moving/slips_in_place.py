"""The procedures that replace ZooKeeper on its own hosts, each there and back, and what operators get wrong in them."""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence

from harness.waiting import wait_until
from moving.new_hosts import launch, log_of, prepare
from moving.releases import is_at_least
from moving.rolling import WAIT_SECONDS, Ensemble, connect, srvr
from moving.servers import START_SECONDS, succeeded, zoolog
from moving.slips import Clients, Procedure, Run

UNPRIVILEGED_ID = 65534
RELEASE_ZNODE = "/zookeeper/migration/release"
# The configuration of a node that lacks a volume or a key, and the error that it causes.
MISSING = {
    "no-log-volume": ({"dataLogDir": "unmounted"}, "dataLogDir"),
    "no-log-key": ({"dataLogDir": ""}, "dataLogDir"),
    "no-data-volume": ({"dataDir": "unmounted"}, "dataDir"),
}


class Operator:
    """An ensemble under load, and the steps of the manual."""

    def __init__(self, run: Run):
        self.run, self.slip = run, run.slip
        # With the default snapCount, a young 3.4 ensemble has no snapshot.
        is_young = run.slip == "young" or (run.slip not in ("none", *MISSING) and run.random.random() < 0.3)
        settings = {"snapCount": 100_000 if is_young else 20, "4lw.commands.whitelist": "srvr,hash"}
        self.ensemble = ensemble = run.ensemble(settings=settings)
        ensemble.overrides["listeners"] = ""
        has_log_directory = run.slip in MISSING or run.random.random() < 0.5
        for number, place in ensemble.places.items():
            (place.folder / "unmounted").mkdir()
            (place.folder / "unmounted" / "myid").write_text(f"{number}\n")
            if has_log_directory:
                (place.folder / "logs").mkdir()
                place.configure({"dataLogDir": place.folder / "logs"})
        if run.slip == "as-root" and os.geteuid() == 0:
            ensemble.user = UNPRIVILEGED_ID
            for place in ensemble.places.values():
                for path in [place.folder, *place.folder.rglob("*")]:
                    os.chown(path, UNPRIVILEGED_ID, UNPRIVILEGED_ID)
            run.stack.callback(os.umask, os.umask(0o027))
        self.clients: Clients = run.clients(ensemble.start().hosts)
        self.clients.progress(5)

    @contextlib.contextmanager
    def missing(self, number: int, slip: str) -> Iterator[str]:
        """Changes a server's configuration meanwhile. Yields the expected error text."""
        place, (changes, text) = self.ensemble.places[number], MISSING[slip]
        before = {key: place.settings[key] for key in changes}
        place.configure({key: value and place.folder / value for key, value in changes.items()})
        yield text
        place.configure(before)

    def command(self, name: str, number: int, *more: object) -> subprocess.CompletedProcess[str]:
        """Runs a command with a server's configuration."""
        return zoolog(*name.split(), self.ensemble.places[number].file, "--override=listeners=", *more)

    def dry_runs(self) -> None:
        """The first step of every procedure."""
        for number in self.ensemble.places:
            done = self.command("import --check", number, "--rolling")
            assert done.returncode == 0 and f"running ZooKeeper {self.run.version} has served" in done.stdout, done

    def copy_directories(self, numbers: Sequence[int], source: str, target: str) -> None:
        """Makes or restores a backup."""
        for number in numbers:
            for directory in ("data", "logs"):
                parent = self.ensemble.places[number].folder / directory
                if (parent / source).exists():
                    shutil.rmtree(parent / target, ignore_errors=True)
                    shutil.copytree(parent / source, parent / target)

    def assert_apache_exits(self, number: int) -> None:
        """Starts the old service on a node's directories."""
        self.ensemble.stop(number)
        assert self.ensemble.launch_apache(number).wait(START_SECONDS) != 0

    def reach(self, stage: str) -> None:
        """Waits until `status` approves the next step, and until the clients write."""
        self.ensemble.wait_stage(stage)
        self.clients.progress()

    def replace_all(self) -> None:
        """The rolling replacement."""
        ensemble, slip = self.ensemble, self.slip
        order = ensemble.leader_last()[:: -1 if slip == "leader-first" else 1]
        if slip == "every-host":
            for number in order:
                ensemble.stop(number)
                ensemble.launch_zoolog(number)
            return self.reach("replaced")
        if slip in ("outdated-directories", "outdated-together"):
            return self.replace_outdated(order)
        if slip == "no-server-entries":
            self.start_without_entries(order[0])
        if slip == "other-ensemble" and is_at_least(self.run.version, "3.6"):
            self.start_on_other_history(order[0])
        for number, stage in zip(order, ["waiting", "switched", "replaced"], strict=True):
            if slip in MISSING and stage != "replaced":
                with self.missing(number, slip) as text:
                    if stage == "waiting":
                        self.run.refused(self.command("import --check", number, "--rolling"), text)
                    ensemble.stop(number)
                    self.run.refused(ensemble.launch_zoolog(number), text)
            ensemble.replace(number)
            if slip == "old-service-restarts":
                self.assert_apache_exits(number)
            if slip in ("repeated", "old-service-restarts"):
                ensemble.replace(number, "kill")
            self.reach(stage)
            if slip == "early-finalize" and stage == "switched":
                self.run.refused(zoolog("migration", "finalize", "--yes", "--zk", ensemble.hosts), "incomplete")
            if slip == "none" and stage == "switched":
                log = ensemble.places[order[2]].log.read_text()
                assert "NegativeArraySize" not in log and "Unreasonable length" not in log, "a node has disturbed the leader"
                assert "is not FOLLOWERINFO" not in log and "Mode: " not in srvr(ensemble.places[order[2]].port)
        return None

    def replace_outdated(self, order: Sequence[int]) -> None:
        """Starts the first two nodes on copies that are consistent, but lack the latest writes."""
        ensemble = self.ensemble
        self.copy_directories(order[:2], "version-2", "backup")
        self.clients.progress(5)
        if self.slip == "outdated-together":
            for number in order[:2]:
                ensemble.stop(number)
            wait_until(lambda: "not currently serving" in srvr(ensemble.places[order[2]].port), WAIT_SECONDS, "no majority")
        for number in order[:2]:
            ensemble.stop(number)
            self.copy_directories([number], "backup", "version-2")
            ensemble.replace(number)
            if number == order[0] and self.slip == "outdated-directories":
                self.reach("waiting")
        wait_until(lambda: "outdated directories" in srvr(ensemble.places[order[0]].port), WAIT_SECONDS, "the advice")
        assert "outdated directories" in ensemble.wait_stage("switched", is_safe=False)["next_step"]
        ensemble.replace(order[2])
        self.reach("replaced")

    def start_without_entries(self, number: int) -> None:
        """Starts a node whose configuration lacks the server.N entries."""
        ensemble, place = self.ensemble, self.ensemble.places[number]
        ensemble.stop(number)
        place.write(place.file.name, {key: value for key, value in place.settings.items() if not key.startswith("server.")})
        self.run.refused(ensemble.launch_zoolog(number), "lacks its server.N entries")
        place.configure({})

    def start_on_other_history(self, number: int) -> None:
        """Checks and starts a node on the files of another ensemble, which has reached a higher zxid."""
        ensemble, place = self.ensemble, self.ensemble.places[number]
        other = self.run.own(Ensemble(1, settings={"standaloneEnabled": "false"}, version=self.run.version)).start()
        with contextlib.closing(connect(other.hosts)) as client:
            # A server keeps the digest of every 128th transaction.
            for session, count in ((client, 5_000), (self.clients.sessions[0], 130)):
                for result in [session.set_async("/", b"") for _ in range(count)]:
                    result.get(WAIT_SECONDS)
            client.stop()
        assert "the running server's digest" in self.command("import --check", number).stdout
        other.stop(1)
        (other.places[1].data / "myid").write_text(f"{number}\n")
        place.write(place.file.name, place.settings | dict.fromkeys(("dataDir", "dataLogDir"), other.places[1].data))
        # In another epoch the two have no zxid in common, and these files would lose the election.
        if "Zxid: 0x1" in srvr(place.port):
            self.run.refused(self.command("import --check", number), "the digests differ")
            ensemble.stop(number)
            self.run.refused(ensemble.launch_zoolog(number), "the digests differ")
        place.configure({})

    def revert_all(self) -> None:
        """The rolling rollback."""
        ensemble, slip = self.ensemble, self.slip
        order = self.run.random.sample(sorted(ensemble.places), 3)
        if slip == "apache-without-volumes":
            self.start_empty_servers(order)
        if slip == "every-host":
            for number in order:
                ensemble.stop(number)
        for count, number in enumerate(order, 1):
            if slip == "skipped" and count < 3:
                self.run.refused(self.command("revert", number), "in use")
                self.assert_apache_exits(number)
            if slip in MISSING:
                ensemble.stop(number)
                with self.missing(number, slip):
                    self.run.refused(self.command("revert", number), "Nothing was changed")
            if slip == "repeated":
                ensemble.revert(number, "kill")
            ensemble.revert(number)
            if slip not in ("every-host", "apache-without-volumes") and count < 3:
                self.reach(["switched", "waiting"][count - 1])
        ensemble.wait_serving(*order)

    def start_empty_servers(self, order: Sequence[int]) -> None:
        """Reverts two nodes, and starts Apache ZooKeeper on empty directories."""
        ensemble = self.ensemble
        for number in order[:2]:
            ensemble.stop(number)
            assert self.command("revert", number).returncode == 0
        for number in order[:2]:
            place = ensemble.places[number]
            place.write(place.file.name, place.settings | dict.fromkeys(("dataDir", "dataLogDir"), place.folder / "unmounted"))
            ensemble.launch_apache(number)
        ensemble.wait_serving(*order[:2])
        wait_until(
            lambda: "do not revert" in ensemble.wait_stage("waiting", is_safe=False)["next_step"], WAIT_SECONDS, "the advice"
        )
        ensemble.stop(order[2])
        self.run.refused(self.command("revert", order[2]), "without this node's writes")
        for number in order[:2]:
            ensemble.stop(number)
            ensemble.places[number].configure({})

    def restore_backup(self) -> None:
        """Returns all servers to their backups on purpose, with new clients."""
        ensemble = self.ensemble
        self.clients.verify()
        self.clients.close()
        for number in ensemble.places:
            ensemble.stop(number)
        self.copy_directories(list(ensemble.places), "backup", "version-2")
        self.clients = self.run.clients(ensemble.start().hosts)


def rolling(run: Run) -> None:
    """Replaces one server at a time, and reverts one node at a time."""
    operator = Operator(run)
    ensemble = operator.ensemble
    operator.dry_runs()
    if run.slip == "second-attempt":
        operator.copy_directories(list(ensemble.places), "version-2", "backup")
    operator.replace_all()
    if run.slip == "none":
        client = operator.clients.sessions[0]
        wait_until(lambda: client.retry(client.exists, RELEASE_ZNODE), WAIT_SECONDS, "the recorded release")
        assert client.retry(client.get, RELEASE_ZNODE)[0].decode() == run.version
    operator.revert_all()
    if run.slip == "second-attempt":
        operator.restore_backup()
        operator.replace_all()


def prepared(run: Run) -> None:
    """Prepares the nodes beside the running servers."""
    operator = Operator(run)
    ensemble = operator.ensemble
    order = ensemble.leader_last()
    if run.slip in MISSING:
        with operator.missing(order[0], run.slip) as text:
            run.refused(launch(ensemble, order[0], "--prepare"), text)
    unprepared = run.random.choice(order) if run.slip == "skipped" else None
    for number in set(order) - {unprepared}:
        prepare(ensemble, number)
    for number, stage in zip(order, ["waiting", "switched", "replaced"], strict=True):
        if number == unprepared:
            ensemble.replace(number)
        else:
            ensemble.places[number].end_apache()
        operator.reach(stage)
    if run.slip == "repeated":
        ensemble.stop(order[0], "kill")
        launch(ensemble, order[0], "--prepare")
        operator.reach("replaced")


def offline(run: Run) -> None:
    """Stops all servers and starts all nodes, then exports them."""
    operator = Operator(run)
    ensemble = operator.ensemble
    *stopped, last = run.random.sample(sorted(ensemble.places), 3)
    for number in stopped if run.slip == "skipped" else ensemble.places:
        ensemble.stop(number)
    if run.slip == "skipped":
        run.refused(ensemble.launch_zoolog(last), "in use")
        ensemble.stop(last)
    for number in ensemble.places:
        if run.slip == "no-server-entries":
            operator.start_without_entries(number)
        if run.slip in MISSING:
            with operator.missing(number, run.slip) as text:
                run.refused(ensemble.launch_zoolog(number), text)
        node = ensemble.launch_zoolog(number)
        wait_until(lambda it=node: "migrated" in log_of(it), START_SECONDS, "the conversion", every=0.1)
    ensemble.wait_serving(*ensemble.places)
    operator.clients.progress()
    for number in ensemble.places:
        ensemble.stop(number)
    if run.slip == "old-service-restarts":
        operator.assert_apache_exits(last)
    for place in ensemble.places.values():
        export = ("export", place.file, "--override=listeners=", "--to-zookeeper", place.folder / "back")
        succeeded(*export)
        if run.slip == "repeated":
            run.refused(zoolog(*export), "new or empty directory")
        place.configure(dict.fromkeys(("dataDir", "dataLogDir"), place.folder / "back"))
    ensemble.start()


COMMON_SLIPS = ("none", "young", "skipped", "repeated", *MISSING)
ROLLING_SLIPS = (
    "as-root", "every-host", "leader-first", "old-service-restarts", "early-finalize", "outdated-directories",
    "apache-without-volumes", "second-attempt", "no-server-entries", "outdated-together", "other-ensemble",
)
PROCEDURES = [
    Procedure("rolling", rolling, COMMON_SLIPS + ROLLING_SLIPS),
    Procedure("prepare", prepared, COMMON_SLIPS),
    Procedure("offline", offline, (*COMMON_SLIPS, "as-root", "no-server-entries", "old-service-restarts")),
]
