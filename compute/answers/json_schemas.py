"""Reads a caller's JSON Schema, and narrows it to one that llguidance enforces in full.

Whatever fits the narrowed schema fits the caller's. It is built anew from the keywords that are
known here, so no option and no address of a caller reaches the library. Building it also counts
the work that the library will have, since not all of that work has a limit there.
"""

import json
import re
from itertools import combinations
from typing import Any, Final
from urllib.parse import unquote

from compute.answers.narrowings import Narrowing, find_narrowings
from compute.answers.schema_values import (
    WIDE_VERSION,
    allow_short_numbers,
    constants_of,
    measure_constant,
    narrow_counts,
    narrow_number,
    narrow_string,
    translate_pattern,
    types_of,
    unsupported,
)
from compute.answers.skills import Json, canonical
from p2p_aios.documents import FileMalformed, parse_json
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import quoted

SCHEMA_BYTES_MAX: Final = 48 << 10
DEPTH_MAX: Final = 64
"""Of a schema's JSON, and of its subschemas when references are followed."""
PARTS_MAX: Final = 5000
"""Subschemas and constants. Those of schemas that apply together are multiplied."""
_EXPRESSION_PARTS: Final = 8
"""For a range of numbers, a format or a class of Unicode. Each is a large regular expression."""
_SHORT_NUMBER_PARTS: Final = 4
"""For the options that `allow_short_numbers` adds."""
MEMBERS_MAX: Final = 512
"""Of the listed properties of an object, and of an array or object whose size has a bound."""
UNIQUE_VALUES_MAX: Final = 8
NAME_PATTERNS_MAX: Final = 4
_UNSUPPORTED: Final = frozenset(
    {"x-guidance", "$dynamicRef", "$recursiveRef", "not", "if", "contains", "dependencies"}
    | {"dependentRequired", "dependentSchemas", "unevaluatedItems", "unevaluatedProperties"}
)
_SUBSCHEMA: Final = (dict, bool)
_KEYWORDS: Final[dict[str, tuple[type, ...]]] = {
    **dict.fromkeys(("allOf", "anyOf", "oneOf", "enum", "prefixItems", "required"), (list,)),
    **dict.fromkeys(("$ref", "format", "pattern"), (str,)),
    **dict.fromkeys(("properties", "patternProperties"), (dict,)),
    **dict.fromkeys(("additionalProperties", "additionalItems", "propertyNames"), _SUBSCHEMA),
    **dict.fromkeys(("minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"), (int, float)),
    **dict.fromkeys(("minLength", "maxLength", "minItems", "maxItems"), (int, float)),
    **dict.fromkeys(("minProperties", "maxProperties", "multipleOf"), (int, float)),
    "type": (str, list),
    "items": (dict, bool, list),
    "uniqueItems": (bool,),
    "const": (dict, list, str, int, float, bool, type(None)),
}
"""With the types of their values. Any other word is an annotation, as the standard says."""
_JOINING: Final = ("$ref", "allOf", "anyOf", "oneOf")
_ALL_BUT_ARRAYS: Final = ("null", "boolean", "number", "string", "object")
_OPENING: Final = {"additionalProperties", "minProperties"}
DEFINED: Final = "#/$defs/"


def read_schema(value: Any, param: str) -> str:
    """Compact JSON text in the given order, from an object or a text.

    Raises Invalid(`schema_unsupported`). `TokenGrammar` may still refuse the schema.
    """
    try:
        text = _compact(value)
        narrow_schema(json.loads(text))
    except Invalid as fault:
        raise Invalid(fault.code, f"in `{param}`, {fault.message}", param=param) from None
    return text


def narrow_schema(schema: Json, version: int = 3) -> tuple[Json, frozenset[Narrowing]]:
    """The schema for a version of answers, and what it lacks. Raises as `read_schema`."""
    narrowing = _SchemaNarrowing(schema, version)
    narrowed = narrowing.narrow(schema, is_alone=True)
    narrowing.check_ending(narrowed)
    return {"allOf": [narrowed], "$defs": narrowing.definitions}, frozenset(narrowing.found)


