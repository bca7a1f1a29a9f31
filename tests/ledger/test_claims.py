"""Actions that name a key or a node: nobody may gain by naming that of somebody else.

A new field of this kind fails here, until somebody has thought about a false claim.
"""

import re
from collections.abc import Iterator
from dataclasses import is_dataclass
from typing import Any, Final, get_args, get_type_hints

from p2p_aios.ledger.chapters import RULEBOOK

CLAIMS: Final = {
    "AcceptInvitation.ticket": "its key signs the sender's address",
    "ClaimNode.peer_id": "its key signs the sender's address",
    "ClaimNode.peer_proof": "this signature",
    "InviteMember.ticket": "only validators invite, and any of them could revoke it anyway",
    "RevokeInvitation.ticket": "any validator with a seat may revoke any invitation",
    "Grant.reader": "a gift: it binds the reader to nothing",
    "JoinStudy.signer": "the other sites check that it is the key of the sender",
    "OfferStudies.signer": "a submitter checks that it is the key of the site",
    "SignResult.signer": "it must be the key of the sender",
    "OfferStorage.node": "reserves nothing; readers try all addresses that are named for a peer",
    "RegisterAgent.public_key": "it must be the key of the sender",
    "Voucher.payer": "the voucher has its signature",
    "RegisterValidator.peer_id": "its key signs the sender's address",
    "RegisterValidator.peer_proof": "this signature",
    "RegisterValidator.public_key": "it signs the transaction",
    "RegisterWorker.home": "reserves nothing; a worker that is not there misses its own work",
    "RevokeGrants.readers": "only for the sender's own file",
    "WorkerContact.key": "it must be the key of the sender",
    "WorkerContact.node": "reserves nothing; a worker whose outputs are not there is fined",
    "Accusation.node": "reserves nothing; a buyer whose evidence is not there pays",
}


def claims_in(kind: Any) -> Iterator[str]:
    for part in get_args(kind):
        yield from claims_in(part)
    if isinstance(kind, type) and is_dataclass(kind):
        for name, hint in get_type_hints(kind).items():
            if "PublicKey" in repr(hint) or re.search("peer|node|home|url", name):
                yield f"{kind.__name__}.{name}"
            yield from claims_in(hint)


def test_every_named_key_and_node_has_an_answer_to_false_claims() -> None:
    actions = [rule.action for chapter in RULEBOOK.chapters for rule in chapter.rules]
    assert {claim for action in actions for claim in claims_in(action)} == CLAIMS.keys()
