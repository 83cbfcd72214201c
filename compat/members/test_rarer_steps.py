"""Less common steps, and steps in another order than the manual's."""

import pytest

from members.ensemble import Ensemble
from members.test_steps import bear_a_loss, hold
from members.work import Work

pytestmark = pytest.mark.long


def test_all_servers_get_new_lines_at_once(ensemble: Ensemble, work: Work) -> None:
    first, second, dead = ensemble.voters
    ensemble[dead].kill()
    # Or the others would leave their partitions to it when they stop, as Kafka's brokers do.
    ensemble.wait_out_of_sync(dead)
    ensemble.name([first, second, ensemble.add()])
    for number in (first, second):
        ensemble[number].stop()
    ensemble.start(*ensemble.voters)
    hold(ensemble, work)
    ensemble.move_partitions(ensemble.voters)
    bear_a_loss(ensemble, work)


def test_every_server_is_replaced_in_its_turn(ensemble: Ensemble, work: Work) -> None:
    for old in ensemble.voters:
        new = ensemble.add()
        ensemble.name([*(number for number in ensemble.voters if number != old), new])
        ensemble.start(new)
        ensemble.move_partitions(ensemble.voters)
        ensemble[old].stop()
        ensemble.restart(*ensemble.voters[:-1])
        ensemble.wait_voters()
        work.know_servers()
    hold(ensemble, work)
    bear_a_loss(ensemble, work)


def test_those_who_leave_stop_first(ensemble: Ensemble, work: Work) -> None:
    three = ensemble.voters
    five = [*three, ensemble.add(), ensemble.add()]
    ensemble.name(five)
    ensemble.start(*five[3:])
    ensemble.restart(*three)
    ensemble.wait_voters()
    for number in five[3:]:
        ensemble[number].stop()
    ensemble.name(three)
    ensemble.restart(*three)
    hold(ensemble, work)
    bear_a_loss(ensemble, work)


def test_two_servers_swap_their_addresses(ensemble: Ensemble, work: Work) -> None:
    first, second, third = ensemble.voters
    ensemble.wait_in_sync()
    for number in (second, third):
        ensemble[number].stop()
    ensemble[second].swap(ensemble[third])
    ensemble.start(second, third)
    ensemble.restart(first)
    work.know_servers()
    hold(ensemble, work)
    bear_a_loss(ensemble, work)
