"""Which files belong to a pretrained model, their hashes, and the exact model that they give."""

import hashlib
import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeVar

from compute.exact.transformer import VERSION
from compute.exact.transformer.architecture import Architecture, unsupported
from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.heads import SequenceClassifier
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.exact.transformer.image_encoder import ImageEncoder
from compute.exact.transformer.layers import Tensors
from compute.exact.transformer.opening import open_model
from compute.pretrained.alternatives import nearest_to, suggesting
from compute.pretrained.config import (
    PREPROCESSOR,
    malformed,
    read_config,
    read_preprocessor,
    read_settings,
    read_text,
)
from compute.pretrained.heads import (
    CROSS_ENCODER,
    PretrainedHead,
    changes_activation,
    has_one_output,
    read_head,
)
from compute.pretrained.text import ADDED_TOKENS, TEMPLATE, TOKENIZER, TOOL_TEMPLATE, TextCoder
from compute.pretrained.weights import head_among, open_tensors, tensor_names
from compute.pretrained.wordpiece import VOCABULARY, is_wordpiece
from p2p_aios.documents import FileMalformed, parse_json
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.answers import Skill
from p2p_aios.types.pretrained import FILE_UNSUPPORTED, PretrainedBase
from p2p_aios.units import Hash

if TYPE_CHECKING:
    from compute.pretrained.hub import HubSnapshot

_M = TypeVar("_M", Encoder, Decoder)
FindFile = Callable[[str], Path | None]
CheckModel = Callable[["Pretrained"], object]
"""Raises Invalid if a model does not fit its use. It may get one whose weights are still absent."""
SHARDS_MAX: Final = 256
HEADER_BYTES_MAX: Final = 1 << 18
"""So much of the weights is read before their download. It names about 2,000 tensors."""
_OPTIONAL: Final = (
    "tokenizer_config.json",
    "special_tokens_map.json",
    TEMPLATE,
    "generation_config.json",
)
_WEIGHTS: Final = "model.safetensors"
_INDEX: Final = "model.safetensors.index.json"
_SHARD: Final = re.compile(r"\w[\w.-]{0,100}\.safetensors", re.ASCII)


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

    @cached_property
    def former(self) -> "Pretrained":
        """The model as AIOS 0.13 reads it. If that ignores a setting, it has another id."""
        if self.first_coder is None:
            return self
        added = (TOOL_TEMPLATE, CROSS_ENCODER, ADDED_TOKENS)
        hashes = {name: digest for name, digest in self.hashes.items() if name not in added}
        return replace(self, hashes=hashes, coder=self.first_coder, first_coder=None)

    def with_id(self, id: bytes) -> "Pretrained | None":
        """The reading of these files that has this id, if there is one."""
        return next((own for own in (self, self.former) if own.id == id.hex()), None)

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
        if self.first_coder is not None:
            listing += "settings 2\n"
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
        """As `head_among`. None for images: such a model serves only as the base of a new head."""
        return None if self.takes_images else head_among(self.tensors or tensor_names(self.weights))

    @property
    def skill(self) -> Skill:
        """What it does with texts as it is. Raises as `read_head`."""
        if self.head:
            return Skill.RERANK if self.read_head().is_reranker else Skill.CLASSIFY
        if not self.architecture.is_decoder:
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
            yield partial(_existing, self.folder)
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
        self.check_version(arithmetic)
        with self._open_tensors() as tensors:
            return open_model(kind, self.architecture, tensors, arithmetic)

    def load_image_encoder(self, arithmetic: int = VERSION) -> ImageEncoder:
        """Raises as `load`."""
        sizes = self.image_architecture
        with self._open_tensors() as tensors:
            return open_model(ImageEncoder, sizes, tensors, arithmetic)

    def load_classifier(self, arithmetic: int = VERSION) -> SequenceClassifier:
        """The encoder with its own head. Raises as `read_head` and `load`."""
        head, sizes = self.read_head(), self.architecture
        if arithmetic == 1:
            raise unsupported("its head needs version 2 of the exact pass")
        with self._open_tensors(head.layout.shapes(sizes.width, len(head.classes))) as tensors:
            encoder = open_model(Encoder, sizes, tensors, arithmetic)
            return SequenceClassifier(encoder, head.layout, tensors)

    def _open_tensors(
        self, head: Mapping[str, tuple[int, ...]] | None = None
    ) -> AbstractContextManager[Tensors]:
        size = sum(path.stat().st_size for path in self.weights)
        if size > os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES"):
            raise Unavailable(
                "memory_exhausted", f"the weights need {size / 1e9:.1f} GB of memory, or more"
            )
        return open_tensors(self.weights, self.sizes, head)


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
    check: CheckModel | None = None,
) -> Pretrained:
    """The model in this folder, or else the one with this name on Hugging Face.

    name: for the hub, OWNER/NAME or OWNER/NAME@REVISION. It is downloaded once.
    renew: get its newest commit, and mend files of the cache that are damaged.
    on_progress: gets the name of a step, and which share of it is done.
    parameters_max: a larger model is refused before its download.
    check: it is called before the weights are downloaded, and again with the whole model.

    Raises Invalid: `unknown_pretrained`, `pretrained_unsupported`, `pretrained_malformed`;
    Unavailable(`hub_unavailable`); OSError.
    """
    folder = Path(name)
    if name and os.path.isdir(folder):
        fetch: FindFile = partial(_existing, folder)
        pretrained = _add_weights(_read(folder, fetch, parameters_max), fetch, on_progress)
    elif os.path.isfile(folder):
        raise Invalid("unknown_pretrained", FILE_UNSUPPORTED)
    elif isinstance(name, Path):
        raise Invalid(
            "unknown_pretrained", "a model is a folder with config.json, and this is no folder"
        )
    else:
        # Imported here: a folder needs no client of the hub.
        from compute.pretrained.hub import HubSnapshot

        snapshot = HubSnapshot(name, renew, on_progress)
        outline = replace(
            _read(snapshot.folder, snapshot.fetch, parameters_max),
            commit=snapshot.commit,
            repository=snapshot.repository if "/" in snapshot.repository else "",
            hub_name=snapshot.repository,
        )
        if check is not None and (names := _peek_names(snapshot)):
            check(replace(outline, tensors=tuple(names)))
        pretrained = _add_weights(outline, snapshot.fetch, on_progress)
        snapshot.remember(pretrained.hashes)
    if check is not None:
        check(pretrained)
    return pretrained


