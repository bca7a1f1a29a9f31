"""Says which workers may read the parts of a confidential job, and why the others may not."""

from dataclasses import replace
from typing import Final

from compute.sdk.buying.confidential.terms import OR_PUBLIC
from compute.sdk.buying.core.state import AVOIDING_S, Buyer
from compute.sdk.buying.offers import advise_allowing, is_outdated, require_opt_ins, require_workers
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import BatchOffer, BatchOffers
from p2p_aios.sdk.chapters import describe_outdated
from p2p_aios.types.brought import BROUGHT_MIB_MAX
from p2p_aios.types.compute import WorkerCondition
from p2p_aios.units import Address, format_amount

_ONLY_PUBLIC: Final = "takes no confidential parts"


def waive_audits(buyer: Buyer, offers: BatchOffers) -> BatchOffers:
    """Let validators count as able if they never calculate, as in a job without disputes."""
    if not buyer.terms.confidential or buyer.choices.may_dispute:
        return offers
    engines = dict.fromkeys(engine for offer in offers.workers for engine in offer.engines)
    return replace(offers, is_audited=True, engines=tuple(engines), brought_mib=BROUGHT_MIB_MAX)


def find_readers(buyer: Buyer, offers: BatchOffers, payment: int) -> list[BatchOffer]:
    """List the workers that the user allows, and that fit. Raises as `require_workers`."""
    offers, named, work = waive_audits(buyer, offers), buyer.choices.workers, buyer.work
    listed = {offer.address: offer for offer in offers.workers}
    misfits = {it: _describe_misfit(buyer, it, listed.get(it), payment) for it in named or listed}
    fitting = tuple(listed[worker] for worker, misfit in misfits.items() if not misfit)
    if misfits and not fitting:
        require_opt_ins(offers, work.spec.brought_mib, work.title)
    if misfits:
        allowing = advise_allowing(work.spec.fetched_base) if set(named) - set(listed) else ""
        require_enough(buyer, len(fitting), misfits, allowing)
    for offer in fitting if named else ():
        if offer.condition is not WorkerCondition.READY:
            buyer.tell(f"{format_address(offer.address)} is off, or has just missed a job")
    offers = replace(offers, workers=fitting)
    try:
        return require_workers(work, offers, (), payment)
    except Invalid as fault:
        if not fitting:
            raise
        hint = "workers that you trust need no validators: see --worker and --no-dispute"
        raise Invalid(fault.code, f"{fault.message}; {hint}") from None


def require_enough(
    buyer: Buyer, fitting: int, misfits: dict[Address, str], ending: str = ""
) -> None:
    """Explain the named workers that cannot serve. Raises Invalid(`no_worker`)."""
    named = buyer.choices.workers
    if fitting >= buyer.copies and not named:
        return
    reasons = [f"{format_address(worker)} {why}" for worker, why in misfits.items() if why]
    if fitting >= buyer.copies:
        for reason in reasons:
            buyer.tell(f"a named worker is left out: {reason}")
        return
    if not fitting:
        lack, remedy = "no worker can take this confidential job", "calculate here with --local"
    elif buyer.course:
        lack, remedy = "a training needs a second worker", "train here with --local"
    else:
        lack, remedy = "--twice finds no second worker", "use --check 1 in its place"
    if _ONLY_PUBLIC in misfits.values() and not named:
        ending += f"; {OR_PUBLIC}"
    shown = reasons if named else reasons[:3]
    advice = "name others with --worker" if named else "see `aios worker list`"
    raise Invalid("no_worker", "; ".join([lack, *shown, f"{advice}, or {remedy}{ending}"]))


def _describe_misfit(buyer: Buyer, worker: Address, offer: BatchOffer | None, payment: int) -> str:
    spec = buyer.work.spec
    if worker in buyer.book.liars:
        return "has cheated"
    if offer is None:
        return f"is not registered for batches of {buyer.work.title}"
    if is_outdated(offer.engines, spec.engine):
        return f"is too old: {describe_outdated('worker', [format_address(worker)])}"
    if offer.contact is None:
        return _ONLY_PUBLIC
    if offer.brought_mib < spec.brought_mib:
        return f"needs --brought-mib {spec.brought_mib} or more for this model"
    if not any(listed.covers(spec.engine) for listed in offer.engines):
        return f"does not list the engine {spec.engine.title}"
    if offer.cover < payment:
        return f"covers only {format_amount(offer.cover)} AIOS; lower --price or --part-rows"
    return "has stopped" if _is_gone(buyer, offer) else ""


def _is_gone(buyer: Buyer, offer: BatchOffer) -> bool:
    """A job that has begun gives a stopped worker the time to come back."""
    if offer.condition is not WorkerCondition.STOPPED:
        buyer.stopped_s.pop(offer.address, None)
        return False
    since_s = buyer.stopped_s.setdefault(offer.address, buyer.now_s)
    return not buyer.book.orders or buyer.now_s >= since_s + AVOIDING_S
