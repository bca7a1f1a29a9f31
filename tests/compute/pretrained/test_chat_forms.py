"""The same chat gives the same tokens in every form, and turns of weight 0 are not learned."""

import csv
import json
from dataclasses import replace

import numpy as np
import pyarrow as pa
import pytest

from compute.contributor.data.task_rows import apply_features, choose_columns
from compute.exact.quantize import quantize
from compute.exact.token_rows import read_token_row
from compute.features.encoding import stamp_features
from compute.features.transform import inputs_of, transform
from compute.planning.tables import load_rows
from compute.planning.wishes import TaskWishes
from compute.pretrained.bases import open_base
from compute.sdk.learning import draft_task
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import DEFAULT_OPTIONS
from testnet.trials.preparation import prepare_training
from testnet.trials.request import TrainingRequest
from tests.compute.contributor.test_own_rows import hold
from tests.compute.pretrained.tiny import write_pretrained
from tests.compute.pretrained.tuning import chat, plan

PAIRS = [(f"Cafe\u0301?\n{number}", f" {number}.50") for number in range(8)]
TABLE = pa.table({"messages": [chat(*pair) for pair in PAIRS]})


def parts(text):
    return [{"type": "text", "text": line} for line in text.split("\n")]


FORMS = {
    "messages": lambda q, a: {"messages": chat(q, a)},
    "parts": lambda q, a: {"messages": chat(parts(q), a)},
    "sharegpt": lambda q, a: {
        "conversations": [{"from": "human", "value": q}, {"from": "gpt", "value": a}]
    },
    "alpaca": lambda q, a: {"instruction": q.split()[0], "input": q.split()[1], "output": a},
    "no-input": lambda q, a: {"instruction": q, "input": "", "output": a},
    "pair": lambda q, a: {"Prompt": q, "Completion": a},
    "lists": lambda q, a: {"prompt": chat(q), "completion": chat(q, a)[1:]},
}


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    return str(write_pretrained(tmp_path_factory.mktemp("chats") / "base"))


@pytest.fixture(scope="module")
def planned(base):
    return plan(base, TABLE)


def write(path, form, pairs=PAIRS):
    rows = [form(*pair) for pair in pairs]
    with path.open("w") as file:
        if path.suffix == ".csv":
            cells = [[c if isinstance(c, str) else json.dumps(c) for c in r.values()] for r in rows]
            csv.writer(file).writerows([rows[0], *cells])
        else:
            json.dump(rows, file, indent=1)
    return path


def contribute(features, table):
    chosen = table.select(choose_columns(table.column_names, "", features))
    return apply_features(features, chosen, lambda *_: "", is_protected=True, is_strict=True)


@pytest.mark.parametrize("ending", ["json", "csv"])
@pytest.mark.parametrize("form", FORMS)
async def test_every_form_gives_the_same_task_and_tokens(base, planned, tmp_path, form, ending):
    path, features = write(tmp_path / f"chats.{ending}", FORMS[form]), planned.features
    wishes = TaskWishes(base=base, protection="none")
    drafted = draft_task(path, "messages", wishes, test=path)
    assert replace(drafted.task, features=features.cid) == planned.task
    table = load_rows(path, DEFAULT_OPTIONS, features=features).table
    assert np.array_equal(transform(features, table), transform(features, TABLE))
    held = (await hold(path)).for_document(features, is_protected=False)
    assert np.array_equal(held.x, transform(features, TABLE))


@pytest.mark.parametrize(("text", "label"), [("prompt", "completion"), ("question", "answer")])
def test_two_columns_can_be_named(base, planned, tmp_path, text, label):
    path = write(tmp_path / "chats.csv", lambda q, a: {text: q, label: a})
    drafted = draft_task(
        path, label, TaskWishes(base=base, text=text, protection="none"), test=path
    )
    assert drafted.task.test_shard == planned.task.test_shard


@pytest.mark.parametrize("epsilon", [None, 8])
def test_the_sites_of_a_training_may_differ_in_form(base, planned, tmp_path, monkeypatch, epsilon):
    monkeypatch.setattr("compute.models.lora.family.check_trainable", lambda _: None)
    sites = tuple(
        write(tmp_path / f"{form}.csv", FORMS[form], [(form + q, a) for q, a in PAIRS])
        for form in ("sharegpt", "alpaca")
    )
    test = write(tmp_path / "test.json", FORMS["pair"])
    request = TrainingRequest(sites, "messages", TaskWishes(base=base, epsilon=epsilon), test=test)
    prepared = prepare_training(request, lambda _: None)
    assert (prepared.planned.rows, prepared.planned.task.test_shard) == (
        (8, 8),
        planned.task.test_shard,
    )


def test_a_turn_of_weight_0_is_only_context_but_version_1_learns_it(base, planned):
    turns, coder = chat("1+1?", "no", "Again", "2"), open_base(base).coder
    turns[1]["weight"] = 0
    new = planned.features
    old = stamp_features(replace(new, features=(replace(new.features[0], layout=None),)))
    for features, version, learned in ((new, 3, "2"), (old, 1, "no2")):
        (x,) = transform(features, pa.table({"messages": [turns]}))
        row = read_token_row(quantize(x), 1000)
        assert "no" in "".join(coder.decode_pieces(row.tokens))
        assert "".join(coder.decode_pieces(row.tokens[row.answers])) == learned
        assert features.version == version
        assert len(inputs_of(features).start_warnings) == (version == 1)


def test_system_and_history_come_first(planned):
    row = {"system": "s", "history": [["a", "b"]], "instruction": "c", "output": "d"}
    whole = {"messages": [{"role": "system", "content": "s"}, *chat(*"abcd")]}
    x, y = (transform(planned.features, pa.Table.from_pylist([own])) for own in (row, whole))
    assert np.array_equal(x, y)


@pytest.mark.parametrize(
    "odd",
    [{"weight": 0.5}, {"weight": "0"}, {"role": ["user"]}, {"content": [{"type": "image_url"}]},
     {"content": "\ud800"}, {"content": None}, {"tool_calls": [1]}],
)  # fmt: skip
def test_an_odd_chat_is_refused_and_changes_no_other_row_of_a_contributor(planned, odd):
    (question, answer), features = chat("a", "b"), planned.features
    columns = {"prompt": [PAIRS[0][0], None], "completion": [PAIRS[0][1], None]}
    table = pa.table(columns | {"messages": [None, json.dumps([question, answer | odd])]})
    with pytest.raises(Invalid, match=r"cell_unfit.*row 2"):
        transform(features, table)
    first, second = contribute(features, table).data.x
    assert np.array_equal(first, transform(features, TABLE)[0])
    assert not second.any()


def test_a_contributor_learns_only_the_label_that_it_allows(planned):
    names = ["messages", "prompt", "completion", "secret"]
    assert choose_columns(names, "completion", planned.features) == ["completion", "prompt"]
    with pytest.raises(Invalid, match="label_not_allowed"):
        choose_columns(names, "secret", planned.features)
