"""Seeded damage to what a worker delivers: to its bytes, or to one value of its JSON or CBOR."""

import struct
from random import Random

POISON = b'{"finish_reason":"stop","input_tokens":1.5,"output_tokens":1%s,"text":""}' % (b"0" * 400)
"""A chat whose counts of tokens cannot be added."""
_WORDS = (
    *(struct.pack("<f", it) for it in (float("nan"), float("inf"), -float("inf"), 3e38, -0.0)),
    *(struct.pack("<d", it) for it in (float("nan"), float("inf"), 1e308, 5e-324, -0.0, 1.0)),
    *(struct.pack("<i", it) for it in (0, 1, 2, -1, 1 << 20, 2**31 - 1, -(2**31))),
)
_NUMBERS = (0, 1, 2, 3, -1, 255, 2**20, 2**26, 2**32, 2**53 + 1, 2**62, -(2**62), 2**63 - 1)
CBOR_VALUES = (*_NUMBERS, None, True, "", "é", "|<&\0\n", "auc", "loss", b"", b"\xff" * 8, [], [[]])


def damage_bytes(data: bytes, chance: Random) -> bytes:
    at = chance.randrange(len(data) + 1)
    word, aligned = chance.choice(_WORDS), at - at % 4
    return chance.choice(
        [
            data[:at],
            data + data[at:],
            data[:at] + chance.randbytes(1) + data[at + 1 :],
            chance.randbytes(len(data)),
            (word * len(data))[: len(data)],
            *[(data[:aligned] + word + data[aligned + len(word) :])[: len(data)]] * 3,
        ]
    )


def damage_value(value, chance: Random, others=CBOR_VALUES):
    """Replace, drop or repeat one of its inner values. others: what it may become."""
    if isinstance(value, dict) and value and chance.random() < 0.95:
        name = chance.choice(sorted(value))
        if chance.random() < 0.1:
            return {key: own for key, own in value.items() if key != name}
        return value | {name: damage_value(value[name], chance, others)}
    if isinstance(value, list) and value and chance.random() < 0.95:
        at = chance.randrange(len(value))
        if chance.random() < 0.1:
            return chance.choice([value[:at], value + value[at:], value[::-1]])
        return [*value[:at], damage_value(value[at], chance, others), *value[at + 1 :]]
    if isinstance(value, bytes) and chance.random() < 0.9:
        return damage_bytes(value, chance)
    return chance.choice(others)
