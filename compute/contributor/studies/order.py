"""Holds the chain's records of a study, and the site's own requests, to the signed order.

Validators who certify a false state need not follow the ledger's rules either. So a site also
repeats those rules for an order on which its privacy rests.
"""

from collections.abc import Iterable

from compute.contributor.approval.request import SiteRequest
from compute.contributor.signatures import SignedOrder, unsigned_order
from p2p_aios.errors import Invalid
from p2p_aios.ledger.studies.records import StudyAgreement, StudyRecord
from p2p_aios.types.studies import SubmitStudy
from p2p_aios.units import Address

SignedStudy = SignedOrder[SubmitStudy]


def check_sites(order: SignedStudy, own: Address) -> None:
    """Raises Invalid: `site_repeated`, `order_unsigned`."""
    sites = order.spec.named_sites()
    # A site's share of the noise shrinks with the number of sites, and so would with each copy.
    if len(set(sites)) < len(sites):
        raise Invalid("site_repeated", "the signed order names a site twice")
    if own not in sites:
        raise Invalid("order_unsigned", "the signed order does not name this site")


def check_records(order: SignedStudy, record: StudyRecord, agreement: StudyAgreement) -> None:
    """Raises Invalid(`order_unsigned`)."""
    order.check_recorded(record.submitter, agreement.spec)
    sites = order.spec.named_sites()
    if (record.id, record.sites) != (order.id, sites):
        raise unsigned_order()
    if not len(record.messages) == len(agreement.joins) == len(sites):
        raise unsigned_order()


def check_requests(order: SignedStudy, requests: Iterable[SiteRequest]) -> None:
    """Refuse to go on with a request that release 0.13.0 has written from a false record.

    Raises Invalid(`order_unsigned`).
    """
    sites = order.spec.named_sites()
    if not all(request.has_parties(order.submitter, sites) for request in requests):
        why = "the owner was shown other sites, or another submitter, than the signed order has"
        raise Invalid("order_unsigned", why)
