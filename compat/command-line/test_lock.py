"""`lock`."""

import os
import signal
from pathlib import Path

import pytest

from harness.command import Zoolog
from harness.waiting import wait_until

HOLD = ("--", "sh", "-c", 'trap "echo stopped; exit 9" TERM; echo $ZOOLOG_LOCK_TOKEN; read code; exit $code')


def test_commands_run_one_at_a_time(zoolog, kazoo, name):
    path = f"/{name}/lock"
    with zoolog.start("lock", path, *HOLD) as first:
        token = int(first.line())
        assert not kazoo.Lock(path, extra_lock_patterns=["-lock-"]).acquire(blocking=False)
        with zoolog.start("lock", path, *HOLD) as second:
            wait_until(lambda: len(kazoo.get_children(path)) == 2, what="a second contender")
            assert "is held by" in zoolog.fails(1, "lock", path, "--wait", 0, "--", "true")
            first.write_line("7")
            assert first.process.wait(60) == 7 and int(second.line()) > token
            second.process.terminate()
            assert (second.line(), second.process.wait(60)) == ("stopped", 9)
    zoolog.fails(127, "lock", path, "--", "./no-such-command")
    assert kazoo.get_children(path) == []
    with kazoo.Lock(path):
        zoolog.fails(1, "lock", path, "--wait", 0, "--", "true")


def test_the_command_is_stopped_if_the_lock_is_deleted(zoolog, kazoo, name):
    with zoolog.start("lock", f"/{name}", *HOLD) as holder:
        holder.line()
        kazoo.delete(f"/{name}", recursive=True)
        assert (holder.line(), holder.process.wait(60)) == ("stopped", 1)


def is_running(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


def test_the_command_and_its_subprocesses_are_killed_with_lock(zoolog, name):
    with zoolog.start("lock", f"/{name}", "--", "sh", "-c", 'trap "" TERM; sleep 100 & echo $$ $!; wait') as holder:
        pids = holder.line().split()
        assert all(map(is_running, pids))
        holder.process.kill()
        wait_until(lambda: not any(map(is_running, pids)), what="the command to end")


def test_a_command_that_exits_may_leave_a_daemon(zoolog, name):
    pid = int(zoolog("lock", f"/{name}", "--", "sh", "-c", "sleep 100 >/dev/null 2>&1 & echo $!"))
    assert is_running(pid)
    os.kill(pid, signal.SIGKILL)


@pytest.mark.long
def test_the_command_is_stopped_if_no_server_responds(new_node):
    node = new_node({"maxSessionTimeout": 8000}).start()
    with Zoolog(ZOOLOG_ZK=node.zk).start("lock", "/lock", *HOLD) as holder:
        holder.line()
        node.pause()
        assert (holder.line(), holder.process.wait(60)) == ("stopped", 1)
        node.resume()
