"""Opens the GGUF files of a model, on this machine or on a hub, as a `Pretrained`."""

import os
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.architectures import design_of
from compute.exact.quantized.blocks import BLOCK_TYPES
from compute.exact.transformer import GGUF_VERSION
from compute.exact.transformer.layers import Tensors
from compute.pretrained.config import malformed, read_suppressed
from compute.pretrained.gguf.architecture import match_tensors, read_architecture
from compute.pretrained.gguf.header import (
    HEADER_BYTES_MAX,
    GgufHeader,
    check_types,
    parse_header,
    read_header,
)
from compute.pretrained.gguf.names import TYPED_NAME, choose_file, describe_types, split_names
from compute.pretrained.gguf.token_list import PREFIX
from compute.pretrained.gguf.tokenizer import read_coder
from compute.pretrained.hashes import FileHasher, unchanged
from compute.pretrained.model import SHARDS_MAX, CheckModel, Pretrained, Shapes
from compute.pretrained.room import check_memory, check_parameters
from compute.pretrained.stored import StoredTensor
from p2p_aios.errors import Invalid

if TYPE_CHECKING:
    from compute.pretrained.hub import HubSnapshot

NAME_CHARS_MAX: Final = 199
"""Of OWNER/NAME:TYPE. With a commit, it fills the name of a `PretrainedBase`."""
_ReadHeader = Callable[[str, int], GgufHeader | None]
"""Takes the name of a file, and the most bytes of its header. None if there is no such file."""


@dataclass(frozen=True, slots=True)
class GgufFormat:
    """The `WeightFormat` of GGUF."""

    tensors: Mapping[str, StoredTensor]
    """By the names of `Architecture.shapes`."""
    arithmetic: int = GGUF_VERSION

    def files(self, model: Pretrained) -> list[Path]:
        return [model.folder / name for name in model.hashes]

    def path(self, model: Pretrained) -> Path:
        return self.files(model)[0]

    def listed_name(self, _file: str) -> str:
        return "-"

    def size(self, _model: Pretrained) -> int:
        return sum(tensor.size for tensor in self.tensors.values())

    def block_types(self) -> set[str]:
        dtypes = {tensor.dtype for tensor in self.tensors.values()}
        return {name for name, kind in BLOCK_TYPES.items() if kind.dtype in dtypes}

    def reader(self, model: Pretrained, _head: Shapes) -> Tensors:
        sizes = model.architecture

        def read(name: str) -> npt.NDArray[Any]:
            tensor = self.tensors[name].read()
            is_rotated = name.endswith(("q_proj.weight", "k_proj.weight"))
            is_paired = is_rotated and design_of(sizes).has_paired_rows
            return _unpair_rows(tensor, sizes.head_width) if is_paired else tensor

        return read


def open_gguf(
    name: str | Path, hasher: FileHasher, parameters_max: int | None, check: CheckModel
) -> Pretrained:
    """Open a file, or OWNER/NAME:TYPE[@REVISION]. Raises as `open_pretrained`."""
    if os.path.isfile(name):
        path = Path(name).absolute()
        return _open_files(path.parent, path.name, hasher, parameters_max, check)
    if isinstance(name, Path) or not (typed := TYPED_NAME.fullmatch(name)):
        why = "the model's file does not exist; give its path, or OWNER/NAME:TYPE for Hugging Face"
        raise Invalid("unknown_pretrained", why)
    if typed.end(2) > NAME_CHARS_MAX:
        raise Invalid("unknown_pretrained", f"a name has at most {NAME_CHARS_MAX} characters")
    # Imported here: a file needs no client of the hub.
    from compute.pretrained.hub import HubSnapshot

    repository, kind = typed[1], typed[2].upper()
    snapshot = HubSnapshot(repository + typed[3], hasher)
    files = snapshot.list_files(lambda cached: choose_file(cached, kind) is not None)
    if (first := choose_file(files, kind)) is None:
        kinds = describe_types(files)
        why = f" of the type {kind}, but has {kinds}" if kinds else "; name it without a type"
        raise Invalid("unknown_pretrained", f"{repository} has no GGUF file{why}")
    _download(snapshot, first, parameters_max, check)
    model = _open_files(snapshot.folder, first, hasher, parameters_max, check)
    snapshot.remember(model.hashes)
    return replace(model, commit=snapshot.commit, repository=repository, gguf_type=kind)


def _download(
    snapshot: "HubSnapshot", first: str, parameters_max: int | None, check: CheckModel
) -> None:
    """Get the files that the cache lacks, if their headers pass every check."""

    def read(file: str, bytes_max: int) -> GgufHeader | None:
        if (size := snapshot.size(file)) is None:
            return None
        return parse_header(snapshot.folder / file, size, snapshot.beginning(file), bytes_max)

    files = split_names(first)
    if not all((snapshot.folder / file).is_file() for file in files):
        outline = _read_outline(snapshot.folder, first, read, parameters_max)
        check(outline)
        files = list(outline.hashes)
        snapshot.check_disk(files)
    for file in files:
        snapshot.fetch(file)


