"""Entries of founders whose keys anyone can make again."""

from dataclasses import replace

from p2p_aios.crypto.hashing import sha256
from p2p_aios.node.founding import make_charter, sign_claim
from p2p_aios.node.genesis import ValidatorKeys
from p2p_aios.types.founding import ROLES, FounderClaim
from p2p_aios.units import AIOS
from tests.ledger.world import key

CHARTER = make_charter("clinics", "fast", 5000 * AIOS, is_closed=True)
CREATED_MS = 1_700_000_000_000


def keys_of(number):
    return ValidatorKeys(*(key(f"{role} of founder {number}") for role in ROLES))


def entry_of(number, keys=None, **changes):
    """Signed, with these changes to its claim."""
    keys = keys or keys_of(number)
    claim = FounderClaim(
        f"Clinic {number}",
        f"/ip4/127.0.0.1/tcp/{9000 + number}",
        CREATED_MS + number,
        *(getattr(keys, role).public_key for role in ROLES),
        sha256(b"anchor %d" % number),
        CHARTER,
    )
    return sign_claim(keys, replace(claim, **changes))
