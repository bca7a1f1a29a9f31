"""What clients can ask about studies."""

from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.query import newest_first, query
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies import closing, lists, records
from p2p_aios.ledger.studies.records import STUDIES, SiteOffer, StudyRecord, StudyStep, step_key
from p2p_aios.ledger.table import Count
from p2p_aios.params import Params
from p2p_aios.types.learning import ModelNumber
from p2p_aios.types.sites import DescribeSite
from p2p_aios.types.studies import STEPS_MAX, SiteAddresses, StepNumber, StudyId, StudyStatus
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.units import Address


@dataclass(frozen=True, slots=True)
class StudyView:
    record: StudyRecord
    agreement: records.StudyAgreement
    awaited: SiteAddresses
    """The sites that must join, answer or sign now. Empty after the end."""
    model: ModelNumber | None = None
    """The record of its model, once that is published."""


@dataclass(frozen=True, slots=True)
class DescribedSite:
    description: DescribeSite
    presence: records.SitePresence


@dataclass(frozen=True, slots=True)
class NumberedStudy:
    number: Count
    """Its place in this list, from 1 on."""
    record: StudyRecord


@dataclass(frozen=True, slots=True)
class GetStudy:
    id: StudyId


@dataclass(frozen=True, slots=True)
class ListStudies:
    account: Address | None = None
    """Only those with this submitter or site."""
    before: Count | None = None
    """Last number of the previous page."""
    limit: Annotated[int, Range(1, PAGE_MAX)] = PAGE_MAX


@dataclass(frozen=True, slots=True)
class GetStudySite:
    address: Address


@dataclass(frozen=True, slots=True)
class ListStudySteps:
    id: StudyId
    first: StepNumber = 0


NumberedStudies = Annotated[tuple[NumberedStudy, ...], Size(0, PAGE_MAX)]
StudySteps = Annotated[tuple[StudyStep, ...], Size(0, STEPS_MAX)]


def _no_study(_: object) -> Invalid:
    return Invalid("unknown_study", "no study with this id in the final state")


def _no_offer(_: GetStudySite) -> Invalid:
    return Invalid("unknown_site", "no such offer of this account")


@query("study.get", GetStudy, StudyView, absent=_no_study)
def get_study(state: State, _: Params, asked: GetStudy) -> StudyView | None:
    """A study: who has agreed to what, its progress, and for whom it waits."""
    if (study := state.get(STUDIES, asked.id)) is None:
        return None
    agreement = state.require(records.AGREEMENTS, asked.id)
    if study.status is StudyStatus.JOINING:
        places = [place for place, join in enumerate(agreement.joins) if join is None]
    else:
        places = closing.list_awaited(study)
    awaited = tuple(study.sites[place] for place in places)
    model = lists.count_of(state, study.id) or None
    return StudyView(study, agreement, awaited if study.status.is_open else (), model)


@query("study.list", ListStudies, NumberedStudies)
def list_studies(state: State, _: Params, asked: ListStudies) -> NumberedStudies:
    """Studies, the newest first."""
    name = asked.account or lists.ALL
    return tuple(
        NumberedStudy(number, state.require(STUDIES, lists.listed(state, name, number)))
        for number in newest_first(lists.count_of(state, name), asked)
    )


@query("study.site", GetStudySite, SiteOffer, absent=_no_offer)
def get_site(state: State, _: Params, asked: GetStudySite) -> SiteOffer | None:
    """Which studies a site allows, and its open ones."""
    return state.get(records.SITE_OFFERS, asked.address)


@query("study.tables", GetStudySite, DescribedSite, absent=_no_offer)
def get_tables(state: State, _: Params, asked: GetStudySite) -> DescribedSite | None:
    """The tables and columns that a site offers, and when it was last seen."""
    if (site := state.get(records.SITE_DESCRIPTIONS, asked.address)) is None:
        return None
    return DescribedSite(site.description, state.require(records.SITE_PRESENCES, asked.address))


@query("study.steps", ListStudySteps, StudySteps, absent=_no_study)
def list_steps(state: State, _: Params, asked: ListStudySteps) -> StudySteps | None:
    """The complete steps of a study, from `first` on: at most 256."""
    if (study := state.get(STUDIES, asked.id)) is None:
        return None
    steps = range(asked.first, study.step)[:STEPS_MAX]
    return tuple(state.require(records.STUDY_STEPS, step_key(study.id, step)) for step in steps)


QUERIES: Final = (get_study, list_studies, get_site, get_tables, list_steps)
