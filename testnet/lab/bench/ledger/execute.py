"""Handle blocks of transfers in one process, from signed bytes to data on disk.

Each measured block is handled like one from another node: this checks the signatures, executes the
block on its parent's state, compares every commitment in its header, and commits with fsync.
Another chain in the same process signs the transfers and builds the blocks; that is not measured.
Figures are medians over blocks. No comparable program is available as a package.
"""

import random
import tempfile
import time
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2p_aios.consensus.committee import Roster, assemble_certificate
from p2p_aios.crypto.beacon import BeaconChain, beacon_chain, beacon_seed
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.errors import invariant, require
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.lookup import read_account, read_beacon_position, read_committee
from p2p_aios.ledger.signing import expiry, sign_action
from p2p_aios.node.chain.candidate import Candidate, Slot
from p2p_aios.node.chain.local_chain import Chain, open_chain
from p2p_aios.node.genesis import make_genesis, make_validator_keys, params_of
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.writer import SerialWriter
from p2p_aios.types.action import Action
from p2p_aios.types.genesis import Genesis, chain_id
from p2p_aios.types.money import Transfer
from p2p_aios.types.transaction import CheckedTransaction, check_transaction
from p2p_aios.types.vote import Ballot, Certificate, Vote, VoteKind, ballot_digest
from p2p_aios.units import AIOS, Address, Amount, Epoch, Millis, View
from testnet.lab.bench import Measured
from testnet.quantiles import median

ACCOUNTS: Final = 2_000
"""Senders. Genesis gives them a balance."""
RECIPIENTS: Final = 100_000
"""Addresses that receive money. Most of them have no account before."""
TRANSFERS: Final = 2_000
"""Transfers in one block."""
BLOCKS: Final = 12
BALANCE: Final = Amount(1_000 * AIOS)
AMOUNT: Final = Amount(1_000)
SEED: Final = 7


@dataclass(frozen=True, slots=True)
class BenchChain:
    """The only validator of a chain, and the senders."""

    genesis: Genesis
    validator: KeyPair
    beacon: BeaconChain
    senders: list[KeyPair]
    recipients: list[Address]


async def measure(blocks: int = BLOCKS) -> Measured:
    """Returns (figures, peers), measured over `blocks` full blocks after one for warm-up."""
    async with open_pair() as pair:
        return transfer_figures(await time_transfers(pair, blocks)), {}


@dataclass(frozen=True, slots=True)
class ChainPair:
    """A chain that makes blocks, and one that follows it."""

    world: BenchChain
    source: Chain
    follower: Chain

    def sign(self, key: KeyPair, action: Action) -> CheckedTransaction:
        chain = self.source
        with chain.state() as state:
            nonce = read_account(state, key.address).nonce
        expires = expiry(chain.params, chain.tip.height)
        return sign_action(key, chain.chain_id, chain.params, action, nonce=nonce, expires=expires)

    async def block(self, actions: Iterable[Action]) -> tuple[Candidate, tuple[float, ...]]:
        """A block with as many as fit, each of another sender, and the seconds of each phase."""
        signed = list(map(self.sign, self.world.senders, actions))
        candidate = await build_next(self.source, self.world.validator, self.world.beacon, signed)
        certificate = certify(self.source, [self.world.validator], candidate)
        took = await _follow(self.follower, candidate, certificate)
        await self.source.finalize([candidate.hash], certificate)
        return candidate, took


@asynccontextmanager
async def open_pair() -> AsyncIterator[ChainPair]:
    world = _make_world()
    identity, writer = chain_id(world.genesis), SerialWriter()
    with (
        tempfile.TemporaryDirectory(prefix="aios-bench-execute-") as folder,
        ChainStore.open(Path(folder) / "made", identity, sync=False) as made,
        ChainStore.open(Path(folder) / "followed", identity) as followed,
    ):
        source = await open_chain(world.genesis, made, writer)
        yield ChainPair(world, source, await open_chain(world.genesis, followed, writer))


