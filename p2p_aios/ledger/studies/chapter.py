"""The declaration of the chapter `studies`."""

from dataclasses import replace
from typing import Any, Final

from p2p_aios.codec import schema
from p2p_aios.ledger import weights
from p2p_aios.ledger.chapter import Chapter, Rule, free_if, keep_state, on_chain, on_state
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.models import published_bytes
from p2p_aios.ledger.membership.guards import only_members
from p2p_aios.ledger.studies import (
    blobs,
    closing,
    ending,
    publishing,
    records,
    sites,
    steps,
    submission,
)
from p2p_aios.ledger.studies.queries import QUERIES
from p2p_aios.types import studies
from p2p_aios.types.model_records import PublishModel
from p2p_aios.types.sites import DescribeSite, ReportPresence

ANSWER_BYTES: Final = 1024
"""What the submitter pays for each site and step: the size and weight of an answer."""
SITE_BYTES: Final = 4096 * (2 + steps.LATE_ACTIONS_MAX)
"""Likewise for the other actions of a site: to join, to sign or stop, and the late ones."""
LARGE_OFFER_BYTES: Final = 256
"""From version 2 on, a submission weighs so much more for each site, whose offer may be larger.
`SITE_BYTES` has room for it, so the fee that an older client calculates is still enough."""


def _prepaid(action: type[steps.SiteAction], weight: int) -> Rule[Any]:
    check = on_chain(steps.check_turn)
    return Rule(
        action,
        steps.take_turn,
        check=check,
        weight=weights.always(weight),
        is_free=free_if(check),
        is_prepaid=True,
        priority=16,
    )


def _study_bytes(spec: studies.SubmitStudy) -> int:
    """The actions of the sites. A large result or upload costs as many messages as it fills."""
    further = (spec.message_bytes_max - 1) // studies.MESSAGE_BYTES_MAX
    if spec.rounds is not None:
        further += (spec.rounds.upload_bytes - 1) // studies.MESSAGE_BYTES_MAX
    return len(spec.sites) * (SITE_BYTES + spec.steps_max * ANSWER_BYTES) + further * ANSWER_BYTES


def _end_block(env: Environment) -> None:
    closing.close_lapsed(env)
    ending.close_due(env)


_SUBMIT: Final = Rule(
    studies.SubmitStudy,
    submission.submit_study,
    check=on_state(submission.check_submission),
    spends=lambda _, __, spec: spec.budget,
    stores=lambda _, spec: _study_bytes(spec),
    weight=lambda spec: weights.RECORD + len(spec.sites) * weights.RECORD // 4,
    members=submission.named_members,
    is_lasting=True,
)
_SUBMIT_2: Final = replace(
    _SUBMIT,
    stores=lambda _, spec: _study_bytes(spec) - len(spec.sites) * LARGE_OFFER_BYTES,
    weight=lambda spec: _SUBMIT.weight(spec) + len(spec.sites) * LARGE_OFFER_BYTES,
)
STUDY_CHAPTER: Final = Chapter(
    records.NAME,
    version=1,
    schema=3,
    rules=(
        Rule(
            studies.OfferStudies,
            submission.offer_studies,
            weight=weights.always(weights.RECORD),
            members=only_members("be sites of studies"),
        ),
        _SUBMIT,
        _prepaid(studies.JoinStudy, weights.RECORD + weights.LARGE_RECORD),
        _prepaid(studies.AnswerStep, weights.RECORD // 2),
        _prepaid(studies.SignResult, weights.RECORD + weights.LARGE_RECORD),
        _prepaid(studies.StopStudy, weights.RECORD),
        Rule(
            studies.CancelStudy,
            ending.cancel_study,
            check=on_state(ending.check_cancel),
            weight=weights.always(weights.RECORD),
        ),
        Rule(
            PublishModel,
            publishing.publish_model,
            senders=("researcher",),
            check=on_state(publishing.check_publishing),
            stores=lambda _, action: published_bytes(action.statement.model),
            weight=weights.always(weights.RECORD + weights.LARGE_RECORD),
        ),
        Rule(
            DescribeSite,
            sites.describe_site,
            check=on_state(sites.check_description),
            stores=lambda _, action: len(schema.encode(action)),
            weight=weights.always(weights.RECORD + weights.LARGE_RECORD),
            members=only_members("be sites"),
        ),
        Rule(
            ReportPresence,
            sites.report_presence,
            weight=weights.always(weights.RECORD),
            members=only_members("be sites"),
        ),
    ),
    events=(
        studies.StudySubmitted,
        studies.SiteResponded,
        studies.StudyStepOpened,
        studies.StudyEnded,
    ),
    tables=records.TABLES,
    parameters=studies.StudyParameters,
    has_defaults=True,
    end_block=ending.close_due,
    queries=QUERIES,
    keepers=(blobs.STUDY_KEEPER,),
    uploaders=blobs.list_uploaders,
)
STUDY_CHAPTER_2: Final = replace(
    STUDY_CHAPTER,
    version=2,
    schema=6,
    rules=(
        *(_SUBMIT_2 if rule is _SUBMIT else rule for rule in STUDY_CHAPTER.rules),
        replace(_prepaid(studies.LeaveNote, weights.RECORD), senders=("site",)),
    ),
    end_block=_end_block,
    upgrade=keep_state,
)
"""Adds rounds, and larger offers. The rules are shared: its schema keeps these from version 1."""
