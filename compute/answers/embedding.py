"""Vectors for texts, from an encoder or from a decoder's last token."""

from collections.abc import Sequence
from functools import cached_property

import numpy as np

from compute.answers.skills import (
    COUNT,
    FIRST_RULE,
    TEXT,
    Json,
    ReadQuestion,
    arguments_schema,
    array,
    check_names,
    malformed,
    read_text,
    record,
)
from compute.answers.transformer import TransformerSkill
from compute.exact.quantize import Float32s
from compute.exact.transformer.decoder import Decoder
from compute.exact.transformer.encoder import Encoder
from compute.exact.transformer.last_token import LastTokenEncoder
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import Skill
from p2p_aios.types.pretrained import EmbeddingRule, Pooling


class EmbedSkill(TransformerSkill):
    """A `BatchSkill`. By default it cuts a long text only if the question has a rule."""

    skill = Skill.EMBED
    added = ("truncate", "is_cut")
    description = "Gives a vector for a text. Similar texts have similar vectors."
    input_schema = arguments_schema(
        {
            "text": TEXT,
            "truncate": {"type": "boolean", "description": "Cut a long text, or refuse it."},
        },
        ["text"],
    )
    output_schema = record(
        {
            "embedding": array({"type": "number"}),
            "input_tokens": COUNT,
            "is_cut": {"type": "boolean"},
        },
        ["embedding", "input_tokens"],
    )

    @property
    def width(self) -> int:
        return self.pretrained.architecture.width

    @cached_property
    def encoder(self) -> Encoder:
        return self.pretrained.load(Encoder, self._arithmetic).adapted(self.factors())

    def load(self) -> None:
        self.encoder.embed([[0]])

    def read(self, arguments: Json) -> Json:
        return read_embedded(arguments, self.input_schema)

    def from_text(self, text: str) -> Json:
        return {"text": text}

    def encode(self, text: str, rule: EmbeddingRule) -> tuple[list[int], bool]:
        """Its tokens, and whether some were cut off. Raises as `TextCoder.encode_texts`."""
        context = min(self.pretrained.architecture.context, rule.tokens)
        (tokens,), cut = self.coder.encode_texts([text], context, self.reads_names)
        return tokens, bool(cut)

    def vectors(self, sequences: Sequence[list[int]], rule: EmbeddingRule) -> Float32s:
        """As float32, which is what OpenAI's base64 holds."""
        return self.encoder.embed(sequences, rule.pooling, rule.normalizes).astype(np.float32)

    def answer(self, questions: Sequence[ReadQuestion]) -> list[Json]:
        rules = {asked.question.embedding or FIRST_RULE for asked in questions}
        if len(rules) != 1:
            return [self.answer([asked])[0] for asked in questions]
        texts = list(map(self._encode_asked, questions))
        vectors = self.vectors([tokens for tokens, _ in texts], *rules).tolist()
        return [
            {"embedding": vector, "input_tokens": len(tokens)} | ({"is_cut": True} if cut else {})
            for vector, (tokens, cut) in zip(vectors, texts, strict=True)
        ]

    def _encode_asked(self, asked: ReadQuestion) -> tuple[list[int], bool]:
        arguments, rule = asked.arguments, asked.question.embedding
        tokens, is_cut = self.encode(arguments["text"], rule or FIRST_RULE)
        if is_cut and not arguments.get("truncate", rule is not None):
            raise too_long(len(tokens))
        return tokens, is_cut


class LastTokenSkill(EmbedSkill):
    """The same for a decoder, since version 5 of answers."""

    @cached_property
    def _last_tokens(self) -> LastTokenEncoder:
        return LastTokenEncoder(self.pretrained.load(Decoder, self._arithmetic))

    def load(self) -> None:
        self._last_tokens.embed([[0]], normalizes=False)

    def read(self, arguments: Json) -> Json:
        if self.version < 5:
            raise Invalid("skill_missing", "a decoder embeds in version 5 of answers; update AIOS")
        return super().read(arguments)

    def estimate_work(self, tokens: int) -> int:
        """Count the multiplications for a text, with those of its attention."""
        sizes = self.pretrained.architecture
        attention = sizes.layers * sizes.heads * sizes.head_width * tokens
        return tokens * (sizes.parameters - sizes.idle_parameters + attention)

    def vectors(self, sequences: Sequence[list[int]], rule: EmbeddingRule) -> Float32s:
        if rule.pooling is not Pooling.LAST:
            raise malformed("a decoder pools only its last token")
        return self._last_tokens.embed(sequences, rule.normalizes).astype(np.float32)


def read_embedded(arguments: Json, schema: Json) -> Json:
    """Read a text to embed. Raises Invalid(`question_malformed`)."""
    check_names(arguments, schema["properties"])
    rest = dict(arguments)
    option = {"truncate": rest.pop("truncate")} if "truncate" in rest else {}
    if not isinstance(option.get("truncate", False), bool):
        raise malformed("`truncate` must be true or false", "truncate")
    return read_text(rest) | option


def too_long(tokens: int) -> Invalid:
    """Make the error for a text that may not be cut."""
    why = f"a text may have at most {tokens} tokens; `truncate` cuts a longer one"
    return Invalid("context_exceeded", why)
