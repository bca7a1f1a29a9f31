"""A local folder of transformers that travels in the blobs of a job.

It is a format of its own, so that only programs that list it get its parts. Its version is that of
the exact pass, and begins at 2. Its base has no name and no id. It only tells the parameters, for
prices and windows.
"""

from dataclasses import dataclass, field, replace
from typing import Self

from compute.answers.api import OpenedModel
from compute.answers.skills import ModelSkill
from compute.exact import transformer
from compute.formats.transformers.model import TransformersModel, find_rule, read_rule
from compute.models.overtime import check_overtime
from compute.pretrained.api import Pretrained, name_in_outputs, pack_folder, unpack_folder
from p2p_aios.errors import Invalid
from p2p_aios.types.engines import EngineSpec
from p2p_aios.types.pretrained import BROUGHT_ID, AllowedBases, PretrainedBase


@dataclass(frozen=True, kw_only=True, eq=False)
class FolderModel(TransformersModel):
    source: Pretrained = field(repr=False)
    """The buyer's own folder, or what `load` has made of the blobs."""

    @classmethod
    def recognizes(cls, _name: str) -> bool:
        """A folder opens as a `TransformersModel`, and is packed only for a network that asks."""
        return False

    @classmethod
    def pack(cls, model: TransformersModel) -> Self:
        """Make the form in which a local model travels. Raises as `pack_folder`."""
        source = model.pretrained
        own = cls._of(source, model.embedding, source=source, blobs=pack_folder(source))
        return replace(own, title=model.title, base=_size_of(source), format="folder")

    @classmethod
    def load(cls, spec: EngineSpec, blobs: tuple[bytes, ...], _: AllowedBases | None) -> Self:
        """Raises Invalid(`job_inputs`), and as `unpack_folder`."""
        version = spec.engine.format_version
        if not blobs or version not in (transformer.VERSION, transformer.EXTENDED_VERSION):
            raise Invalid("job_inputs", "a brought folder has blobs, and runs in version 2 or 4")
        source, rule = unpack_folder(blobs, check_overtime), read_rule(spec)
        if version != source.arithmetic:
            raise Invalid("job_inputs", f"this folder runs in version {source.arithmetic}")
        if spec.base != (base := _size_of(source)):
            raise Invalid("job_inputs", "the job does not state the true size of its model")
        if source.takes_images and rule != find_rule(source, None):
            raise Invalid("job_inputs", "the job does not state the usual size of its images")
        return replace(cls._of(source, rule, source=source, blobs=blobs), base=base)

    @property
    def pretrained(self) -> Pretrained:
        return self.source

    @property
    def output_name(self) -> str:
        return name_in_outputs(self.source)

    @property
    def identity(self) -> tuple[str, str]:
        return self.title, self.source.id

    def _own_skills(self) -> list[ModelSkill]:
        # Imported here: every search for the format of a name loads this module.
        from compute.answers.chat import ChatSkill
        from compute.answers.classification import ClassifySkill
        from compute.answers.reranking import RerankSkill

        if self.source.architecture.is_decoder:
            return [] if self.pools_last else [ChatSkill(self.source, self.version)]
        if self.source.read_head().is_reranker:
            return [RerankSkill(self.source, self.version)]
        return [ClassifySkill(self.source, self.version)]

    def brought(self) -> OpenedModel | None:
        return None

    def find_former(self) -> Self | None:
        return None


def _size_of(source: Pretrained) -> PretrainedBase:
    return PretrainedBase("", BROUGHT_ID, source.sizes.parameters)
