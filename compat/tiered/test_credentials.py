"""Rejected credentials are reported, and no output contains credentials."""

import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from confluent_kafka.admin import ConfigResource

from harness import s3
from harness.bucket import Bucket, S3Bucket
from harness.waiting import wait_until
from tiered.nodes import WAIT, TieredCluster, read

PREFIX = "remote.log.storage.s3."
WRONG_SECRET = "zoolog-test-wrong-secret"
TOKEN = "zoolog-test-session-token"


@pytest.fixture
def rejecting_endpoint() -> Iterator[str]:
    """A mock server whose errors repeat the request's headers, as those of S3 do. The first error is retriable."""
    statuses = iter([503])

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = f"<Error><Code>SignatureDoesNotMatch</Code><CanonicalRequest>{self.headers}</CanonicalRequest></Error>"
            self.send_response(next(statuses, 403))
            self.end_headers()
            self.wfile.write(body.encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def stop_and_check_outputs(cluster: TieredCluster) -> None:
    node, broker, bundle = cluster.nodes[1], ConfigResource("broker", "1"), cluster.folder / "bundle.json"
    bundle.unlink(missing_ok=True)
    cluster.zoolog("debug", "bundle", bundle, "--zk", node.zk, "--admin", f"http://{node.http}")
    entries = cluster.admin.describe_configs([broker])[broker].result(WAIT).values()
    outputs: dict[str, object] = {
        "DescribeConfigs": [(it.value, [synonym.value for synonym in it.synonyms.values()]) for it in entries],
        "console": [cluster.console("settings", of={"broker": 1}), cluster.console("overview")],
        "debug bundle": bundle.read_text(),
    }
    assert all("s3://" in str(output) for output in outputs.values())
    outputs |= {name: cluster.http(f"/commands/{name}") for name in ["configuration", "environment", "system_properties"]}
    assert cluster.terminate(1) == 0
    checked = cluster.zoolog.run("config", "check", *node.arguments())
    outputs["config check"] = checked.stdout + checked.stderr
    outputs["znodes"] = [path.read_bytes().rstrip(b"\0") for path in node.data.glob("__znodes-0/*.log")]
    outputs["log"] = cluster.log() + str(node.lines)
    assert "/brokers/remote" in str(outputs["znodes"]) and "DEBUG" in cluster.log()
    secrets = [s3.KEY_ID, s3.SECRET, WRONG_SECRET, TOKEN]
    assert [(name, secret) for name, output in outputs.items() for secret in secrets if secret in str(output)] == []


@pytest.mark.parametrize("source", ["settings", "environment"])
def test_a_wrong_secret(source: str, bucket: Bucket, rejecting_endpoint: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RUST_LOG", "trace")
    settings: dict[str, object] = {PREFIX + "access.key.id": s3.KEY_ID, PREFIX + "secret.access.key": WRONG_SECRET}
    if source == "environment":
        settings = dict.fromkeys(settings)
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", s3.KEY_ID)
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", WRONG_SECRET)
    if not isinstance(bucket, S3Bucket):
        settings |= {"remote.log.storage.url": "s3://mock/prefix", PREFIX + "endpoint": rejecting_endpoint}
        monkeypatch.setenv("AWS_SESSION_TOKEN", TOKEN)
    with TieredCluster(bucket, 1, settings) as cluster:
        cluster.create()
        cluster.produce(range(30))
        wait_until(lambda: "cannot upload" in cluster.log() and "SignatureDoesNotMatch" in cluster.log(), WAIT)
        assert cluster.local_start(1) == 0
        stop_and_check_outputs(cluster)
        if isinstance(bucket, S3Bucket):
            monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", s3.SECRET)
            if source == "settings":
                cluster.nodes[1].settings |= bucket.settings
            cluster.start_node(1)
            cluster.wait_tiered(20)
            assert read(cluster.consumer()) == list(range(30))
            stop_and_check_outputs(cluster)
