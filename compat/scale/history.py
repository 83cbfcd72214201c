"""Point-in-time reads of a hundredth of a large tree, as many transactions back as the tree has znodes."""

import re
import struct
from collections.abc import Iterator
from pathlib import Path

from harness import raw
from harness.command import Zoolog
from harness.node import Node
from scale.pipe import CREATE, SET_DATA, SETTINGS, Pipe
from scale.step import TIMEOUT, Meter, Step

SUBTREES = 100
CREATE_TAIL = raw.create_body("", b"a" * 100)[4:]
SET_TAIL = raw.text("b" * 100) + struct.pack(">i", -1)


def run(size: int) -> Iterator[Step]:
    """Each znode is created and then updated once. The memory of a command is its peak on the node."""
    paths = [raw.text(f"/{number % SUBTREES}/{number}") for number in range(size)]
    with Node(SETTINGS) as node:
        meter, pipe, zoolog = Meter([node]), Pipe(node.zk), Zoolog(ZOOLOG_ZK=str(node.zk))

        def command(name: str, lines: int, *words: object) -> Step:
            assert node.process
            process, before, output = Path(f"/proc/{node.process.pid}"), node.resident_bytes(), []
            # Resets the peak resident size.
            (process / "clear_refs").write_text("5")
            step = meter.step(name, lambda: output.append(zoolog(*words)))
            assert output[0].count("\n") >= lines
            peak = int(re.findall(r"VmHWM:\s*(\d+)", (process / "status").read_text())[0]) << 10
            return Step(name, step.seconds, step.processor, (peak - before) / (1 << 20))

        pipe.each(CREATE, (raw.create_body(f"/{number}") for number in range(SUBTREES)))
        pipe.each(CREATE, (path + CREATE_TAIL for path in paths))
        zxid = zoolog.json("get", f"/{(size - 1) % SUBTREES}")["pzxid"]
        pipe.each(SET_DATA, (path + SET_TAIL for path in paths))
        node.kill()
        yield meter.step("restart after kill -9", lambda: node.start(TIMEOUT))
        yield command("ls -r --at", size // SUBTREES, "ls", "-r", "/7", "--at", zxid)
        yield command("diff", 3 * size // SUBTREES, "diff", "/7", "--from", zxid)
        yield command("history of one znode", 3, "history", "/7/7")
        yield command("restore, with its preview", 1, "restore", "/7", "--at", zxid, "--yes")
        assert zoolog("get", "/7/7") == "a" * 100 + "\n"
