"""Before a training, the tables are searched for copied rows, and for other units and codes."""

from itertools import combinations

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest

from compute.features.overlap import has_copies, hash_rows
from compute.planning.checks import check_copies
from compute.planning.comparison import compare_sites
from compute.planning.reading import read_tables
from compute.planning.tables import load_rows
from compute.planning.wishes import TaskWishes
from compute.sdk.learning import draft_task
from p2p_aios.cli.learn.options import parse_wishes
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import DEFAULT_OPTIONS
from testnet.trials.network import (
    note,
)
from testnet.trials.preparation import prepare_training
from testnet.trials.request import TrainingRequest
from tests.compute.features.samples import fit_features

LABELS = {"bank": "y", "crash": "dead", "heart": "disease", "housing": "median_house_value"}


def clinic(seed, rows=400):
    random = np.random.RandomState(seed)
    age, weight = random.randint(20, 90, rows), random.normal(75, 12, rows).round(2)
    is_ill = age + weight + random.normal(0, 15, rows) > 130
    sex = random.randint(2, size=rows)
    return pd.DataFrame({"age": age, "weight": weight, "sex": sex, "ill": is_ill.astype(int)})


def read_rows(request, tell):
    def warn(text):
        tell(note(text))

    check_copies(request, read_tables(request, None, warn)[1], warn)


def told(step, *tables, test=None, label="ill", **wishes):
    news = []
    step(TrainingRequest(tables, label, TaskWishes(**wishes), test=test), news.append)
    return [each.text for each in news if each.event == "note"]


def natural(shared, name):
    if not (files := sorted((shared / "data" / "sites" / name).glob("[ps]*.csv"))):
        pytest.skip("no natural sites in the shared folder")
    return files


@pytest.mark.parametrize("copied", [30, 100, 399])
def test_private_rows_are_found_in_another_format_order_and_numbering(tmp_path, copied):
    site = clinic(0).assign(patient_id=range(400))
    site.to_csv(tmp_path / "site.csv", sep=";", decimal=",", index=False)
    public = pd.concat([clinic(0)[:copied], clinic(1, 400 - copied)]).sort_values("weight")
    public = public.astype("float32").assign(patient_id=range(400)).iloc[:, ::-1]
    public.rename(columns=str.upper).to_parquet(tmp_path / "public.parquet", index=False)
    with pytest.raises(Invalid, match=rf"wish_malformed.* {copied} of 400 rows"):
        told(read_rows, tmp_path / "site.csv", test=tmp_path / "public.parquet", epsilon=1)


def test_sites_may_overlap_only_without_an_epsilon():
    sites = clinic(0)[:250], clinic(0)[200:]
    text = "table 2 repeats table 1 in 50 of its 200 rows"
    assert told(read_rows, *sites) == [f"{text}, so these count twice"]
    with pytest.raises(Invalid, match=f"rows_unfit.*{text}"):
        told(read_rows, *sites, test=clinic(1), epsilon=1)


@pytest.mark.parametrize(
    "wishes", [{"epsilon": 1}, {"masked": True, "protection": "none"}, {"protection": "default"}]
)
def test_a_task_that_protects_rows_does_not_publish_those_of_its_sample(wishes):
    sites = [bytes([number]) * 20 for number in (1, 2, 3)]
    with pytest.raises(Invalid, match=r"wish_malformed.*40 of 40 test rows .*--rows"):
        draft_task(clinic(0), "ill", TaskWishes(**wishes), test=clinic(0)[:40], contributors=sites)


def test_a_copy_of_the_whole_sample_is_refused_unless_one_file_is_named_twice(tmp_path):
    site, copy, wishes = tmp_path / "site.csv", tmp_path / "copy.csv", TaskWishes(epsilon=8)
    for path in (site, copy):
        clinic(0).to_csv(path, index=False)
    for sample, test in ((site, copy), (clinic(0), clinic(0)), (site, clinic(0))):
        with pytest.raises(Invalid, match=r"wish_malformed.* test rows are also in the sample"):
            draft_task(sample, "ill", wishes, test=test)
    assert draft_task(str(copy), "ill", wishes, test=copy).task.guarantee


