"""What ties a result to a chain: result → salted commitment → the sites' signatures → the
record."""

from contextlib import suppress
from dataclasses import dataclass, replace

from compute.export.record_proofs import CertifiedState, ModelProofs, check_records, prove_records
from compute.studies.protocol import agreed_rules, are_joins_signed
from compute.studies.rounds.terms import agreed_quorum
from p2p_aios.codec.cid import is_cid
from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import address_of, is_signed
from p2p_aios.errors import Invalid
from p2p_aios.ledger.studies.queries import GetStudy, StudySteps, get_study, list_steps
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
from p2p_aios.types.studies import (
    STEPS_MAX,
    StudyId,
    StudySite,
    StudyStatus,
    SubmitStudy,
    result_digest,
)
from p2p_aios.units import Hash, Height


@dataclass(frozen=True, slots=True)
class ProvenStudy:
    """A study whose result all sites have signed, or with a quorum, all that were left."""

    record: StudyRecord
    agreement: StudyAgreement
    steps: tuple[StudyStep, ...]
    """In a study with rounds, their heights are not proven, and so are 0."""
    block: CertifiedState

    @property
    def chain_id(self) -> Hash:
        return self.block.header.chain_id

    @property
    def signers(self) -> tuple[StudySite, ...]:
        """The sites that have signed: those that have answered the last step."""
        absent = self.steps[-1].absent if self.steps else ()
        sites = enumerate(self.agreement.spec.sites)
        return tuple(site for place, site in sites if place not in absent)

    def check_result(self, salted: bytes) -> None:
        """Raises Invalid(`study_unproven`)."""
        if sha256(salted) != self.record.commitment:
            raise Invalid("study_unproven", "the result is not the one that the sites have signed")


async def prove_study(client: Client, study: StudyId, *, from_genesis: bool = True) -> ModelProofs:
    listed: list[StudyStep] = []

    async def find_keys(height: Height) -> list[bytes]:
        record = (await client.read(get_study, GetStudy(id=study), height)).record
        if record.rounds is not None:
            listed.extend(await _fetch_steps(client, record))
            return [AGREEMENTS.prefix + study]
        steps = (STUDY_STEPS.prefix + step_key(study, step) for step in range(record.step))
        return [AGREEMENTS.prefix + study, *steps]

    key = STUDIES.prefix + study
    proofs = await prove_records(client, key, find_keys, from_genesis=from_genesis)
    return replace(proofs, steps=tuple(listed))


def check_study(proofs: ModelProofs, study: StudyId) -> ProvenStudy:
    """The signatures are checked here, too, so that not even all validators can forge a result.

    Raises Invalid(`study_unproven`), and as `check_records`.
    """
    block = check_records(proofs)
    record = _present(block.state.get(STUDIES, study))
    if record.status is not StudyStatus.DONE or record.id != study:
        raise Invalid("study_unproven", "the study has no result that all sites have signed")
    agreement = _present(block.state.get(AGREEMENTS, study))
    if agreement.spec.rounds is None:
        keys = (step_key(study, number) for number in range(record.step))
        steps = tuple(_present(block.state.get(STUDY_STEPS, key)) for key in keys)
    else:
        steps = tuple(replace(step, height=Height(0)) for step in proofs.steps)
    if any(step.absent for step in steps):
        _check_absences_allowed(block.header.chain_id, study, agreement)
    transcript = first_transcript(agreement)
    for number, step in enumerate(steps):
        _check_roster(agreement.spec, step, number)
        transcript = next_transcript(transcript, step.commitment, step.by_place)
    digest = result_digest(block.header.chain_id, study, transcript, _present(record.commitment))
    signed = filter(None, record.signatures)
    signers = {address_of(by.signer) for by in signed if is_signed(by.signer, digest, by.signature)}
    proven = ProvenStudy(record, agreement, steps, block)
    for site in proven.signers:
        if site.address not in signers:
            raise Invalid("study_unproven", f"site {quoted(site.name)} has not signed this study")
    return proven


async def _fetch_steps(client: Client, record: StudyRecord) -> list[StudyStep]:
    """Not with `client.read`: a client that checks would ask for a proof of each."""
    steps: list[StudyStep] = []
    for first in range(0, record.step, STEPS_MAX):
        steps += await client.request(list_steps.name, StudySteps, id=record.id.hex(), first=first)
    return steps[: record.step]


def _check_absences_allowed(chain_id: Hash, study: StudyId, agreement: StudyAgreement) -> None:
    """A site that has not signed the result must have signed that others may finish without it."""
    with suppress(Invalid):
        is_genuine = are_joins_signed(chain_id, study, agreement)
        if is_genuine and agreed_quorum(agreement.spec, agreed_rules(agreement)):
            return
    raise Invalid("study_unproven", "sites were absent, although not all of them had allowed that")


def _check_roster(spec: SubmitStudy, step: StudyStep, number: int) -> None:
    if spec.rounds is None and not step.absent:
        return
    places = step.by_place
    absent = tuple(place for place, message in enumerate(places) if message is None)
    # The transcript joins the CIDs. Only real ones cannot be read from it in a second way.
    if (
        len(places) != len(spec.sites)
        or absent != step.absent
        or not all(map(is_cid, step.messages))
    ):
        raise Invalid("study_unproven", f"step {number} does not fit the sites of the study")
    least = (spec.rounds.quorum if spec.rounds else 0) or len(spec.sites)
    if len(step.messages) < least:
        raise Invalid("study_unproven", f"fewer than {least} sites have answered step {number}")


def _present[T](record: T | None) -> T:
    if record is None:
        raise Invalid("study_unproven", "the proofs have no such study")
    return record
