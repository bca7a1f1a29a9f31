"""The interface of a model format, which turns files into skills, for the hub and for batches.

`compute.engines` lists the formats, and `compute.formats` has those of AIOS.
"""

import logging
import os
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, ClassVar, Self

from compute.answers.skills import ModelSkill
from compute.engines import (
    DEFAULT_FORMAT,
    FORMATS,
    FormatEntry,
    find_format,
    list_formats,
    load_code,
)
from compute.features.document import ImageFeature
from compute.images.shaping import ImageShaping
from p2p_aios.codec.cid import cid_of, format_cid, matches
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import Skill
from p2p_aios.types.engines import EngineSpec
from p2p_aios.types.pretrained import AllowedBases, EmbeddingRule, Pooling, PretrainedBase
from p2p_aios.units import Cid

if TYPE_CHECKING:
    from p2p_aios.tables.reader import TablePurpose

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ModelUse:
    """For what a model is opened. With this, a format can refuse one before its download."""

    skill: Skill | None = None
    """None: whatever the model can do."""
    on_progress: Callable[[str, float], None] = lambda _step, _share: None
    parameters_max: int | None = None
    recorded: EngineSpec | None = None
    """Of work that is verified. The model takes its settings and its base, if they fit."""
    renews: bool = False
    """Whether to get the newest commit of a published graph, and to mend its files."""
    is_lenient: bool = False
    """Whether to pass over settings as AIOS 0.15 did, to find the model of stored work."""


@dataclass(frozen=True, kw_only=True, eq=False)
class OpenedModel(ABC):
    """A model in one format. Each format is a subclass."""

    title: str = ""
    """Its name for people."""
    settings: bytes = b""
    blobs: tuple[bytes, ...] = field(default=(), repr=False)
    base: PretrainedBase | None = None
    """These three are all that `load` gets, as in `EngineSpec`."""
    format: str = ""
    """Its registered name, which `open_model` and `load_spec` fill in."""
    version: int = 1
    """Of the format."""
    embedding: EmbeddingRule | None = None
    image: ImageFeature | ImageShaping | None = None
    """How its images are read, if it takes such."""
    row_work: int = 0
    """Multiplications for one row, for prices and deadlines. For texts they follow from `base`."""
    idle_parameters: int = 0
    """Those of `base` that one token does not need, such as the experts that it does not choose."""
    files: tuple[Path, ...] = ()
    """From which it was opened. No output may replace them."""
    label: str = ""
    """The column that it predicts, if its files tell that."""
    notes: tuple[str, ...] = ()
    """For its user: where the results may differ from those of the original model, and why."""

    runs_as_opened: ClassVar[bool] = False
    """Whether its owner's machine skips `load`, which would only add a sandbox and a copy."""

    @classmethod
    @abstractmethod
    def recognizes(cls, name: str) -> bool:
        """Tell whether a user's `--model` means this format. It must be quick."""

    @classmethod
    def is_published(cls, _name: str, _use: ModelUse, /) -> bool:
        """Tell whether it can open a name of Hugging Face in place of the default format."""
        return False

    @classmethod  # noqa: B027
    def check_name(cls, name: str) -> None:
        """Refuse a file that must be converted first, and say how. Raises Invalid."""

    @classmethod
    @abstractmethod
    def open(cls, name: str, use: ModelUse) -> Self:
        """Read the model that a user names. Raises Invalid."""

    @classmethod
    @abstractmethod
    def load(cls, spec: EngineSpec, blobs: tuple[bytes, ...], allowed: AllowedBases | None) -> Self:
        """Read the model that a stranger has sent. Nobody has checked its settings and blobs.

        allowed: the bases that may be fetched; None for any. Raises Invalid.
        """

    @abstractmethod
    def list_skills(self) -> list[ModelSkill]:
        """Make its skills. The first one answers a plain message."""

    def takes_rows(self, count: int) -> bool:
        """Tell whether so many rows are little enough work for one part."""
        return count > 0

    def find_former(self) -> Self | None:
        """Find the same model under the id that an earlier release gave it, if that differs."""
        return None

    def brought(self) -> "OpenedModel | None":
        """Pack a local base into blobs, for a network that does not accept it. Raises Invalid."""
        return None

    @property
    def output_name(self) -> str:
        """What an output calls it. Checks write outputs again, so it must never change."""
        return self.base.title if self.base else self.format

    @property
    def pools_last(self) -> bool:
        """Whether its rule of embedding takes the last token."""
        return self.embedding is not None and self.embedding.pooling is Pooling.LAST

    def read_crop(self) -> ImageShaping | None:
        """Read how its own files crop an image, if `image` takes the whole. Raises Invalid."""
        return None

    @property
    def table_purpose(self) -> "TablePurpose | None":
        """What it knows of the columns of a table, for their reader."""
        return None

    @cached_property
    def cids(self) -> tuple[Cid, ...]:
        return tuple(map(cid_of, self.blobs))

    @property
    def identity(self) -> tuple[str, str]:
        """Its full name and its hash, as a check shows them."""
        return self.title, " ".join(map(format_cid, self.cids))


