"""A request in plain words, for the terminal and for the site's page."""

import re
import time
from typing import Any

from compute.contributor.approval.desk import ID_DIGITS, FiledRequest
from compute.contributor.approval.fingerprints import fingerprint_of_key
from compute.contributor.approval.parties import KnownParties, fingerprint_of
from compute.contributor.approval.request import TASK_REQUEST
from p2p_aios.codec import schema
from p2p_aios.system.terminal import escape
from p2p_aios.types.privacy import DELTA_ONE
from p2p_aios.units import FIXED_ONE


def describe_filed(filed: FiledRequest, known: KnownParties) -> list[tuple[str, str]]:
    """Labels and texts. Each text is one line, in which a terminal obeys nothing."""
    request, data = filed.request, filed.request.data
    privacy = "no ε is promised"
    if bound := request.guarantee:
        privacy = f"ε = {bound.epsilon / FIXED_ONE:g}, δ = {bound.delta / DELTA_ONE:g}"
    changed = ", ".join(map(str, known.with_new_keys(request))) if filed.is_open else ""
    unconfirmed = ", ".join(map(str, known.unconfirmed(request))) if filed.is_open else ""
    said = f"in the submitter's words: {request.purpose!r}" if request.purpose else "not stated"
    decisions = (
        ("withdrawn" if place else made.state.name.lower(), f"{_when(made.time_ms)} by {made.by}")
        for place, made in enumerate(filed.decisions)
    )
    rows = [
        ("request", f"{filed.id} of {_when(filed.filed_ms)}"),
        ("status", filed.status if filed.is_open else f"{filed.status} (closed)"),
        ("WARNING", changed and f"NEW KEY for a name that you know: {changed}. Ask them why."),
        *(("CONCERN", concern) for concern in _list_concerns(request.concerns)),
        ("who asks", _describe_submitter(filed, known)),
        ("purpose", said),
        ("task" if request.kind == TASK_REQUEST else "study", request.work.hex()[:ID_DIGITS]),
        ("question", request.question),
        ("table", f"{data.table} (version {data.version.hex()[:ID_DIGITS]})"),
        ("images", data.folder),
        ("classes", data.classes),
        ("columns", ", ".join(data.columns) or "none"),
        *(("derived", column.words) for column in request.derived),
        ("rows", "unknown" if data.known_rows is None else f"{data.rows:,}"),
        ("cohort", request.cohort),
        ("sites", ", ".join(map(str, request.sites)) or "any that the chain draws"),
        ("what leaves", request.leaves),
        ("who sees it", request.readers),
        ("privacy", privacy),
        ("fingerprint", fingerprint_of(request.chain_id, request.sites) if request.sites else ""),
        ("unconfirmed", unconfirmed and f"{unconfirmed}: compare the fingerprint with each"),
        *decisions,
    ]
    # With runs of spaces, a text could be wrapped so that it looks like a further row.
    return [(label, " ".join(escape(text).split())) for label, text in rows if text]


def filed_to_json(filed: FiledRequest, known: KnownParties) -> dict[str, Any]:
    """The same for programs."""
    request, record = filed.request, schema.to_json(filed)
    return {
        "id": filed.id,
        "digest": request.digest.hex(),
        "status": filed.status,
        **record["request"],
        **{name: record[name] for name in ("filed_ms", "decisions", "is_open")},
        "fingerprint": fingerprint_of(request.chain_id, request.sites) if request.sites else None,
        "unconfirmed": list(map(str, known.unconfirmed(request))),
        "submitter_fingerprint": fingerprint_of_key(request.submitter.address),
        "is_submitter_confirmed": known.is_confirmed(request),
        "new_keys": list(map(str, known.with_new_keys(request))),
    }


def _list_concerns(concerns: str) -> list[str]:
    """One for each row, with the short ids of studies."""
    return re.sub(r"\b[0-9a-f]{64}\b", lambda id: id[0][:ID_DIGITS], concerns).split("; ")


def _describe_submitter(filed: FiledRequest, known: KnownParties) -> str:
    submitter = filed.request.submitter
    if known.is_confirmed(filed.request):
        return str(submitter)
    return (
        f"{submitter} (NOT CONFIRMED). Call them: `aios key show` must give them the fingerprint "
        f"{fingerprint_of_key(submitter.address)}"
    )


def _when(time_ms: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(time_ms // 1000))
