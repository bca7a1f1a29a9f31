"""A test of this machine: small models must give the hashes that all others get.

It notices a BLAS that does not sum in float64, a wrong rounding mode, and a faulty compiler.
"""

import hashlib
import logging
from functools import cache
from itertools import islice
from math import prod
from typing import Final

import numpy as np

from compute.exact.quantize import Float32s
from compute.exact.transformer import reference
from compute.exact.transformer.architecture import Architecture, Rope
from compute.exact.transformer.decoder import Decoder, KeyValueCache
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.exact.transformer.image_encoder import ImageEncoder
from compute.exact.transformer.layers import Kernels
from compute.exact.transformer.sampling import TokenSampling, canonical, generate
from p2p_aios.errors import Unavailable

ENCODER: Final = Architecture(300, 96, 2, 96, 200, 3, 3, 32, 1e-12, token_types=2)
DECODER: Final = Architecture(300, 96, 2, 96, 200, 4, 2, 24, 1e-5, Rope(1e4, 8.0, 1.0, 4.0, 64))
IMAGE_ENCODERS: Final = (
    ImageArchitecture("dinov2", 2, 96, 301, 3, 1e-6, 5, 6),
    ImageArchitecture("vit", 1, 45, 70, 3, 1e-12, 10, 2, has_head_bias=False),
)
KNOWN_HASH: Final = "4317daac3240f7cdf1f5c3c03fe7916c3cb963f780d9273e12fe7ba41eab5ba6"
KNOWN_IMAGE_HASH: Final = "c4054c92994a8965f75f1493aa43b8aac968c054fd64dc18f1f281c831ee701d"
"""Both are of version 1, and never change."""

_log = logging.getLogger(__name__)


@cache
def checked_kernels(is_compiled: bool = True, takes_images: bool = False) -> Kernels:
    """Kernels that give the known hash here: numpy's, if the compiled ones do not.

    Raises Unavailable(`arithmetic_differs`).
    """
    hashed, known = (image_hash, KNOWN_IMAGE_HASH) if takes_images else (known_hash, KNOWN_HASH)
    if is_compiled:
        try:
            from compute.exact.transformer import compiled

            if hashed(compiled) == known:
                return compiled
            why = "calculates wrongly"
        except Exception as error:  # noqa: BLE001  Also of Numba's cache: a full disk, a cut file.
            why = f"fails ({type(error).__name__}: {error})"
        _log.warning("compiled code %s, so models run more slowly", why)
    if hashed(reference) != known:
        raise Unavailable(
            "arithmetic_differs",
            "this machine does not calculate transformers as all others do; "
            "use numpy with the OpenBLAS of its own package",
        )
    return reference


def known_hash(kernels: Kernels) -> str:
    texts = [list(hashlib.shake_128(bytes([n])).digest(n)) for n in (1, 7, 7, 90)]
    encoder = Encoder(ENCODER, seeded_tensors(ENCODER).__getitem__, kernels)
    decoder = Decoder(DECODER, seeded_tensors(DECODER).__getitem__, kernels)
    trail = hashlib.sha256(canonical(encoder.embed(texts)))
    trail.update(canonical(np.concatenate(decoder.losses(texts))))
    answer = generate(decoder, texts[1], TokenSampling(0.8, 0.9, 1), KeyValueCache())
    for chosen in islice(answer, 4):
        trail.update(chosen.digest)
    return trail.hexdigest()


def image_hash(kernels: Kernels) -> str:
    pixels = np.frombuffer(hashlib.shake_128(b"images").digest(3 * 20 * 20 * 3), np.uint8)
    trail = hashlib.sha256()
    for sizes in IMAGE_ENCODERS:
        encoder = ImageEncoder(sizes, seeded_tensors(sizes).__getitem__, kernels)
        trail.update(canonical(encoder.embed(pixels.reshape(3, 20, 20, 3))))
    return trail.hexdigest()


def seeded_tensors(architecture: Architecture | ImageArchitecture) -> dict[str, Float32s]:
    """Weights from a hash of their names. A decoder's fit into bfloat16, as those of most do."""
    tensors = {}
    for name, shape in architecture.shapes().items():
        words = np.frombuffer(hashlib.shake_128(name.encode()).digest(4 * prod(shape)), "<i4")
        kept = 24 if isinstance(architecture, Architecture) and architecture.is_decoder else 8
        values = (words >> kept) / (1 << 31 - kept) / (4 if len(shape) == 2 else 0.5)
        tensors[name] = values.astype(np.float32).reshape(shape)
    return tensors