def test_without_protection_a_sample_with_public_rows_gets_a_warning():
    warnings, wishes = [], TaskWishes(protection="none")
    draft_task(clinic(0), "ill", wishes, test=clinic(0)[:40], on_warning=warnings.append)
    assert any("40 of 40 test rows are also in the sample" in text for text in warnings)


def test_copies_are_found_even_if_every_row_has_equals():
    one, other = hash_rows([pa.table(clinic(seed)[["age"]] // 2) for seed in (0, 1)])
    assert (has_copies(one, one[1:]), has_copies(one, other)) == (True, False)


def test_rows_that_are_equal_by_nature_are_counted_and_pass(shared):
    public, *sites = natural(shared, "crash")
    (count,) = told(read_rows, *sites, test=public, label="dead", epsilon=1)
    assert count.startswith("355 of 1,000 rows")
    with pytest.raises(Invalid, match="100 of 100 rows"):
        told(read_rows, *sites, test=pd.read_csv(sites[1])[:100], label="dead", epsilon=1)


@pytest.mark.parametrize("name", LABELS)
def test_natural_sites_raise_no_false_alarm(shared, name):
    tables = [load_rows(file, DEFAULT_OPTIONS) for file in natural(shared, name)]
    hashes = hash_rows([loaded.table for loaded in tables])
    assert not any(has_copies(*pair) for pair in combinations(hashes, 2))
    features = fit_features(tables[0].table, LABELS[name]).document
    notes = [difference.text for difference in compare_sites(features, tables)]
    # That hospital has written 0 for "not measured".
    assert ["switzerland.csv: 'chol' has '0'" in n for n in notes] == [True] * (name == "heart")


@pytest.mark.parametrize(
    ("column", "change", "doubt"),
    [
        ("weight", lambda kilograms: kilograms * 2.2, "another unit"),
        ("age", lambda years: years * 12, "another unit"),
        ("sex", {0: "F", 1: "M"}, "other codes"),
        ("sex", {0: 1, 1: 2}, "other codes"),
        ("ill", {0: "no", 1: "yes"}, "the same classes"),
        ("ill", {0: 1, 1: 0}, "swapped"),
    ],
)
def test_the_one_site_that_differs_is_refused_until_its_column_is_accepted(column, change, doubt):
    odd = clinic(0).assign(**{column: lambda rows: rows[column].map(change)})
    sites = odd, clinic(1), clinic(2)
    for accept in (None, "repeated-ids"):
        with pytest.raises(Invalid, match=f"sites_differ.*{doubt}.*give --accept {column}\\.$"):
            told(prepare_training, *sites, accept=accept)
    (text,) = (n for n in told(prepare_training, *sites, accept=[column]) if n.endswith("?"))
    assert text.startswith(f"table 1: '{column}' ")
    assert doubt in text


def test_the_command_accepts_columns_but_no_repeated_identifier_with_them():
    wishes = parse_wishes(accept=["Age, weight", "gene_*"])
    assert (wishes.accepted, wishes.accepts_repeats) == (("Age", "weight", "gene_*"), False)
    assert parse_wishes(accept=["age,repeated-ids"]).accepts_repeats
    for wrong in (5, [""], [None]):
        with pytest.raises(Invalid, match="--accept takes names of columns"):
            TaskWishes(accept=wrong)


def test_a_sample_in_another_unit_gets_a_warning():
    warnings, pounds = [], clinic(0).assign(weight=lambda rows: rows.weight * 2.2)
    draft_task(pounds, "ill", TaskWishes(epsilon=1), test=clinic(1), on_warning=warnings.append)
    assert any("another unit" in text for text in warnings)
