"""What a study gives if it ends early: its last finished round, which not all sites have signed."""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from compute.studies.result import StudyResult, decode_result, encode_result
from compute.studies.rounds.parcels import WEIGHTS_DOCUMENT, Parcel
from compute.studies.rounds.training import RoundsOutcome
from compute.studies.sealing import open_box, seal_box
from compute.studies.settings import read_settings, write_settings
from p2p_aios.crypto.hashing import sha256, signing_digest
from p2p_aios.crypto.keys import KeyPair, address_of, is_signed
from p2p_aios.errors import Invalid
from p2p_aios.ledger.studies.records import StudyRecord
from p2p_aios.types.studies import StopCause, StudyId, StudyStatus, SubmitStudy
from p2p_aios.units import Address, Hash, PublicKey, Signature

LAST_ROUND_FILE: Final = "last-round.json"
WITHDRAWALS: Final = frozenset(("module_not_allowed", "base_not_allowed"))
"""The refusals of a turn that an owner is behind. For any other, a site stops with the cause FAILED
once the rounds have begun: those that have finished have passed all rules."""


@dataclass(frozen=True, slots=True)
class LastRound:
    """A `StudyResult` with the tables `metrics` and `absences`, and the training's documents."""

    result: StudyResult = field(repr=False)

    @staticmethod
    def of(
        spec: SubmitStudy,
        outcome: RoundsOutcome,
        planned: int,
        documents: Mapping[str, str],
        parcel: Parcel,
    ) -> "LastRound":
        absences = outcome.list_absences([site.name for site in spec.sites])
        tables = {"metrics": outcome.metrics} | ({"absences": absences} if absences.rows else {})
        facts = {"round": outcome.rounds, "rounds": planned}
        named = {**documents, WEIGHTS_DOCUMENT: write_settings(parcel)}
        return LastRound(StudyResult(tables, facts, outcome.warnings, named))

    @property
    def number(self) -> int:
        return int(self.result.facts["round"] or 0)

    @property
    def planned(self) -> int:
        return int(self.result.facts["rounds"] or 0)

    @property
    def parcel(self) -> Parcel:
        return read_settings(Parcel, self.result.documents[WEIGHTS_DOCUMENT])

    def seal(self, chain_id: Hash, study: StudyId, key: KeyPair, to: bytes, seed: bytes) -> bytes:
        """Anybody can encrypt to the submitter, so the site signs what it hands over."""
        data = encode_result(self.result)
        signed = [key.public_key.hex(), key.sign_digest(_digest(chain_id, study, data)).hex()]
        return seal_box(json.dumps(signed).encode() + b"\n" + data, [to], seed)

    @staticmethod
    def open(
        chain_id: Hash, study: StudyId, site: Address, sealed: bytes, secret: bytes
    ) -> "LastRound":
        """Raises Invalid(`study_unreadable`)."""
        head, _, data = open_box(sealed, secret).partition(b"\n")
        try:
            signer, signature = map(bytes.fromhex, json.loads(head))
            digest = _digest(chain_id, study, data)
            is_genuine = is_signed(PublicKey(signer), digest, Signature(signature))
            last = LastRound(decode_result(data))
            is_whole = 0 < last.number <= last.planned and last.parcel.pieces
            if is_genuine and is_whole and address_of(PublicKey(signer)) == site:
                return last
        except AttributeError, Invalid, LookupError, RecursionError, TypeError, ValueError:
            pass
        raise Invalid("study_unreadable", "the site has not signed this as its last round")


def gives_last_round(record: StudyRecord) -> bool:
    """Whether the study has ended in its rounds, and not by an owner or a removal."""
    if record.rounds is None or not record.kept_from:
        return False
    if record.status is StudyStatus.STOPPED:
        return record.stop is not None and record.stop.cause is StopCause.FAILED
    if record.status is StudyStatus.CANCELLED:
        return record.stopped_by is None
    return record.status in (StudyStatus.EXPIRED, StudyStatus.DISAGREED)


def _digest(chain_id: Hash, study: StudyId, data: bytes) -> Hash:
    return signing_digest("study-last-round", chain_id, study + sha256(data))
