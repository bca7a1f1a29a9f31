"""Opens a pretrained model by its name, and finds the files of one in transformers' format."""

import hashlib
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from rich.filesize import decimal

from compute.exact.transformer.architecture import unsupported
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.pretrained.alternatives import instead_of_architecture, nearest_to, suggesting
from compute.pretrained.config import (
    FAMILIES,
    GENERATION_CONFIG,
    PREPROCESSOR,
    malformed,
    read_config,
    read_preprocessor,
    read_settings,
    read_suppressed,
    read_text,
)
from compute.pretrained.gguf.header import shown
from compute.pretrained.gguf.names import NAMES_SHOWN, describe_types, first_files, is_gguf_name
from compute.pretrained.hashes import FileHasher, unchanged
from compute.pretrained.heads import (
    CROSS_ENCODER,
    changes_activation,
    has_one_output,
)
from compute.pretrained.model import (
    SHARD,
    SHARDS_MAX,
    CheckModel,
    FindFile,
    Pretrained,
    existing_file,
)
from compute.pretrained.room import check_memory, check_parameters
from compute.pretrained.text import ADDED_TOKENS, TEMPLATE, TOKENIZER, TOOL_TEMPLATE, TextCoder
from compute.pretrained.weights import find_tensors, tensor_names
from compute.pretrained.wordpiece import VOCABULARY, is_wordpiece
from p2p_aios.documents import FileMalformed, parse_json
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.progress import OnStep, quietly
from p2p_aios.types.pretrained import FILE_UNSUPPORTED

if TYPE_CHECKING:
    from compute.pretrained.hub import HubSnapshot

HEADER_BYTES_MAX: Final = 1 << 18
"""So much of the weights is read before their download. It names about 2,000 tensors."""
_OPTIONAL: Final = (
    "tokenizer_config.json",
    "special_tokens_map.json",
    TEMPLATE,
    GENERATION_CONFIG,
)
_WEIGHTS: Final = "model.safetensors"
_INDEX: Final = "model.safetensors.index.json"
PARAMETER_BYTES_MAX: Final = 8
"""In the files: as float32, and twice, as a tied matrix may be stored."""
HEAD_BYTES_MAX: Final = 64 << 20
"""What the files may have beyond that, for a head and for buffers."""


class _ForTexts:
    """Stands for what a model of images lacks."""

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        raise Invalid("pretrained_misfit", "this model takes images, not texts")


LACKING: Final[Any] = _ForTexts()


def open_pretrained(
    name: str | Path,
    *,
    renew: bool = False,
    on_progress: OnStep = quietly,
    parameters_max: int | None = None,
    check: CheckModel | None = None,
) -> Pretrained:
    """The model in this folder or GGUF file, or else the one with this name on Hugging Face.

    name: for the hub, OWNER/NAME[:TYPE][@REVISION], where TYPE chooses a GGUF file.
    renew: get its newest commit, hash all files anew, and mend those of the cache that are damaged.
    on_progress: gets the name of a step, and which share of it is done.
    parameters_max: a larger model is refused before its download.
    check: it is called before the weights are downloaded, and again with the whole model.

    Raises Invalid: `unknown_pretrained`, `pretrained_unsupported`, `pretrained_malformed`;
    Unavailable: `hub_unavailable`, `memory_exhausted`, `disk_full`; OSError.
    """
    folder, hasher = Path(name), FileHasher(on_progress, renew)
    if is_gguf_name(name):
        from compute.pretrained.gguf.opening import open_gguf

        pretrained = open_gguf(name, hasher, parameters_max, check or (lambda _: None))
    elif name and os.path.isdir(folder):
        fetch: FindFile = partial(existing_file, folder)
        with _pointing_to_gguf(partial(_suggest_files, folder)):
            outline = _read(folder, fetch, parameters_max)
            files = _name_weights(outline, fetch, is_whole=fetch(_WEIGHTS) is not None)
        pretrained = _add_weights(outline, files, fetch, hasher)
    elif os.path.isfile(folder):
        raise Invalid("unknown_pretrained", FILE_UNSUPPORTED)
    elif isinstance(name, Path):
        raise Invalid(
            "unknown_pretrained", "a model is a folder with config.json, and this is no folder"
        )
    else:
        snapshot = open_snapshot(name, hasher)
        with _pointing_to_gguf(partial(_suggest_types, snapshot)):
            pretrained = _download(snapshot, hasher, parameters_max, check)
    if check is not None:
        check(pretrained)
    return pretrained


def open_snapshot(name: str, hasher: FileHasher) -> "HubSnapshot":
    """Make the `HubSnapshot` of a name. Raises as that."""
    # Imported here: a folder needs no client of the hub.
    from compute.pretrained.hub import HubSnapshot

    return HubSnapshot(name, hasher)


