"""The sites agree on a network and its training.

A recipe needs PyTorch or a base, which whoever repeats a study need not have. So each site plans by
itself, all compare hashes, and the first one spells the plan in a sum.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from traceback import format_exception
from typing import Annotated, Final

from compute.features.api import check_features_fit
from compute.features.document import FeaturesDocument, outputs_of
from compute.models import permission
from compute.models.registry import load_part
from compute.pretrained.api import find_base
from compute.studies.algorithm import Asking, StudyFacts, in_slot
from compute.studies.kinds.fedavg.settings import (
    PLANNING,
    ROUNDS_MAX,
    NetworkSettings,
    NetworkSettingsV4,
)
from compute.studies.ring import SumLayout
from compute.studies.rounds import training
from compute.studies.rows import ERROR_FILE, SiteRows
from compute.training.local import check_step
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.codec.limits import Range, Size
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.types.model import (
    DOCUMENT_BYTES_MAX,
    ModelSpec,
    TrainingPlan,
    check_model,
    count_parameters,
    model_documents,
)

PARAMETERS_MAX: Final = 12_000_000
"""In base64, they fit into a result."""
_PLAN_BYTES_MAX: Final = 2 * DOCUMENT_BYTES_MAX

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class PlannedNetwork:
    spec: ModelSpec
    recipes: Annotated[tuple[Annotated[bytes, Size(1, DOCUMENT_BYTES_MAX)], ...], Size(0, 1)]
    plan: TrainingPlan
    rounds: Annotated[int, Range(1, ROUNDS_MAX)]
    patience: int
    """Stop after so many rounds that are not better. 0: never."""


@dataclass(frozen=True, slots=True)
class PlannedNetworkV4(PlannedNetwork):
    rounds: Annotated[int, Range(1, training.ROUNDS_MAX)]
    steps: Annotated[int, Range(0, 1 << 40)] = 0
    """Of each site in a round of SCAFFOLD. 0: the sites make the passes of `plan`."""


def agree_on_network(
    settings: NetworkSettings, features: FeaturesDocument, rows: int, study: StudyFacts
) -> Asking[PlannedNetwork]:
    """In two steps. Raises Invalid: `networks_differ`, `model_too_large`, `features_misfit`."""
    sites = len(study.sites)
    marking = MarkNetwork(settings, features, max(1, rows // sites), sites)
    marks = yield marking
    digest, size = marks[:2]
    if marks != [digest, size] * sites or not 0 < size <= _PLAN_BYTES_MAX:
        why = "the sites plan different networks; all need the same version of AIOS"
        if settings.module:
            why += ", and of the module's code"
        raise Invalid("networks_differ", why)
    (spelled,) = yield SpellNetwork(marking, size)
    if _mark(data := spelled.to_bytes(size)) != [digest, size]:
        raise ValueError("this is not the plan that the sites have made")
    form = PlannedNetworkV4 if isinstance(settings, NetworkSettingsV4) else PlannedNetwork
    network = schema.decode(form, data, size)
    check_model(network.spec)
    check_features_fit(features, network.spec)
    if tuple(map(cid_of, network.recipes)) != model_documents(network.spec):
        raise ValueError("this is not the recipe of the model")
    if (count := count_parameters(network.spec)) > PARAMETERS_MAX:
        why = f"the model has {count:,} parameters, but a study takes at most {PARAMETERS_MAX:,}"
        raise Invalid("model_too_large", why)
    check_step(network.spec, network.plan.batch)  # At a site, its message could count the rows.
    return network


@dataclass(frozen=True, slots=True)
class MarkNetwork:
    TAG = "MarkNetwork"

    settings: NetworkSettings = field(compare=False)
    features: FeaturesDocument = field(compare=False)
    rows: int
    sites: int

    @property
    def layout(self) -> SumLayout:
        return ((2 * self.sites, 136),)

    def measure(self, rows: SiteRows) -> list[int]:
        return in_slot(_mark(self.plan(rows)), rows.site, self.sites)

    def plan(self, rows: SiteRows) -> bytes:
        if MarkNetwork not in rows.memo:
            with as_allowed(rows, self.settings, self.features):
                network = _plan(self.settings, self.features, self.rows)
            rows.memo[MarkNetwork] = schema.encode(network)
        return bytes(rows.memo[MarkNetwork])


@dataclass(frozen=True, slots=True)
class SpellNetwork:
    TAG = "SpellNetwork"

    marking: MarkNetwork
    size: int

    @property
    def layout(self) -> SumLayout:
        return ((1, 8 * self.size + 8),)

    def measure(self, rows: SiteRows) -> list[int]:
        return [0 if rows.site else int.from_bytes(self.marking.plan(rows))]


@contextmanager
def as_allowed(
    rows: SiteRows,
    settings: NetworkSettings,
    features: FeaturesDocument,
    recipes: tuple[bytes, ...] = (),
) -> Iterator[None]:
    """Only what the owner allows and the request names runs inside. Its errors stay in the log.

    Raises Invalid: `module_not_allowed`, `base_not_allowed`, `base_missing`, `base_differs`.
    """
    with permission.allowing(rows.modules & {*settings.modules}, recipes, bases=rows.bases):
        for path in settings.modules:
            permission.check_allowed(path)
        try:
            if settings.base:
                find_base(settings.base, rows.bases)
        except Invalid as fault:
            log.warning("the base cannot be used: %s", fault)
            why = f"the site cannot use {settings.base and settings.base.title}; its log says why"
            raise Invalid(fault.code, why) from None
        try:
            yield
        except Invalid as fault:
            if not (settings.module and (cause := fault.__cause__)):
                raise
            while cause.__cause__:
                cause = cause.__cause__
            log.warning("%s has failed", settings.module, exc_info=cause)
            rows.keep(ERROR_FILE, "".join(format_exception(cause)).encode(errors="replace"))
            why = (
                f"{settings.module} has failed ({type(cause).__name__}; the site's log has more). "
            )
            why += (
                f"It gets (rows, {features.width}) and must give (rows, {outputs_of(features)[0]})"
            )
            raise Invalid(fault.code, why) from None


def _plan(settings: NetworkSettings, features: FeaturesDocument, rows: int) -> PlannedNetworkV4:
    is_corrected = isinstance(settings, NetworkSettingsV4) and settings.is_corrected
    plan = load_part(f"{PLANNING}:{'plan_scaffold' if is_corrected else 'plan_network'}")
    return PlannedNetworkV4(*plan(features, rows, settings.wishes))


def _mark(data: bytes) -> list[int]:
    return [int.from_bytes(sha256(data)[:16]), len(data)]
