"""Encrypted backups: turning them on in a rolling restart, rotating the key, and restoring."""

import base64
import os
from pathlib import Path

import pytest

from harness.bucket import Bucket
from harness.command import Zoolog
from harness.waiting import wait_until
from tiered.nodes import WAIT, TieredCluster
from tiered.test_problems import wait_problem
from tiered.test_restore import INTERVAL, contents, destroy, restore, wait_backup, zookeeper

KEY_FILE = "remote.backup.encryption.key.file"


def key_file(path: Path, *older: Path) -> Path:
    path.write_text("\n".join([base64.b64encode(os.urandom(32)).decode(), *(it.read_text() for it in older)]))
    return path


def restart(cluster: TieredCluster, number: int, keys: Path) -> None:
    cluster.terminate(number)
    cluster.nodes[number].settings[KEY_FILE] = keys
    cluster.start_node(number)


def write_secret(cluster: TieredCluster, bucket: Bucket, path: str) -> None:
    Zoolog(ZOOLOG_ZK=cluster.zk)("create", path, f"password of {path}")
    wait_backup(cluster)
    assert not any(f"password of {path}".encode() in data for data in contents(bucket).values())


def test_a_restore_needs_the_right_key_even_with_allow_missing(bucket: Bucket, tmp_path: Path) -> None:
    old = key_file(tmp_path / "old")
    with TieredCluster(bucket, 1, {INTERVAL: 100}) as cluster:
        node = cluster.nodes[1]
        wait_backup(cluster)
        restart(cluster, 1, old)
        write_secret(cluster, bucket, "/first")
        rotated = key_file(tmp_path / "rotated", old)
        restart(cluster, 1, rotated)
        write_secret(cluster, bucket, "/second")
        destroy(cluster)
        for keys, expected in (None, f"set {KEY_FILE}"), (old, "add that key"), (tmp_path / "none", "cannot be read"):
            node.settings[KEY_FILE] = keys
            assert expected in restore(node, "--take-over", "--allow-missing", code=1)
        node.settings[KEY_FILE] = rotated
        assert "not encrypted" not in restore(node, "--take-over")
        cluster.start()
        assert Zoolog(ZOOLOG_ZK=cluster.zk)("get", "/second").strip() == "password of /second"


@pytest.mark.parametrize("snapshot_every", [2, 100_000])
def test_secrets_are_not_uploaded_without_a_key(bucket: Bucket, tmp_path: Path, snapshot_every: int) -> None:
    with TieredCluster(bucket, 1, {INTERVAL: 100, "snapCount": snapshot_every}) as cluster:
        wait_backup(cluster)
        zoolog = Zoolog(ZOOLOG_ZK=cluster.zk)
        zoolog("create", "/restricted", "hidden value", "--acl", "world:anyone:w")
        wait_problem(cluster, "would be uploaded in clear text")
        for number in range(5):
            zoolog("create", f"/later-{number}")
        # The next backup is a full one.
        cluster.terminate(1)
        cluster.start_node(1)
        wait_problem(cluster, "would be uploaded in clear text")
        restart(cluster, 1, key_file(tmp_path / "keys"))
        wait_backup(cluster)
        assert not any(b"hidden value" in data for data in contents(bucket).values())


def test_the_operator_can_allow_secrets_in_clear_text(bucket: Bucket) -> None:
    with TieredCluster(bucket, 1, {INTERVAL: 100}) as cluster:
        zoolog = Zoolog(ZOOLOG_ZK=cluster.zk)
        zoolog("create", "/restricted", "first value", "--acl", "world:anyone:w")
        cluster.zoolog("config", "set", "remote.backup.unencrypted.allow=true")
        wait_backup(cluster)
        cluster.zoolog("config", "set", "--unset", "remote.backup.unencrypted.allow")
        wait_problem(cluster, "would be uploaded in clear text")
        with zookeeper(cluster) as client:
            client.set("/restricted", b"second value")
        wait_problem(cluster, "would be uploaded in clear text")
        uploaded = b"".join(contents(bucket).values())
        assert b"first value" in uploaded and b"second value" not in uploaded


def test_a_broker_with_another_key_is_reported_and_writes_no_backup(bucket: Bucket, tmp_path: Path) -> None:
    kept = key_file(tmp_path / "kept")
    with TieredCluster(bucket, 1, {INTERVAL: 100, KEY_FILE: kept}) as cluster:
        write_secret(cluster, bucket, "/first")
        restart(cluster, 1, key_file(tmp_path / "other"))
        wait_problem(cluster, "has the new key .* but not the cluster's current key")
        keys = cluster.zoolog.json("bucket", "keys")
        assert [(key["position"], key["current"], key["backups"] > 0) for key in keys] == [(1, False, False), (None, True, True)]
        destroy(cluster)
        cluster.nodes[1].settings[KEY_FILE] = kept
        restore(cluster.nodes[1], "--dry-run")


def test_with_a_key_an_unencrypted_backup_needs_a_flag(bucket: Bucket, tmp_path: Path) -> None:
    with TieredCluster(bucket, 1, {INTERVAL: 100}) as cluster:
        node = cluster.nodes[1]
        wait_backup(cluster)
        destroy(cluster)
        node.settings[KEY_FILE] = key_file(tmp_path / "keys")
        before = contents(bucket)
        for mode in "--dry-run", "--take-over":
            assert "--allow-unencrypted" in restore(node, mode, "--allow-missing", code=1)
        assert contents(bucket) == before
        assert "not encrypted" in restore(node, "--take-over", "--allow-unencrypted")


@pytest.mark.long
def test_a_rolling_restart_turns_encryption_on(bucket: Bucket, tmp_path: Path) -> None:
    keys = key_file(tmp_path / "keys")
    with TieredCluster(bucket, settings={INTERVAL: 100}) as cluster:
        wait_backup(cluster)
        restart(cluster, 1, keys)
        wait_problem(cluster, "node 2: cannot back up .* this node has no key")
        wait_problem(cluster, "node 3: cannot back up .* this node has no key")
        cluster.zoolog("config", "set", "remote.backup.unencrypted.allow=true")
        for number in 2, 3:
            cluster.zoolog("status", "--wait")
            wait_backup(cluster)
            restart(cluster, number, keys)
        cluster.zoolog("config", "set", "--unset", "remote.backup.unencrypted.allow")
        wait_until(cluster.leader, WAIT)
        write_secret(cluster, bucket, "/secret")
        cluster.zoolog("status", "--wait")
