"""A Kubernetes cluster on one test host: etcd, the control plane, the kubelet, containerd, kube-proxy and CoreDNS."""

import json
import re
import secrets
import shutil
from pathlib import Path
from typing import Any

from harness.waiting import wait_until
from kubernetes.host import ADDRESS, POD_NETWORK, SERVICE_NETWORK, Host

SECONDS = 600
VOLUMES = 10

CONTAINERD = """
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = "/run/networks"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {BinaryName = "/run/runc-without-cgroups"}
"""

NETWORK = {
    "cniVersion": "0.4.0", "name": "pods", "type": "bridge", "bridge": "pods", "isDefaultGateway": True, "hairpinMode": True,
    "ipam": {"type": "host-local", "subnet": POD_NETWORK},
}

KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "address": ADDRESS,
    "clusterDNS": [ADDRESS],
    "clusterDomain": "cluster.local",
    "resolvConf": "",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "protectKernelDefaults": True,
    "cgroupsPerQOS": False,
    "enforceNodeAllocatable": [],
    "failSwapOn": False,
    "oomScoreAdj": 0,
    "makeIPTablesUtilChains": False,
    "volumePluginDir": "/var/lib/kubelet/volume-plugins",
    # The disk is shared with other processes, and a deleted image could not be pulled again.
    "evictionHard": {"memory.available": "1Mi"},
    "imageGCHighThresholdPercent": 100,
    "localStorageCapacityIsolation": False,
}

# The TTL and the cache are kubeadm's defaults, so the name of a replaced pod can have its old address for 30 s.
COREFILE = f"""
. {{
    bind {ADDRESS}
    kubernetes cluster.local . {{
        kubeconfig kubeconfig test
        ttl 30
    }}
    cache 30
}}
"""


class Kubernetes:
    """The cluster. Its ports are fixed, because the host's network is private."""

    def __init__(self, host: Host) -> None:
        self.host = host

    def start(self) -> None:
        """Starts all components, and waits until pods can run."""
        self._start_control_plane()
        self._start_runtime()
        self.write("kubelet.json", KUBELET)
        self.write("Corefile", COREFILE)
        self.host.start("kubelet", "--kubeconfig=kubeconfig", "--config=kubelet.json", f"--node-ip={ADDRESS}")
        self.host.start("coredns")
        wait_until(lambda: self.host.succeeds("kubectl", "get", "node/host", "serviceaccount/default"), SECONDS, "the node", 2)
        self.host.start(
            "kube-proxy", "--kubeconfig=kubeconfig", "--proxy-mode=nftables", "--conntrack-max-per-core=0", "--oom-score-adj=0"
        )
        self.kubectl("wait", "node/host", "--for=condition=Ready", f"--timeout={SECONDS}s")
        self.kubectl("label", "namespace/default", "pod-security.kubernetes.io/enforce=restricted")
        volumes = {"apiVersion": "v1", "kind": "List", "items": [self._volume(f"volume-{it}") for it in range(VOLUMES)]}
        self.kubectl("create", "--filename", self.write("volumes.json", volumes))

    def _start_control_plane(self) -> None:
        token = secrets.token_hex()
        self.write("tokens.csv", f"{token},admin,1,system:masters\n")
        server = {"server": f"https://{ADDRESS}:6443", "certificate-authority": "apiserver.crt"}
        self.write("kubeconfig", {
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        })
        self.host.run("openssl", "genrsa", "-out", "accounts.key")
        self.host.start("etcd", "--unsafe-no-fsync")
        self.host.start(
            "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--bind-address={ADDRESS}", "--cert-dir=.",
            f"--advertise-address={ADDRESS}", f"--service-cluster-ip-range={SERVICE_NETWORK}", "--token-auth-file=tokens.csv",
            "--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key",
            "--service-account-issuer=https://kubernetes.default.svc", "--kubelet-preferred-address-types=InternalIP",
        )
        wait_until(lambda: self.host.succeeds("kubectl", "get", "--raw", "/readyz"), SECONDS, "the API server", 2)
        flags = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"]
        self.host.start("kube-controller-manager", *flags, f"--flex-volume-plugin-dir={KUBELET['volumePluginDir']}")
        self.host.start("kube-scheduler", *flags)

    def _start_runtime(self) -> None:
        self.write("run/networks/pods.conf", NETWORK)
        # In this mode, runc accepts that it cannot create cgroups.
        self.write("run/runc-without-cgroups", '#!/bin/sh\nexec runc --rootless=true "$@"\n').chmod(0o755)
        self.host.start("containerd", "--config", self.write("containerd.toml", CONTAINERD))
        context = self.write("pause/Containerfile", 'FROM scratch\nCOPY sleep /\nCMD ["/sleep", "1d"]\n').parent
        shutil.copy(str(shutil.which("busybox")), context / "sleep")
        flags = ["--storage-driver=vfs", "--isolation=chroot", "--tag=docker-archive:pause.tar:pause"]
        self.host.run("buildah", "bud", *flags, context)
        wait_until(lambda: self.host.succeeds("ctr", "version"), SECONDS, "containerd", 1)
        self.load_image(self.host.directory / "pause.tar", "localhost/pause:1")

    def _volume(self, name: str) -> dict[str, Any]:
        path = self.host.directory / name
        path.mkdir()
        # The balancer must not depend on how full the real disk is.
        self.host.run("mount", "--types=tmpfs", "--options=size=10G,mode=755", name, path)
        on_any_host = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
        spec = {
            "capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": str(path)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [on_any_host]}},
        }
        return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}

    def write(self, name: str, content: object) -> Path:
        """Writes text or JSON to a file in the host's directory."""
        path = self.host.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content if isinstance(content, str) else json.dumps(content))
        return path

    def load_image(self, archive: Path, name: str) -> None:
        """Makes the image in an archive available under this name."""
        images = ["ctr", "--namespace=k8s.io", "images"]
        imported = re.findall(r"\S+/\S+:\S+", self.host.run(*images, "import", archive))[0]
        self.host.run(*images, "tag", "--force", imported, name)

    def kubectl(self, *words: object) -> str:
        """Runs kubectl and returns its output."""
        return self.host.run("kubectl", *words)

    def get(self, *words: object) -> Any:
        """An object or a list."""
        return json.loads(self.kubectl("get", "--output=json", *words))
