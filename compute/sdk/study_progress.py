"""Follows a submitted study, and says how far it is or why it has ended."""

import re
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final

import trio

from compute.studies.protocol import agreed_rules
from compute.studies.registry import find_algorithm, is_superseded, read_asked
from compute.studies.rounds.progress import RoundProgress, open_progress
from compute.studies.rounds.terms import ROUND_STEPS, agreed_quorum, explain_missed, explain_waiting
from compute.studies.rules import DisclosureRules
from compute.studies.sealing import SHARED_REASON, open_reason, result_secret
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.ledger.studies import queries
from p2p_aios.ledger.studies.closing import list_awaited
from p2p_aios.ledger.studies.queries import StudyView
from p2p_aios.progress import ProgressEvent, ProgressListener, describe_duration, ignore_progress
from p2p_aios.sdk.client import Client
from p2p_aios.system.terminal import escape
from p2p_aios.tables.names import listed, quoted
from p2p_aios.types import studies
from p2p_aios.types.studies import StepRole, StopCause, StudyId, StudyStatus

LOOK_S_MIN: Final = 0.15
LOOK_S_MAX: Final = 3.0
PATIENCE_S: Final = 1.5
"""A wait is reported only after this time for each site, since every step waits a moment."""
PATIENCE_S_MAX: Final = 120.0
ROUND_LINE_S: Final = 1.0
"""Faster rounds are not all reported."""
_AT_WORK: Final = "such a site is off, or is still at work"
_OPENING: Final = (StepRole.OPENS_ROUND, StepRole.ROLL_CALL)
_CAUSES: Final = {
    StopCause.DECLINED: "its owner does not allow it",
    StopCause.REFUSED: "the data, a disclosure rule or a limit allows no result",
    StopCause.FAILED: "its training cannot go on, or it has lost its state or its rows",
}


async def follow_study(
    client: Client,
    id: StudyId,
    key: KeyPair | None = None,
    tell: ProgressListener = ignore_progress,
) -> StudyView:
    """Wait until the sites have signed, also while the node is away.

    Raises Invalid: `unknown_study`, and what `explain_ending` returns.
    """
    view, told = await fetch_study(client, id), None
    changed_s, fault, rounds = trio.current_time(), None, _RoundWatch(view, key, tell)
    patience_s = PATIENCE_S * len(view.record.sites)
    while view.record.status.is_open:
        waited_s, stage = trio.current_time() - changed_s, (view.record.status, view.record.step)
        is_late = waited_s > patience_s
        news = fault or rounds.describe(view, is_late) or describe_progress(view, is_late=is_late)
        if news != told:
            tell(told := news)
        await trio.sleep(min(LOOK_S_MIN + waited_s / 10, LOOK_S_MAX))
        try:
            view, fault = await fetch_study(client, id), None
        except AiosError as error:
            # A node that has restarted may not have reached the study's block yet.
            if not isinstance(error, Unavailable) and not error.has(Trait.ABSENT):
                raise
            fault = fault or ProgressEvent("note", f"waiting for the node: {error.message}")
        if stage != (view.record.status, view.record.step):
            changed_s = trio.current_time()
            if stage[0] is StudyStatus.RUNNING:  # With large tables, every step takes long.
                patience_s = max(patience_s, min(2 * waited_s, PATIENCE_S_MAX))
    if ending := explain_ending(view, key):
        raise ending
    return view


class _RoundWatch:
    """Reads the progress of a training, which only the submitter's key opens."""

    def __init__(self, view: StudyView, key: KeyPair | None, tell: ProgressListener) -> None:
        self._spec, self._tell = view.agreement.spec, tell
        self._secret = result_secret(key, self._spec) if key and self._spec.rounds else None
        self._round_steps = 0
        self._first: tuple[int, float] | None = None
        """The first round that was seen to begin, and when."""
        self._news: ProgressEvent | None = None
        self._told_s = 0.0

    def describe(self, view: StudyView, is_late: bool) -> ProgressEvent | None:
        """None outside the rounds."""
        record = view.record
        if self._secret is None or record.status is not StudyStatus.RUNNING:
            return None
        if not self._round_steps:
            self._learn_terms(view)
        if (progress := open_progress(record.progress, self._secret)) is None:
            return None
        # The sites report when they have trained, so the next round begins without news.
        is_reported = any(record.messages) and record.role in _OPENING
        is_between = not is_reported and record.step >= record.kept_from + self._round_steps
        if (number := progress.finished + 1 + is_between) > progress.rounds:
            return None
        now_s, called = trio.current_time(), number - (is_reported or is_between)
        is_new = self._news is None or number > self._news.figures["round"]
        if self._news is None or (is_new and now_s >= self._told_s + ROUND_LINE_S):
            self._news, self._told_s = self._word(view, progress, number, called), now_s
        is_repeated = record.role is StepRole.OPENS_ROUND and bool(record.absent)
        if not is_late and not is_repeated:
            return self._news
        names = [site.name for site in self._spec.sites if site.address in view.awaited]
        text = f"round {number} of {progress.rounds}: waiting for {listed(names)}; "
        if is_repeated:
            text += explain_missed([self._spec.sites[place].name for place in record.absent])
            text += ". `aios study cancel` ends the study, and leaves you its last round"
        else:
            text += f"{_AT_WORK}, or tries again after an error"
        figures = {**self._news.figures, "round": number, "awaited": names}
        return ProgressEvent("waiting", text, figures)

    def _learn_terms(self, view: StudyView) -> None:
        rules: tuple[DisclosureRules, ...] = ()
        with suppress(Invalid):
            rules = agreed_rules(view.agreement)
        has_quorum = rules and agreed_quorum(self._spec, rules)
        self._round_steps = 2 * ROUND_STEPS if has_quorum else ROUND_STEPS
        if rules and (warning := explain_waiting(self._spec, rules)):
            self._tell(ProgressEvent("note", f"warning: {warning}"))

    def _word(
        self, view: StudyView, progress: RoundProgress, number: int, called: int
    ) -> ProgressEvent:
        """called: the round whose roll call has closed last."""
        now_s, record = trio.current_time(), view.record
        parts = [f"round {number} of {progress.rounds}"]
        figures: dict[str, Any] = {"status": "running", "step": record.step, "round": number}
        figures |= {"rounds": progress.rounds, "metrics": [*map(list, progress.metrics)]}
        for at, phase in dict.fromkeys(metric[:2] for metric in progress.metrics):
            own = (metric[2:] for metric in progress.metrics if metric[:2] == (at, phase))
            values = ", ".join(f"{name} {value:.4g}" for name, value in own)
            parts.append(escape(f"{phase} in round {at}: {values}"))
        if absent := [self._spec.sites[place].name for place in record.absent]:
            parts.append(f"round {called} without {listed(absent)}")
        if self._first is not None:
            pace_s = (now_s - self._first[1]) / (number - self._first[0])
            figures["seconds_left"] = round(pace_s * (progress.rounds - number + 1))
            parts.append(f"about {describe_duration(figures['seconds_left'])} left")
        elif self._news is not None:
            self._first = number, now_s
        return ProgressEvent("round", "; ".join(parts), figures | {"absent": absent})


