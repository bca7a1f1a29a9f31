"""The operators for texts, beside ONNX Runtime and RE2."""

import random
from itertools import product
from typing import Any, get_args
from unicodedata import ucd_3_2_0

import numpy as np
import pytest

from compute.exact.graph.form import Cost, Graph, Node
from compute.exact.graph.loops import reference
from compute.exact.graph.operators.texts import TokenPattern
from compute.exact.graph.program import Program
from compute.exact.graph.tables.letter_case import change_case
from compute.export.spellings import spelling_pattern
from p2p_aios.errors import Invalid
from tests.graphs.beside_runtime import by_row, compare_node, load, node_model

TEXTS = np.array(
    [
        ["The", "the"],
        ["Grüße aus KÖLN", "İstanbul ΟΔΟΣ ᾀ ǆ"],
        ["", "?!"],
        ["a_b 12 c\vd\ne\xa0f\x1cg", "THE"],
        ["long text " * 40, "日本語 😀 ٣"],
    ],
    object,
)


@pytest.mark.parametrize("locale", ["C", "C.UTF-8"])
@pytest.mark.parametrize("case", ["NONE", "LOWER", "UPPER"])
def test_case_and_stop_words(locale: str, case: str) -> None:
    for words, is_sensitive in product((None, ["The", "grüße aus köln"]), (0, 1)):
        options = {"stopwords": words, "is_case_sensitive": is_sensitive, "locale": locale}
        compare_node("StringNormalizer", TEXTS, case_change_action=case, **options)


@pytest.mark.parametrize("case", ["lower", "upper"])
def test_the_fixed_tables_are_those_of_unicode(case: str) -> None:
    change = getattr(str, case)
    letters = [letter for letter in map(chr, range(0x20000)) if len(change(letter)) == 1]
    changed = zip(letters, change_case(letters, case.upper(), False), strict=True)
    differing = {ord(letter): own == letter for letter, own in changed if own != change(letter)}
    # Unicode 16 has added 27 pairs, which the tables of Unicode 14 leave alone.
    assert list(differing.values()) == [True] * 27


@pytest.mark.parametrize(("pattern", "least"), [*product(get_args(TokenPattern), [1]), (r"\S+", 3)])
def test_tokens(pattern: str, least: int) -> None:
    compare_node("Tokenizer", TEXTS, tokenexp=pattern, mark=0, mincharnum=least, pad_value="#")


@pytest.mark.parametrize("mode", ["TF", "IDF", "TFIDF"])
@pytest.mark.parametrize(("least", "most", "skips"), [(1, 1, 2), (1, 3, 0), (2, 3, 2), (2, 2, 99)])
def test_n_grams(mode: str, least: int, most: int, skips: int) -> None:
    for shape in ((2, 9), (7,), (1, 2), (1, 0)):
        compare_node(
            "TfIdfVectorizer",
            np.random.default_rng(0).integers(0, 3, (9, *shape)),
            mode=mode,
            min_gram_length=least,
            max_gram_length=most,
            max_skip_count=skips,
            pool_int64s=[0, 2, 0, 1, 2, 2, 1, 0, 2],
            ngram_counts=[0, 2, 6],
            ngram_indexes=[3, 1, 4, 0, 2],
            weights=[0.1, 0.2, 0.3, 0.4, 0.5],
        )


def random_pattern(chance: random.Random, depth: int) -> str:
    atoms = ["a", "é", ".", "[^a]", "[a-é]", "[]a-]", r"\w", r"[\s\d]", r"\-", r"\x{e9}", "()"]
    if depth:
        parts = [random_pattern(chance, depth - 1) for _ in range(2)]
        atoms = [form.format(*parts) for form in ("({}{})", "(?:{}|{})", "({}{}|)")]
    return chance.choice(atoms) + chance.choice(["", "", "", "*", "+", "?"])


def test_random_patterns_match_what_re2_does() -> None:
    texts = ["".join(text) for size in range(5) for text in product("aé-\n", repeat=size)]
    for seed in range(80):
        pattern = random_pattern(random.Random(seed), seed % 4)
        compare_node("RegexFullMatch", np.array([texts], object), pattern=pattern)


@pytest.mark.parametrize("category", ["Große Straße", "-1.50", "0", "", "Köln (Süd)", "℃"])
def test_the_patterns_of_our_own_files(category: str) -> None:
    decomposed = ucd_3_2_0.normalize("NFD", category)
    texts = [category, f" {category.upper()}\t", decomposed, f"{category}0", "other"]
    pattern = spelling_pattern(category)
    compare_node("RegexFullMatch", np.array(texts, object)[:, None], pattern=pattern)


def test_a_pattern_never_backtracks() -> None:
    x = np.array([["a" * 1000]], object)
    (row,) = by_row(load(node_model("RegexFullMatch", x, pattern="(a*)*(a|aa)+b")), x)
    assert row.outputs[0].tolist() == [False]


@pytest.mark.parametrize(
    "pattern",
    [
        "a{2}",
        "^a",
        "(?i)a",
        r"\pL",
        r"\1",
        "a**",
        "(a",
        "a)",
        "[a",
        "[a-",
        "[z-a]",
        "[[:alpha:]]",
        "\\",
        "(" * 40 + ")" * 40,
    ],
)
def test_other_patterns_are_refused(pattern: str) -> None:
    with pytest.raises(Invalid, match="only short patterns"):
        load(node_model("RegexFullMatch", TEXTS, pattern=pattern))


@pytest.mark.parametrize(
    ("operator", "attributes"),
    [
        ("StringNormalizer", {"locale": "tr_TR.UTF-8"}),
        ("Tokenizer", {"tokenexp": "(a+)+b", "mark": 0, "mincharnum": 1, "pad_value": "#"}),
    ],
)
def test_unknown_options_are_named(operator: str, attributes: dict[str, Any]) -> None:
    with pytest.raises(Invalid, match=next(iter(attributes))) as refusal:
        load(node_model(operator, TEXTS, **attributes))
    assert refusal.value.code == "graph_unsupported"


def test_joined_texts() -> None:
    compare_node("StringConcat", TEXTS, TEXTS[:, :, None])


def test_a_text_that_doubles_meets_the_ceiling() -> None:
    nodes = tuple(Node("StringConcat", (at, at)) for at in range(60))
    outcomes = Program(Graph(1, (), nodes, (60,)), reference).run([TEXTS], Cost(1 << 39, 1 << 20))
    assert {it.fault and it.fault.code for it in outcomes} == {"row_too_costly"}
