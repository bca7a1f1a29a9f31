"""What a contributor sends, by the name of the action. All other actions are its owner's."""

from typing import Any, Final, NamedTuple

from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.types.action import Action
from p2p_aios.types.compute import DeclineJob, ReportWorker
from p2p_aios.types.job_work import TrainingPart
from p2p_aios.types.learning import DecideTask, DeclineSeat, RevealUpdate
from p2p_aios.types.sites import DescribeSite
from p2p_aios.types.studies import LeaveNote, StopStudy
from p2p_aios.units import ZERO_HASH, Cid

UNSIGNED: Final = ("Blob", "Failure", "State")
"""These are no actions, so the chain does not know them."""
FROM_ROWS: Final = {
    "CommitUpdate": "hash of an update",
    "RevealUpdate": "update",
    "RevealRows": "test rows",
    "SubmitReceipt": "result of a job",
    "AnswerStep": "masked answer",
    "SignResult": "encrypted result",
    "LeaveNote": "note on a study's rounds",
    "Blob": "earlier file, sent again",
}
REASONS: Final = {
    "DeclineSeat": "refusal",
    "DecideTask": "decision on a task",
    "StopStudy": "refusal with encrypted reason",
    "Failure": "refusal to the cluster",
}
WITHOUT_ROWS: Final = {
    "AdvertiseKeys": "public keys for masks",
    "ShareSeeds": "encrypted shares of masks",
    "UnmaskSum": "shares that unmask the sum",
    "SealPart": "seal of a training's state",
    "State": "state of a training on the submitter's rows",
    "RevealPart": "hash of a training's state",
    "DeclineJob": "hand-back of a job",
    "JoinStudy": "agreement to a study",
    "OfferStudies": "offer of studies",
    "RegisterWorker": "registration",
    "ReportWorker": "stop or return",
    "DescribeSite": "description of tables",
    "ReportPresence": "sign of life",
}
LABELS: Final = FROM_ROWS | REASONS | WITHOUT_ROWS
SIGN_OF_LIFE: Final = "ReportPresence"
ALWAYS_LOGGED: Final = ("DescribeSite", "OfferStudies", SIGN_OF_LIFE)
"""No release without a log has sent these."""


class SentMessage(NamedTuple):
    """The part of an entry that the chain can confirm."""

    digest: str
    """Of its content. So a retry gets no second entry."""
    kind: str
    request: str = ""
    """The id of the task, study, job or training."""
    step: int | None = None
    cid: str = ""
    detail: str = ""


def read_message(action: Action) -> SentMessage:
    body = getattr(action, "receipt", action)

    def first(*names: str) -> Any:
        return next((getattr(body, name) for name in names if hasattr(body, name)), None)

    work = first("task", "study", "job", "training")
    cid = first("update", "rows", "message", "output")
    return SentMessage(
        sha256(schema.encode_as(Action, action)).hex(),
        type(action).__name__,
        work.hex() if isinstance(work, bytes) else "",
        first("round", "step", "part"),
        format_cid(cid) if cid else "",
        _detail_of(action),
    )


def read_state(part: TrainingPart, state: Cid) -> SentMessage:
    """The upload of a state. No action names it if the other worker reveals first."""
    cid = format_cid(state)
    return SentMessage(cid, "State", part.training.hex(), part.number, cid)


def read_failure(asked: object, fault: Exception) -> SentMessage:
    """Only its code, because its text may tell something about the rows."""
    work, step = getattr(asked, "task", getattr(asked, "job", b"")), getattr(asked, "round", None)
    code = fault.code if isinstance(fault, Invalid) else "job_failed"
    return SentMessage(f"{work.hex()} {step} {code}", "Failure", work.hex(), step, "", code)


def _detail_of(action: Action) -> str:
    match action:
        case RevealUpdate():
            return "masked" if action.salt == ZERO_HASH else "not masked"
        case DeclineSeat() | DecideTask():
            return action.refusal.code if action.refusal else "approved"
        case DeclineJob():
            return action.reason.name.lower()
        case ReportWorker():
            return "is back" if action.is_running else "stops"
        case StopStudy():
            return action.cause.name.lower()
        case LeaveNote():
            return action.purpose.name.lower().replace("_", " ")
        case DescribeSite():
            return "; ".join(f"{it.name} ({', '.join(it.columns)})" for it in action.tables)
    return ""
