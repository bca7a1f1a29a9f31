"""A test of this machine's compiled steps, for one version and one type of weights at a time.

So a process compiles and tests only the code that its model runs.
"""

import hashlib
import logging
from collections.abc import Iterable
from dataclasses import replace
from functools import cache, partial
from typing import Any, Final

import numpy as np
import numpy.typing as npt

from compute.exact.float32.kernels import FLOAT_TYPES, SUM_BLOCK, Kernels
from compute.exact.float32.modes import check_modes
from compute.exact.quantized.blocks import BLOCK_TYPES
from compute.exact.quantized.layouts import PLAIN_LAYOUT, Layout, TileKind
from compute.exact.transformer import GGUF_VERSION
from compute.exact.transformer.architecture import ROPE_DIVISORS, Architecture, Rope
from compute.exact.transformer.bert import Bert
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.frozen import ADAPTER_TYPES
from compute.exact.transformer.planned import PlannedNetwork
from compute.exact.transformer.sampling import canonical
from compute.exact.transformer.seeded import seeded_blocks, seeded_floats
from p2p_aios.errors import Unavailable

DECODER_HASHES: Final = {
    2: {
        "F32": "6ec3ad7e3b025ae0a07494c003039b0c012d1b820a06e434341d7c9a3d6f3402",
        "F16": "facf77d3c026ddbc537e6ea40b0b3e0b7f9ec5750ffe07524c930d9f77ffcd5d",
        "BF16": "e10bf5e18372e5bc1e29fec4e05c32a0d5a18aff1282d118421fd87cc17aa3ca",
    },
    3: {
        "Q4_0": "8308390cb563fd1357088271ff80e9ec2409632534f80d36b7af194e85534906",
        "Q5_0": "3b01f94942bc80be3b050615b2d0872ad960aab64ca48d60b71423f0e904328e",
        "Q5_1": "ff86f413269171ac8a576ab0e6bf2c16a730752577be727c8fb9f8a591fdd633",
        "Q8_0": "a1593ec0ff68ff13e8d42fe8d21645444ee4ba38ac502c286debc91965ce2580",
        "Q4_K": "89697de71193466a07c0db4f4727a9d1734791182b4d8e3202649fa0527378fa",
        "Q5_K": "5cb15ee0bf952e625d7b334a2a5e261a7fa6129ecda9d629bc559dbccf73b2be",
        "Q6_K": "0a04f9de902c263ffcbce3961b7d6e64db8606a2cd5f1031145ba358f0e235ad",
        "Q4_1": "5cc11d3557578e3ac9d929ba3956cc203089fee7360ac7c86675b95a0db4e398",
        "Q2_K": "de6c5bc721164739d2ad78d9d348048a10205492496948784941a2052e0e1a09",
        "Q3_K": "30d74199f822c49556883267696bfafec51de51bbd2593c5710e175a73e0bc11",
        "IQ4_NL": "b8343851c49ac9f7c4822da24ad5ca5878c9730b55fe34c8e06eeb376df147a7",
        "IQ4_XS": "a3b7911c27f4a939cf1114865a35361dfd3580cbcf8298febcbb3b97f3b17c20",
        "F32": "ded22e487bdf53e93dffb1a0cdcccf3259557b8c3f3701063058590a0b6221b0",
        "F16": "f79b03d1665e8dc6cd3c9e09ffdb40ae4ac4acaf9ae7ce4055939c0d9e8fc278",
        "BF16": "6d873b7742c831249a676d485f6538e1aeaf34473a9fb789b31117285db6bfb2",
    },
}
"""For each version and type. They never change."""
_DECODERS: Final = (
    Architecture(75, 70, 1, 256, 512, 8, 2, 32, 1e-5, Rope(1e4), variant="qwen2"),
    Architecture(75, SUM_BLOCK + 6, 1, 256, 256, 2, 2, 128, 1e-6, Rope(1e6), variant="qwen3"),
)
"""Shared and unshared keys take different tiles. A text fills the context of each."""
_ENCODER: Final = Architecture(75, 70, 1, 72, 100, 3, 3, 24, 1e-12)

_log = logging.getLogger(__name__)


def check_gguf_types(type_names: Iterable[str]) -> None:
    """Test version 3 for these types. Raises Unavailable(`arithmetic_differs`).

    numpy is no way out here: with billions of weights, it would take minutes for a token.
    """
    for name in type_names:
        choose_layout(name)


def choose_layout(type_name: str) -> Layout:
    """Choose the fastest layout that passes the test of version 3. Raises as `check_gguf_types`."""
    check_modes()
    if layout := _test_steps(GGUF_VERSION, type_name):
        return layout
    why = f"this machine's compiled code for {type_name} does not give the known results"
    raise Unavailable("arithmetic_differs", why)


