"""The commands, flags, routes and imports that the last release's manual shows still exist.

One of them may go if the changelog's newest entry names it under "What to do".
"""

import ast
import json
import re
from collections.abc import Iterator
from dataclasses import fields
from pkgutil import resolve_name

import pytest

from p2p_aios.rpc.methods import METHODS
from tests.docs.routes import HUB, NODE, list_routes, without_variables
from tests.docs.typed_commands import all_commands, all_options, faults_of_commands, spans_in
from tests.releases import last
from tests.releases.old_program import unpack_release
from tests.sources import ROOT

pytestmark = pytest.mark.xdist_group("last manual")

FOR_CONTRIBUTORS = ("extending", "internals")
EXPLAINING = ("concepts", "reports", "upgrades", "experiments")
"""Pages and folders whose prose names modules in order to explain them."""
OF_OTHER_PROGRAMS = {"--build-arg", "--noproxy", "--shm-size", "--stop-timeout", "--volumes"}
OURS = r"(?:p2p_aios|compute|testnet)"


@pytest.fixture(scope="module")
def pages(tmp_path_factory) -> dict[str, str]:
    source = unpack_release(last.COMMIT, tmp_path_factory.mktemp("last"))
    files = [source / "README.md", *source.glob("docs/**/*.md")]
    texts = {file: file.read_text() for file in files if file.stem not in FOR_CONTRIBUTORS}
    for file in source.glob("docs/**/*.ipynb"):
        cells = [cell for cell in json.loads(file.read_text())["cells"] if "outputs" in cell]
        texts[file] = "\n".join("".join(cell["source"]) for cell in cells)
    return {str(file.relative_to(source)): text for file, text in texts.items()}


def unannounced(missing) -> set[str]:
    entry = (ROOT / "CHANGELOG.md").read_text().split("\n## ")[1]
    steps = entry.partition("### What to do")[2].partition("\n### ")[0]
    return set(missing) - set(spans_in(steps))


def sections(pages: dict[str, str], folder: str) -> Iterator[tuple[str, list[str]]]:
    """Each heading of a generated reference, with the code in the first column of its table."""
    for text in (text for name, text in pages.items() if name.startswith(folder)):
        for section in re.split(r"^#+ ", text, flags=re.M)[1:]:
            cells = re.findall(r"^\| (`.*?) \|", section, re.M)
            yield section.partition("\n")[0], list(spans_in(" ".join(cells)))


def test_command_lines(pages):
    lines = {f"aios {line}" for text in pages.values() for line in faults_of_commands(text)}
    assert unannounced(lines) == set()


def test_each_command_has_its_flags(pages):
    shown = {
        f"{command} {flag}".strip()
        for command, cells in sections(pages, "docs/reference/commands/")
        for flag in ("", *(cell.split()[0] for cell in cells if cell.startswith("-")))
        if command.startswith("aios ")
    }
    assert len(shown) > 1000
    today = {
        f"{line} {flag}".strip()
        for line, command in all_commands()
        for flag in (
            "",
            *(it for given in command.params for it in given.opts + given.secondary_opts),
        )
    }
    assert unannounced(shown - today) == set()


def test_flags_in_the_prose(pages):
    words = (word for text in pages.values() for span in spans_in(text) for word in span.split())
    flags = {word.partition("=")[0] for word in words if word.startswith("--")}
    assert len(flags) > 200
    assert unannounced(flags - all_options() - OF_OTHER_PROGRAMS) == set()


@pytest.mark.parametrize(("page", "server"), [("rpc", NODE), ("hub", HUB)], ids=["node", "hub"])
def test_routes(pages, page, server):
    cells = re.findall(r"^\| (`[A-Z]+ /.*?) \|", pages[f"docs/reference/{page}.md"], re.M)
    routes = set(map(without_variables, spans_in(" ".join(cells))))
    assert len(routes) > 20
    assert unannounced(routes - set(list_routes(server))) == set()


def test_methods_of_the_rpc_have_their_parameters_in_order(pages):
    shown = dict(sections(pages, "docs/reference/rpc/"))
    shown = {name: shown[name] for name in shown if re.fullmatch(r"[a-z_]+\.[a-z_.]+", name)}
    assert len(shown) > 100
    today = {name: [field.name for field in fields(METHODS[name].parameters)] for name in METHODS}
    changed = (
        name
        for name, parameters in shown.items()
        if name not in today or today[name][: len(parameters)] != parameters
    )
    assert unannounced(changed) == set()


def test_imports(pages):
    names = {name for page, text in pages.items() for name in python_names(page, text)}
    assert len(names) > 100
    assert unannounced(name for name in names if not exists(name)) == set()


def python_names(page: str, text: str) -> Iterator[str]:
    for line in re.findall(rf"^ *(from {OURS}\S* import (?:\([^)]*\)|.*))", text, re.M):
        (imported,) = ast.parse(line).body
        yield from (f"{imported.module}.{alias.name}" for alias in imported.names)
    yield from re.findall(rf"^ *import ({OURS}[\w.]*)", text, re.M)
    for name, members in re.findall(r"^::: (\S+)(?:\n .*members: \[(.*)\])?", text, re.M):
        yield from (name, *(f"{name}.{member}" for member in re.findall(r"\w+", members)))
    if not any(word in page for word in EXPLAINING):
        yield from re.findall(r"`((?:p2p_aios|compute\.sdk|compute\.export)\.[\w.]*\w)[`(]", text)


def exists(name: str) -> bool:
    try:
        resolve_name(name)
    except ImportError, AttributeError:
        owner, _, member = name.rpartition(".")
        return exists(owner) and member in getattr(resolve_name(owner), "__annotations__", ())
    return True


def test_the_checks_see_a_loss():
    text = "```python\nfrom p2p_aios.sdk import Client, Lost\n```\n`aios job run --lost`"
    assert [name for name in python_names("", text) if not exists(name)] == ["p2p_aios.sdk.Lost"]
    assert unannounced(faults_of_commands(text)) == {"job run --lost"}
