"""A budget is spent once, and only by what leaves: also with crashes and full disks."""

import errno
import os
import subprocess
import sys
from contextlib import contextmanager, suppress
from dataclasses import replace
from itertools import count

import pytest

from compute.contributor.agent import Agent, Policy
from compute.contributor.enrolment import holding_folder
from compute.contributor.requests import default_handlers
from compute.exact.parameters import read_model
from compute.privacy.accounts import ACCOUNTS
from compute.privacy.budget import PrivacyBudget
from compute.sdk.contributing import contribute
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.node.work.worker_duties import MaskDuty, TrainDuty
from p2p_aios.types.compute import JobKind, TrainArguments
from p2p_aios.types.learning import Reason
from p2p_aios.types.learning_work import RevealRound
from p2p_aios.types.masking import MaskStep
from p2p_aios.types.privacy import cost_of
from p2p_aios.units import FIXED_ONE
from tests.compute.contributor import test_agent as asking
from tests.compute.contributor.test_budget import NOISY, QUARTER, recorded, start
from tests.compute.contributor.test_masked_rounds import CONSENT, FIRST, MEMBERS, hospitals
from tests.compute.contributor.test_own_rows import write_clinic
from tests.compute.contributor.test_task_rounds import staged
from tests.ledger.learning.masked_round import MODEL
from tests.rpc.world import GENESIS

JOB = asking.receipt_for(JobKind.TRAIN, TrainArguments(asking.SPEC, asking.PLAN), (asking.BASE,))


class PowerCut(BaseException):
    pass


@contextmanager
def crashing(at: int):
    """At this fsync. There is one before and one after each file gets its name."""
    calls = count()

    def fsync(_):
        if next(calls) == at:
            raise PowerCut

    with pytest.MonkeyPatch.context() as patch, suppress(PowerCut):
        patch.setattr(os, "fsync", fsync)
        yield


def fill_disk(monkeypatch, folder):
    real = os.fsync

    def fsync(handle):
        if any(os.path.samestat(os.fstat(handle), file.stat()) for file in folder.iterdir()):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        real(handle)

    monkeypatch.setattr(os, "fsync", fsync)


@pytest.mark.parametrize("asked", [asking.TRAIN, JOB], ids=["round", "job"])
async def test_after_a_crash_at_any_write_it_is_charged_once(tmp_path, tiny_data, asked):
    policy = Policy(asking.CHAIN, asking.FEE_MAX, asking.KINDS, asking.AGREED)
    cost, train = cost_of(policy.consent.protection, asking.PLAN.epochs), asking.TRAIN
    reveal = RevealRound(train.worker, train.terms, train.task, train.round, train.base)

    async def ask(agent, request):
        return await default_handlers(agent)[type(request)](request, [asking.BASE])

    first = None
    for at in count():
        agents = [Agent(asking.KEY, policy, tiny_data, tmp_path / str(at), None) for _ in range(3)]
        with crashing(at):
            first = await ask(agents[0], asked)
        if agents[1].budget.statement.spent == at * cost:
            with pytest.raises(Invalid, match="not_committed"):
                await ask(agents[1], reveal)
        again = await ask(agents[1], asked)
        assert await ask(agents[2], asked) == again == (first or again)
        assert agents[2].budget.statement.spent == (at + 1) * cost
        if first:
            break
    assert at == 5


@pytest.mark.parametrize("at", range(7))
async def test_a_masked_round_survives_crashes_and_only_its_input_is_charged(tmp_path, at):
    async with hospitals(tmp_path) as world:
        await world.submit(has_guarantee=True)
        cost = cost_of(world.spec.protection, 1)
        for step in (MaskStep.KEYS, MaskStep.SHARES, MaskStep.INPUT, MaskStep.UNMASK):
            if step is MaskStep.UNMASK:
                await world.inspect()
            place, is_keys = (world.task, 0, FIRST), step is MaskStep.KEYS
            request = world.request(TrainDuty(*place) if is_keys else MaskDuty(*place, step))
            # After a restart, the later steps do not wait for the data.
            handlers = default_handlers(world.agent(FIRST, has_data=is_keys))
            with crashing(at):
                await handlers[type(request)](request, world.inputs)
            await world.step()
            assert world.spent(FIRST) == (cost * (step >= MaskStep.INPUT),) * 2
        assert Reason.SUM_GARBAGE not in (await world.judge()).reasons


