"""Vectors for texts, from an encoder."""

from collections.abc import Sequence
from functools import cached_property

import numpy as np

from compute.answers.skills import (
    COUNT,
    TEXT,
    Json,
    ReadQuestion,
    arguments_schema,
    array,
    read_text,
    record,
)
from compute.answers.transformer import TransformerSkill
from compute.exact.transformer.encoder import Encoder
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import EMBEDDED_TOKENS_MAX, Skill


class EmbedSkill(TransformerSkill):
    """A `BatchSkill`."""

    skill = Skill.EMBED
    description = "Gives a vector of length 1 for a text. Similar texts have similar vectors."
    input_schema = arguments_schema({"text": TEXT})
    output_schema = record({"embedding": array({"type": "number"}), "input_tokens": COUNT})

    @property
    def width(self) -> int:
        return self.pretrained.architecture.width

    @cached_property
    def encoder(self) -> Encoder:
        return self.pretrained.load(Encoder).adapted(self.factors())

    def read(self, arguments: Json) -> Json:
        return read_text(arguments)

    def from_text(self, text: str) -> Json:
        return {"text": text}

    def answer(self, questions: Sequence[ReadQuestion]) -> list[Json]:
        context = min(self.pretrained.architecture.context, EMBEDDED_TOKENS_MAX)
        texts = [asked.arguments["text"] for asked in questions]
        sequences, cut = self.pretrained.coder.encode_texts(texts, context)
        if cut:
            raise Invalid("context_exceeded", f"a text may have at most {context} tokens")
        # As float32, which is what OpenAI's base64 holds.
        vectors = self.encoder.embed(sequences).astype(np.float32).tolist()
        pairs = zip(vectors, sequences, strict=True)
        return [{"embedding": vector, "input_tokens": len(tokens)} for vector, tokens in pairs]
