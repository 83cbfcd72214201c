"""The checkers of share groups and of Kafka Streams detect each violation."""

from collections import Counter

import pytest

from chaos import streams
from chaos.sharers import Delivery, Shares


@pytest.mark.parametrize(("again", "is_wrong"), [
    (Delivery("one", 2, 11.0), True), (Delivery("other", 3, 11.0), True), (Delivery("other", 2, 99.0), True),
    (Delivery("other", 1, 11.0), False),
])
def test_a_record_that_is_done_with_comes_no_more(again, is_wrong):
    shares = Shares()
    shares.confirmed[0, 1] = Delivery("one", 2, 10.0)
    shares.deliver(0, 1, again)
    assert bool(shares.problems) == is_wrong
    assert shares.missing({0: 3, 1: 0}) == {0: 2}


@pytest.mark.parametrize(("seen", "is_wrong"), [([1], False), ([1, 2], False), ([1, 1], True), ([2], True), ([1, 2, 3], True)])
def test_each_record_is_counted_once(seen, is_wrong):
    assert bool(streams.check({b"7": seen}, Counter({b"7": 2}))) == is_wrong
