"""Protocol parameters and their presets.

They are part of the genesis, and so of the chain id. Two nodes with different parameters are on
different chains. Limits that only protect a process (queues, time-outs) are defined where they are
used.
"""

from dataclasses import dataclass, replace
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.units import AIOS, FIXED_ONE, Amount, Fixed, Millis

ROOM_TRANSACTIONS: Final = 128
"""Every leader can include this many transactions. If a block has fewer, it had space for more."""
PositiveCount = Annotated[int, Range(1, 2**32)]


KINDS_COUNT: Final = 7
"""Number of kinds of contribution."""


@dataclass(frozen=True, slots=True)
class KindTerms:
    """What the community gives for one kind of contribution (paper §2.2)."""

    share: Fixed
    """Largest part of an epoch's rewards. What all shares leave over goes to the treasury."""
    value: Fixed
    """v_k of eq. (2): the value of one unit of work."""


ContributionTerms = Annotated[tuple[KindTerms, ...], Size.exactly(KINDS_COUNT)]


@dataclass(frozen=True, slots=True)
class Params:
    """Values on which all validators must agree."""

    epoch_blocks: PositiveCount
    """Blocks in an epoch (paper §7.2: 1200, about ten minutes)."""
    era_epochs: PositiveCount
    """Epochs in an era, after which rewards halve (paper §7.2: four years)."""
    block_interval_ms: Millis
    """Minimum time between two blocks (paper §7.2: half a second)."""
    block_bytes_max: PositiveCount
    """Largest total weight of the transactions of a block: their bytes, and more for much work."""
    block_transactions_max: PositiveCount
    """Largest number of transactions in a block."""
    transaction_bytes_max: PositiveCount
    """Largest weight of a transaction."""
    transaction_lifetime_blocks: PositiveCount
    """Largest distance between a block and the last height of a transaction in it."""
    delta_ms: Millis
    """Δ of consensus: the assumed time of a message. Time-outs are multiples of it."""
    delta_max_ms: Millis
    """Largest Δ. It doubles with each view that fails."""
    clock_skew_ms: Millis
    """If a block's timestamp is further ahead of a validator's clock, the validator waits."""
    silent_views: PositiveCount
    """If a leader was silent for this many views, its view is given up at once."""
    unfinalized_blocks_max: PositiveCount
    """If more blocks are not final, leaders propose empty blocks."""
    evidence_epochs: PositiveCount
    """Number of epochs for which evidence against a validator is accepted."""
    committee_seats_max: PositiveCount
    founding_epochs: PositiveCount
    """The founders start with the influence of so many epochs of rewards. With a constant income,
    influence never exceeds that of 5,817 epochs."""
    beacon_chain_length: PositiveCount
    """Number of reveals in one beacon chain."""
    fee_base: Amount
    """Fixed part of the minimum fee of a transaction."""
    fee_per_byte: Amount
    work_price: Amount
    """Price of 2^20 steps of work of the panel. Each round pays it to the reserve."""
    worker_bond_min: Amount
    """Minimum bond of a worker."""
    validator_bond_min: Amount
    """Minimum bond of a validator. It is lost if the validator contradicts itself."""
    contributions: ContributionTerms
    """What the community gives for each kind of contribution, in the order of
    `types.contribution.Kind`."""
    blob_bytes_max: PositiveCount
    """Largest size of a blob."""
    challenge_blocks: PositiveCount
    """For this many blocks, the blobs of a settled round are kept, so that anyone can check it."""
    task_rounds_max: PositiveCount
    task_seats_max: PositiveCount
    window_blocks_max: PositiveCount
    """Longest window of a task or job."""
    reveal_blocks_min: PositiveCount
    """Shortest window for the REVEAL phase of a task. A contributor that cannot reveal in time
    loses its bond, so a submitter must not make this window too short."""
    attest_blocks_min: PositiveCount
    """Shortest window for the ATTEST phase. Without attestations in time, all updates are public,
    but none is paid."""


ADJUSTABLE: Final = frozenset(
    {
        "work_price",
        "worker_bond_min",
        "validator_bond_min",
        "contributions",
        "task_rounds_max",
        "task_seats_max",
        "window_blocks_max",
        "reveal_blocks_min",
        "attest_blocks_min",
    }
)
"""Parameters that a running chain can change. Only the rules of chapters read them. Nodes read the
others from the genesis, also outside a block's execution."""

MAINNET: Final = Params(
    epoch_blocks=1200,
    era_epochs=210_000,
    block_interval_ms=Millis(500),
    block_bytes_max=512 * 1024,
    block_transactions_max=4096,
    transaction_bytes_max=64 * 1024,
    transaction_lifetime_blocks=1200,
    delta_ms=Millis(300),
    delta_max_ms=Millis(8000),
    clock_skew_ms=Millis(250),
    silent_views=10,
    unfinalized_blocks_max=32,
    evidence_epochs=100,
    committee_seats_max=64,
    founding_epochs=5817,
    beacon_chain_length=1 << 20,
    fee_base=Amount(AIOS // 1000),
    fee_per_byte=Amount(AIOS // 1_000_000),
    work_price=Amount(AIOS // 10_000),
    worker_bond_min=Amount(10 * AIOS),
    validator_bond_min=Amount(500 * AIOS),
    contributions=(
        KindTerms(share=Fixed(200_000_000), value=Fixed(FIXED_ONE)),
        KindTerms(share=Fixed(100_000_000), value=Fixed(250_000_000)),
        KindTerms(share=Fixed(150_000_000), value=Fixed(750_000_000)),
        KindTerms(share=Fixed(150_000_000), value=Fixed(750_000_000)),
        KindTerms(share=Fixed(50_000_000), value=Fixed(FIXED_ONE)),
        KindTerms(share=Fixed(50_000_000), value=Fixed(FIXED_ONE)),
        KindTerms(share=Fixed(200_000_000), value=Fixed(FIXED_ONE)),
    ),
    blob_bytes_max=64 << 20,
    challenge_blocks=2 * 1200,
    task_rounds_max=10_000,
    task_seats_max=256,
    window_blocks_max=1200,
    reveal_blocks_min=8,
    attest_blocks_min=16,
)

PRESETS: Final = {
    "mainnet": MAINNET,
    "testnet": replace(MAINNET, beacon_chain_length=1 << 18),
    "fast": replace(
        MAINNET,
        epoch_blocks=40,
        beacon_chain_length=1 << 16,
        challenge_blocks=4 * 1200,
        founding_epochs=20,
    ),
}
"""Parameter sets by name, for `aios testnet up --preset` and genesis files."""
