"""The first part of a frozen chain: four validators, and everything that the ledger can do."""

import tempfile
import time
from dataclasses import replace
from pathlib import Path

from p2p_aios.node.genesis import ValidatorKeys, make_genesis
from p2p_aios.params import PRESETS
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS
from tests.releases.freezing import jobs, learning, storage, validators
from tests.releases.freezing.stage import KEYS, NAMES, ScriptedStage, key

PARAMS = replace(
    PRESETS["fast"],
    epoch_blocks=16,
    era_epochs=12,
    block_interval_ms=250,
    beacon_chain_length=4096,
    evidence_epochs=2,
    window_blocks_max=16,
    reveal_blocks_min=2,
    attest_blocks_min=2,
)
"""Short times, so that few blocks see all that happens at the ends of epochs and eras."""
HOUR_MS = 3_600_000


def make_story_genesis() -> Genesis:
    founders = tuple(
        ValidatorKeys(key(f"owner of {name}"), KEYS[name], key(f"peer of {name}"))
        for name in NAMES[:4]
    )
    balances = {pair.address: 5000 * AIOS for pair in KEYS.values()}
    genesis = make_genesis("frozen", PARAMS, founders, balances)
    # The script makes blocks faster than their timestamps say.
    return replace(genesis, timestamp_ms=time.time_ns() // 10**6 - HOUR_MS)


async def tell_story(stage: ScriptedStage) -> None:
    """Ends with the last block of an epoch."""
    alice, bob = KEYS["alice"], KEYS["bob"]
    stage.silent = frozenset({validators.SLEEPER.address})
    await stage.do((alice, Transfer(bob.address, 7 * AIOS)))
    await stage.do((bob, Transfer(alice.address, 10**6 * AIOS)), code="funds_insufficient")
    await validators.visit(stage)
    await validators.change_rules(stage)
    dataset = await storage.register_dataset(stage)
    with tempfile.TemporaryDirectory() as scratch:
        await learning.train_models(stage, dataset, Path(scratch))
    await validators.report_bitcoin(stage)
    deal = await storage.store_file(stage)
    await storage.check_card(stage, dataset, deal)
    await jobs.run_good_job(stage, deal)
    await storage.end_storage(stage, deal)
    await jobs.run_other_jobs(stage)
    await validators.leave_one(stage)
    await stage.until(lambda: stage.chain.tip.height % PARAMS.epoch_blocks == 0)
