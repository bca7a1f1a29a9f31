"""Who takes part in a request, and the fingerprints with which a site confirms them.

Names come from the chain, so its operators could give them to keys of their own. They would then
hold all other masks, and see the sums of a single site. Or they could invent a researcher.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Protocol

from compute.contributor.approval.fingerprints import derive_fingerprint
from compute.contributor.approval.request import RequestParty, SiteRequest
from compute.contributor.orders import ProvenRecord
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.codec.versions import Since
from p2p_aios.ledger.membership.records import MEMBER_RECORDS, PRIVATE
from p2p_aios.ledger.registry.records import VALIDATOR_INDEX
from p2p_aios.ledger.table import Table
from p2p_aios.tables.names import fold_letters
from p2p_aios.units import Address, Hash

Parties = Annotated[tuple[RequestParty, ...], Size(0, 1 << 16)]


class RecordProver(Protocol):
    async def prove[Record](
        self, table: Table[Record], key: bytes = b""
    ) -> ProvenRecord[Record]: ...


@dataclass(frozen=True, slots=True)
class RequestCircle:
    submitter: RequestParty
    sites: Parties
    is_private: bool
    standing: str
    """Sentences on what else the submitter is."""

    @property
    def audience(self) -> str:
        """Who reads the chain and its blobs."""
        return "all members of the network" if self.is_private else "everybody who can reach a node"


@dataclass(frozen=True, slots=True)
class KnownParties:
    given: Annotated[tuple[Address, ...], Size(0, 1 << 16)] = ()
    """The partners that the owner has given by address."""
    partners: Parties = ()
    """Confirmed by a fingerprint."""
    submitters: Parties = ()
    """Those of approved requests."""
    confirmed_submitters: Annotated[Parties, Since(4)] = ()
    """Confirmed by the fingerprint of their key."""

    def is_confirmed(self, request: SiteRequest) -> bool:
        """Whether the owner has compared the key of its submitter, also as that of a partner."""
        return request.submitter.address == request.site or self.has_confirmed(request.submitter)

    def has_confirmed(self, party: RequestParty) -> bool:
        return party.address in self.given or party in (*self.partners, *self.confirmed_submitters)

    def unconfirmed(self, request: SiteRequest) -> list[RequestParty]:
        others = (site for site in request.sites if site.address not in (request.site, *self.given))
        return [site for site in others if site not in self.partners]

    def with_new_keys(self, request: SiteRequest) -> list[RequestParty]:
        """Those whose name this site knows with another key."""
        known = {*self.partners, *self.submitters}
        names = set(map(_fold, known))
        parties = dict.fromkeys((request.submitter, *self.unconfirmed(request)))
        return [party for party in parties if _fold(party) in names and party not in known]

    def after(self, approved: SiteRequest) -> "KnownParties":
        partners = _pin(self.partners, self.unconfirmed(approved))
        submitters = _pin(self.submitters, [approved.submitter])
        return replace(self, partners=partners, submitters=submitters)

    def after_confirming(self, submitter: RequestParty) -> "KnownParties":
        return replace(self, confirmed_submitters=_pin(self.confirmed_submitters, [submitter]))


async def prove_circle(
    chain: RecordProver, submitter: Address, sites: Sequence[Address]
) -> RequestCircle:
    """Add the chain's names to the accounts of a signed order. Raises as `chain.prove`."""

    async def prove_party(address: Address) -> RequestParty:
        member = (await chain.prove(MEMBER_RECORDS, address)).record
        return RequestParty(address, member.name if member else "")

    named = [await prove_party(site) for site in sites]
    # Asked twice, a node could give one account two names, and so hide that a site is asking.
    asker = named[sites.index(submitter)] if submitter in sites else await prove_party(submitter)
    is_site = _fold(asker) in map(_fold, named)
    standing = f"The submitter is {'also' if is_site else 'not'} one of the sites."
    index = (await chain.prove(VALIDATOR_INDEX)).record
    for validator in index.addresses if index else ():
        is_namesake = asker.name and _fold(asker) == _fold(await prove_party(validator))
        if validator == submitter or is_namesake:
            standing += " It also runs a validator."
            break
    is_private = (await chain.prove(PRIVATE)).record is not None
    return RequestCircle(asker, tuple(named), is_private, standing)


def fingerprint_of(chain_id: Hash, sites: Parties) -> str:
    """It is the same at each of these sites."""
    listed = b"".join(sorted(map(schema.encode, sites)))
    return derive_fingerprint(b"aios partners" + chain_id, listed)


def _fold(party: RequestParty) -> str:
    return fold_letters(str(party))


def _pin(known: Parties, new: Sequence[RequestParty]) -> Parties:
    """The earlier key of a name is forgotten, since it may have been stolen."""
    names = set(map(_fold, new))
    return (*(party for party in known if _fold(party) not in names), *new)
