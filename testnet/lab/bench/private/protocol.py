"""All steps of a masked round in one process, and their processor time beside Flower's SecAgg+."""

import os
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import numpy as np

import testnet.lab.bench.peers
from compute.exact.quantize import Int32s
from compute.planning.api import choose_masking
from compute.privacy.masks import GroupMember, round_context, unmask_sum
from p2p_aios.crypto.shamir import join_secrets
from p2p_aios.errors import Unavailable, invariant
from p2p_aios.system.children import python_command
from p2p_aios.types.masking import MaskedMember
from p2p_aios.units import ZERO_HASH, Address
from testnet.lab.bench.environments import make_environment, run_program
from testnet.lab.bench.learning.rounds import FLOWER

SPARSE_SHARES: Final = 11
"""For Flower with few neighbours: about 2 log2 of 50. A majority of them is the threshold."""
FLOWER_ERROR_MAX: Final = 1e-4
"""Of its mean. It rounds the updates at random."""

SentValues = Mapping[Address, Int32s | None]
"""Of each member of a group. None: it drops out after it has shared its seeds."""
MaskedSum = tuple[list[MaskedMember], list[Int32s]]
"""The members as the panel sees them, and the masked values of those that have stayed."""


def name_members(count: int) -> list[Address]:
    return [Address(bytes([number + 1]) * 20) for number in range(count)]


def mask_group(context: bytes, sent: SentValues, threshold: int) -> MaskedSum:
    """What the members and the chain do. At least `threshold` must stay. Each weighs 1."""
    members = {address: GroupMember(context, address, os.urandom(32)) for address in sent}
    keys = {address: member.keys for address, member in members.items()}
    posted = {address: member.share_seeds(keys, threshold) for address, member in members.items()}
    masked = {a: members[a].mask(own, keys, posted) for a, own in sent.items() if own is not None}
    shares = [members[a].reveal_shares(keys, threshold, posted, masked) for a in masked]
    holders = [number for number, address in enumerate(sent, start=1) if address in masked]
    seeds = join_secrets(holders[:threshold], shares[:threshold])
    places = {address: place for place, address in enumerate(masked)}
    seen = [
        MaskedMember(address, 1, keys[address].mask, seed, places.get(address))
        for address, seed in zip(sent, seeds, strict=True)
    ]
    return seen, list(masked.values())


def mask_singly(context: bytes, sent: SentValues, _threshold: int) -> MaskedSum:
    """As `mask_group`, but fast: without the masks of the pairs, which cancel in the sum."""
    alone = [mask_group(context, {a: own}, 1) for a, own in sent.items() if own is not None]
    return [seen for (seen,), _ in alone], [masked for _, (masked,) in alone]


def measure_masks(contributors: int, parameters: int) -> dict[str, float]:
    """One group, of which as many drop out as its default threshold allows."""
    threshold, random = choose_masking(contributors, 1).threshold, np.random.default_rng(7)
    values = random.integers(-(2**31), 2**31, (threshold, parameters), np.int32)
    dropouts = [None] * (contributors - threshold)
    sent = dict(zip(name_members(contributors), [*dropouts, *values], strict=True))
    context, began_s = round_context(ZERO_HASH, 0), time.process_time()
    group, masked = mask_group(context, sent, threshold)
    masked_s = time.process_time()
    total = unmask_sum(context, group, masked)
    ended_s = time.process_time()
    invariant(np.array_equal(total, values.sum(axis=0, dtype=np.int32)), "the sum is the plain one")
    return {"masked_round_s": ended_s - began_s, "unmasking_s": ended_s - masked_s}


def measure_flower(
    contributors: int, parameters: int, environments: Path | None, report: Callable[[str], None]
) -> dict[str, float]:
    """The same round, and one with few neighbours. Empty if Flower fails."""
    threshold = choose_masking(contributors, 1).threshold
    graphs = {"flower": (contributors, threshold)}
    if contributors > SPARSE_SHARES:
        graphs["flower_sparse"] = (SPARSE_SHARES, SPARSE_SHARES // 2 + 1)
    script, found = Path(*testnet.lab.bench.peers.__path__) / "flower_masks.py", {}
    with TemporaryDirectory(prefix="aios-bench-") as scratch:
        variables = {"FLWR_HOME": scratch, "FLWR_TELEMETRY_ENABLED": "0"}
        try:
            python = make_environment((environments or Path(scratch)) / "flower", FLOWER)
            for name, graph in graphs.items():
                sizes = map(str, (contributors, parameters, contributors - threshold, *graph))
                command = python_command(
                    "compute.cluster.parent_watch", "", "--", python, "-P", script, *sizes
                )
                printed = run_program(command, variables, Path(scratch)).printed
                invariant(printed["sum_error"] < FLOWER_ERROR_MAX, "Flower has found the mean")
                found[name] = printed["masked_round_s"]
                report(f"{name}: {found[name]:.2f} s")
        except Unavailable as error:
            report(f"without flower: {error.message}")
    return found
