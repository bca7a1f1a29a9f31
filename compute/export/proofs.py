"""`proofs.cbor`: what ties the weights of a model folder to a chain, without a node.

    weights → their CID in the task's record → state root → header → certificate → committee
    → the committees before it → genesis

A chain that is too old for this, or whose node has forgotten its first committees, gives proofs
that begin at the current committee. The checks are those of the light client (`sdk.proofs`),
without its clock: a folder does not expire.
"""

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

from compute.export.manifest import (
    PROOFS_FILE,
    VERSION,
    ModelManifest,
    NamedShape,
    RoundWeights,
    damaged,
)
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.consensus.committee import last_height
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.learning.queries import RoundView, view_round
from p2p_aios.ledger.learning.records import ROUNDS, TASKS, LearningTask, TaskStatus, round_key
from p2p_aios.ledger.state import State
from p2p_aios.sdk import Client
from p2p_aios.sdk.proofs import Trusted, check_finality, check_succession, trust_genesis
from p2p_aios.trie.roots import verify_record
from p2p_aios.types.block import Header
from p2p_aios.types.committee import Committee
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.learning import TaskId
from p2p_aios.types.proof import FinalityProof, StateKey, TrieNodes
from p2p_aios.units import Cid, Epoch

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
class TaskProofs:
    genesis: Genesis
    first: Committee
    """The committee with which the checks begin. That of epoch 0 follows from the genesis."""
    handovers: Annotated[tuple[CommitteeHandover, ...], Size(0, HANDOVERS_MAX)]
    finality: FinalityProof
    records: Annotated[tuple[RecordPath, ...], Size(1, 1 << 20)]
    """The task and all its rounds, in the state after the block of `finality`."""


@dataclass(frozen=True, slots=True)
class ProvenTask:
    """What follows from the proofs, if `committees[0]` is right."""

    task: LearningTask
    rounds: tuple[RoundView, ...]
    """The closed ones, from 0."""
    header: Header
    committees: tuple[Committee, ...]


async def fetch_proofs(client: Client, task: TaskId, *, from_genesis: bool = True) -> TaskProofs:
    """Proofs of a task as it is now. If the client checks its answers, it checks these, too.

    Raises Invalid(`unknown_task`), and the errors of the node.
    """
    chain, genesis = await client.chain()
    newest = await client.prove_state(TASKS.prefix + task)
    header = newest.finality.headers[0]
    view = await client.task(task, header.height)
    records = [RecordPath(newest.key, newest.nodes)]
    for number in range(view.round + 1):
        proof = await client.prove_state(ROUNDS.prefix + round_key(task, number), header.height)
        records.append(RecordPath(proof.key, proof.nodes))
    committee = await client.committee(newest.finality.certificate.ballot.epoch)
    check_finality(committee, chain, newest.finality)
    way = await _fetch_way(client, genesis, committee.epoch) if from_genesis else None
    first, handovers = way or (committee, ())
    return TaskProofs(genesis, first, handovers, newest.finality, tuple(records))


def check_proofs(proofs: TaskProofs, task: TaskId) -> ProvenTask:
    """Raises Invalid: `proof_off_topic`, `committee_unproven`, and the codes of wrong proofs."""
    founding = trust_genesis(proofs.genesis)
    if proofs.first.epoch == 0 and proofs.first.members != founding.committee.members:
        raise Invalid("committee_unproven", "the first committee is not that of the genesis")
    trusted = Trusted(founding.chain_id, founding.epoch_blocks, proofs.first, founding.timestamp_ms)
    committees = [trusted.committee]
    for handover in proofs.handovers:
        trusted = check_succession(trusted, committees[-1], handover.following, handover.finality)
        committees.append(trusted.committee)
    header = check_finality(trusted.committee, trusted.chain_id, proofs.finality)
    state = State(_ProvenRecords(header, proofs.records))
    record = state.get(TASKS, task)
    if record is None:
        raise Invalid("proof_off_topic", f"the proofs say that there is no task {task.hex()}")
    stored = (state.get(ROUNDS, round_key(task, number)) for number in range(record.round + 1))
    rounds = (view_round(round_) for round_ in stored if round_ is not None)
    closed = tuple(view for view in rounds if view.closed is not None)
    return ProvenTask(record, closed, header, tuple(committees))


def manifest_of(
    proven: ProvenTask, features: Cid, tensors: tuple[NamedShape, ...]
) -> ModelManifest:
    """Raises Invalid(`model_untrained`)."""
    task = proven.task
    settled = [
        RoundWeights(view.aggregate, view.round, view.score)
        for view in proven.rounds
        if view.aggregate is not None and view.score is not None
    ]
    if not settled:
        raise Invalid("model_untrained", "no round of this task is settled, so it has no model")
    best = next(w for w in settled if (w.cid, w.score) == (task.best, task.best_score))
    is_finished = task.status is TaskStatus.FINISHED
    chain, model = proven.header.chain_id, task.spec.model
    return ModelManifest(
        VERSION, chain, task.id, is_finished, model, features, tensors, best, settled[-1]
    )


def read_proofs(folder: Path) -> TaskProofs:
    """They are not checked yet. Raises Invalid(`model_folder_damaged`)."""
    path = folder / PROOFS_FILE
    try:
        return schema.decode(TaskProofs, read_file(path, PROOFS_BYTES_MAX), PROOFS_BYTES_MAX)
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        raise damaged(path, str(fault)) from None
    except Invalid as fault:
        raise damaged(path, fault.message) from None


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
            raise Invalid("proof_off_topic", "the proof of the task or of a round is missing")
        return verify_record(self._header, key, self._nodes[key])
