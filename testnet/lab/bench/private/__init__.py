"""`aios bench private`: what masks and a guarantee cost, and what they withstand.

`parts` runs them all: `protocol` (the cryptography of a round), `live` (rounds on a testnet),
`audit`, and `accuracy`, `hostile` and `uneven` (natural sites), which train with `simulation`.
"""

from enum import StrEnum


class PrivatePart(StrEnum):
    """What `aios bench private` can measure."""

    MASKS = "masks"
    FLOWER = "flower"
    ROUNDS = "rounds"
    ACCURACY = "accuracy"
    HOSTILE = "hostile"
    AUDIT = "audit"
    SITES = "sites"
