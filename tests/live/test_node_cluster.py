"""Whole nodes in one process, over real sockets: they agree, restart, follow and catch up."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from p2p_aios.codec import schema
from p2p_aios.node.identity import NodeKeys
from p2p_aios.node.voting.restoring import begin_new
from p2p_aios.types.block import Block
from p2p_aios.types.money import Transfer
from p2p_aios.types.request import RANGE_BLOCKS_MAX
from p2p_aios.units import Address, Amount, Millis
from tests.live.node_cluster import QUICK, Member, open_cluster
from tests.node.founders import ALICE, BOB, FUNDS, key

BRISK = replace(QUICK, block_interval_ms=Millis(50), delta_ms=Millis(1000), epoch_blocks=60)
"""Blocks as fast as the machine makes them; patience for one that has much else to do."""
PAY = Transfer(BOB.address, Amount(7))


async def test_four_validators_finalize_a_transfer(tmp_path: Path) -> None:
    async with open_cluster(tmp_path) as cluster:
        for seat in range(4):
            await cluster.start_validator(seat)
        await cluster.submit(ALICE, PAY, through=cluster.members[2])
        await cluster.until(
            lambda: all(m.balance(BOB.address) == FUNDS + 7 for m in cluster.members)
        )
        await cluster.until_height(cluster.height + 2)
        shared = min(member.height for member in cluster.members)
        blocks = {m.parts.chain.store.read_block(shared) for m in cluster.members}
        assert len(blocks) == 1


async def test_an_observer_hears_blocks_and_a_late_one_catches_up(tmp_path: Path) -> None:
    async with open_cluster(tmp_path, count=1, params=BRISK) as cluster:
        validator = await cluster.start_validator(0)
        early = await cluster.start_observer("early")
        await cluster.until_height(3)
        await cluster.until_height(cluster.height + BRISK.epoch_blocks)
        late = await cluster.start_observer("late")
        await cluster.until_height(cluster.height + 5)
        await cluster.submit(ALICE, PAY, through=late)
        for member in (validator, early, late):
            await cluster.until(lambda m=member: m.balance(BOB.address) == FUNDS + 7)


@pytest.mark.slow
async def test_a_validator_that_comes_two_epochs_late_catches_up_and_votes(tmp_path: Path) -> None:
    """It needs three requests for the blocks."""
    async with open_cluster(tmp_path, params=BRISK) as cluster:
        for seat in range(3):
            await cluster.start_validator(seat)
        await cluster.until_height(2 * RANGE_BLOCKS_MAX + 2, within_s=100)
        late = await cluster.start_validator(3)
        await cluster.until_height(cluster.height + 5)
        start = cluster.height
        own = late.identity.validator
        await cluster.until(lambda: proposers(late, start) >= {own.address}, within_s=100)


async def test_a_validator_that_was_stopped_goes_on_where_it_was(tmp_path: Path) -> None:
    async with open_cluster(tmp_path, params=BRISK) as cluster:
        for seat in range(4):
            await cluster.start_validator(seat)
        for _ in range(2):
            await cluster.until_height(cluster.height + 3)
            first = cluster.members[0]
            await cluster.stop(first)
            again = await cluster.start(first.name, first.identity)
            assert not again.parts.voting.core.is_silent
        await cluster.until_height(cluster.height + 3)


async def test_a_validator_that_lost_its_journal_listens_before_it_votes_again(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", "p2p_aios.node.voting.watch")
    async with open_cluster(tmp_path, params=replace(BRISK, epoch_blocks=1200)) as cluster:
        for seat in range(4):
            await cluster.start_validator(seat)
        await cluster.until_height(cluster.height + 3)
        # With two silent seats of four the chain would stand still, and nobody learn anything.
        seats = [member.parts.voting for member in cluster.members]
        await cluster.until(lambda: not any(seat is None or seat.core.is_silent for seat in seats))
        first = cluster.members[0]
        await cluster.stop(first)
        caplog.clear()
        shutil.rmtree(first.folder / "journal")
        again = await cluster.start(first.name, first.identity)
        assert again.parts.voting.core.is_silent, "what it signed is forgotten"
        await cluster.until(lambda: "our seat votes" in caplog.text, within_s=60)
        assert not again.parts.voting.core.is_silent
        assert again.parts.voting.core.epoch == 0, "it need not wait for another epoch"
        silent, votes = caplog.messages
        assert "it signs nothing until" in silent
        assert "our seat votes from view" in votes


async def test_a_late_founder_votes_although_the_chain_stands_without_it(tmp_path: Path) -> None:
    """The first founder has no journal, like those of earlier releases."""
    async with open_cluster(tmp_path, params=replace(BRISK, epoch_blocks=1200)) as cluster:
        for seat in range(1, 4):
            begin_new(tmp_path / f"validator-{seat}", cluster.founders.validators[seat].address)
        *_, third = [await cluster.start_validator(seat) for seat in range(3)]
        await cluster.until_height(3)
        await cluster.stop(third)
        await cluster.start_validator(3)
        await cluster.until_height(cluster.height + 5)


async def test_a_wiped_founder_does_not_take_the_network_for_new(tmp_path: Path) -> None:
    async with open_cluster(tmp_path, params=replace(BRISK, epoch_blocks=1200)) as cluster:
        for seat in range(4):
            begin_new(tmp_path / f"validator-{seat}", cluster.founders.validators[seat].address)
        shutil.rmtree(tmp_path / "validator-0")
        wiped, *others = [await cluster.start_validator(seat) for seat in range(3)]
        core = wiped.parts.voting.core
        await cluster.until(lambda: not any(other.parts.voting.core.is_silent for other in others))
        await cluster.until(lambda: len(core.instance.memory.heard) == 2 or not core.is_listening)
        assert core.is_listening
        await cluster.start_validator(3)
        await cluster.until(lambda: not core.is_silent)
        await cluster.until_height(3)


async def test_a_lone_validator_restarts_in_the_middle_of_an_epoch(tmp_path: Path) -> None:
    async with open_cluster(tmp_path, count=1, params=BRISK) as cluster:
        for _ in range(3):
            validator = await cluster.start_validator(0)
            await cluster.until_height(validator.height + 8)
            tip = validator.parts.chain.tip.height
            await cluster.stop(validator)
        validator = await cluster.start_validator(0)
        assert validator.height >= tip, "what was final stays"
        await cluster.until_height(validator.height + 2)


async def test_a_beacon_chain_ends_and_the_next_one_takes_over(tmp_path: Path) -> None:
    tiny = replace(BRISK, epoch_blocks=4, beacon_chain_length=40)
    async with open_cluster(tmp_path, count=1, params=tiny) as cluster:
        for height in (45, 90):
            validator = await cluster.start_validator(0)
            await cluster.until_height(height)
            await cluster.stop(validator)


async def test_a_validator_with_another_peer_key_is_told(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with open_cluster(tmp_path, params=BRISK) as cluster:
        strange = NodeKeys(key("another peer"), cluster.founders.validators[0])
        await cluster.start("strange", strange)
        await cluster.until(lambda: "problem=peer_key_wrong" in caplog.text)
        assert "registered under peer" in caplog.text


def proposers(member: Member, start: int) -> set[Address]:
    """Of the blocks from height `start` on."""
    with member.parts.chain.store.snapshot() as snapshot:
        found = list(snapshot.blocks(start))[:64]
    return {schema.decode(Block, raw).header.proposer for _, raw, _ in found}
