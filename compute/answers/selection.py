"""Structured outputs of a model that writes no text: a JSON Schema selects fields of its output.

A stranger sends the schema. So only keywords whose cost is bounded are known, and no `$ref` leaves
the schema.
"""

from collections.abc import Collection
from typing import Any, Final

from compute.answers.openai_chat import unsupported
from compute.answers.skills import Json, malformed
from p2p_aios.tables.names import listed, quoted

STEPS_MAX: Final = 20_000
_NOTES: Final = ("$schema", "$defs", "definitions", "title", "description", "default", "examples")
_KINDS: Final = {dict: "object", list: "array", str: "string", bool: "boolean", type(None): "null"}


class FieldSelection:
    """It raises Invalid: `unsupported_parameter`, `question_malformed`."""

    def __init__(self, schema: Any, fields: Collection[str], param: str, is_paid: bool) -> None:
        """is_paid: a refusal costs nothing, so it must not tell the values of the answer."""
        match {"required": [], "properties": {}} | schema if isinstance(schema, dict) else None:
            case {"properties": dict(properties), "required": list(required)}:
                named = [*properties, *required] or fields
                self.names = [name for name in fields if name in named]
            case _:
                raise malformed("`schema` must be the JSON Schema of an object", param)
        if not self.names or any(name not in self.names for name in required):
            raise unsupported(param, f"the schema can ask only for {listed(list(fields))}")
        self._schema, self._param, self._is_paid = schema, param, is_paid

    def select(self, output: Json) -> Json:
        self._steps = 0
        selected = {name: output[name] for name in self.names if name in output}
        try:
            if self._fits(self._schema, selected):
                return selected
        except TypeError, AttributeError, LookupError, RecursionError:
            raise malformed("the schema is malformed or too deep", self._param) from None
        hint = (
            "; the agent abstains, so allow null as `decision`" if output.get("abstained") else ""
        )
        raise unsupported(self._param, f"the answer does not fit the schema{hint}")

    def _fits(self, schema: Any, value: Any) -> bool:
        if isinstance(schema, bool):
            return schema
        return all(self._keeps(schema, word, value) for word in schema if word not in _NOTES)

    def _keeps(self, schema: Json, word: str, value: Any) -> bool:
        rule, kind = schema[word], _KINDS.get(type(value), "number")
        self._steps += 1 + (len(rule) if isinstance(rule, list | str) else 0)
        if self._steps > STEPS_MAX:
            raise unsupported(self._param, "the schema is too large")
        fields = value if kind == "object" else {}
        match word:
            case "type":
                return kind in rule or (kind == "number" and "integer" in rule and not value % 1)
            case "enum" | "const" | "minimum" | "maximum" if self._is_paid:
                raise unsupported(self._param, f"a paid agent takes no `{word}` in a schema")
            case "enum" | "const":
                return value in (rule if word == "enum" else [rule])
            case "minimum" | "maximum":
                return kind != "number" or (value >= rule if word == "minimum" else value <= rule)
            case "required":
                return kind != "object" or all(name in fields for name in rule)
            case "properties":
                return all(self._fits(rule.get(name, True), fields[name]) for name in fields)
            case "additionalProperties":
                known = schema.get("properties", {})
                return all(name in known or self._fits(rule, fields[name]) for name in fields)
            case "items":
                return kind != "array" or all(self._fits(rule, item) for item in value)
            case "anyOf":
                return any(self._fits(option, value) for option in rule)
            case "$ref" if rule.startswith("#/"):
                group, _, name = rule[2:].partition("/")
                return self._fits(self._schema[group][name], value)
        raise unsupported(self._param, f"the hub cannot honour {quoted(word)} in a schema")
