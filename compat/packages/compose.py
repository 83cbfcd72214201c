"""Containers of one image that reach each other by name, in a network that is isolated from the host's."""

import contextlib
import json
import subprocess
import tempfile
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path

from packages.tools import run

from harness.waiting import wait_until

SECONDS = 150.0


def unpack(archive: Path, directory: Path) -> Path:
    """The bundle of an image that `docker load` would take."""
    buildah = ["buildah", "--storage-driver", "vfs", "--root", directory / "store", "--runroot", directory / "state"]
    image = run(*buildah, "pull", "--quiet", f"docker-archive:{archive}").strip()
    run(*buildah, "push", "--quiet", "--disable-compression", image, f"oci:{directory / 'layout'}:zoolog")
    run("umoci", "unpack", "--image", f"{directory / 'layout'}:zoolog", directory / "bundle")
    return directory / "bundle"


class Compose:
    """Services with these names. A process that does nothing holds each network."""

    def __init__(self, bundle: Path, names: Sequence[str]) -> None:
        self._bundle = bundle
        self._ends = contextlib.ExitStack()
        self.folder = Path(self._ends.enter_context(tempfile.TemporaryDirectory(prefix="zoolog-compose-")))
        self._project = uuid.uuid4().hex[:8]
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        switch = self._network()
        self._ip(switch, "link add switch up type bridge")
        self._networks = {name: self._network() for name in names}
        hosts = "127.0.0.1 localhost\n"
        for number, (name, network) in enumerate(self._networks.items(), 1):
            self._ip(switch, f"link add port{number} up master switch type veth peer name eth0 netns {network}")
            for command in (f"address add 10.0.0.{number}/24 dev eth0", "link set eth0 up", "link set lo up"):
                self._ip(network, command)
            hosts += f"10.0.0.{number} {name}\n"
        (self.folder / "hosts").write_text(hosts, encoding="utf-8")

    def _network(self) -> int:
        holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; read _"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self._ends.enter_context(holder)
        assert holder.stdout and holder.stdout.readline(), "no network of its own"
        return holder.pid

    @staticmethod
    def _ip(network: int, command: str) -> None:
        run("nsenter", "--net", "--target", network, "ip", *command.split())

    def up(self, name: str, variables: Mapping[str, object], volumes: Sequence[str] = (), command: Sequence[str] = (),
           user: int = 0, writable: bool = False) -> None:
        """Starts a service. Its volumes are subdirectories of `name`, and remain when it is stopped."""
        config = json.loads((self._bundle / "config.json").read_text(encoding="utf-8"))
        config["root"] = {"path": str(self._bundle / "rootfs"), "readonly": not writable}
        config["hostname"] = name.partition(".")[0]
        process = config["process"]
        process.update(terminal=False, args=list(command) or process["args"], user={"uid": user, "gid": user}, rlimits=[])
        process["env"] += [f"{key}={value}" for key, value in variables.items()]
        # Those of Docker's that a node or a script has a use for.
        rights = ["CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER", "CAP_SETGID", "CAP_SETUID"] if user == 0 else []
        process["capabilities"] = dict.fromkeys(("bounding", "effective", "permitted"), rights)
        for space in config["linux"]["namespaces"]:
            if space["type"] == "network":
                space["path"] = f"/proc/{self._networks[name]}/ns/net"
        config["linux"].pop("resources", None)
        mounts = {"/etc/hosts": self.folder / "hosts"}
        for volume in ("/var/lib/kafka/data", "/tmp", *volumes):
            mounts[volume] = self.folder / name / volume[1:]
            mounts[volume].mkdir(parents=True, exist_ok=True)
            if user:
                run("chown", user, mounts[volume])
        config["mounts"] = [it for it in config["mounts"] if it["destination"] not in mounts] + [
            {"destination": to, "source": str(source), "type": "bind", "options": ["bind"]} for to, source in mounts.items()]
        # The mount points of one service must not show in another.
        own_root = self.folder / name / "rootfs"
        if not own_root.exists():
            run("cp", "--archive", "--reflink=auto" if writable else "--link", self._bundle / "rootfs", own_root)
        config["root"]["path"] = str(own_root)
        (self.folder / name / "config.json").write_text(json.dumps(config), encoding="utf-8")
        with open(self.folder / name / "log", "ab") as log:
            self._running[name] = subprocess.Popen(
                [*self._runc("run", "--bundle", str(self.folder / name)), self._id(name)], stdin=subprocess.DEVNULL, stdout=log,
                stderr=log)

    def _runc(self, *words: str) -> list[str]:
        return ["runc", "--root", str(self.folder / "runc"), *words]

    def _id(self, name: str) -> str:
        return f"{self._project}-{name.partition('.')[0]}"

    def log(self, name: str) -> str:
        """What a service has printed."""
        return (self.folder / name / "log").read_text(encoding="utf-8")

    def _exec(self, name: str, command: str) -> subprocess.CompletedProcess[str]:
        line = self._runc("exec", self._id(name), "/bin/sh", "-c", command)
        return subprocess.run(line, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)

    def once(self, name: str, command: str) -> str:
        """The output of a shell command that must succeed at its first attempt."""
        self.healthy(name, "true")
        done = self._exec(name, command)
        assert done.returncode == 0, (command, done.stdout, done.stderr)
        return done.stdout

    def exit_code(self, name: str) -> int:
        """Waits until a service ends by itself."""
        code = self._running[name].wait(SECONDS)
        del self._running[name]
        return code

    def healthy(self, name: str, check: str) -> str:
        """Waits until a health check of the kind CMD-SHELL passes; gives what it has printed."""
        tries: list[subprocess.CompletedProcess[str]] = []

        def passes() -> bool:
            assert self._running[name].poll() is None, self.log(name)
            tries.append(self._exec(name, check))
            return tries[-1].returncode == 0

        try:
            wait_until(passes, SECONDS, check, every=1)
        except AssertionError as error:
            raise AssertionError(f"{tries[-1:]}\n{self.log(name)[-4000:]}") from error
        return tries[-1].stdout

    def stop(self, name: str) -> int:
        """SIGTERM; gives the exit code."""
        run(*self._runc("kill", self._id(name), "TERM"))
        return self.exit_code(name)

    def __enter__(self) -> "Compose":
        """Leaving the block ends all containers."""
        return self

    def __exit__(self, *_: object) -> None:
        """Ends all."""
        for name, process in self._running.items():
            subprocess.run(self._runc("delete", "--force", self._id(name)), capture_output=True, check=False)
            process.wait(SECONDS)
        self._ends.close()
