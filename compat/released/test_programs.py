"""Programs written against the previous release keep working: the table of `program_table.py` gives the results that it gave."""

import json

import pytest

from harness.node import from_environment
from harness.paths import server_binary
from released import programs
from released.program_steps import Compare
from released.program_table import CHANGED
from released.releases import PREVIOUS
from released.test_upgrade import release

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def current():
    if from_environment():
        pytest.skip("the table needs nodes of its own")
    return programs.run(server_binary())


def recorded():
    return json.loads(programs.RECORDING.read_text())


def check(released, current):
    found, failures = programs.differences(released, current), []
    for text in CHANGED:
        names = [name for name in found if text in name]
        if len(names) == 1:
            del found[names[0]]
        else:
            failures.append(f"{text}\n    a deliberate difference must match exactly one step, but matches {names}")
    failures += [f"{name}\n    {difference}" for name, difference in found.items()]
    assert not failures, "\n".join(failures)


def test_results_match_the_recorded_ones(current):
    check(recorded(), current)


@pytest.mark.long
def test_results_match_those_of_the_released_binary(current):
    released = programs.run(release(PREVIOUS), is_released=True)
    assert released.keys() == recorded().keys(), "the table has changed; record the release again"
    check(released, current)


def test_each_notice_is_printed_once(current):
    notices = {name: result["notices"] for name, result in current.items() if "notices" in result}
    assert notices
    assert {name: lines for name, lines in notices.items() if len(lines) != 1} == {}


def test_every_step_is_recorded(current):
    assert current.keys() <= recorded().keys()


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
