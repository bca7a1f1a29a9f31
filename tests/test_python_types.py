"""What editors and type checkers say of `p2p_aios.jobs` and `p2p_aios.study` is what they do."""

import ast
import inspect
import io
import re
import subprocess
import sys
from dataclasses import fields
from itertools import pairwise
from typing import get_type_hints

import pyarrow as pa
import pytest

from compute.sdk.trainings import FitOptions
from compute.studies.registry import find_kind
from p2p_aios import jobs, study
from p2p_aios.frames import job_keywords, study_keywords
from p2p_aios.frames.tables import open_table
from p2p_aios.frames.wishes import JobWishes
from tests.sources import PACKAGES, ROOT

pytestmark = pytest.mark.xdist_group("python types")

BATCHES = {
    jobs.embed: jobs.BatchKeywords,
    jobs.predict: jobs.PredictKeywords,
    jobs.rerank: jobs.RerankKeywords,
    jobs.chat: jobs.ChatKeywords,
}
STUDIES = {
    study.describe: study.DescribeKeywords,
    study.regress: study.RegressKeywords,
    study.survival: study.SurvivalKeywords,
    study.score: study.ScoreKeywords,
    study.train: study.StudyTrainKeywords,
}
IMPORTS = """\
from pathlib import Path
import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
from p2p_aios import jobs, study
"""
PANDAS, POLARS, ARROW = "pandas.DataFrame", "polars.DataFrame", "pyarrow.Table"
RESULTS = {
    "pd.DataFrame({'text': ['a']})": PANDAS,
    "pd.Series(['a'])": PANDAS,
    "pd.Index(['a'])": ARROW,
    "pl.DataFrame({'text': ['a']})": POLARS,
    "pl.LazyFrame({'text': ['a']})": POLARS,
    "pl.Series(['a'])": POLARS,
    "pa.table({'text': ['a']})": ARROW,
    "np.array(['a'])": ARROW,
    "['a']": ARROW,
    "[{'text': 'a'}]": ARROW,
    "{'text': ['a']}": ARROW,
}
"""Rows in memory, and the type of their result. tests/jobs has those of files and of Ray."""
CALLS = {
    **{
        f"jobs.{function.__name__}({rows}, model='m', max_cost=5, confidential=True)": result
        for function in BATCHES
        for rows, result in (
            *RESULTS.items(),
            ("'texts.csv'", ARROW),
            ("[Path('texts.csv')]", ARROW),
            ("dataset", "ray.Dataset"),
        )
    },
    **{
        f"jobs.{function.__name__}(pd.DataFrame(), model='m', {option})": result
        for function in (*BATCHES, jobs.train)
        for option, result in (("quote=True", "p2p_aios.JobPrice"), ("quote=bool()", "Any"))
    },
    "jobs.embed(pd.DataFrame(), model='m', cancel=True)": "Any",
    "jobs.embed(pd.DataFrame()['body'], model='m')": "Any",
    "jobs.embed(['a'], model='m', **jobs.JobKeywords(local=True))": ARROW,
    "jobs.train('houses.csv', label='price', hidden=[8], local=True)": "p2p_aios.JobModel",
    "study.train(['a.csv'], label='sick', epsilon=1)": "p2p_aios.JointModel",
    "study.regress([pd.DataFrame()], 'y ~ x', robust=True, min_cell=5).coefficients": PANDAS,
}
MISTAKES = {
    **{f"jobs.{own.__name__}(['a'], model='m', max_cots=5)": "max_cots" for own in BATCHES},
    "jobs.train(['a'], confidental=True)": "confidental",
    "jobs.embed(['a'], model='m', threshold=0.5)": "threshold",
    "jobs.embed(['a'], model='m', confidential='no')": "No overload variant",
    "jobs.embed(['a'])": "No overload variant",
    "study.describe(['a.csv'], min_cel=5)": "min_cel",
    "study.regress(['a.csv'], 'y ~ x', famliy='logistic')": "famliy",
    "study.survival(['a.csv'], time='t', event='e', ajust='age')": "ajust",
    "study.score(['a.csv'], model='m', groups='sex')": "groups",
    "study.train(['a.csv'], label='y', epsilon='1')": "epsilon",
}
"""Wrong calls, and what the error says."""
ARROW_STUB = """\
class Table:
    def __arrow_c_stream__(self, requested_schema: object = None) -> object: ...
def table(data: object) -> Table: ...
"""
"""Arrow ships no types."""
SETTINGS = """\
[mypy]
strict = True
mypy_path = {root}
ignore_missing_imports = True
follow_imports = skip
[mypy-{read}]
follow_imports = silent
{untyped}
"""
READ = "p2p_aios.jobs,p2p_aios.study,p2p_aios.frames.*,numpy.*,polars.*,ray.data,ray.data.dataset"
"""mypy would need minutes to read all that these import."""


