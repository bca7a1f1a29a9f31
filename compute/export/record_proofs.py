"""Proofs of records that need no node: state root → header → certificate → committees → genesis.

A chain that is too old for this, or whose node has forgotten its first committees, gives proofs
that begin at the current committee. The checks are those of the light client (`sdk.proofs`),
without its clock: a folder does not expire.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Annotated, Final, Protocol

from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since
from p2p_aios.consensus.committee import last_height
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.records import StudyStep
from p2p_aios.sdk import Client
from p2p_aios.sdk.proofs import Trusted, check_finality, check_succession, trust_genesis
from p2p_aios.trie.roots import verify_record
from p2p_aios.types.block import Header
from p2p_aios.types.committee import Committee, is_quorum
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.proof import FinalityProof, StateKey, TrieNodes
from p2p_aios.types.studies import ROUND_STEPS_MAX
from p2p_aios.units import Epoch, Height, PublicKey

HANDOVERS_MAX: Final = 512
"""Largest number of epochs from the genesis to the proven block."""
PROOFS_BYTES_MAX: Final = 256 << 20


@dataclass(frozen=True, slots=True)
class CommitteeHandover:
    """Proof of the next committee."""

    finality: FinalityProof
    """Of the last block of the epoch before."""
    following: Committee


@dataclass(frozen=True, slots=True)
class RecordPath:
    """The trie nodes that lead to a record, and contain it."""

    key: StateKey
    nodes: TrieNodes


@dataclass(frozen=True, slots=True)
class ModelProofs:
    """The proofs of a model with its task, or of a study."""

    genesis: Genesis
    first: Committee
    """The committee with which the checks begin. That of epoch 0 follows from the genesis."""
    handovers: Annotated[tuple[CommitteeHandover, ...], Size(0, HANDOVERS_MAX)]
    finality: FinalityProof
    records: Annotated[tuple[RecordPath, ...], Size(1, 1 << 20)]
    """After the block of `finality`."""
    steps: Annotated[tuple[StudyStep, ...], Size(0, ROUND_STEPS_MAX), Since(6)] = ()
    """Those of a study with rounds, which has too many for a path to each. The sites' signatures
    bind them, except for their heights."""


class Certified(Protocol):
    @property
    def header(self) -> Header: ...
    @property
    def committees(self) -> tuple[Committee, ...]: ...
    @property
    def signers(self) -> frozenset[PublicKey]: ...


@dataclass(frozen=True, slots=True)
class CertifiedState:
    """Proven records and their block. They are right if `committees[0]` is right."""

    state: State
    header: Header
    committees: tuple[Committee, ...]
    signers: frozenset[PublicKey]


async def prove_records(
    client: Client,
    first_key: bytes,
    find_keys: Callable[[Height], Awaitable[list[bytes]]],
    *,
    from_genesis: bool = True,
) -> ModelProofs:
    """find_keys: the further keys, at the height at which the first one is proven."""
    chain, genesis = await client.chain()
    newest = await client.prove_state(first_key)
    height = newest.finality.headers[0].height
    records = [RecordPath(newest.key, newest.nodes)]
    for key in await find_keys(height):
        if key != newest.key:
            records.append(RecordPath(key, (await client.prove_state(key, height)).nodes))
    committee = await client.committee(newest.finality.certificate.ballot.epoch)
    check_finality(committee, chain, newest.finality)
    way = await _fetch_way(client, genesis, committee.epoch) if from_genesis else None
    first, handovers = way or (committee, ())
    return ModelProofs(genesis, first, handovers, newest.finality, tuple(records))


def check_records(proofs: ModelProofs) -> CertifiedState:
    """Raises Invalid: `committee_unproven`, and the codes of wrong proofs."""
    founding = trust_genesis(proofs.genesis)
    if proofs.first.epoch == 0 and proofs.first.members != founding.committee.members:
        raise Invalid("committee_unproven", "the first committee is not that of the genesis")
    trusted = Trusted(founding.chain_id, founding.epoch_blocks, proofs.first, founding.timestamp_ms)
    committees = [trusted.committee]
    for handover in proofs.handovers:
        trusted = check_succession(trusted, committees[-1], handover.following, handover.finality)
        committees.append(trusted.committee)
    header = check_finality(trusted.committee, trusted.chain_id, proofs.finality)
    members = trusted.committee.members
    signers = frozenset(members[seat].public_key for seat in proofs.finality.certificate.seats)
    state = State(_ProvenRecords(header, proofs.records))
    return CertifiedState(state, header, tuple(committees), signers)


def list_unproven(trusts: str) -> tuple[str, ...]:
    """What a check lacks if `find_anchor` has given this, and how to get it."""
    why = (
        "only the folder names its validators, and anybody can forge that. Get a checkpoint from a "
        "node that you trust, with `aios node checkpoint --out FILE`, and give --checkpoint FILE"
    )
    return (why,) if trusts == "folder" else ()


def find_anchor(proven: Certified, trusted: Trusted | None) -> str:
    """Raises Invalid(`committee_unproven`) if the proofs do not go together with `trusted`."""
    is_from_genesis = proven.committees[0].epoch == 0
    if trusted is None:
        return "genesis" if is_from_genesis else "folder"
    if trusted.chain_id != proven.header.chain_id:
        raise Invalid("committee_unproven", "the checkpoint is of another chain than the folder")
    members = {committee.epoch: committee.members for committee in proven.committees}
    epoch = trusted.committee.epoch
    if members.get(epoch) == trusted.committee.members:
        return "checkpoint"
    if epoch not in members and is_from_genesis:
        return "genesis"
    # Honest validators finalize only blocks of the real chain, in whichever epoch.
    weights = {member.public_key: member.weight for member in trusted.committee.members}
    signed = sum(weights.get(key, 0) for key in proven.signers)
    if epoch not in members and is_quorum(signed, sum(weights.values())):
        return "checkpoint"
    raise Invalid(
        "committee_unproven", f"the proofs do not have the checkpoint's committee of epoch {epoch}"
    )


def confirm_anchor(
    proven: Certified, trusted: Trusted | None, subject: str, ask_node: Callable[[], str] | None
) -> str:
    """As `find_anchor`, but a node can prove finished records to any later committee.

    ask_node: has them proven again, and says how they differ, if at all.
    """
    try:
        return find_anchor(proven, trusted)
    except Invalid as fault:
        if ask_node is None or trusted is None or trusted.chain_id != proven.header.chain_id:
            raise
        try:
            why = ask_node()
        except (Invalid, Unavailable) as failure:
            why = f"no node has proven the {subject} instead: {failure.message}"
        if why:
            raise Invalid("committee_unproven", f"{fault.message}, and {why}") from None
        return "checkpoint"


async def _fetch_way(
    client: Client, genesis: Genesis, last: Epoch
) -> tuple[Committee, tuple[CommitteeHandover, ...]] | None:
    """The first committee and the proofs of all others up to `last`. None if they cannot be had."""
    if last > HANDOVERS_MAX:
        return None
    try:
        # Not `client.committee`: one that checks refuses epochs before its checkpoint.
        first, *others = [
            await client.request("committee.get", Committee, epoch=epoch)
            for epoch in range(last + 1)
        ]
        blocks = genesis.params.epoch_blocks
        ends = [await client.prove_block(last_height(Epoch(n), blocks)) for n in range(last)]
    except Unavailable as fault:
        if fault.has(Trait.GONE):
            return None
        raise
    return first, tuple(map(CommitteeHandover, ends, others))


class _ProvenRecords:
    """A state of which only some records are known."""

    def __init__(self, header: Header, records: tuple[RecordPath, ...]) -> None:
        self._header = header
        self._nodes = {record.key: record.nodes for record in records}

    def get(self, key: bytes, /) -> bytes | None:
        if key not in self._nodes:
            why = "the proof of the task, a round, a model or a study is missing"
            raise Invalid("proof_off_topic", why)
        return verify_record(self._header, key, self._nodes[key])
