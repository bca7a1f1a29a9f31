"""A training job is never tested or tuned on a person whom it has learned."""

import json

import numpy as np
import pyarrow as pa
import pytest
from pyarrow import csv

from compute.export.manifest import FIRST_TRAINING_VERSION
from compute.fitting.api import FitOptions
from compute.fitting.tabular.rows import read_table, write_table
from compute.planning.training_job import plan_training
from compute.planning.training_job.examples import prepare_examples
from compute.sdk.retraining import verify_training
from compute.sdk.trainings import open_training
from compute.service.trainings import read_options
from compute.verify.api import verify_folder
from p2p_aios.errors import Invalid
from tests.compute.pretrained.tiny import LLAMA, write_pretrained


def visits(column="patient_id", name="P-{:04}".format, persons=110):
    """The label is random for each person, and the height tells who it is."""
    random, who = np.random.RandomState(0), np.arange(10 * persons) % persons
    ill = pa.array(random.permutation(persons)[who] % 2, mask=np.arange(len(who)) % 97 == 5)
    names, pulse = [*map(name, who.tolist())], random.rand(len(who))
    return pa.table({column: names, "height": 150.1 + who / 4, "pulse": pulse, "ill": ill})


@pytest.mark.parametrize(
    ("table", "options"),
    [
        (visits(), {}),
        (visits(), {"ignore": ["Patient_ID"]}),
        (visits(persons=6), {}),
        (visits("patient", lambda n: 9 * 10**17 + n), {}),
        (visits("mrn", lambda n: str(10**24 + n)), {}),
        (visits("patient", lambda n: str(10**22 + n)), {}),
        (visits("cage", int), {"person": "Cage"}),
    ],
)
def test_no_split_and_no_fold_parts_a_person(table, options, tmp_path):
    csv.write_csv(table, tmp_path / "visits.csv")
    asked = read_options(json.dumps({"label": "ill", **options}))
    examples = prepare_examples(tmp_path / "visits.csv", asked, print)
    rows, persons = examples.rows, len(table) // 10
    assert [feature.name for feature in rows.features.features] == ["height", "pulse"]
    assert ("repeats" in examples.doubts[0]) == ("person" not in options)
    parts = np.split(rows.x[:, 0], [rows.split.train, -rows.split.test])
    held = max(1, (len(rows.x) // 10) * persons // len(rows.x))
    assert [len({*part}) for part in parts] == [persons - 2 * held, held, held]
    folds = read_table(write_table(rows)).header.folds
    assert len({*zip(rows.x[:, 0], folds, strict=False)}) == persons - held
    assert len({*folds}) == 5


def test_neither_identifiers_nor_the_order_of_rows_change_what_is_sent():
    other = visits(name=lambda n: 500 - n).take(np.arange(1100)[::-1])
    one, two = (plan_training(table, FitOptions("ill")) for table in (visits(), other))
    assert one.blobs == two.blobs


def test_an_old_folder_is_repeated_with_its_split_by_rows():
    old = plan_training(visits(), FitOptions("ill"), repeats=FIRST_TRAINING_VERSION)
    assert old.data.hex()[:16] == "2b2e039b559f3b70"  # as AIOS 0.13.1 plans it


def test_too_few_persons_get_a_warning_unless_they_were_named():
    told = plan_training(visits(persons=5), FitOptions("ill")).doubts
    assert "can be both learned and held back" in told[0]
    for person, error in (
        ("patient_id", "6 persons"),
        ("ill", "--person"),
        ("x", "unknown_column"),
    ):
        with pytest.raises(Invalid, match=error):
            plan_training(visits(persons=5), FitOptions("ill", person=person))


def test_chats_without_an_answer_do_not_shift_the_persons(tmp_path):
    write_pretrained(tmp_path / "base", LLAMA)
    turns = [[("user", "a " * (1 + n // 4)), ("assistant", "b")][: 1 + (n > 0)] for n in range(40)]
    chats = [[{"role": role, "content": text} for role, text in chat] for chat in turns]
    table = pa.table({"user_id": np.arange(40) // 4, "messages": chats})
    examples = prepare_examples(table, FitOptions(base=str(tmp_path / "base")), print)
    assert examples.person == "user_id"
    assert len({*zip(map(bytes, examples.rows.x), examples.rows.groups, strict=True)}) == 10


def test_random_labels_of_persons_are_not_predicted(tmp_path):
    source, out = tmp_path / "visits.csv", tmp_path / "model"
    csv.write_csv(visits(), source)
    with open_training(source, out, FitOptions("ill")) as training:
        summary = training.run_here()
    assert float(summary.scores["accuracy"].split()[0]) < 75
    verified = verify_training(out, source)
    assert not verified.differences
    assert any("warnings about the rows" in doubt for doubt in verified.unchecked)
    card = (out / "README.md").read_text()
    for words in ("repeats", "only 10 test persons", "not clearly better"):
        assert all(words in str(told) for told in (summary.warnings, verified.warnings, card))
    (out / "README.md").write_text(card.replace("repeats", "is unique"))
    assert verify_folder(out).differences
