"""Checks the proofs of a node with a trusted committee. All functions are pure.

A proof leads from the value through a trie to its root in a header, then through headers
to one with a certificate, and from there to the committee's signatures. Each committee proves the
next one: `Header.committee_hash` covers the committee of its epoch and the members of the next one.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range
from p2p_aios.codec.versions import Since
from p2p_aios.consensus.committee import verify_certificate
from p2p_aios.errors import Invalid, Trait, marking
from p2p_aios.ledger.genesis import check_genesis, founding_committee
from p2p_aios.trie.roots import verify_record
from p2p_aios.types.block import Header, block_hash, transactions_root
from p2p_aios.types.committee import Committee, committee_hash
from p2p_aios.types.genesis import Genesis, chain_id
from p2p_aios.types.proof import FinalityProof, StateProof
from p2p_aios.types.receipt import receipts_root
from p2p_aios.types.transaction import transaction_id
from p2p_aios.types.views import BlockSummary, BlockView
from p2p_aios.types.vote import VoteKind
from p2p_aios.units import Epoch, Hash, Millis

TRUSTING_MS: Final = Millis(14 * 24 * 3600 * 1000)
"""How long a committee is trusted. Validators that have left long ago have nothing to lose
if they sign a false history."""


@dataclass(frozen=True, slots=True)
class Trusted:
    """A trusted committee, with which checks start. It does not come from the node that is checked.

    It comes from the genesis or from a checkpoint. If the chain is older than TRUSTING_MS, a
    checkpoint is needed.
    """

    chain_id: Hash
    epoch_blocks: Annotated[int, Range(1, 2**32)]
    committee: Committee
    timestamp_ms: Millis
    """Timestamp of the block that proves this committee, or of the genesis. The committee is
    trusted for TRUSTING_MS after this time."""
    is_lasting: Annotated[bool, Since(3)] = False
    """Whether it is trusted without this limit. The members of a private network rely on who its
    validators are, and not on bonds that they could lose."""


def trust_genesis(genesis: Genesis) -> Trusted:
    """The committee of epoch 0. Raises Invalid as `check_genesis`."""
    check_genesis(genesis)
    return Trusted(
        chain_id(genesis),
        genesis.params.epoch_blocks,
        founding_committee(genesis, Epoch(0)),
        genesis.timestamp_ms,
    )


@marking(Trait.UNPROVEN)
def check_finality(committee: Committee, chain: Hash, proof: FinalityProof) -> Header:
    """Check that the first header is final, and return it. Raises Invalid: `proof_unlinked`,
    `proof_uncertified`, and as `verify_certificate`."""
    for older, newer in pairwise(proof.headers):
        if newer.parent != block_hash(older) or newer.height != older.height + 1:
            raise Invalid(
                "proof_unlinked", f"header {newer.height} does not follow the previous one"
            )
    if any(header.chain_id != chain for header in proof.headers):
        raise Invalid("proof_unlinked", "a header belongs to another chain")
    last, ballot = proof.headers[-1], proof.certificate.ballot
    if ballot.kind is not VoteKind.FINALIZE or ballot.block != block_hash(last):
        raise Invalid("proof_uncertified", f"the certificate does not finalize block {last.height}")
    if last.epoch != ballot.epoch:
        raise Invalid("proof_uncertified", "the certificate and its block have different epochs")
    verify_certificate(committee, chain, proof.certificate)
    return proof.headers[0]


@marking(Trait.UNPROVEN)
def check_value(header: Header, proof: StateProof) -> None:
    """Check that the state after a final block has `proof.value` at `proof.key`.

    Raises Invalid(`proof_value_differs`), and as `verify_record`.
    """
    value = verify_record(header, proof.key, proof.nodes)
    if value != proof.value:
        raise Invalid("proof_value_differs", "the value in the trie differs from the node's answer")


@marking(Trait.UNPROVEN)
def check_block(header: Header, view: BlockView) -> None:
    """Check that `view`, with its transactions, belongs to the block with this final header.

    The certificate in `view` is not checked. Raises Invalid(`proof_block_differs`).
    """
    transactions = view.transactions or ()
    ids = tuple(transaction_id(each.body) for each in transactions)
    parts = {
        "hash": view.hash == block_hash(header) == block_hash(view.header),
        "transactions": transactions_root([schema.encode(t) for t in transactions])
        == header.tx_root,
        "transaction ids": view.transaction_ids == ids,
        "outcome": view.outcome is None
        or receipts_root(view.outcome.receipts, view.outcome.events) == header.receipts_root,
    }
    for part, is_right in parts.items():
        if not is_right:
            raise Invalid("proof_block_differs", f"block {header.height} has another {part}")


@marking(Trait.UNPROVEN)
def check_blocks(last: Header, summaries: Sequence[BlockSummary]) -> None:
    """Check that each header follows the previous one, and that the last one is `last`, which is
    final.

    Raises Invalid: `proof_block_differs`, `proof_unlinked`.
    """
    if any(each.hash != block_hash(each.header) for each in summaries):
        raise Invalid("proof_block_differs", "a hash does not match its header")
    for older, newer in pairwise(summaries):
        if newer.header.parent != older.hash:
            raise Invalid("proof_unlinked", f"block {newer.header.height} has another parent")
    if summaries and summaries[-1].header != last:
        raise Invalid("proof_block_differs", f"block {last.height} differs from the proven one")


@marking(Trait.UNPROVEN)
def check_succession(
    trusted: Trusted, claimed: Committee, following: Committee, proof: FinalityProof
) -> Trusted:
    """The committee after the trusted one. Its members are proven, but its seed is not yet.

    `claimed` is the trusted committee in the node's answer, with its seed. `proof` is for a block
    of its epoch. Raises Invalid(`committee_unproven`), and as `check_finality`.
    """
    known = trusted.committee
    header = check_finality(known, trusted.chain_id, proof)
    if header.epoch != known.epoch:
        raise Invalid("committee_unproven", f"block {header.height} is not in epoch {known.epoch}")
    if (claimed.epoch, claimed.members) != (known.epoch, known.members):
        raise Invalid(
            "committee_unproven", f"the node sent another committee of epoch {known.epoch}"
        )
    if following.epoch != known.epoch + 1:
        raise Invalid("committee_unproven", f"this is not the committee of epoch {known.epoch + 1}")
    if committee_hash(claimed, following.members) != header.committee_hash:
        raise Invalid(
            "committee_unproven", f"block {header.height} has the hash of other committees"
        )
    return replace(trusted, committee=following, timestamp_ms=header.timestamp_ms)


def is_vouched(trusted: Committee, claimed: Committee, proof: FinalityProof) -> bool:
    """Whether the signers of a checked proof have more than 1/3 of the trusted weight.

    Then one of them is honest. This is the skipping verification of Tendermint's light client.
    """
    signers = {claimed.members[seat].public_key for seat in proof.certificate.seats}
    weight = sum(member.weight for member in trusted.members if member.public_key in signers)
    return 3 * weight > sum(member.weight for member in trusted.members)
