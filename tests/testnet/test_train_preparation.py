"""`aios testnet train` refuses bad input before any process starts."""

from dataclasses import replace

import numpy as np
import pyarrow as pa
import pyarrow.csv
import pytest

from compute.features.encoding import numbered_features
from compute.features.transform import transform
from compute.models.local_data import read_prepared
from compute.planning.wishes import TaskWishes
from p2p_aios.errors import Invalid
from p2p_aios.node.identity import load_genesis
from testnet.folder.layout import layout_at
from testnet.trials.preparation import prepare_training
from testnet.trials.request import TrainingRequest
from testnet.trials.training_network import create_network

ROWS = pa.table(
    {
        "age": [20 + row * 7 % 31 for row in range(60)],
        "town": ["Oslo", "Bergen", "Bodø"] * 20,
        "plan": ["free", "paid"] * 30,
    }
)


@pytest.fixture
def saved(tmp_path):
    def save(name, table=ROWS):
        pyarrow.csv.write_csv(table, tmp_path / name)
        return tmp_path / name

    return save


def older(years, times=1):
    """Rows that are not those of ROWS."""
    ages = pa.array(np.array(ROWS["age"]) + years)
    return pa.concat_tables([ROWS.set_column(0, "age", ages)] * times)


def prepare(*tables, tell=lambda _: None, **options):
    return prepare_training(TrainingRequest(tables, "plan", TaskWishes(), **options), tell)


def refusal(*tables, **options):
    with pytest.raises(Invalid) as caught:
        prepare(*tables, **options)
    return caught.value


@pytest.mark.parametrize("column", ["plan", "town"])
@pytest.mark.parametrize("is_test", [False, True])
def test_a_file_without_the_label_or_a_feature_is_named(saved, column, is_test):
    whole, lacking = saved("a.csv"), saved("b.csv", ROWS.drop([column]))
    fault = refusal(whole, test=lacking) if is_test else refusal(whole, lacking)
    assert fault.code == ("unknown_column" if column == "plan" else "column_missing")
    assert "b.csv" in fault.message
    assert column in fault.message


def test_a_column_that_the_first_file_lacks_is_left_out_with_a_note(saved):
    news, wider = [], ROWS.append_column("height", ROWS["age"])
    prepared = prepare(saved("a.csv"), saved("b.csv", wider), tell=news.append)
    assert [feature.name for feature in prepared.planned.features.features] == ["age", "town"]
    assert any("b.csv: left out" in step.text and "height" in step.text for step in news)


@pytest.mark.parametrize("may_replace", [False, True])
def test_a_folder_with_other_files_is_refused_and_stays(saved, tmp_path, may_replace):
    table = saved("a.csv")
    content = table.read_bytes()
    assert refusal(table, out=tmp_path, may_replace=may_replace).code == "model_folder_taken"
    assert (list(tmp_path.iterdir()), table.read_bytes()) == ([table], content)


def test_contributors_divide_only_a_single_file(saved):
    first, second = saved("a.csv"), saved("b.csv")
    fault = refusal(first, second, contributors=3)
    assert (fault.code, "--contributors" in fault.message) == ("wish_malformed", True)
    assert prepare(first, contributors=3).planned.rows == (15, 15, 15)


def test_the_order_of_columns_does_not_change_the_task(saved):
    plain = prepare(saved("a.csv"), saved("b.csv")).planned
    mixed = prepare(
        saved("c.csv", ROWS.select(["plan", "town", "age"])),
        saved("d.csv", ROWS.select(["town", "age", "plan"])),
    ).planned
    assert (mixed.task, mixed.uploads) == (plain.task, plain.uploads)


def test_contributors_get_finished_rows_if_the_model_takes_columns_by_their_order(tmp_path):
    x, y = np.linspace(0, 1, 240).reshape(60, 4), np.arange(60) % 2
    np.savez(tmp_path / "images.npz", x=x, y=y)
    request = TrainingRequest((tmp_path / "images.npz",), "y", TaskWishes())
    prepared, features = prepare_training(request, lambda _: None), numbered_features(4, 2)
    content = replace(prepared.planned.content, features=features)
    prepared = replace(prepared, planned=replace(prepared.planned, content=content))
    layout = layout_at(tmp_path / "net")
    (worker,) = create_network(layout, prepared).workers
    rows, made_with = read_prepared(layout.worker_table(worker.name))
    assert (rows.x.shape, made_with) == ((prepared.planned.rows[0], 4), features.cid)


