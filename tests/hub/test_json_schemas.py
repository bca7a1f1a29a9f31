"""Which schemas are refused, and which texts the others allow."""

import json
from functools import reduce

import pytest

from compute.answers.engine import skills_of
from compute.answers.grammar import TokenGrammar, json_rule
from compute.answers.json_schemas import count_parts, read_schema
from compute.answers.skills import TEXT, array, record
from compute.pretrained.bases import open_base
from p2p_aios.errors import Invalid
from tests.compute.pretrained.tiny import END, LLAMA, write_pretrained
from tests.hub.schema_cases import DIGIT, FLAG, validate

NUMBER, WHOLE = {"type": "number"}, {"type": "integer"}


@pytest.fixture(scope="module")
def model(tmp_path_factory):
    return open_base(str(write_pretrained(tmp_path_factory.mktemp("decoder"))))


def compiled(model, schema, version=4):
    rule = json_rule(read_schema(schema, "schema"), version)
    return TokenGrammar(model.coder, LLAMA["vocab_size"], f"start: {rule}")


def is_allowed(model, schema, text, version=4):
    grammar = compiled(model, schema, version)
    for token in model.coder.encode_prompt(text)[1:-1]:
        if not grammar.allowed[token]:
            return False
        grammar.take(token)
    return grammar.allowed[END]


def chained(length, wrap):
    definitions = {str(n): wrap({"$ref": f"#/$defs/{n + 1}"}) for n in range(length)}
    return {"$ref": "#/$defs/0", "$defs": definitions | {str(length): FLAG}}


def test_a_schema_keeps_its_order_and_is_read_again_as_the_same():
    text = read_schema({"properties": {"z": {}, "é": {}}, "x-note": 1}, "schema")
    assert text == '{"properties":{"z":{},"é":{}},"x-note":1}' == read_schema(text, "schema")
    assert count_parts(text) == 4


@pytest.mark.parametrize(
    ("schema", "why"),
    [
        ("{}\nother: /.*/", "valid JSON object"),
        ('{"type": "null", "type": "string"}', "valid JSON object"),
        ('{"minimum": 1e999}', "valid JSON object"),
        ('{"const": "\\ud800"}', "valid JSON object"),
        (True, "valid JSON object"),
        ({"title": 50_000 * "a"}, "bytes"),
        (reduce(lambda inner, _: array(inner), range(70), FLAG), "levels"),
        ({"x-guidance": {"lenient": True}}, "x-guidance"),
        ({"$ref": "other.json#/a"}, "into the schema itself"),
        (array({"$id": "other.json"}), "id` is not supported"),
        ({"$ref": "#/$defs/a"}, "points at nothing"),
        ({"not": TEXT}, "`not`"),
        ({"minimum": "1"}, "wrong type"),
        ({"type": "text"}, "`type`"),
        ({"required": [1]}, "`required`"),
        ({"maxLength": -1}, "`maxLength`"),
        ({"format": "colour"}, "`format`"),
        ({"pattern": "(?=a)"}, "look ahead"),
        ({"const": 2**53 + 1}, "within"),
        ({"minimum": 1e300}, "within"),
        ({"multipleOf": 999_983}, "`multipleOf`"),
        ({"allOf": [{"multipleOf": 1e-6}, {"multipleOf": 4295}]}, "same `multipleOf`"),
        ({"oneOf": [WHOLE, NUMBER]}, "`oneOf`"),
        ({"oneOf": [record({"a": FLAG}), record({"b": FLAG}, [])]}, "`oneOf`"),
        (array(TEXT) | {"uniqueItems": True}, "`uniqueItems`"),
        ({"minProperties": 2}, "`minProperties`"),
        ({"minItems": 10**9}, "`minItems`"),
        ({"$ref": "#"}, "no value fits"),
        (record({"self": {"$ref": "#"}}), "no value fits"),
        ({"enum": []}, "no value fits"),
        (chained(900, lambda link: link), "levels"),
        (chained(25, lambda link: record(dict.fromkeys("ab", link | record({})))), "too costly"),
        ({"allOf": 20 * [{"anyOf": [TEXT, FLAG]}]}, "too costly"),
        ({"anyOf": 2000 * [WHOLE]}, "too costly"),
    ],
)
def test_a_schema_is_refused_before_it_is_compiled(schema, why):
    with pytest.raises(Invalid, match=f"schema_unsupported.*{why}") as refusal:
        read_schema(schema, "format")
    assert refusal.value.details == {"param": "format"}


@pytest.mark.parametrize(
    ("schema", "why"),
    [
        (DIGIT | {"minimum": 10}, "cannot be followed"),
        ({"allOf": [TEXT, FLAG]}, "cannot be followed"),
        ({"enum": [-40, -40.0]}, "cannot be followed"),
        (TEXT | {"pattern": "(a"}, "`pattern`.*unclosed group"),
    ],
)
def test_a_schema_is_refused_before_the_first_token(model, schema, why):
    with pytest.raises(Invalid, match=f"schema_unsupported.*{why}"):
        compiled(model, schema)


@pytest.mark.parametrize(
    ("schema", "allowed", "forbidden"),
    [
        (NUMBER | {"exclusiveMaximum": 1}, "0.999", "0.99999999999999999999"),
        (NUMBER | {"exclusiveMinimum": 0}, "0.001", "1e-999"),
        (WHOLE, str(2**53 - 1), str(2**53 + 1)),
        (WHOLE | {"format": "int32"}, "-7", str(2**31)),
        (TEXT | {"format": "date"}, '"2024-02-29"', '"2100-02-29"'),
        (TEXT | {"pattern": r"^\W[^\d]$"}, '"-é"', '"éé"'),
        (TEXT | {"pattern": r"^(?!^[-+.]*$)[+-]?0*\d*\.?\d*$"}, '"-1.50"', '"-."'),
        (array({"$ref": "#", "type": "array"}), "[[[]]]", "[[1]]"),
        (TEXT, '"<|end|"', '"<|start|>"'),
        (array(FLAG), "[\n  true, false\n]", "[\n\n]"),
        (array(FLAG) | {"maxItems": 10**9}, "[true]", json.dumps(513 * [True])),
        (record({"z": DIGIT, "a": DIGIT}), '{"z":1,"a":1}', '{"z":1,"z":1}'),
        (record({"z": DIGIT, "a": DIGIT}, ["a", "z"]), '{"z":1,"a":1}', '{"a":1,"z":1}'),
        (record(dict.fromkeys("zoa", DIGIT), ["a", "z"]), '{"z":1,"a":1}', '{"a":1,"z":1}'),
        (record({"a": DIGIT}), '{"a":1}', '{"a":1,"b":2}'),
        (
            record({"a": DIGIT}) | {"additionalProperties": True},
            '{"a":1,"b":[]}',
            r'{"a":1,"\u0061":[]}',
        ),
    ],
    ids=lambda value: str(value)[:20],
)
@pytest.mark.parametrize("version", [3, 4])
def test_only_what_every_reader_accepts_can_be_written(model, schema, allowed, forbidden, version):
    validate(allowed, schema)
    assert is_allowed(model, schema, allowed, version)
    assert not is_allowed(model, schema, forbidden, version)


def test_the_schemas_of_skills_are_supported(model):
    for skill in skills_of(model.base, 3).values():
        compiled(model, skill.input_schema)
        compiled(model, skill.output_schema)
