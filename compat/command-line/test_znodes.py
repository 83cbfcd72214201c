"""`ls`, `get`, `set`, `create`, `rm`, `watch` and `shell`."""

import json

from harness.command import Person
from harness.waiting import wait_until


def test_a_znode_from_its_creation_to_its_end(zoolog, kazoo, name):
    path = f"/{name}/a/b"
    assert "--parents" in zoolog.fails(3, "create", path)
    assert zoolog("create", "-p", path, "one") == f"Created {path}\n"
    assert "already exists" in zoolog.fails(1, "create", path)
    assert (kazoo.get(path)[0], zoolog("get", path)) == (b"one", "one\n")
    zoolog("set", path, "-", "--if-version", 0, stdin=b"\xff\x00")
    assert "version mismatch" in zoolog.fails(1, "set", path, "x", "--if-version", 0)
    data, stat = kazoo.get(path)
    assert data == zoolog.run("get", path, "--raw").stdout == b"\xff\x00"
    shown = zoolog.json("get", path)
    assert (shown["mzxid"], shown["data_base64"], shown["acl"]) == (stat.mzxid, "/wA=", ["world:anyone:cdrwa"])
    assert zoolog("create", "-s", f"/{name}/n-").startswith(f"Created /{name}/n-00000000")
    zoolog("create", "--container", f"/{name}/a.b")
    assert zoolog.json("ls", f"/{name}/") == sorted(kazoo.get_children(f"/{name}"))
    assert zoolog("ls", "-r", f"/{name}").split()[:3] == [f"/{name}/a", path, f"/{name}/a.b"]
    assert [(row["name"], row["bytes"], row["version"]) for row in zoolog.json("ls", "-l", f"/{name}/a")] == [("b", 2, 1)]
    assert "--yes" in zoolog.fails(2, "rm", path)
    assert "has children" in zoolog.fails(1, "rm", f"/{name}", "-y")
    assert zoolog("rm", "-ry", f"/{name}") == f"Deleted /{name} and 4 below it\n"
    for words in (["get", path], ["ls", path], ["set", path, "x"], ["rm", "-y", path], ["rm", "-ry", path]):
        assert "no such znode" in zoolog.fails(3, *words)
    assert "must start with /" in zoolog.fails(2, "get", "a")
    zoolog.fails(2, "rm", "-ry", "/")


def test_many_znodes_are_listed_and_deleted(zoolog, kazoo, name):
    writes = kazoo.transaction()
    for path in ["", *(f"/{number}{child}" for number in range(1500) for child in ("", "/c"))]:
        writes.create(f"/{name}{path}")
    writes.commit()
    assert len(zoolog("ls", "-r", f"/{name}").split()) == 3000
    assert zoolog.json("rm", "-ry", f"/{name}")["deleted"] == 3001
    assert not kazoo.exists(f"/{name}")


def test_a_login_opens_what_an_acl_closes(zoolog, name):
    zoolog.variables["ZOOLOG_PASSWORD"] = "secret"
    zoolog("create", "-p", f"/{name}/open/x")
    zoolog("create", f"/{name}/closed", "hers", "--acl", "auth::cdrwa", "--user", "ann")
    assert "ACL" in zoolog.fails(1, "get", f"/{name}/closed")
    assert f"/{name}/closed" in zoolog.fails(1, "ls", "-r", f"/{name}")
    zoolog.fails(1, "rm", "-ry", f"/{name}")
    assert zoolog("ls", f"/{name}/open") == "x\n"
    del zoolog.variables["ZOOLOG_PASSWORD"]
    assert "ZOOLOG_PASSWORD" in zoolog.fails(2, "get", f"/{name}/closed", "--user", "ann")
    with Person(zoolog, "set", f"/{name}/closed", "--acl", "world:anyone:r", "--user", "ann") as person:
        person.sees("Password for ann: ")
        # Ctrl-U clears the line, and DEL the last character.
        person.types_password("wrong\x15secretä\x7f\n")
        assert "secret" not in person.sees("Changed")
    assert zoolog("get", f"/{name}/closed") == "hers\n"


