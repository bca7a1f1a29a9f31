"""The records of the chain's progress, of validators, their backers, and committees."""

from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.crypto.keys import address_of
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.table import Count, table
from p2p_aios.types.committee import Committee, PeerIdBytes
from p2p_aios.units import Address, Amount, Epoch, Hash, Height, PublicKey, Sum

FAULT_EPOCHS_MAX: Final = 1024
"""Largest number of epochs in a validator's list of faults, and so of `evidence_epochs`."""
VALIDATORS_MAX: Final = 256
"""Places for validators, seated or not. If all are taken, a higher bond gets one: see
`ledger.registry.registration`."""
DEPARTURES_MAX: Final = 1024
"""Largest number of validators whose bonds are returned at the end of one epoch."""

_NO_INFLUENCE: Final = Sum(0)


@dataclass(frozen=True, slots=True)
class ChainState:
    """The progress of the chain."""

    height: Height
    mix: Hash
    """Beacon mix after the block at this height."""
    crowded: Count
    """Number of blocks so far that may have had no space for another transaction."""
    is_hiring: bool
    """Whether the next block must look for workers: there is a new job, or a new free place."""


@dataclass(frozen=True, slots=True)
class Validator:
    address: Address
    """Address of the validator key."""
    owner: Address
    """Account that receives its rewards."""
    public_key: PublicKey
    peer_id: PeerIdBytes
    anchor: Hash
    """Last element of the current hash chain for the beacon."""
    head: Hash
    """Last revealed element, or the anchor. The next one is its sha256 preimage."""
    reveals: Count
    """Number of elements revealed since the anchor."""
    next_anchor: Hash | None
    """Anchor of the next hash chain, if one is registered."""
    next_anchor_epoch: Epoch
    """First epoch in which `next_anchor` is active. 0 if there is none."""
    proposed: Count
    """Number of blocks that it has proposed in the current epoch."""
    faults: Count
    """Number of recorded equivocations."""
    fault_epochs: Annotated[tuple[Epoch, ...], Size(0, FAULT_EPOCHS_MAX)]
    """Epochs with a recorded fault, ascending. Only those for which evidence is still accepted."""
    wrong_attestations: Count
    """Number of attestations that differed from the settled result."""
    bond: Amount
    is_active: bool
    """Whether it can get new seats. False after it has retired or contradicted itself."""
    influence: Sum
    """Its own influence and that of its backers, in growing units: see `ledger.shares.influence`. 0
    if it is not active."""
    silent_epochs: Count = 0
    """Epochs in a row in which it had a seat and proposed no block."""
    is_away: bool = False
    """Whether its node is probably off: see `ledger.registry.absence`."""


def new_validator(
    public_key: PublicKey,
    owner: Address,
    peer_id: PeerIdBytes,
    anchor: Hash,
    bond: Amount,
    influence: Sum = _NO_INFLUENCE,
) -> Validator:
    """A validator at the beginning of its only term."""
    return Validator(
        address_of(public_key),
        owner,
        public_key,
        peer_id,
        anchor=anchor,
        head=anchor,
        reveals=0,
        next_anchor=None,
        next_anchor_epoch=Epoch(0),
        proposed=0,
        faults=0,
        fault_epochs=(),
        wrong_attestations=0,
        bond=bond,
        is_active=True,
        influence=influence,
    )


@dataclass(frozen=True, slots=True)
class ValidatorIndex:
    addresses: Annotated[tuple[Address, ...], Size(1, VALIDATORS_MAX)]
    """All active validators, ascending."""


@dataclass(frozen=True, slots=True)
class PeerClaim:
    """Each peer id belongs to one validator. Otherwise, somebody could register that of another one
    and get its messages."""

    validator: Address


@dataclass(frozen=True, slots=True)
class Departures:
    addresses: Annotated[tuple[Address, ...], Size(1, DEPARTURES_MAX)]
    """Retired validators whose bonds are returned at the end of an epoch."""


CHAIN: Final = table(b"\x00", ChainState, remembered=4)
VALIDATORS: Final = table(b"\x03", Validator, holds=lambda validator: validator.bond, remembered=16)
"""By address of the validator key."""
VALIDATOR_INDEX: Final = table(b"\x04", ValidatorIndex)
COMMITTEES: Final = table(b"\x05", Committee, remembered=4)
"""By `epoch_key`."""
PEER_CLAIMS: Final = table(b"\x1a", PeerClaim)
"""By peer id."""
DEPARTURES: Final = table(b"\x13", Departures)
"""By `epoch_key`."""


def epoch_key(epoch: int) -> bytes:
    return epoch.to_bytes(8, "big")
