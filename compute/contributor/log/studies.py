"""Compares the studies that a site has answered with their signed orders.

A site of release 0.13.0 could be shown other partners than those who held the masks. The id of a
study is the hash of its order, so a node can withhold that order, but cannot forge it. And a site's
answer to step 0 commits to the order and the keys with which it has really masked its sums.
"""

from dataclasses import dataclass, field
from typing import Final

from compute.contributor.approval.desk import ID_DIGITS, RequestDesk
from compute.contributor.log.kinds import read_message
from compute.contributor.log.store import SiteLog
from compute.contributor.signatures import fetch_order
from compute.contributor.studies.order import SignedStudy, check_requests, check_sites
from p2p_aios.codec.cid import parse_cid
from p2p_aios.errors import Invalid
from p2p_aios.ledger.studies.records import AGREEMENTS, StudyAgreement, first_transcript
from p2p_aios.sdk.client import Client
from p2p_aios.types.studies import AnswerStep, StudyId, SubmitStudy
from p2p_aios.units import Address

_WITH_SUMS: Final = "SELECT DISTINCT request FROM entries WHERE kind = 'AnswerStep' AND step > 0"
_FIRST_ANSWERS: Final = (
    "SELECT digest, cid FROM entries WHERE kind = 'AnswerStep' AND step = 0 AND request = ?"
)


@dataclass(slots=True)
class AnsweredStudies:
    confirmed: int = 0
    unchecked: list[str] = field(default_factory=list)
    """The ids of those whose signed order the node lacks, or whose beginning the log lacks."""
    mismatches: list[str] = field(default_factory=list)


async def check_studies(log: SiteLog, own: Address, client: Client) -> AnsweredStudies:
    """Check each study that has got sums. Raises as `SiteLog` and `Client.record`."""
    chain, _ = await client.chain()
    desk, check = RequestDesk(log.path.parent), AnsweredStudies()
    for (text,) in log.run(_WITH_SUMS):
        id, answers = StudyId(bytes.fromhex(text)), log.run(_FIRST_ANSWERS, text)
        try:
            order = await fetch_order(client, chain, id, SubmitStudy)
        except Invalid:
            check.unchecked.append(text)
            continue
        agreement = await client.record(AGREEMENTS, id)
        try:
            check_sites(order, own)
            check_requests(order, (filed.request for filed in desk.filed_for(id)))
            _check_answers(order, agreement, answers)
        except Invalid as fault:
            check.mismatches.append(f"study {text[:ID_DIGITS]}: {fault.message}")
            continue
        if answers:
            check.confirmed += 1
        else:
            check.unchecked.append(text)
    return check


def _check_answers(
    order: SignedStudy, agreement: StudyAgreement | None, answers: list[tuple[str, str]]
) -> None:
    """answers: digest and CID of each that the log has of step 0. Raises Invalid."""
    if agreement is None:
        raise Invalid("order_unsigned", "the site has answered it, but the chain has no such study")
    transcript = first_transcript(StudyAgreement(order.spec, agreement.joins))
    for digest, cid in answers:
        if read_message(AnswerStep(order.id, 0, transcript, parse_cid(cid))).digest != digest:
            why = "the site has masked its sums for another order, or with other keys"
            raise Invalid("order_unsigned", why)