@pytest.mark.parametrize("steps", [0, 1], ids=["keys", "shares"])
async def test_an_outage_of_partners_costs_nothing(tmp_path, steps):
    async with hospitals(tmp_path) as world:
        world.consents[FIRST] = replace(CONSENT, epsilon_max=1)
        await world.submit(has_guarantee=True)
        for _ in range(steps):
            await world.step()
        await world.step(silent=list(MEMBERS)[2:])
        assert world.record.phase is RoundPhase.VOIDED
        assert world.spent(FIRST) == (0, 0)


async def test_free_keys_do_not_tell_whether_local_steps_have_failed(tmp_path):
    async with hospitals(tmp_path) as world:
        world.consents[FIRST] = replace(CONSENT, epsilon_max=100, steps_min=1)
        await world.submit(protection=NOISY, update_limit=1)
        await world.step()
        assert [seat.worker for seat in world.record.seats if seat.mask.keys] == [FIRST]
        assert not read_model(world.secret(FIRST).blob, MODEL).any()
        assert world.spent(FIRST) == (0, 0)


async def test_a_refusal_is_charged_once_if_the_update_has_decided_it(tmp_path):
    async with staged(tmp_path) as stage:
        ask = stage.ask

        async def twice(*asked, **options):
            await ask(*asked, **options)
            return await ask(*asked, **options)

        stage.ask = twice
        assert (await stage.seat(protection=NOISY, update_limit=1)).refusal.code == "not_trained"
        assert stage.work._agent.budget.statement.spent == QUARTER


@pytest.mark.parametrize("full", ["unsent", "home/privacy"])
async def test_a_full_disk_declines_in_one_sentence(tmp_path, monkeypatch, caplog, full):
    async with staged(tmp_path) as stage:
        fill_disk(monkeypatch, tmp_path / full)
        assert (await stage.seat(protection=NOISY)).refusal.code == "not_trained"
        assert stage.work._agent.budget.statement.spent == 0
    (told,) = (record for record in caplog.records if "disk is full" in record.message)
    assert not told.exc_info


@pytest.mark.parametrize("first", [None, 100])
async def test_a_new_or_lower_limit_binds_a_running_contributor(tmp_path, first):
    path = write_clinic(tmp_path)
    running = await start(path, tmp_path / "running", first)
    trained = running.charge_of(QUARTER)
    await start(path, tmp_path / "second", 1)
    for spend in (lambda: running.spend(2, 4), lambda: running.pay(trained, "receipt")):
        with pytest.raises(Invalid, match="privacy_budget_spent"):
            spend()
    assert (running.statement.spent, running.limit.epsilon) == (0, FIXED_ONE)


async def test_a_new_limit_reaches_the_chain_and_an_edit_does_not_lift_it(tmp_path, caplog):
    async with staged(tmp_path) as stage:
        assert (await stage.seat(protection=NOISY)).commitment
        await start(path := tmp_path / "clinic.csv", tmp_path / "second", 6)
        assert (await stage.seat(protection=NOISY)).commitment
        assert (await recorded(stage)).limit.epsilon == 6 * FIXED_ONE
        path.write_text(path.read_text() + "\n")
        assert (await stage.seat(protection=NOISY)).refusal.code == "privacy_budget_spent"
    await start(path, tmp_path / "third", 3)
    assert "spent ε = 4.887 of its budget of 3, so every training will be declined" in caplog.text


async def test_a_limit_that_falls_during_a_masked_round_stops_it_before_the_bond(tmp_path):
    async with hospitals(tmp_path) as world:
        await world.submit(has_guarantee=True)
        await world.step()
        lower = PrivacyBudget(tmp_path / "home" / ACCOUNTS, 0.1)
        lower.belong_to(world.secret(FIRST).charge.names, tmp_path / "none")
        with pytest.raises(Invalid, match="privacy_budget_spent"):
            await world.ask(world.request(MaskDuty(world.task, 0, FIRST, MaskStep.SHARES)))


async def test_a_folder_has_one_contributor_until_that_is_killed(tmp_path):
    with holding_folder(tmp_path), pytest.raises(Unavailable, match="worker_running"):
        await contribute("http://node.invalid", asking.KEY, tmp_path, tmp_path, checked=GENESIS)
    hold = "import fcntl; fcntl.flock(f := open('lock'), fcntl.LOCK_EX); print(); input()"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-uc", hold], cwd=tmp_path, **pipes) as other:
        other.stdout.readline()
        with pytest.raises(Unavailable, match="worker_running"), holding_folder(tmp_path):
            pass
        other.kill()
    with holding_folder(tmp_path):
        pass
