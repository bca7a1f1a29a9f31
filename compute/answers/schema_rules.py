"""Writes a narrowed schema as rules in Lark, with optional members in any order.

llguidance's own compiler keeps the schema's order, so a model that begins with a later property
loses the earlier ones. Here it gets only the texts and numbers. The rule of an object or a set has
a parameter, with one bit for each member that has been written. Required properties cannot get
lost, so they keep the schema's order, as OpenAI promises.

https://github.com/guidance-ai/llguidance/blob/main/docs/parametric.md
"""

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from compute.answers.json_schemas import DEFINED, PARTS_MAX, set_values
from compute.answers.schema_values import TYPES, list_steps, unsupported
from compute.answers.skills import Json

SPACE: Final = r" |\n {0,16}"
_BITS: Final = 63
_COUNTER_START: Final = 53
"""The bits from here on count the unlisted properties, if their number has a bound."""
_WORK_MAX: Final = 8 * PARTS_MAX
_SCALAR_WORK: Final = 32
"""llguidance compiles each distinct text or number on its own."""
_SCALARS: Final = ("null", "boolean", "number", "string")
_SCALAR_KEYWORDS: Final = frozenset(
    {"type", "const", "enum", "minimum", "maximum", "multipleOf"}
    | {"minLength", "maxLength", "pattern", "format", "allOf"}
)
_SCALAR_LAYOUT: Final = {"whitespace_flexible": False, "json_allow_general_unicode_escapes": True}
_NAME: Final = r'/"([^"\\\x00-\x1f]|\\["\\bfnrt]|\\u00(0[0-7bef]|1[0-9a-f]))*"/'
"""Each name has one spelling, so that an unlisted property cannot replace a listed one."""
Subschema = Json | bool


@dataclass(frozen=True, slots=True)
class Frame:
    """What stands around and between the members of an object or a set, in Lark."""

    opening: str
    separator: str
    closing: str
    space: str = "space"


_OBJECT: Final = Frame('"{"', '","', '"}"')
_SET: Final = Frame('"["', '","', '"]"')


def write_rules(narrowed: Json, has_value: Callable[[str], bool]) -> str:
    """The right side of a rule. has_value: whether any text fits such a right side.

    Raises Invalid(`schema_unsupported`) for what only llguidance's compiler can express.
    """
    writer = RuleWriter(has_value)
    writer.define(narrowed)
    return writer.finish(writer.value(narrowed["allOf"]))


