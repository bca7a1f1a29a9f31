"""Who takes part in a trial: honest contributors, and the identities of attackers."""

from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Final

import numpy as np
import numpy.typing as npt

from compute.models.local_data import Labels, LocalData
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.node.genesis import ValidatorKeys, make_genesis
from p2p_aios.params import PRESETS
from p2p_aios.types.genesis import Genesis
from p2p_aios.units import AIOS, Amount, Millis
from testnet.data.partition import dirichlet_split, similarity_split
from testnet.lab.attack.subject import subject_of
from testnet.lab.attack.trial import ABSENT, Trial, attack_of
from testnet.lab.strategies.catalogue import SPLIT

PARAMS: Final = replace(PRESETS["fast"], beacon_chain_length=1 << 14)
CAPITAL: Final = Amount(SPLIT * PARAMS.worker_bond_min)
"""Bond of a contributor. It is enough for several identities."""
FUNDS: Final = Amount(1_000 * AIOS)
"""For bonds and fees. Only `CAPITAL` counts as capital."""
BEGINNING: Final = Millis(1_700_000_000_000)


@dataclass(frozen=True, slots=True)
class Participant:
    """A worker on the chain."""

    key: KeyPair
    data: LocalData
    bond: Amount
    owner: int
    """Number of the contributor that it belongs to. The attackers have the highest numbers."""
    is_hostile: bool


def key_of(name: str) -> KeyPair:
    """The same key for the same name, so that a trial can be repeated."""
    return KeyPair.from_secret(sha256(f"aios/attack/{name}".encode()).digest())


VALIDATOR: Final = key_of("validator")
SUBMITTER: Final = key_of("submitter")


def identities_of(trial: Trial) -> tuple[Participant, ...]:
    """All workers of a trial, the honest ones first. Raises Invalid(`spread_malformed`)."""
    attack = attack_of(trial)
    train = subject_of(trial).train
    found = []
    for owner, rows in enumerate(_split(train.y, trial)):
        is_hostile = owner >= trial.honest
        if is_hostile and trial.attack == ABSENT:
            break
        count = attack.identities if is_hostile else 1
        for number in range(count):
            mine = rows[number::count] if attack.is_data_divided else rows
            found.append(
                Participant(
                    key_of(f"{owner}/{number}"),
                    LocalData(train.x[mine], train.y[mine]),
                    Amount(CAPITAL // count),
                    owner,
                    is_hostile,
                )
            )
    return tuple(found)


def genesis_of(identities: tuple[Participant, ...]) -> Genesis:
    """A chain on which they, the submitter and the only validator have coins."""
    keys = ValidatorKeys(key_of("owner"), VALIDATOR, key_of("peer"))
    funded = [SUBMITTER, *(identity.key for identity in identities)]
    balances = {key.address: FUNDS for key in funded} | {SUBMITTER.address: Amount(100 * FUNDS)}
    return replace(make_genesis("attack", PARAMS, (keys,), balances), timestamp_ms=BEGINNING)


def _split(labels: Labels, trial: Trial) -> list[npt.NDArray[np.int64]]:
    spread, parts, seed = trial.spread, trial.honest + trial.hostile, trial.seed
    kind, _, value = spread.partition(":")
    try:
        strength = float(value)
    except ValueError:
        kind = ""
    if kind == "dirichlet" and strength > 0:
        return dirichlet_split(labels, parts, strength, seed)
    if kind == "gamma" and 0 <= strength <= 1:
        return similarity_split(labels, parts, strength, seed)
    raise Invalid(
        "spread_malformed", f"{spread!r} is neither dirichlet:ALPHA nor gamma:SHARE (0 to 1)"
    )