def _read(folder: Path, fetch: FindFile, parameters_max: int | None) -> Pretrained:
    """All but the weights, so that a model is refused before its long download."""
    if (config := fetch("config.json")) is None:
        raise malformed("there is no config.json, so this is no model of transformers")
    settings, files = read_settings(config), {config.name: config}
    lacking: Any = _ForTexts()
    with suggesting(nearest_to(settings)):
        architecture = read_config(config)
    if parameters_max is not None and architecture.parameters > parameters_max:
        raise unsupported(f"it has more than {parameters_max:,} parameters")
    with suggesting(nearest_to(settings)):
        if isinstance(architecture, ImageArchitecture):
            if (preprocessor := fetch(PREPROCESSOR)) is None:
                raise _lacking(PREPROCESSOR, "AutoImageProcessor")
            files[PREPROCESSOR] = preprocessor
            images = read_preprocessor(preprocessor, architecture)
            return Pretrained(folder, None, lacking, _hash_files(files), lacking, images=images)
        files |= _fetch_tokenizer(fetch, settings)
        added = _fetch_added(fetch, files, settings)
        coder = TextCoder(files | added, architecture.vocabulary)
        with suppress(Unavailable, Invalid):  # as in `_fetch_added`
            if coder.may_lack_tokens and (path := fetch(ADDED_TOKENS)):
                fuller = TextCoder(files | added | {ADDED_TOKENS: path}, architecture.vocabulary)
                if fuller.added_tokens != coder.added_tokens:
                    coder, added[ADDED_TOKENS] = fuller, path
        is_same = coder.is_as_first and not added
        first = None if is_same else TextCoder(files, architecture.vocabulary, version=1)
    return Pretrained(
        folder, None, architecture, _hash_files(files | added), coder, first_coder=first
    )


