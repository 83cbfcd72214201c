"""A test host: private network, mount and PID namespaces in which Kubernetes can run without changing the real host.

It has no route to any other network. All its processes and mounts end with the process that created it.
"""

import os
import subprocess
from pathlib import Path

from harness.paths import ROOT, TOOLS

ADDRESS, POD_NETWORK, SERVICE_NETWORK = "10.244.0.1", "10.244.0.0/24", "10.96.0.0/24"
PROGRAMS = [TOOLS / "kubernetes/bin", TOOLS / "containerd/usr/bin"]

# This shell is PID 1, so it also reaps orphaned processes.
INIT = f"""
hostname host
ip link set lo up
ip link add pods type bridge
ip address add {ADDRESS}/24 dev pods
ip link set pods up
ip route add {SERVICE_NETWORK} dev pods
printf 'nameserver {ADDRESS}\\nsearch default.svc.cluster.local\\n' > resolv.conf
for directory in /run /var/lib /var/log; do
    mkdir -p ".$directory"
    mount --bind ".$directory" "$directory"
done
# The file may be a link into /run.
[ -e /etc/resolv.conf ] || install -D /dev/null "$(readlink -m /etc/resolv.conf)"
mount --bind resolv.conf /etc/resolv.conf

# The kubelet would change these settings of the whole kernel, so it gets files with the values that it expects.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \\
        kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    file=$(mktemp -p /run)
    echo "${{setting#*=}}" > "$file"
    mount --bind "$file" "/proc/sys/${{setting%=*}}"
done
# Containers stay in the cgroups of the test.
for cgroup in $(findmnt --list --noheadings --output TARGET --types cgroup,cgroup2); do
    mount -o remount,bind,ro "$cgroup"
done
mount --make-rshared /
echo ready
cat
exit
"""


class CommandError(Exception):
    """A command failed. The message has its output."""


class Host:
    """Runs commands in the namespaces. `directory` is their working directory and has their logs."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._processes: list[subprocess.Popen[bytes]] = []
        self._environment = {
            "PATH": os.pathsep.join([*map(str, PROGRAMS), os.environ["PATH"]]),
            "HOME": str(directory),
            "KUBECONFIG": str(directory / "kubeconfig"),
            "PYTHONPATH": str(ROOT / "compat"),
        }
        unshare = ["unshare", "--net", "--mount", "--uts", "--ipc", "--pid", "--mount-proc", "--kill-child"]
        self._init = subprocess.Popen([*unshare, "sh", "-ec", INIT], cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self._init.stdout and self._init.stdout.readline() == b"ready\n", "cannot set up the namespaces"
        pid = Path(f"/proc/{self._init.pid}/task/{self._init.pid}/children").read_text().strip()
        self._enter = ["nsenter", "--target", pid, "--net", "--mount", "--uts", "--ipc", "--pid", "--wd"]

    def run(self, *words: object, stdin: str = "") -> str:
        """Runs a command and returns its output."""
        command = [*self._enter, *map(str, words)]
        result = subprocess.run(command, env=self._environment, input=stdin, capture_output=True, text=True, check=False)
        if result.returncode != 0:
            raise CommandError(f"{words}\n{result.stdout[-3000:]}{result.stderr[-3000:]}")
        return result.stdout

    def succeeds(self, *words: object) -> bool:
        """Whether a command exits with 0."""
        try:
            self.run(*words)
        except CommandError:
            return False
        return True

    def start(self, *words: object, log: str = "") -> subprocess.Popen[bytes]:
        """Starts a process whose output goes to `log`, by default to PROGRAM.log."""
        with open(self.directory / (log or f"{words[0]}.log"), "ab") as output:
            command = [*self._enter, *map(str, words)]
            process = subprocess.Popen(command, env=self._environment, stdin=subprocess.PIPE, stdout=output, stderr=output)
        self._processes.append(process)
        return process

    def close(self) -> None:
        """Ends all processes."""
        self._init.communicate()
        for process in self._processes:
            process.wait()
