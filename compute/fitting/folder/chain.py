"""`proofs.cbor` of a bought training: the chain's record of each trial."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from compute.export.chain_api import read_proofs
from compute.export.manifest import PROOFS_FILE, damaged
from compute.export.record_proofs import CertifiedState, ModelProofs, check_records, prove_records
from compute.fitting.folder.proof import TrainingProof
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.trainings.records import TRAININGS, TrainingJob, TrainingStatus
from p2p_aios.sdk import Client
from p2p_aios.types.compute import JobId
from p2p_aios.types.trainings import trail_of
from p2p_aios.units import Height


@dataclass(frozen=True, slots=True)
class BoughtTraining:
    block: CertifiedState
    trials: tuple[TrainingJob, ...]
    best: TrainingJob


async def prove_trainings(
    client: Client, ids: Sequence[JobId], *, from_genesis: bool = True
) -> ModelProofs:
    """Fetch proofs of the records of all trials, after these have passed."""
    keys = [TRAININGS.prefix + id for id in ids]

    async def list_keys(_: Height) -> list[bytes]:
        return keys

    return await prove_records(client, keys[0], list_keys, from_genesis=from_genesis)


def check_trainings(proofs: ModelProofs, proof: TrainingProof) -> BoughtTraining:
    """Check that each trial has passed on the chain, with just these states.

    Raises Invalid(`proof_off_topic`), and as `check_records`.
    """
    block = check_records(proofs)
    ids = (path.key.removeprefix(TRAININGS.prefix) for path in proofs.records)
    records = filter(None, (block.state.get(TRAININGS, id) for id in ids))
    by_work = {record.order.work: record for record in records}
    trials = []
    for number, trial in enumerate(proof.trials, 1):
        record = by_work.get(proof.work_of(trial))
        if record is None or record.status is not TrainingStatus.PASSED:
            why = f"no passed training has the recipe and the data of trial {number}"
            raise Invalid("proof_off_topic", why)
        if record.trail != trail_of(trial.states):
            why = f"the chain has other hashes for the parts of trial {number}"
            raise Invalid("proof_off_topic", why)
        trials.append(record)
    return BoughtTraining(block, tuple(trials), trials[proof.best_place])


def read_bought(folder: Path, proof: TrainingProof) -> BoughtTraining | None:
    """Check the folder's proofs, if it has any. Raises Invalid(`model_folder_damaged`)."""
    if not (folder / PROOFS_FILE).exists():
        return None
    proofs = read_proofs(folder)
    try:
        return check_trainings(proofs, proof)
    except Invalid as fault:
        raise damaged(folder / PROOFS_FILE, fault.message) from None
