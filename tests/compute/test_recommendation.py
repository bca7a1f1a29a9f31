"""From users and items to rows, a task, a contributor's data, and a ranking."""

from dataclasses import replace
from functools import partial

import numpy as np
import pyarrow as pa
import pyarrow.csv
import pytest
import trio

from compute.contributor.api import read_test_rows
from compute.contributor.data.tables import BATCH_ROWS
from compute.exact.quantize import ONE
from compute.exact.top_items import TOP, count_hits, order_unknown
from compute.export.descriptions import metric_values
from compute.export.model import AllowedFamily, TrainedModel
from compute.export.recommending import Recommender, is_recommender
from compute.export.scoring import score_table
from compute.features.document import BasketFeature
from compute.features.encoding import (
    decode_features,
    encode_features,
    format_features,
    numbered_features,
)
from compute.features.transform import transform_labelled
from compute.planning.split import hold_back
from compute.planning.steps import plan_task
from compute.planning.taskfile import read_task
from compute.planning.wishes import TaskWishes
from compute.sdk.learning import write_task
from p2p_aios.errors import Invalid
from p2p_aios.tables.reader import read_table
from p2p_aios.types.model import ModelKind, ModelSpec
from p2p_aios.types.protection import NO_PROTECTION
from testnet.lab.bench.learning.recommend import score_baselines
from testnet.trials.preparation import prepare_training
from testnet.trials.request import TrainingRequest
from tests.compute.contributor.test_own_rows import check_same, hold
from tests.compute.features.shopping import GROCERIES, purchases
from tests.pump.datasets import pump

PER_USER = TaskWishes(per="user")
BY_BIAS = TrainedModel(
    GROCERIES,
    AllowedFamily(ModelSpec(ModelKind.LINEAR, (3, 3))),
    np.array([0] * 9 + [0, 0, ONE], np.int32),
)
"""It ranks milk first. Bread and jam are equal."""


def table_of(*pairs):
    return pa.Table.from_pylist([{"User": user, "Item": item} for user, item in pairs])


def test_each_item_of_a_user_is_held_out_in_turn():
    table = table_of(
        *(("aB1", "milk"), ("Ab1", "jam"), (" aB\uff11", "Bread "), ("aB1", "MILK")),
        *(("c", "jam"), ("c", "caviar"), ("?", "jam"), ("?", "milk"), ("Ab1", None)),
    )
    rows = transform_labelled(GROCERIES, table)
    assert (rows.x.tolist(), rows.y.tolist()) == ([[0, 0, 1], [1, 0, 0], [0, 0, 0]], [0, 2, 1])
    assert (rows.unlabelled, rows.unlisted) == (6, 1)
    scored = score_table(BY_BIAS, table)
    assert (scored.rows, metric_values(scored.metrics)["hit_rate_5"]) == (4, 0.75)


@pytest.mark.parametrize("pairs", [[("a", "jam"), ("b", "milk")], [("a", None)]])
def test_a_table_needs_a_user_with_two_items(pairs):
    with pytest.raises(Invalid, match="label_unfit"):
        transform_labelled(GROCERIES, table_of(*pairs))


@pytest.mark.parametrize("sizes", [(4,), (3, 3)])
def test_a_basket_has_the_classes_and_stands_alone(sizes):
    features = tuple(BasketFeature(f"user {n}", size) for n, size in enumerate(sizes))
    with pytest.raises(Invalid, match="features_malformed"):
        decode_features(encode_features(replace(GROCERIES, features=features)))


def test_nothing_public_depends_on_the_names_of_users():
    table = purchases(60)
    renamed = table.set_column(0, "user", pa.array([n[::-1] for n in table["user"].to_pylist()]))
    one, other = (plan_task(rows, rows, "item", [180], PER_USER) for rows in (table, renamed))
    assert (one.task, one.uploads) == (other.task, other.uploads)
    assert one.task.protection == NO_PROTECTION


def test_an_item_of_few_users_is_not_listed():
    rare = pa.table({"user": ["customer-1"] * 9, "item": ["rare"] * 9})
    table = pa.concat_tables([purchases(200), rare])
    assert "rare" not in plan_task(table, table, "item", [99], PER_USER).features.label.classes


@pytest.mark.parametrize(
    ("wishes", "code"),
    [
        ({"protection": "epsilon=8"}, "protection_impossible"),
        ({"groups": ["sex"]}, "wish_malformed: --group "),
        ({"module": "nets:Net"}, "wish_malformed"),
        ({"per": "Item"}, "wish_malformed"),
        ({"per": "buyer"}, "column_missing"),
        ({"category_rows": 1000}, "label_unfit"),
    ],
)
def test_what_cannot_work_is_refused(wishes, code):
    table = purchases(60)
    with pytest.raises(Invalid, match=code):
        plan_task(table, table, "item", [180], replace(PER_USER, **wishes))


