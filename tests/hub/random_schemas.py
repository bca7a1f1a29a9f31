"""Seeded schemas of all supported keywords, with values that often fit them."""

from random import Random

NUMBERS = [0, 1, -1, 2, 7, 10, 14, 99, 100, -40, 0.5, 0.9, 0.95, 0.25, -0.25, -0.5, 1.5, 2.75, 10.5]
EXTREMES = [2**60, 1e-7]
TEXTS = ["", "a", "ab", "abc", "b7", "é", "😀", 'a"\\', "a\tb", "\x01", "\x7f", "a b", "A-1"]
PATTERNS = ["^a", "b$", "^a|7$", r"^\w+$", r"\d", r"^\D*$", r"^[^\s]{1,2}$", "^(ab?)*$"]
NAMES = ["a", "ab", "b", 'é"', "x1"]
CONSTANTS = [None, True, False, 0, 1, -40, 1.5, "a", "ab", [], [1, "a"], {"a": 1, "b": [True]}]


def draw_schema(chance: Random, depth: int = 2):
    def some(**options):
        return {name: chance.choice(own) for name, own in options.items() if chance.random() < 0.4}

    def inner(count):
        return [draw_schema(chance, depth - 1) for _ in range(count)]

    match chance.randrange(3, 13) if depth else chance.randrange(5):
        case 0:
            bounds = dict.fromkeys(("minimum", "maximum"), NUMBERS)
            if chance.random() < 0.3:
                bounds = dict.fromkeys(("exclusiveMinimum", "exclusiveMaximum"), NUMBERS)
            kind = chance.choice(["integer", "number", ["number", "null"]])
            return {"type": kind} | some(**bounds, multipleOf=[2, 7, 0.5, 0.25])
        case 1:
            return {"type": "string"} | some(minLength=[1, 2], maxLength=[1, 3], pattern=PATTERNS)
        case 2:
            return chance.choice([{}, {"type": "boolean"}, {"const": chance.choice(CONSTANTS)}])
        case 3:
            return {"enum": chance.sample(CONSTANTS, 4)}
        case 4:
            items = {"items": {"enum": chance.sample(CONSTANTS, 4)}, "uniqueItems": True}
            return {"type": "array", **items} | some(minItems=[1, 2], maxItems=[2, 3])
        case 5 | 6:
            items = some(prefixItems=[inner(1), inner(2)], items=[*inner(2), False])
            return {"type": "array"} | items | some(minItems=[1, 2, 3], maxItems=[0, 1, 2, 3])
        case 7:
            return {chance.choice(["anyOf", "anyOf", "allOf", "oneOf"]): inner(2)}
        case 8:
            names = [{"enum": NAMES[:3]}, {"pattern": "^a"}]
            rules = some(propertyNames=names, minProperties=[1], maxProperties=[1, 2])
            return {"type": "object", "additionalProperties": inner(1)[0]} | rules
    names = chance.sample(NAMES, 3)
    schema = {"type": "object", "properties": dict(zip(names, inner(3), strict=True))}
    schema |= some(required=[names, names[1:], names[2:], ["b"]])
    if chance.random() < 0.8:
        schema["additionalProperties"] = chance.choice([False, False, True, *inner(1)])
    rare = [
        {"anyOf": [{"required": [name]} for name in names[:2]]},
        {"allOf": [{"properties": {"a": inner(1)[0]}}]},
        {"patternProperties": {"^x": inner(1)[0]}},
        {"properties": schema["properties"] | {"next": {"$ref": "#"}}},
        some(minProperties=[1], maxProperties=[1, 4]),
    ]
    return schema | chance.choice(rare + 5 * [{}])


def draw_value(chance: Random, schema):
    if not isinstance(schema, dict) or chance.random() < 0.03:
        return chance.choice(CONSTANTS)
    match schema:
        case {"type": "object"}:
            named, rest = schema.get("properties", {}), schema.get("additionalProperties")
            names = [name for name in named if chance.random() < 0.7]
            names += chance.sample(NAMES, chance.choice([0, 0, 1, 2]))
            chance.shuffle(names)
            return {name: draw_value(chance, named.get(name, rest)) for name in names}
        case {"type": "array"}:
            items = schema.get("prefixItems", []) + 4 * [schema.get("items")]
            return [draw_value(chance, item) for item in items[: chance.randrange(5)]]
        case {"anyOf": options} | {"allOf": options} | {"oneOf": options}:
            return draw_value(chance, chance.choice(options))
        case {"type": "string"}:
            return chance.choice(TEXTS)
        case {"type": "integer" | "number" | list()}:
            return chance.choice(NUMBERS + EXTREMES)
        case {"const": value}:
            return value
    value = chance.choice(schema.get("enum", [*CONSTANTS, {}]))
    return dict(reversed(value.items())) if isinstance(value, dict) else value
