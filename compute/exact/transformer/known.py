"""A test of this machine: small models must give the hashes that all others get.

It notices a faulty compiler, a wrong rounding mode, subnormal numbers that are flushed to zero,
and for version 1 a BLAS that does not sum in float64.
"""

import hashlib
import logging
from collections.abc import Callable, Iterable, Iterator
from functools import cache, partial
from itertools import islice
from typing import Final

import numpy as np

from compute.exact.float32 import reference
from compute.exact.float32.kernels import SUM_BLOCK, AdamStep, Kernels
from compute.exact.float32.modes import check_modes
from compute.exact.float32.tape import Node, Tape
from compute.exact.quantize import Float32s
from compute.exact.transformer import GGUF_VERSION, GGUF_VERSIONS, NEWEST_VERSION
from compute.exact.transformer.architecture import Architecture, Rope
from compute.exact.transformer.bert import Bert
from compute.exact.transformer.decoder import Decoder, DecoderNetwork, KeyValueCache
from compute.exact.transformer.encoder import Encoder, EncoderNetwork
from compute.exact.transformer.image_architecture import ImageArchitecture
from compute.exact.transformer.image_encoder import ImageEncoder, ImageNetwork
from compute.exact.transformer.known_steps import DECODER_HASHES, check_gguf_types
from compute.exact.transformer.lora import linear_maps
from compute.exact.transformer.planned import PlannedNetwork
from compute.exact.transformer.sampling import TokenSampling, canonical, generate
from compute.exact.transformer.seeded import seeded_floats
from compute.exact.transformer.vit import Vit
from p2p_aios.errors import Unavailable, invariant, require

ENCODER: Final = Architecture(300, 96, 2, 96, 200, 3, 3, 32, 1e-12, token_types=2)
DECODER: Final = Architecture(300, 96, 2, 96, 200, 4, 2, 24, 1e-5, Rope(1e4, 8.0, 1.0, 4.0, 64))
IMAGE_ENCODERS: Final = (
    ImageArchitecture("dinov2", 2, 96, 301, 3, 1e-6, 5, 6),
    ImageArchitecture("vit", 1, 45, 70, 3, 1e-12, 10, 2, has_head_bias=False),
)
KNOWN_HASHES: Final = {
    1: {
        "texts": "4317daac3240f7cdf1f5c3c03fe7916c3cb963f780d9273e12fe7ba41eab5ba6",
        "images": "c4054c92994a8965f75f1493aa43b8aac968c054fd64dc18f1f281c831ee701d",
    },
    2: {
        "texts": "3961d96c9f832a297263abfe9c9822e841d4518b1d34cb95872d5771a9534535",
        "images": "4c58ccedc2e8d26f175165c4056942215858ede4dc25abec9a15f36d821c7fdf",
        "training": "4fe849d0839c046a28d9f849fadc8ce88b906e106371b83d760c5d371f5cb96a",
        "extremes": "476c3001d12770fadbc32dab92ef20e9ded8123a8e62ddaf648e23bd423d84f4",
    },
}
"""They never change. `known_steps` has those of version 3."""
_TEXTS: Final = [list(hashlib.shake_128(bytes([n])).digest(n)) for n in (1, 7, 7, 90)]

_log = logging.getLogger(__name__)


def check_arithmetic(arithmetic: int) -> None:
    """Test this machine for one version. Raises Unavailable(`arithmetic_differs`)."""
    invariant(1 <= arithmetic <= NEWEST_VERSION, "callers refuse a version that this program lacks")
    if arithmetic == 1:
        _check_version_1()
    elif arithmetic in GGUF_VERSIONS:
        check_gguf_types(DECODER_HASHES[GGUF_VERSION])
    else:
        checked_kernels()


def checked_kernels() -> Kernels:
    """Kernels that give the hashes of version 2 here. Raises Unavailable(`arithmetic_differs`)."""
    check_modes()  # any library that is loaded can change them, so this is never remembered
    return _find_kernels()


def version_1_hashes() -> dict[str, str]:
    from compute.exact.transformer import v1  # It calculates its tables when it is imported.

    return {"texts": _text_hash(v1.Bert, v1.Llama), "images": _image_hash(v1.Vit)}


def version_2_hashes(kernels: Kernels) -> dict[str, str]:
    return {
        "texts": _text_hash(
            partial(Bert, kernels=kernels), partial(PlannedNetwork, kernels=kernels)
        ),
        "images": _image_hash(partial(Vit, kernels=kernels)),
        "training": _hash([*_train(ENCODER, kernels), *_train(DECODER, kernels)]),
        "extremes": _hash(_extremes(kernels)),
    }


def seeded_tensors(architecture: Architecture | ImageArchitecture) -> dict[str, Float32s]:
    """Weights from a hash of their names. A decoder's fit into bfloat16, as those of most do."""
    bits = 8 if isinstance(architecture, Architecture) and architecture.is_decoder else 24
    return {name: seeded_floats(name, shape, bits) for name, shape in architecture.shapes().items()}


