"""What could give other tokens in the next process is refused, or has no result."""

import json
from itertools import product

import minijinja
import pytest

from compute.batch.api import choose_model
from compute.batch.parts import RowResult, encode_results, encode_rows
from compute.pretrained.api import open_pretrained, pack_folder
from compute.pretrained.brought.repeatable import RepeatableCoder
from compute.pretrained.sealing import find_unrepeatable
from compute.verify.batch_audit import check_output
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.job_work import AuditPart
from p2p_aios.units import ZERO_HASH
from tests.compute.pretrained.test_brought import CHAT, OPTED_IN, answer, bring, chat, forge  # noqa: F401
from tests.compute.pretrained.tiny import BERT, change, write_pretrained

LOOKUPS = "{%% for n in range(3000) %%}{{ n if %s in {%s: n, 0: 0} }}{%% endfor %%}"
BY_CHANCE = [
    LOOKUPS % ("dict(a=1, b=2)", "dict(b=2, a=1)"),
    LOOKUPS % (f"{2**63}.0", 2**63),
]


def write_twins(folder, is_lowered_by_file):
    """An encoder with 64 spellings of one word, whose file and settings differ about case."""
    spellings = map("".join, product(*zip("abcdef", "ABCDEF", strict=True)))
    file = write_pretrained(folder, BERT | {"vocab_size": 258 + 64}) / "tokenizer.json"
    flags = dict.fromkeys(("single_word", "lstrip", "rstrip", "special"), False)
    added = json.loads(file.read_text())["added_tokens"] + [
        {"id": id, "content": content, "normalized": True, **flags}
        for id, content in enumerate(spellings, 258)
    ]
    normalizer = {"type": "BertNormalizer", "strip_accents": None, "lowercase": is_lowered_by_file}
    normalizer |= {"clean_text": False, "handle_chinese_chars": False}
    change(file, normalizer=normalizer, added_tokens=added)
    change(folder / "tokenizer_config.json", do_lower_case=not is_lowered_by_file)
    return folder


def check_nobody_answers(task, row, why):
    """A worker hands the part back, and a validator abstains over any result of an older one."""
    rows, output = encode_rows([json.dumps(row).encode()]), encode_results([RowResult(b"any")])
    asked = AuditPart(
        EnginePart(task.spec, 1, ZERO_HASH, 0), cid_of(output), ZERO_HASH, OPTED_IN, 600
    )
    for attempt in (
        lambda: answer(task, [row]),
        lambda: check_output(asked, (rows, *task.blobs, output)),
    ):
        with pytest.raises(Unavailable, match=why) as refusal:
            attempt()
        assert refusal.value.has(Trait.UNFIT)


def test_added_tokens_that_were_equal_at_loading_are_refused_by_all(tmp_path, monkeypatch):
    folder = write_twins(tmp_path, is_lowered_by_file=True)
    found = {open_pretrained(folder).coder.encode_prompt("abcdef")[1] for _ in range(12)}
    assert len(found) > 1
    with pytest.raises(Invalid, match="two added tokens equal"):
        pack_folder(open_pretrained(folder))
    monkeypatch.setattr(RepeatableCoder, "_check_tokens", lambda _: None)  # Only of the buyer.
    task = bring(choose_model("embed", folder))
    check_nobody_answers(task, {"text": "abcdef"}, "two added tokens equal")


def test_added_tokens_that_only_the_settings_make_equal_have_one_reading(tmp_path):
    folder = write_twins(tmp_path, is_lowered_by_file=False)
    found = {open_pretrained(folder).coder.encode_prompt("abcdef")[1] for _ in range(12)}
    assert found == {258}


def test_an_added_token_of_which_nothing_is_left_is_refused(tmp_path):
    file = write_twins(tmp_path, is_lowered_by_file=False) / "tokenizer.json"
    change(file, normalizer={"type": "Replace", "pattern": {"String": "abcdef"}, "content": ""})
    with pytest.raises(Invalid, match="leaves nothing of an added token"):
        pack_folder(open_pretrained(tmp_path))


@pytest.mark.parametrize("source", BY_CHANCE)
def test_a_template_that_can_see_hash_seeds_is_refused_by_all(chat, tmp_path, source):  # noqa: F811
    assert minijinja.render_str(source) != minijinja.render_str(source)
    change(write_pretrained(tmp_path) / "tokenizer_config.json", chat_template=source)
    with pytest.raises(Invalid, match="a dict whose key"):
        pack_folder(open_pretrained(tmp_path))
    task = forge(chat, "tokenizer_config.json", chat_template=source)
    check_nobody_answers(task, CHAT, "a dict whose key")


@pytest.mark.parametrize(
    "source",
    [
        "{{ {k: 1} }}",
        "{{{k: 1}}}",
        "{% set d = {'a': [1, {'b': 2}], k: 1} %}{{ d }}",
        "{{ {'a' if x else k: 1} }}",
        "{{ {1e30: 1} }}",
        "{{ '}}' ~ {k: 1} }}",
        r"{{ '\'}}\\' ~ {k: 1} }}",
        "{{ '{#' }}{{ {k: 1} }}{{ '#}' }}",
        "{# {{ ' #}{{ {k: 1} }}'",
        "{% raw %}{#{%- endraw +%}{{ {k: 1} }}#}",
        "{% raw %}{%\vendraw %}{#{% endraw %}{{ {k: 1} }}#}",
        "{{ 1.1 ** 0.3 }}",
    ],
)
def test_no_syntax_hides_what_can_vary(source):
    assert minijinja.render_str(source, k="a")
    assert find_unrepeatable(source)


def test_usual_dicts_and_all_that_is_no_code_may_stay():
    source = """{k: 1} ** {# {{ {k: 1} }} #}{% raw %}{{ {k: 1} }}{% endraw %}{{ "{k: 2 ** 2}" }}
    {%- set d = {'a': {"b": [k, k][0:1]}, 2: dict(**{}), 'c': (k, k),} -%}{{d}}{k, k}"""
    assert minijinja.render_str(source, k="a")
    assert find_unrepeatable(source) is None


def test_the_sign_of_a_nan_gives_no_result(chat):  # noqa: F811
    source = "{% set vast = 1e308 * (9 + messages | length) %}{{ vast - vast < 0 }}"
    task = forge(chat, "tokenizer_config.json", chat_template=source)
    check_nobody_answers(task, CHAT, "calculates a NaN")


def test_a_value_that_is_too_deep_to_print_gives_no_result(chat):  # noqa: F811
    """Newer versions of Python print it, and older ones would write `<unprintable>`."""
    nested = (
        "{% set n = namespace(v=1) %}{% for _ in range(400) %}{% set n.v = [n.v] %}{% endfor %}"
    )
    source = nested + "{{ (messages[0].get(1, n.v) | string).count('[') }}"
    task = forge(chat, "tokenizer_config.json", chat_template=source)
    plain = forge(chat, "tokenizer_config.json", chat_template="400")
    assert answer(task, [CHAT]) == answer(plain, [CHAT])


def test_a_pattern_without_memory_is_no_fault_of_the_row(chat):  # noqa: F811
    """Each letter leaves Oniguruma hundreds of places to go back to."""
    step = {"type": "Replace", "pattern": {"Regex": "(?:a" + "(|b)" * 200 + ")*"}, "content": ""}
    task = forge(chat, "tokenizer.json", normalizer=step)
    with pytest.raises(Unavailable, match="MemoryError"):
        answer(task, [{"messages": [{"role": "user", "content": "a" * 200_000}]}])
