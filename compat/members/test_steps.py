"""Membership changes through the files: each server gets the new lines and is restarted in turn."""

from members.ensemble import Ensemble
from members.work import Work


def hold(ensemble: Ensemble, work: Work) -> None:
    """After every step, the voters match the files, nothing is lost, and the clients have made progress."""
    ensemble.wait_voters()
    work.assert_progress()
    work.lost_nothing()


def bear_a_loss(ensemble: Ensemble, work: Work) -> None:
    """Stops the leader, and checks that the clients make progress."""
    ensemble.wait_in_sync()
    leader = ensemble.leader()
    ensemble[leader].kill()
    work.assert_progress()
    ensemble.start(leader)


def test_a_new_server_takes_the_place_of_a_dead_one(ensemble: Ensemble, work: Work) -> None:
    first, second, dead = ensemble.voters
    ensemble[dead].kill()
    new = ensemble.add()
    ensemble.name([first, second, new])
    ensemble.start(new)
    ensemble.restart(first, second)
    hold(ensemble, work)
    ensemble.move_partitions(ensemble.voters)
    bear_a_loss(ensemble, work)


def test_three_servers_become_five_and_three_again(ensemble: Ensemble, work: Work) -> None:
    three = ensemble.voters
    five = [*three, ensemble.add(), ensemble.add()]
    ensemble.name(five)
    ensemble.start(*five[3:])
    ensemble.restart(*three)
    hold(ensemble, work)
    ensemble.name(three)
    ensemble.restart(*three)
    ensemble.wait_voters()
    for number in five[3:]:
        ensemble[number].stop()
    hold(ensemble, work)
    bear_a_loss(ensemble, work)


def test_a_voter_becomes_an_observer_and_votes_again(ensemble: Ensemble, work: Work) -> None:
    first, second, third = three = ensemble.voters
    ensemble.name([first, second], observers=[third])
    ensemble.restart(*three)
    hold(ensemble, work)
    assert ensemble[third].mode() == "observer"
    ensemble.name(three)
    ensemble.restart(*three)
    hold(ensemble, work)
    bear_a_loss(ensemble, work)


def test_a_server_moves_to_another_address(ensemble: Ensemble, work: Work) -> None:
    *others, moved = ensemble.voters
    ensemble.wait_in_sync()
    ensemble[moved].stop()
    ensemble[moved].move("127.0.0.2")
    ensemble.start(moved)
    ensemble.restart(*others)
    work.know_servers()
    hold(ensemble, work)
    bear_a_loss(ensemble, work)


def test_three_servers_become_one_and_three_again(ensemble: Ensemble, work: Work) -> None:
    last, *leaving = ensemble.voters
    ensemble.move_partitions([last])
    ensemble.name([last])
    ensemble.restart(last)
    ensemble.wait_voters()
    # librdkafka forgets a broker that is missing from the metadata, as `last` is during its restart.
    work.assert_progress()
    for number in leaving:
        ensemble[number].stop()
    hold(ensemble, work)
    ensemble.name([last, ensemble.add(), ensemble.add()])
    ensemble.restart(last)
    ensemble.start(*ensemble.voters[1:])
    hold(ensemble, work)
    ensemble.move_partitions(ensemble.voters)
    work.know_servers()
    bear_a_loss(ensemble, work)
