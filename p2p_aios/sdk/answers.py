"""Converts parameters to JSON, and a node's JSON to typed values."""

from typing import Any

from p2p_aios.codec import schema
from p2p_aios.codec.tagged import Vocabulary
from p2p_aios.errors import Invalid, Trait, Unavailable


def read_answer(annotation: Any, value: Any, vocabulary: Vocabulary) -> Any:
    """Convert a node's JSON to the type `annotation`. Unknown fields are ignored.

    Raises Unavailable(`answer_malformed`).
    """
    convert = schema.converter(annotation, vocabulary, is_lenient=True)
    try:
        return convert.from_plain(convert.from_json(value))
    except Invalid as error:
        raise Unavailable(
            "answer_malformed",
            f"the node uses another version of AIOS: {error.message}",
            Trait.ELSEWHERE,
            Trait.UNDECIDED,
        ) from None


def hex_of(value: bytes | None) -> str | None:
    return None if value is None else value.hex()
