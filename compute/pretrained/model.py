"""An opened pretrained model: its files, their hashes, and the exact model that they give."""

import hashlib
import logging
import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final, Protocol, TypeVar

from compute.exact.compiler_progress import watching_compiler
from compute.exact.transformer import VERSION
from compute.exact.transformer.architecture import Architecture, unsupported
from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.heads import SequenceClassifier
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.exact.transformer.image_encoder import ImageEncoder
from compute.exact.transformer.layers import Tensors
from compute.exact.transformer.opening import open_model
from compute.pretrained.bare import is_bare, with_prefix
from compute.pretrained.config import (
    malformed,
    read_settings,
)
from compute.pretrained.hashes import FileHasher, changed, sized_step, unchanged
from compute.pretrained.heads import (
    CROSS_ENCODER,
    PretrainedHead,
    read_head,
)
from compute.pretrained.room import check_memory
from compute.pretrained.text import ADDED_TOKENS, TOKENIZER, TOOL_TEMPLATE, TextCoder
from compute.pretrained.weights import find_tensors, head_among, tensor_names
from compute.pretrained.wordpiece import VOCABULARY
from p2p_aios.errors import Invalid
from p2p_aios.progress import LongStep, OnStep, quietly
from p2p_aios.types.answers import Skill
from p2p_aios.types.pretrained import PretrainedBase
from p2p_aios.units import Hash

_M = TypeVar("_M", Encoder, Decoder)
FindFile = Callable[[str], Path | None]
CheckModel = Callable[["Pretrained"], object]
"""Raises Invalid if a model does not fit its use. It may get one whose weights are still absent."""
Shapes = Mapping[str, tuple[int, ...]]
SHARDS_MAX: Final = 256
SHARD: Final = re.compile(r"\w[\w.-]{0,100}\.safetensors", re.ASCII)
LOGGED_SHARES: Final = 4
"""So often a long loading writes to the log, where servers show their progress."""
_WATCHER: Final = ContextVar[OnStep]("watcher", default=quietly)

log = logging.getLogger(__name__)


class WeightFormat(Protocol):
    """What depends on how a model's weights are stored: as safetensors, or as GGUF."""

    @property
    def arithmetic(self) -> int:
        """The version of the exact pass for such files, unless a model needs a later one."""

    def files(self, model: "Pretrained", /) -> list[Path]:
        """List the files that have weights."""

    def path(self, model: "Pretrained", /) -> Path:
        """Name the folder or file by which the model is opened."""

    def listed_name(self, file: str, /) -> str:
        """Name a file as the model's id covers it."""

    def size(self, model: "Pretrained", /) -> int:
        """Count the bytes of the weights."""

    def block_types(self) -> set[str]:
        """Name the types of its quantized matrices."""

    def reader(self, model: "Pretrained", head: Shapes, /) -> Tensors:
        """Give the tensors of the architecture and of this head, each as a fresh array."""


@dataclass(frozen=True, slots=True)
class SafetensorsFormat:
    """The `WeightFormat` of transformers."""

    arithmetic: int = VERSION

    def files(self, model: "Pretrained") -> list[Path]:
        return [model.folder / name for name in model.hashes if SHARD.fullmatch(name)]

    def path(self, model: "Pretrained") -> Path:
        return model.folder

    def listed_name(self, file: str) -> str:
        return file

    def size(self, model: "Pretrained") -> int:
        return sum(path.stat().st_size for path in self.files(model))

    def block_types(self) -> set[str]:
        return set()

    def reader(self, model: "Pretrained", head: Shapes) -> Tensors:
        tensors = find_tensors(self.files(model), model.sizes, head)
        return lambda name: tensors[name].read()


