"""A model that AIOS has trained or imported, of any family.

Its blobs are the weights, the features, and the documents of its recipe. Its settings are its shape
and its rule of pooling, or null. The version of this format is the exact pass of the recipe.
"""

from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final, Self

from compute.answers.api import FIRST_RULE, ModelUse, OpenedModel, cannot, open_blobs, skills_of
from compute.answers.skills import ModelSkill
from compute.exact.parameters import write_parameters
from compute.export.api import TrainedModel, load_model
from compute.export.manifest import is_model_folder, read_manifest
from compute.features.api import encode_features, inputs_of
from compute.features.document import ImageFeature, image_of
from compute.formats.trained.cells import features_for_workers
from compute.models.recipe import ARITHMETIC_LEARNING, arithmetic_in
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid
from p2p_aios.tables.reader import TablePurpose
from p2p_aios.types.answers import Skill
from p2p_aios.types.engines import EngineSpec
from p2p_aios.types.model import ModelSpec, check_model, is_exact, model_documents, pretrained_of
from p2p_aios.types.pretrained import AllowedBases, EmbeddingRule
from p2p_aios.types.workload import TRANSFORMER_SPEED, check_evaluation, evaluation_work

_LEARNING: Final = 3
"""The version of features that belongs to version 3 of `compute`."""
_Settings = tuple[ModelSpec, EmbeddingRule | None]


@dataclass(frozen=True, kw_only=True, eq=False)
class TrainedFolder(OpenedModel):
    trained: TrainedModel = field(repr=False)
    image: ImageFeature | None = None

    @classmethod
    def recognizes(cls, name: str) -> bool:
        return is_model_folder(name)

    @classmethod
    def open(cls, name: str, use: ModelUse) -> Self:
        """Read a model folder, and get its base.

        Raises Invalid: `model_inexact`, `pretrained_misfit`, and as `load_model`.
        """
        folder = Path(name)
        trained, rule = load_model(folder), None
        _require_exact(trained.family.spec)
        if use.skill is Skill.CLASSIFY:
            trained.check_predicts()
        elif use.skill is not None and use.skill not in skills_of(trained):
            raise cannot(use.skill)
        if use.skill is Skill.EMBED:
            rule = read_manifest(folder).embedding or FIRST_RULE
        model = replace(cls.of(trained, rule), title=folder.resolve().name)
        if model.base is not None:
            from compute.pretrained.api import find_base

            pretrained = find_base(model.base, on_progress=use.on_progress)
            if model.image is not None:
                return replace(model, row_work=pretrained.image_architecture.work(model.image.side))
        return model

    @classmethod
    def of(cls, trained: TrainedModel, rule: EmbeddingRule | None = None) -> Self:
        """Prepare a model in memory for workers."""
        shape, documents = trained.family.spec, trained.family.documents
        features = encode_features(features_for_workers(trained.features))
        return cls(
            trained=trained,
            settings=schema.encode_as(_Settings, (shape, rule)),
            blobs=(write_parameters(trained.parameters), features, *documents),
            base=trained.traits.base,
            version=arithmetic_in(documents),
            embedding=rule,
            image=image_of(trained.features),
            row_work=TRANSFORMER_SPEED * evaluation_work(shape, 1),
        )

    @classmethod
    def load(cls, spec: EngineSpec, blobs: tuple[bytes, ...], allowed: AllowedBases | None) -> Self:
        """Check the settings, and read the blobs.

        Raises Invalid: `job_inputs`, `model_inexact`, and as `check_model` and `find_base`.
        """
        shape, rule = schema.decode_as(_Settings, spec.settings)
        check_model(shape)
        _require_exact(shape)
        has_blobs = len(blobs) >= 2 and spec.blobs[2:] == tuple(model_documents(shape))
        if not has_blobs or spec.base != pretrained_of(shape):
            raise Invalid("job_inputs", "the model needs other blobs, or another base")
        # A part of version 1 may reach older programs, so all refuse what these do.
        version = spec.engine.format_version
        if spec.base is not None:
            from compute.pretrained.api import find_base

            find_base(spec.base, allowed).check_version(version)
        learning = max(_LEARNING, ARITHMETIC_LEARNING[version])
        trained = open_blobs(shape, blobs[0], blobs[1], blobs[2:], learning)
        return cls(
            trained=trained,
            settings=spec.settings,
            blobs=blobs,
            base=spec.base,
            embedding=rule,
            image=image_of(trained.features),
        )

    def list_skills(self) -> list[ModelSkill]:
        return list(skills_of(self.trained).values())

    def takes_rows(self, count: int) -> bool:
        try:
            check_evaluation(self.trained.family.spec, count)
        except Invalid:
            return False
        return True

    @property
    def table_purpose(self) -> TablePurpose:
        return inputs_of(self.trained.features).purpose

    @property
    def identity(self) -> tuple[str, str]:
        return self.title, format_cid(self.cids[0])


def _require_exact(shape: ModelSpec) -> None:
    if not is_exact(shape):
        why = "a PyTorch module gives other bits on other machines; use `aios model predict`"
        raise Invalid("model_inexact", why)
