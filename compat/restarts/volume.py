"""A real file system that can lose its power. It needs root and a loop device."""

import contextlib
import fcntl
import os
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path

# EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH: nothing more is written, neither data nor the file system's journal.
SHUTDOWN = 0x8004587D
NO_LOG_FLUSH = 2
IMAGE_BYTES = 4 << 30
# Mounts the image again for each line of input.
SCRIPT = 'while mount -o loop "$0" "$1" && echo mounted && read _; do umount "$1" || exit; done'


class Volume:
    """An ext4 image in the mount namespace of another process, so that nothing stays mounted after the test."""

    def __init__(self, holder: subprocess.Popen[bytes], mount_point: Path) -> None:
        self.holder = holder
        self.path = Path(f"/proc/{holder.pid}/root{mount_point}")
        self._wait_until_mounted()

    def _wait_until_mounted(self) -> None:
        assert self.holder.stdout is not None
        assert self.holder.stdout.readline() == b"mounted\n"

    def cut_power(self) -> None:
        """Drops everything that is not on the device. All later calls on the file system fail."""
        descriptor = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(descriptor, SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        finally:
            os.close(descriptor)

    def mount_again(self) -> None:
        """Recovers the file system, as a boot does. No process may use it."""
        assert self.holder.stdin is not None
        self.holder.stdin.write(b"\n")
        self.holder.stdin.flush()
        self._wait_until_mounted()


@contextlib.contextmanager
def volume(directory: Path) -> Iterator[Volume]:
    """A new volume whose sparse image is in `directory`."""
    image, mount_point = directory / "volume.img", directory / "volume"
    mount_point.mkdir()
    image.touch()
    os.truncate(image, IMAGE_BYTES)
    subprocess.run(["mkfs.ext4", "-q", str(image)], check=True)
    command = ["unshare", "--mount", "sh", "-c", SCRIPT, str(image), str(mount_point)]
    try:
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
            yield Volume(holder, mount_point)
    finally:
        image.unlink()
