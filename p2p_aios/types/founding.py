"""What the founders of a network exchange. None of it is secret."""

from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since
from p2p_aios.crypto.hashing import signing_digest
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.params import Params
from p2p_aios.types.activation import CHAPTERS_MAX, Edition
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.vote import SEATS_MAX
from p2p_aios.units import ZERO_HASH, Amount, Hash, Millis, PublicKey, Signature

ROLES: Final = ("owner", "validator", "peer")
"""The three keys of a founder, in the order of `FounderClaim.keys`."""
NETWORK_BYTES_MAX: Final = 32
FOUNDER_BYTES_MAX: Final = 64

NodePlace = Annotated[str, Size(0, 1024)]
PemCertificates = Annotated[str, Size(0, 1 << 14)]


@dataclass(frozen=True, slots=True)
class Charter:
    """The rules of a new network. All its founders must want the same ones.

    It has the values themselves, not the name of a preset. So founders with different versions of
    AIOS cannot mean different things by it.
    """

    network: Annotated[str, Size(1, NETWORK_BYTES_MAX)]
    balance: Amount
    """What the owner's account of each founder gets."""
    working_balance: Amount
    """What each validator key gets, for fees and bonds."""
    dormant_sat: Annotated[int, Range(0, 21 * 10**14)]
    chapters: Annotated[tuple[Edition, ...], Size(1, CHAPTERS_MAX)]
    params: Params


@dataclass(frozen=True, slots=True)
class FounderClaim:
    """What a founder signs."""

    name: Annotated[str, Size(0, FOUNDER_BYTES_MAX)]
    """How it calls itself. Nothing proves this."""
    address: Annotated[str, Size(1, 300)]
    """Multiaddress of its node, without the peer id."""
    created_ms: Millis
    owner_key: PublicKey
    validator_key: PublicKey
    peer_key: PublicKey
    beacon_anchor: Hash
    charter: Charter
    rpc_url: Annotated[NodePlace, Since(3)] = ""
    """Where members reach its node."""
    certificate: Annotated[PemCertificates, Since(3)] = ""
    """What they trust there, besides the authorities of their systems."""

    @property
    def keys(self) -> tuple[PublicKey, ...]:
        return self.owner_key, self.validator_key, self.peer_key


@dataclass(frozen=True, slots=True)
class FounderEntry:
    claim: FounderClaim
    signatures: Annotated[tuple[Signature, ...], Size.exactly(len(ROLES))]
    """Of `claim_digest`, with each of its keys. So nobody can bring the key of somebody else."""


@dataclass(frozen=True, slots=True)
class Founding:
    """A genesis, with the entries from which it follows."""

    entries: Annotated[tuple[FounderEntry, ...], Size(1, SEATS_MAX)]
    """Ascending by validator key."""
    genesis: Genesis


def claim_digest(claim: FounderClaim) -> Hash:
    """There is no chain id yet: it follows from all claims together."""
    return signing_digest("founder", ZERO_HASH, schema.encode(claim))
