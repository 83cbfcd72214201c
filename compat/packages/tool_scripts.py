"""Lines of init scripts and health checks for the image's replacements of Kafka's tools, with what each must print.

They run in order on one broker whose address is in `$B`, and whose authorizer makes anonymous clients super users.
"""

import re
from collections.abc import Callable

BROKER = {"KAFKA_AUTHORIZER_CLASS_NAME": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
          "KAFKA_SUPER_USERS": "User:ANONYMOUS", "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0", "KAFKA_NODE_ID": "1",
          "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": "1"}
# `@` stands for the connection option. The expected output is a regular expression.
LINES = [
    ("kafka-topics @ --list", ""),
    ("kafka-topics @ --create --topic a --partitions 1 --replication-factor 1 --config cleanup.policy=compact,delete",
     r"Created topic a\.\n"),
    ("kafka-topics @ --create --topic=ab --partitions -1 >&2 && kafka-topics @ --create --if-not-exists --topic ab >&2", ""),
    ("kafka-topics @ --create --topic a; echo $?", "1\n"),
    ("kafka-topics @ --list --topic a; kafka-topics @ --list --topic none", "a\n"),
    ("kafka-topics --zookeeper $Z --list --topic 'a.*'", "a\nab\n"),
    ("kafka-topics @ --alter --topic a --partitions 2 >&2 && kafka-topics @ --describe --topic a",
     r"Topic: a\tTopicId: \S+\tPartitionCount: 2\tReplicationFactor: 1\tConfigs: cleanup.policy=compact,delete\n"
     r"(\tTopic: a\tPartition: [01]\tLeader: 1\tReplicas: 1\tIsr: 1\n){2}"),
    ("kafka-topics @ --describe --under-replicated-partitions", ""),
    ("kafka-topics @ --describe --topic none; echo $?; kafka-topics @ --delete --if-exists --topic none; echo $?", "1\n0\n"),
    ("kafka-configs @ --alter --entity-type topics --entity-name a"
     " --add-config 'retention.ms=5000,cleanup.policy=[delete,compact]' >&2 && kafka-configs @ --describe --topic a",
     "Dynamic configs for topic a are:\n  cleanup.policy=delete,compact\n  retention.ms=5000\n"),
    ("kafka-configs @ --alter --topic a --delete-config retention.ms,cleanup.policy >&2 && kafka-configs @ --describe --topic a",
     "Dynamic configs for topic a are:\n"),
    ("kafka-configs @ --alter --entity-type brokers --entity-default --add-config message.max.bytes=5000 >&2"
     " && kafka-configs @ --describe --broker 1 | grep message.max", "  message.max.bytes=5000\n"),
    ("for _ in 1 2; do kafka-configs @ --alter --entity-type users --entity-name ann"
     " --add-config 'SCRAM-SHA-256=[iterations=8192,password=a=b],SCRAM-SHA-512=[password=c],producer_byte_rate=1000'"
     " >&2 || exit; done; kafka-configs @ --describe --user ann && zoolog quota list --kafka $B",
     r"(?s)ann.*SCRAM-SHA-256.*8192.*ann.*1000.*"),
    ("kafka-acls @ --add --allow-principal User:ann --operation Read --operation Write --topic a"
     " --resource-pattern-type prefixed >&2 && kafka-acls @ --list --principal User:ann | grep -c -i prefixed", "2\n"),
    ("for _ in 1 2; do kafka-acls @ --remove --force --topic a --resource-pattern-type prefixed >&2 || exit; done;"
     " ! kafka-acls @ --list | grep ann", ""),
    (r"printf 'k:1\nl:2\n' | kafka-console-producer --broker-list $B --topic ab --property parse.key=true"
     " --property key.separator=:", ""),
    ("kafka-console-consumer @ --topic ab --from-beginning --max-messages 2", "1\n2\n"),
    ("kafka-console-consumer @ --topic ab --timeout-ms 500", ""),
    ("kafka-console-consumer @ --topic ab --consumer-property auto.offset.reset=earliest --group g --max-messages 1"
     " --timeout-ms 60000 --property print.key=true --property key.separator=-", "k-1\n"),
    ("kafka-consumer-groups @ --list && kafka-consumer-groups @ --describe --group g", "g\n\nGROUP TOPIC .*\ng ab 0 1 2 1 -\n"),
    ("kafka-consumer-groups @ --reset-offsets --group g --topic ab --to-earliest >&2"
     " && kafka-consumer-groups @ --describe --all-groups | tail -n 1", "g ab 0 1 2 1 -\n"),
    ("kafka-consumer-groups @ --reset-offsets --group g --all-topics --to-latest --execute >&2"
     " && kafka-consumer-groups @ --describe --group g | tail -n 1", "g ab 0 2 2 0 -\n"),
    ("kafka-consumer-groups @ --delete --group g >&2 && kafka-consumer-groups @ --list", ""),
    ("kafka-topics @ --delete --topic 'a.*' >&2 && kafka-topics @ --list && kafka-topics @ --list --exclude-internal",
     "__consumer_offsets\n"),
    ("kafka-broker-api-versions @", r"\S+ \(id: 1 rack: null\) -> \(\n\)\n"),
    ("kafka-cluster cluster-id @", r"Cluster ID: \S{22}\n"),
    ("kafka-metadata-quorum @ describe --status", r"LeaderId: +1\nCurrentVoters: +\[1\]\nCurrentObservers: +\[\]\n"),
    ("cub kafka-ready -b $B 1 60 && ! cub kafka-ready -b $B 2 0", ""),
    ("kafka-storage random-uuid", r"\w[\w-]{21}\n"),
    ("kafka-storage format -t x --add-scram 'SCRAM-SHA-256=[name=a]' 2>&1; echo $?", ".*needs a password\n2\n"),
    ("kafka-topics @ --create --topic c --replica-assignment 1 2>&1; echo $?",
     ".*--replica-assignment.*`zoolog topic --help`\n2\n"),
]


def check(shell: Callable[[str], str]) -> None:
    """Runs the lines with a function that returns the output of a shell command that must succeed."""
    for line, expected in LINES:
        output = shell(line.replace("@", "--bootstrap-server $B"))
        assert re.fullmatch(expected, output), (line, output)
