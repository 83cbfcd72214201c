"""Authentication with tokens from an OAuth service, from which the node also fetches the key."""

import contextlib

import pytest
from confluent_kafka import KafkaError, Producer

from harness import java
from harness.command import Zoolog
from harness.waiting import wait_until
from security.oauth import Service

WAIT = 30
SETTINGS = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "security.inter.broker.protocol": "SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "OAUTHBEARER",
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ann",
}


@pytest.fixture
def service():
    with contextlib.closing(Service()) as one:
        yield one


def producer(node, service, kind, errors):
    settings = {"bootstrap.servers": node.kafka, "security.protocol": "SASL_PLAINTEXT", "error_cb": errors.append}
    return Producer({**settings, **service.client(kind)})


def list_topics(node, client, directory, code=0):
    file = directory / "client.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in {"security.protocol": "SASL_PLAINTEXT", **client}.items()))
    return Zoolog().run("topic", "list", "--kafka", node.kafka, "--command-config", file, code=code)


def test_the_command_line_logs_in_or_gets_the_reason(new_node, service, tmp_path):
    node = new_node({**SETTINGS, **service.settings()}).start()
    assert b"warning" not in list_topics(node, service.client(), tmp_path).stderr
    assert b"expired" in list_topics(node, service.client("expired"), tmp_path, code=1).stderr


def test_librdkafka_continues_with_new_tokens(new_node, service, name):
    service.seconds = 3
    node = new_node({**SETTINGS, **service.settings()}).start()
    client, delivered = producer(node, service, "token", []), []

    def outlives_tokens():
        client.produce(name, b"value", on_delivery=lambda error, _: delivered.append(error))
        assert client.flush(WAIT) == 0
        return service.given > 3

    wait_until(outlives_tokens, timeout=120, every=0.1)
    assert set(delivered) == {None}


@pytest.mark.parametrize(("kind", "reason"), [("expired", "expired"), ("forged", "signature")])
def test_librdkafka_gets_the_reason_for_a_rejected_token(new_node, service, kind, reason):
    errors = []
    client = producer(new_node({**SETTINGS, **service.settings()}).start(), service, kind, errors)
    wait_until(lambda: client.poll(0.1) and errors)
    assert errors[0].code() == KafkaError._AUTHENTICATION and reason in errors[0].str(), errors


def test_javas_client_logs_in(new_node, service, tmp_path, name):
    node = new_node({**SETTINGS, **service.settings()}).start()
    package, url, file = "org.apache.kafka.common.security.oauthbearer", f"{service.url}/token", tmp_path / "client.properties"
    file.write_text(f"""
security.protocol=SASL_PLAINTEXT
sasl.mechanism=OAUTHBEARER
sasl.jaas.config={package}.OAuthBearerLoginModule required clientId="ann" clientSecret="any";
sasl.login.callback.handler.class={package}.OAuthBearerLoginCallbackHandler
sasl.oauthbearer.token.endpoint.url={url}
""")
    created = java.run(
        "kafka-4.3.1", "org.apache.kafka.tools.TopicCommand", "--bootstrap-server", node.kafka, "--command-config", file,
        "--create", "--topic", name, options=[f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url}"])
    assert f"Created topic {name}." in created.stdout
