"""The parts of `aios bench transformer`: safetensors beside PyTorch, and GGUF beside llama.cpp."""

from collections.abc import Callable, Sequence
from pathlib import Path

from testnet.lab.bench import Measured, TransformerPart
from testnet.lab.bench.gguf.parts import (
    measure_experts,
    measure_large,
    measure_types,
    measure_usual,
)
from testnet.lab.bench.learning import transformer


def measure(
    data: Path | None = None,
    part: Sequence[TransformerPart] = (TransformerPart.SAFETENSORS,),
    encoder: str = transformer.ENCODER,
    decoder: str = transformer.DECODER,
    report: Callable[[str], None] = lambda _: None,
) -> Measured:
    """Returns (figures, peers). data: has the folder banking77; `safetensors` needs it."""
    figures: dict[str, float] = {}
    peers: dict[str, float] = {}
    if data is not None and TransformerPart.SAFETENSORS in part:
        figures, peers = transformer.measure(data, encoder, decoder, report)
    works = {
        TransformerPart.GGUF: measure_usual,
        TransformerPart.GGUF_LARGE: measure_large,
        TransformerPart.GGUF_TYPES: measure_types,
        TransformerPart.GGUF_EXPERTS: measure_experts,
    }
    for name, work in works.items():
        if name in part:
            ours, theirs = work(transformer.read_questions(data, report) if data else [], report)
            figures, peers = figures | ours, peers | theirs
    return figures, peers