def test_a_task_file_is_the_planned_task(tmp_path):
    table, file = purchases(100), tmp_path / "task.toml"
    rest, held = hold_back(table, "item", per="user")
    write_task(file, rest, "item", replace(PER_USER, protection="none"), test=held)
    assert (len(held), {*rest["user"].to_pylist()} & {*held["user"].to_pylist()}) == (60, set())
    assert read_task(file).task == plan_task(held, held, "item", [len(rest)], PER_USER).task
    file.write_text(file.read_text().replace('protection = "none"', 'protection = "default"'))
    with pytest.raises(Invalid, match="protection_impossible"):
        read_task(file)


def test_users_are_neither_divided_nor_mixed_with_those_of_another_table():
    for tables, count in (((purchases(100),), 4), ((purchases(50), purchases(50, 1)), None)):
        request = TrainingRequest(tables, "item", PER_USER, contributors=count)
        prepared = prepare_training(request, lambda _: None)
        for table in (prepared.test, *(part.table for part in prepared.parts)):
            assert (transform_labelled(prepared.planned.features, table).x.sum(axis=1) == 2).all()


@pytest.mark.slow
async def test_a_contributor_reads_tables_and_datasets_but_promises_no_protection(tmp_path):
    table, path = purchases(BATCH_ROWS // 2), tmp_path / "purchases.csv"
    features = plan_task(table, table, "item", [len(table)], PER_USER).features
    pyarrow.csv.write_csv(table, path)
    pump(path, tmp_path / "dataset")
    for own in (await hold(path, label="item"), await hold(tmp_path / "dataset")):
        read = partial(own.for_document, features, is_protected=False)
        check_same(await trio.to_thread.run_sync(read), transform_labelled(features, table))
        with pytest.raises(Invalid, match="protection_impossible"):
            own.for_document(features, is_protected=True)


def test_a_ranking_has_the_other_items_and_breaks_ties_by_their_order():
    recommender = Recommender(BY_BIAS)
    assert recommender.known(recommender.encode(["Milk", "bread", "milk"])) == ("bread", "milk")
    assert [item for item, _ in recommender.recommend([])] == ["milk", "bread", "jam"]
    assert recommender.recommend(["milk"], 1) == [("bread", 0.5)]
    assert recommender.recommend(recommender.items) == []
    with pytest.raises(Invalid, match=r"unknown_item: .* know 'tea';"):
        recommender.encode(["jam", "tea", "rum"])


def test_any_row_has_a_ranking():
    row = np.array([-(2**31), 0, 2**31 - 1], np.int32)
    (logits,) = BY_BIAS.family.outputs(np.full(12, -(2**31), np.int32), row[np.newaxis])
    assert Recommender(BY_BIAS).rank(row, logits, 5) == [("jam", 1.0)]


def test_hits_are_counted_as_items_are_ranked():
    chance = np.random.default_rng(0)
    x, logits = (chance.random((300, 12)) < 0.2), chance.choice([-(2**31), 0, 7], (300, 12))
    x, logits, held = x.astype(np.int32), logits.astype(np.int32), chance.integers(12, size=300)
    firsts = (order_unknown(*both)[:TOP] for both in zip(x, logits, strict=True))
    assert count_hits(x, logits, held) == sum(map(np.isin, held, firsts))


def test_a_model_either_recommends_or_predicts():
    plain = replace(BY_BIAS, features=numbered_features(3, 3))
    assert (is_recommender(BY_BIAS), is_recommender(plain)) == (True, False)
    for misuse in (partial(Recommender, plain), partial(BY_BIAS.decide, purchases(2))):
        with pytest.raises(Invalid, match="recommender_misfit"):
            misuse()


def test_an_examiner_offers_no_rows_for_it(tmp_path):
    (tmp_path / "f.json").write_bytes(format_features(GROCERIES))
    with pytest.raises(Invalid, match="recommender_misfit"):
        read_test_rows(None, None, tmp_path / "f.json", 12)


def test_the_baselines_on_the_microsoft_web_data(shared):
    tables = (read_table(shared / "data/msweb" / name) for name in ("train.csv", "test.csv"))
    assert score_baselines(*tables) == pytest.approx((46.6, 65.3), abs=0.05)
