"""Runs a contributor or an examiner in a program, as `aios worker join` and `examine` do.

    consent = Consent(submitters=frozenset({alice}))
    await contribute([url], key, Path("mine.csv"), Path("worker"), consent=consent)

Both need only the RPC of a node, and run until they are cancelled.
"""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from compute.contributor.api import (
    FEE_MAX,
    BatchConsent,
    OwnCluster,
    SiteConfig,
    SiteData,
    StudyConsent,
    run_examiner,
    run_site,
    settle_source,
)
from compute.contributor.offering import ANY_PRICE
from compute.privacy.consent import Consent
from compute.studies.rules import DisclosureRules
from p2p_aios.codec.url import parse_url
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.progress import ProgressEvent
from p2p_aios.sdk.proofs import Trusted
from p2p_aios.types.compute import JobKind
from p2p_aios.types.genesis import Genesis, chain_id
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.types.sites import DEFAULT_TABLE
from p2p_aios.units import Amount, Cid, Hash

__all__ = [
    "AllowedBases",
    "BatchConsent",
    "Consent",
    "DisclosureRules",
    "OwnCluster",
    "StudyConsent",
    "contribute",
    "examine",
]


async def contribute(
    nodes: str | Sequence[str],
    key: KeyPair,
    data: Path | Cid | Mapping[str, Path | Cid] | None,
    folder: Path,
    *,
    consent: Consent | None = None,
    checked: Genesis | Trusted | None = None,
    label: str = "",
    left_out: Sequence[str] = (),
    kinds: Sequence[JobKind] | None = None,
    capacity: int | None = None,
    bond: Amount | None = None,
    fee_max: Amount = FEE_MAX,
    cluster: OwnCluster | None = None,
    ca_file: Path | None = None,
    registered: Callable[[Amount], None] = lambda _: None,
    studies: StudyConsent | None = None,
    needs_approval: bool = False,
    mappings: Mapping[str, Path] | None = None,
    batches: BatchConsent | None = None,
    price_min: Amount = ANY_PRICE,
) -> None:
    """Register the account of `key` as a worker, and do its work with `data`.

    folder: keeps committed updates and the trusted committee for the next start. consent: by
    default, the data trains only for this account. checked: by default, the first contact is
    trusted. ca_file: as for `Client`. registered: is called with the locked bond. studies: makes
    it a site. kinds: by default all, or none with `studies`; without any, it is no worker.
    needs_approval: each task and study waits at the `RequestDesk` of the folder.
    data: one table, called `main`, or several by their names. mappings: files by these names.
    batches: only this allows batch and training jobs, and `data` may then be None. capacity: by
    default 2, or 3 with `batches`, and on Ray then one for each core with 2 AIOS of the bond.
    price_min: with `batches`, the lowest payment for a part. It never works below its fees.

    Raises Invalid or Unavailable if it cannot start. After that, no node can end it.
    """

    def tell(event: ProgressEvent) -> None:
        if event.event == "registered":
            registered(Amount(int(event.figures["bond"])))

    if data is not None and not isinstance(data, Mapping):
        data = {DEFAULT_TABLE: data}
    files = tuple((mappings or {}).items())
    config = SiteConfig(
        folder,
        _parse_nodes(nodes),
        *_split_trust(checked),
        ca_file=ca_file,
        data=SiteData(data or {}, label=label, left_out=tuple(left_out), mappings=files),
        consent=consent or Consent(),
        studies=studies,
        needs_approval=needs_approval,
        batches=batches,
        kinds=None if kinds is None else tuple(kinds),
        capacity=capacity,
        bond=bond,
        fee_max=fee_max,
        cluster=cluster,
        price_min=price_min,
    )
    await run_site(config, key, tell)


async def examine(
    nodes: str | Sequence[str],
    key: KeyPair,
    folder: Path,
    *,
    checked: Genesis | Trusted | None = None,
    fee_max: Amount = FEE_MAX,
    ca_file: Path | None = None,
) -> None:
    """Reveal the rows that `aios worker offer-rows` has put into `folder`, when they are due.

    Raises as `contribute`.
    """
    urls = _parse_nodes(nodes)
    source = await settle_source(folder, urls, None, *_split_trust(checked), ca_file, key)
    await run_examiner(key, source, fee_max)


def _parse_nodes(nodes: str | Sequence[str]) -> tuple[str, ...]:
    return tuple(map(parse_url, [nodes] if isinstance(nodes, str) else nodes))


def _split_trust(checked: Genesis | Trusted | None) -> tuple[Hash | None, Trusted | None]:
    return (chain_id(checked), None) if isinstance(checked, Genesis) else (None, checked)
