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

from compute.exact.float32.kernels import FLOAT_TYPES, Kernels
from compute.exact.float32.modes import check_modes
from compute.exact.quantized.blocks import BLOCK_TYPES
from compute.exact.transformer import GGUF_VERSION
from compute.exact.transformer.architecture import ROPE_DIVISORS, Architecture, Rope
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.llama import Llama
from compute.exact.transformer.sampling import canonical
from compute.exact.transformer.seeded import seeded_blocks, seeded_floats
from p2p_aios.errors import Unavailable

DECODER_HASHES: Final = {
    2: {
        "F32": "bedc3b1262b5904a377edeaa56544b29b4ecf24d5dc9920451e5f50c5863dfbe",
        "F16": "3d58e85869f4646b096fc27dc8c1c614dacc623cfb8820f5a814565dfd22b666",
        "BF16": "3a67b36f0591622f35c0d14982d0910589246182fa3b5feebcc7d3f0223c95c9",
    },
    3: {
        "Q4_0": "1921af1bae27faed98add256cd851ad74c4e084a2ec2660a18ad5c723331283d",
        "Q5_0": "2980250c4bcfd63f2a8c3255e60798cf6c78bd3b912efba3a80980539b16a067",
        "Q5_1": "c726ebb648866ec032b6c162969e7db28d54b91b09fb714e0b6647f516f1032d",
        "Q8_0": "51c408555ee56bf9407f4d3521362e27622069425ed29c2d1990a1e29779cd7f",
        "Q4_K": "430b0c7011a3b2ae904f4efed818537e944f87dd098ba9a4b489cbcad3c96cef",
        "Q5_K": "97a6c7fd3baa265cb7331028c87b932d297d677bdf8bedd39d29bb060c57f06d",
        "Q6_K": "02b5d3c90d5eded410086a4d5da82c4936184d137a0ce8ca3062fac6c5fd2543",
        "F32": "edad3db07b45943767ef3d6a50754a32789c3d9e06b2c530c01c9ca5fe175f1d",
        "F16": "86747b42ed4ffecdeee2dd7791734be73586264799e66e2928fd9cc38e4b467b",
        "BF16": "c314b8939a4f9ee9c515f1d98202bd9a072ab8b0d828f1bda627b9cd54afbd74",
    },
}
"""For each version and type. They never change."""
_SIZES: Final = Architecture(75, 96, 1, 256, 512, 4, 2, 64, 1e-5, Rope(1e4), variant="qwen2")
_TEXT: Final = [byte % _SIZES.vocabulary for byte in hashlib.shake_128(b"text").digest(70)]

_log = logging.getLogger(__name__)


def check_gguf_types(type_names: Iterable[str]) -> None:
    """Test version 3 for these types. Raises Unavailable(`arithmetic_differs`).

    numpy is no way out here: with billions of weights, it would take minutes for a token.
    """
    for name in type_names:
        if not are_steps_right(GGUF_VERSION, name):
            why = f"this machine's compiled code for {name} does not give the known results"
            raise Unavailable("arithmetic_differs", why)


def are_steps_right(arithmetic: int, type_name: str) -> bool:
    """Tell whether compiled steps give the known hash here. Raises as `check_modes`."""
    check_modes()  # A wrong mode may pass, and must not be remembered as wrong code.
    return _test_steps(arithmetic, type_name)


@cache
def _test_steps(arithmetic: int, type_name: str) -> bool:
    try:
        from compute.exact.float32 import compiled

        network = seeded_decoder(arithmetic, type_name, compiled, has_steps=True)
        if hash_decoder(network) == DECODER_HASHES[arithmetic][type_name]:
            return True
        why = "calculate wrongly"
    except Exception as error:  # noqa: BLE001  A compiler can fail in any way.
        why = f"fail ({type(error).__name__}: {error})"
    _log.warning("the compiled steps of decoders with weights in %s %s", type_name, why)
    return False


def seeded_decoder(arithmetic: int, type_name: str, kernels: Kernels, has_steps: bool) -> Llama:
    """Make a small decoder whose matrices have this type."""
    sizes = _SIZES
    if arithmetic == GGUF_VERSION:
        sizes = replace(sizes, is_gguf=True, rope=Rope(1e4, has_divisors=True))
    return Llama(sizes, partial(seeded_tensor, sizes, type_name), kernels, lambda _: has_steps)


def seeded_tensor(sizes: Architecture, type_name: str, name: str) -> npt.NDArray[Any]:
    """Make a tensor from a hash of its name. A matrix gets this type."""
    shape = sizes.shapes()[name]
    if len(shape) == 1:
        vector = seeded_floats(name, shape)
        return 1 + abs(vector) if name == ROPE_DIVISORS else vector
    if type_name in BLOCK_TYPES:
        return seeded_blocks(name, shape, BLOCK_TYPES[type_name])
    return seeded_floats(name, shape).astype(FLOAT_TYPES[type_name])


def hash_decoder(network: Llama) -> str:
    """Hash the logits of two prompts, of a token more for both, and of a single token."""
    decoder, caches = Decoder(network), [KeyValueCache(), KeyValueCache()]
    logits = [*decoder.extend([_TEXT, _TEXT[-3:]], caches, [len(_TEXT), 3])]
    logits += decoder.extend([[1], [2]], caches, [1, 1])
    logits += decoder.extend([[3]], caches[:1], [1])
    losses = network.cross_entropy(np.array(logits[:2], np.float32), np.arange(2))
    return hashlib.sha256(canonical(np.append(logits, losses))).hexdigest()
