"""The words on which the folders and the open studies of 0.13.0 rely are still known.

The stored folders show only some sentences. So these tests read the texts in the release's source.
They notice a text that is gone from `compute.studies`, but not one that has moved within it.
"""

import ast
import re
from collections.abc import Iterable, Iterator
from functools import reduce
from pathlib import Path

import pytest

from compute.verify.legacy.wordings import WORDINGS
from tests.releases.old_program import share_release
from tests.sources import python_files

pytestmark = pytest.mark.xdist_group("stored wording")

PAGES = ("reports/*.py", "folder.py", "model_folder.py", "cohort.py", "differences.py")
SIGNED = (
    *("algorithms/*.py", "census.py", "levels.py", "newton.py", "follow_up.py", "assessing.py"),
    *("folds.py", "boosting.py", "preparing.py", "linear.py", "scores.py", "choosing.py"),
    *("labels.py", "usable.py"),
)
"""The files of the release that put warnings and reasons into results."""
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
        case ast.Constant(str(text)) if re.search("[A-Z][a-z]|[a-z] | [a-z]", text):
            yield text.strip()
    for child in ast.iter_child_nodes(node):
        yield from _texts(child)


@pytest.fixture(scope="module")
def then(tmp_path_factory):
    source = share_release("4e71361", tmp_path_factory).source
    return list(source.glob("compute/studies/**/*.py"))


@pytest.fixture(scope="module")
def today():
    return "\n".join(read_texts(python_files("compute/studies")))


def test_each_reworded_phrase_of_a_report_is_listed(then, today):
    texts = read_texts(path for path in then if any(map(path.match, PAGES)))
    assert [text for text in texts if text not in today], "without the list, some are lost"
    restored = reduce(lambda text, wording: wording.restore(text), WORDINGS, today)
    lost = sorted(text for text in texts if text not in restored)
    assert lost == [], "add the changed phrases to compute/verify/legacy/wordings.py"


def test_the_sentences_that_sites_sign_keep_their_words(then, today):
    texts = read_texts(path for path in then if any(map(path.match, SIGNED)))
    assert "The linear model was still improving at its last step." in texts
    lost = sorted(text for text in texts if text not in today)
    assert lost == [], "sites of two releases must sign the same bytes: reword these in the report"


def test_no_rewording_changes_a_number():
    for wording in WORDINGS:
        for later, own in wording.phrases.items():
            assert re.findall(r"\d+", later) == re.findall(r"\d+", own)
