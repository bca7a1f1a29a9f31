"""The chain of a release adopts a later version of `learning` while its task is in a round."""

from pathlib import Path

import pytest

from p2p_aios.ledger.activation.records import ACTIVE, active_version
from p2p_aios.ledger.audit import audit_supply
from p2p_aios.ledger.learning.records import TaskStatus
from p2p_aios.ledger.lookup import read_task
from p2p_aios.node.chain.replay import replay_chain
from p2p_aios.types.learning_events import RoundSettled
from tests.releases.freezing.frozen import RELEASES, thaw
from tests.releases.freezing.validators import vote
from tests.toy.tallies import NEXT, TALLY, TALLY_BOOK


@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASES)
async def test_the_open_task_and_the_voted_parameters_stay(release: str, tmp_path: Path) -> None:
    frozen = thaw(tmp_path / "frozen", release)
    async with frozen.scripted(TALLY_BOOK) as stage:

        def learning():
            editions = stage.state.require(ACTIVE).editions
            return next(edition for edition in editions if edition.chapter == "learning")

        before, task = learning(), read_task(stage.reader, frozen.task)
        await vote(stage, NEXT)
        await stage.until(lambda: active_version(stage.state, "learning") == NEXT.version)
        assert learning().parameters == before.parameters != b""
        assert read_task(stage.reader, frozen.task) == task

        await frozen.finish_task(stage)
        assert [sum(settled.paid) > 0 for settled in stage.seen(RoundSettled)] == [True, True]
        ended = read_task(stage.reader, frozen.task)
        assert (ended.status, ended.escrow, ended.version) == (
            TaskStatus.FINISHED,
            0,
            before.version,
        )
        assert stage.state.require(TALLY).commits == 0, "only the later rules count commits"
        store = stage.chain.store
        assert audit_supply(store.state_items(), TALLY_BOOK.tables).is_sound
        replay = replay_chain(frozen.genesis, store.snapshot, TALLY_BOOK, tmp_path / "scratch")
        assert replay.block == stage.chain.tip.hash
