"""An application's own `/cluster/link`, from before the path was reserved."""

import base64
import hashlib

from harness.command import Zoolog
from harness.node import Node
from harness.waiting import wait_until

DIGEST = base64.b64encode(hashlib.sha1(b"root:hunter2").digest()).decode()
WARNING = "/cluster/link holds an application's data"


def test_errors_and_the_log_report_that_the_path_is_reserved() -> None:
    with Node({"superDigest": f"root:{DIGEST}"}) as node, Node() as source:
        zoolog = Zoolog(ZOOLOG_ZK=str(node.zk), ZOOLOG_KAFKA=str(node.kafka))
        assert "the path is reserved" in zoolog.fails(1, "create", "/cluster/link", "mine")
        Zoolog(ZOOLOG_ZK=str(node.zk), ZOOLOG_USER="root", ZOOLOG_PASSWORD="hunter2")("create", "/cluster/link", "mine")
        assert "the path is reserved" in zoolog.fails(1, "rm", "/cluster/link", "--yes")
        assert "holds an application's data" in zoolog.fails(1, "link", "start", "--from", source.kafka, "--no-tree")
        assert WARNING not in node.said()
        node.restart()
        wait_until(lambda: WARNING in node.said())
        assert Zoolog(ZOOLOG_ZK=str(node.zk))("get", "/cluster/link") == "mine\n"
