"""How well a document fits a query, by a cross-encoder."""

from collections.abc import Sequence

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
    record,
)
from compute.exact.quantize import Float32s
from compute.exact.transformer.heads import sigmoid
from compute.pretrained.api import EncodedPair
from p2p_aios.types.answers import Skill


class RerankSkill(HeadSkill):
    """A `BatchSkill`. A question has one document, so no score depends on the others."""

    skill = Skill.RERANK
    description = "Scores how well a document fits a query. A better one has a higher score."
    input_schema = arguments_schema({"query": TEXT, "document": TEXT})
    output_schema = record(
        {"score": {"type": "number"}, "input_tokens": COUNT, "is_cut": {"type": "boolean"}},
        ["score", "input_tokens"],
    )

    def read(self, arguments: Json) -> Json:
        """A document may be blank: a search can find one, and the others still need their ranks."""
        check_names(arguments, self.input_schema["properties"])
        if not isinstance(query := arguments.get("query"), str) or not query.strip():
            raise malformed("`query` must be a text that is not blank", "query")
        if not isinstance(document := arguments.get("document"), str):
            raise malformed("`document` must be a text", "document")
        return {"query": query, "document": document}

    def from_text(self, text: str) -> Json:
        return parse_object(text, "a reranker needs `query` and `document`, so a message to it")

    def encode(self, query: str, document: str) -> EncodedPair:
        """Raises as `TextCoder.encode_pair`."""
        return self.pretrained.coder.encode_pair(query, document, self.head.tokens)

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
