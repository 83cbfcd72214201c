"""Apache's tools with TLS and authentication, against a node that has only secured listeners."""

import re

import pytest
from confluent_kafka.admin import AdminClient, ConfigResource

from harness import java, raw
from harness.waiting import wait_until
from harness.zkcli import MAIN
from security.authority import PASSWORD

WAIT = 30
TOOLS = "org.apache.kafka.tools"
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"


@pytest.fixture
def secured(new_node, authority):
    return new_node({
        "listeners": "SASL_SSL://127.0.0.1:0",
        "security.inter.broker.protocol": "SASL_SSL",
        "ssl.keystore.location": authority.sign("node"),
        "ssl.keystore.password": PASSWORD,
        "ssl.truststore.location": authority.file,
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": f'{PLAIN} user_admin="admin-secret";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
        "delegation.token.secret.key": "token-secret",
    }).start()


@pytest.fixture
def tool(secured, authority, tmp_path):
    def run(jaas, main, *arguments):
        file = tmp_path / "client.properties"
        file.write_text(
            f"security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={authority.file}\n"
            f"sasl.mechanism={'PLAIN' if PLAIN in jaas else 'SCRAM-SHA-512'}\nsasl.jaas.config={jaas}\n")
        line = ["--bootstrap-server", secured.kafka, "--command-config", file, *arguments]
        return java.run("kafka-4.3.1", main, *line).stdout

    return run


def admin_client(node, authority, password):
    return AdminClient({
        "bootstrap.servers": node.kafka, "security.protocol": "SASL_SSL", "ssl.ca.location": str(authority.file),
        "sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": password,
    })


@pytest.mark.timeout(600)
def test_a_user_gets_a_password_a_quota_a_right_and_a_token(secured, tool):
    admin, ann = f'{PLAIN} username="admin" password="admin-secret";', f'{SCRAM} username="ann" password="ann-secret";'
    of_ann = ["kafka.admin.ConfigCommand", "--entity-type", "users", "--entity-name", "ann"]
    tool(admin, *of_ann, "--alter", "--add-config", "SCRAM-SHA-512=[password=ann-secret]")
    tool(admin, *of_ann, "--alter", "--add-config", "producer_byte_rate=123456")
    rights = ["--operation", "Describe", "--operation", "DescribeConfigs", "--cluster"]
    tool(admin, f"{TOOLS}.AclCommand", "--add", "--allow-principal", "User:ann", *rights)
    described = tool(ann, *of_ann, "--describe")
    assert "producer_byte_rate=123456" in described and "SCRAM-SHA-512=iterations=4096" in described
    created = tool(ann, f"{TOOLS}.DelegationTokenCommand", "--create", "--max-life-time-period", -1)
    token, hmac = re.search(r"^(\S{22}) +(\S{88}) +User:ann", created, re.MULTILINE).groups()
    listed = tool(f'{SCRAM} username="{token}" password="{hmac}" tokenauth="true";', f"{TOOLS}.AclCommand", "--list")
    assert "principal=User:ann, host=*, operation=DESCRIBE_CONFIGS, permissionType=ALLOW" in listed
    log = (secured.folder / "stderr.txt").read_text()
    assert "-secret" not in log and hmac not in log


def test_no_secret_is_shown_or_logged(secured, authority):
    client = admin_client(secured, authority, "admin-secret")
    resource = ConfigResource("broker", str(client.list_topics(timeout=WAIT).controller_id))
    shown = client.describe_configs([resource])[resource].result(WAIT)
    assert shown["ssl.keystore.password"].is_sensitive and shown["delegation.token.secret.key"].is_sensitive
    guessing = admin_client(secured, authority, "wrong-secret")
    wait_until(lambda: guessing.poll(0) >= 0 and "invalid credentials" in secured.said(), what="a refusal in the log")
    words = [raw.four_letters(secured.zk, word) for word in ("conf", "envi", "mntr", "dump")]
    assert "clientPort" in words[0]
    secured.stop()
    values = [f"{entry.value} {[one.value for one in entry.synonyms.values()]}" for entry in shown.values()]
    assert "-secret" not in "".join([*values, *words, *secured.lines, (secured.folder / "stderr.txt").read_text()])


def test_zkcli_is_identified_by_its_certificate(new_node, authority):
    node = new_node({
        "client.portUnification": "true",
        "ssl.keyStore.location": authority.sign("node"),
        "ssl.keyStore.password": PASSWORD,
        "ssl.trustStore.location": authority.file,
    }).start()
    options = {
        "clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
        "client.secure": "true",
        "ssl.keyStore.location": authority.sign("ann"),
        "ssl.keyStore.password": PASSWORD,
        "ssl.trustStore.location": authority.file,
    }
    commands = ["create /hers apples x509:CN=ann:r", "create /his pears x509:CN=bob:r", "get /hers", "get /his", "whoami", "quit"]
    output = java.run(
        "zookeeper-3.9.5", MAIN, "-waitforconnection", "-server", node.zk, stdin="\n".join([*commands, ""]), merge=True,
        check=False, options=[f"-Dzookeeper.{key}={value}" for key, value in options.items()]).stdout.splitlines()
    assert {"apples", "Insufficient permission : /his", "x509: CN=ann"} <= set(output), output
