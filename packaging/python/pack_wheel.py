"""Usage: pack_wheel.py TREE WHEEL COMPRESSION_LEVEL. Archives a directory as a wheel, and adds the RECORD file."""

import base64
import hashlib
import sys
import zipfile
from pathlib import Path


def pack(tree: Path, wheel: Path, level: int) -> None:
    """The archive keeps the modes of the files, which makes the binary executable."""
    [metadata] = tree.glob("*.dist-info")
    record = ""
    with zipfile.ZipFile(wheel, "w", zipfile.ZIP_DEFLATED, compresslevel=level) as archive:
        # The format recommends that the metadata comes last.
        for file in sorted(filter(Path.is_file, tree.rglob("*")), key=lambda it: (it.parent == metadata, it)):
            digest = base64.urlsafe_b64encode(hashlib.sha256(file.read_bytes()).digest()).decode().rstrip("=")
            record += f"{file.relative_to(tree)},sha256={digest},{file.stat().st_size}\n"
            archive.write(file, file.relative_to(tree))
        archive.writestr(f"{metadata.name}/RECORD", f"{record}{metadata.name}/RECORD,,\n")


if __name__ == "__main__":
    pack(Path(sys.argv[1]), Path(sys.argv[2]), int(sys.argv[3]))