def recognize_format(name: str) -> str | None:
    """Find the format of the model that a user names. A broken one is logged and left out."""
    # Looking for those of other packages takes a tenth of a second.
    return _recognize(name, FORMATS) or _recognize(name, list_formats()) or _find_refusing(name)


def _find_refusing(name: str) -> str | None:
    """The format that says how to convert a file which none runs."""
    for format, entry in FORMATS.items():
        try:
            load_code(entry.code).check_name(name)
        except Invalid:
            return format
    return None


def _recognize(name: str, formats: Mapping[str, FormatEntry]) -> str | None:
    for format, entry in formats.items():
        try:
            if load_code(entry.code).recognizes(name):
                return format
        except Invalid as fault:
            log.warning("the model format %s is left out: %s", format, fault.message)
    return None


def open_model(name: str, use: ModelUse) -> OpenedModel:
    """Open the model that a user names. Raises Invalid(`pretrained_misfit`), and as its format."""
    format = recognize_format(name)
    if not format and use.recorded and use.recorded.blobs:
        format = find_published(name, use)  # Its safetensors may have begun to run since.
    if format:
        return open_in_format(format, name, use)
    try:
        return open_in_format(DEFAULT_FORMAT, name, use)
    except Invalid as fault:
        return open_instead(fault, name, use)


def open_instead(refusal: Invalid, name: str, use: ModelUse) -> OpenedModel:
    """Open in another format what the default one has refused. Raises the refusal if none can."""
    if refusal.code != "pretrained_unsupported" or not (format := find_published(name, use)):
        raise refusal
    return open_in_format(format, name, use)


def find_published(name: str, use: ModelUse) -> str | None:
    """Find another format than the default one in which Hugging Face has a model."""
    for format, entry in FORMATS.items():
        if use.skill in (None, *entry.skills) and load_code(entry.code).is_published(name, use):
            return format
    return None


def open_in_format(format: str, name: str, use: ModelUse) -> OpenedModel:
    """Open a model whose format is known. Raises as `open_model`."""
    entry = find_format(format)
    if use.skill is not None and use.skill not in entry.skills:
        load_code(entry.code).check_name(name)
        raise cannot(use.skill, format)
    model: OpenedModel = load_code(entry.code).open(name, use)
    return model if model.format == format else replace(model, format=format)


def load_spec(
    spec: EngineSpec, blobs: tuple[bytes, ...], allowed: AllowedBases | None
) -> OpenedModel:
    """Open the model of a job. Raises Invalid(`blob_mismatch`), and as its format."""
    if len(blobs) != len(spec.blobs) or not all(map(matches, spec.blobs, blobs)):
        raise Invalid("blob_mismatch", "these are not the files of the job's model")
    engine = spec.engine
    model: OpenedModel = load_code(find_format(engine.format).code).load(spec, blobs, allowed)
    return replace(model, format=engine.format, version=engine.format_version)


def check_model_file(name: str) -> None:
    """Let the format of a file refuse it, as `OpenedModel.check_name`."""
    if os.path.isfile(name) and (format := recognize_format(name)):
        load_code(find_format(format).code).check_name(name)


def cannot(skill: Skill, format: str = "") -> Invalid:
    """Make the error for a model that lacks a skill."""
    only = {"gguf": "a GGUF file only writes text, and", "onnx": "an ONNX model"}
    subject = only.get(format, "this model")
    return Invalid("pretrained_misfit", f"{subject} cannot {skill.name.lower()}")
