"""No client gains a permission and no guarantee weakens through a link: ACLs, authentication, defaults and rollback."""

import json
from contextlib import closing

import pytest
from confluent_kafka import Producer
from released.releases import REFUSED
from released.test_upgrade import release, replace

from harness import ports, topics
from harness.command import Zoolog
from harness.waiting import wait_until
from links import logs
from links.clusters import SECONDS, ApacheCluster, ZoologCluster
from links.steps import cli, commit, committed, config, create_colliding, eventually, write
from moving.servers import AUTHORIZER
from security.oauth import Service
from transactions import clients as transactions

pytestmark = pytest.mark.timeout(900)
long = pytest.mark.long
APACHE = [pytest.param("kafka-4.3.1", marks=long), pytest.param("kafka-3.9.1", marks=long)]
PROMOTE = ("link", "promote", "--yes", "--quiet-period", "0s", "--pause-timeout", "60s")
DEMOTE = ("link", "demote", "--yes", "--pause-timeout", "60s")
OWN_RULE = ("--deny", "*", "--operation", "write", "--topic", "*")
MODULES = "org.apache.kafka.common.security"
ALLOW_EVERYONE = "allow.everyone.if.no.acl.found"
WIDER_ACCESS = "link.allow.wider.access=true\n"
PLAIN = {
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config": f'{MODULES}.plain.PlainLoginModule required user_link="secret";',
}
PLAIN_LOGIN = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=link\nsasl.password=secret\n"


