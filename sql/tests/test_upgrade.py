"""Version 1 jobs continue from their stored state, and write what that version wrote."""

import json

import version1
from asking import PATIENCE, Record
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import NewTopic


def test_stored_jobs_keep_their_state_and_their_output_format(jobs):
    stored = json.loads(version1.FIXTURE.read_text())
    version1.write(jobs, is_first=True)
    for name, job in stored.items():
        state, (topic,) = f"_sql-{name}-state", json.loads(job["znode"])["tables"]
        jobs.admin.create_topics([NewTopic(state, 1, 1)])[state].result(PATIENCE)
        jobs.write(state, [Record(value.encode(), key) for key, value in job["state"].items()])
        consumer = Consumer({**jobs.settings, "group.id": f"_sql-{name}"})
        consumer.commit(offsets=[TopicPartition(topic, 0, 1)], asynchronous=False)
        consumer.close()
        assert jobs.run("create", "--parents", f"/streams/jobs/{name}", job["znode"]).returncode == 0
        jobs.caught_up(name)
        assert jobs.run("get", f"/streams/jobs/{name}").stdout.decode().strip() == job["znode"]
        jobs("CREATE OR REPLACE " + version1.JOBS[name].replace(" AS ", " WITH (on_error = 'skip') AS ", 1))
    version1.write(jobs, is_first=False)
    for name, job in stored.items():
        assert jobs.caught_up(name)["bad"] == 0
        assert version1.output(jobs, name) == job["output"] != []
