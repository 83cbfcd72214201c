"""Kerberos authentication of Java clients and kazoo, with the test's own KDC and a build with the feature `gssapi`."""

import contextlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from harness import java, upstream
from harness.node import NodeError
from harness.paths import ROOT
from harness.ports import block
from harness.zkcli import MAIN
from security import kdc

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]
LISTENER = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "advertised.listeners": "SASL_PLAINTEXT://localhost:0",
    "security.inter.broker.protocol": "SASL_PLAINTEXT",
}


@pytest.fixture(scope="module")
def realm(tmp_path_factory):
    if not kdc.is_installed():
        pytest.skip(f"needs Kerberos: apt-get install {kdc.PACKAGES}")
    with contextlib.closing(kdc.Kdc(tmp_path_factory.mktemp("realm"))) as one, pytest.MonkeyPatch.context() as patch:
        for variable, value in one.environment.items():
            patch.setenv(variable, value)
        yield one


@pytest.fixture(scope="module")
def binary(realm):
    if named := os.environ.get("ZOOLOG_GSSAPI_BIN"):
        return Path(named).resolve()
    subprocess.run(["cargo", "build", "--release", "--locked", "-pzoolog", "--features", "gssapi"], cwd=ROOT, check=True)
    return shutil.copy(Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "release/zoolog", realm.folder)


def test_kafka_principals_are_mapped_from_tickets_by_the_rules(new_node, realm, binary, tmp_path):
    realm.module("other/localhost")
    node = new_node({
        **LISTENER,
        "listener.name.sasl_plaintext.gssapi.sasl.jaas.config": realm.module("kafka/localhost"),
        "sasl.kerberos.principal.to.local.rules": "RULE:[2:$1-$2](app-.*)s/-/_/U,RULE:[1:$1](ann)",
        "delegation.token.secret.key": "secret",
    }, binary=binary).start()

    def token(principal, service="kafka"):
        """The tool's output, which names the owner of the token that it got."""
        file = tmp_path / "client.properties"
        file.write_text(
            f"security.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name={service}\nsasl.jaas.config={realm.module(principal)}\n")
        return java.run(
            "kafka-4.3.1", "org.apache.kafka.tools.DelegationTokenCommand", "--command-config", file, "--create",
            "--bootstrap-server", node.kafka.replace("127.0.0.1", "localhost"), "--max-life-time-period", -1,
            options=[f"-Djava.security.krb5.conf={realm.configuration}"], check=False, merge=True).stdout

    assert " User:APP_HOST " in token("app/host")
    assert f"no principal mapping rule matches bob@{kdc.REALM}" in token("bob")
    assert "Authentication failed with SASL mechanism GSSAPI" in token("ann", service="other")


@pytest.mark.parametrize(("removes", "name"), [("false", f"app/host@{kdc.REALM}"), ("true", "app")])
def test_zookeeper_clients_are_identified_by_their_tickets(new_node, realm, binary, tmp_path, removes, name):
    jaas = tmp_path / "jaas.conf"
    jaas.write_text(f"Server {{ {realm.module('zookeeper/localhost')} }};\nClient {{ {realm.module('app/host')} }};\n")
    node = new_node({
        "java.security.auth.login.config": jaas,
        "sessionRequireClientSASLAuth": "true",
        "kerberos.removeHostFromPrincipal": removes,
        "kerberos.removeRealmFromPrincipal": removes,
    }, binary=binary).start()
    options = {
        "java.security.krb5.conf": realm.configuration,
        "java.security.auth.login.config": jaas,
        "zookeeper.server.principal": f"zookeeper/localhost@{kdc.REALM}",
    }
    commands = [f"create /own apples sasl:{name}:r", "create /his pears sasl:bob:r", "get /own", "get /his", "whoami", "quit"]
    output = java.run(
        "zookeeper-3.9.5", MAIN, "-waitforconnection", "-server", node.zk, stdin="\n".join([*commands, ""]), merge=True,
        check=False, options=[f"-D{key}={value}" for key, value in options.items()]).stdout.splitlines()
    assert {"apples", "Insufficient permission : /his", f"sasl: {name}"} <= set(output), output


def test_the_tests_of_kazoo(realm, binary, tmp_path):
    # It is compiled against the system's Kerberos, so that it can't stand among the requirements of all suites.
    subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--target", tmp_path, "kerberos==1.3.1"], check=True)
    for file, principal in [("client", "client"), ("server", "zookeeper/127.0.0.1")]:
        shutil.copy(realm.keytab(principal), tmp_path / f"{file}.keytab")
    kazoo = ROOT / "compat/kazoo"
    upstream.run(kazoo, ["--pyargs", "kazoo.tests.test_sasl"], {
        "PATH": f"{kazoo}{os.pathsep}{os.environ['PATH']}", "ZOOLOG_BIN": str(binary), "CI": "true",
        "ZOOKEEPER_CLASSPATH": "not-used", "ZOOKEEPER_VERSION": "3.9.5", "ZOOKEEPER_CLUSTER_SIZE": "1",
        "ZOOKEEPER_PORT_OFFSET": str(block(5)), "KRB5_TEST_ENV": str(tmp_path), "KRB5CCNAME": str(tmp_path / "tickets"),
    }, python_path=[tmp_path], ledger="allowed-kerberos.txt")


def test_a_keytab_without_the_key_stops_the_start(new_node, realm, binary):
    module = realm.module("kafka/localhost").replace('principal="kafka/', 'principal="missing/')
    with pytest.raises(NodeError, match="kafka-localhost.keytab has no key for missing/localhost"):
        new_node({**LISTENER, "sasl.jaas.config": module}, binary=binary).start()
