"""What all skills share: their interface, canonical JSON, and the checks of their arguments."""

import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Protocol

import rfc8785

from p2p_aios.documents import FileMalformed, parse_json
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted
from p2p_aios.types.answers import EMBEDDED_TOKENS_MAX, LONG_INPUT_BYTES_MAX, ModelQuestion, Skill
from p2p_aios.types.pretrained import EmbeddingRule, Pooling

Json = dict[str, Any]
GGUF_INPUT_BYTES_MAX: Final = 1 << 20
"""Of a question to a GGUF model. It has no bond, so this need not fit a transaction."""
DECIMALS: Final = 6
LIST_MAX: Final = 4096
NUMBER_MAX: Final = 2**53 - 1
PROBABILITY: Final = {"type": "number", "minimum": 0, "maximum": 1}
COUNT: Final = {"type": "integer", "minimum": 0}
SEED: Final = {"type": "integer", "minimum": 0, "maximum": NUMBER_MAX}
TEXT: Final = {"type": "string"}
FIRST_RULE: Final = EmbeddingRule(Pooling.MEAN, EMBEDDED_TOKENS_MAX, True)
"""Of a question or a model folder that names none."""
TOKENS: Final = "text_tokens"
"""Beside texts, for a model whose tokenizer only the hub runs. They alone determine the output."""
PIXELS: Final = "pixels"
PIXELS_BYTES_MAX: Final = 3 << 19
"""Of an input that has only an image. Only up to `LONG_INPUT_BYTES_MAX` can it be disputed."""


@dataclass(frozen=True, slots=True)
class ReadQuestion:
    question: ModelQuestion
    arguments: Json
    """As `ModelSkill.read` gives them."""


class ModelSkill(Protocol):
    """One thing that a model can be asked. Making it loads no pretrained weights.

    An attribute `added` names the arguments and outputs that version 1 of answers lacks. One that
    takes images has `image`. With a method `tokenize`, a hub adds `TOKENS` before it calls `read`.
    """

    skill: Skill
    description: str
    input_schema: Json
    output_schema: Json

    def read(self, arguments: Json) -> Json:
        """The arguments in their one form. Raises Invalid(`question_malformed`)."""

    def from_text(self, text: str) -> Json:
        """The arguments that a message of a person means. Raises Invalid(`question_malformed`)."""


class BatchSkill(ModelSkill, Protocol):
    """One whose answer comes at once."""

    def answer(self, questions: Sequence[ReadQuestion]) -> list[Json]:
        """No output depends on the other questions. Raises Invalid if one of them is unfit."""


def canonical(value: Any) -> bytes:
    """RFC 8785. Parsed again, it gives the same. Raises Invalid(`question_malformed`)."""
    try:
        try:
            return rfc8785.dumps(value)
        except rfc8785.IntegerDomainError:
            # It writes 1e17 as an integer, which it then refuses.
            return rfc8785.dumps(json.loads(json.dumps(value), parse_int=float))
    except ValueError, RecursionError:
        raise malformed("it has a number that is too large, or a text that is not UTF-8") from None


def is_exact_number(value: Any) -> bool:
    """Whether it is a number whose digits canonical JSON keeps."""
    return type(value) in (int, float) and abs(value) <= NUMBER_MAX


def encode_input(arguments: Json, bytes_max: int | None = None) -> bytes:
    """Raises Invalid: `question_malformed`, `question_too_large`."""
    encoded = canonical(arguments)
    if bytes_max is None:
        bytes_max = PIXELS_BYTES_MAX if arguments.keys() == {PIXELS} else LONG_INPUT_BYTES_MAX
    if len(encoded) > bytes_max:
        raise Invalid(
            "question_too_large",
            f"the question has {len(encoded):,} bytes; at most {bytes_max:,} are allowed",
        )
    return encoded


def parse_object(text: str | bytes, what: str) -> Json:
    """Raises Invalid(`question_malformed`)."""
    try:
        value = parse_json(text if isinstance(text, str) else text.decode("utf-8-sig"), float)
    except (FileMalformed, UnicodeDecodeError) as fault:
        why = "it is not UTF-8" if isinstance(fault, UnicodeDecodeError) else fault
        raise malformed(f"{what} must be a JSON object, but {why}") from None
    if not isinstance(value, dict):
        raise malformed(f"{what} must be a JSON object")
    return value


def malformed(why: str, param: str | None = None) -> Invalid:
    return Invalid("question_malformed", why, **({"param": param} if param else {}))


def check_names(arguments: Mapping[str, Any], known: Collection[str]) -> None:
    """Raises Invalid(`question_malformed`) for an argument that would be ignored."""
    for name in arguments:
        if name not in known:
            why = f"there is no argument {quoted(name)}; there are {listed(list(known))}"
            raise malformed(why, name[:64])


def read_list(arguments: Json, name: str) -> list[Any]:
    """Raises Invalid: `question_malformed`, `question_too_large`."""
    if not isinstance(values := arguments.get(name), list):
        raise malformed(f"`{name}` must be a list in JSON, with [ and ]", name)
    if len(values) > LIST_MAX:
        raise Invalid("question_too_large", f"`{name}` may have {LIST_MAX:,} entries", param=name)
    return values


def read_text(arguments: Json) -> Json:
    """For a skill that takes only `text`. Raises Invalid(`question_malformed`)."""
    check_names(arguments, ["text"])
    if not isinstance(text := arguments.get("text"), str) or not text.strip():
        raise malformed("`text` must be a text that is not blank", "text")
    return {"text": text}


def read_number(arguments: Json, name: str, schema: Json) -> Any:
    """schema: with type, minimum, maximum and default. Raises Invalid(`question_malformed`)."""
    if (value := arguments.get(name)) is None:
        return schema.get("default")
    is_whole, least, most = schema["type"] == "integer", schema["minimum"], schema["maximum"]
    if type(value) not in (int, float) or not least <= value <= most or (is_whole and value % 1):
        kind = "a whole number" if is_whole else "a number"
        raise malformed(f"`{name}` must be {kind} from {least} to {most}", name)
    return int(value) if is_whole else value


def record(properties: Json, required: Collection[str] | None = None) -> Json:
    """The JSON Schema of an object. By default, all its properties are required."""
    needed = list(properties if required is None else required)
    return {"type": "object", "properties": properties, "required": needed}


def array(items: Json) -> Json:
    return {"type": "array", "items": items}


def arguments_schema(properties: Json, required: Collection[str] | None = None) -> Json:
    return record(properties, required) | {"additionalProperties": False}