def are_steps_right(arithmetic: int, type_name: str) -> bool:
    """Tell whether compiled steps give the known hash here. Raises as `check_modes`."""
    check_modes()  # A wrong mode may pass, and must not be remembered as wrong code.
    return _test_steps(arithmetic, type_name) is not None


def hash_decoders(
    arithmetic: int,
    type_name: str,
    kernels: Kernels,
    has_steps: bool,
    layout: Layout = PLAIN_LAYOUT,
) -> str:
    """Hash the results of small decoders whose matrices have this type."""
    trail = hashlib.sha256()
    for sizes in _DECODERS:
        if arithmetic == GGUF_VERSION:
            sizes = replace(sizes, is_gguf=True, rope=Rope(5e5, has_divisors=True))
        tensors = partial(seeded_tensor, sizes, type_name)
        network = PlannedNetwork(sizes, tensors, kernels, lambda _: has_steps, lambda _: layout)
        if not sizes.is_gguf and type_name in ADAPTER_TYPES:
            factor = tensors("model.embed_tokens.weight")[:3]
            network = network.adapted({"model.layers.0.self_attn.o_proj": (factor, factor.T)})
        trail.update(decode(network))
    return trail.hexdigest()


def seeded_tensor(sizes: Architecture, type_name: str, name: str) -> npt.NDArray[Any]:
    """Make a tensor from a hash of its name. A matrix gets this type."""
    shape = sizes.shapes()[name]
    if len(shape) == 1:
        vector = seeded_floats(name, shape)
        return 1 + abs(vector) if name == ROPE_DIVISORS else vector
    if type_name in BLOCK_TYPES:
        return seeded_blocks(name, shape, BLOCK_TYPES[type_name])
    return seeded_floats(name, shape).astype(FLOAT_TYPES[type_name])


@cache
def _test_steps(arithmetic: int, type_name: str) -> Layout | None:
    """The layout of the first tiles that pass. So a processor that disagrees gets narrower ones."""
    if type_name not in BLOCK_TYPES:
        return _test_tiles(arithmetic, type_name)
    from compute.exact.steps.tuning import list_tiles

    passed = (_test_tiles(arithmetic, type_name, tiles) for tiles in list_tiles())
    return next(filter(None, passed), None)


def _test_tiles(arithmetic: int, type_name: str, tiles: TileKind | None = None) -> Layout | None:
    """tiles: of quantized weights. Floats have only one layout."""
    try:
        from compute.exact.float32 import compiled
        from compute.exact.steps.tuning import find_layout

        layout = find_layout(tiles) if tiles else PLAIN_LAYOUT
        found = hash_decoders(arithmetic, type_name, compiled, has_steps=True, layout=layout)
        is_right = found == DECODER_HASHES[arithmetic][type_name]
        if is_right and (arithmetic == GGUF_VERSION or _encodes_as_tape(type_name, compiled)):
            return layout
        why = "calculate wrongly"
    except MemoryError:
        raise  # It says nothing about the code, so it is not remembered.
    except Exception as error:  # noqa: BLE001  A compiler can fail in any way.
        why = f"fail ({type(error).__name__}: {error})"
    what = f"{type_name} with the tiles for {tiles.name}" if tiles else type_name
    _log.warning("the compiled steps for weights in %s %s", what, why)
    return None


def decode(network: PlannedNetwork) -> bytes:
    """The logits of two prompts, of a token more for both, and of a single token."""
    decoder, caches = Decoder(network), [KeyValueCache(), KeyValueCache()]
    text = _seeded_text(network.architecture)
    logits = [*decoder.extend([text[2:], text[:3]], caches, [len(text) - 2, 3])]
    logits += decoder.extend([[1], [2]], caches, [1, 1])
    logits += decoder.extend([[3]], caches[:1], [1])
    losses = network.cross_entropy(np.array(logits[:2], np.float32), np.arange(2))
    return canonical(np.append(logits, losses))


def _encodes_as_tape(type_name: str, kernels: Kernels) -> bool:
    """The tape's kernels have their own test."""
    tensors = partial(seeded_tensor, _ENCODER, type_name)
    taped = Bert(_ENCODER, tensors, kernels)
    stepped = Bert(_ENCODER, tensors, kernels, lambda _: True)
    x, lengths = taped.embedded([_seeded_text(_ENCODER)]), [_ENCODER.context - 1, 1]
    return np.array_equal(taped.run(x, lengths, range(1)), stepped.run(x, lengths, range(1)))


def _seeded_text(sizes: Architecture) -> list[int]:
    return [byte % sizes.vocabulary for byte in hashlib.shake_128(b"text").digest(sizes.context)]
