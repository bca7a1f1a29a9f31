"""Vectors for images, from a pretrained image encoder."""

from collections.abc import Sequence

import numpy as np

from compute.answers.skills import (
    PIXELS,
    TEXT,
    Json,
    ReadQuestion,
    arguments_schema,
    array,
    malformed,
    record,
)
from compute.exact.quantize import ONE
from compute.features.api import read_pixels
from compute.pretrained.api import Pretrained
from p2p_aios.types.answers import Skill


class PixelEmbedSkill:
    """A `BatchSkill`. An image is its resized pixels in base64, and never a file."""

    skill = Skill.EMBED
    description = "Gives a vector for an image. Similar images have similar vectors."
    input_schema = arguments_schema({PIXELS: TEXT})
    output_schema = record({"embedding": array({"type": "number"})})

    def __init__(self, pretrained: Pretrained, arithmetic: int, side: int) -> None:
        self.width = pretrained.image_architecture.embedding_width
        self._pretrained, self._arithmetic, self._side = pretrained, arithmetic, side
        self._image_bytes = 3 * side * side

    def load(self) -> None:
        self._embed(bytes(self._image_bytes))

    def read(self, arguments: Json) -> Json:
        return {PIXELS: arguments.get(PIXELS)}

    def from_text(self, text: str) -> Json:
        return {PIXELS: text}

    def answer(self, questions: Sequence[ReadQuestion]) -> list[Json]:
        images = [read_pixels(asked.arguments[PIXELS], self._image_bytes) for asked in questions]
        if None in images:
            raise malformed("a row needs the pixels of an image")
        return self._embed(b"".join(filter(None, images)))

    def _embed(self, images: bytes) -> list[Json]:
        from compute.models.vision.family import embed_pixels

        pixels = np.frombuffer(images, np.uint8).reshape(-1, self._side, self._side, 3)
        vectors = embed_pixels(self._pretrained, pixels, self._arithmetic) / ONE
        return [{"embedding": vector} for vector in vectors.astype(np.float32).tolist()]