def check(folder, lines, untyped=""):
    """Run mypy on a user's script. Returns the type, or else the error, of each of these lines."""
    start = f"{IMPORTS}from ray.data import Dataset\ndataset: Dataset\n"
    (folder / "script.py").write_text(start + "".join(f"reveal_type({line})\n" for line in lines))
    (folder / "pyarrow.pyi").write_text(ARROW_STUB)
    skipped = f"[mypy-{untyped}]\nfollow_imports = skip\nfollow_imports_for_stubs = True"
    settings = SETTINGS.format(root=ROOT, read=READ, untyped=skipped if untyped else "")
    (folder / "mypy.ini").write_text(settings)
    command = [sys.executable, "-m", "mypy", "script.py"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode in (0, 1), done.stdout + done.stderr
    types, errors = {}, {}
    said = re.findall(r'^script.py:(\d+): (?:(error: .*)|.*type is "(.*)")', done.stdout, re.M)
    for number, error, revealed in said:
        line = lines[int(number) - start.count("\n") - 1]
        if error:
            errors.setdefault(line, error)
        else:
            types[line] = shorten(revealed)
    return types | errors


def shorten(name):
    """Leave out the inner modules of a library."""
    return re.sub(r"\..*\.", ".", name)


@pytest.fixture(scope="module")
def answers(tmp_path_factory):
    return check(tmp_path_factory.mktemp("user"), [*CALLS, *MISTAKES])


@pytest.mark.slow
def test_mypy_knows_the_type_of_each_result(answers):
    assert {call: answers[call] for call in CALLS} == CALLS


@pytest.mark.slow
def test_mypy_refuses_a_wrong_keyword(answers):
    for call, why in MISTAKES.items():
        assert answers[call].startswith("error: "), call
        assert why in answers[call], call


@pytest.mark.slow
def test_without_the_stubs_of_pandas_other_tables_keep_their_types(tmp_path):
    calls = {
        "jobs.embed(pd.DataFrame(), model='m')": "Any",
        "jobs.embed(pd.DataFrame(), model='m', quote=True)": "p2p_aios.JobPrice",
        "jobs.embed(pl.DataFrame(), model='m')": POLARS,
        "jobs.embed(['a'], model='m')": ARROW,
    }
    assert check(tmp_path, [*calls], untyped="pandas.*") == calls


@pytest.mark.parametrize(("source", "expected"), RESULTS.items())
def test_a_result_has_the_type_that_mypy_names(source, expected):
    names = {}
    exec(f"{IMPORTS}rows = {source}", names)
    table = open_table(names["rows"], "text", io.BytesIO(), print)
    result = type(table.answer(lambda count: pa.table({"score": [0.5] * count}), []))
    assert shorten(f"{result.__module__}.{result.__name__}") == expected


@pytest.mark.slow
def test_the_annotations_load_neither_polars_nor_ray():
    """Arrow loads pandas by itself, if it is installed."""
    code = "import sys, p2p_aios.jobs, p2p_aios.study; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code], cwd=ROOT, text=True).split()
    assert {"polars", "ray"}.isdisjoint(loaded)


def list_arguments(function):
    return inspect.signature(function).parameters.keys() - {"rows", "tables", "options"}


def test_the_shared_keywords_are_the_fields_that_a_call_reads():
    assert get_type_hints(job_keywords.CallKeywords) == get_type_hints(JobWishes)
    assert get_type_hints(study.StudyKeywords) == get_type_hints(study.StudyWishes)


@pytest.mark.parametrize(("function", "keywords"), BATCHES.items())
def test_the_keywords_of_a_batch_are_its_arguments(function, keywords):
    hints = get_type_hints(function)
    arguments = {name: hints[name] for name in list_arguments(function)}
    assert get_type_hints(keywords) == get_type_hints(jobs.JobKeywords) | arguments


def test_the_keywords_of_a_training_are_its_settings():
    settings = {field.name for field in fields(FitOptions)} | list_arguments(jobs.train)
    shared = get_type_hints(jobs.JobKeywords).keys()
    assert get_type_hints(jobs.JobTrainKeywords).keys() == shared | settings


@pytest.mark.parametrize(("function", "keywords"), STUDIES.items())
def test_the_keywords_of_a_study_are_the_options_of_its_kind(function, keywords):
    options = find_kind(function.__name__).command_options.keys()
    shared = get_type_hints(study.StudyKeywords).keys()
    assert get_type_hints(keywords).keys() | list_arguments(function) == shared | options


@pytest.mark.parametrize("module", [job_keywords, study_keywords])
def test_each_keyword_is_explained(module):
    unexplained = [
        line.target.id
        for kind in ast.parse(inspect.getsource(module)).body
        if isinstance(kind, ast.ClassDef)
        for line, following in pairwise([*kind.body, None])
        if isinstance(line, ast.AnnAssign) and not isinstance(following, ast.Expr)
    ]
    assert unexplained == []


def test_each_package_says_that_it_has_types():
    """tests/live/test_wheel.py shows that the wheel has all files of the packages."""
    assert [name for name in PACKAGES if not (ROOT / name / "py.typed").is_file()] == []
