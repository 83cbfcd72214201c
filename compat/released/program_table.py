"""Ordinary configurations, command lines and requests, whose results must stay as the previous release gave them.

`program_steps.py` defines the entries. After a change to this table, record that release again; see the README.
"""

import json
from typing import Any

from harness.bucket import SHORT_INTERVALS
from released.mock_s3 import Faults
from released.program_steps import Compare, Outcome, Scenario, Setup, Step

CODE, BYTES, FIELDS, VALUES, COLUMNS, NAMES = Compare
HTTP = {"admin.enableServer": "true", "admin.serverAddress": "127.0.0.1", "admin.serverPort": "0"}
SMALL = {"offsets.topic.num.partitions": "1"}
REGISTRY = SMALL | {"schema.registry.listeners": "http://REGISTRY"}
WRITES = [Step(BYTES, "zoolog write t a >&2; zoolog read t")]
APPLICATION_JSON = '{"topic":"news","partition":1,"offset":2,"timestamp":3,"headers":{},"body":"x"}'

ZNODES = [
    Step(BYTES, "zoolog create /app blue"),
    Step(CODE, "zoolog create /app again"),
    Step(BYTES, "zoolog create -p /app/queue/first one"),
    Step(BYTES, "zoolog create -s /app/queue/item- two"),
    Step(BYTES, "zoolog get /app"),
    Step(FIELDS, "zoolog get /app -o json"),
    Step(CODE, "zoolog get /missing"),
    Step(CODE, "zoolog get relative"),
    Step(BYTES, "zoolog set /app green"),
    Step(CODE, "zoolog set /app red --if-version 7"),
    Step(BYTES, r"printf '\377\0\r\n' | zoolog set /app/queue - >&2; zoolog get /app/queue"),
    Step(BYTES, "zoolog ls /app/queue"),
    Step(BYTES, "zoolog ls -R /app"),
    Step(VALUES, "zoolog ls /app/queue -o json"),
    Step(FIELDS, "zoolog ls -l /app -o json"),
    Step(NAMES, "zoolog ls /"),
    Step(BYTES, "zoolog ls /zookeeper"),
    Step(BYTES, r"printf 'create /script x\nget /script\n' | zoolog shell"),
    Step(CODE, "zoolog rm /app --yes"),
    Step(CODE, "zoolog rm -r /app"),
    Step(FIELDS, "zoolog history /app -o json"),
    Step(BYTES, "zoolog history /app --template '{after.data}'"),
    Step(BYTES, "zoolog history /app -n 1 --template '{zxid}' > good"),
    Step(VALUES, "zoolog rm -r /app --yes -o json"),
    Step(BYTES, "zoolog get /app --at $(cat good)"),
    Step(FIELDS, "zoolog diff /app --from $(cat good) -o json"),
    Step(FIELDS, "zoolog restore /app --at $(cat good) --yes -o json"),
    Step(BYTES, "zoolog get /app; zoolog ls -R /app"),
    Step(BYTES, "zoolog lock /lock -- sh -c 'echo held; exit 7'"),
    Step(BYTES, "zoolog history /app --since 2020-01-01 --until 2199-01-01 --template '{after.data}'"),
    Step(FIELDS, "zoolog diff /app --from $(cat good) --to 2199-01-01 -o json"),
    Step(BYTES, "zoolog get /app --at 2199-01-01"),
    Step(CODE, "zoolog restore /app --at 2199-01-01 --yes"),
    Step(BYTES, "zoolog set /app yellow >&2; zoolog history /app -n 1 --template '{zxid}' > before-topic"),
    Step(CODE, "zoolog set /app black; zoolog write later a"),
    Step(CODE, "zoolog restore / --at $(cat before-topic) --yes", notice="warning: skipped .* of Kafka"),
    Step(BYTES, "zoolog get /app; zoolog read later"),
    Step(CODE, "zoolog create /cluster/link mine", notice="reserved"),
    Step(FIELDS, "zoolog set /app white >&2; zoolog undo /app --last update --yes -o json"),
]

