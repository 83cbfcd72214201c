"""The checker of transactions detects each violated guarantee."""

import threading

import pytest
from confluent_kafka import KafkaException

from chaos.history import DOUBT, OK, REFUSED, Sent
from chaos.transactions import Transaction, check, unless_forgotten

WHOLE = {0: {5: b"0"}, 1: {7: b"0"}}
HALF = {0: {5: b"0"}, 1: {}}
NOTHING = {0: {}, 1: {}}


def problems(outcome, held):
    return check([Transaction([Sent("t", 0, b"0", 5), Sent("t", 1, b"0", 7)], outcome)], held).problems


@pytest.mark.parametrize("outcome, held", [(OK, WHOLE), (DOUBT, WHOLE), (DOUBT, NOTHING), (REFUSED, NOTHING)])
def test_an_honest_history_passes(outcome, held):
    assert problems(outcome, held) == []


@pytest.mark.parametrize("outcome, held, message", [
    (OK, NOTHING, "lost"),
    (OK, HALF, "lost"),
    (DOUBT, HALF, "lost"),
    (OK, {0: {5: b"0", 6: b"0"}, 1: {7: b"0"}}, "duplicated"),
    (REFUSED, HALF, "nobody has committed"),
])
def test_a_broken_promise_is_found(outcome, held, message):
    assert message in problems(outcome, held)[0]


def test_a_call_that_the_client_forgets_fails_as_one_that_timed_out():
    with pytest.raises(KafkaException, match="_TIMED_OUT"):
        unless_forgotten(threading.Event().wait, 0.01)
    with pytest.raises(ZeroDivisionError):
        unless_forgotten(lambda: 1 / 0, 60)
