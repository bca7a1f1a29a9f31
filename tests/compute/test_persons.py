"""The rows of a person stay on one side of each split, and identifiers stay private."""

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest

from compute.export.manifest import TESTED_PERSONS
from compute.fairness.audit_rows import read_audit_rows
from compute.planning.split import hold_back, persons_of
from compute.planning.steps import plan_request
from compute.planning.wishes import TaskWishes
from compute.sdk.fairness import draft_standard
from compute.sdk.learning import write_task
from p2p_aios.errors import Invalid
from testnet.trials.preparation import prepare_training
from testnet.trials.request import TrainingRequest

PERSON = "patient_id"
BY_PERSON = TaskWishes(person=PERSON)


def visits(first, last):
    random, patients = np.random.RandomState(first), np.tile(np.arange(first, last), 6)
    dose, pain = random.rand(len(patients)), random.choice(["no", "yes"], len(patients))
    return pd.DataFrame({PERSON: patients, "sex": patients % 2, "dose": dose, "pain": pain})


def patients_in(*tables):
    return {int(cell) for loaded in tables for cell in loaded.table[PERSON].to_pylist()}


def told(table, test=None, **wishes):
    news = []
    prepare_training(TrainingRequest((table,), "pain", TaskWishes(**wishes), test), news.append)
    return "\n".join(each.text for each in news)


@pytest.mark.parametrize("wishes", [BY_PERSON, TaskWishes()])
def test_a_person_of_several_tables_is_on_one_side_in_all(wishes):
    tables = visits(0, 60), visits(30, 100).astype(str), visits(10, 40)
    _, divided = plan_request(TrainingRequest(tables, "pain", wishes), print)
    trained, tested = patients_in(*divided.parts), patients_in(divided.test)
    assert (len(trained), len(tested), trained & tested) == (80, 20, set())


def test_a_person_goes_to_one_contributor():
    request = TrainingRequest((visits(0, 50),), "pain", BY_PERSON, contributors=3)
    _, divided = plan_request(request, print)
    assert [len(patients_in(part)) for part in divided.parts] == [14, 13, 13]


def test_spellings_are_one_person_and_each_gap_is_another():
    tables = [pa.table({"who": ["007", " a", "A", None, ""]}), pa.table({"Who": [7.0]})]
    assert [list(persons) for persons in persons_of(tables, "who")] == [[0, 1, 1, 2, 3], [0]]
    with pytest.raises(Invalid, match="too_few_rows"):
        hold_back(pa.table(visits(0, 3)), "pain", person=PERSON)


@pytest.mark.parametrize("hidden", [[], [PERSON]])
def test_the_public_rows_of_a_task_need_not_name_their_persons(tmp_path, hidden):
    folder, wishes = tmp_path / "tasks" / "pain", TaskWishes(person=PERSON, protection="none")
    public = pa.table(visits(50, 70)).drop_columns(hidden)
    write_task(folder / "task.toml", visits(0, 50), "pain", wishes, test=public)
    assert PERSON not in (folder / "features.json").read_text()


@pytest.mark.parametrize("person", [PERSON, None])
def test_an_epsilon_for_persons_with_several_rows_is_refused(person):
    site, test = visits(0, 50), visits(45, 60).drop(columns=PERSON)
    with pytest.raises(Invalid, match=r"persons_repeated.*up to 6 rows.*--accept repeated-ids"):
        told(site, test, person=person, epsilon=1)
    private = told(site, test, person=person, epsilon=1, accept="repeated-ids")
    assert f"not for a person: one '{PERSON}' has up to 6 rows" in private


@pytest.mark.parametrize("wishes", [{"person": PERSON}, {}], ids=str)
@pytest.mark.parametrize("rows", [50, 300])
def test_test_rows_of_persons_who_also_train_are_refused(wishes, rows):
    site, test = visits(0, 50)[:rows], visits(45, 60)
    shared = f"shares 5 of its values of '{PERSON}' with table 1"
    with pytest.raises(Invalid, match=f"persons_repeated.*{shared}.*--accept repeated-ids"):
        told(site, test, **wishes)
    assert shared in told(site, test, **wishes, accept="repeated-ids")


@pytest.mark.parametrize("person", [PERSON, None])
def test_the_card_is_told_of_persons_with_several_test_rows(person):
    assert TESTED_PERSONS in told(visits(0, 50), person=person)
    assert TESTED_PERSONS not in told(visits(0, 200).drop_duplicates(PERSON), person=person)


def test_the_user_is_told_what_repeated_persons_mean():
    site = visits(0, 50)
    assert "either all learned or all held back" in told(site)
    assert "both learned and held back" in told(visits(0, 3))
    assert "too good" not in told(site, person=PERSON)
    with pytest.raises(Invalid, match="--person in place of --per"):
        told(site, per=PERSON)


@pytest.mark.parametrize("kept", [[], [PERSON]])
def test_a_standard_has_an_identifier_only_if_it_is_kept(kept):
    draft = draft_standard("pain", visits(0, 50), "pain", ["sex"], kept=kept)
    assert read_audit_rows(draft.rows, 300)[0].column_names == [*kept, "sex", "dose"]