@cache
def _check_version_1() -> None:
    if version_1_hashes() != KNOWN_HASHES[1]:
        raise _differs()


@cache
def _find_kernels() -> Kernels:
    try:
        from compute.exact.float32 import compiled

        if version_2_hashes(compiled) == KNOWN_HASHES[2]:
            return compiled
        why = "calculates wrongly"
    except Exception as error:  # noqa: BLE001  A compiler can fail in any way.
        why = f"fails ({type(error).__name__}: {error})"
    _log.warning("compiled code %s, so models run several hundred times more slowly", why)
    if version_2_hashes(reference) != KNOWN_HASHES[2]:
        raise _differs()
    return reference


def _differs() -> Unavailable:
    return Unavailable(
        "arithmetic_differs",
        "this machine does not calculate transformers as all others do; "
        "use numpy with the OpenBLAS of its own package",
    )


def _text_hash(bert: Callable[..., EncoderNetwork], llama: Callable[..., DecoderNetwork]) -> str:
    encoder = Encoder(bert(ENCODER, seeded_tensors(ENCODER).__getitem__))
    decoder = Decoder(llama(DECODER, seeded_tensors(DECODER).__getitem__))
    trail = hashlib.sha256(canonical(encoder.embed(_TEXTS)))
    trail.update(canonical(np.concatenate(decoder.losses(_TEXTS))))
    answer = generate(decoder, _TEXTS[1], TokenSampling(0.8, 0.9, 1), KeyValueCache())
    for chosen in islice(answer, 4):
        trail.update(chosen.digest)
    return trail.hexdigest()


def _image_hash(vit: Callable[..., ImageNetwork]) -> str:
    pixels = np.frombuffer(hashlib.shake_128(b"images").digest(3 * 20 * 20 * 3), np.uint8)
    trail = hashlib.sha256()
    for sizes in IMAGE_ENCODERS:
        encoder = ImageEncoder(vit(sizes, seeded_tensors(sizes).__getitem__))
        trail.update(canonical(encoder.embed(pixels.reshape(3, 20, 20, 3))))
    return trail.hexdigest()


def _train(sizes: Architecture, kernels: Kernels) -> Iterator[Float32s]:
    """The losses, gradients, weights and moments of one step of LoRA in the last layer."""
    kind = PlannedNetwork if sizes.is_decoder else Bert
    network, tape = kind(sizes, seeded_tensors(sizes).__getitem__, kernels), Tape(kernels)
    layers, lengths = range(1, sizes.layers), [len(text) for text in _TEXTS]
    adapters = {
        name: (
            Node(seeded_floats("a", (3, inputs))),
            Node(seeded_floats(name, (outputs, 3)), is_trained=True),
        )
        for name, (outputs, inputs) in linear_maps(sizes, layers).items()
    }
    trained = [b for _, b in adapters.values()]
    x = network.forward(tape, Node(network.embedded(_TEXTS)), lengths, layers, adapters)
    if isinstance(network, PlannedNetwork):
        logits = network.head(tape, x)
    else:
        head = [
            Node(seeded_floats("head", shape), is_trained=True)
            for shape in ((5, sizes.width), (5,))
        ]
        logits = network.head(tape, x, lengths, *head)
        trained += head
    losses, gradient = kernels.cross_entropy(logits.value, np.arange(len(logits.value)))
    tape.backward(logits, gradient)
    yield losses
    for node in trained:
        g = require(node.gradient, "the loss depends on each parameter")
        m, v = np.ldexp(node.value, -3), np.square(node.value)
        kernels.adamw(node.value, m, v, g, AdamStep(0.7, 0.999, 0.01, 3.0))
        yield from (g, node.value, m, v)


def _extremes(kernels: Kernels) -> Iterator[Float32s]:
    """Long sums and activations, of rows from subnormal to huge."""
    terms, powers = SUM_BLOCK + 6, np.c_[[-140, -124, -64, 0, 6, 9, 50]]
    x, weights = (
        np.ldexp(seeded_floats("x", (len(powers), terms)), powers),
        seeded_floats("w", (terms, 35)),
    )
    yield from (kernels.matmul(x, weights), kernels.matmul(x[:1], kernels.pack(weights)))
    yield from (kernels.matmul(x, x.T), np.array([kernels.dot(row, row) for row in x]))
    yield from (kernels.norm(x, x[3], None, 1e-5), *kernels.softmax(x))
    yield from (kernels.relu(x), kernels.relu_gradient(x, x))
    yield from (kernels.gelu(x), kernels.gelu_gradient(x, x), kernels.swiglu(x))


def _hash(arrays: Iterable[Float32s]) -> str:
    return hashlib.sha256(b"".join(array.astype("<f4").tobytes() for array in arrays)).hexdigest()
