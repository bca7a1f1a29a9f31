"""A pretrained transformer: OWNER/NAME of Hugging Face, or a folder with `config.json`.

A job only names the base; `folder` is the form that travels. Its settings are the rule of pooling,
or null. The version of this format is that of the exact pass.
"""

import os
import re
from dataclasses import astuple, dataclass, replace
from functools import cached_property, partial
from math import isqrt
from pathlib import Path
from typing import Any, ClassVar, Final, Self

from compute.answers.api import ModelUse, OpenedModel, skills_of
from compute.answers.embedding import EmbedSkill, LastTokenSkill
from compute.answers.skills import ModelSkill
from compute.engines import FORMATS, TRANSFORMER_FORMATS, load_code
from compute.exact import transformer
from compute.features.document import ImageFeature
from compute.formats.transformers.pixels import PixelEmbedSkill
from compute.images.shaping import ResizedCrop
from compute.pretrained.api import (
    PREPROCESSOR,
    Pretrained,
    check_use,
    embedding_rule,
    find_base,
    is_embedding_decoder,
    open_base,
)
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import Skill
from p2p_aios.types.engines import EngineSpec
from p2p_aios.types.pretrained import (
    FILE_UNSUPPORTED,
    HUB_PART,
    AllowedBases,
    EmbeddingRule,
    Pooling,
    PretrainedBase,
)

_HUB_NAME: Final = re.compile(rf"{HUB_PART}/{HUB_PART}(@.+)?", re.ASCII)
_Settings = EmbeddingRule | None


@dataclass(frozen=True, kw_only=True, eq=False)
class TransformersModel(OpenedModel):
    base: PretrainedBase
    image: ImageFeature | None = None
    is_gguf: ClassVar[bool] = False

    @classmethod
    def recognizes(cls, name: str) -> bool:
        return Path(name, "config.json").is_file()

    @classmethod
    def open(cls, name: str, use: ModelUse) -> Self:
        """Download it if necessary. Raises Invalid(`unknown_model`), and as `check_use`."""
        if use.skill is Skill.CLASSIFY and not (cls.recognizes(name) or _HUB_NAME.fullmatch(name)):
            if os.path.isfile(name):
                raise Invalid("unknown_model", f"{name}: {FILE_UNSUPPORTED}")
            why = f"{name} is no model folder, and no OWNER/NAME of a classifier on Hugging Face"
            missing = "" if os.path.exists(name) else "; no such file exists"
            raise Invalid("unknown_model", why + missing)
        recorded = use.recorded
        is_own = recorded and recorded.engine.format in (*TRANSFORMER_FORMATS, "folder")
        stated = read_rule(recorded) if recorded and is_own else None
        check = partial(check_use, skill=use.skill, stated=stated, is_lenient=bool(recorded))
        pretrained = open_base(name, use.on_progress, use.parameters_max, check=check)
        if recorded and recorded.blobs:  # No folder has travelled with its suppressed tokens.
            pretrained = pretrained.unsuppressed
        skill = use.skill or pretrained.skill
        embeds = skill is Skill.EMBED or (use.skill is None and is_embedding_decoder(pretrained))
        model = cls._of(pretrained, find_rule(pretrained, stated) if embeds else None)
        if recorded and recorded.base and pretrained.with_id(recorded.base.id):
            # The same files may have several names.
            return replace(model, base=recorded.base)
        return model

    @classmethod
    def load(cls, spec: EngineSpec, blobs: tuple[bytes, ...], allowed: AllowedBases | None) -> Self:
        """Find or download the base.

        Raises Invalid: `job_inputs`, `pretrained_unsupported`, and as `find_base`.
        """
        if spec.base is None or blobs:
            raise Invalid("job_inputs", "a pretrained model has a base, and no blobs")
        # Only GGUF files run in their version, so `check_version` also finds a wrong format.
        if (spec.engine.format_version in transformer.GGUF_VERSIONS) != cls.is_gguf or (
            spec.base.name and spec.base.names_gguf != cls.is_gguf
        ):
            why = f"the engine {spec.engine.title} cannot run {spec.base.title}"
            raise Invalid("pretrained_unsupported", why)
        rule, pretrained = read_rule(spec), find_base(spec.base, allowed)
        # A part of version 1 may reach older programs, which refuse to open newer bases.
        pretrained.check_version(spec.engine.format_version)
        return replace(cls._of(pretrained, rule), base=spec.base, title=pretrained.base.title)

    @classmethod
    def _of(cls, pretrained: Pretrained, rule: EmbeddingRule | None, **fields: Any) -> Self:
        base = pretrained.base
        model = cls(
            title=pretrained.title,
            settings=schema.encode_as(_Settings, rule),
            base=base,
            version=pretrained.arithmetic,
            embedding=rule,
            idle_parameters=0
            if pretrained.takes_images
            else pretrained.architecture.idle_parameters,
            notes=pretrained.notes,
            **fields,
        )
        if rule is None or not pretrained.takes_images:
            return model
        sizes = pretrained.image_architecture
        sizes.check_side(side := isqrt(rule.tokens - 1) * sizes.patch)
        return replace(model, image=ImageFeature("image", base, side), row_work=sizes.work(side))

    @property
    def pretrained(self) -> Pretrained:
        return find_base(self.base)

    def read_crop(self) -> ResizedCrop | None:
        # Imported here: every search for the format of a name loads this module.
        from compute.formats.onnx.preprocessor import read_shaping

        if self.image is None:
            return None
        shaping = read_shaping(self.pretrained.settings(PREPROCESSOR))
        return ResizedCrop(*astuple(shaping), side=self.image.side) if shaping.crop else None

    def brought(self) -> OpenedModel | None:
        return None if self.base.name or self.is_gguf else self._packed

    @cached_property
    def _packed(self) -> OpenedModel:
        packed: OpenedModel = load_code(FORMATS["folder"].code).pack(self)
        return packed

    def list_skills(self) -> list[ModelSkill]:
        pretrained = self.pretrained
        if self.image is not None:
            return [PixelEmbedSkill(pretrained, self.version, self.image.side)]
        if self.embedding and not pretrained.architecture.is_decoder:
            # Even if it has a head, because release 0.13.0 embeds with such a model.
            return [EmbedSkill(pretrained, self.version)]
        if self.pools_last and self.version > 1:
            # A worker has the rule from its job, and perhaps not the files that state it.
            others = [own for own in self._own_skills() if own.skill is not Skill.EMBED]
            return [*others, LastTokenSkill(pretrained, self.version)]
        return self._own_skills()

    def _own_skills(self) -> list[ModelSkill]:
        return list(skills_of(self.base, arithmetic=self.version).values())

    def find_former(self) -> Self | None:
        earlier = find_base(self.base).readings[1:]
        return replace(self, base=replace(self.base, id=earlier[0].base.id)) if earlier else None

    @property
    def identity(self) -> tuple[str, str]:
        return self.base.name or self.base.title, self.base.id.hex()


def read_rule(spec: EngineSpec) -> EmbeddingRule | None:
    """Read the settings of a job."""
    rule: EmbeddingRule | None = schema.decode_as(_Settings, spec.settings)
    return rule


def find_rule(pretrained: Pretrained, stated: EmbeddingRule | None) -> EmbeddingRule:
    """Find how a model embeds. That of an image has a token for each patch, and one more."""
    if not pretrained.takes_images:
        return embedding_rule(pretrained, stated=stated)
    sizes = pretrained.image_architecture
    return EmbeddingRule(Pooling.CLS, (sizes.default_side // sizes.patch) ** 2 + 1, False)
