"""Loads a decoder from a copy of its arranged matrices, which processes share and later ones find.

A copy has the arrays of all matrices, then a pickle that refers to them, and then the place of that
pickle. Its name covers the model's id, the code that arranges, and this machine's layout, so a
stale copy is never opened. Norms and biases come from the model's own files at each start.
"""

import io
import logging
import pickle
import struct
from contextlib import suppress
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

import numpy as np

from compute.exact.compiler_progress import watching_compiler
from compute.exact.float32.kernels import CACHE_LINE_BYTES
from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.frozen import Arranged
from compute.exact.transformer.opening import name_arrangement, open_decoder, prepare_steps
from compute.pretrained.hashes import sized_step
from compute.pretrained.model import Pretrained, find_listener
from compute.pretrained.room import check_memory
from p2p_aios import __version__
from p2p_aios.progress import OnStep, quietly
from p2p_aios.system.copies.folder import count_mapped_bytes, find_folder
from p2p_aios.system.copies.mapping import MappedCopy, open_copy
from p2p_aios.system.copies.writing import PartialCopy, open_partial

SHARED_BYTES_MIN: Final = 64 << 20
"""A smaller model is arranged in a moment."""
_ARRANGING_FOLDERS: Final = (
    "exact/float32",
    "exact/quantized",
    "exact/transformer",
    "exact/architectures",
    "pretrained",
)
_PLACE: Final = struct.Struct("<Q")

log = logging.getLogger(__name__)


def load_shared(
    model: Pretrained, arithmetic: int | None = None, on_progress: OnStep = quietly
) -> Decoder:
    """Load a decoder as `Pretrained.load` does, but with shared weights where that is possible.

    The caller owes `Decoder.verify_weights` before a result leaves. Raises as `Pretrained.load`.
    """
    arithmetic = model.arithmetic if arithmetic is None else arithmetic
    if not _is_shared(model, arithmetic):
        return model.load(Decoder, arithmetic, on_progress)
    model.check_version(arithmetic)
    check_memory(model.weights_bytes)
    on_progress = find_listener(on_progress)
    with watching_compiler(on_progress):
        arrangement = name_arrangement(arithmetic, model.format.block_types())
    if _hash_code() != _IMPORTED_CODE:  # After an update, this process may run parts of both.
        return model.load(Decoder, arithmetic, on_progress)
    name = _name_model(model) + sha256(arrangement.encode()).hexdigest()[:16]
    if (copy := open_copy(name)) is None:
        with open_partial(name, model.weights_bytes, on_progress) as new:
            copy = open_copy(name)  # Another process may have had its turn before.
            can_write = copy is None and new is not None and new.reserve(model.weights_bytes)
            if new and can_write and (own := _arrange(model, arithmetic, new, on_progress)):
                return own
        copy = copy or open_copy(name)
    if copy is None:
        return model.load(Decoder, arithmetic, on_progress)
    with model.open_files(on_progress) as tensors:
        network = open_decoder(model.architecture, tensors, arithmetic, _CopyReader(copy).load())
        prepare_steps(network, arithmetic)
    return Decoder(network, copy)


def is_in_memory(model: Pretrained, arithmetic: int | None = None) -> bool:
    """Tell whether `load_shared` would share weights that some process has mapped already."""
    return _is_shared(model, arithmetic) and count_mapped_bytes(_name_model(model)) > 0


def _is_shared(model: Pretrained, arithmetic: int | None) -> bool:
    """A model that came with a job has no files. It may be confidential, and is never written."""
    has_files = bool(model.weights) and not model.takes_images
    is_fit = has_files and model.architecture.is_decoder and find_folder() is not None
    return is_fit and arithmetic != 1 and model.weights_bytes >= SHARED_BYTES_MIN


def _name_model(model: Pretrained) -> str:
    """The beginning of the names of its copies. People can recognize the id in it."""
    return f"{model.id[:16]}-{sha256(model.id.encode() + _IMPORTED_CODE).hexdigest()[:32]}-"


def _hash_code() -> bytes:
    """Hash whole folders, so that no file that takes part in arranging can be forgotten."""
    digest, package = sha256(f"{__version__} {np.__version__}".encode()), Path(__file__).parents[1]
    for folder in _ARRANGING_FOLDERS:
        for path in sorted((package / folder).rglob("*.py")):
            with suppress(OSError):  # An update may just remove it.
                digest.update(path.read_bytes())
    return digest.digest()


_IMPORTED_CODE: Final = _hash_code()


def _arrange(
    model: Pretrained, arithmetic: int, new: PartialCopy, on_progress: OnStep
) -> Decoder | None:
    """Arrange the model, and write its copy. Gives the decoder only if the disk has refused."""
    log.info("arranging %s for later starts, in %s", model.title, new.path.parent)
    arranged: Arranged = {}
    with model.open_tensors(on_progress=on_progress, is_kept=True) as tensors:
        network = open_decoder(model.architecture, tensors, arithmetic, arranged)
    log.info(step := sized_step("writing the arranged model", model.weights_bytes))
    is_written = new.publish(_CopyWriter().list_pieces(arranged), partial(on_progress, step))
    return None if is_written else Decoder(network)


class _CopyWriter(pickle.Pickler):
    def __init__(self) -> None:
        self._index, self._pieces, self._size = io.BytesIO(), list[memoryview](), 0
        super().__init__(self._index)

    def list_pieces(self, arranged: Arranged) -> list[memoryview]:
        """List the pieces of a copy, without copying an array."""
        self.dump(arranged)
        return [*self._pieces, memoryview(self._index.getvalue() + _PLACE.pack(self._size))]

    def persistent_id(self, value: object) -> object:
        if not isinstance(value, np.ndarray):
            return None
        offset, padding = self._size, bytes(-value.nbytes % CACHE_LINE_BYTES)
        self._pieces += [value.ravel().view(np.uint8).data, memoryview(padding)]
        self._size += value.nbytes + len(padding)
        return value.shape, value.dtype, offset


class _CopyReader(pickle.Unpickler):
    """Its arrays are read-only views of the copy, which only this user can have written."""

    def __init__(self, copy: MappedCopy) -> None:
        (start,) = _PLACE.unpack(copy.content[-_PLACE.size :])
        super().__init__(io.BytesIO(copy.content[start:]))
        self._content = np.frombuffer(copy.content, np.uint8)

    def persistent_load(self, place: Any) -> object:
        shape, dtype, offset = place
        return np.ndarray(shape, dtype, self._content, offset)
