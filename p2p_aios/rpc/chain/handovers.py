"""Leads from one committee to the next, also where the blocks and states of then are gone."""

from p2p_aios.consensus.committee import last_height
from p2p_aios.ledger.lookup import read_committee
from p2p_aios.ledger.registry.records import COMMITTEES, epoch_key
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.rpc.chain.history import prove_finality
from p2p_aios.store.snapshot import Snapshot
from p2p_aios.store.states import FinalizedState, HistoricalState
from p2p_aios.types.committee import Committee
from p2p_aios.types.handover import Handover
from p2p_aios.types.proof import FinalityProof
from p2p_aios.units import Epoch, Height


def prove_handover(snapshot: Snapshot, epoch: Epoch, epoch_blocks: int) -> Handover:
    """From the committee of `epoch` to the next one.

    Raises Invalid(`unknown_block`) before the epoch has ended, Unavailable with the trait GONE if
    this node no longer has it, and as `prove_finality`.
    """
    kept = snapshot.read_handover(epoch)
    if kept is not None:
        return kept
    # Earlier versions kept none, and very old ones are dropped.
    height = last_height(epoch, epoch_blocks)
    proof = prove_finality(snapshot, height)
    is_recent = read_committee(FinalizedState(snapshot), epoch) is not None
    state = FinalizedState(snapshot) if is_recent else HistoricalState(snapshot, height)
    return Handover(*committees_of(state, epoch), proof)


def kept_committee(snapshot: Snapshot, epoch: Epoch) -> Committee | None:
    """The committee of a finished epoch, if its handover is kept."""
    kept = snapshot.read_handover(epoch)
    return None if kept is None else kept.committee


def prove_block(snapshot: Snapshot, height: Height, epoch_blocks: int) -> FinalityProof:
    """As `prove_finality`. The proof for the last block of an epoch outlives this block."""
    epochs, rest = divmod(height, epoch_blocks)
    kept = snapshot.read_handover(epochs - 1) if epochs and not rest else None
    return prove_finality(snapshot, height) if kept is None else kept.proof


def committees_of(reader: StateReader, epoch: Epoch) -> tuple[Committee, Committee]:
    """Of an epoch and of the next one, from a state that has both."""
    state = State(reader)
    return state.require(COMMITTEES, epoch_key(epoch)), state.require(
        COMMITTEES, epoch_key(epoch + 1)
    )
