"""Jobs of released versions continue from their stored state, and write what their version wrote."""

import json
import re
import time

import pytest
import version1
import version2
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import NewTopic
from querying import TIMEOUT, Record, fresh


def seen_now(state):
    """Deduplication stores when it first saw a key, and forgets the key after `state_ttl`. The fixtures are older than that."""
    return re.sub(r"^\[\d{13},", f"[{int(time.time() * 1000)},", state)


@pytest.mark.parametrize("version", [version1, version2], ids=["1", "2"])
def test_stored_jobs_keep_their_state_and_their_output_format(jobs, version):
    stored = json.loads(version.FIXTURE.read_text())
    version.write(jobs, is_first=True)
    for name, job in stored.items():
        state, (topic,) = f"_sql-{name}-state", json.loads(job["znode"])["tables"]
        jobs.admin.create_topics([NewTopic(state, 1, 1)])[state].result(TIMEOUT)
        jobs.write(state, [Record(seen_now(value).encode(), key) for key, value in job["state"].items()])
        consumer = Consumer({**jobs.settings, "group.id": f"_sql-{name}"})
        consumer.commit(offsets=[TopicPartition(topic, 0, 1)], asynchronous=False)
        consumer.close()
        if topic == "v2_avro":
            declaration = json.dumps(json.loads(job["znode"])["tables"][topic])
            assert jobs.run("create", "--parents", f"/streams/tables/{topic}", declaration).returncode == 0
        assert jobs.run("create", "--parents", f"/streams/jobs/{name}", job["znode"]).returncode == 0
        jobs.caught_up(name)
        assert jobs.run("get", f"/streams/jobs/{name}").stdout.decode().strip() == job["znode"]
        jobs("CREATE OR REPLACE " + version.JOBS[name].replace(" AS ", " WITH (on_error = 'skip') AS ", 1))
    version.write(jobs, is_first=False)
    for name, job in stored.items():
        assert jobs.caught_up(name)["bad"] == 0
        assert version1.output(jobs, name) == job["output"] != []


def test_a_new_job_has_the_current_version(jobs):
    topic, name = jobs.topic([Record({"n": 1})]), fresh()
    jobs(f"CREATE STREAM {name} AS SELECT n FROM {topic}")
    assert json.loads(jobs.run("get", f"/streams/jobs/{name}").stdout)["output"]["version"] == 3
