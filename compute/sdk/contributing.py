"""Runs a contributor or an examiner in a program, as `aios worker join` and `examine` do.

    consent = Consent(submitters=frozenset({alice}))
    await contribute([url], key, Path("mine.csv"), Path("worker"), consent=consent)

Both need only the RPC of a node, and run until they are cancelled.
"""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

import trio

from compute.contributor.agent import Policy
from compute.contributor.batches.process import BatchConsent
from compute.contributor.data.mapping_file import MappingDraft
from compute.contributor.data.named_tables import arrange_tables
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.tables import TableUse
from compute.contributor.enrolment import settle_source
from compute.contributor.examining import run_examiner
from compute.contributor.offering import BATCH_CAPACITY, CAPACITY, check_tunable, choose_kinds
from compute.contributor.orders import ChainSource
from compute.contributor.registration import WorkerOffer
from compute.contributor.standalone.own_cluster import OwnCluster
from compute.contributor.standalone.running import StandaloneConfig, run_standalone
from compute.contributor.studies.consent import StudyConsent
from compute.pretrained.bases import accept_bases
from compute.privacy.consent import Consent
from compute.studies.rules import DisclosureRules
from p2p_aios.codec.url import parse_url
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.sdk.proofs import Trusted
from p2p_aios.types.compute import JobKind
from p2p_aios.types.genesis import Genesis, chain_id
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.types.sites import DEFAULT_TABLE
from p2p_aios.units import AIOS, Amount, Cid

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

FEE_MAX: Final = Amount(AIOS // 10)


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
) -> None:
    """Register the account of `key` as a worker, and do its work with `data`.

    folder: keeps committed updates and the trusted committee for the next start. consent: by
    default, the data trains only for this account. checked: by default, the first contact is
    trusted. ca_file: as for `Client`. registered: is called with the locked bond. studies: makes
    it a site. kinds: by default all, or none with `studies`; without any, it is no worker.
    needs_approval: each task and study waits at the `RequestDesk` of the folder.
    data: one table, called `main`, or several by their names. mappings: files by these names.
    batches: only this allows batch jobs, and `data` may then be None. capacity: by default 2, or
    3 with `batches`.

    Raises Invalid or Unavailable if it cannot start. After that, no node can end it.
    """
    source, given = await _open_source(nodes, key, folder, checked, ca_file), consent or Consent()
    allowed = choose_kinds(
        kinds,
        has_data=data is not None,
        is_site=studies is not None,
        has_batches=bool(batches),
        has_app=bool(studies and studies.app),
    )
    drafts = {name: MappingDraft().read(file) for name, file in (mappings or {}).items()}
    given_use = TableUse("", label, tuple(left_out), ())
    options = DataOrigin(folder, given_use, source.url, ca_file=ca_file)
    origin, further = None, list[DataOrigin]()
    if data is not None:
        places = data if isinstance(data, Mapping) else {DEFAULT_TABLE: data}
        origin, *further = await trio.to_thread.run_sync(arrange_tables, options, places, drafts)
    policy = Policy(
        source.chain_id, fee_max, allowed, given, studies or StudyConsent(), needs_approval, batches
    )
    bases = None
    if given.bases.names:
        bases = await trio.to_thread.run_sync(accept_bases, given.bases)
        check_tunable(allowed, given.bases, given.device)
    models = None
    if batches and batches.bases.names:
        batches.bases.check()
        models = await trio.to_thread.run_sync(accept_bases, batches.bases)
    if capacity is None:
        capacity = BATCH_CAPACITY if batches else CAPACITY
    offer = WorkerOffer(None, capacity, bond, bases=bases, batches=models)
    config = StandaloneConfig(source, origin, policy, offer, cluster, tuple(further))
    await run_standalone(config, key, registered)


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
    await run_examiner(key, await _open_source(nodes, key, folder, checked, ca_file), fee_max)


async def _open_source(
    nodes: str | Sequence[str],
    key: KeyPair,
    folder: Path,
    checked: Genesis | Trusted | None,
    ca_file: Path | None,
) -> ChainSource:
    urls = [parse_url(url) for url in ([nodes] if isinstance(nodes, str) else nodes)]
    if isinstance(checked, Genesis):
        return await settle_source(folder, urls, None, chain_id(checked), None, ca_file)
    return await settle_source(folder, urls, None, None, checked, ca_file, key)