def _fetch_added(
    fetch: FindFile, files: Mapping[str, Path], config: Mapping[str, Any]
) -> dict[str, Path]:
    """The files that count since version 2 of the settings, if they have an effect."""
    added = {}
    # A model that opened without them still does, also offline. Its id then shows their lack.
    with suppress(Unavailable, Invalid):
        if TEMPLATE in files and (path := fetch(TOOL_TEMPLATE)) and read_text(path):
            added[TOOL_TEMPLATE] = path
        path = fetch(CROSS_ENCODER) if has_one_output(config) and fetch("modules.json") else None
        if path and changes_activation(config, read_settings(path)):
            added[CROSS_ENCODER] = path
    return added


def _add_weights(
    outline: Pretrained, fetch: FindFile, report: Callable[[str, float], None]
) -> Pretrained:
    with suggesting(nearest_to(outline.settings("config.json"))):
        files = _fetch_weights(fetch)
    hashes = {**outline.hashes, **_hash_files(files, report)}
    pretrained = replace(outline, hashes=dict(sorted(hashes.items())))
    with open_tensors(pretrained.weights, pretrained.sizes):
        return replace(pretrained, tensors=tuple(tensor_names(pretrained.weights)))


def _peek_names(snapshot: "HubSnapshot") -> list[str]:
    """The tensors that a download would bring. Empty if none is due, or they cannot be told.

    The class that config.json names does not tell whether a head was saved.
    """
    if (snapshot.folder / _WEIGHTS).is_file():
        return []
    is_sharded = (snapshot.folder / _INDEX).is_file()
    tensors: object = None
    if is_sharded or (start := snapshot.peek(_WEIGHTS, HEADER_BYTES_MAX)) is None:
        tensors = read_settings(snapshot.fetch(_INDEX)).get("weight_map")
    else:
        # A safetensors file begins with the length of its header, which is JSON.
        length = int.from_bytes(start[:8], "little")
        with suppress(FileMalformed, UnicodeDecodeError):
            tensors = parse_json(start[8 : 8 + length].decode(), float)
    return sorted(tensors.keys() - {"__metadata__"}) if isinstance(tensors, dict) else []


def _hash_files(
    files: Mapping[str, Path], report: Callable[[str, float], None] = lambda *_: None
) -> dict[str, str]:
    hashes = {}
    for done, name in enumerate(sorted(files)):
        report("checking the files", done / len(files))
        with files[name].open("rb") as file:
            hashes[name] = hashlib.file_digest(file, "sha256").hexdigest()
    return hashes


def _fetch_tokenizer(fetch: FindFile, config: Mapping[str, Any]) -> dict[str, Path]:
    files = {name: path for name in (TOKENIZER, *_OPTIONAL) if (path := fetch(name))}
    if TOKENIZER in files:
        return files
    is_plain = is_wordpiece(config, read_settings(files.get("tokenizer_config.json")))
    if is_plain and not read_settings(fetch(ADDED_TOKENS)) and (path := fetch(VOCABULARY)):
        return files | {VOCABULARY: path}
    raise _lacking(TOKENIZER, "AutoTokenizer")


def _lacking(name: str, writer: str) -> Invalid:
    return unsupported(f"it has no {name}; `{writer}.save_pretrained` writes one")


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


def _existing(folder: Path, file: str) -> Path | None:
    """Raises Invalid(`pretrained_malformed`)."""
    path = folder / file
    if os.path.lexists(path) and not path.is_file():
        raise malformed(f"{path.name} is a link to nothing, or no file; copy a model with `cp -rL`")
    return path if path.is_file() else None
