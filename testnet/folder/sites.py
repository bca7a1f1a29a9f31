"""The configurations of a testnet's workers. Each lies in its worker's folder."""

from compute.contributor.config import OperatorCluster, SiteConfig, SiteData
from compute.contributor.config_file import write_site_config
from compute.contributor.offering import CAPACITY
from compute.contributor.pool.process import BatchConsent
from compute.privacy.consent import Consent
from p2p_aios.crypto.keys import parse_address
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.types.compute import SUBMITTERS_MAX
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.units import Address
from testnet.folder.layout import (
    SITE_FILE,
    WALLETS,
    Layout,
    Plan,
    WorkerPlan,
    chain_id_of,
    runtime_folder,
)


def site_of(layout: Layout, plan: Plan, worker: WorkerPlan) -> SiteConfig:
    """A worker that trains for the testnet's accounts on the rows in its folder."""
    cluster = None
    if plan.ray is not None:
        cluster = OperatorCluster(
            plan.ray.address,
            layout.ray_token,
            node_ip=worker.ray_ip,
            ray_folder=runtime_folder(plan) / worker.name,
            log_file=layout.log(worker.name),  # so that each service has one log
        )
    consent = Consent(
        frozenset(submitters_of(layout, plan)),
        rows_min=1,  # the digits are public, and a worker may have few
        modules=frozenset(plan.modules),
        bases=AllowedBases(plan.bases),
        is_private_only=False,
    )
    return SiteConfig(
        layout.worker(worker.name),
        (plan.home_of(worker).url,),
        chain_id_of(layout),
        data=SiteData.of(layout.worker_table(worker.name)),
        consent=consent,
        batches=None if plan.batches is None else BatchConsent(plan.allowed_batches),
        capacity=CAPACITY,  # With more places, its bond would cover only cheaper single jobs.
        cluster=cluster,
    )


def write_site(layout: Layout, config: SiteConfig) -> None:
    """Store it for the supervisor. The testnet's folder can still be moved."""
    write_site_config(config.folder / SITE_FILE, config, layout.root)


def submitters_of(layout: Layout, plan: Plan) -> list[Address]:
    """The accounts for which the testnet's contributors train."""
    wallets = (load_keystore(layout.wallet(name), None).address for name in WALLETS)
    return [*dict.fromkeys((*wallets, *map(parse_address, plan.submitters)))][:SUBMITTERS_MAX]