async def time_transfers(pair: ChainPair, blocks: int) -> dict[str, list[float]]:
    """By phase: the seconds of each block, after one for warm-up."""
    rng = random.Random(SEED)
    seconds: dict[str, list[float]] = {"check": [], "execute": [], "commit": []}
    for number in range(blocks + 1):
        recipients = rng.choices(pair.world.recipients, k=TRANSFERS)
        _, took = await pair.block(Transfer(recipient, AMOUNT) for recipient in recipients)
        for phase, took_s in zip(seconds, took, strict=True):
            seconds[phase] += [took_s] if number else []
    return seconds


def transfer_figures(seconds: dict[str, list[float]]) -> dict[str, float]:
    whole = median([sum(parts) for parts in zip(*seconds.values(), strict=True)])
    whole = require(whole, "at least one block is measured")
    figures = {"transfers_per_s": TRANSFERS / whole}
    for phase, samples in seconds.items():
        figures[f"{phase}_us_per_transfer"] = 1e6 * (median(samples) or 0) / TRANSFERS
    return {name: round(value, 2) for name, value in figures.items()}


def _make_world() -> BenchChain:
    founder = make_validator_keys()
    senders = [generate_key() for _ in range(ACCOUNTS)]
    params = params_of("testnet")
    genesis = make_genesis(
        "bench-execute", params, (founder,), {key.address: BALANCE for key in senders}
    )
    seed = beacon_seed(founder.validator.secret, genesis.network)
    beacon = beacon_chain(seed, params.beacon_chain_length)
    rng = random.Random(SEED)
    recipients = [Address(rng.randbytes(20)) for _ in range(RECIPIENTS)]
    return BenchChain(genesis, founder.validator, beacon, senders, recipients)


async def build_next(
    chain: Chain, leader: KeyPair, beacon: BeaconChain, transactions: Sequence[CheckedTransaction]
) -> Candidate:
    """Build the next block of the first epoch, with as many transactions as fit."""
    ancestry = chain.ancestry(chain.tip.hash)
    with chain.state() as state:
        position = read_beacon_position(state, leader.address, Epoch(0))
    position = require(position, "the founder is registered")
    slot = Slot(
        Epoch(0),
        View(ancestry.height + 1),
        Millis(chain.tip.timestamp_ms + chain.params.block_interval_ms),
        leader.address,
        beacon.reveal(position.reveals),
    )
    candidate, rejected = await chain.build(ancestry, slot, transactions)
    invariant(not rejected, "every transaction can be included")
    return candidate


def certify(chain: Chain, validators: Sequence[KeyPair], candidate: Candidate) -> Certificate:
    """Let the whole committee vote that a block is final."""
    header = candidate.block.header
    ballot = Ballot(VoteKind.FINALIZE, header.epoch, header.view, candidate.hash)
    digest, keys = ballot_digest(chain.chain_id, ballot), {key.address: key for key in validators}
    with chain.state() as state:
        committee = read_committee(state, header.epoch)
    committee = require(committee, "the epoch has its committee")
    votes = [
        Vote(ballot, seat, keys[member.address].sign_digest(digest))
        for seat, member in enumerate(committee.members)
    ]
    return require(assemble_certificate(Roster(committee), votes), "all are a quorum")


async def _follow(
    chain: Chain, candidate: Candidate, certificate: Certificate
) -> tuple[float, float, float]:
    """Returns the seconds to check, to execute and to commit."""
    block, begun = candidate.block, time.perf_counter()
    checked = tuple(
        check_transaction(raw, chain.chain_id, RULEBOOK.vocabulary) for raw in block.transactions
    )
    are_checked = time.perf_counter()
    await chain.execute(block, checked)
    is_executed = time.perf_counter()
    await chain.finalize([candidate.hash], certificate)
    is_final = time.perf_counter()
    return are_checked - begun, is_executed - are_checked, is_final - is_executed
