"""A grammar allows what its schema allows, or names what it leaves out."""

import json
import re
from itertools import permutations, product
from random import Random

import jsonschema
import pytest
from pydantic import BaseModel

from compute.answers.grammar import list_narrowings
from compute.answers.narrowings import Narrowing, describe_narrowings
from compute.answers.schema_values import _WITHOUT_LOOKAHEAD
from compute.answers.skills import TEXT, array, record
from compute.pretrained.bases import open_base
from p2p_aios.errors import Invalid
from tests.compute.pretrained.tiny import LLAMA, write_pretrained
from tests.hub.random_schemas import draw_schema, draw_value
from tests.hub.schema_cases import DIGIT, FLAG, SCHEMAS, PetVisit, validate
from tests.hub.test_json_schemas import NUMBER, WHOLE, compiled, is_allowed

CLOSED = {"additionalProperties": False}
COLOURS = array({"enum": ["red", "green", "blue"]}) | {"uniqueItems": True}
LINES = record({"end_line": DIGIT, "start_line": DIGIT}, []) | CLOSED
DECIMAL, ZOD_EMAIL, ZOD_DURATION = _WITHOUT_LOOKAHEAD
SIGNS = {
    Narrowing.PROPERTY_ORDER: r"\{.*,",
    Narrowing.SET_ORDER: r"\[.*(,|true|false|0|1)",
    Narrowing.DECIMALS: r"\d\.\d",
    Narrowing.ESCAPES: r"\\u",
    Narrowing.UNLISTED: r'\{"',
    Narrowing.TAG: r"\{",
    Narrowing.INTEGER: r"\d{16}",
    Narrowing.NUMBER: r"\d{16}|\de",
    Narrowing.CLASSES: "é",
}
"""A narrowing excuses only a text with its sign."""


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    return open_base(str(write_pretrained(tmp_path_factory.mktemp("decoder"))))


def narrowings(schema, version=4):
    return list_narrowings(json.dumps(schema, ensure_ascii=False, separators=(",", ":")), version)


def checker(model, schema, version=4):
    """As `is_allowed`, for many texts."""
    matcher = compiled(model, schema, version)._matcher

    def allows(text):
        tokens = [*model.coder.encode_prompt(text)[1:-1], LLAMA["vocab_size"]]
        return matcher.validate_tokens(tokens) == len(tokens)

    return allows


def spell(value):
    return json.dumps(value, ensure_ascii=False).replace("\x7f", r"\u007f")


def reorder(value):
    """The same value, with its properties in each order."""
    if isinstance(value, list):
        yield from map(list, product(*map(reorder, value)))
    elif isinstance(value, dict):
        for names in permutations(value):
            for values in reorder([value[name] for name in names]):
                yield dict(zip(names, values, strict=True))
    else:
        yield value


def closed(schema):
    """Without properties beside the listed ones, unless it says what those are."""
    if isinstance(schema, list):
        return list(map(closed, schema))
    if not isinstance(schema, dict):
        return schema
    inner = {name: closed(own) for name, own in schema.items()}
    return CLOSED | inner if schema.keys() >= {"type", "properties"} else inner


def find_silent_differences(model, seed, version):
    chance = Random(seed)
    schema = draw_schema(chance, seed % 3)
    try:
        allows = checker(model, schema, version)
    except Invalid:
        with pytest.raises(Invalid, match="schema_unsupported"):
            compiled(model, schema, 3)
        return
    validator, told = jsonschema.Draft202012Validator(schema), narrowings(schema, version)
    for _ in range(30):
        value = draw_value(chance, schema)
        text, is_valid = spell(value), validator.is_valid(value)
        if allows(text) == is_valid:
            continue
        is_excused = is_valid and (
            any(re.search(SIGNS[own], text) for own in told)
            or not jsonschema.Draft202012Validator(closed(schema)).is_valid(value)
            or any(allows(spell(other)) for other in reorder(value))
        )
        if not is_excused:
            yield seed, schema, text, is_valid


@pytest.mark.parametrize("version", [3, 4])
def test_a_grammar_agrees_with_jsonschema_or_says_why_not(model, version):
    for seed in range(300):
        assert list(find_silent_differences(model, seed, version)) == []


@pytest.mark.parametrize(
    ("schema", "text"),
    [
        (COLOURS, '["blue", "red"]'),
        (array({"enum": [1, True]}) | {"uniqueItems": True}, "[1, true]"),
        (LINES, '{"start_line": 1, "end_line": 2}'),
        (LINES | {"required": ["end_line"]}, '{"start_line": 1, "end_line": 2}'),
        (LINES | {"additionalProperties": True}, '{"file": "a", "end_line": 2}'),
        (record({f"p{n}": FLAG for n in range(63)}, []) | CLOSED, '{"p62": true, "p0": true}'),
        (TEXT, r'"caf\u00e9 \u001b"'),
        (TEXT | {"format": "duration"}, '"P1Y6M"'),
        (TEXT | {"format": "duration"}, '"P1Y2M3DT4H5M6S"'),
        (TEXT | {"format": "duration"}, '"PT86400S"'),
        (TEXT | {"format": "duration", "pattern": ZOD_DURATION}, '"P1MT2H"'),
        (TEXT | {"format": "date"}, '"0800-02-29"'),
        (TEXT | {"format": "date-time"}, '"0001-01-01T00:00:00.0123456789Z"'),
        (TEXT | {"format": "ipv6"}, '"::ffff:192.0.2.1"'),
        (TEXT | {"format": "uri"}, '"https://u:p@[::ffff:192.0.2.1]:8/a%20b//c?d=e/#f"'),
        (TEXT | {"format": "uuid4"}, '"0F8FAD5B-D9CB-469F-A165-70867728950E"'),
        (TEXT | {"pattern": DECIMAL}, '"+.5"'),
        (TEXT | {"pattern": ZOD_EMAIL}, '"o\'neil@Example.org"'),
    ],
    ids=lambda value: str(value)[-24:],
)
def test_version_4_allows_what_version_3_reports(model, schema, text):
    validate(text, schema)
    assert is_allowed(model, schema, text)
    assert not narrowings(schema)
    assert not is_allowed(model, schema, text, 3)
    assert narrowings(schema, 3)


