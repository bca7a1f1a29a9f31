"""Sites offer to take part, and a submitter names them. Only an offer lets it take their places."""

from collections.abc import Iterator
from dataclasses import replace

from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.activation.records import read_parameters
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.membership.guards import not_admitted
from p2p_aios.ledger.membership.records import is_private, may_submit
from p2p_aios.ledger.money.accounts import debit
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies import lists, records
from p2p_aios.ledger.studies.records import SITE_OFFERS, SITE_STUDIES_MAX, SiteOffer
from p2p_aios.ledger.table import number_key
from p2p_aios.types.studies import (
    STEPS_MAX,
    OfferStudies,
    StudyParameters,
    StudyStatus,
    StudySubmitted,
    SubmitStudy,
)
from p2p_aios.units import ZERO_HASH, Address, Height


def offer_studies(env: Environment, sender: Address, offer: OfferStudies) -> None:
    """Open studies go on."""
    before = env.state.get(SITE_OFFERS, sender)
    env.state.put(SITE_OFFERS, sender, SiteOffer(offer, before.open if before else ()))


def named_members(_: State, __: Address, spec: SubmitStudy) -> Iterator[tuple[Address, Invalid]]:
    for site in spec.sites:
        yield site.address, not_admitted(site.address, f"be the site {site.name!r} of a study")


def check_submission(state: State, sender: Address, spec: SubmitStudy) -> None:
    """Raises Invalid: `study_too_long`, `quorum_malformed`, `site_repeated`, `study_not_offered`,
    `site_busy`."""
    most = read_parameters(state, records.NAME, StudyParameters).blocks_max
    if spec.blocks > most:
        raise Invalid("study_too_long", f"a study may last {most} blocks, not {spec.blocks}")
    _check_terms(spec)
    named: set[bytes | str] = set()
    for site in spec.sites:
        try:
            if site.address in named or site.name in named:
                raise Invalid("site_repeated", "has the name or the address of another site")
            _check_site(state, site.address, sender, spec)
        except Invalid as fault:
            message = f"the site {site.name!r} ({format_address(site.address)}) {fault.message}"
            raise Invalid(fault.code, message, *fault.traits) from None
        named |= {site.address, site.name}


def _check_terms(spec: SubmitStudy) -> None:
    if spec.rounds is None:
        if spec.steps_max > STEPS_MAX:
            why = f"a study without rounds may have {STEPS_MAX} steps, not {spec.steps_max}"
            raise Invalid("study_too_long", why)
    elif quorum := spec.rounds.quorum:
        if not 2 <= quorum < len(spec.sites):
            why = f"a quorum is at least 2 and less than all {len(spec.sites)} sites, not {quorum}"
            raise Invalid("quorum_malformed", why)
        if not spec.rounds.patience:
            raise Invalid("quorum_malformed", "a quorum needs a patience of at least one block")


def _may_ask(state: State, sender: Address, offer: OfferStudies) -> bool:
    return sender in offer.submitters or (
        offer.takes_researchers and is_private(state) and may_submit(state, sender)
    )


def _check_site(state: State, own: Address, sender: Address, spec: SubmitStudy) -> None:
    site = state.get(SITE_OFFERS, own)
    if site is None or spec.kind not in site.offer.kinds:
        wish = f"{spec.kind.name!r} in version {spec.kind.version}"
    elif sender != own and not _may_ask(state, sender, site.offer):
        wish = f"studies from {format_address(sender)}"
    elif len(site.open) == SITE_STUDIES_MAX:
        why = f"has {SITE_STUDIES_MAX} open studies; wait for one to end, or cancel one"
        raise Invalid("site_busy", why, Trait.FULL)
    else:
        return
    # A node that lags may not have the offer yet.
    raise Invalid("study_not_offered", f"does not allow {wish}; ask its owner", Trait.EARLY)


def submit_study(env: Environment, sender: Address, spec: SubmitStudy) -> None:
    """The id of the study is that of the transaction."""
    state, id = env.state, env.transaction
    check_submission(state, sender, spec)
    debit(state, sender, spec.budget)
    sites, nothing = tuple(site.address for site in spec.sites), (None,) * len(spec.sites)
    waiting = read_parameters(state, records.NAME, StudyParameters).waiting_blocks
    study = records.StudyRecord(
        id=id,
        submitter=sender,
        sites=sites,
        kind=spec.kind,
        steps_max=spec.steps_max,
        status=StudyStatus.JOINING,
        submitted=env.context.height,
        deadline=Height(env.context.height + waiting),
        locked=spec.budget,
        step=0,
        transcript=ZERO_HASH,
        commitment=None,
        messages=nothing,
        signatures=nothing,
        rounds=spec.rounds,
    )
    state.put(records.STUDIES, id, study)
    state.put(records.AGREEMENTS, id, records.StudyAgreement(spec, nothing))
    for address in sites:
        site = state.require(SITE_OFFERS, address)
        state.put(SITE_OFFERS, address, replace(site, open=(*site.open, id)))
    for name in dict.fromkeys((lists.ALL, number_key(study.deadline), sender, *sites)):
        lists.push(state, name, id)
    if spec.rounds is not None:
        lists.push(state, lists.WITH_ROUNDS, id)
    env.events.append(StudySubmitted(id, sender, sites, spec.kind, spec.budget))
