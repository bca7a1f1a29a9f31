"""llama.cpp, through the C interface that llama-cpp-python offers."""

import ctypes
import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from p2p_aios.errors import Unavailable, invariant

INSTALL: Final = "pip install --no-binary llama-cpp-python llama-cpp-python==0.3.38 gguf"
BATCH_TOKENS: Final = 512
_INSTRUCTIONS: Final = ("AVX2", "AVX_VNNI", "AVX512", "AVX512_VNNI", "AMX_INT8", "NEON", "DOTPROD")


@dataclass(frozen=True, slots=True)
class PeerSettings:
    """The defaults are those of llama.cpp."""

    has_mmap: bool = True
    repacks: bool = True
    has_flash_attention: bool = True


def import_peer(name: str) -> Any:
    """Import one of llama.cpp's packages. Raises Unavailable(`peer_not_installed`)."""
    try:
        return import_module(name)
    except ImportError:
        raise _not_installed(f"the package {name} is missing") from None


@cache
def open_library() -> Any:
    """Start llama.cpp, without its log."""
    api = import_peer("llama_cpp")
    if not hasattr(api, "LLAMA_LOAD_MODE_MMAP"):
        raise _not_installed(f"llama-cpp-python {api.__version__} has another interface")
    api.silent_log = api.llama_log_callback(lambda *_: None)  # It must outlive this call.
    api.llama_log_set(api.silent_log, None)
    api.llama_backend_init()
    return api


def check_instructions(system_info: str, ours: str) -> list[str]:
    """Name the vector instructions of a build. Refuses one that has none, or narrower than ours."""
    built = re.findall(r"(\w+) = 1", system_info)
    used = [name for name in _INSTRUCTIONS if name in built]
    if not used or (ours in _INSTRUCTIONS and ours not in used):
        raise _not_installed(
            f"llama.cpp was built without {ours if used else 'vector'} instructions"
        )
    return used


def quantize(source: Path, target: Path, kind: str) -> None:
    """Do what `llama-quantize` does."""
    api = open_library()
    settings = api.llama_model_quantize_default_params()
    settings.ftype = getattr(api, f"LLAMA_FTYPE_MOSTLY_{kind}")
    if api.llama_model_quantize(bytes(source), bytes(target), ctypes.byref(settings)):
        raise _failed(f"write {target}")


def tokenize(vocabulary: Any, text: str, reads_names: bool = True) -> list[int]:
    """The tokens of a prompt."""
    api, raw = open_library(), text.encode()
    out = (api.llama_token * (4 * len(raw) + 8))()
    count = api.llama_tokenize(vocabulary, raw, len(raw), out, len(out), True, reads_names)
    return list(out[:count])


class PeerEngine:
    """An `Engine` of llama.cpp, on the processor alone."""

    def __init__(self, path: Path, chats: int, context: int, settings: PeerSettings) -> None:
        self._api = api = open_library()
        loading = api.llama_model_default_params()
        loading.n_gpu_layers, loading.use_extra_bufts = 0, settings.repacks
        if not settings.has_mmap:
            loading.load_mode = api.LLAMA_LOAD_MODE_NONE
        model = api.llama_model_load_from_file(bytes(path), loading)
        running = api.llama_context_default_params()
        running.n_ctx, running.n_seq_max, running.op_offload = chats * context, chats, False
        running.n_threads = running.n_threads_batch = 1
        running.flash_attn_type = int(settings.has_flash_attention)
        self._context = model and api.llama_init_from_model(model, running)
        if not self._context:
            raise _failed(f"load {path}")
        self._vocabulary = api.llama_model_get_vocab(model)
        self._batch, self._lengths = api.llama_batch_init(BATCH_TOKENS, 0, 1), [0]

    def use_threads(self, count: int) -> None:
        self._api.llama_set_n_threads(self._context, count, count)

    def encode(self, text: str) -> list[int]:
        return tokenize(self._vocabulary, text)

    def rewind(self, length: int, chats: int) -> None:
        memory, self._lengths = self._api.llama_get_memory(self._context), [length] * chats
        self._api.llama_memory_seq_rm(memory, 0, length, -1)
        for chat in range(1, chats):
            self._api.llama_memory_seq_cp(memory, 0, chat, -1, -1)

    def extend(self, pieces: Sequence[Sequence[int]], wanted: int) -> npt.NDArray[Any]:
        api, batch = self._api, self._batch
        rows = [(chat, place) for chat, piece in enumerate(pieces) for place in range(len(piece))]
        invariant(len(rows) <= BATCH_TOKENS, "the tokens fit into llama.cpp's batch")
        batch.n_tokens = len(rows)
        for row, (chat, place) in enumerate(rows):
            batch.token[row], batch.pos[row] = pieces[chat][place], self._lengths[chat]
            batch.n_seq_id[row], batch.seq_id[row][0] = 1, chat
            batch.logits[row] = place >= len(pieces[chat]) - wanted
            self._lengths[chat] += 1
        if api.llama_decode(self._context, batch):
            raise _failed("run the model")
        shape = wanted * len(pieces), api.llama_vocab_n_tokens(self._vocabulary)
        return np.ctypeslib.as_array(api.llama_get_logits(self._context), shape)


def _not_installed(why: str) -> Unavailable:
    return Unavailable("peer_not_installed", f"{why}; compile it for this processor: {INSTALL}")


def _failed(work: str) -> Unavailable:
    return Unavailable("peer_failed", f"llama.cpp could not {work}")