async def fetch_study(client: Client, id: StudyId) -> StudyView:
    return await client.read(queries.get_study, queries.GetStudy(id))


def describe_progress(view: StudyView, *, is_late: bool = True) -> ProgressEvent:
    """Say how far an open study is. is_late: also say for whom it waits."""
    status, step = view.record.status, view.record.step
    figures = {"status": status.name.lower(), "step": step}
    text = f"step {step + 1}" if status is StudyStatus.RUNNING else status.name.lower()
    has_usual = status is StudyStatus.RUNNING and view.record.rounds is None
    if has_usual and (usual := _usual_steps(view.agreement.spec)):
        figures["steps_usual"] = usual
        text += f" of usually up to {usual}" if step < usual else " (more than usual)"
    if not is_late:
        return ProgressEvent("step", text, figures)
    names = [site.name for site in view.agreement.spec.sites if site.address in view.awaited]
    if status is StudyStatus.JOINING:
        text += f": waiting for {listed(names)} to approve (`aios worker approve`), unless such a "
        text += "site is off, or still reads its table"
    else:
        text += f": waiting for {listed(names)}; {_AT_WORK}"
        if step <= 1:
            text += ", or must approve again because its table has changed"
    return ProgressEvent("waiting", text, {**figures, "awaited": names})


@lru_cache(maxsize=1)
def _usual_steps(spec: studies.SubmitStudy) -> int | None:
    """The totals decide how many steps a study takes, and only the sites see them."""
    try:
        if is_superseded(spec.kind):
            return None
        return find_algorithm(spec.kind).usual_steps(read_asked(spec))
    except Invalid:
        return None


def explain_ending(view: StudyView, key: KeyPair | None = None) -> Invalid | None:
    """Why a study has ended without a result. The submitter's key opens a site's reason."""
    record, spec = view.record, view.agreement.spec
    if record.status is StudyStatus.CANCELLED:
        if record.stopped_by is not None:
            who = {site.address: site.name for site in spec.sites}.get(record.stopped_by)
            why = f"the validators have removed {who or 'its submitter'} from the network"
            return Invalid("study_cancelled", f"the study has ended: {why}")
        return Invalid("study_cancelled", "the submitter has cancelled the study")
    if record.status is StudyStatus.DISAGREED:
        return Invalid("study_disagreed", f"the sites have disagreed in step {record.step + 1}")
    if record.status is StudyStatus.EXPIRED:
        places = [place for place, join in enumerate(view.agreement.joins) if join is None]
        late = [spec.sites[place].name for place in places or list_awaited(record)]
        return Invalid("study_expired", f"the deadline passed while waiting for {listed(late)}")
    if record.stop is None:
        return None
    name = spec.sites[record.sites.index(record.stopped_by)].name
    code = "study_stopped"
    why = _CAUSES[record.stop.cause]
    if key is not None:
        with suppress(Invalid):
            said, text = open_reason(record.stop.reason, result_secret(key, spec))
            code, why = said if re.fullmatch("[a-z][a-z0-9_]{0,63}", said) else code, escape(text)
    if why.startswith(SHARED_REASON):
        return Invalid(code, why.removeprefix(SHARED_REASON), reported_by=name)
    if why == _CAUSES[StopCause.REFUSED]:  # Only the sealed reason says whose refusal it is.
        return Invalid(code, f"{why} (reported by {quoted(name)})", reported_by=name)
    return Invalid(code, f"{quoted(name)} has stopped the study: {why}", site=name)