def test_the_shell_splits_words_as_a_posix_shell_does(zoolog, kazoo, name):
    zoolog("shell", stdin=rf"""create /{name}\ b '{{"a": 1}}'"\"\n\$"a#b # rest""".encode())
    assert kazoo.get(f"/{name} b")[0] == rb'{"a": 1}"\n$a#b'
    assert "unterminated quote" in zoolog.fails(2, "shell", stdin=b"get '/a")


def test_a_watch_reports_changes_below_a_chroot(zoolog, servers, kazoo, name):
    kazoo.create(f"/{name}")
    with zoolog.start("watch", "/a", "--zk", f"{servers.zk}/{name}") as watch:
        assert watch.line() == "missing\t/a"
        for change, line in [
            (lambda: kazoo.create(f"/{name}/a", b"1"), "created\t/a\t1"),
            (lambda: kazoo.set(f"/{name}/a", b"2"), "changed\t/a\t2"),
            (lambda: kazoo.create(f"/{name}/a/b"), "created\t/a/b"),
            (lambda: kazoo.delete(f"/{name}/a/b"), "deleted\t/a/b"),
        ]:
            change()
            assert watch.line() == line
        assert watch.interrupt() == 0
    with zoolog.start("watch", f"/{name}/a", "-n", 1, "-o", "json") as watch:
        assert json.loads(watch.line()) == {"event": "exists", "path": f"/{name}/a", "data": "2"}
        kazoo.delete(f"/{name}/a")
        assert watch.process.wait(60) == 0


def test_an_ephemeral_znode_lives_as_long_as_its_command(zoolog, kazoo, name):
    with zoolog.start("create", "-e", f"/{name}") as holder:
        holder.line()
        assert zoolog.json("get", f"/{name}")["owner"] == hex(kazoo.exists(f"/{name}").ephemeralOwner)
        assert holder.interrupt() == 0
    assert not kazoo.exists(f"/{name}")


def test_a_script_has_one_session_and_ends_at_its_first_failure(zoolog, kazoo, name):
    script = f"# a remark\ncreate -e /{name} 'a b'\n\ntopic list\nget /{name}\nget /{name}/none\ncreate /{name}-never\n"
    assert zoolog.run("shell", stdin=script.encode(), code=3).stdout.endswith(b"a b\n")
    assert not kazoo.exists(f"/{name}") and not kazoo.exists(f"/{name}-never")
    zoolog.fails(2, "shell", stdin=b"frobnicate\n")


def test_a_user_in_the_shell_completes_interrupts_and_continues(zoolog, kazoo, name):
    kazoo.create(f"/{name}/with space", b"\x1b[2Jvalue", makepath=True)
    with Person(zoolog, "shell") as person:
        person.sees("zoolog> ")
        person.types(f"ge\t/{name[:-2]}\t\t\r")
        person.sees("\\x1b[2Jvalue")
        for line, shown in ((f"create -e /{name}/held", "Created"), ("get /none", "no such"), (f"watch /{name}", "exists")):
            person.sees("zoolog> ")
            person.types(f"{line}\r")
            person.sees(shown)
        person.types("\x03")
        person.sees("zoolog> ")
        person.types(f"ls /{name}\r")
        person.sees("held\r\nwith space")
        person.sees("zoolog> ")
        person.types("\x04")
        assert person.code() == 0
    wait_until(lambda: not kazoo.exists(f"/{name}/held"), what="the session to end")


def test_the_shell_edits_recalls_and_runs_every_line_that_is_typed_ahead(zoolog, kazoo, name):
    kazoo.create(f"/{name}")
    lines = [
        f"cräate /{name}/b\x7fa\x01\x1b[C\x1b[C\x1b[3~e\x1b[F x y \x17",
        f"dropped\x15create /{name}/b cut\x1b[D\x1b[D\x1b[D\x0b",
        "\x1b[A\x1b[A\x1b[B\x7fc",
        "exit",
    ]
    with Person(zoolog, "shell") as person:
        person.sees("zoolog> ")
        person.types("".join(f"{line}\r" for line in lines))
        assert person.code() == 0
    assert sorted(kazoo.get_children(f"/{name}")) == ["a", "b", "bc"]
    assert kazoo.get(f"/{name}/a")[0] == b"x"
