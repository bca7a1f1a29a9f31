"""A plan, and the one function that makes a task of it. A task of blobs needs no numpy here."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any

from compute.planning.mitigation import MitigationWish, with_fairness
from compute.planning.protection import ProtectionWish
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import require
from p2p_aios.types.learning import NamedContributor, SubmitTask
from p2p_aios.types.masking import Masking
from p2p_aios.types.model import ModelSpec
from p2p_aios.units import Address

if TYPE_CHECKING:
    from compute.features.document import FeaturesDocument


@dataclass(frozen=True)
class TaskContent:
    """A model, and what is published with it. A task file can name a CID in place of a blob."""

    model: ModelSpec
    features: "FeaturesDocument | None"
    recipes: tuple[bytes, ...] = ()
    base: bytes | None = field(default=None, repr=False)
    shard: bytes | None = field(default=None, repr=False)
    test_rows: int = 0
    """In `shard`."""
    doubts: tuple[str, ...] = ()
    """Warnings about the rows, for the card of the model. They are not published."""

    @cached_property
    def blobs(self) -> dict[str, bytes]:
        """By the field of the task that names them."""
        blobs = {"base": self.base, "test_shard": self.shard}
        if self.features is not None:
            from compute.features.api import encode_features

            blobs["features"] = encode_features(self.features)
        return {name: blob for name, blob in blobs.items() if blob is not None}

    @cached_property
    def terms(self) -> dict[str, Any]:
        """The fields of the task that follow from it."""
        rows = {} if self.shard is None else {"test_rows": self.test_rows}
        return {"model": self.model, **rows} | {n: cid_of(blob) for n, blob in self.blobs.items()}

    def check_protection(self, wish: ProtectionWish) -> None:
        """Raises Invalid(`protection_impossible`) if this model cannot clip single rows."""
        if wish.clip and self.features is not None:
            from compute.features.api import check_features_protectable

            check_features_protectable(self.features)
        for recipe in self.recipes if wish.clip else ():
            from compute.models.recipe import check_protectable

            check_protectable(recipe)


@dataclass(frozen=True)
class TaskPlan:
    """All of a task but the addresses of its contributors."""

    content: TaskContent
    terms: Mapping[str, Any]
    """The fields of `SubmitTask` that follow from no other part of the plan."""
    protection: ProtectionWish | None
    mitigation: MitigationWish
    masking: Masking | None
    rows: tuple[int, ...]
    """Of each contributor. In a private task, to two digits."""
    choices: tuple[str, ...] = ()
    """Lines for people: what was chosen, and which option changes it."""
    start_share: float | None = None
    """Of the public rows, to which the base is fitted. The others are the test rows."""

    @cached_property
    def task(self) -> SubmitTask:
        """The one that names no contributors."""
        return make_task(self)

    @property
    def features(self) -> "FeaturesDocument":
        return require(self.content.features, "a plan from tables has features")

    @property
    def uploads(self) -> tuple[bytes, ...]:
        return (*self.content.blobs.values(), *self.content.recipes)


def make_task(plan: TaskPlan, addresses: Sequence[Address] = (), **network: Any) -> SubmitTask:
    """addresses: the only contributors, in the order of `plan.rows`. network: terms that the
    network decides, such as time limits. Raises as `ProtectionWish.over` and `with_fairness`."""
    content, terms = plan.content, {**plan.terms, **plan.content.terms, **network}
    if (wish := plan.protection) is not None:
        passes = terms["rounds"] * terms["plan"].epochs
        terms |= {"protection": wish.over(passes), "guarantee": wish.guarantee}
    if plan.masking is not None:  # A round needs one group that reaches its threshold.
        terms["updates_min"] = max(terms["updates_min"], plan.masking.threshold)
    named = tuple(map(NamedContributor, addresses, plan.rows))
    task = SubmitTask(**terms, contributors=named, masking=plan.masking)
    return with_fairness(task, content.features, content.shard, plan.mitigation)
