"""How well a document fits a query, by a cross-encoder."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from compute.answers.classification import HeadSkill
from compute.answers.skills import (
    COUNT,
    TEXT,
    Json,
    ReadQuestion,
    arguments_schema,
    check_names,
    malformed,
    parse_object,
    read_number,
    record,
)
from compute.exact.quantize import Float32s
from compute.exact.transformer.heads import sigmoid
from compute.pretrained.api import EncodedPair
from p2p_aios.types.answers import Skill

_TEXTS: Final = {"query": TEXT, "document": TEXT}
_LIMITS: Final = {
    "max_tokens_per_doc": COUNT | {"minimum": 1, "maximum": 1 << 31},
    # A pair has up to four special tokens, and one of each text.
    "truncate_prompt_tokens": COUNT | {"minimum": 6, "maximum": 1 << 31},
}
"""Since version 4: the most tokens of the document (Cohere), and of the whole pair (vLLM)."""


class RerankSkill(HeadSkill):
    """A `BatchSkill`. A question has one document, so no score depends on the others."""

    skill = Skill.RERANK
    description = "Scores how well a document fits a query. A better one has a higher score."
    input_schema = arguments_schema(_TEXTS | _LIMITS, _TEXTS)
    output_schema = record(
        {"score": {"type": "number"}, "input_tokens": COUNT, "is_cut": {"type": "boolean"}},
        ["score", "input_tokens"],
    )

    def read(self, arguments: Json) -> Json:
        check_names(arguments, _TEXTS | _LIMITS if self.version >= 4 else _TEXTS)
        return read_pair(arguments, self.head.tokens)

    def from_text(self, text: str) -> Json:
        return parse_pair(text)

    def encode(
        self,
        query: str,
        document: str,
        max_tokens_per_doc: int | None = None,
        truncate_prompt_tokens: int | None = None,
    ) -> EncodedPair:
        """Raises as `TextCoder.encode_pair`."""
        context = truncate_prompt_tokens or self.head.tokens
        return self.coder.encode_pair(
            query, document, context, max_tokens_per_doc, self.reads_names
        )

    def scores(self, pairs: Sequence[EncodedPair]) -> Float32s:
        """As `CrossEncoder.predict` of sentence-transformers."""
        types = [pair.types for pair in pairs] if self.head.has_types else None
        logits = self.classifier.logits([pair.tokens for pair in pairs], types)[:, 0]
        return (sigmoid(logits) if self.head.has_sigmoid else logits).astype(np.float32)

    def answer(self, questions: Sequence[ReadQuestion]) -> list[Json]:
        pairs = [self.encode(**asked.arguments) for asked in questions]
        return [
            {"score": score, "input_tokens": len(pair.tokens)}
            | ({"is_cut": True} if pair.is_cut else {})
            for score, pair in zip(self.scores(pairs).tolist(), pairs, strict=True)
        ]


def read_pair(arguments: Json, tokens: int) -> Json:
    """Read a question to a model that takes so many tokens. Raises Invalid(`question_malformed`).

    A document may be blank: a search can find one, and the others still need their ranks.
    """
    if not isinstance(query := arguments.get("query"), str) or not query.strip():
        raise malformed("`query` must be a text that is not blank", "query")
    if not isinstance(document := arguments.get("document"), str):
        raise malformed("`document` must be a text", "document")
    limits = {name: read_number(arguments, name, schema) for name, schema in _LIMITS.items()}
    # A limit beyond the model's own is left out, or the pair could exceed its context.
    binding = {name: most for name, most in limits.items() if most and most < tokens}
    return {"query": query, "document": document, **binding}


def parse_pair(message: str) -> Json:
    """Read the message of a person. Raises Invalid(`question_malformed`)."""
    return parse_object(message, "a reranker needs `query` and `document`, so a message to it")
