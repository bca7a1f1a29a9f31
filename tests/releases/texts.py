"""Lists the texts of the source on which stored study folders rely.

At a release, run `python -m tests.releases.texts . > tests/releases/texts-VERSION.json`.
"""

import ast
import json
import re
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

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


def list_texts(source: Path) -> dict[str, list[str]]:
    """Those of the pages of a folder, and those that sites sign."""
    paths = list(source.glob("compute/studies/**/*.py"))
    pages = (path for path in paths if any(map(path.match, PAGES)))
    signing = (path for path in paths if any(map(path.match, SIGNED)))
    signed = (path for path in signing if not path.match("*report.py"))
    return {"pages": sorted(read_texts(pages)), "signed": sorted(read_texts(signed))}


if __name__ == "__main__":
    print(json.dumps(list_texts(Path(sys.argv[1])), indent=0, ensure_ascii=False))