@pytest.mark.parametrize(
    ("schema", "value", "narrowing"),
    [
        (record({"a": record({})}), {"a": {"b": 1}}, Narrowing.UNLISTED),
        (
            {"oneOf": [record({"k": {"const": n}, n: FLAG}, [n]) | CLOSED for n in "ab"]},
            {"a": True},
            Narrowing.TAG,
        ),
        (array(DIGIT) | {"maxItems": 600}, 513 * [1], Narrowing.SIZE),
        (WHOLE, 2**60, Narrowing.INTEGER),
        (NUMBER | {"minimum": 0}, 1e-7, Narrowing.NUMBER),
        (TEXT | {"format": "email"}, '"a b"@example.org', Narrowing.EMAIL),
        (TEXT | {"format": "email", "pattern": ZOD_EMAIL}, "a@b-.org", Narrowing.EMAIL),
        (TEXT | {"pattern": r"^\w+$"}, "José", Narrowing.CLASSES),
        (
            record({f"p{n}": FLAG for n in range(64)}, []) | CLOSED,
            {"p1": True, "p0": True},
            Narrowing.PROPERTY_ORDER,
        ),
    ],
    ids=lambda value: str(value)[:20],
)
def test_what_stays_narrower_is_named(model, schema, value, narrowing):
    validate(text := json.dumps(value, ensure_ascii=False), schema)
    assert not checker(model, schema)(text)
    assert narrowings(schema) == {narrowing}


@pytest.mark.parametrize(
    ("rule", "pieces"),
    [
        ({"format": "ipv6"}, ["1:", "aB:2:", "0:0:0:", ":", "::", "ffff", "192.0.2.1"]),
        ({"format": "ipv4"}, ["1.", "0.255.", "256", "2", "0"]),
        ({"format": "date"}, ["00", "04", "19", "20", "-02-29", "-12-31", "-04-31"]),
        ({"pattern": DECIMAL}, "+-.01"),
        ({"pattern": ZOD_EMAIL}, ["a", ".", "'", "@B-.", "@b.", "org"]),
        ({"pattern": ZOD_DURATION}, ["P", "P1Y", "PT", "2M", "3D", "T", "4H", "5.5S", "6W"]),
    ],
    ids=lambda value: str(value)[:20],
)
def test_a_format_or_a_rewritten_pattern_has_the_texts_of_jsonschema(model, rule, pieces):
    validator = jsonschema.Draft202012Validator(rule, format_checker=jsonschema.FormatChecker())
    chance, allows = Random(1), checker(model, TEXT | rule)
    texts = {"".join(chance.choices(pieces, k=chance.randint(1, 5))) for _ in range(3000)}
    valid = set(filter(validator.is_valid, texts))
    assert len(valid) > 5
    assert {text for text in texts if allows(f'"{text}"')} == valid


def test_a_number_between_its_bounds_can_be_written(model):
    chance = Random(1)

    def draw():
        digits = chance.choice([0, 1, 2, 3, 5])
        return round(chance.uniform(-1, 1) * chance.choice([1, 3, 120]), digits or None)

    for _ in range(100):
        low, high = sorted([draw(), draw()])
        names = [chance.choice([own, f"exclusive{own.title()}"]) for own in ("minimum", "maximum")]
        schema = NUMBER | dict(
            chance.sample([*zip(names, (low, high), strict=True)], chance.randint(1, 2))
        )
        if low == high:
            continue
        allows, validator = checker(model, schema), jsonschema.Draft202012Validator(schema)
        for digits in range(8):
            for near in (low, high, low + 10**-digits, high - 10**-digits, draw()):
                text = f"{round(near, digits) + 0:.{digits}f}"
                text = text.rstrip("0").rstrip(".") if digits else text
                assert allows(text) == validator.is_valid(json.loads(text)), (schema, text)


class Order(BaseModel):
    reasoning: str
    count: int
    price: float
    is_paid: bool
    sizes: list[int]
    note: str | None


class LooseOrder(Order):
    shop: int | None = None


@pytest.mark.parametrize(("form", "version"), [(Order, 3), (Order, 4), (LooseOrder, 4)])
def test_an_ordinary_model_gets_a_remark_only_where_its_answer_meets_a_limit(form, version):
    found = narrowings(form.model_json_schema(), version)
    order = form(reasoning="a", count=3, price=1 / 3, is_paid=True, sizes=[10**12], note=None)
    assert describe_narrowings(found, {"text": order.model_dump_json()}) == ""
    cut = '{"count": 987654321098765}'
    for output in ({"text": cut}, {"text": "", "tool_calls": [{"arguments": cut}]}):
        assert Narrowing.INTEGER in describe_narrowings(found, output)
    assert bool(describe_narrowings(found, {"text": r'"caf\t"'})) == (version == 3)


def test_usual_schemas_get_the_grammar_of_version_4():
    for schema in (*SCHEMAS, PetVisit.model_json_schema()):
        assert narrowings(schema).isdisjoint(list(Narrowing)[:6]), schema