RECORDS = [
    Step(BYTES, "zoolog topic create orders --partitions 1 retention.ms=-1"),
    Step(CODE, "zoolog topic create orders"),
    Step(CODE, "zoolog topic create wide --replicas 2"),
    Step(BYTES, "zoolog write orders apples pears"),
    Step(VALUES, "zoolog write orders -k ann -H till=3 plums -o json"),
    Step(BYTES, r"printf 'bob\tfigs\n' | zoolog write orders --keyed -z zstd"),
    Step(BYTES, "zoolog write orders -k ann --tombstone"),
    Step(CODE, r"printf 'no tab\n' | zoolog write orders --keyed"),
    Step(BYTES, "zoolog read orders"),
    Step(BYTES, "zoolog read orders -o -2 --values"),
    Step(BYTES, "zoolog read orders -o 1 -n 2"),
    Step(BYTES, "zoolog read orders --grep pl.ms"),
    Step(BYTES, "zoolog read orders -o @-1h -n 1"),
    Step(BYTES, "zoolog read orders -o @2020-01-01T00:00 -n 1"),
    Step(BYTES, "zoolog read orders -o @2999-01-01T00:00"),
    Step(BYTES, "zoolog read orders --long | cut -f 1,2,4-"),
    Step(BYTES, "zoolog read orders -o json | sed 's/\"timestamp\":[0-9]*//'"),
    Step(CODE, "zoolog read missing"),
    Step(COLUMNS, "zoolog topic list | cut -c 1-40 | tr -s ' ' | cut -d ' ' -f 1-3"),
    Step(FIELDS, "zoolog topic list -o json"),
    Step(FIELDS, "zoolog topic show orders -o json"),
    Step(FIELDS, "zoolog topic set orders max.message.bytes=2000000 -o json"),
    Step(CODE, "zoolog topic set orders local.retention.ms=-2 preallocate=true"),
    Step(CODE, "zoolog topic set orders no.such.key=1"),
    Step(FIELDS, "zoolog group seek billing 1 orders -o json"),
    Step(COLUMNS, "zoolog group list"),
    Step(VALUES, "zoolog group list -o json"),
    Step(VALUES, "zoolog group show billing -o json"),
    Step(BYTES, "zoolog read orders -g billing -n 1"),
    Step(CODE, "zoolog group delete billing"),
    Step(CODE, "zoolog group delete billing --yes"),
    Step(FIELDS, "zoolog partition list -o json"),
    Step(BYTES, "zoolog write __znodes -k /produced hello >&2; zoolog get /produced"),
    Step(BYTES, "zoolog read __znodes --grep /produced -o json | grep -o '{\"key\":\"[a-z_-]*\"' | sort -u"),
    Step(FIELDS, "zoolog topic delete-records orders --before 1 --yes -o json"),
    Step(CODE, "zoolog topic set orders retention.ms=7d"),
    Step(CODE, "zoolog link status"),
    Step(CODE, "zoolog topic delete orders"),
    Step(CODE, "zoolog topic delete orders --yes"),
]


def _stored(topic: str, source: str, flags: str = "") -> Step:
    return Step(BYTES, f"{source} | zoolog write {topic} {flags}>&2; zoolog read {topic}")


INPUT = [
    _stored("text", r"printf 'a\n\nb'"),
    _stored("crlf", r"printf 'a\r\nb\n\n'"),
    _stored("latin1", r"printf 'K\366ln\n'"),
    _stored("binary", r"printf '\1\2\r\n\3\n\n'"),
    _stored("gzip", r"printf '\37\213\10\0\r\nrest\n'"),
    _stored("pairs", r"printf 'a\0b\0\n'"),
    _stored("marked", r"printf '\377\376\1\2\n'"),
    _stored("cr", r"printf 'a\rb\r'"),
    _stored("application", f"echo '{APPLICATION_JSON}'"),
    _stored("indented", f"echo '{APPLICATION_JSON}' | sed 's/,/,\\n/g'"),
    Step(CODE, "zoolog write source -k k v"),
    Step(BYTES, "zoolog read source -o json | zoolog write copy >&2; zoolog read copy | cut -c 1-9"),
    Step(BYTES, r"printf 'a\r\n\n' | zoolog write raw --input raw >&2; zoolog read raw"),
]

