"""All that the owner says about a site or worker. `running` runs it, and `config_file` stores it.

Neither the key nor a node's token is a part of it.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated, Final

from compute.contributor.offering import (
    ANY_PRICE,
    BATCH_CAPACITY,
    CAPACITY,
    CAPACITY_MAX,
    CPUS_MAX,
    USUAL_KINDS,
)
from compute.contributor.pool.process import BatchConsent
from compute.contributor.standalone.own_cluster import OwnCluster
from compute.contributor.studies.consent import StudyConsent
from compute.privacy.consent import Consent
from p2p_aios.codec.limits import Range
from p2p_aios.errors import Invalid
from p2p_aios.sdk.proofs import Trusted
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.types.compute import JobKind
from p2p_aios.types.sites import DEFAULT_TABLE
from p2p_aios.units import AIOS, Address, Amount, Cid, Hash

FEE_MAX: Final = Amount(AIOS // 10)
Cores = Annotated[int, Range(1, CPUS_MAX)]


@dataclass(frozen=True, slots=True)
class SiteData:
    """The owner's tables, and how they are read."""

    tables: Mapping[str, Path | Cid] = field(default_factory=dict)
    """Files, folders, or datasets on the storage network, by their names."""
    reading: TableOptions = DEFAULT_OPTIONS
    """Of the first table."""
    label: str = ""
    left_out: tuple[str, ...] = ()
    classes: tuple[str, ...] = ()
    """These three as in `TableUse`."""
    bytes_max: int | None = None
    """Memory for the rows. None: half of this machine's."""
    mappings: tuple[tuple[str, Path], ...] = ()
    """The name of a table, and a file that maps its columns and codes."""
    renamed: tuple[tuple[str, str], ...] = ()
    """In the first table: the site's name of a column, and the common one."""
    recoded: tuple[tuple[str, str, str], ...] = ()
    """In the first table: a column, the site's code, and the common one."""

    @staticmethod
    def of(
        place: Path | Cid, reading: TableOptions = DEFAULT_OPTIONS, label: str = ""
    ) -> "SiteData":
        """The data of a site with one table."""
        return SiteData({DEFAULT_TABLE: place}, reading, label)


@dataclass(frozen=True, slots=True)
class OwnHead:
    """A Ray head that the worker starts for itself. What is None, the worker chooses."""

    cpus: Cores | None = None
    node_ip: str | None = None
    """Opens Ray to other machines, at this address. `auto`: the one that leads to the node."""
    ray_folder: Path | None = None
    log_file: Path | None = None
    has_dashboard: bool = False


@dataclass(frozen=True, slots=True)
class OperatorCluster:
    """The Ray cluster of a node's operator, who can then run code on this machine."""

    address: str
    """host:port of its head."""
    token_file: Path
    cpus: Cores | None = None
    """None: all if the worker allows batches and is none of a testnet, else one."""
    node_ip: str | None = None
    ray_folder: Path | None = None
    """Private folder with a short path. It is removed at the end."""
    log_file: Path | None = None
    is_trusted: bool = False
    """Whether its requests are believed without a check on the chain."""


@dataclass(frozen=True, slots=True)
class InvitedSite:
    """The names that an invitation has given to a site."""

    member: str
    profile: str


@dataclass(frozen=True, slots=True)
class SiteConfig:
    folder: Path
    """Keeps committed updates, the log and the trusted committee for the next start."""
    nodes: tuple[str, ...]
    """Their URLs. If one fails, the next is used."""
    chain_id: Hash | None = None
    """None: that of the checkpoint, of the folder, or else of the first node that answers."""
    checkpoint: Trusted | None = None
    ca_file: Path | None = None
    """As for `Client`."""
    data: SiteData = field(default_factory=SiteData)
    consent: Consent = field(default_factory=Consent)
    studies: StudyConsent | None = None
    needs_approval: bool = False
    """Whether each task and study waits for the owner's approval, or for a standing rule."""
    batches: BatchConsent | None = None
    kinds: tuple[JobKind, ...] | None = None
    """See `choose_kinds`. Without any it is only a site: no worker, and without a bond."""
    capacity: Annotated[int, Range(1, CAPACITY_MAX)] | None = None
    bond: Amount | None = None
    home: Address | None = None
    """These three as in `WorkerOffer`."""
    fee_max: Amount = FEE_MAX
    """Highest fee of one transaction."""
    is_registered: bool = True
    """Whether it registers itself as a worker."""
    cluster: OwnCluster | OwnHead | OperatorCluster | None = None
    """None: it calculates without Ray."""
    page: Annotated[int, Range(0, 65535)] | None = None
    """The port of its page on loopback; 0 takes a free one."""
    invited: InvitedSite | None = None
    price_min: Amount = ANY_PRICE
    """The lowest payment for a part or a single job. It needs `batches`."""

    @property
    def checks_orders(self) -> bool:
        return not (isinstance(self.cluster, OperatorCluster) and self.cluster.is_trusted)

    def choose_capacity(self) -> int:
        if self.capacity is not None:
            return self.capacity
        return BATCH_CAPACITY if self.batches else CAPACITY

    def choose_kinds(self) -> tuple[JobKind, ...]:
        """The kinds of job that it runs. Raises Invalid(`kinds_malformed`).

        Only `batches` adds BATCH. Whoever allows studies has not agreed to public updates.
        """
        if self.kinds is not None or self.studies:
            kinds = set(self.kinds or ()) - {JobKind.BATCH}
        else:
            kinds = set(USUAL_KINDS) if self.data.tables else {JobKind.STANDING}
        works_without_data = self.studies.app if self.studies else self.batches
        if not self.data.tables and (JobKind.TRAIN in kinds or not works_without_data):
            why = "name your data with --data; without it, a worker needs --allow-batch"
            raise Invalid("kinds_malformed", f"{why}, and can neither train nor be a site")
        return tuple(sorted(kinds | {JobKind.BATCH} if self.batches else kinds))

    def find_conflict(self) -> str | None:
        """Why these settings do not work together, if so."""
        if self.price_min and not (self.batches and self.is_registered):
            return "--min-price needs --allow-batch, and does not go with --no-register"
        if not isinstance(self.cluster, OperatorCluster):
            return None
        if len(self.nodes) != 1:
            return "in the cluster of an operator, name only its node with --rpc"
        if self.needs_approval:
            return "with approvals, a site takes no --approve-all or --address"
        if self.studies:
            return (
                "a contributor in the cluster of an operator answers no studies, because the "
                "operator can run code on this machine; use --standalone in place of --address"
            )
        if self.data.tables.keys() - {DEFAULT_TABLE}:
            return "named tables need --standalone in place of --address"
        return None
