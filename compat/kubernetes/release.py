"""The Helm release `shop`, and the clients that use it."""

import json
import subprocess
import sys
from typing import Any

from harness.paths import ROOT
from harness.waiting import wait_until
from kubernetes.clients import PARTITIONS
from kubernetes.cluster import SECONDS, Kubernetes

NAME = "shop-zoolog"
CHART = ROOT / "packaging/chart"


class Release:
    """Operates the release with the commands of the manual."""

    def __init__(self, kubernetes: Kubernetes) -> None:
        self.kubernetes, self.host, self.kubectl = kubernetes, kubernetes.host, kubernetes.kubectl
        # The connection flags of `zoolog` commands.
        self.flags: list[str] = []
        self.clients: dict[str, subprocess.Popen[bytes]] = {}

    def helm_upgrade(self, **values: Any) -> str:
        """Changes values without waiting for the rollout."""
        flags = ["--reuse-values", "--values=-", f"--timeout={SECONDS}s"]
        return self.host.run("helm", "upgrade", "shop", CHART, *flags, stdin=json.dumps(values))

    def upgrade(self, **values: Any) -> None:
        """Changes values and waits for the result."""
        self.helm_upgrade(**values)
        self.wait_until_healthy()

    def wait_until_healthy(self) -> None:
        """Waits for the rollout, a healthy cluster, and progress of all clients. No container may have crashed."""
        self.kubectl("rollout", "status", f"statefulset/{NAME}", f"--timeout={SECONDS}s")
        wait_until(lambda: all(it["status"]["phase"] == "Running" for it in self.pods()), SECONDS, "all pods", 2)
        self.kubectl("wait", "pods", "--selector=app.kubernetes.io/name=zoolog", "--for=condition=Ready", f"--timeout={SECONDS}s")
        self.zoolog("status", "--wait", SECONDS)
        assert not any(it["status"]["containerStatuses"][0]["restartCount"] for it in self.pods())
        self.wait_for_clients()

    def pods(self) -> Any:
        """The pods of the nodes."""
        return self.kubernetes.get("pods", "--selector=app.kubernetes.io/name=zoolog")["items"]

    def pod_ids(self) -> list[str]:
        """The UIDs of the pods that are not being deleted."""
        return [it["metadata"]["uid"] for it in self.pods() if "deletionTimestamp" not in it["metadata"]]

    def zoolog(self, *words: object) -> str:
        """Runs the CLI in a pod."""
        return self.kubectl("exec", f"{NAME}-1", "--", "zoolog", *words, *self.flags)

    def start_client(self, name: str, *arguments: str) -> None:
        """Starts a client from `clients.py`."""
        self.clients[name] = self.host.start(sys.executable, "-m", "kubernetes.clients", *arguments, log=f"{name}.log")
        self._wait_for_client(name)

    def start_producer(self, topic: str, settings: dict[str, str]) -> None:
        """Creates a topic, and starts a client of the same name."""
        self.zoolog("topic", "create", topic, "--partitions", PARTITIONS)
        self.start_client(topic, "produce", topic, json.dumps(settings))

    def wait_for_clients(self) -> None:
        """Waits until each client has received more acknowledgements."""
        for name in self.clients:
            self._wait_for_client(name)

    def verify_client(self, name: str) -> None:
        """Stops a client, which must have lost nothing."""
        client = self.clients.pop(name)
        client.communicate(timeout=SECONDS)
        assert client.returncode == 0, self._output(name)[-3000:]

    def _output(self, name: str) -> str:
        return (self.host.directory / f"{name}.log").read_text()

    def _wait_for_client(self, name: str) -> None:
        def acknowledged() -> int:
            assert self.clients[name].poll() is None, self._output(name)[-3000:]
            return self._output(name).count("acknowledged")

        before = acknowledged()
        wait_until(lambda: acknowledged() > before + PARTITIONS, SECONDS, f"progress of {name}", 1)
