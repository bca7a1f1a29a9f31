"""The words on which the folders and the open studies of each release rely are still known.

The stored folders show only some sentences. So these tests read the texts in the release's source.
They notice a text that is gone from `compute.studies`, but not one that has moved within it.
"""

import ast
import re
from collections.abc import Iterable, Iterator
from functools import reduce
from pathlib import Path

import pytest
from packaging.version import Version

from compute.verify.legacy.wordings import WORDINGS
from tests.releases.old_program import share_release
from tests.sources import python_files

pytestmark = pytest.mark.xdist_group("stored wording")

RELEASES = {"0.13.0": "4e71361", "0.13.1": "381bba5", "0.14.0": "4f8ecd7"}
PAGES = (
    *("reports/*.py", "*report*.py", "folder.py", "model_folder.py", "cohort.py"),
    "differences.py",
)
SIGNED = (
    *("algorithms/*.py", "census.py", "levels.py", "newton.py", "follow_up.py", "assessing.py"),
    *("folds.py", "boosting.py", "preparing.py", "linear.py", "scores.py", "choosing.py"),
    *("labels.py", "usable.py", "kinds/*/algorithm*.py", "quality/*.py"),
    *("conducting.py", "numerals.py", "strategy.py", "fitting.py", "kinds/survival/c*.py"),
    *("episodes.py", "classes.py", "meta/tables.py", "own_fit.py", "balance.py", "weights.py"),
    *("categories.py", "estimates.py", "outcome.py", "robust.py", "comparison.py", "left_out.py"),
    "shortcuts.py",
)
"""The files of the releases that put warnings and reasons into results."""
PASSING = re.compile(
    r"Invalid|require|invariant|why|\w*damaged|compare_texts|parse_where|_WhereParser"
    r"|find_algorithm|ALGORITHM|\w*(disclos|DISCLOS)\w*"
)
"""Names in the release whose texts no folder has: errors, and what a site consents to."""


def read_texts(paths: Iterable[Path]) -> set[str]:
    return {text for path in paths for text in _texts(ast.parse(path.read_bytes()))}


def _texts(node: ast.AST) -> Iterator[str]:
    match node:
        case ast.Raise() | ast.Expr(ast.Constant()):
            return
        case (
            ast.Call(ast.Name(name))
            | ast.FunctionDef(name)
            | ast.ClassDef(name)
            | ast.Assign([ast.Name(name)])
            | ast.AnnAssign(ast.Name(name))
        ) if PASSING.fullmatch(name):
            return
        case ast.Constant(str(text)) if re.fullmatch(r"_\w+", text):  # a type's name in quotes
            return
        case ast.Constant(str(text)) if re.search("[A-Z][a-z]|[a-z] | [a-z]", text):
            yield text.strip()
    for child in ast.iter_child_nodes(node):
        yield from _texts(child)


@pytest.fixture(scope="module", params=RELEASES)
def release(request):
    return request.param


@pytest.fixture(scope="module")
def then(release, tmp_path_factory):
    source = share_release(RELEASES[release], tmp_path_factory).source
    return list(source.glob("compute/studies/**/*.py"))


@pytest.fixture(scope="module")
def today():
    return "\n".join(read_texts(python_files("compute/studies")))


def test_each_reworded_phrase_of_a_report_is_listed(release, then, today):
    texts = read_texts(path for path in then if any(map(path.match, PAGES)))
    wordings = [wording for wording in WORDINGS if Version(wording.release) >= Version(release)]
    assert not wordings or any(text not in today for text in texts), "else no list is needed"
    restored = reduce(lambda text, wording: wording.restore(text), wordings, today)
    lost = sorted(text for text in texts if text not in restored)
    assert lost == [], "add the changed phrases to compute/verify/legacy/wordings.py"


def test_the_sentences_that_sites_sign_keep_their_words(then, today):
    signing = (path for path in then if any(map(path.match, SIGNED)))
    texts = read_texts(path for path in signing if not path.match("*report.py"))
    assert "The linear model was still improving at its last step." in texts
    lost = sorted(text for text in texts if text not in today)
    assert lost == [], "sites of two releases must sign the same bytes: reword these in the report"


def test_no_rewording_changes_a_number():
    for wording in WORDINGS:
        for later, own in wording.phrases.items():
            assert re.findall(r"\d+", later) == re.findall(r"\d+", own)