OPERATIONS = [
    Step(CODE, "zoolog --version"),
    Step(CODE, "zoolog --no-such-flag"),
    Step(CODE, "zoolog serve missing.cfg"),
    Step(BYTES, "4lw ruok"),
    Step(BYTES, "4lw isro"),
    Step(NAMES, "4lw srvr"),
    Step(NAMES, "4lw conf"),
    Step(NAMES, "4lw mntr"),
    Step(NAMES, "4lw hist"),
    Step(CODE, "zoolog write t a; zoolog group seek g start t; zoolog status --wait"),
    Step(FIELDS, "zoolog status -o json"),
    Step(BYTES, "zoolog status -o json | grep -o '\"status\":\"[a-z]*\"'"),
    Step(FIELDS, "zoolog node list -o json"),
    Step(FIELDS, "zoolog config show -o json"),
    Step(CODE, "zoolog config set log.retention.ms=86400000"),
    Step(CODE, "zoolog config set message.max.bytes=2000000 num.io.threads=16"),
    Step(BYTES, "zoolog config show message.max.bytes -o json | grep -o '\"value\":\"[0-9]*\"' | sort -u"),
    Step(CODE, "zoolog config set --node 0 background.threads=12"),
    Step(CODE, "zoolog config set log.retention.ms=soon"),
    Step(CODE, "zoolog config set num.partitons=3"),
    Step(CODE, "zoolog config set --unset log.retention.ms"),
    Step(FIELDS, "echo dataDir=$PWD/new > zoo.cfg; zoolog config check zoo.cfg -o json"),
    Step(CODE, "echo tickTime=soon > bad.cfg; zoolog config check bad.cfg"),
    Step(FIELDS, "echo secret | zoolog user create ann >&2; zoolog user list -o json"),
    Step(FIELDS, "zoolog quota set --principal ann producer_byte_rate=1000 >&2; zoolog quota list -o json"),
    Step(CODE, "GET admin:/livez"),
    Step(CODE, "GET admin:/readyz"),
    Step(CODE, "GET admin:/readyz/isr"),
    Step(CODE, "GET admin:/missing"),
    Step(NAMES, "GET admin:/metrics"),
    Step(VALUES, "GET admin:/commands/ruok"),
    *(Step(FIELDS, f"GET admin:/commands/{name}") for name in (
        "configuration", "server_stats", "watch_summary", "leader", "dirs")),
    *(Step(FIELDS, f"POST admin:/console/api/{name} {{}}") for name in ("me", "nodes", "topics")),
    Step(FIELDS, 'POST admin:/console/api/topic {"name":"t"}'),
    Step(FIELDS, 'POST admin:/console/api/znode/create {"path":"/console"}'),
    Step(FIELDS, 'POST admin:/console/api/znode {"path":"/console"}'),
    Step(FIELDS, 'POST admin:/console/api/topic/delete {"name":"t"}'),
]


def _register(subject: str, field_type: object) -> Step:
    schema = {"type": "record", "name": "Reading", "fields": [{"name": "value", "type": field_type}]}
    return Step(CODE, f"POST registry:/subjects/{subject}/versions {json.dumps({'schema': json.dumps(schema)})}")


