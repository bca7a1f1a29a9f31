"""What ties a result to a chain: result → salted commitment → the sites' signatures → the
record."""

from dataclasses import dataclass
from typing import TypeVar

from compute.export.record_proofs import CertifiedState, ModelProofs, check_records, prove_records
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import address_of, is_signed
from p2p_aios.errors import Invalid
from p2p_aios.ledger.studies.queries import GetStudy, get_study
from p2p_aios.ledger.studies.records import (
    AGREEMENTS,
    STUDIES,
    STUDY_STEPS,
    StudyAgreement,
    StudyRecord,
    StudyStep,
    first_transcript,
    next_transcript,
    step_key,
)
from p2p_aios.sdk import Client
from p2p_aios.tables.names import quoted
from p2p_aios.types.studies import StudyId, StudyStatus, result_digest
from p2p_aios.units import Hash, Height

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class ProvenStudy:
    """A study whose result all sites have signed."""

    record: StudyRecord
    agreement: StudyAgreement
    steps: tuple[StudyStep, ...]
    block: CertifiedState

    @property
    def chain_id(self) -> Hash:
        return self.block.header.chain_id

    def check_result(self, salted: bytes) -> None:
        """Raises Invalid(`study_unproven`)."""
        if sha256(salted) != self.record.commitment:
            raise Invalid("study_unproven", "the result is not the one that the sites have signed")


async def prove_study(client: Client, study: StudyId, *, from_genesis: bool = True) -> ModelProofs:
    async def find_keys(height: Height) -> list[bytes]:
        record = (await client.read(get_study, GetStudy(id=study), height)).record
        steps = (STUDY_STEPS.prefix + step_key(study, step) for step in range(record.step))
        return [AGREEMENTS.prefix + study, *steps]

    return await prove_records(client, STUDIES.prefix + study, find_keys, from_genesis=from_genesis)


def check_study(proofs: ModelProofs, study: StudyId) -> ProvenStudy:
    """The signatures are checked here, too, so that not even all validators can forge a result.

    Raises Invalid(`study_unproven`), and as `check_records`.
    """
    block = check_records(proofs)
    record = _present(block.state.get(STUDIES, study))
    if record.status is not StudyStatus.DONE or record.id != study:
        raise Invalid("study_unproven", "the study has no result that all sites have signed")
    agreement = _present(block.state.get(AGREEMENTS, study))
    steps = [_present(block.state.get(STUDY_STEPS, step_key(study, n))) for n in range(record.step)]
    transcript = first_transcript(agreement)
    for step in steps:
        transcript = next_transcript(transcript, step.commitment, step.messages)
    digest = result_digest(block.header.chain_id, study, transcript, _present(record.commitment))
    signed = filter(None, record.signatures)
    signers = {address_of(by.signer) for by in signed if is_signed(by.signer, digest, by.signature)}
    for site in agreement.spec.sites:
        if site.address not in signers:
            raise Invalid("study_unproven", f"site {quoted(site.name)} has not signed this study")
    return ProvenStudy(record, agreement, tuple(steps), block)


def _present(record: T | None) -> T:
    if record is None:
        raise Invalid("study_unproven", "the proofs have no such study")
    return record
