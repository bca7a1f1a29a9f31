"""What a grammar leaves out of its schema, for the remark `schema_narrowed`.

What loses nothing that the schema asks for gets no remark: the order of required properties, and
the lack of invented ones beside those that are listed.

The outputs of batches hold these words, and are verified by writing them again.
"""

import re
from collections.abc import Collection, Iterator
from enum import StrEnum
from typing import Final

from compute.answers.schema_values import (
    LENGTH_MAX,
    WIDE_VERSION,
    constants_of,
    is_rewritten,
    types_of,
)
from compute.answers.skills import NUMBER_MAX, Json


class Narrowing(StrEnum):
    """The first six occur only in the grammars of version 3."""

    PROPERTY_ORDER = "properties come in the schema's order, so optional ones may be missing"
    SET_ORDER = "a set's items come in the order of their `enum`, so some may be missing"
    DURATION = "a duration has at most one of years, months and days, and 4 digits for a unit"
    FORMAT = "a `format` or `pattern` allows only its most usual forms"
    DECIMALS = "a number near a bound, or with `multipleOf`, may need further decimals"
    ESCAPES = "texts have no `\\u` escapes"
    UNLISTED = "an object with empty `properties` stays empty without `additionalProperties`"
    TAG = "the property that tells the options of `oneOf` apart is always written"
    SIZE = "`maxItems` and `maxProperties` count as at most 512, and `maxLength` as 65,536"
    INTEGER = "integers stay between -2^53 and 2^53"
    NUMBER = "a number with a bound or `multipleOf` has no exponent, and is exact to 15 digits"
    EMAIL = "an e-mail address has the form name@host.domain, in ASCII and without quotes"
    CLASSES = "in a `pattern`, letters and digits beyond ASCII fit neither a class nor its opposite"


_TRACES: Final = {Narrowing.INTEGER: r"(?<![\d.])\d{15}", Narrowing.ESCAPES: r"\\"}
"""Nearly every schema has these, but they stop a model only after it has written such a text."""


def describe_narrowings(narrowings: Collection[Narrowing], *outputs: Json) -> str:
    """One sentence on those that may have changed these outputs of a chat, or an empty text."""
    calls = [call["arguments"] for output in outputs for call in output.get("tool_calls", ())]
    written = " ".join([*(output["text"] for output in outputs), *calls])
    listed = "; ".join(
        own for own in Narrowing if own in narrowings and re.search(_TRACES.get(own, ""), written)
    )
    return listed and f"The model cannot write all that the schema allows: {listed}."


def find_narrowings(schema: Json, version: int) -> Iterator[Narrowing]:
    """Those of the numbers, texts and constants of one subschema."""
    types, is_early = types_of(schema), version < WIDE_VERSION
    if constants_of(schema) is not None:
        return
    bounds = [
        schema.get(name, schema.get(f"exclusive{name.title()}")) for name in ("minimum", "maximum")
    ]
    if "number" in types:
        if bounds != [None, None] or "multipleOf" in schema:
            yield Narrowing.NUMBER
            if is_early:
                yield Narrowing.DECIMALS
    elif "integer" in types and any(bound is None or abs(bound) > NUMBER_MAX for bound in bounds):
        yield Narrowing.INTEGER
    if "string" in types:
        yield from _find_in_text(schema, is_early)


def _find_in_text(schema: Json, is_early: bool) -> Iterator[Narrowing]:
    name, pattern = schema.get("format"), schema.get("pattern", "")
    if schema.get("maxLength", 0) > LENGTH_MAX:
        yield Narrowing.SIZE
    if name == "email":
        yield Narrowing.EMAIL
    if _has_class(pattern):
        yield Narrowing.CLASSES
    if is_early and name == "duration":
        yield Narrowing.DURATION
    elif is_early:
        yield Narrowing.FORMAT if is_rewritten(name, pattern) else Narrowing.ESCAPES


def _has_class(pattern: str) -> bool:
    return re.search(r"\\[wWD]|\[\^[^]]*\\d", pattern) is not None
