"""The end of a study. Only a signed result is paid, and it earns no Pash."""

from dataclasses import replace
from functools import partial

from p2p_aios.errors import Invalid
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.money.accounts import credit
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies import lists
from p2p_aios.ledger.studies.records import SITE_OFFERS, STUDIES, StudyRecord, require_study
from p2p_aios.ledger.table import number_key
from p2p_aios.types.studies import CancelStudy, StudyEnded, StudyStatus
from p2p_aios.units import Address, Amount


def check_cancel(state: State, sender: Address, action: CancelStudy) -> StudyRecord:
    """Raises Unavailable(`unknown_study`); Invalid: `not_submitter`, `study_not_cancellable`."""
    study = require_study(state, action.study)
    if sender != study.submitter:
        raise Invalid("not_submitter", "only its submitter can cancel a study")
    if study.status >= StudyStatus.SIGNING:
        why = "a site has signed the result" if study.status.is_open else "the study has ended"
        raise Invalid("study_not_cancellable", f"{why} already")
    return study


def cancel_study(env: Environment, sender: Address, action: CancelStudy) -> None:
    end_study(env, check_cancel(env.state, sender, action), StudyStatus.CANCELLED)


def end_study(env: Environment, study: StudyRecord, status: StudyStatus) -> None:
    """Pay or refund. `close_due` frees the sites' places, so that every answer can weigh little."""
    share = Amount(study.locked // len(study.sites) if status is StudyStatus.DONE else 0)
    refund = Amount(study.locked - share * len(study.sites))
    event = StudyEnded(study.id, study.submitter, study.sites, status, share, refund)
    for account, amount in event.payments():
        credit(env.state, account, amount)
    ended = replace(study, status=status, locked=Amount(0), ended=env.context.height, closes=None)
    env.state.put(STUDIES, study.id, ended)
    env.events.append(event)
    if status is not StudyStatus.EXPIRED:
        lists.push(env.state, number_key(env.context.height), study.id)


def close_due(env: Environment) -> None:
    """End the studies whose deadline has come, and free the places of all that have ended."""
    lists.work_off(env.state, b"", env.context.height, partial(_close, env))


def _close(env: Environment, study: StudyRecord, due: int) -> None:
    if study.status.is_open:
        if study.deadline > due:  # This was the limit for joining, and all have joined.
            return
        end_study(env, study, StudyStatus.EXPIRED)
    for address in study.sites:
        site = env.state.require(SITE_OFFERS, address)
        others = tuple(other for other in site.open if other != study.id)
        env.state.put(SITE_OFFERS, address, replace(site, open=others))
