"""Without Ray and with one thread, jobs run side by side, within limits, and fail alone."""

import os
import signal
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import psutil
import pytest

from compute.contributor.batches.activity import read_activity
from compute.contributor.pool.process import BatchConsent, WorkPool
from compute.contributor.site import WARMING_S_MAX
from compute.contributor.trainings.parts import TrainingParts
from compute.models.overtime import dropping_when
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.idle import IDLE_VARIABLE
from p2p_aios.types.pretrained import AllowedBases
from tests.compute.contributor.held_parts import WAIT_S, check_overtaking, frozen, of_batch, until
from tests.compute.contributor.planned_parts import fetch, first_part, small_plan
from tests.compute.contributor.test_batch_worker import PART, ROWS, make_part


class PoolRig:
    def __init__(self, folder):
        self.part, self.output = make_part(folder / "bert")
        self.pool = WorkPool(BatchConsent(AllowedBases((str(folder / "bert"),))), folder)

    @property
    def child(self):
        return self.pool._calls.child.process

    def begin(self, batch=0):
        return self.pool.begin("answer", of_batch(self.part, batch), [PART])

    def actors(self):
        pids = set()
        for folder in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                is_own = f"PPid:\t{self.child.pid}\n" in (folder / "status").read_text()
                if is_own and b"pool.actor" in (folder / "cmdline").read_bytes():
                    pids.add(int(folder.name))
        return pids

    def new_actor(self, known):
        (pid,) = until(lambda: self.actors() - set(known))
        return pid


@pytest.fixture
def rig(tmp_path):
    with closing((rig := PoolRig(tmp_path)).pool):
        yield rig


def test_batches_share_a_warm_actor_and_a_slow_one_holds_up_no_other(rig, tmp_path):
    for batch in (1, 2):
        assert rig.begin(batch).result(WAIT_S) == rig.output
    (first,) = rig.actors()
    assert os.sched_getaffinity(first) == os.sched_getaffinity(0)
    check_overtaking(rig.pool, tmp_path, [first], rig.part, [PART], rig.output)
    assert len(os.sched_getaffinity(rig.new_actor([first]))) == 1, "the owner allows one thread"
    assert read_activity(tmp_path).part is None


def test_the_first_part_gets_the_actor_of_the_warm_up(rig):
    rig.pool.begin("warm_up").result(WARMING_S_MAX)
    (warm,) = rig.actors()
    assert rig.begin().result(WAIT_S) == rig.output
    assert rig.actors() == {warm}


def test_an_idle_pool_ends_its_processes_but_never_a_part(rig, monkeypatch):
    monkeypatch.setenv(IDLE_VARIABLE, "1")
    call = rig.begin()
    child, actor = rig.child, rig.new_actor([])
    with frozen([actor]):
        rig.pool.rest()
    assert call.result(WAIT_S) == rig.output
    until(lambda: child.poll() is not None and not processes_running([actor]))
    assert rig.begin(1).result(WAIT_S) == rig.output


def processes_running(pids):
    states = []
    for pid in pids:
        with suppress(psutil.NoSuchProcess):
            states.append(psutil.Process(pid).status())
    return any(state != psutil.STATUS_ZOMBIE for state in states)


def test_slow_loads_get_four_actors_and_a_dropped_one_makes_room(rig):
    actors, calls = [], []
    with ExitStack() as stack:
        for batch in range(4):
            calls.append(rig.begin(batch))
            actors.append(rig.new_actor(actors))
            stack.enter_context(frozen(actors[-1:]))
        fifth = rig.begin(4)
        os.kill(actors[0], signal.SIGCONT)
        assert calls[0].result(WAIT_S) == fifth.result(WAIT_S) == rig.output
        assert rig.actors() == set(actors)

        with frozen(actors[:1]):
            rig.pool.drop(dropped := rig.begin(5))
            assert dropped.exception(WAIT_S).code == "training_too_slow"
            assert rig.begin(6).result(WAIT_S) == rig.output
        assert set(actors) - rig.actors() == {actors[0]}
        rig.pool.close()


def test_a_job_whose_actors_keep_dying_fails_alone(rig):
    healthy, actors = rig.begin(), [rig.new_actor([])]
    with frozen(actors[:1]):
        deadly = rig.begin(1)
        for _ in range(3):
            actors.append(rig.new_actor(actors))
            os.kill(actors[-1], signal.SIGKILL)
        with pytest.raises(Unavailable, match="was killed, perhaps for lack of memory"):
            deadly.result(WAIT_S)
    assert healthy.result(WAIT_S) == rig.output
    assert rig.actors() == {actors[0]}


async def test_without_a_seat_only_the_actors_of_trainings_end(rig, monkeypatch):
    monkeypatch.setattr("compute.contributor.trainings.parts.TIDY_S", 0)
    assert rig.begin().result(WAIT_S) == rig.output
    of_batches, parts = rig.actors(), TrainingParts(rig.pool)
    await parts.calculate(first_part(small_plan()), fetch)
    assert rig.actors() > of_batches
    for _ in range(2):
        parts.keep(())
    until(lambda: rig.actors() == of_batches)


def test_the_child_refuses_and_is_replaced_when_dead(rig, tmp_path):
    with closing(WorkPool(BatchConsent(), tmp_path)) as pool:
        call = pool.begin("answer", rig.part, [PART])
        pool._calls.kill()
        with pytest.raises(Unavailable, match="was killed, perhaps for lack of memory"):
            call.result(WAIT_S)
        with pytest.raises(Invalid, match="part_malformed"):
            pool.answer(rig.part, [b"no rows"])
        with pytest.raises(Invalid, match="base_not_allowed"):
            pool.answer(rig.part, [PART])


def test_a_missed_part_is_dropped_and_the_child_stays_unless_it_is_stuck(
    rig, tmp_path, monkeypatch
):
    def miss():
        with dropping_when(lambda: True), pytest.raises(Unavailable, match="compute_timeout"):
            rig.pool.answer(rig.part, [PART])

    assert rig.pool.answer(rig.part, [PART]) == rig.output
    child, actors = rig.child, rig.actors()
    with frozen(actors):
        for _ in range(2):
            miss()
            until(lambda: all(call.done() for call in rig.pool._dropped_s))
    assert rig.pool.answer(rig.part, [PART]) == rig.output
    assert (child.poll(), rig.actors()) == (None, actors)
    assert [machine.rows for machine in read_activity(tmp_path).machines] == [2 * len(ROWS)]

    with frozen([child.pid]):
        miss()
        monkeypatch.setattr("compute.contributor.pool.process.DROPPING_S_MAX", 0)
        with pytest.raises(Invalid, match="part_malformed"):
            rig.pool.answer(rig.part, [b"no rows"])
    assert child.poll() == -signal.SIGKILL
