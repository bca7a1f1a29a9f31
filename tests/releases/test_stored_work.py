"""What was open when a release stopped can be finished: tasks, trainings, proposals, deposits."""

from contextlib import AsyncExitStack
from dataclasses import replace

import pytest
import trio

from p2p_aios.ledger.activation.records import ACTIVE, active_version
from p2p_aios.ledger.agents.queries import get_deposit
from p2p_aios.ledger.audit import audit_supply
from p2p_aios.ledger.governance.queries import get_dao
from p2p_aios.ledger.learning.budgets import BUDGETS
from p2p_aios.ledger.learning.mask_groups import awaited_seats
from p2p_aios.ledger.lookup import read_round, read_task
from p2p_aios.types.governance import ExecuteProposal
from p2p_aios.types.learning import Reason
from p2p_aios.types.learning_events import RoundSettled, TaskFinished
from p2p_aios.types.masking import MaskStep
from p2p_aios.types.privacy import cost_of
from p2p_aios.types.proposals import TreasurySpent
from p2p_aios.types.trainings import TrainingEnded
from p2p_aios.units import AIOS
from tests.ledger.agents.entries import PRICE, collection
from tests.releases.freezing.agents import HONEST
from tests.releases.freezing.clinics import CLINICS, ROUNDS, contributing
from tests.releases.freezing.commands import aios
from tests.releases.freezing.frozen import LATER_RELEASES, releases_with, thaw
from tests.releases.freezing.learning import ALICE, BOB
from tests.releases.freezing.stage import open_live
from tests.releases.freezing.trainings import Training
from tests.releases.freezing.validators import vote

TASK_S_MAX = 150


@pytest.mark.slow
@pytest.mark.parametrize("release", releases_with("masked_task"))
async def test_upgraded_contributors_finish_the_masked_task(release, tmp_path_factory):
    """One of them had shared its seeds, and two had not."""
    frozen = thaw(tmp_path_factory.mktemp("masked") / "frozen", release)
    id = frozen.facts["masked_task"]
    task = bytes.fromhex(id)
    async with open_live(frozen.config) as stage:
        current = read_round(stage.reader, task, 1)
        assert (current.step, len(awaited_seats(current))) == (MaskStep.SHARES, 2)
        async with AsyncExitStack() as stack:
            for number in range(len(CLINICS)):
                clinic = contributing(stage, number, folder=frozen.folder)
                await stack.enter_async_context(clinic)
            with trio.fail_after(TASK_S_MAX):
                await stage.until(lambda: stage.seen(TaskFinished))
        assert [settled.round for settled in stage.seen(RoundSettled)] == [1, 2]
        for number in range(ROUNDS):
            reasons = read_round(stage.reader, task, number).settled.reasons
            assert len(reasons) == len(CLINICS)
            assert not {Reason.SUM_GARBAGE, Reason.SUM_HIDDEN} & set(reasons), "the masks cancel"
        cost = cost_of(read_task(stage.reader, task).spec.protection, ROUNDS)
        for clinic in CLINICS:
            budget = stage.state.require(BUDGETS, clinic.address)
            assert (budget.spent, budget.limit.epsilon) == (cost, 8 * 10**9), "each round paid once"
        lines = [f"verify round --task {id} --round {number}" for number in range(ROUNDS)]
        checked = await aios(*lines, url=stage.url, folder=frozen.folder)
    assert [told["verified"] for told in checked] == [True] * ROUNDS


@pytest.mark.parametrize(
    ("release", "is_upgraded"),
    [*((release, False) for release in releases_with("training")), ("381bba5", True)],
)
async def test_the_training_passes_with_the_seal_of_the_release(release, is_upgraded, tmp_path):
    frozen = thaw(tmp_path, release)
    async with frozen.scripted() as stage:
        training = Training(stage, bytes.fromhex(frozen.facts["training"]))
        before = training.record
        assert sum(seat.seal is not None for seat in before.seats) == 1
        if is_upgraded:
            editions = stage.state.require(ACTIVE).editions
            (compute,) = (edition for edition in editions if edition.chapter == "compute")
            await vote(stage, replace(compute, version=5))
            await stage.until(lambda: active_version(stage.state, "compute") == 5)
            assert training.record == before
        for _ in range(before.order.work.parts):
            await training.pass_part()
        assert stage.seen(TrainingEnded) == [TrainingEnded(training.id, BOB.address, 0, None)]
        assert training.record.paid == before.escrow
        assert audit_supply(stage.chain.store.state_items()).is_sound


@pytest.mark.parametrize("release", LATER_RELEASES)
async def test_the_proposal_is_executed_and_the_deposit_pays(release, tmp_path):
    async with thaw(tmp_path, release).scripted() as stage:
        await stage.do((BOB, ExecuteProposal(stage.ask(get_dao).proposals, 10**6, ())))
        assert stage.seen(TreasurySpent) == [TreasurySpent(BOB.address, AIOS)]
        used, new = (collection(stage.chain.chain_id, BOB, n * PRICE, HONEST) for n in (3, 4))
        await stage.do((ALICE, used), code="voucher_spent")
        await stage.do((ALICE, new))
        assert stage.ask(get_deposit, HONEST, BOB.address).balance == 6 * PRICE
        assert audit_supply(stage.chain.store.state_items()).is_sound
