"""Runs a site or worker: for the command, the SDK and local networks. It imports no Ray.

Its work comes over the RPC of its nodes (`standalone`), or over an operator's Ray (`worker`).
"""

import logging
from dataclasses import replace
from pathlib import Path
from typing import Final

import trio

from compute.contributor.agent import Agent, Policy
from compute.contributor.approval.limits import inherit_folder
from compute.contributor.config import OperatorCluster, SiteConfig
from compute.contributor.data.named_tables import find_origins
from compute.contributor.enrolment import PIN, holding_folder, settle_chain, settle_source
from compute.contributor.last_start import note_start
from compute.contributor.offering import check_tunable
from compute.contributor.orders import ProvenOrders
from compute.contributor.registration import WorkerOffer
from compute.contributor.site import RunningSite
from compute.contributor.standalone.contact import NodeContact
from compute.contributor.standalone.errands import open_tasks
from compute.contributor.standalone.running import follow_chain, work_over_rpc
from compute.contributor.studies.consent import StudyConsent
from compute.contributor.trust import ChainSource
from compute.contributor.worker import work_over_ray
from compute.models.local_data import NO_DATA
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid
from p2p_aios.progress import ProgressListener, ignore_progress
from p2p_aios.system.disk import find_low_space
from p2p_aios.types.pretrained import AcceptedBases, AllowedBases
from p2p_aios.units import Amount

DISK_CHECK_S: Final = 60.0

log = logging.getLogger(__name__)


async def run_site(
    config: SiteConfig,
    key: KeyPair,
    tell: ProgressListener = ignore_progress,
    token: str | None = None,
    accounts: Path | None = None,
    turn: trio.CapacityLimiter | None = None,
) -> None:
    """Contribute until cancelled. token: the bearer token of the first node.

    It tells `agent` first, `cluster` or `joined` whenever its Ray is up, and `registered` when it
    is ready. Raises Invalid or Unavailable if it cannot start. accounts, turn: as in `Policy`.
    """
    offer = await trio.to_thread.run_sync(prepare_offer, config, abandon_on_cancel=True)  # type: ignore[call-arg]
    origins = await trio.to_thread.run_sync(find_origins, config.data)
    source, folder = await _find_source(config, key, token), config.folder
    origins = tuple(
        replace(o, node=source.url, token=token, ca_file=source.ca_file) for o in origins
    )
    policy = Policy(
        source.chain_id,
        config.fee_max,
        config.choose_kinds(),
        config.consent,
        config.studies or StudyConsent(),
        config.needs_approval,
        config.batches,
        accounts,
        turn,
    )
    with holding_folder(folder):
        if config.invited and folder.name == format_address(key.address):
            inherit_folder(folder, f"{source.chain_id.hex()} {config.invited.member}")
        threads = config.batches.threads if config.batches else None
        note_start(folder, key.address, source.url, source.ca_file, threads)
        orders = ProvenOrders(replace(source, signer=key))
        agent = Agent(key, policy, None, folder, orders if config.checks_orders else None, origins)
        site = RunningSite(config, key, source, policy, origins, offer, orders, agent, tell)
        site.introduce()
        await _work(site)


async def run_examiner(
    key: KeyPair, source: ChainSource, fee_max: Amount, *, trusts_events: bool = False
) -> None:
    """Reveal the rows in the folder of `source` when the chain proves that they are due.

    Runs until cancelled, and is no worker. Has the options and errors of `follow_chain`.
    """
    orders = ProvenOrders(source)
    agent = Agent(key, Policy(source.chain_id, fee_max, ()), NO_DATA, source.folder, orders)
    await follow_chain(agent, orders, NodeContact(source, key), trusts_events=trusts_events)


def prepare_offer(config: SiteConfig) -> WorkerOffer:
    """Check the settings, and open the pretrained models that they name. It needs no node.

    Raises Invalid(`site_config_malformed`), and as `StudyConsent.validate`, `accept_bases`,
    `check_draft` and `check_tunable`.
    """
    if why := config.find_conflict():
        raise Invalid("site_config_malformed", why)
    consent, kinds = config.consent, config.choose_kinds()
    if config.studies:
        config.studies.validate(consent, needs_approval=config.needs_approval)
    bases = _accept(consent.bases)
    models = _accept(config.batches.bases) if config.batches else None
    if config.batches and config.batches.draft is not None:
        _check_draft(config.batches.draft, config.batches.bases)
    check_tunable(kinds, consent.bases, consent.device)
    capacity = config.choose_capacity()
    may_grow = config.capacity is None and config.cluster is not None
    return WorkerOffer(
        config.home,
        capacity,
        config.bond,
        bases=bases,
        batches=models,
        may_grow=may_grow,
        price_min=config.price_min,
    )


def _accept(allowed: AllowedBases) -> AcceptedBases | None:
    allowed.check()
    if not allowed.models:
        return allowed.of_owners if allowed.names else None
    from compute.pretrained.api import accept_bases

    return accept_bases(allowed)


def _check_draft(name: str, allowed: AllowedBases) -> None:
    from compute.answers.drafts.api import check_draft, open_draft
    from compute.pretrained.api import open_base

    draft = open_draft(name)
    if not (allowed.owners or allowed.brought_mib):  # Their models are not known yet.
        check_draft(draft, [open_base(model) for model in allowed.models])


async def _find_source(config: SiteConfig, key: KeyPair, token: str | None) -> ChainSource:
    folder, named, ca_file = config.folder, config.chain_id, config.ca_file
    if isinstance(config.cluster, OperatorCluster):
        # It has no other node to turn to, so one of another chain is refused at once.
        asks = config.is_registered or not (named or (folder / PIN).exists())
        url = config.nodes[0] if asks else None
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        named = await settle_chain(folder, named, url, token, ca_file, key)
    return await settle_source(folder, config.nodes, token, named, config.checkpoint, ca_file, key)


async def _work(site: RunningSite) -> None:
    config = site.config
    async with open_tasks() as nursery:
        nursery.start_soon(warn_of_low_space, config.folder)
        if config.page is not None:
            from compute.contributor.log.page import serve_page

            nursery.start_soon(serve_page, config.folder, site.origins, config.page)
        if isinstance(config.cluster, OperatorCluster):
            await work_over_ray(site, config.cluster)
        else:
            await work_over_rpc(site, config.cluster)


async def warn_of_low_space(folder: Path) -> None:
    """Log once whenever the disk of a site's folder becomes nearly full, until cancelled."""
    was_low = False
    while True:
        free = find_low_space(folder)
        if free is not None and not was_low:
            log.warning(
                "only %d MiB are free on the disk of %s; `aios doctor` says what takes it",
                free >> 20,
                folder,
            )
        was_low = free is not None
        await trio.sleep(DISK_CHECK_S)
