"""Actions of agents and of their callers."""

from dataclasses import replace

from p2p_aios.crypto.hashing import sha256
from p2p_aios.types.agents import (
    AgentKind,
    AgentListing,
    CollectVoucher,
    RegisterAgent,
    Voucher,
    voucher_digest,
)
from p2p_aios.types.answers import AnswerClaim, DisputeAnswer, Skill
from p2p_aios.units import AIOS, ZERO_HASH
from tests.ledger.world import cid

LISTING = AgentListing("https://hub.example:8700", AgentKind.DECISION, ZERO_HASH)
PRICE, BOND = AIOS // 100, 100 * AIOS + 1
INPUT, OUTPUT = b'{"age":39}', sha256(b"output")
CLAIM = AnswerClaim(
    1, "loans", 1, 1, None, cid("w"), cid("f"), Skill.DECIDE, 0, 0, sha256(INPUT), OUTPUT, 1, True
)


def entry(owner, **changes):
    return replace(
        RegisterAgent("loans", 1, None, PRICE, BOND, owner.public_key, LISTING), **changes
    )


def collection(chain, payer, total, agent=1):
    signature = payer.sign_digest(voucher_digest(chain, agent, total))
    return CollectVoucher(Voucher(agent, total, payer.public_key, signature))


def disputing(chain, signer, **changes):
    claim = replace(CLAIM, **changes)
    return DisputeAnswer(claim, signer.sign_digest(claim.digest(chain)), INPUT)
