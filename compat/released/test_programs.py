"""Programs written against a release keep working: the table of `program_table.py` gives the results that each release gave."""

import json

import pytest

from harness.node import from_environment
from harness.paths import server_binary
from released import programs
from released.program_table import ACCEPTED, Compare, Reason
from released.releases import RELEASES
from released.test_upgrade import release

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def current():
    if from_environment():
        pytest.skip("the table needs nodes of its own")
    return programs.run(server_binary(), max(it.level for it in RELEASES.values()))


def recorded(commit):
    return json.loads(programs.recording(RELEASES[commit]).read_text())


def check(commit, released, current):
    found = programs.differences(released, current)
    for text, reason, _ in ACCEPTED[commit]:
        names = [name for name in found if text in name]
        assert len(names) == 1, f"an accepted difference must match exactly one step: {text}"
        del found[names[0]]
        if reason is Reason.LATER_RELEASE:
            later = (recorded(other) for other in RELEASES if RELEASES[other].level > RELEASES[commit].level)
            assert any(it.get(names[0]) == current[names[0]] for it in later), f"no later release has this result: {text}"
    assert not found, "\n".join(f"{name}\n    {difference}" for name, difference in found.items())


@pytest.mark.parametrize("commit", RELEASES)
def test_results_match_the_recorded_ones(commit, current):
    check(commit, recorded(commit), current)


@pytest.mark.long
@pytest.mark.parametrize("commit", RELEASES)
def test_results_match_those_of_the_released_binary(commit, current):
    released = programs.run(release(commit), RELEASES[commit].level)
    assert released.keys() == recorded(commit).keys(), "the table has changed; record the releases again"
    check(commit, released, current)


def test_every_step_is_recorded(current):
    assert current.keys() <= {name for commit in RELEASES for name in recorded(commit)}


@pytest.mark.parametrize(("compare", "old", "extended", "broken"), [
    (Compare.BYTES, b"a\r\n", b"a\r\n", b"a\n"),
    (Compare.FIELDS, b'[{"id":1}]', b'[{"id":2,"new":3}]', b'[{"id":"1"}]'),
    (Compare.VALUES, b'{"state":"well"}', b'{"state":"well","new":3}', b'{"state":"healthy"}'),
    (Compare.COLUMNS, b"A B\n", b"A B C\n", b"A C B\n"),
    (Compare.NAMES, b'up{a="b"} 1\n', b"up 0\nnew 1\n", b"down 1\n"),
])
def test_an_output_may_gain_facts_but_not_lose_them(compare, old, extended, broken):
    def results(output, code=0):
        return {"step": {"code": code, "facts": programs.facts(output, compare)}}

    assert not programs.differences(results(old), results(extended))
    for changed in (results(broken), results(old, code=1), {}):
        assert programs.differences(results(old), changed)
