"""Which files belong to a pretrained model, their hashes, and the exact model that they give."""

import hashlib
import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final, TypeVar

from compute.exact.transformer import VERSION
from compute.exact.transformer.architecture import Architecture, unsupported
from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.exact.transformer.image_encoder import ImageEncoder
from compute.exact.transformer.layers import Tensors
from compute.exact.transformer.opening import open_model
from compute.pretrained.config import (
    PREPROCESSOR,
    malformed,
    read_config,
    read_preprocessor,
    read_settings,
)
from compute.pretrained.text import TOKENIZER, TextCoder
from compute.pretrained.weights import find_head, open_tensors
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.pretrained import PretrainedBase
from p2p_aios.units import Hash

_M = TypeVar("_M", Encoder, Decoder)
FindFile = Callable[[str], Path | None]
SHARDS_MAX: Final = 256
_OPTIONAL: Final = (
    "tokenizer_config.json",
    "special_tokens_map.json",
    "chat_template.jinja",
    "generation_config.json",
)
_WEIGHTS: Final = "model.safetensors"
_INDEX: Final = "model.safetensors.index.json"
_SHARD: Final = re.compile(r"\w[\w.-]{0,100}\.safetensors", re.ASCII)


@dataclass(frozen=True, slots=True, eq=False)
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

    @property
    def takes_images(self) -> bool:
        return self.images is not None

    @property
    def sizes(self) -> Architecture | ImageArchitecture:
        return self.images or self.architecture

    @property
    def image_architecture(self) -> ImageArchitecture:
        if self.images is None:
            raise Invalid("pretrained_misfit", f"{self.base.title} takes texts, not images")
        return self.images

    @property
    def id(self) -> str:
        """The SHA-256 of what `sha256sum` prints for the files. Their place does not count."""
        listing = "".join(f"{digest}  {name}\n" for name, digest in self.hashes.items())
        return hashlib.sha256(listing.encode()).hexdigest()

    @property
    def base(self) -> PretrainedBase:
        """As a task names it."""
        name = self.repository and f"{self.repository}@{self.commit}"
        return PretrainedBase(name, Hash(bytes.fromhex(self.id)), self.sizes.parameters)

    @property
    def weights(self) -> list[Path]:
        return [self.folder / name for name in self.hashes if _SHARD.fullmatch(name)]

    @property
    def head(self) -> str | None:
        """As `find_head`. None for images: such a model serves only as the base of a new head."""
        return None if self.takes_images else find_head(self.weights)

    def check_headless(self) -> None:
        """Raises Invalid(`pretrained_unsupported`): without its head, it would be another model."""
        if head := self.head:
            raise unsupported(f"it has a head ({head}), as a classifier or a reranker has")

    @contextmanager
    def further_files(self, renew: bool = False) -> Iterator[FindFile]:
        """Gives files of the same folder or commit that `id` does not cover."""
        if not self.hub_name:
            yield lambda file: _existing(self.folder / file)
            return
        from compute.pretrained.hub import HubSnapshot

        snapshot = HubSnapshot(f"{self.hub_name}@{self.commit}", renew, lambda *_: None)
        yield snapshot.fetch
        snapshot.remember({})

    def load(self, kind: type[_M], arithmetic: int = VERSION) -> _M:
        """Raises Invalid: `pretrained_misfit`, `pretrained_malformed`, `pretrained_unsupported`;
        Unavailable: `arithmetic_differs`, `memory_exhausted`."""
        if self.architecture.is_decoder != (kind is Decoder):
            why = "is an encoder, and cannot chat" if kind is Decoder else "is no encoder"
            raise Invalid("pretrained_misfit", f"this model {why}")
        with self._open_tensors() as tensors:
            return open_model(kind, self.architecture, tensors, arithmetic)

    def load_image_encoder(self, arithmetic: int = VERSION) -> ImageEncoder:
        """Raises as `load`."""
        sizes = self.image_architecture
        with self._open_tensors() as tensors:
            return open_model(ImageEncoder, sizes, tensors, arithmetic)

    def _open_tensors(self) -> AbstractContextManager[Tensors]:
        size = sum(path.stat().st_size for path in self.weights)
        if size > os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES"):
            raise Unavailable(
                "memory_exhausted", f"the weights need {size / 1e9:.1f} GB of memory, or more"
            )
        return open_tensors(self.weights, self.sizes)


class _ForTexts:
    """Stands for what a model of images lacks."""

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        raise Invalid("pretrained_misfit", "this model takes images, not texts")


