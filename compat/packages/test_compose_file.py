"""The environment variables of packaging/compose.yaml form the cluster that docs/operating/docker.md describes.

The nodes run as processes, so each service gets its own ports on localhost instead of its own host name.
"""

import contextlib
import json
import re

from harness import ports
from harness.command import Zoolog
from harness.paths import ROOT

VARIABLE = re.compile(r"^ +(KAFKA_\w+): (.*)$", re.MULTILINE)
# The ports of one container: INTERNAL, CONTROLLER and HOST. The fourth port of each node is its ZooKeeper port.
PORTS = ("19092", "19093", "9092")
PORTS_PER_NODE = len(PORTS) + 1


def variables_on_localhost(text, number, first_port):
    """The variables in `text` for the service `zoolog<number>`, with every address moved to a free port of localhost."""
    def address(node, port):
        return f"localhost:{first_port + (int(node) - 1) * PORTS_PER_NODE + PORTS.index(port)}"

    published = re.search(r'"127\.0\.0\.1:(\d+):9092"', text)[1]
    text = text.replace(f"://localhost:{published}", "://:9092")
    text = re.sub(r"(?:zoolog(\d)|(?<=://)):(\d+)", lambda found: address(found[1] or number, found[2]), text)
    return dict(VARIABLE.findall(text))


def test_the_three_services_form_a_replicated_cluster(tmp_path):
    shared, *services = re.split(r"^  zoolog\d:$", (ROOT / "packaging" / "compose.yaml").read_text(), flags=re.MULTILINE)
    assert len(services) == 3
    first_port = ports.block(3 * PORTS_PER_NODE)
    client_ports = [first_port + index * PORTS_PER_NODE + len(PORTS) for index in range(3)]
    with contextlib.ExitStack() as stack:
        nodes = []
        for number, (service, client_port) in enumerate(zip(services, client_ports, strict=True), 1):
            variables = variables_on_localhost(shared + service, number, first_port)
            image = Zoolog(KAFKA_LOG_DIRS=str(tmp_path / str(number)), **variables)
            nodes.append(stack.enter_context(image.start(
                "serve", "--env", "--override", "admin.enableServer=false", "--override", f"clientPort={client_port}")))
        for node in nodes:
            node.until("ready")
        zoolog = Zoolog(ZOOLOG_KAFKA=f"localhost:{first_port + PORTS.index('9092')}", ZOOLOG_ZK=f"localhost:{client_ports[2]}")
        zoolog("status", "--wait")
        assert zoolog("ls", "/brokers/ids").split() == ["1", "2", "3"]
        zoolog("write", "orders", "apples")
        assert zoolog("read", "orders") == "apples\n"
        assert sorted(json.loads(zoolog("get", "/brokers/topics/orders"))["partitions"]["0"]) == [1, 2, 3]
