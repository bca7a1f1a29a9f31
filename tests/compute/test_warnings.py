"""Each warning about the rows, on each way to train."""

import json
import re
from functools import cache
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from compute.features.document import NumberLabel
from compute.planning.api import TaskWishes
from compute.sdk.adapting import adapt_model
from compute.sdk.learning import read_task, write_task
from compute.sdk.studies import order_study
from compute.sdk.trainings import open_training
from compute.service.trainings import read_options
from compute.studies.training.doubts import doubt_amount, doubt_spellings
from compute.verify.api import verify_folder
from testnet.trials.api import LocalSites, study_tables
from testnet.trials.preparation import prepare_training
from testnet.trials.request import TrainingRequest
from tests.compute.export.training import export

pytestmark = pytest.mark.slow

ROWS = 600
OF_ROWS = {
    "repeats": ("faulty", "identifier 'patient_id' repeats"),
    "leak": ("faulty", "Column 'drug' alone nearly gives away the label 'y'"),
    "serials": ("faulty", "Column 'sold' may have date serials"),
    "spelling": ("faulty", "Column 'ward' also has .*'North-East'.* with other punctuation"),
    "rare class": ("faulty", "fewer than 10 rows of 'odd'"),
    "class numbers": ("numbered", "'y' is learned as an amount, but its numbers count up"),
    "copies": ("copied", "If equal rows are copies of one case"),
}
"""For each warning that a card repeats: a table, and its words."""
OF_FILES = {
    "stray spelling": ("faulty", "Column 'city' also has 'Oslo' with other punctuation"),
    "reader": ("faulty", "column 'born': this looks like a date serial"),
    "merged": ("faulty", "in 'city', 'Lyon', 'lyon' count as one value"),
    "no label": ("faulty", "without a label|lack the label|Left out for missing"),
}


def make_table(name):
    random, row = np.random.RandomState(0), np.arange(ROWS)
    x, city = random.randn(ROWS).round(4), random.choice(["Oslo", "Lyon", "Rome"], ROWS)
    y = np.where(x + random.randn(ROWS) > 0, "yes", "no")
    table = pd.DataFrame({"x": x, "z": random.rand(ROWS).round(4), "city": city, "y": y})
    if name == "numbered":
        table["y"] = random.randint(40, size=ROWS)
    if name == "copied":
        table = table.iloc[row % 31]
    if name == "faulty":
        table["patient_id"] = 10**17 + row // 6
        table["drug"] = np.where(y == "yes", "given", "withheld")
        table["sold"] = random.randint(44_000, 45_000, ROWS)
        table["born"] = random.randint(15_000, 30_000, ROWS)
        table["ward"] = random.choice(["North-East", "North East", "South"], ROWS)
        table.loc[9, "city"] = "lyon"
        table.loc[7, "city"] = "Oslo."
        table.loc[row % 75 == 1, "y"] = "odd"
        table.loc[row % 50 == 2, "y"] = None
    return table


def by_job(folder):
    options = read_options(json.dumps({"label": "y", "model": "linear"}))
    with open_training(folder / "all.csv", folder / "job", options) as training:
        return training.run_here().warnings, read_card(folder / "job")


def by_study(folder):
    sites, told = LocalSites(sorted(folder.glob("site-*.csv"))), []
    order = order_study("train", label="y", model="linear", accept="repeated-ids")
    saved = study_tables(sites, order, folder / "study", None, told.append)
    said = [saved.summary, *saved.result.warnings]
    return [*(news.text for news in told), *said], read_card(folder / "study")


def by_adapting(folder):
    train(by_study, folder)
    told = []
    adapted = adapt_model(
        folder / "study", folder / "all.csv", folder / "own", on_warning=told.append
    )
    return [*told, *adapted.shown.result.warnings], read_card(folder / "own")


def by_task(folder):
    told = []
    rows, wishes = folder / "all.csv", TaskWishes(protection="default")
    written = write_task(folder / "task.toml", rows, "y", wishes, test=rows, on_warning=told.append)
    return [*told, *written.choices], "\n".join(read_task(folder / "task.toml").warnings)


def by_testnet(folder):
    request, told = TrainingRequest((folder / "all.csv",), "y", TaskWishes()), []
    planned = prepare_training(request, told.append).planned
    return [news.text for news in told], "\n".join(planned.content.doubts)


WAYS = [by_job, by_study, by_adapting, by_task, by_testnet]


def read_card(folder: Path):
    return (folder / "README.md").read_text().replace("\\", "")


@cache
def train(way, folder):
    """What the user is told, and what the card gets."""
    told, card = way(folder)
    return "\n".join(told), card


@pytest.fixture(scope="module")
def folders(tmp_path_factory):
    names = ("sound", "faulty", "numbered", "copied")
    made = {name: tmp_path_factory.mktemp(name) for name in names}
    for name, folder in made.items():
        (table := make_table(name)).to_csv(folder / "all.csv", index=False)
        for site in range(2):
            table[site::2].to_csv(folder / f"site-{site}.csv", index=False)
    return made


@pytest.mark.parametrize(
    ("warning", "way"),
    [
        (warning, way)
        for warning in OF_ROWS | OF_FILES
        for way in WAYS
        if way is not by_task or warning not in ("repeats", "copies")  # It holds no rows back.
    ],
)
def test_each_way_gives_each_warning_where_it_is_due(warning, way, folders):
    table, words = (OF_ROWS | OF_FILES)[warning]
    told, card = train(way, folders[table])
    assert re.search(words, told), told
    assert warning in OF_FILES or re.search(words, card)
    assert not re.search(words, train(way, folders["sound"])[0])


@pytest.mark.parametrize("way", [by_job, by_study, by_adapting])
def test_a_model_that_has_learned_nothing_says_so(way, folders):
    assert all("not clearly better" in text for text in train(way, folders["numbered"]))
    assert "not clearly better" not in train(way, folders["sound"])[0]


def test_the_card_of_a_task_has_the_warnings_of_its_rows_and_its_scores(folders, tmp_path):
    warnings = train(by_task, folders["faulty"])[1].splitlines()
    export(tmp_path / "model", warnings=warnings, is_wrong=True)
    card, verified = read_card(tmp_path / "model"), verify_folder(tmp_path / "model")
    assert all(f"> **Warning:** {text}\n" in card for text in warnings)
    assert re.search("does not beat|may be chance", card)
    assert not verified.differences
    assert "warnings about the rows" in str(verified.unchecked)


def test_signs_and_counts_get_no_warning():
    assert not [*doubt_spellings("c", ["A+", "A-", "A", "1.5", "15", "<5", ">5", "C", "C++"])]
    assert not [*doubt_amount(NumberLabel("visits", "6", "5"), 0, 40, 36)]
    assert not [*doubt_amount(NumberLabel("age", "40", "23"), 0, 80, 81)]