def open_pretrained(
    name: str | Path,
    *,
    renew: bool = False,
    on_progress: Callable[[str, float], None] = lambda *_: None,
    parameters_max: int | None = None,
) -> Pretrained:
    """The model in this folder, or else the one with this name on Hugging Face.

    name: for the hub, OWNER/NAME or OWNER/NAME@REVISION. It is downloaded once.
    renew: get its newest commit, and mend files of the cache that are damaged.
    on_progress: gets the name of a step, and which share of it is done.
    parameters_max: a larger model is refused before its download.

    Raises Invalid: `unknown_pretrained`, `pretrained_unsupported`, `pretrained_malformed`;
    Unavailable(`hub_unavailable`); OSError.
    """
    folder = Path(name)
    if name and os.path.isdir(folder):
        return _read(
            folder, None, lambda file: _existing(folder / file), on_progress, parameters_max
        )
    if isinstance(name, Path) or os.path.isfile(folder):
        raise Invalid(
            "unknown_pretrained", "a model is a folder with config.json, and this is no folder"
        )
    # Imported here: a folder needs no client of the hub.
    from compute.pretrained.hub import HubSnapshot

    snapshot = HubSnapshot(name, renew, on_progress)
    pretrained = _read(
        snapshot.folder, snapshot.commit, snapshot.fetch, on_progress, parameters_max
    )
    snapshot.remember(pretrained.hashes)
    named = snapshot.repository
    return replace(pretrained, repository=named if "/" in named else "", hub_name=named)


def _read(
    folder: Path,
    commit: str | None,
    fetch: FindFile,
    report: Callable[[str, float], None],
    parameters_max: int | None,
) -> Pretrained:
    """The weights come last, so that a model is refused before its long download."""
    if (config := fetch("config.json")) is None:
        raise malformed("there is no config.json, so this is no model of transformers")
    architecture = read_config(config)
    if parameters_max is not None and architecture.parameters > parameters_max:
        raise unsupported(f"it has more than {parameters_max:,} parameters")
    lacking: Any = _ForTexts()
    files, coder, images = {config.name: config}, lacking, None
    if isinstance(architecture, ImageArchitecture):
        files[PREPROCESSOR] = _fetch_needed(fetch, PREPROCESSOR, "AutoImageProcessor")
        images = read_preprocessor(files[PREPROCESSOR], architecture)
    else:
        files[TOKENIZER] = _fetch_needed(fetch, TOKENIZER, "AutoTokenizer")
        files |= {name: path for name in _OPTIONAL if (path := fetch(name))}
        coder = TextCoder(files, architecture.vocabulary)
    files |= _fetch_weights(fetch)
    hashes = {}
    for done, name in enumerate(sorted(files)):
        report("checking the files", done / len(files))
        with files[name].open("rb") as file:
            hashes[name] = hashlib.file_digest(file, "sha256").hexdigest()
    of_texts = lacking if isinstance(architecture, ImageArchitecture) else architecture
    pretrained = Pretrained(folder, commit, of_texts, hashes, coder, images=images)
    with open_tensors(pretrained.weights, architecture):
        return pretrained


def _fetch_needed(fetch: FindFile, name: str, writer: str) -> Path:
    if (path := fetch(name)) is None:
        raise unsupported(f"it has no {name}; `{writer}.save_pretrained` writes one")
    return path


def _fetch_weights(fetch: FindFile) -> dict[str, Path]:
    if whole := fetch(_WEIGHTS):
        return {_WEIGHTS: whole}
    if (index := fetch(_INDEX)) is None:
        raise unsupported(f"it has no {_WEIGHTS}; other formats can run code, and are not read")
    places = read_settings(index).get("weight_map")
    names = set(map(str, places.values())) if isinstance(places, dict) else set()
    if not 0 < len(names) <= SHARDS_MAX or not all(map(_SHARD.fullmatch, names)):
        raise malformed(f"{_INDEX} must name 1 to {SHARDS_MAX} safetensors files beside it")
    files = {_INDEX: index}
    for name in sorted(names):
        if (shard := fetch(name)) is None:
            raise malformed(f"{name} is missing")
        files[name] = shard
    return files


def _existing(path: Path) -> Path | None:
    """Raises Invalid(`pretrained_malformed`)."""
    if os.path.lexists(path) and not path.is_file():
        raise malformed(f"{path.name} is a link to nothing, or no file; copy a model with `cp -rL`")
    return path if path.is_file() else None
