"""Who may use a slot of the round store, how much, and for how long. The final state decides."""

from dataclasses import dataclass
from typing import Final

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.query import query
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.records import STUDIES, StudyRecord
from p2p_aios.params import Params
from p2p_aios.types.rounds import RESULT_SLOT, START_SLOT, Slot
from p2p_aios.units import Address, Hash, Height

LATE_RESULTS_MS: Final = 30 * 24 * 3600 * 1000
"""For so long after the end of a study, its sites may still upload results."""
OPERATOR: Final = b"operator"
"""The sender of what comes with the node's token."""
PEERS: Final = b"peers"
"""The sender of what the node has fetched."""


@dataclass(frozen=True, slots=True)
class RoundStudy:
    """A study with rounds, as the round store sees it after one block."""

    record: StudyRecord
    upload_bytes: int
    ended_ms: int | None
    """How long ago it has ended, counted in blocks. None while it is open."""

    def keeps(self, slot: Slot, results_ms: int | None) -> bool:
        """Tell whether a slot is not dropped yet. results_ms: None keeps results for ever."""
        if slot == RESULT_SLOT:
            return self.ended_ms is None or results_ms is None or self.ended_ms <= results_ms
        step = slot if isinstance(slot, int) else 0
        return self.ended_ms is None and step >= self.record.kept_from

    def require_open(self, slot: Slot, results_ms: int | None) -> None:
        """Raises Unavailable: `slot_dropped`, `slot_not_open`."""
        if not self.keeps(slot, results_ms):
            raise _dropped(f"the study has gone on or ended, so its slot {slot} is not kept")
        if isinstance(slot, int) and slot > self.record.step + 1:
            raise Unavailable(
                "slot_not_open",
                f"the study is at step {self.record.step} on this node, so slot {slot} is not open",
                Trait.EARLY,
                Trait.ELSEWHERE,
            )

    def require_party(self, account: Address | None) -> None:
        """account: None for the operator. Raises Invalid(`study_not_yours`)."""
        if account not in (None, self.record.submitter, *self.record.sites):
            raise Invalid("study_not_yours", "only its submitter and its sites may use these items")

    def require_sender(self, slot: Slot, account: Address | None) -> None:
        """Raises Invalid(`slot_not_yours`), Unavailable(`slot_dropped`)."""
        senders = (self.record.submitter,) if slot == START_SLOT else self.record.sites
        if account is not None and account not in senders:
            why = "the submitter of a study uploads its start, and its sites upload all else"
            raise Invalid("slot_not_yours", why)
        if self.ended_ms is not None and self.ended_ms > LATE_RESULTS_MS:
            raise _dropped("the study has ended more than 30 days ago, and takes no more results")

    def allowance(self, sender: bytes) -> int:
        """Tell how many bytes a sender may put into one slot."""
        shares = len(self.record.sites) if sender in (OPERATOR, PEERS) else 1
        return shares * self.upload_bytes


def describe_study(record: StudyRecord | None, height: Height, params: Params) -> RoundStudy:
    """Raises Unavailable(`unknown_study`), Invalid(`study_without_rounds`)."""
    if record is None:
        why = "no study with this id in the final state of this node"
        raise Unavailable("unknown_study", why, Trait.EARLY, Trait.ELSEWHERE)
    if record.rounds is None:
        raise Invalid("study_without_rounds", "this study has no rounds; its messages are blobs")
    ended_ms = None
    if not record.status.is_open:
        ended_ms = (height - (record.ended or height)) * params.block_interval_ms
    return RoundStudy(record, record.rounds.upload_bytes, ended_ms)


@query("rounds.study", Hash, StudyRecord)
def read_study_record(state: State, _: Params, study: Hash) -> StudyRecord | None:
    return state.get(STUDIES, study)


def _dropped(why: str) -> Unavailable:
    return Unavailable("slot_dropped", why, Trait.GONE)
