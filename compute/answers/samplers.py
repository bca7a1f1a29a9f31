"""The arguments of llama.cpp's samplers, which version 5 of answers adds to chats and completions.

An input has only those that ask for something, so that all other answers keep their version.
"""

import re
from collections.abc import Iterator, Mapping
from math import inf
from typing import TYPE_CHECKING, Any, Final

from compute.answers.skills import LIST_MAX, Json, array, is_exact_number, malformed, read_number
from compute.exact.transformer.sampling import BIAS_MAX, SAMPLER_RANGES, TokenSampling

if TYPE_CHECKING:
    from compute.pretrained.api import TextCoder

BIASED_CHARS_MAX: Final = 256
_NUMBERS: Final[Json] = {
    name: {
        "type": "integer" if isinstance(least, int) else "number",
        "minimum": least,
        "maximum": most,
        "default": getattr(TokenSampling(), name),
    }
    for name, (least, most) in SAMPLER_RANGES.items()
}
_PAIR: Final = array({"type": ["number", "string", "boolean"]})
SAMPLERS: Final[Json] = {**_NUMBERS, "logit_bias": {"anyOf": [{"type": "object"}, array(_PAIR)]}}
"""With their JSON Schemas."""
IDLE_VALUES: Final[Mapping[str, list[Any]]] = {
    **{name: [schema["default"]] for name, schema in _NUMBERS.items()},
    "top_k": [0, -1],
    "logit_bias": [{}, []],
}
"""The values that ask for nothing."""


def asked_samplers(arguments: Json) -> Json:
    """Those that ask for something. They are not checked yet."""
    return {
        name: arguments[name]
        for name, idle in IDLE_VALUES.items()
        if arguments.get(name) not in (None, *idle)
    }


def read_samplers(arguments: Json) -> Json:
    """`asked_samplers` in their one form. Raises Invalid(`question_malformed`)."""
    asked = asked_samplers(arguments)
    read = {name: read_number(asked, name, _NUMBERS[name]) for name in asked if name in _NUMBERS}
    if "logit_bias" in asked:
        read["logit_bias"] = _read_bias(asked["logit_bias"])
    return read


def open_sampling(read: Json, seed: int, coder: "TextCoder", vocabulary: int) -> TokenSampling:
    """read: the arguments of a chat or a completion. Raises Invalid(`question_malformed`)."""
    biases = tuple(_list_biases(read.get("logit_bias", []), coder))
    if any(token >= vocabulary for token, _ in biases):
        why = f"`logit_bias` names a token that the model lacks; it has 0 to {vocabulary - 1}"
        raise malformed(why, "logit_bias")
    numbers = {name: read[name] for name in _NUMBERS if name in read}
    return TokenSampling(read["temperature"], read["top_p"], seed, logit_bias=biases, **numbers)


def _read_bias(given: Any) -> list[list[Any]]:
    """Pairs of a token or a text, and its bias or false. An object is sorted, as in a receipt."""
    if isinstance(given, dict):
        given = [
            [int(key) if re.fullmatch("-?[0-9]{1,15}", key) else key, given[key]]
            for key in sorted(given)
        ]
    if not isinstance(given, list) or len(given) > LIST_MAX or not all(map(_is_bias, given)):
        raise malformed(
            f"`logit_bias` gives up to {LIST_MAX:,} numbers of tokens, or texts of up to "
            f"{BIASED_CHARS_MAX} characters, a bias from -{BIAS_MAX} to {BIAS_MAX}, or false",
            "logit_bias",
        )
    return [[key if isinstance(key, str) else int(key), bias] for key, bias in given]


def _is_bias(pair: Any) -> bool:
    match pair:
        case [key, bias] if bias is False or (is_exact_number(bias) and abs(bias) <= BIAS_MAX):
            if isinstance(key, str):
                return 0 < len(key) <= BIASED_CHARS_MAX
            return is_exact_number(key) and key >= 0 and not key % 1
    return False


def _list_biases(pairs: list[list[Any]], coder: "TextCoder") -> Iterator[tuple[int, float]]:
    """A text stands for each of its tokens, but not for those that begin and end every text."""
    texts = [key for key, _ in pairs if isinstance(key, str)]
    frame, *framed = coder.encode_texts(["", *texts], LIST_MAX)[0] if texts else [[]]
    encoded = dict(zip(texts, framed, strict=True))
    for key, bias in pairs:
        tokens = [own for own in encoded[key] if own not in frame] if key in encoded else [key]
        yield from ((token, -inf if bias is False else bias) for token in tokens)