def set_values(narrowed: Json) -> list[Any]:
    """The items among which a narrowed array chooses, if it is a set."""
    return list(narrowed["anyOf"][0]["enum"][-1]) if "anyOf" in narrowed else []


def count_parts(schema_text: str) -> int:
    """Of a text from `read_schema`. The schemas of one grammar should share `PARTS_MAX`."""
    narrowing = _SchemaNarrowing(schema := json.loads(schema_text))
    narrowing.narrow(schema, is_alone=True)
    return narrowing.cost


def _compact(value: Any) -> str:
    # One message for all, since the depth at which Python gives up depends on its version.
    most = f"{SCHEMA_BYTES_MAX:,} bytes and {DEPTH_MAX} levels"
    refusal = unsupported(f"a schema must be a valid JSON object of at most {most}")
    try:
        schema = parse_json(value, float) if isinstance(value, str) else value
        text = json.dumps(schema, ensure_ascii=False, separators=(",", ":"), allow_nan=False)
        size = len(text.encode())
    except FileMalformed, ValueError, TypeError, RecursionError:
        raise refusal from None
    if not isinstance(schema, dict) or size > SCHEMA_BYTES_MAX:
        raise refusal
    level: list[Any] = [schema]
    for _ in range(DEPTH_MAX):
        members = (part.values() if isinstance(part, dict) else part for part in level)
        level = [part for own in members for part in own if isinstance(part, dict | list)]
    if level:
        raise refusal
    return text