def _open_files(
    folder: Path, first: str, hasher: FileHasher, parameters_max: int | None, check: CheckModel
) -> Pretrained:
    def read(file: str, bytes_max: int) -> GgufHeader | None:
        if not (path := folder / file).is_file():
            return None
        watched.enter_context(unchanged([path]))
        headers.append(read_header(path, bytes_max))
        return headers[-1]

    headers: list[GgufHeader] = []
    with ExitStack() as watched:
        outline = _read_outline(folder, first, read, parameters_max)
        check(outline)
        for header in headers:
            _check_filled(header)
        return replace(
            outline, hashes={file: hasher.hash(folder / file) for file in outline.hashes}
        )


def _check_filled(header: GgufHeader) -> None:
    """Refuse a file with a gap of zeros. Norms are small, and lie between all layers.

    Matrices tell nothing: working models have zeros for unused tokens, and in added layers.
    """
    for name, tensor in header.tensors.items():
        if name.endswith("_norm.weight") and not tensor.read().view(np.uint8).any():
            raise malformed(
                f"{tensor.path.name} has only zeros in {name}, as after an unfinished download; "
                "download it again"
            )


def _read_outline(
    folder: Path, first: str, read: _ReadHeader, parameters_max: int | None
) -> Pretrained:
    """Make the model from its headers alone. Its hashes are still empty."""
    headers = _read_headers(first, read)
    metadata = headers[first].metadata
    tensors = {name: one for header in headers.values() for name, one in header.tensors.items()}
    count = sum(len(header.tensors) for header in headers.values())
    if not len(tensors) == count == _split_number(headers[first], "tensors.count", count):
        raise malformed(
            f"the files of {first} do not belong together: tensors are absent, or double"
        )
    sizes = read_architecture(metadata, tensors)
    stored = GgufFormat(match_tensors(sizes, tensors))
    check_parameters(sizes.parameters, parameters_max)
    check_memory(sum(tensor.size for tensor in tensors.values()))
    coder = read_coder(metadata, sizes.vocabulary, sizes.context)
    check_types(headers.values())
    suppressed = metadata.get(PREFIX + "suppress_tokens")
    return Pretrained(
        folder,
        None,
        sizes,
        dict.fromkeys(headers, ""),
        coder,
        tensors=(*stored.tensors,),
        format=stored,
        suppressed_tokens=read_suppressed(
            suppressed.tolist() if isinstance(suppressed, np.ndarray) else None
        ),
        tokenizer_keys=tuple(
            key.removeprefix(PREFIX) for key in metadata if key.startswith(PREFIX)
        ),
    )


def _read_headers(first: str, read: _ReadHeader) -> dict[str, GgufHeader]:
    """Read all headers of a model, within one limit for their bytes."""
    if (header := read(first, HEADER_BYTES_MAX)) is None:
        raise malformed(f"{first} is missing")
    headers, count = {first: header}, _split_number(header, "count", 1)
    if count <= 1:
        return headers
    if count > SHARDS_MAX:
        raise malformed(f"{first} claims {count:,} files, but a model has at most {SHARDS_MAX}")
    if _split_number(header, "no", 0) or len(files := split_names(first)) != count:
        ending = f"-00001-of-{count:05}.gguf"
        raise malformed(f"{first} is one of {count} files; name the first, which ends in {ending}")
    for number, file in enumerate(files[1:], 1):
        bytes_left = HEADER_BYTES_MAX - sum(earlier.size for earlier in headers.values())
        if (header := read(file, bytes_left)) is None:
            raise malformed(f"{file} is missing")
        if (_split_number(header, "no", 0), _split_number(header, "count", 1)) != (number, count):
            raise malformed(f"by its metadata, {file} is not file {number + 1} of {count}")
        headers[file] = header
    return headers


def _split_number(header: GgufHeader, key: str, default: int) -> int:
    if type(value := header.metadata.get(f"split.{key}", default)) is not int:
        raise malformed(f"split.{key} must be a whole number")
    return value


def _unpair_rows(matrix: npt.NDArray[Any], head_width: int) -> npt.NDArray[Any]:
    """Order a head's rows as transformers does: those that rotate together are half a head apart.

    llama.cpp's converter makes them neighbours in a Llama, and leaves those of a Qwen.
    """
    rows = matrix.view(np.uint8)  # numpy would copy blocks field by field
    halves = rows.reshape(-1, head_width // 2, 2, rows.shape[1]).swapaxes(1, 2)
    return np.ascontiguousarray(halves).reshape(rows.shape).view(matrix.dtype)
