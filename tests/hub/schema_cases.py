"""Varied schemas, as people, pydantic and zod write them, and 200 questions with them."""

import datetime
import enum
import json
import uuid
from typing import Annotated, Literal

import jsonschema
from pydantic import BaseModel, Field

from compute.answers.skills import array, canonical, record
from p2p_aios.types.answers import ModelQuestion, Skill

WORD = {"type": "string", "maxLength": 8}
DIGIT = {"type": "integer", "minimum": 0, "maximum": 9}
FLAG = {"type": "boolean"}
FORMATS = ("date", "time", "date-time", "duration", "email", "ipv4", "ipv6", "uuid")
SCHEMAS = [
    record({"name": WORD, "age": {"type": "integer", "minimum": 0, "maximum": 120}}),
    record({"z": FLAG, "a": DIGIT, "m": WORD}, ["a"]),
    record({'"}\n%json \\é😀': {"const": "<|end|>"}, "x-guidance": FLAG, "$ref": DIGIT}),
    record({"city": {"type": "string"}}),
    record({"count": {"type": "integer"}, "price": {"type": "number"}}),
    record({"share": {"type": "number", "exclusiveMinimum": 0, "exclusiveMaximum": 1}}),
    record({"cold": {"type": "number", "minimum": -40.5, "maximum": -0.25}}),
    record({"step": {"type": "integer", "multipleOf": 7, "minimum": -99, "maximum": 99}}),
    record({"half": {"type": "number", "multipleOf": 0.5, "minimum": 0, "maximum": 5}}),
    record({"note": {"type": ["string", "null"], "minLength": 2, "maxLength": 3}}),
    record({"next": {"anyOf": [{"$ref": "#"}, {"type": "null"}]}}),
    record({"a": DIGIT, "b": {"$ref": "#/properties/a", "minimum": 7}}),
    record({"a": DIGIT, "never": {"not": {}}}, ["a"]),
    record({"a": DIGIT, "b": FLAG}, []) | {"anyOf": [{"required": ["a"]}, {"required": ["b"]}]},
    {"enum": ["yes", "no", None, 1.5, [1], {"a": True}]},
    {"type": "string", "pattern": r"^[A-Z]{2}-\d{3}[a[&~]$"},
    array(DIGIT) | {"minItems": 2, "maxItems": 4},
    array(record({"id": DIGIT, "tags": array(WORD) | {"maxItems": 2}})) | {"maxItems": 2},
    array({"enum": ["red", "green", "blue"]}) | {"uniqueItems": True, "minItems": 2},
    {"type": "array", "prefixItems": [WORD, FLAG], "items": False, "minItems": 2},
    {
        "$schema": "http://json-schema.org/draft-07/schema#",
        "type": "array",
        "items": [DIGIT, FLAG],
        "additionalItems": False,
    },
    {"allOf": [record({"a": DIGIT}), record({"b": FLAG})]},
    {"oneOf": [WORD, DIGIT, array(FLAG) | {"maxItems": 2}]},
    {"oneOf": [record({"kind": {"const": kind}, "n": DIGIT}, []) for kind in ("cat", "dog")]},
    {"type": "object", "propertyNames": {"enum": ["a", "b"]}, "additionalProperties": DIGIT},
    {"type": "object", "propertyNames": {"pattern": "^[a-z]$"}, "additionalProperties": FLAG},
    {"type": "object", "patternProperties": {"^x[0-9]$": DIGIT}, "maxProperties": 2},
    {"type": "object", "additionalProperties": DIGIT, "required": ["a"], "maxProperties": 2},
    {"type": "object"},
    {},
    {"type": "integer", "exclusiveMinimum": 2**53 - 9, "maximum": 2**64},
    {"type": "string", "format": "cuid", "pattern": "^c[a-z]{4}$"},
    *(record({name: {"type": "string", "format": name}}) for name in FORMATS),
]


class CoatColour(enum.Enum):
    RED = "red"
    GREY = "grey"


class KeptCat(BaseModel):
    kind: Literal["cat"] = "cat"
    colours: set[CoatColour]


class KeptDog(BaseModel):
    kind: Literal["dog"] = "dog"
    friend: "Annotated[KeptCat | KeptDog, Field(discriminator='kind')] | None" = None


class PetVisit(BaseModel):
    id: uuid.UUID
    at: datetime.datetime
    lasted: datetime.timedelta
    pet: KeptCat | KeptDog = Field(discriminator="kind", description="Who came.")
    weight: float = Field(gt=0, lt=90)
    room: tuple[int, bool]
    paid: dict[Literal["cash", "card"], int]


def asking(schema, seed=1, version=3, **arguments):
    messages = [{"role": "user", "content": f"Give example {seed} in JSON."}]
    given = {"messages": messages, "schema": json.dumps(schema), "max_tokens": 64} | arguments
    return ModelQuestion(Skill.CHAT, canonical(given), seed, version=version)


def varied_questions(version=3):
    """With their schemas. Each schema is answered greedily once, and by chance four times."""
    ways = [{}, {"temperature": 0.7}, {"temperature": 1, "top_p": 0.9}, *2 * [{"temperature": 2}]]
    pairs = [(schema, way) for way in ways for schema in SCHEMAS]
    return [
        (schema, asking(schema, seed, version, **way)) for seed, (schema, way) in enumerate(pairs)
    ]


def validate(text, schema):
    validator = jsonschema.validators.validator_for(schema)
    validator(schema, format_checker=validator.FORMAT_CHECKER).validate(json.loads(text))