def _first_and_next_version(subject: str, schema_id: int, versions: list[str], **fields: Any) -> tuple[Step, Step]:
    """The first step writes a version to `_schemas`, as a release without today's checks did. The second registers the next."""
    def store(setup: Setup) -> Outcome:
        key = {"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1}
        value = {"subject": subject, "version": 1, "id": schema_id, "schema": versions[0], "deleted": False, **fields}
        return setup.shell("zoolog write _schemas --keyed", f"{json.dumps(key)}\t{json.dumps(value)}\n".encode())

    def register(setup: Setup) -> Outcome:
        return setup.http("POST", f"registry:/subjects/{subject}/versions", json.dumps({"schema": versions[1], **fields}))

    return Step(CODE, f"store {subject}", store), Step(CODE, f"register the next version of {subject}", register)


def _customer(**more: object) -> str:
    properties = {"address": {"$ref": "common/address.json"}, **more}
    return json.dumps({"type": "object", "properties": properties, "additionalProperties": False}, separators=(",", ":"))


def _message(count: int) -> str:
    fields = "".join(f"  int32 f{number} = {number};\n" for number in range(1, count + 1))
    return f'syntax = "proto3";\n\nmessage Wide {{\n{fields}}}\n'


STORE_CUSTOMER, NEXT_CUSTOMER = _first_and_next_version(
    "customer", 100, [_customer(), _customer(note={"type": "string"})], schemaType="JSON",
    references=[{"name": "address.json", "subject": "address", "version": 1}])
# The scenario has a quarter of the default memory for parsing, so this corresponds to 60,000 fields.
STORE_WIDE, NEXT_WIDE = _first_and_next_version("wide", 200, [_message(15_000), _message(15_001)], schemaType="PROTOBUF")

SCHEMAS = [
    Step(FIELDS, r'POST registry:/subjects/s-value/versions {"schema":"\"string\""}'),
    Step(VALUES, "GET registry:/subjects"),
    Step(FIELDS, "GET registry:/subjects/s-value/versions/latest"),
    Step(FIELDS, "GET registry:/schemas/ids/1"),
    Step(BYTES, "GET registry:/schemas/ids/1/schema"),
    Step(FIELDS, "GET registry:/schemas/ids/99"),
    Step(VALUES, "GET registry:/config"),
    Step(FIELDS, r'POST registry:/subjects/s-value/versions {"schema":"\"int\""}'),
    Step(VALUES, r'POST registry:/compatibility/subjects/s-value/versions/latest {"schema":"\"bytes\""}'),
    Step(VALUES, 'PUT registry:/config/s-value {"compatibility":"NONE"}'),
    Step(BYTES, "zoolog write s --schema '\"hi\"' >&2; zoolog read s; zoolog read s --raw"),
    Step(FIELDS, "zoolog read s -o json"),
    Step(FIELDS, "zoolog schema list -o json"),
    Step(BYTES, "zoolog schema show s-value"),
    Step(CODE, "zoolog schema show missing"),
    Step(VALUES, "DELETE registry:/subjects/s-value"),
    _register("floats-value", "float"),
    Step(BYTES, """zoolog write floats --schema '{"value": 21.11111111111111}' '{"value": 0.30000000000000004}'""",
        notice="nearest"),
    Step(BYTES, "zoolog read floats"),
    _register("unions-value", ["null", "int", "long"]),
    Step(CODE, """zoolog write unions --schema '{"value": {"long": 5}}' '{"value": {"long": 6}}'"""),
    Step(BYTES, "zoolog read unions", notice="branch"),
]

STORED_SCHEMAS = [
    Step(CODE, r'POST registry:/subjects/address/versions {"schemaType":"JSON","schema":"{\"type\":\"string\"}"}'),
    STORE_CUSTOMER,
    STORE_WIDE,
    Step(CODE, "restart", action=Setup.restart),
    Step(VALUES, "GET registry:/subjects", logged="schema.registry.parser.max.bytes"),
    NEXT_CUSTOMER,
    NEXT_WIDE,
]

BUCKET = SHORT_INTERVALS | {"remote.backup.interval.ms": "200"}
TIERED_WRITES = Step(CODE, (
    "zoolog topic create t --partitions 1 remote.storage.enable=true internal.segment.bytes=1000; "
    "for n in 1 2; do printf '%0600d' $n | zoolog write t; done"))
HAS_UPLOADS = "find bucket -name '*.meta' | grep . && find bucket -type f -path '*/backup/*' | grep ."


def _replicas(topic: str) -> Step:
    return Step(CODE, rf"""zoolog get /brokers/topics/{topic} | grep '"0":\[[123],[123],[123]]'""", repeats=True)


GROWING_CLUSTER = [
    Step(CODE, "find the coordinators", action=Setup.find_coordinators),
    Step(CODE, "start two more brokers", action=Setup.start_brokers),
    Step(CODE, "find the coordinators again", action=Setup.find_coordinators),
    _replicas("__consumer_offsets"),
    _replicas("__transaction_state"),
]

# Configurations that are copied from Apache's servers. A node must start with each.
CONFIGURATIONS = {
    "revocation without TLS": {"ssl.crl": "true", "ssl.ocsp": "true", "ssl.quorum.crl": "true", "ssl.quorum.ocsp": "true"},
    "TLS plug-ins without TLS": {
        "ssl.clientHostnameVerification": "true", "ssl.context.supplier.class": "our.Supplier",
        "ssl.engine.factory.class": "our.Factory"},
    "an ID for all SASL users": {"letAnySaslUserDoX": "anyone"},
    "keys without effect": {"num.io.threads": "16", "num.network.threads": "3", "forceSync": "no", "no.such.key": "1"},
    "a zoo.cfg": {"initLimit": "10", "syncLimit": "5", "maxClientCnxns": "60", "autopurge.purgeInterval": "1"},
}

SCENARIOS = [
    Scenario("znodes", {}, ZNODES),
    Scenario("records", SMALL, RECORDS),
    Scenario("input", {}, INPUT),
    Scenario("operations", HTTP | SMALL, OPERATIONS),
    Scenario("schemas", REGISTRY, SCHEMAS),
    Scenario("stored schemas", REGISTRY | {"schema.registry.parser.max.bytes": str(32 << 20)}, STORED_SCHEMAS),
    Scenario("S3 without checksums", BUCKET, [
        TIERED_WRITES, Step(CODE, HAS_UPLOADS, repeats=True, logged="WARN.*s3.checksum.algorithm"),
    ], s3=Faults(rejects_checksums=True)),
    # With the default of 30 s, the two timeouts take longer than a step is repeated.
    Scenario("AWS_TIMEOUT", BUCKET, [
        Step(CODE, "find bucket -type f | grep .", repeats=True, logged="WARN.*AWS_POOL_IDLE_TIMEOUT"),
    ], prelude="export AWS_TIMEOUT=1s AWS_POOL_IDLE_TIMEOUT=20s", s3=Faults(timeouts=2)),
    Scenario("a bucket for a group", BUCKET | {"remote.log.storage.url": "file://DIRECTORY/bucket"}, [
        TIERED_WRITES,
        Step(CODE, HAS_UPLOADS, repeats=True),
        # `find` fails if the node renames a file meanwhile.
        Step(BYTES, "find bucket -printf '%y %M\\n' | sort -u", repeats=True),
    ], prelude="umask 007; mkdir -m 2770 bucket"),
    Scenario("a growing cluster", SMALL | {
        "node.id": "1", "controller.quorum.voters": "1@KAFKA", "listeners": "PLAINTEXT://KAFKA",
        "offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3",
        "transaction.state.log.num.partitions": "1",
    }, GROWING_CLUSTER),
    Scenario("production replication", SMALL | {
        "offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3",
        "transaction.state.log.min.isr": "2",
    }, [*WRITES, Step(CODE, "zoolog group seek g start t")]),
    Scenario("a custom principal builder", {"principal.builder.class": "our.Builder"}, []),
    *(Scenario(name, settings, WRITES) for name, settings in CONFIGURATIONS.items()),
]

# The deliberate differences from the previous release: text that only one step's name contains, and what users gain.
# The changelog has the upgrade step of each.
CHANGED: dict[str, str] = {}
