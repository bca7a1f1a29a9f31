"""A table with every kind of column, and a document for it that was written by hand."""

from datetime import datetime, timedelta
from functools import cache

import numpy as np
import pyarrow as pa

from compute.features.choices import FitChoices
from compute.features.document import (
    CategoryFeature,
    ClassLabel,
    DateCycle,
    DateFeature,
    FeaturesDocument,
    NumberFeature,
    TextFeature,
)
from compute.features.fit import choose_features
from compute.features.summary import summarize
from p2p_aios.tables.options import TableOptions
from p2p_aios.tables.reader import read_table

DOCUMENT = FeaturesDocument(
    1,
    ClassLabel("Paid", ("no", "yes")),
    (
        NumberFeature("Age", "40", "12.5", True),
        CategoryFeature("Home town", ("3", "Köln", "Oslo"), True),
        DateFeature("Joined", "1700000000", "10000000", False, (DateCycle.WEEKDAY,)),
        TextFeature("Note", 4),
    ),
    ("NA", "?", "-999"),
    8,
)
ROWS = {
    "Age": ["52.5", "?", "1e9"],
    "Home town": ["Oslo", None, "Lima"],
    "Joined": ["2023-11-14 22:13:20", None, "1969-12-31"],
    "Note": ["Call back", "NA", "back, BACK!"],
    "Paid": ["yes", "no", "no"],
}


def fit_features(table, label, choices=None):
    return choose_features(summarize(table, choices), label, choices or FitChoices())


def customers(count, seed=0):
    """Rows whose label follows from the age and the town. The next seed has other customers."""
    random = np.random.default_rng(seed)
    age = random.integers(18, 80, count)
    town = random.choice(["Oslo", "Köln", "Lima"], count)
    hours = random.integers(0, 24 * 800, count).tolist()
    return pa.table(
        {
            "customer_id": 1000 + seed + 7 * random.permutation(count),
            "age": pa.array(age, mask=random.random(count) < 0.05),
            "town": town,
            "joined": [datetime(2022, 1, 1) + timedelta(hours=hour) for hour in hours],
            "country": ["X"] * count,
            "plan": np.where(town == "Lima", "=free", np.where(age > 48, "senior", "basic")),
        }
    )


@cache
def published(shared, name):
    """Document, training rows and test rows of a table as it was published."""
    if name == "adult":
        test = read_table(shared / "data/adult/adult.test")
        options = TableOptions(names=tuple(test.column_names))
        train, label = read_table(shared / "data/adult/adult.data", options), "income"
    else:
        file, label = {
            "penguins": ("penguins/penguins_raw.csv", "species"),
            "wine": ("wine-quality/winequality-white.csv", "quality"),
        }[name]
        table = read_table(shared / "data" / file)
        is_test = np.arange(table.num_rows) % 5 == 0
        train, test = table.filter(~is_test), table.filter(is_test)
    return fit_features(train, label).document, train, test
