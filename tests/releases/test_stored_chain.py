"""The chain that a release has stored gives the same results with today's rules, and goes on."""

from collections import Counter
from contextlib import closing
from pathlib import Path

import pytest
import trio

from p2p_aios.ledger.audit import audit_supply
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.learning.records import RoundPhase, TaskStatus
from p2p_aios.ledger.lookup import list_open_jobs, read_round, read_task
from p2p_aios.node.chain.replay import replay_chain
from p2p_aios.store.check import check_chain
from p2p_aios.store.reading import open_reading
from p2p_aios.types.compute import JobSettled
from p2p_aios.types.learning_events import RoundSettled, TaskFinished
from p2p_aios.types.storage import StorageProven
from tests.releases.freezing.answers import read_blocks
from tests.releases.freezing.commands import aios
from tests.releases.freezing.frozen import ANSWERS, RELEASES, REPORT, Frozen, thaw
from tests.releases.freezing.jobs import deliver
from tests.releases.freezing.stage import Stage, open_live
from tests.releases.packing import missing

EVENTS_ABSENT = {"UpdateMissed", "AllowancePaid"}
"""The first needs blocks that are too full for a revealed update. The second needs a private
network, whose chain `test_stored_network` replays."""


@pytest.fixture(params=RELEASES)
def frozen(request: pytest.FixtureRequest, tmp_path: Path) -> Frozen:
    return thaw(tmp_path / "frozen", request.param)


def test_no_stored_chain_is_missed() -> None:
    """The chains of 0.15.0 are replayed in `tests/live/test_released_*.py`."""
    assert RELEASES == ["023ca4c", "381bba5", "4e71361", "4f8ecd7", "a583132"]


async def test_the_chain_has_every_action_of_its_release(frozen: Frozen) -> None:
    done, failed, events = set(), set(), Counter()
    async with frozen.scripted() as stage:
        for transactions, told in read_blocks(stage):
            events.update(type(event).__name__ for event in told)
            for transaction, receipt in transactions:
                if receipt.code == "ok":
                    done.add(type(transaction.body.action).__name__)
                else:
                    failed.add(receipt.code)
    assert done == set(frozen.facts["actions"])
    assert set(events) == set(frozen.facts["events"]) - EVENTS_ABSENT
    assert len(failed) >= 5
    assert events["EpochClosed"] >= 2


def test_the_chain_replays_to_the_same_hashes(frozen: Frozen, tmp_path: Path) -> None:
    with closing(open_reading(frozen.data / "chain")) as store:
        replay = replay_chain(frozen.genesis, store.snapshot, RULEBOOK, tmp_path / "scratch")
    assert (replay.height, replay.block.hex()) == (frozen.facts["height"], frozen.facts["block"])


def test_the_tip_is_sound_and_has_open_work(frozen: Frozen) -> None:
    with frozen.open_store() as store:
        assert check_chain(store).problems == ()
    state = frozen.state()
    assert audit_supply(state.items()).is_sound
    task = read_task(state, frozen.task)
    current = read_round(state, frozen.task, task.round)
    assert (task.status, current.phase) == (TaskStatus.RUNNING, RoundPhase.COMMIT)
    assert sum(seat.commitment is not None for seat in current.seats) == 1
    assert task.spec.commit_blocks > frozen.genesis.params.window_blocks_max, "as it was voted"
    assert [job.id.hex() for job in list_open_jobs(state)] == [frozen.facts["job"]]


async def finish_and_count(frozen: Frozen, stage: Stage) -> None:
    """The open task pays its contributors, and its submitter gets the rest."""
    before = read_task(stage.reader, frozen.task)
    await frozen.finish_task(stage)
    (finished,) = stage.seen(TaskFinished)
    paid = {settled.round: sum(settled.paid) for settled in stage.seen(RoundSettled)}
    assert (list(paid), min(paid.values()) > 0) == ([2, 3], True)
    assert before.escrow == sum(paid.values()) + before.round_price + finished.refunded
    assert read_task(stage.reader, frozen.task).escrow == 0
    assert audit_supply(stage.chain.store.state_items()).is_sound


async def test_the_open_task_ends_and_pays(frozen: Frozen) -> None:
    async with frozen.scripted() as stage:
        await finish_and_count(frozen, stage)


@pytest.mark.slow
async def test_a_node_goes_on_with_the_folder(frozen: Frozen, tmp_path: Path) -> None:
    """It votes with the old journal, proves its old column, and serves what it has stored: also
    its archive on the storage network, if the release has made one."""
    facts, copy = frozen.facts, tmp_path / "report.bin"
    archive = f"--archive {facts['archive']}" if "archive" in facts else ""
    # With a backup, `test_stored_nodes` compares what commands print.
    printed = (
        frozen.answers["printed"] if (frozen.folder / ANSWERS).exists() and not archive else {}
    )
    async with open_live(frozen.config) as stage:
        stage.blobs.pin_all(list(stage.blobs), 10**9)  # on a slow machine, uploads would expire
        await finish_and_count(frozen, stage)
        await deliver(stage, bytes.fromhex(facts["job"]))
        assert stage.seen(JobSettled)
        await stage.until(lambda: stage.seen(StorageProven))
        *told, repeated, supply, _, _, dataset, history, replay = await aios(
            *printed,
            f"verify round --task {facts['task']} --round {facts['settled_round']}",
            "verify supply --checkpoint checkpoint.json",
            f"storage get {facts['object']} --out ../report.bin",
            f"storage get {facts['dataset_object']} --out ../visits",
            f"data verify {facts['dataset']} ../visits",
            "account history --count 500",
            f"db replay --config node/node.toml {archive}",
            url=stage.url,
            folder=frozen.folder,
        )
    assert missing(printed, dict(zip(printed, told, strict=True)), are_values_compared=False) == []
    assert repeated["verified"]
    assert repeated["result"] == {"metrics": [], "tallies": [], **facts["settled_result"]}
    assert supply["supply_ok"]
    assert await trio.Path(copy).read_bytes() == REPORT
    assert dataset["verified"]
    assert (history[-1]["what"], history[-1]["place"]["height"]) == ("Transfer", 1)
    assert replay["height"] > facts["height"]
