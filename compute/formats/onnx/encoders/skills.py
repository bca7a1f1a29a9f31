"""An agent's skills for an encoder, with the arguments and outputs of those of transformers.

As in `skill`, a question has the tokens beside its texts, and they alone determine the output.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Protocol

import numpy as np

from compute.answers.embedding import EmbedSkill, read_embedded, too_long
from compute.answers.reranking import RerankSkill, parse_pair, read_pair
from compute.answers.skills import (
    TOKENS,
    Json,
    ModelSkill,
    ReadQuestion,
    array,
    check_names,
    encode_input,
    malformed,
    record,
)
from compute.exact.graph.form import Tensor
from compute.formats.onnx.encoders.pooling import count_tokens, encode_rows, encoder_of
from compute.formats.onnx.questions import RunningGraph
from compute.formats.onnx.skill import CUT, AskedModel, ImageGraphSkill, check_tokens, name_tokens
from p2p_aios.errors import Invalid, require
from p2p_aios.types.answers import Skill


class AskedEncoder(AskedModel, RunningGraph, Protocol):
    """What these skills need of an `OnnxModel`."""


def make_encoder_skill(model: AskedEncoder) -> ModelSkill:
    """Choose the skill by the model's document. Raises as `ShapedSquare`."""
    if encoder_of(model).skill is Skill.RERANK:
        return GraphRerankSkill(model)
    return ImageEmbedSkill(model) if model.document.has_pixels else GraphEmbedSkill(model)


class GraphEmbedSkill:
    """A `BatchSkill`. It has `tokenize` only for whoever has opened the model."""

    skill = Skill.EMBED
    description = EmbedSkill.description
    input_schema = EmbedSkill.input_schema
    output_schema = EmbedSkill.output_schema

    def __init__(self, model: AskedEncoder) -> None:
        self._model, self._encoder = model, encoder_of(model)
        self.width = self._encoder.width
        self.tokenize = self._tokenize if model.beside else None

    def load(self) -> None:
        _ = self._model.program

    def read(self, arguments: Json) -> Json:
        read = self._read_texts({name: own for name, own in arguments.items() if name != TOKENS})
        if TOKENS not in arguments:
            return read
        tokens = check_tokens(self._model.document, arguments[TOKENS])
        self._model.read_input(tokens)
        if CUT in tokens and read.get("truncate") is False:
            raise too_long(self._encoder.tokens)
        return read | {TOKENS: tokens}

    def from_text(self, text: str) -> Json:
        return {"text": text}

    def encode(self, read: Json) -> tuple[list[Tensor], bool]:
        """Make the inputs of the graph, and tell whether it was cut. Raises as `TextTokens`."""
        tokens = require(self._model.companions.tokens, "an encoder of texts has a tokenizer")
        context = read.get("truncate_prompt_tokens") or self._encoder.tokens
        texts = [read[name] for name in self.input_schema["required"]]
        return replace(tokens, context=context).encode(texts, read.get("max_tokens_per_doc"))

    def count_tokens(self, text: str) -> int:
        return count_tokens(self._model.document, self.encode({"text": text})[0])

    def answer(self, questions: Sequence[ReadQuestion]) -> list[Json]:
        """Raises Unavailable if the sandbox fails, which says nothing about a question."""
        outputs = []
        for asked in questions:
            if (tokens := asked.arguments.get(TOKENS)) is None:
                raise malformed(f"the model's tokenizer is not here; also give `{TOKENS}`", TOKENS)
            feeds = self._model.read_input(tokens)
            output = self._name(_calculate(self._model, feeds))
            output["input_tokens"] = count_tokens(self._model.document, feeds)
            outputs.append(output | ({"is_cut": True} if CUT in tokens else {}))
        return outputs

    def _tokenize(self, arguments: Json) -> Json:
        encode_input(read := self._read_texts(arguments))
        return read | {TOKENS: name_tokens(self._model.document, *self.encode(read))}

    def _read_texts(self, arguments: Json) -> Json:
        return read_embedded(arguments, self.input_schema)

    def _name(self, vector: list[float]) -> Json:
        return {"embedding": vector}


class GraphRerankSkill(GraphEmbedSkill):
    skill = Skill.RERANK
    description = RerankSkill.description
    input_schema = RerankSkill.input_schema
    output_schema = RerankSkill.output_schema

    def from_text(self, text: str) -> Json:
        return parse_pair(text)

    def _read_texts(self, arguments: Json) -> Json:
        check_names(arguments, self.input_schema["properties"])
        return read_pair(arguments, self._encoder.tokens)

    def _name(self, vector: list[float]) -> Json:
        return {"score": vector[0]}


class ImageEmbedSkill(ImageGraphSkill):
    skill = Skill.EMBED

    def __init__(self, model: AskedEncoder) -> None:
        super().__init__(model)
        self._graph, self.width = model, encoder_of(model).width
        self.description = "Gives a vector for an image. Similar images have similar vectors."
        self.output_schema = record({"embedding": array({"type": "number"})})

    def answer(self, questions: Sequence[ReadQuestion]) -> list[Json]:
        rows = (self._graph.read_input(self._feed(asked.arguments)) for asked in questions)
        return [{"embedding": _calculate(self._graph, feeds)} for feeds in rows]


def _calculate(model: AskedEncoder, feeds: Sequence[Tensor]) -> list[float]:
    ((_, vector),) = encode_rows(model, [x[np.newaxis] for x in feeds])
    if isinstance(vector, Invalid):
        raise vector
    return list(vector.tolist())