@pytest.mark.parametrize(
    "wishes", [{"masked": True}, {"epsilon": 1}, {"masked": True, "epsilon": 1}]
)
def test_a_private_task_has_nothing_of_the_contributors_rows(saved, wishes):
    def plan(table, test):
        tables = (saved("a.csv", table), saved("b.csv", sites), saved("c.csv", older(0.2, 4)))
        request = TrainingRequest(tables, "plan", TaskWishes(**wishes), test=test)
        return prepare_training(request, lambda _: None).planned

    sites, own, public = older(0.1, 4), older(0.3, 4)[2:], saved("public.csv")
    odd = pa.table({"age": [999.0, 1], "town": ["Secret"] * 2, "plan": ["secret", None]})
    usual, other = plan(own, public), plan(pa.concat_tables([odd, own]), public)
    assert (usual.task, usual.rows, usual.uploads) == (other.task, other.rows, other.uploads)
    with pytest.raises(Invalid, match="may become public with --test"):
        plan(sites, None)
    with pytest.raises(Invalid, match="cannot be a contributor's table"):
        plan(ROWS, public)
    with pytest.raises(Invalid, match=r"59 of 60 rows of .*public.csv are in .*a.csv"):
        plan(ROWS[1:].sort_by("age").select(["plan", "age", "town"]), public)
    if "epsilon" in wishes:
        with pytest.raises(Invalid, match=r"b.csv repeats .*a.csv"):
            plan(sites.sort_by("age"), public)


def test_a_private_task_names_the_columns_and_labels_that_the_public_table_lacks(saved):
    news, site = [], ROWS.set_column(2, "plan", pa.array(["0", "1"] * 30))
    public = saved("public.csv", ROWS.drop(["town"]))
    wishes = TaskWishes(epsilon=1, accept="plan")
    request = TrainingRequest((saved("a.csv", site),), "plan", wishes, test=public)
    prepare_training(request, news.append)
    told = "\n".join(each.text for each in news)
    assert f"a.csv: left out, because not in {public}: 'town'" in told
    assert "a.csv: 60 of 60 rows have no label that the test table has" in told


def test_twenty_masked_contributors_get_five_groups_and_a_robust_rule(saved):
    news, wishes = [], TaskWishes(masked=True, epsilon=1)
    table = saved("all.csv", pa.concat_tables([ROWS] * 20))
    request = TrainingRequest((table,), "plan", wishes, test=saved("public.csv"), contributors=20)
    prepare_training(request, news.append)
    told = "\n".join(each.text for each in news)
    assert "only the sums of 5 groups of 4" in told
    assert "1 colluder and 1 drop-out in a group, and 2 hostile contributors" in told


def test_with_an_epsilon_only_the_public_table_says_how_cells_are_read(tmp_path):
    def write(name, *days):
        rows = [f"{n},5;{day};{'ab'[n % 2]}" for n, day in enumerate(days)]
        (tmp_path / name).write_text("\n".join(["size;day;plan", *rows]))
        return tmp_path / name

    def inputs(site):
        request = TrainingRequest((site,), "plan", TaskWishes(epsilon=1), test=public)
        prepared = prepare_training(request, news.append)
        return transform(prepared.planned.features, prepared.parts[0].table[:8])

    news = []
    public = write("public.csv", *(f"{day}/0{1 + day % 2}/2024" for day in range(10, 28)))
    site = write("site.csv", *["02/01/2024"] * 9)
    (tmp_path / "clean.csv").write_text("size;day;plan\n0,5;2024-01-02;a\n")
    assert (inputs(site)[0] == inputs(tmp_path / "clean.csv")[0]).all()
    assert len(np.unique(inputs(site), axis=0)) == 8
    other = write("other.csv", *["02/01/2024"] * 8, "01/13/2024")
    assert (inputs(other) == inputs(site)).all()
    assert any("other.csv, line 10, column 'day': this is no date" in each.text for each in news)
    assert not any("misread" in each.text and "site.csv" in each.text for each in news)
    (tmp_path / "dots.csv").write_text("size,day,plan\n1.125,2024-01-02,a\n0.5,2024-01-02,b\n")
    inputs(tmp_path / "dots.csv")
    assert any("dots.csv: numbers or dates in 'size' are written" in each.text for each in news)


def test_only_a_light_training_on_one_validator_gets_the_quickest_blocks(saved, tmp_path):
    def interval_ms(name, prepared):
        create_network(layout := layout_at(tmp_path / name), prepared)
        return load_genesis(layout.genesis_file).params.block_interval_ms

    light = prepare(saved("a.csv"))
    heavy = replace(light, planned=replace(light.planned, rows=(10**8,)))
    shared = replace(light, request=replace(light.request, validators=2))
    assert [*map(interval_ms, "abc", (light, heavy, shared))] == [50, 100, 200]
