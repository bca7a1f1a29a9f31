"""The network of a study: what its sites allow, and whether they share this process."""

import os
import shutil
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

import pyarrow.parquet as pq

from compute.contributor.api import Consent, SiteData, StudyConsent
from compute.contributor.studies.api import DataOrigin, TableUse, find_origins
from compute.flower.child import InstalledApp
from compute.sdk.studies import StudyOrder
from compute.studies.frozen.cache import FOLDER as EMBEDDINGS
from compute.studies.options import as_tuple
from compute.studies.registry import find_kind
from compute.studies.rules import DisclosureRules
from p2p_aios.system.paths import find_home
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.units import Millis
from testnet.folder.creation import Wish, create
from testnet.folder.layout import Layout, Plan
from testnet.folder.sites import site_of, submitters_of, write_site
from testnet.network import addresses_of
from testnet.trials.network import quick_params, search_path

LIGHT_STUDY: Final = (6, 512 << 10)
LIGHT_TRAINING: Final = (4, 64 << 10)
"""The most sites, and bytes of all tables as text. In one process the sites take turns, so beyond
that, processes of their own can repay their start."""
LIGHT_BLOCKS_MAX: Final = 1 << 14
"""Enough for two hours. The beacon needs a hash for each block before the start."""
CELL_BYTES: Final = 5
PACKING: Final = 5
"""A user's Parquet, Excel or compressed file counts so many times its size."""

MappingWishes = str | Sequence[str] | Mapping[Any, Any] | None
"""Texts of `--rename` or `--recode`, or a dict by column."""


@dataclass(frozen=True, slots=True)
class LocalSites:
    tables: Mapping[Any, Any] | Sequence[Any]
    """Paths, data frames or installed Flower apps. A dict names the sites."""
    reading: TableOptions = DEFAULT_OPTIONS
    rules: DisclosureRules = field(default_factory=DisclosureRules)
    keep: Path | None = None
    """A new folder in which the network goes on running."""
    validators: int = 1
    block_ms: int | None = None
    """Default: as fast as the number of validators allows."""
    has_processes: bool = False
    """Whether node and sites get processes of their own even for a light study."""
    rename: MappingWishes = None
    recode: MappingWishes = None


@dataclass(frozen=True, slots=True)
class SiteFile:
    path: Path
    reading: TableOptions
    is_copy: bool
    renamed: tuple[tuple[str, str], ...] = ()
    recoded: tuple[tuple[str, str, str], ...] = ()

    @property
    def data(self) -> SiteData:
        data = SiteData.of(self.path, _plain_reading(self.reading))
        return replace(data, renamed=self.renamed, recoded=self.recoded)

    def find_origin(self) -> DataOrigin:
        """The file as its site will read it. Raises as `find_origins`."""
        if self.renamed or self.recoded:
            return find_origins(self.data)[0]
        return DataOrigin(self.path, TableUse(), "", reading=self.reading)

    def estimate_text_bytes(self) -> int:
        if self.is_copy:
            shape = pq.read_metadata(self.path)
            return int(shape.num_rows * shape.num_columns * CELL_BYTES)
        size = self.path.stat().st_size
        return size if self.path.suffix.lower() in (".csv", ".tsv", ".txt") else PACKING * size


SiteInput = SiteFile | InstalledApp


def fits_one_process(
    sites: LocalSites, inputs: Sequence[SiteInput], orders: Sequence[StudyOrder]
) -> bool:
    """Whether the studies are light, and run neither the user's code nor a pretrained model."""
    if sites.has_processes or sites.keep or sites.validators > 1 or sites.block_ms:
        return False
    for order in orders:
        if find_kind(order.kind.name).is_heavy or order.modules or order.bases or order.needs.base:
            return False
    size = 0
    for own in inputs:
        if not isinstance(own, SiteFile) or not own.path.is_file():
            return False
        size += own.estimate_text_bytes()
    trains = any(order.algorithm.has_model for order in orders)
    sites_max, bytes_max = LIGHT_TRAINING if trains else LIGHT_STUDY
    return len(inputs) <= sites_max and size <= bytes_max


def create_sites(
    sites: LocalSites, inputs: Sequence[SiteInput], orders: Sequence[StudyOrder], layout: Layout
) -> Plan:
    """Make the folder, with a site for each input. Raises as `create`; OSError."""
    params = quick_params(sites.validators)
    if fits_one_process(sites, inputs, orders):
        params = replace(params, beacon_chain_length=LIGHT_BLOCKS_MAX)
    if sites.block_ms:
        params = replace(params, block_interval_ms=Millis(sites.block_ms))
    modules = frozenset(module for order in orders for module in order.modules)
    bases = tuple(dict.fromkeys(base for order in orders for base in order.bases))
    wish = Wish(
        nodes=sites.validators,
        workers=len(inputs),
        has_ray=False,
        params=params,
        has_tables=True,
        studies=tuple(order.kind.name for order in orders),
        bases=bases if sites.keep else (),  # Its validators may have to judge an agent.
        search_path=(*search_path(), os.getcwd()) if modules else (),
    )
    layout.root.mkdir(mode=0o700, parents=True, exist_ok=True)
    plan = create(layout, wish)
    consent = Consent(
        frozenset(submitters_of(layout, plan)),
        modules=modules,
        bases=AllowedBases(bases),
        partners=frozenset(addresses_of(layout, plan)),
    )
    rules = _permit(sites.rules, orders)
    for worker, own in zip(plan.workers, inputs, strict=True):
        config = replace(site_of(layout, plan, worker), consent=consent)
        if isinstance(own, SiteFile):
            path = own.path.absolute()
            if own.is_copy:
                path = Path(shutil.move(path, config.folder / "data.parquet"))
            data = replace(own, path=path).data
            allowed = StudyConsent(frozenset({"all"}), rules, approves_all=True)
        else:
            data, averaging = SiteData(), replace(rules, allows_averaging=True)
            allowed = StudyConsent(frozenset(plan.studies), averaging, approves_all=True, app=own)
        write_site(layout, replace(config, data=data, studies=allowed))
    if bases:
        _share_embeddings(layout)
    return plan


def _plain_reading(reading: TableOptions) -> TableOptions:
    """Fit it for a site's file. Programs also give one word for a tuple, and numpy's integers."""
    plain: dict[str, Any] = {"exact": False}
    for name in ("names", "text", "missing"):
        plain[name] = tuple(map(str, as_tuple(getattr(reading, name))))
    for name in ("skip_rows", "skip_footer"):
        if (rows := getattr(reading, name)) is not None:
            plain[name] = int(rows)
    return replace(reading, **plain)


def _permit(rules: DisclosureRules, orders: Sequence[StudyOrder]) -> DisclosureRules:
    trains = any(order.algorithm.has_model for order in orders)
    return replace(
        rules,
        allows_two_sites=True,
        allows_site_figures=True,
        allows_trees=trains,
        allows_wide_models=trains,
        allows_publishing=trains,
        allows_averaging=trains,
    )


def _share_embeddings(layout: Layout) -> None:
    """Let the sites, which have another home, find what the checks have embedded."""
    cache = (find_home() or layout.root) / EMBEDDINGS
    with suppress(OSError):  # It only saves time.
        layout.home.mkdir(mode=0o700, exist_ok=True)
        (layout.home / EMBEDDINGS).symlink_to(cache.resolve(strict=True))