def _download(
    snapshot: "HubSnapshot",
    hasher: FileHasher,
    parameters_max: int | None,
    check: CheckModel | None,
) -> Pretrained:
    """Open a model of the hub. What the cache lacks of its weights comes after all checks."""
    outline = replace(
        _read(snapshot.folder, snapshot.fetch, parameters_max),
        commit=snapshot.commit,
        repository=snapshot.repository if "/" in snapshot.repository else "",
        hub_name=snapshot.repository,
    )
    if check is not None and (names := _peek_names(snapshot)):
        check(replace(outline, tensors=tuple(names)))
    files = _name_weights(outline, snapshot.fetch, is_whole=snapshot.size(_WEIGHTS) is not None)
    if not all((snapshot.folder / file).is_file() for file in files):
        size = sum(snapshot.size(file) or 0 for file in files)
        if parameters_max and size > PARAMETER_BYTES_MAX * parameters_max + HEAD_BYTES_MAX:
            raise unsupported(f"its {decimal(size)} exceed {parameters_max:,} parameters")
        check_memory(size)
        snapshot.check_disk(files)
        if not outline.takes_images and outline.architecture.is_decoder:
            snapshot.fetch("modules.json")  # for `is_embedding_decoder`
    pretrained = _add_weights(outline, files, snapshot.fetch, hasher)
    snapshot.remember(pretrained.hashes)
    return pretrained


def _read(folder: Path, fetch: FindFile, parameters_max: int | None) -> Pretrained:
    """All but the weights, so that a model is refused before its long download."""
    if (config := fetch("config.json")) is None:
        why = "there is no config.json, so this is no model of transformers"
        raise _without("config.json", malformed(why))
    settings, files = read_settings(config), {config.name: config}
    with suggesting(instead_of_architecture(settings, FAMILIES)):
        architecture = read_config(config)
    check_parameters(architecture.parameters, parameters_max)
    with suggesting(nearest_to(settings)):
        if isinstance(architecture, ImageArchitecture):
            if (preprocessor := fetch(PREPROCESSOR)) is None:
                raise _lacking(PREPROCESSOR, "AutoImageProcessor")
            files[PREPROCESSOR] = preprocessor
            images = read_preprocessor(preprocessor, architecture)
            return Pretrained(folder, None, LACKING, _hash_files(files), LACKING, images=images)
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
    hashes = _hash_files(files | added)
    model = Pretrained(folder, None, architecture, hashes, coder, first_coder=first)
    if not architecture.is_decoder:
        return model
    # Without a file of their own, transformers takes these settings from config.json.
    writing = read_settings(files.get(GENERATION_CONFIG, config))
    return replace(model, suppressed_tokens=read_suppressed(writing.get("suppress_tokens")))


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
    outline: Pretrained, names: list[str], fetch: FindFile, hasher: FileHasher
) -> Pretrained:
    files = {}
    for name in names:
        if (path := fetch(name)) is None:
            raise malformed(f"{name} is missing")
        files[name] = path
    weights = [path for name, path in files.items() if name != _INDEX]
    with unchanged(weights):
        find_tensors(weights, outline.sizes)
        hashes = {**outline.hashes, **{name: hasher.hash(path) for name, path in files.items()}}
        tensors = tuple(tensor_names(weights))
    return replace(outline, hashes=dict(sorted(hashes.items())), tensors=tensors)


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


def _hash_files(files: Mapping[str, Path]) -> dict[str, str]:
    """Hash the files of settings, which are read whole at each start anyway."""
    hashes = {}
    for name in sorted(files):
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
    return _without(name, unsupported(f"it has no {name}; `{writer}.save_pretrained` writes one"))


def _name_weights(outline: Pretrained, fetch: FindFile, is_whole: bool) -> list[str]:
    """Name the one file of the weights, or else their index and its shards."""
    if is_whole:
        return [_WEIGHTS]
    if (index := fetch(_INDEX)) is None:
        why = f"it has no {_WEIGHTS}; other formats can run code, and are not read"
        with suggesting(nearest_to(outline.settings("config.json"))):
            raise _without(_WEIGHTS, unsupported(why))
    places = read_settings(index).get("weight_map")
    names = set(map(str, places.values())) if isinstance(places, dict) else set()
    if not 0 < len(names) <= SHARDS_MAX or not all(map(SHARD.fullmatch, names)):
        raise malformed(f"{_INDEX} must name 1 to {SHARDS_MAX} safetensors files beside it")
    return [_INDEX, *sorted(names)]


def _suggest_files(folder: Path) -> str:
    files = ", ".join(map(shown, first_files(os.listdir(folder))[:NAMES_SHOWN]))
    return files and f"name one of the GGUF files in this folder: {files}"


def _suggest_types(snapshot: "HubSnapshot") -> str:
    kinds = describe_types(snapshot.list_files())
    return kinds and f"name one of its GGUF files as {snapshot.repository}:TYPE, with {kinds}"


@contextmanager
def _pointing_to_gguf(suggest: Callable[[], str]) -> Iterator[None]:
    """If a file of transformers is missing where GGUF files lie, say how to name those."""
    try:
        yield
    except Invalid as fault:
        with suppress(Invalid, Unavailable, OSError):
            if (missing := fault.details.get("missing")) and (advice := suggest()):
                fault.message = f"this model has no {missing}; {advice}"
        raise


def _without(file: str, fault: Invalid) -> Invalid:
    return Invalid(fault.code, fault.message, missing=file)