class RuleWriter:
    """Its methods return a part of a rule, or None if no value fits.

    `parts` are schemas that apply together, and that have no options left. The other notations
    of `argument_rules` replace its methods for scalars, names and properties.
    """

    _any_name = "NAME"

    def __init__(self, has_value: Callable[[str], bool]) -> None:
        self.lines = [f"space: /{SPACE}/?", f"NAME: {_NAME}"]
        self._has_value, self._work = has_value, 0
        self._known: dict[str, str | None] = {}

    def define(self, narrowed: Json) -> None:
        """Write the rules to which each `$ref` leads."""
        for name, schema in narrowed["$defs"].items():
            self._add_root(f"defined_{name}", self.value([schema]))

    def finish(self, start: str | None) -> str:
        """Join all rules to the right side of one."""
        self._add_root("start", start)
        return "%lark {\n" + "\n".join(self.lines) + "\n}"

    def _add_root(self, name: str, rule: str | None) -> None:
        if not rule:
            raise unsupported("no value fits the schema, or one of its definitions")
        self.lines.append(f"{name}: {rule}")

    def value(self, schemas: Sequence[Subschema]) -> str | None:
        """One that fits all these schemas."""
        schemas = [schema for schema in schemas if schema is not True]
        self._count(1 + len(key := json.dumps(schemas)) // 1024)
        if key not in self._known:
            name = self._known[key] = f"value_{len(self._known)}"
            options = self._options({"allOf": schemas})
            if rules := [rule for parts in options for rule in self._kinds(parts) if rule]:
                self.lines.append(f"{name}: {' | '.join(dict.fromkeys(rules))}")
            else:
                self._known[key] = None
        return self._known[key]

    def _count(self, work: int) -> None:
        self._work += work
        if self._work > _WORK_MAX:
            raise unsupported("the schema is too costly")

    def _options(self, schema: Subschema) -> list[list[Json]]:
        """Its disjunctive normal form: a value must fit all parts of one option."""
        if isinstance(schema, bool):
            return [[]] if schema else []
        if "type" in schema or "$ref" in schema:
            own = {name: rule for name, rule in schema.items() if name not in ("const", "enum")}
            options = [[own]]
            factors = [_spell_constants(schema["enum"])] if "enum" in schema else []
            factors += [_spell_constants([schema["const"]])] if "const" in schema else []
        elif "anyOf" in schema:
            return [parts for option in schema["anyOf"] for parts in self._options(option)]
        else:
            options, factors = [[]], list(map(self._options, schema["allOf"]))
        for factor in factors:
            self._count(len(options) * len(factor))
            options = [parts + more for parts in options for more in factor]
        return options

    def _kinds(self, parts: list[Json]) -> list[str | None]:
        if any("$ref" in part for part in parts):
            (alone,) = parts  # Beside other schemas, `narrow_schema` has copied the definition.
            return ["defined_" + alone["$ref"].removeprefix(DEFINED)]
        kinds = [
            ([*_SCALARS, "integer"], self._scalar),
            (["array"], self._array),
            (["object"], self._object),
        ]
        return [
            write(parts)
            for names, write in kinds
            if all(any(name in part["type"] for name in names) for part in parts)
        ]

    def _scalar(self, parts: list[Json]) -> str | None:
        return self._json_scalar(parts)

    def _json_scalar(self, parts: list[Json]) -> str | None:
        own = [{name: part[name] for name in part if name in _SCALAR_KEYWORDS} for part in parts]
        steps = {part.pop("multipleOf") for part in own if "multipleOf" in part}
        own += [{"anyOf": list_steps(step)} for step in sorted(steps)]
        for part in own:
            # llguidance may panic at two equal options.
            if {"integer", "number"} <= set(part.get("type", ())):
                part["type"] = [name for name in part["type"] if name != "integer"]
        schema = {"allOf": [{"type": _SCALARS}, *own], "x-guidance": _SCALAR_LAYOUT}
        if (rule := f"%json {json.dumps(schema)}") not in self._known:
            self._count(_SCALAR_WORK)
            self._known[rule] = self._add(rule) if self._has_value(rule) else None
        return self._known[rule]

    def _add(self, rule: str, prefix: str = "rule") -> str:
        name = f"{prefix}_{len(self.lines)}"
        self.lines.append(f"{name}: {rule}")
        return name

    def _array(self, parts: list[Json]) -> str | None:
        least, most = _bounds(parts, "Items")
        length = max((len(part.get("prefixItems", ())) for part in parts), default=0)
        places = [[_item(part, place) for part in parts] for place in range(length + 1)]
        if values := next(filter(None, map(set_values, parts)), None):
            if length:
                raise unsupported("a set has no fixed places")
            members = [self.value([*places[0], _constant(value)]) for value in values]
            return self._any_order(_SET, [], list(filter(None, members)), None, least, most)
        items = list(map(self.value, places))
        if None in items and (most is None or items.index(None) < most):
            most = items.index(None)
        if most is not None and least > most:
            return None
        # From the end: the repeated item, and before it each one that has a place of its own.
        placed, rest = max(1, length), ""
        if most is None or most > placed:
            times = f"{max(0, least - placed)},{'' if most is None else most - placed}"
            rest = f'("," space {items[-1]} space){{{times}}}'
        for place in reversed(range(placed if most is None else min(placed, most))):
            comma = '"," space ' if place else ""
            rest = self._add(f"{comma}{items[place]} space {rest}") + ("" if place < least else "?")
        return f'"[" space {rest} "]"'

    def _object(self, parts: list[Json], frame: Frame = _OBJECT) -> str | None:
        required = dict.fromkeys(name for part in parts for name in part["required"])
        listed = {name: None for part in parts for name in part["properties"]} | required
        names = sorted(self._order(list(listed)), key=lambda name: name not in required)
        further = self._further(parts, names)
        members = []
        for name in names:
            schemas = [part["properties"].get(name, _rest(part)) for part in parts]
            if value := self._property(name, schemas):
                members.append(self._pair(self._listed_name(name), value))
            elif name in required:
                return None
        needed, optional = members[: len(required)], members[len(required) :]
        return self._any_order(frame, needed, optional, further, *_bounds(parts, "Properties"))

    def _order(self, names: list[str]) -> list[str]:
        return names

    def _property(self, _name: str | None, schemas: Sequence[Subschema]) -> str | None:
        """Its value. The name is None if the model chooses it."""
        return self.value(schemas)

    def _pair(self, name: str, value: str) -> str:
        return f'{name} space ":" space {value}'

    def _spell_name(self, name: str) -> str:
        """As a terminal, which `_any_name` also matches."""
        return lark_text(json.dumps(name, ensure_ascii=False))

    def _listed_name(self, name: str) -> str:
        return self._spell_name(name)

    def _free_name(self, text: Json) -> str | None:
        """One that fits this schema."""
        return self._json_scalar([text])

    def _further(self, parts: list[Json], names: list[str]) -> str | None:
        """A property whose name the model chooses."""
        value = self._property(None, list(map(_rest, parts)))
        patterns = [pair for part in parts for pair in part.get("patternProperties", {}).items()]
        pairs = []
        for pattern, schema in patterns:
            text = {"type": ["string"], "pattern": pattern}
            if value or len(parts) > 1 or (names and self._json_scalar([text, {"enum": names}])):
                raise unsupported("the names of a pattern cannot be told from the others")
            pairs.append((self._free_name(text), self._property(None, [schema])))
        if value and names:
            listed = " | ".join(map(self._spell_name, names))
            pairs.append((self._add(f"{self._any_name} & ~({listed})", "NAME"), value))
        elif value:
            pairs.append((self._free_name({"type": ["string"]}), value))
        rules = [self._pair(name, own) for name, own in pairs if name and own]
        return self._add(" | ".join(rules)) if rules else None

    def _any_order(
        self,
        frame: Frame,
        needed: list[str],
        optional: list[str],
        further: str | None,
        least: int,
        most: int | None,
    ) -> str | None:
        """Each listed member comes at most once, the needed ones in order. least, most: of all."""
        opening, closing, space = frame.opening, frame.closing, frame.space
        first, count = len(needed), len(needed) + len(optional)
        is_counted = bool(further) and (least > first or most is not None)
        if count > (_COUNTER_START if is_counted else _BITS) or (is_counted and optional):
            raise unsupported("the members need more bits than a rule has")
        if not further:
            most = count if most is None else min(most, count)
        if most is not None and max(least, first) > most:
            return None
        if most == 0:
            return f"{opening} {space} {closing}"
        counter = f"[{_COUNTER_START}:{_BITS}]"

        def has_fewer(total: int | None) -> str:
            """The needed members count as written, which keeps room for them."""
            if total is None or total <= first:
                return "true" if total is None else "not(true)"
            measure = f"lt({counter}" if further else f"bit_count_lt([{first}:{count}]"
            return f"{measure}, {total - first})"

        member, after = f"member_{len(self.lines)}", f"after_{len(self.lines)}"
        has_room, has_needed = has_fewer(most), f"is_ones([0:{first}])" if first else "true"
        rules = []
        for bit, rule in enumerate([*needed, *optional]):
            is_next = f"bit_set({bit - 1})" if bit else "true"
            may_come = f"and(bit_clear({bit}), {is_next if bit < first else has_room})"
            rules.append(f"{self._add(f'{rule} {space}')} {after}::set_bit({bit}) %if {may_come}")
        if further:
            step = f"incr({counter})" if is_counted else "_"
            rules.append(f"{further} {space} {after}::{step} %if {has_room}")
        self.lines += [
            f"{member}::_: {' | '.join(rules)}",
            f"{after}::_: {frame.separator} {space} {member}::_"
            f" %if or(not({has_needed}), {has_room})"
            f" | {closing} %if and({has_needed}, not({has_fewer(least)}))",
        ]
        empty = "" if least or first else f" | {opening} {space} {closing}"
        return f"{opening} {space} {member}::0{empty}"


def _bounds(parts: list[Json], what: str) -> tuple[int, int | None]:
    least = max((part.get(f"min{what}", 0) for part in parts), default=0)
    return least, min((part[f"max{what}"] for part in parts if f"max{what}" in part), default=None)


def _item(part: Json, place: int) -> Any:
    first = part.get("prefixItems", ())
    return first[place] if place < len(first) else part.get("items", True)


def _rest(part: Json) -> Any:
    return part.get("additionalProperties", True)


def lark_text(text: str) -> str:
    """Write a fixed text in Lark, which reads no raw DEL."""
    return json.dumps(text, ensure_ascii=False).replace("\x7f", r"\u007f")


def _constant(value: Any) -> Json:
    return {"type": TYPES, "properties": {}, "required": [], "const": value}


def _spell_constants(values: list[Any]) -> list[list[Json]]:
    """Options for them. Each array or object becomes a schema that allows nothing else."""
    scalars = [value for value in values if not isinstance(value, dict | list)]
    schemas: list[Json] = [{"type": _SCALARS, "enum": scalars}] if scalars else []
    for value in values:
        if isinstance(value, dict):
            named = {name: _constant(own) for name, own in value.items()}
            closed = {"required": list(value), "additionalProperties": False}
            schemas.append({"type": ["object"], "properties": named, **closed})
        elif isinstance(value, list):
            items = {"prefixItems": list(map(_constant, value)), "items": False}
            schemas.append({"type": ["array"], "minItems": len(value), **items})
    return [[schema] for schema in schemas]