class _SchemaNarrowing:
    """`is_alone` says that no other schema applies to the same value."""

    def __init__(self, root: Json, version: int = 3) -> None:
        self.definitions: Json = {}
        self.found: set[Narrowing] = set()
        self._root, self._version = root, version
        self._names: dict[tuple[str, tuple[str, ...]], str] = {}
        self._parts = self._expressions = self._depth = 0
        self._joined_steps: set[float] = set()

    @property
    def cost(self) -> int:
        return self._parts + _EXPRESSION_PARTS * self._expressions

    def narrow(self, given: Any, is_alone: bool, tags: tuple[str, ...] = ()) -> Json | bool:
        """tags: properties that must be written, since they tell the options of a `oneOf` apart."""
        schema = self._read(given)
        if not schema or schema.get("enum") == []:
            return not schema
        self._depth += 1
        if self._depth > DEPTH_MAX:
            why = "or a `$ref` with other keywords beside it leads back to itself"
            raise unsupported(f"the schema has more than {DEPTH_MAX} levels, {why}")
        own = {name: value for name, value in schema.items() if name not in _JOINING}
        if schema.keys() == {"$ref", "type"}:
            # A type that only repeats the definition's must not prevent recursion.
            target = self._resolve(self._look_up(schema["$ref"]))
            own = {} if types_of(target) == types_of(schema) else own
        joined = [("allOf", part) for part in schema.get("allOf", ())]
        joined += [(name, schema[name]) for name in ("$ref", "anyOf", "oneOf") if name in schema]
        is_alone = is_alone and bool(own) + len(joined) == 1
        before = self._parts
        parts: list[Json | bool] = [self._narrow_own(schema, is_alone, tags)] if own else []
        product = max(1, self._parts - before)
        for keyword, value in joined:
            start = self._parts
            parts.append(self._narrow_joined(keyword, value, is_alone, tags))
            product *= max(1, self._parts - start)
        self._count(max(0, before + product - self._parts))
        self._depth -= 1
        return parts[0] if len(parts) == 1 else {"allOf": parts}

    def check_ending(self, narrowed: Json | bool) -> None:
        """llguidance accepts a schema that must contain itself, and would write for ever."""
        ending = set[str]()
        for _ in range(DEPTH_MAX):
            known = len(ending)
            for name, definition in self.definitions.items():
                if name not in ending and _can_end(definition, ending):
                    ending.add(name)
            if len(ending) == known:
                break
        if len(ending) < len(self.definitions) or not _can_end(narrowed, ending):
            raise unsupported("no value fits the schema, or one of its definitions")

    def _count(self, parts: int) -> None:
        self._parts += parts
        if self.cost > PARTS_MAX:
            raise unsupported(f"the schema is too costly: it has more than {PARTS_MAX:,} parts")

    def _read(self, given: Any) -> Json:
        """Without its annotations."""
        if not isinstance(given, _SUBSCHEMA):
            raise unsupported("a subschema must be an object, true or false")
        if isinstance(given, bool) or given.get("not") == {}:
            self._count(1)
            return {} if given is True else {"enum": []}
        self._count(1 + len(given) // 16)
        for name, value in given.items():
            if name in _UNSUPPORTED or (name == "$id" and given is not self._root):
                raise unsupported(f"the keyword `{name}` is not supported")
            if name in _KEYWORDS and type(value) not in _KEYWORDS[name]:
                raise unsupported(f"the value of `{name}` has the wrong type")
        self._count((len(given.get("pattern", "")) + len(given.get("$ref", ""))) // 32)
        return {name: value for name, value in given.items() if name in _KEYWORDS}

    def _look_up(self, reference: str) -> Any:
        start, *steps = unquote(reference).split("/")
        if start != "#":
            raise unsupported("a `$ref` must point into the schema itself, as `#/$defs/Name` does")
        target: Any = self._root
        for step in steps:
            is_place = isinstance(target, list) and re.fullmatch("[0-9]{1,5}", step)
            try:
                target = target[
                    int(step) if is_place else step.replace("~1", "/").replace("~0", "~")
                ]
            except LookupError, TypeError:
                raise unsupported(f"the `$ref` {quoted(reference)} points at nothing") from None
        return target

    def _resolve(self, given: Any) -> Json:
        """Follows references that have no other keyword beside them."""
        schema = self._read(given)
        while schema.keys() == {"$ref"}:
            schema = self._read(self._look_up(schema["$ref"]))
        return schema

    def _narrow_joined(
        self, keyword: str, value: Any, is_alone: bool, tags: tuple[str, ...]
    ) -> Json | bool:
        if keyword == "allOf":
            return self.narrow(value, is_alone, tags)
        if keyword == "oneOf":
            tags = tuple(sorted({*tags, *self._find_tags(value)}))
        if keyword != "$ref":
            return {"anyOf": [self.narrow(option, is_alone, tags) for option in value]}
        if not is_alone:
            # llguidance would copy the definition too, but without counting.
            return self.narrow(self._look_up(value), is_alone, tags)
        if (value, tags) not in self._names:
            name = self._names[value, tags] = str(len(self._names))
            self.definitions[name] = self.narrow(self._look_up(value), is_alone, tags)
        return {"$ref": DEFINED + self._names[value, tags]}

    def _find_tags(self, options: list[Any]) -> set[str]:
        """With these properties required, no value fits two options: `oneOf` is then `anyOf`."""
        waiting, leaves = list(enumerate(options)), []
        while waiting:
            number, given = waiting.pop()
            option = self._resolve(given)
            if option.keys() in ({"oneOf"}, {"anyOf"}):
                waiting += [(number, inner) for union in option.values() for inner in union]
            else:
                named = option.get("properties", {}) if types_of(option) == ["object"] else {}
                properties = {name: self._resolve(own) for name, own in named.items()}
                leaves.append((number, option, properties))
        tags = set()
        for (number, one, named), (other_number, other, other_named) in combinations(leaves, 2):
            if self._are_disjoint(one, other) or number == other_number:
                continue
            for name in named:
                if name in other_named and self._are_disjoint(named[name], other_named[name]):
                    tags.add(name)
                    break
            else:
                why = "must differ in their type or in a constant, or one of their properties must"
                raise unsupported(f"the options of `oneOf` {why}; use `anyOf`")
        return tags

    def _are_disjoint(self, one: Json, other: Json) -> bool:
        values, others = constants_of(one), constants_of(other)
        self._count(1 + len(values or ()) * len(others or ()) // 64)
        if values is not None and others is not None:
            return not any(value in others for value in values)
        kinds = [{name.replace("integer", "number") for name in types_of(s)} for s in (one, other)]
        return kinds[0].isdisjoint(kinds[1])

    def _narrow_own(self, schema: Json, is_alone: bool, tags: tuple[str, ...]) -> Json:
        types, before = types_of(schema), self._parts
        constants = {name: schema[name] for name in ("const", "enum") if name in schema}
        narrowed: Json = {"type": types}
        if "integer" in types or "number" in types:
            narrowed |= narrow_number(schema)
        if "string" in types:
            narrowed |= narrow_string(schema, self._version)
        if "multipleOf" in narrowed and not is_alone:
            self._joined_steps.add(narrowed["multipleOf"])
            if len(self._joined_steps) > 1:  # Their common multiple may overflow in llguidance.
                raise unsupported("schemas that apply together must have the same `multipleOf`")
        is_range = bool(narrowed.keys() & {"minimum", "maximum"})
        self._expressions += is_range + ("format" in schema)
        if "number" in types and is_range:
            self._count(_SHORT_NUMBER_PARTS)
        self._expressions += narrowed.get("pattern", "").lower().count(r"\p")
        if "array" in types:
            narrowed |= self._narrow_array(schema, is_alone and not constants)
        if "object" in types:
            narrowed |= self._narrow_object(schema, is_alone and not constants, tags)
        self.found.update(find_narrowings(schema, self._version))
        if constants:
            size = sum(map(measure_constant, constants.values())) + len(json.dumps(constants)) // 64
            self._count(size * max(1, self._parts - before))
            return narrowed | constants
        return allow_short_numbers(narrowed, self._version)

    def _narrow_counts(self, schema: Json, what: str) -> Json:
        if schema.get(f"max{what}", 0) > MEMBERS_MAX:
            self.found.add(Narrowing.SIZE)
        return narrow_counts(schema, what, MEMBERS_MAX)

    def _narrow_array(self, schema: Json, is_alone: bool) -> Json:
        narrowed = self._narrow_counts(schema, "Items")
        self._count(max(narrowed.values(), default=0) // 8)
        first, rest = schema.get("prefixItems", []), schema.get("items", True)
        if isinstance(rest, list) and not first:
            first, rest = rest, schema.get("additionalItems", True)
        if first:
            narrowed["prefixItems"] = [self.narrow(item, is_alone) for item in first]
        is_set = schema.get("uniqueItems") and narrowed.get("maxItems") not in (0, 1)
        before = self._parts
        if rest is not True:
            narrowed["items"] = self.narrow(rest, is_alone and not is_set)
        if is_set:
            values = None if first else constants_of(self._resolve(rest))
            subsets = _list_subsets(values, self._version)
            if self._version < WIDE_VERSION:
                self.found.add(Narrowing.SET_ORDER)
            self._count(len(subsets) * (self._parts - before))
            narrowed["anyOf"] = [{"enum": subsets}, {"type": _ALL_BUT_ARRAYS}]
        return narrowed

    def _narrow_object(self, schema: Json, is_alone: bool, tags: tuple[str, ...]) -> Json:
        named, patterns = schema.get("properties", {}), schema.get("patternProperties", {})
        required = [*schema.get("required", ()), *(tag for tag in tags if tag in named)]
        if not all(isinstance(name, str) for name in required):
            raise unsupported("`required` must be a list of names")
        further = schema.get("additionalProperties", True)
        unlisted = [name for name in required if name not in named]
        rule = self._resolve(schema["propertyNames"]) if "propertyNames" in schema else {}
        if rule not in ({}, {"type": "string"}):
            if named or patterns:
                raise unsupported("`propertyNames` cannot stand beside listed properties")
            named, patterns = _spell_names(rule, further)
            further = False
        elif is_alone and not unlisted and not schema.keys() & _OPENING:
            # A small model would go on to invent properties.
            further = not schema.keys() & {"properties", "patternProperties"}
            if not (further or named or patterns or self._depth == 1):
                self.found.add(Narrowing.UNLISTED)
        if set(required) != set(schema.get("required", ())):
            self.found.add(Narrowing.TAG)
        listed, is_open = len(named) + len(unlisted), bool(patterns) or further is not False
        has_optional = is_open or listed > len(set(required))
        if self._version < WIDE_VERSION and has_optional and listed + is_open > 1:
            self.found.add(Narrowing.PROPERTY_ORDER)
        narrowed = self._narrow_counts(schema, "Properties")
        if narrowed.get("minProperties", 0) > len(set(required)) + 1:
            # A name that the model chooses may come twice.
            raise unsupported("`minProperties` may be at most one more than the required ones")
        if listed > MEMBERS_MAX or len(patterns) > NAME_PATTERNS_MAX:
            most = f"{MEMBERS_MAX} properties and {NAME_PATTERNS_MAX} `patternProperties`"
            raise unsupported(f"an object may list {most}")
        self._count(len(json.dumps([*named, *required, *patterns])) // 64)
        self._count(len(named) ** 2 // 8 if narrowed else 0)
        before, is_apart = self._parts, is_alone and not (named and patterns)
        narrowed["properties"] = {name: self.narrow(own, is_apart) for name, own in named.items()}
        middle = self._parts
        narrowed["patternProperties"] = {
            translate_pattern(pattern, may_narrow=False): self.narrow(own, is_apart)
            for pattern, own in patterns.items()
        }
        self._expressions += "".join(patterns).lower().count(r"\p")
        self._count((middle - before) * (self._parts - middle))
        if further is not True:
            narrowed["additionalProperties"] = self.narrow(further, is_alone)
        self._count(len(unlisted) * (self._parts - middle))
        return narrowed | {"required": required}


def _list_subsets(values: list[Any] | None, version: int) -> list[list[Any]]:
    """llguidance's compiler knows no `uniqueItems`, so it gets all sets. The last is the whole."""
    if values is None or len(values) > UNIQUE_VALUES_MAX:
        why = f"needs items from an `enum` of at most {UNIQUE_VALUES_MAX} values"
        raise unsupported(f"`uniqueItems` {why}; ask for a list instead of a set")
    keys = values if version < WIDE_VERSION else list(map(canonical, values))  # True == 1
    distinct = [value for place, value in enumerate(values) if keys[place] not in keys[:place]]
    sizes = range(len(distinct) + 1)
    return [list(subset) for size in sizes for subset in combinations(distinct, size)]


def _spell_names(rule: Json, values: Any) -> tuple[Json, Json]:
    """The `properties` and `patternProperties` that say what `propertyNames` says."""
    keywords = rule.keys() - {"type"} if "string" in types_of(rule) else set()
    if keywords == {"pattern"}:
        return {}, {rule["pattern"]: values}
    if keywords in ({"enum"}, {"const"}):
        return {name: values for name in constants_of(rule) or () if isinstance(name, str)}, {}
    raise unsupported("`propertyNames` may have either an `enum` or a `pattern`")


def _can_end(narrowed: Json | bool, ending: set[str]) -> bool:
    """ending: the definitions that are known to have a finite value."""
    if isinstance(narrowed, bool):
        return narrowed
    if "$ref" in narrowed:
        return narrowed["$ref"].removeprefix(DEFINED) in ending
    if "anyOf" in narrowed:
        return any(_can_end(option, ending) for option in narrowed["anyOf"])
    needed = narrowed.get("allOf", [])
    if narrowed.get("type") == ["object"]:
        needed = [narrowed["properties"].get(name, True) for name in set(narrowed["required"])]
    elif narrowed.get("type") == ["array"]:
        items = [*narrowed.get("prefixItems", ()), narrowed.get("items", True)]
        needed = items[: narrowed.get("minItems", 0)]
    return all(_can_end(part, ending) for part in needed)