@pytest.fixture
def with_sasl(owned):
    """Starts a cluster with a SASL listener, and returns both. Tests use the plaintext inter-broker listener."""
    def start(kind, settings):
        one, address = owned(ZoologCluster() if kind == "zoolog" else ApacheCluster(kind)), f"127.0.0.1:{ports.block(1)}"
        server = one.nodes[1] if kind == "zoolog" else one.places[1]
        plaintext = f"PLAINTEXT://{server.kafka if kind == 'zoolog' else one.kafka}"
        keys = ("listeners", "advertised.listeners")
        listeners = {it: f"{server.settings.get(it, plaintext)},SASL_PLAINTEXT://{address}" for it in keys}
        protocols = {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT"}
        if kind == "zoolog":
            server.settings |= listeners | protocols | settings
        else:
            server.configure(listeners | protocols | settings)
        return one.start(), address

    return start


def findings(target, *options):
    """The messages of `link check`, which exits with 1 if the link has already started."""
    return target.cli.run("link", "check", *options, "-o", "json", code=None).stdout.decode()


def acls(one):
    return cli(one).json("acl", "list")


@pytest.mark.parametrize("kind", ["zoolog", *APACHE])
def test_the_sources_own_deny_rule_is_copied_and_is_not_removed_with_the_fence(cluster, kind):
    source, target = cluster(kind, settings=AUTHORIZER), cluster(settings=AUTHORIZER)
    topics.create(source.kafka, "orders")
    cli(source)("acl", "create", *OWN_RULE)
    eventually(lambda: len(acls(source)), 1)
    own = acls(source)
    target.link("start", "--from", source.kafka, "--foreign")
    assert acls(target) == own
    target.cli("acl", "create", "--allow", "eve", "--operation", "write", "--topic", "orders")
    assert "User:eve" in target.cli.fails(1, "link", "forward")
    target.cli("acl", "delete", "--principal", "eve", "--yes")
    target.link("forward")
    target.cli(*PROMOTE)
    assert (len(acls(source)), acls(target)) == (3, own)
    target.cli(*DEMOTE)
    assert acls(source) == acls(target) == own
    target.cli(*PROMOTE)
    target.cli("acl", "delete", *OWN_RULE, "--yes")
    target.cli(*DEMOTE)
    assert acls(source) == acls(target) == []


@long
def test_an_unrecorded_fence_is_removed_except_for_the_rules_that_the_operator_keeps(cluster):
    source, target = cluster(settings=AUTHORIZER), cluster(settings=AUTHORIZER, binary=release(REFUSED))
    topics.create(source.kafka, "orders")
    source.cli("acl", "create", *OWN_RULE)
    own = acls(source)
    target.link("start", "--from", source.kafka, "--foreign")
    target.cli(*PROMOTE)
    replace(target, 1)
    target.wait_status("To keep one, create it on this cluster first")
    target.cli("acl", "create", *OWN_RULE)
    target.cli(*DEMOTE)
    assert acls(source) == acls(target) == own


@long
def test_a_cancelled_promotion_keeps_the_sources_own_size_limit(cluster):
    source = cluster(settings=AUTHORIZER | {"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"})
    target, names = cluster(), ("frozen", "orders", "protected")
    for name in names:
        topics.create(source.kafka, name)
    source.cli("topic", "set", "frozen", "max.message.bytes=0")
    # The link cannot fence this topic, so the promotion removes the fence from the others again.
    source.cli("acl", "create", "--allow", "ANONYMOUS", "--operation", "read,describe-configs", "--topic", "protected")
    target.link("start", "--from", source.kafka, "--foreign")
    assert "cannot fence the source" in target.cli.fails(1, *PROMOTE, "--no-write-back")
    assert [config(source, it)["max.message.bytes"] == "0" for it in names] == [True, False, False]
    target.wait_status("max.message.bytes=0, which is not copied: frozen")


@pytest.mark.parametrize("kind", [pytest.param("zoolog", marks=long), *APACHE])
def test_the_sources_defaults_are_inherited_or_reported(cluster, kind):
    source = cluster(kind, settings={"min.insync.replicas": 2, "offsets.retention.minutes": 20160})
    target = cluster(count=3, settings={"min.insync.replicas": 1, "default.replication.factor": 3})
    topics.create(source.kafka, "orders")
    found = findings(target, "--from", source.kafka, "--no-tree")
    assert "offsets.retention.minutes is 20160 at the source and 10080 here" in found
    assert "min.insync.replicas is 2 at the source and 1 here" in found
    target.link("start", "--from", source.kafka, "--no-tree")
    eventually(lambda: config(target, "orders").get("min.insync.replicas"), "2")


def test_a_minimum_above_the_sources_replication_factor_is_no_weaker_here(cluster):
    source, target = cluster(), cluster()
    source.cli("topic", "create", "orders", "min.insync.replicas=2")
    assert "is lowered" not in findings(target, "--from", source.kafka, "--no-tree")
    target.link("start", "--from", source.kafka, "--no-tree")
    assert target.cli.json("link", "forward")["warnings"] == []


@long
def test_a_copy_follows_the_replication_factor_and_a_promotion_names_a_lower_one(cluster):
    source, target = cluster(count=3), cluster(count=2, settings={"default.replication.factor": 1})
    topics.create(source.kafka, "orders", 1, 1)
    target.link("start", "--from", source.kafka, "--foreign")

    def replicas():
        return [it["replicas"] for it in target.cli.json("topic", "list") if it["topic"] == "orders"]

    assert replicas() == [1]
    source.cli("topic", "set", "orders", "--replicas", 3, "--yes")
    eventually(replicas, [2])
    assert "fewer replicas than at the source" in target.cli.run(*PROMOTE).stderr.decode()


@pytest.mark.parametrize("kind", ["zoolog", *APACHE])
def test_a_demotion_admits_no_client_that_was_excluded_after_the_promotion(cluster, kind):
    settings = AUTHORIZER | ({ALLOW_EVERYONE: "true"} if kind == "zoolog" else {})
    source, target = cluster(kind, settings=settings), cluster(settings=settings)
    topics.create(source.kafka, "orders")
    for one in (source, target):
        cli(one)("user", "create", "eve", stdin=b"secret")
    target.link("start", "--from", source.kafka, "--foreign")
    target.cli(*PROMOTE)
    target.cli("acl", "create", "--deny", "bob", "--operation", "read", "--topic", "orders")
    target.cli("user", "delete", "eve", "--yes")
    assert "could still authenticate at the source: eve" in target.cli.fails(1, *DEMOTE)
    cli(source)("user", "delete", "eve", "--yes")
    if kind == "zoolog":
        only_ann = ("acl", "create", "--allow", "ann", "--operation", "read", "--topic", "salaries")
        target.cli(*only_ann)
        assert "would open the resources" in target.cli.fails(1, *DEMOTE)
        source.cli(*only_ann)
    target.cli(*DEMOTE)
    assert "User:bob" in str(acls(source)) and acls(source) == acls(target)


def test_a_demotion_stops_at_a_password_that_has_changed_since_the_promotion(cluster):
    source, target = cluster(), cluster()
    topics.create(source.kafka, "orders")
    for one in (source, target):
        for user in ("ann", "eve"):
            one.cli("user", "create", user, stdin=b"secret")
    target.link("start", "--from", source.kafka, "--foreign")
    target.cli(*PROMOTE)
    target.cli("user", "set", "eve", stdin=b"changed")
    assert "may still work at the source: eve;" in target.cli.fails(1, *DEMOTE)
    assert target.status()["state"] == "promoted"
    source.cli("user", "set", "eve", stdin=b"changed")
    target.cli(*DEMOTE, "--passwords-updated")


@long
@pytest.mark.parametrize(("kind", "value"), [("kafka-4.3.1", "true"), ("kafka-4.3.1", "false"), ("kafka-3.9.1", "true")])
def test_forward_finds_out_whether_kafka_allows_everyone(with_sasl, cluster, tmp_path, kind, value):
    source, address = with_sasl(kind, AUTHORIZER | PLAIN | {ALLOW_EVERYONE: value})
    target, file = cluster(settings=AUTHORIZER | {ALLOW_EVERYONE: "true"}), tmp_path / "source.properties"
    file.write_text(PLAIN_LOGIN)
    topics.create(source.kafka, "orders")
    if value == "false":
        cli(source)("acl", "create", "--allow", "link", "--operation", "all", "--topic", "*", "--cluster")
    target.link("start", "--from", address, "--foreign", "--source-config", file)
    # The link authenticates and this cluster's clients do not, which is another obstacle.
    refusal = target.cli.fails(1, "link", "forward")
    assert "anonymous clients" in refusal
    assert (ALLOW_EVERYONE in refusal, "is false at the source" in refusal) == (value == "false",) * 2


def test_update_gives_a_running_link_other_credentials(with_sasl, cluster, tmp_path):
    (source, address), target = with_sasl("zoolog", PLAIN), cluster()
    topics.create(source.kafka, "orders")
    target.link("start", "--from", source.kafka, "--foreign")
    target.link("forward")
    update = ("link", "update", "--from", address, "--source-config", file := tmp_path / "source.properties")
    file.write_text(PLAIN_LOGIN.replace("secret", "wrong"))
    assert "cannot connect to the source" in target.cli.fails(1, *update)
    file.write_text(PLAIN_LOGIN)
    assert "anonymous clients can write" in target.cli.fails(1, *update)
    assert target.status()["command_config"] is None
    file.write_text(PLAIN_LOGIN + WIDER_ACCESS)
    assert target.cli.json(*update)["command_config"] == str(file)
    assert write(target, "orders", "authenticated") == [0]
    target.link("update", "--from", source.kafka, "--no-source-config")
    file.unlink()
    assert write(target, "orders", "anonymous") == [1]
    logs.wait_equal(source.kafka, target.kafka, "orders")


@pytest.mark.parametrize("kind", ["zoolog", *APACHE])
def test_a_demotion_writes_each_change_back_or_lists_it(cluster, kind):
    source, target = cluster(kind, settings=AUTHORIZER), cluster(settings=AUTHORIZER | {"log.retention.ms": -1})
    for name in ("deleted", "orders"):
        topics.create(source.kafka, name)
    cli(source)("user", "create", "ann", stdin=b"secret")
    target.link("start", "--from", source.kafka, "--foreign")
    target.wait_status("create these SCRAM users here: ann")
    target.cli(*PROMOTE)
    topics.create(target.kafka, "new")
    target.cli("topic", "set", "orders", "--unset", "retention.ms")
    target.cli("topic", "delete", "deleted", "--yes")
    target.cli("quota", "set", "--client-id", "new", "producer_byte_rate=1000000")
    target.cli("config", "set", "--group", "billing", "consumer.session.timeout.ms=51234")
    target.cli("acl", "create", "--allow", "eve", "--operation", "write", "--topic", "new")
    target.cli("user", "create", "bob", stdin=b"secret")
    listed = target.cli.run(*DEMOTE).stderr.decode()
    for text in ("copies these again: deleted", "User:eve", "lacks these SCRAM users: bob"):
        assert text in listed
    if kind == "kafka-3.9.1":
        assert "these groups: billing" in listed
    else:
        eventually(lambda: "51234" in cli(source)("config", "show", "--group", "billing"), True)
    eventually(lambda: [config(one, it)["retention.ms"] for one in (source, target) for it in ("new", "orders")], ["-1"] * 4)
    eventually(lambda: cli(source).json("quota", "list"), target.cli.json("quota", "list"))


@pytest.mark.parametrize(("kind", "delay"), [
    ("zoolog", "1h"), pytest.param("zoolog", "0s", marks=long), pytest.param("kafka-4.3.1", "1h", marks=long)])
def test_a_topic_that_is_recreated_after_the_promotion_is_recreated_at_the_source(cluster, kind, delay):
    source, target = cluster(kind), cluster()
    topics.create(source.kafka, "orders")
    write(source, "orders", *"abc")
    target.link("start", "--from", source.kafka, "--foreign", "--delete-delay", delay)
    target.cli(*PROMOTE)
    target.cli("topic", "delete", "orders", "--yes")
    topics.create(target.kafka, "orders")
    for value in "vwxyz":
        write(target, "orders", value)
    if delay == "1h":
        assert "zoolog link release" in target.cli.fails(1, *DEMOTE)
        assert cli(source)("read", "orders", "--template", "{value}").split() == list("abc")
        target.link("release", "orders", "--yes")
    target.cli(*DEMOTE)
    assert cli(source)("read", "orders", "--template", "{value}").split() == list("vwxyz")


def allow_all_but_topic_creation(source):
    for operations, *resources in (
        ("read,write,delete,alter,describe-configs,alter-configs", "--topic", "*"),
        ("read,delete,describe-configs,alter-configs", "--group", "*"),
        ("write", "--transactional-id", "*"),
        ("alter,describe-configs,alter-configs,cluster-action", "--cluster"),
    ):
        cli(source)("acl", "create", "--allow", "link", "--operation", operations, *resources)
    eventually(lambda: len(acls(source)), 15)


@pytest.mark.parametrize("kind", ["zoolog", *APACHE])
def test_an_empty_predecessor_is_reused_if_the_link_may_not_create_topics(with_sasl, cluster, tmp_path, kind):
    (source, address), target = with_sasl(kind, AUTHORIZER | PLAIN), cluster(settings=AUTHORIZER)
    (file := tmp_path / "source.properties").write_text(PLAIN_LOGIN + WIDER_ACCESS)
    options = ("--from", address, "--foreign", "--source-config", file)
    for name in ("orders", "other"):
        topics.create(source.kafka, name)
    commit(source, "billing", "other", 0)
    transactions.producer(source.kafka, "writer")
    allow_all_but_topic_creation(source)
    target.link("start", *options)
    target.cli(*PROMOTE)
    target.cli("topic", "delete", "orders", "--yes")
    topics.create(target.kafka, "orders")
    write(target, "orders", "new")
    target.cli(*DEMOTE)
    assert cli(source)("read", "orders", "--template", "{value}").split() == ["new"]


def start_link_with_acls(with_sasl, cluster, tmp_path):
    (source, address), target = with_sasl("zoolog", AUTHORIZER | PLAIN), cluster(settings=AUTHORIZER)
    (file := tmp_path / "source.properties").write_text(PLAIN_LOGIN + WIDER_ACCESS)
    topics.create(source.kafka, "orders")
    commit(source, "billing", "orders", 0)
    transactions.producer(source.kafka, "writer")
    allow_all_but_topic_creation(source)
    target.link("start", "--from", address, "--foreign", "--source-config", file)
    return source, target


def test_a_wait_ends_although_the_link_may_not_read_a_configuration(with_sasl, cluster, tmp_path):
    source, target = start_link_with_acls(with_sasl, cluster, tmp_path)
    cli(source)("acl", "create", "--deny", "link", "--operation", "describe-configs", "--topic", "orders")
    target.wait_status("cannot read the topic configuration")
    target.link("status", "--wait", 30)
    target.cli(*PROMOTE)
    write(target, "orders", "kept")
    target.link("status", "--wait", 30)
    assert cli(source)("read", "orders", "--template", "{value}").split() == ["kept"]


def test_a_wait_fails_and_records_wait_while_the_source_refuses_a_setting(with_sasl, cluster, tmp_path):
    source, target = start_link_with_acls(with_sasl, cluster, tmp_path)
    target.cli(*PROMOTE)
    target.link("status", "--wait")
    cli(source)("acl", "create", "--deny", "link", "--operation", "alter-configs", "--topic", "orders")
    target.cli("topic", "set", "orders", "retention.ms=-1")
    assert "topic configuration" in target.cli.fails(1, "link", "status", "--wait", 1)
    write(target, "orders", "kept")
    target.wait_status("have not been written back")
    assert cli(source)("read", "orders", "--template", "{value}").split() == []
    cli(source)("topic", "set", "orders", "retention.ms=-1")
    target.link("status", "--wait")
    assert cli(source)("read", "orders", "--template", "{value}").split() == ["kept"]


@pytest.mark.parametrize("kind", ["zoolog", *APACHE])
def test_check_names_each_missing_permission_and_the_documented_acls_suffice(with_sasl, cluster, tmp_path, kind):
    (source, address), target = with_sasl(kind, AUTHORIZER | PLAIN), cluster(settings=AUTHORIZER)
    (file := tmp_path / "source.properties").write_text(PLAIN_LOGIN)
    options = ("--from", address, "--foreign", "--source-config", file)

    def allow(operations, *resources):
        cli(source)("acl", "create", "--allow", "link", "--operation", operations, *resources)

    topics.create(source.kafka, "orders")
    commit(source, "billing", "orders", 0)
    transactions.producer(source.kafka, "writer")
    allow("read,write,create,delete,alter,describe-configs,alter-configs", "--topic", "*")
    allow("describe,describe-configs", "--group", "*", "--cluster")
    allow("describe", "--transactional-id", "*")
    for text in ("cannot be forwarded: *, billing", "cannot be forwarded: *, writer", "ClusterAction", "ID zoolog-link"):
        eventually(lambda: text in findings(target, *options), True)  # noqa: B023
    allow("read,delete,alter-configs", "--group", "*")
    allow("write", "--transactional-id", "writer")
    allow("create,alter,alter-configs,cluster-action", "--cluster")
    target.link("start", *options)
    assert "anonymous clients can write" in target.cli.fails(1, "link", "forward")
    file.write_text(PLAIN_LOGIN + WIDER_ACCESS)
    target.link("forward")
    assert "ID zoolog-link" in target.cli.fails(1, *PROMOTE)
    allow("write", "--transactional-id", "*")
    texts = ("topics to copy", "principal lacks", "principal needs")
    eventually(lambda: [it in findings(target, *options) for it in texts], [True, False, False])
    commit(target, "billing", "orders", 1)
    target.cli(*PROMOTE)
    writer = transactions.producer(target.kafka, "writer")
    transactions.begin(writer, "orders", "promoted")
    writer.commit_transaction(SECONDS)
    commit(target, "billing", "orders", 2)
    target.cli(*DEMOTE)
    assert (transactions.committed(source.kafka, "orders"), committed(source, "billing", "orders")) == (["promoted"], 2)


def test_a_client_sees_only_the_missing_topics_that_it_may_describe(with_sasl, cluster, tmp_path):
    source, (target, address) = cluster(), with_sasl("zoolog", AUTHORIZER | PLAIN)
    (file := tmp_path / "client.properties").write_text(PLAIN_LOGIN)
    client, names = Zoolog(ZOOLOG_KAFKA=address, ZOOLOG_COMMAND_CONFIG=str(file)), ["orders.eu", "salaries.eu"]

    def client_status():
        return json.loads(client.run("link", "status", "-o", "json", code=None).stdout)

    def failed(status):
        return [name for name, topic in status.get("missing_topics", {}).items() if topic["error"]]

    target.link("start", "--from", source.kafka, "--no-tree", "--topics", ".*[.]eu")
    target.cli("acl", "create", "--allow", "link", "--operation", "describe", "--topic", "orders.eu", "--cluster")
    for name in names:
        create_colliding(source, target, name)
    eventually(lambda: failed(target.status()), names)
    status = client_status()
    assert status["missing_topics"] == {"orders.eu": {"source_partitions": 1, "error": None}}
    # The error about the visible topic names another one, which the client may not describe.
    assert "salaries" not in str(status) and "orders_eu" not in str(status)

    source.kill_all()
    for option in ("--dry-run", "--yes"):
        refusal = client.fails(1, "link", "failover", option)
        assert "AUTHORIZATION_FAILED" in refusal and "salaries" not in refusal
    report = target.cli.json("link", "failover", "--yes")
    assert set(names) <= {it["topic"] for it in report["incomplete_partitions"]}
    status = client_status()
    assert status["failover"] is None and "salaries" not in str(status)

    target.cli("acl", "create", "--allow", "link", "--operation", "alter", "--cluster")
    eventually(lambda: "salaries.eu" in str(client_status()["failover"]), True)


def forward_until(target, is_done):
    """Forwards single records without retries, all of which must succeed."""
    results, producer = [], Producer({"bootstrap.servers": target.kafka, "retries": 0})

    def forward_one():
        producer.produce("orders", "value", on_delivery=lambda error, _: results.append(error and error.name()))
        assert (producer.flush(SECONDS), results[-1]) == (0, None)
        return is_done(len(results))

    wait_until(forward_one, 3 * SECONDS, every=0.1)


@long
@pytest.mark.parametrize("kind", ["zoolog", *APACHE])
def test_no_request_fails_when_the_sessions_at_the_source_expire(with_sasl, cluster, tmp_path, kind):
    (source, address), target = with_sasl(kind, PLAIN | {"connections.max.reauth.ms": 6000}), cluster()
    (file := tmp_path / "source.properties").write_text(PLAIN_LOGIN + WIDER_ACCESS)
    topics.create(source.kafka, "orders")
    target.link("start", "--from", address, "--foreign", "--source-config", file)
    target.link("forward")
    forward_until(target, lambda count: count == 150)
    target.cli(*PROMOTE)
    target.cli(*DEMOTE)


@long
def test_the_link_logs_in_with_oauth_client_credentials_and_renews_its_token(with_sasl, cluster, tmp_path):
    with closing(Service(seconds=8)) as service:
        source, address = with_sasl("zoolog", {"sasl.enabled.mechanisms": "OAUTHBEARER"} | service.settings())
        target, file = cluster(), tmp_path / "source.properties"
        options = ("--from", address, "--foreign", "--source-config", file)

        def use_endpoint(path):
            file.write_text(
                f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n{WIDER_ACCESS}"
                f"sasl.oauthbearer.token.endpoint.url={service.url}/{path}\n"
                f'sasl.jaas.config={MODULES}.oauthbearer.OAuthBearerLoginModule required clientId="ann" clientSecret="s3cret";')

        topics.create(source.kafka, "orders")
        use_endpoint("forged")
        assert "signature" in target.cli.fails(1, "link", "start", *options)
        use_endpoint("token")
        target.link("start", *options)
        target.link("forward")
        given = service.given
        forward_until(target, lambda _: service.given >= given + 3)
        logs.wait_equal(source.kafka, target.kafka, "orders")
    target.kill_all()
    files = [*target.folder.rglob("*.log"), *target.folder.rglob("stderr.txt")]
    assert files and not [it for it in files if b"s3cret" in it.read_bytes() or b"Bearer" in it.read_bytes()]
