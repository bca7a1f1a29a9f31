"""What is begun after a block, when strangers have ordered more than there is room for."""

import pytest

from p2p_aios.crypto.hashing import sha256
from p2p_aios.node.work.duty_queue import LOOKS_MAX, STRANGERS_MAX, DutyQueue
from p2p_aios.node.work.kinds import Duty
from p2p_aios.node.work.learning import TrainDuty
from p2p_aios.node.work.panel import AttestDuty
from p2p_aios.units import Address, Hash
from tests.node.founders import ALICE
from tests.node.work.test_toy_work import GiftDuty


def task(number: int) -> Hash:
    return sha256(b"task" + number.to_bytes(4, "big"))


def training(number: int, worker: int) -> TrainDuty:
    return TrainDuty(task(number), 0, Address(worker.to_bytes(20, "big")))


class Due(dict[Duty, None]):
    """The duties that count, and how often the queue asked for one."""

    asked = 0

    def __contains__(self, duty: object) -> bool:
        self.asked += 1
        return super().__contains__(duty)


def test_a_block_looks_at_a_bounded_number_and_all_have_their_turn() -> None:
    due = Due(dict.fromkeys(training(t, w) for t in range(64) for w in range(64)))
    queue = DutyQueue(due)
    queue.add(due)
    begun: set[Duty] = set()
    for second in range(4096 // STRANGERS_MAX + 4096 // LOOKS_MAX):
        due.asked = 0
        now = list(queue.begin(second))
        assert due.asked <= LOOKS_MAX
        assert len(now) <= STRANGERS_MAX
        for duty in now:
            queue.fail(duty, second, 4)
        begun.update(now)
    assert len(begun) > 4096 // 2


def test_what_has_just_fallen_due_goes_before_what_failed_already() -> None:
    due: dict[Duty, None] = dict.fromkeys(training(0, w) for w in range(2 * LOOKS_MAX))
    queue = DutyQueue(due)
    queue.add(due)
    assert len(list(queue.begin(0.0))) == STRANGERS_MAX
    newcomer, own = training(1, 5000), AttestDuty(task(1), 0)
    due |= {newcomer: None, own: None}
    queue.add([newcomer, own])
    assert list(queue.begin(0.0)) == [own], "their places are taken, ours never are"
    queue.fail(training(0, 0), 0.0, 4)
    queue.add([newcomer])
    assert list(queue.begin(0.0)) == [newcomer]


def test_who_has_worked_here_finds_room_among_strangers() -> None:
    friend = training(0, 0)
    due: dict[Duty, None] = {friend: None}
    queue = DutyQueue(due)
    queue.add(due)
    assert list(queue.begin(0.0)) == [friend]
    del due[friend]
    queue.finish(friend)
    crowd = [training(1, worker) for worker in range(1, 2 * STRANGERS_MAX)]
    again = training(2, 0)
    due.update(dict.fromkeys([*crowd, again]))
    queue.add([*crowd, again])
    assert again in list(queue.begin(0.0))


def test_a_duty_that_fails_rests_and_one_that_is_lost_does_not() -> None:
    duty = training(0, 0)
    due: dict[Duty, None] = {duty: None}
    queue = DutyQueue(due)
    queue.add(due)
    assert list(queue.begin(0.0)) == [duty]
    assert list(queue.begin(0.0)) == []
    queue.fail(duty, 0.0, 4)
    assert list(queue.begin(0.9)) == []
    assert list(queue.begin(1.0)) == [duty]
    queue.finish(duty)
    assert list(queue.begin(1.0)) == [duty], "the state still asks for it"


def test_pauses_double_up_to_the_longest_one_of_the_kind() -> None:
    duty = training(0, 0)
    queue, now_s, pauses = DutyQueue({duty: None}), 0, []
    queue.add([duty])
    for _ in range(6):
        begun_s = now_s
        while not list(queue.begin(now_s)):
            now_s += 1
        pauses.append(now_s - begun_s)
        queue.fail(duty, now_s, 12)
    assert pauses == [0, 1, 2, 4, 8, 12]


def test_no_kind_keeps_the_validator_from_another(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its own duties have limits too, one for each kind."""
    monkeypatch.setattr("p2p_aios.node.work.duty_queue.OWN_MAX", 3)
    attestations = [AttestDuty(task(number), 0) for number in range(9)]
    other = GiftDuty(ALICE.address)
    due: dict[Duty, None] = dict.fromkeys([other, *attestations])
    queue = DutyQueue(due)
    queue.add(due)
    begun = list(queue.begin(0.0))
    assert len(begun) == 4
    assert other in begun
    queue.finish(begun[0])
    assert len(list(queue.begin(0.0))) == 1
