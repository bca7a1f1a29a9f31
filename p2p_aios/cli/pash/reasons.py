"""What the reason codes of rewards mean (`ledger.scores.queries`), in one sentence each."""

from typing import Final

NOTHING_PAID: Final = "The chain has not paid its first epoch yet."
REASONS: Final = {
    "paid": "It was paid for its work in epoch {epoch}.",
    "no_work": "It did no work that counts in epoch {epoch}. This costs nothing.",
    "never_contributed": "It has never done any work that counts.",
    "no_pash": "Its work had no value: the measured impact was zero, or its reputation is.",
    "share_of_pool": "It got its part of the pool, in proportion to the Pash.",
    "half_of_pash": "Ordered work earns at most half of what was burned for it.",
    "part_of_bond": "Standing work earns at most 1 % of P, and P is at most the worker's bond.",
    "too_little": "Its part was less than the smallest unit.",
    "forgotten": "The chain keeps the pools of the last 144 epochs.",
}
