"""The releases of Apache ZooKeeper that migrations are tested with. Only tests marked `long` may use any but `CURRENT`."""

import fcntl
import shutil
import subprocess
from pathlib import Path

from harness.paths import TOOLS

CURRENT = "3.9.5"
RELEASES = ("3.4.6", "3.4.14", "3.5.10", "3.6.4", "3.8.4", CURRENT)
POM = Path(__file__).with_name("pom.xml")
INSTALL_SECONDS = 600


def is_at_least(version: str, other: str) -> bool:
    """Compares two versions, such as `3.4.14` and `3.5`."""
    return [int(part) for part in version.split(".")] >= [int(part) for part in other.split(".")]


def jar_set(version: str) -> str:
    """The name of a release's jar set. Maven copies the jars at the first use; `cargo xtask` installs those of `CURRENT`."""
    name = f"zookeeper-{version}"
    if version == CURRENT:
        return name
    directory = TOOLS / "jars" / name
    stamp = directory / "installed.xml"
    directory.parent.mkdir(parents=True, exist_ok=True)
    with open(directory.parent / "releases.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not stamp.exists() or stamp.read_text() != POM.read_text():
            shutil.rmtree(directory, ignore_errors=True)
            properties = [f"-Dzookeeper.version={version}", f"-DoutputDirectory={directory}"]
            line = ["mvn", "-q", "-B", "-f", str(POM), *properties, "dependency:copy-dependencies"]
            subprocess.run(line, stdin=subprocess.DEVNULL, check=True, timeout=INSTALL_SECONDS)
            shutil.copy(POM, stamp)
    return name
