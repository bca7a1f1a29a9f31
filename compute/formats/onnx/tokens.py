"""Turns texts into the inputs of a transformer, as the files of its tokenizer say.

A text is cut at the smallest of the graph's length, `max_position_embeddings`, `model_max_length`
and `max_seq_length`. Without the last two, the `truncation` of tokenizer.json counts too.

A graph of fixed length is padded to that length, and SigLIP always to its full one. Any other is
padded only if it has no `attention_mask`, to the length or the multiple that its files state. Token
and side come from tokenizer_config.json, or else from tokenizer.json, or else from config.json.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import numpy as np

from compute.exact.graph.form import Tensor
from compute.formats.onnx.document import GraphInput
from compute.pretrained.api import TextCoder, read_settings

CONFIG: Final = "config.json"
TOKENIZER: Final = "tokenizer.json"
TOKENIZER_CONFIG: Final = "tokenizer_config.json"
SENTENCE_CONFIG: Final = "sentence_bert_config.json"
MODULES: Final = "modules.json"
SPECIAL_TOKENS: Final = "special_tokens_map.json"
MASK: Final = "attention_mask"
_USUAL_CONTEXT: Final = 512
_PADDING_LEFT: Final = ("CodeLlama", "Cohere", "Gemma", "Llama", "Siglip2", "XLNet")
"""The classes of tokenizers whose default that is in transformers."""


@dataclass(frozen=True, slots=True)
class Padding:
    token: int = 0
    type: int = 0
    side: str = "right"
    length: int = 0
    """The least."""
    multiple: int = 1

    def fill(self, values: list[int], filler: int) -> list[int]:
        length = -(-max(len(values), self.length) // self.multiple) * self.multiple
        rest = [filler] * (length - len(values))
        return rest + values if self.side == "left" else values + rest


@dataclass(frozen=True, slots=True)
class TextTokens:
    """Turns a text, or a pair of texts, into the inputs of a transformer."""

    coder: TextCoder
    inputs: tuple[GraphInput, ...]
    context: int
    padding: Padding
    cut_side: str = ""
    """Empty: where the coder cuts by itself."""
    lowers: bool = False

    def encode(
        self, texts: Sequence[str], second_max: int | None = None
    ) -> tuple[list[Tensor], bool]:
        """Also tell whether it was cut. Raises Invalid(`text_malformed`).

        second_max: the most tokens of the second text of a pair.
        """
        coder, context, side, padding = self.coder, self.context, self.cut_side, self.padding
        texts = [text.lower() for text in texts] if self.lowers else texts
        if len(texts) == 2:
            pair = coder.encode_pair(texts[0], texts[1], context, second_max, True, side)
            tokens, types, is_cut = pair.tokens, pair.types, pair.is_cut
        else:
            (tokens,), cut = coder.encode_texts(texts, context, reads_names=True, side=side)
            types, is_cut = [0] * len(tokens), bool(cut)
        padded = padding.fill(tokens, padding.token)
        values = {
            "input_ids": padded,
            "position_ids": [*range(len(padded))],
            MASK: padding.fill([1] * len(tokens), 0),
            "token_type_ids": padding.fill(types, padding.type),
        }
        return [np.array([values[own.name]], own.sent_dtype) for own in self.inputs], is_cut


def read_first_tokens(files: Mapping[str, Path], inputs: tuple[GraphInput, ...]) -> TextTokens:
    """Read the files as version 1 of the format does. Raises Invalid(`pretrained_malformed`)."""
    config = read_settings(files.get(CONFIG))
    context = min(_list_limits(files, config, inputs), default=_USUAL_CONTEXT)
    coder = TextCoder(files, _count(config.get("vocab_size")) or 1 << 31, is_of_graph=True)
    length = max(own.size for own in inputs)
    padding = Padding(_count(config.get("pad_token_id")), length=length) if length else Padding()
    return TextTokens(coder, inputs, context, padding)


def follow_settings(
    first: TextTokens, files: Mapping[str, Path], written: Mapping[str, Any]
) -> TextTokens:
    """Pad and cut as version 2 does. As in transformers, the settings overrule tokenizer.json.

    written: the content of tokenizer.json.
    """
    config, settings = read_settings(files.get(CONFIG)), read_settings(files.get(TOKENIZER_CONFIG))
    sentences, truncation = read_settings(files.get(SENTENCE_CONFIG)), written.get("truncation")
    if "added_tokens_decoder" not in settings:
        settings |= read_settings(files.get(SPECIAL_TOKENS))
    if isinstance(tower := config.get("text_config"), dict):
        config = tower | {key: value for key, value in config.items() if value is not None}
    limits, side = _list_limits(files, config, first.inputs), "right"
    if isinstance(truncation, dict):
        side = truncation.get("direction") or side
        if not (_count(settings.get("model_max_length")) or sentences.get("max_seq_length")):
            limits.append(_count(truncation.get("max_length")))
    tokens = replace(
        first,
        context=min(filter(None, limits), default=_USUAL_CONTEXT),
        cut_side="left" if _is_left(settings.get("truncation_side") or side) else "",
        lowers=sentences.get("do_lower_case") is True,
    )
    return replace(tokens, padding=_read_padding(tokens, config, settings, written.get("padding")))


def _list_limits(
    files: Mapping[str, Path], config: Mapping[str, Any], inputs: Sequence[GraphInput]
) -> list[int]:
    positions = _count(config.get("max_position_embeddings") or config.get("n_positions"))
    if positions and config.get("model_type") in ("roberta", "xlm-roberta", "camembert", "mpnet"):
        positions -= 2  # Their positions begin after the padding's.
    lengths = [
        positions,
        _count(read_settings(files.get(TOKENIZER_CONFIG)).get("model_max_length")),
        _count(read_settings(files.get(SENTENCE_CONFIG)).get("max_seq_length")),
        *(own.size for own in inputs),
    ]
    return [length for length in lengths if length]


def _read_padding(
    tokens: TextTokens, config: Mapping[str, Any], settings: Mapping[str, Any], written: object
) -> Padding:
    """A graph of free length gets none if its mask would hide it anyway."""
    stated = written if isinstance(written, dict) else {}
    named = str(settings.get("tokenizer_class"))
    length, multiple = max(own.size for own in tokens.inputs), 1
    if not length and "siglip" in f"{named} {config.get('model_type')}".lower():
        length = tokens.context  # It reads the last place, whatever that holds.
    if not length and all(own.name != MASK for own in tokens.inputs):
        strategy = stated.get("strategy")
        length = _count(strategy.get("Fixed")) if isinstance(strategy, dict) else 0
        multiple = _count(settings.get("pad_to_multiple_of") or stated.get("pad_to_multiple_of"))
    if not length and multiple <= 1:
        return Padding()
    usual_side = "left" if named.partition("Tokenizer")[0] in _PADDING_LEFT else "right"
    side = settings.get("padding_side") or stated.get("direction") or usual_side
    name = settings.get("pad_token")
    name = name.get("content") if isinstance(name, dict) else name
    token = next((n for n, own in tokens.coder.added_tokens.items() if own == name), None)
    return Padding(
        _count(stated.get("pad_id", config.get("pad_token_id")) if token is None else token),
        _count(settings.get("pad_token_type_id") or stated.get("pad_type_id")),
        "left" if _is_left(side) else "right",
        length,
        max(1, multiple),
    )


def _is_left(side: object) -> bool:
    return str(side).lower() == "left"


def _count(value: object) -> int:
    """0 for what is none. A tokenizer without a limit states one of 10^30."""
    return value if type(value) is int and 0 < value < 1 << 24 else 0
