"""The first part of a frozen chain: four validators, and everything that the ledger can do."""

import tempfile
import time
from dataclasses import replace
from pathlib import Path

from p2p_aios.node.genesis import ValidatorKeys, make_genesis
from p2p_aios.params import PRESETS
from p2p_aios.types.activation import ChapterDropped, Edition
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.learning import CancelTask
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS
from tests.releases.freezing import (
    agents,
    contracts,
    dao,
    endings,
    engines,
    guests,
    jobs,
    learning,
    masks,
    models,
    parts,
    storage,
    studies,
    trainings,
    validators,
)
from tests.releases.freezing.rounds import play_to_the_end
from tests.releases.freezing.stage import KEYS, NAMES, ScriptedStage, key

PARAMS = replace(
    PRESETS["fast"],
    epoch_blocks=16,
    era_epochs=12,
    block_interval_ms=250,
    beacon_chain_length=4096,
    evidence_epochs=2,
    transaction_lifetime_blocks=240,
    challenge_blocks=480,
    window_blocks_max=16,
    reveal_blocks_min=2,
    attest_blocks_min=2,
)
"""Short times, so that few blocks see all that happens at the ends of epochs and eras."""
HOUR_MS = 3_600_000
FOUNDING = tuple(
    Edition(name, 1)
    for name in ("compute", "datasets", "learning", "money", "registry", "scores", "storage")
)
"""The chain begins with the oldest rules, so that it holds every upgrade."""


def make_story_genesis() -> Genesis:
    founders = tuple(
        ValidatorKeys(key(f"owner of {name}"), KEYS[name], key(f"peer of {name}"))
        for name in NAMES[:4]
    )
    balances = {pair.address: 5000 * AIOS for pair in KEYS.values()}
    genesis = make_genesis("frozen", PARAMS, founders, balances, chapters=FOUNDING)
    # The script makes blocks faster than their timestamps say.
    return replace(genesis, timestamp_ms=time.time_ns() // 10**6 - HOUR_MS)


async def tell_story(stage: ScriptedStage) -> None:
    """Ends with the last block of an epoch."""
    alice, bob = KEYS["alice"], KEYS["bob"]
    stage.silent = frozenset({validators.SLEEPER.address})
    await stage.do((alice, Transfer(bob.address, 7 * AIOS)))
    await stage.do((bob, Transfer(alice.address, 10**6 * AIOS)), code="funds_insufficient")
    await validators.visit(stage, "newcomer")
    await _upgrade_during_a_task(stage)
    dataset = await storage.register_dataset(stage)
    with tempfile.TemporaryDirectory() as scratch:
        await learning.train_models(stage, dataset, Path(scratch))
    await validators.report_bitcoin(stage)
    deal = await storage.store_file(stage)
    await storage.check_card(stage, dataset, deal)
    await jobs.run_good_job(stage, deal)
    await storage.end_storage(stage, deal)
    await jobs.run_other_jobs(stage)
    await _use_models(stage, dataset)
    await validators.come_and_go(stage)
    await validators.close_network(stage)
    await guests.invite_guests(stage)
    await dao.accept_gift(stage)  # version 2 of `membership` has cancelled the earlier one
    await validators.leave_one(stage)
    stage.blobs.pin_all(list(stage.blobs), 10**9)  # no node has seen the blocks that need them
    await stage.until(lambda: stage.chain.tip.height % PARAMS.epoch_blocks == 0)


async def _upgrade_during_a_task(stage: ScriptedStage) -> None:
    """The task waits for contributors, and then ends under the rules with which it began."""
    bob = KEYS["bob"]
    await validators.change_rules(stage)
    task = await stage.submit(bob, learning.make_task(stage, rounds=9, commit_blocks=16))
    await stage.until(lambda: stage.seen(ChapterDropped))
    await stage.do((bob, CancelTask(task)), code="action_too_new")
    await learning.register_trainers(stage)
    await play_to_the_end(stage, task)


async def _use_models(stage: ScriptedStage, dataset: bytes) -> None:
    await models.register_members(stage)
    first, second = await models.train_on_tables(stage)
    await endings.end_tasks(stage)
    await models.audit_models(stage, first, second)
    policy = await contracts.deploy_policy(stage)
    private = await masks.train_masked(stage, policy)
    await contracts.use_contracts(stage, private, first, dataset)
    await dao.govern(stage, first, second)
    await agents.serve(stage, first)
    await studies.approve_task(stage)
    await studies.run_studies(stage, first)
    await parts.audit_parts(stage, first)
    await parts.interrupt_parts(stage, first)
    await engines.use_engines(stage)
    await trainings.buy_trainings(stage, first, dataset)
    await models.retire_members(stage)
