"""The model that an agent of a hub serves, with its skills and its running engines."""

from dataclasses import dataclass
from functools import cached_property

from compute.answers.api import WRITING, OpenedModel, claimed_base, is_transformer, skills_of
from compute.answers.envelopes import fairness_remark
from compute.answers.skills import Json, ModelSkill
from compute.export.api import TrainedModel
from compute.export.manifest import ModelManifest
from compute.hub.batching import Batcher, BatchLimits
from compute.hub.uploads import AgentImage
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import require
from p2p_aios.ledger.fairness.report import FairnessReport
from p2p_aios.types.answers import NO_CHAIN, Skill
from p2p_aios.types.pretrained import EmbeddingRule, PretrainedBase
from p2p_aios.units import Cid, Hash, Height


@dataclass(eq=False)
class ServedModel:
    """One version of an agent's model."""

    model: TrainedModel | OpenedModel
    manifest: ModelManifest | None
    """Only a `TrainedModel` has one."""
    report: FairnessReport | None
    height: Height
    """The last block at which it was seen to be the agent's model."""
    proofs: bytes | None = None
    """Those of its folder, if it comes from one."""
    batcher: Batcher | None = None
    """None until it runs."""
    embedding: EmbeddingRule | None = None
    registered_on: Hash = NO_CHAIN
    """The chain of the agent that has brought it."""

    @cached_property
    def base(self) -> PretrainedBase | None:
        """What its receipts call it, if it has no manifest."""
        return claimed_base(self.model) if isinstance(self.model, OpenedModel) else None

    @property
    def arithmetic(self) -> int:
        """For its claims: the version of the exact pass of a pretrained transformer, or else 1."""
        if isinstance(self.model, OpenedModel) and is_transformer(self.base):
            return self.model.version
        return 1

    @property
    def trained(self) -> TrainedModel:
        assert isinstance(self.model, TrainedModel), "only a model with a manifest is asked this"
        return self.model

    @property
    def chain(self) -> Hash:
        return self.manifest.chain if self.manifest else self.registered_on

    @property
    def weights(self) -> Cid:
        return (
            cid_of(self.base.id) if self.base else require(self.manifest, "it is trained").best.cid
        )

    @cached_property
    def skills(self) -> dict[Skill, ModelSkill]:
        return skills_of(self.model)

    @property
    def first_skill(self) -> ModelSkill:
        return next(iter(self.skills.values()))

    @property
    def image(self) -> AgentImage | None:
        return getattr(self.first_skill, "image", None)

    @property
    def number(self) -> int | None:
        return self.manifest.record.number if self.manifest and self.manifest.record else None

    @property
    def may_abstain(self) -> bool:
        return self.base is not None or self.trained.threshold is None

    @property
    def limits(self) -> BatchLimits:
        if self.base is not None:
            return BatchLimits(8, 16) if self.first_skill.skill in WRITING else BatchLimits(16, 96)
        return BatchLimits(*self.trained.traits.hub_limits)

    @cached_property
    def fairness(self) -> Json | None:
        return fairness_remark(self.report)