@dataclass(frozen=True, eq=False)
class Pretrained:
    """What only a model for texts has, or only one for images, raises `pretrained_misfit`."""

    folder: Path
    commit: str | None
    """Of the hub; None for a folder."""
    architecture: Architecture
    hashes: Mapping[str, str]
    """The SHA-256 of each file that has an effect, by its name, in the order of the names."""
    coder: TextCoder
    repository: str = ""
    """OWNER/NAME on the hub. Empty for a folder, or if a mirror names no owner."""
    hub_name: str = ""
    """The same, also without an owner."""
    images: ImageArchitecture | None = None
    """Of a model for images. Each use of its `architecture` or `coder` raises."""
    tensors: tuple[str, ...] = field(default=(), repr=False, compare=False)
    """Their names, which can be known before the weights are there. Empty: ask the weights."""
    first_coder: TextCoder | None = field(default=None, repr=False)
    """By version 1 of the settings. None if that reads the whole model in the same way."""
    format: WeightFormat = field(default=SafetensorsFormat(), repr=False)
    gguf_type: str = ""
    """What has chosen its files among those of the repository, such as Q4_K_M."""
    suppressed_tokens: tuple[int, ...] = ()
    """Those of `suppress_tokens`, which it never chooses."""
    tokenizer_keys: tuple[str, ...] = field(default=(), repr=False)
    """The keys `tokenizer.ggml.…` of a GGUF file, without that beginning."""

    @cached_property
    def unsuppressed(self) -> "Pretrained":
        """The model as AIOS 0.15 reads it. If that ignores `suppress_tokens`, it has another id."""
        return replace(self, suppressed_tokens=()) if self.suppressed_tokens else self

    @cached_property
    def former(self) -> "Pretrained":
        """The model as AIOS 0.13 reads it. If that ignores a setting, it has another id."""
        if self.first_coder is None:
            return self.unsuppressed
        added = (TOOL_TEMPLATE, CROSS_ENCODER, ADDED_TOKENS)
        hashes = {name: digest for name, digest in self.hashes.items() if name not in added}
        return replace(self.unsuppressed, hashes=hashes, coder=self.first_coder, first_coder=None)

    @property
    def readings(self) -> list["Pretrained"]:
        """This model, and then its files as earlier releases read them, each with its own id."""
        return [*dict.fromkeys((self, self.unsuppressed, self.former))]

    def with_id(self, id: bytes) -> "Pretrained | None":
        """The reading of these files that has this id, if there is one."""
        return next((reading for reading in self.readings if reading.id == id.hex()), None)

    @property
    def takes_images(self) -> bool:
        return self.images is not None

    @property
    def sizes(self) -> Architecture | ImageArchitecture:
        return self.images or self.architecture

    @property
    def image_architecture(self) -> ImageArchitecture:
        if self.images is None:
            raise Invalid("pretrained_misfit", f"{self.title} takes texts, not images")
        return self.images

    @property
    def id(self) -> str:
        """The SHA-256 of what `sha256sum` prints for the files. Their place does not count."""
        listed = self.format.listed_name
        listing = "".join(f"{digest}  {listed(name)}\n" for name, digest in self.hashes.items())
        if self.first_coder is not None:
            listing += "settings 2\n"
        if self.suppressed_tokens:
            listing += "suppress_tokens\n"
        return hashlib.sha256(listing.encode()).hexdigest()

    @property
    def base(self) -> PretrainedBase:
        """As a task names it."""
        kind = self.gguf_type and f":{self.gguf_type}"
        name = self.repository and f"{self.repository}{kind}@{self.commit}"
        return PretrainedBase(name, Hash(bytes.fromhex(self.id)), self.sizes.parameters)

    @property
    def title(self) -> str:
        """Its name in messages on this machine. That of `base` cannot name a local file."""
        return self.base.title if self.repository else self.hub_name or self.path.absolute().name

    @property
    def weights(self) -> list[Path]:
        return self.format.files(self)

    @property
    def weights_bytes(self) -> int:
        """What the weights take in their files, and about what they take in memory."""
        return self.format.size(self)

    @property
    def path(self) -> Path:
        """What opens it again on this machine: its folder, or its first GGUF file."""
        return self.format.path(self)

    @property
    def arithmetic(self) -> int:
        """The newest version of the exact pass that runs it."""
        return max(self.format.arithmetic, self.sizes.oldest_arithmetic)

    @property
    def needs_naming(self) -> bool:
        """As in `Design`."""
        return not self.takes_images and self.architecture.needs_naming

    @property
    def notes(self) -> tuple[str, ...]:
        """What its user should know before trusting its results."""
        if not self.needs_naming:
            return ()
        return (
            f"AIOS has run the architecture {self.architecture.variant} only with random weights, "
            "so check some answers. Workers and validators must allow this model by its own name",
        )

    @property
    def head(self) -> str | None:
        """As `head_among`. None for images: such a model serves only as the base of a new head."""
        names = self.tensors or tensor_names(self.weights)
        names = list(map(with_prefix, names)) if self.is_bare else names
        return None if self.takes_images else head_among(names)

    @property
    def is_bare(self) -> bool:
        """Whether it is a decoder that was saved only to embed."""
        return is_bare(self.tensors)

    @property
    def skill(self) -> Skill:
        """What it does with texts as it is. Raises as `read_head`."""
        if self.head:
            return Skill.RERANK if self.read_head().is_reranker else Skill.CLASSIFY
        if not self.architecture.is_decoder or self.is_bare:
            return Skill.EMBED
        return Skill.CHAT if self.coder.has_template else Skill.COMPLETE

    @property
    def oldest_arithmetic(self) -> int:
        """The first version of the exact pass whose programs can open it."""
        return 2 if VOCABULARY in self.hashes else self.sizes.oldest_arithmetic

    def check_version(self, arithmetic: int) -> None:
        """Raises Invalid(`pretrained_unsupported`), as the programs of that version do."""
        if not self.takes_images:
            self.architecture.check_version(arithmetic)
        if arithmetic > self.arithmetic:
            raise unsupported(f"it does not run in version {arithmetic} of the exact pass")
        if arithmetic < self.oldest_arithmetic:
            raise unsupported(f"without {TOKENIZER}, it needs version 2 of the exact pass")

    def settings(self, file: str) -> dict[str, Any]:
        """Empty unless `id` covers this file. Raises as `read_settings`."""
        return read_settings(self.folder / file if file in self.hashes else None)

    def read_head(self) -> PretrainedHead:
        """Raises Invalid: `pretrained_misfit`, `pretrained_unsupported`, `pretrained_malformed`."""
        if self.head is None:
            raise Invalid("pretrained_misfit", "this model has no head for texts")
        config, tokenizer = self.settings("config.json"), self.settings("tokenizer_config.json")
        return read_head(
            self.head, config, tokenizer, self.architecture, self.settings(CROSS_ENCODER)
        )

    def check_headless(self) -> None:
        """Raises Invalid(`pretrained_unsupported`): without its head, it would be another model."""
        if head := self.head:
            raise unsupported(f"it has a head ({head}), as a classifier or a reranker has")

    @contextmanager
    def further_files(self, renew: bool = False) -> Iterator[FindFile]:
        """Gives files of the same folder or commit that `id` does not cover."""
        if not self.hub_name:
            yield partial(existing_file, self.folder)
            return
        from compute.pretrained.hub import HubSnapshot

        snapshot = HubSnapshot(f"{self.hub_name}@{self.commit}", FileHasher(is_renewed=renew))
        yield snapshot.fetch
        snapshot.remember({})

    def load(
        self, kind: type[_M], arithmetic: int | None = None, on_progress: OnStep = quietly
    ) -> _M:
        """Load the weights for a version of the exact pass, by default for the model's newest.

        They are this process's own. `load_shared` has a decoder that starts sooner.
        Raises Invalid: `pretrained_misfit`, `pretrained_malformed`, `pretrained_unsupported`;
        Unavailable: `arithmetic_differs`, `memory_exhausted`.
        """
        if self.architecture.is_decoder != (kind is Decoder):
            why = "is an encoder, and cannot chat" if kind is Decoder else "is no encoder"
            raise Invalid("pretrained_misfit", f"this model {why}")
        arithmetic = self.arithmetic if arithmetic is None else arithmetic
        self.check_version(arithmetic)
        with self.open_tensors(on_progress=on_progress) as tensors:
            return self._open(kind, tensors, arithmetic)

    def _open(self, kind: type[_M], tensors: Tensors, arithmetic: int) -> _M:
        return open_model(kind, self.architecture, tensors, arithmetic)

    def load_image_encoder(self, arithmetic: int = VERSION) -> ImageEncoder:
        """Raises as `load`."""
        sizes = self.image_architecture
        with self.open_tensors() as tensors:
            return open_model(ImageEncoder, sizes, tensors, arithmetic)

    def load_classifier(self, arithmetic: int = VERSION) -> SequenceClassifier:
        """The encoder with its own head. Raises as `read_head` and `load`."""
        head, sizes = self.read_head(), self.architecture
        if arithmetic == 1:
            raise unsupported("its head needs version 2 of the exact pass")
        with self.open_tensors(head.layout.shapes(sizes.width, len(head.classes))) as tensors:
            encoder = self._open(Encoder, tensors, arithmetic)
            return SequenceClassifier(encoder, head.layout, tensors)

    @contextmanager
    def open_tensors(
        self, head: Shapes | None = None, on_progress: OnStep = quietly, is_kept: bool = False
    ) -> Iterator[Tensors]:
        """As `open_files`, for a caller who reads all tensors: with progress, if they fit."""
        size, done = self.weights_bytes, 0
        check_memory(size)
        on_progress = find_listener(on_progress)
        what = f"arranging {self.title} for later starts" if is_kept else "loading the model"
        step = sized_step(what, size)

        def read(name: str) -> Any:
            nonlocal done
            tensor = tensors(name)
            logged, done = LOGGED_SHARES * done // size, min(size, done + tensor.nbytes)
            on_progress(step, done / size)
            if isinstance(step, LongStep) and LOGGED_SHARES * done // size > logged:
                log.info("%s: %d %%", step, 100 * done // size)
            return tensor

        with self.open_files(on_progress, head, is_kept) as tensors:
            on_progress(step, 0)
            yield read

    @contextmanager
    def open_files(
        self, on_progress: OnStep, head: Shapes | None = None, is_kept: bool = False
    ) -> Iterator[Tensors]:
        """Read tensors from files that still have the hashes of `id`. Raises as `load`.

        is_kept: what is made of them outlives this process, so no remembered hash is trusted.
        """
        with unchanged(files := self.weights), watching_compiler(on_progress):
            for path in files:
                if (
                    FileHasher(on_progress, is_kept).hash(path)
                    != self.hashes[str(path.relative_to(self.folder))]
                ):
                    raise changed(path)
            yield self.format.reader(self, head or {})


@contextmanager
def watching_loads(on_progress: OnStep) -> Iterator[None]:
    """Report the loading of weights by this thread, also inside engines, which take no listener."""
    token = _WATCHER.set(on_progress)
    try:
        yield
    finally:
        _WATCHER.reset(token)


def find_listener(on_progress: OnStep) -> OnStep:
    """Choose who hears of a loading: the given listener, or else that of `watching_loads`."""
    return _WATCHER.get() if on_progress is quietly else on_progress


def existing_file(folder: Path, file: str) -> Path | None:
    """Raises Invalid(`pretrained_malformed`)."""
    path = folder / file
    if os.path.lexists(path) and not path.is_file():
        raise malformed(f"{path.name} is a link to nothing, or no file; copy a model with `cp -rL`")
    return path if path.is_file() else None
