"""What the documents and the help texts tell of commands, options, variables and keys is so."""

import json
import re
import tomllib
from collections.abc import Iterator
from dataclasses import MISSING, fields, is_dataclass
from pathlib import Path
from typing import Any, get_args, get_type_hints

import pytest
import typer

from p2p_aios.cli.main import app, hoist
from p2p_aios.crypto.keys import format_address
from p2p_aios.explorer.files import read_files
from p2p_aios.node.config import NodeConfig
from p2p_aios.node.folder import NodeFolder, render_config
from p2p_aios.rpc.methods import METHODS
from p2p_aios.system.settings import Profile
from tests.docs.typed_commands import (
    all_commands,
    all_options,
    code_in,
    commands_in,
    fault_in,
    faults_of_commands,
    spans_in,
)
from tests.rpc.world import ALICE
from tests.sources import DOCUMENTS, PACKAGES, ROOT, python_files, shown

PAGES = [page for page in DOCUMENTS if page.name != "CHANGELOG.md"]
"""The changelog must name what is gone."""
WITH_COMMANDS = ("README.md", "docs/start/", "docs/reference/commands/")
"""Documents that must name commands. If none is found there, the search is broken."""
VARIABLE = re.compile(r"(?<![A-Z_])AIOS_[A-Z_]*[A-Z]\b")
INTERNAL = {
    "AIOS_TESTNET",
    "AIOS_TESTNET_SERVICE",
    "AIOS_AGENT_SOCKET",
    "AIOS_RAY_FOLDER",
    "AIOS_RAY_LEAN",
}
"""Variables by which our processes know their own children."""
OF_DOCKER = {"--build-arg", "--shm-size", "--stop-timeout", "--volumes"}
OF_CURL = {"--noproxy"}
OF_TESTS = {
    "AIOS_RELEASES",
    "AIOS_TEST_TIMES",
    "AIOS_WHEEL",
    "--all",
    "--owed",
    "--part",
    "--subjects",
}
"""Variables and options that only the tests read."""


@pytest.mark.parametrize("page", PAGES, ids=shown)
def test_documented_commands_exist(page: Path) -> None:
    text = page.read_text()
    assert faults_of_commands(text) == {}
    has_commands = any(words for line in code_in(text) for words in commands_in(line))
    assert has_commands or not shown(page).startswith(WITH_COMMANDS)


def pages_commands() -> Iterator[tuple[str, str]]:
    """File and text of each command that the explorer's pages show, with values filled in."""
    for path, file in read_files().items():
        texts = re.findall(r"text=(?:\"|\$\{`)(aios [^\"`]+)", file.content.decode())
        yield from ((path, re.sub(r"\$\{(?:\w+\.)*(\w+)\}", _value_of, text)) for text in texts)


def _value_of(found: re.Match[str]) -> str:
    return {
        "address": format_address(ALICE.address),
        "id": "5f" * 32,
        "task": "5f" * 32,
        "round": "7",
        "number": "7",
        "NODE_URL": "http://192.0.2.1:8645",
    }[found[1]]


@pytest.mark.usefixtures("home")
def test_the_commands_on_the_explorers_pages_can_be_typed() -> None:
    """The program's own parser reads each, without running it."""
    commands = [(path, words) for path, text in pages_commands() for words in commands_in(text)]
    pages = "".join(str(file.content) for path, file in read_files().items() if "pages/" in path)
    assert len(commands) == pages.count("<${Command} ") > 0
    for path, words in commands:
        command: Any = typer.main.get_command(app)
        context = command.make_context("aios", hoist(words))
        while hasattr(command, "commands"):
            name, command, rest = command.resolve_command(
                context, context._protected_args + context.args
            )
            context = command.make_context(name, rest, parent=context)
        assert fault_in(words, is_whole=True) is None, path


@pytest.mark.parametrize("page", PAGES, ids=shown)
def test_documented_options_exist(page: Path) -> None:
    """Those that stand alone in the prose, as in: `--json` makes every command print JSON."""
    text = page.read_text()
    told = {word for span in spans_in(text) for word in span.split() if word.startswith("--")}
    of_others = OF_TESTS | OF_DOCKER | OF_CURL
    assert {option.partition("=")[0] for option in told} - all_options() <= of_others
    assert told or not shown(page).startswith("docs/reference/commands")


def test_variables_are_those_that_are_read() -> None:
    read = {name for path in python_files(*PACKAGES) for name in VARIABLE.findall(path.read_text())}
    told = {name for page in PAGES for name in VARIABLE.findall(page.read_text())}
    listed = {name for row in reference_rows("Environment variables") for name in spans_in(row[0])}
    assert told <= read | OF_TESTS, "nobody reads these"
    assert read - listed == INTERNAL, "the reference lists every one that people may set"


def keys_in(text: str) -> set[tuple[str, ...]]:
    """Keys of a node in blocks of TOML, and such as `rpc.token` in the prose."""
    blocks = map(tomllib.loads, re.findall(r"^```toml\n(.*?)^```$", text, re.M | re.S))
    told = {path for block in blocks if block.keys() & SECTIONS for path, _ in leaves(block)}
    spans = {span.partition(" = ")[0] for span in spans_in(text)} - METHODS.keys()
    dotted = {tuple(key.split(".")) for key in spans if re.fullmatch(r"[a-z_]+(\.[a-z_]+)+", key)}
    keys = (path for path in dotted if path[0] in SECTIONS and path[-1] not in ("toml", "jsonl"))
    return told | {path for path in keys if not is_in_module(path)}


def is_in_module(path: tuple[str, ...]) -> bool:
    """Packages have the names of sections: `node.archivist`, `compute.exact`."""
    places = (ROOT / package / path[0] / path[1] for package in ("", "p2p_aios"))
    exists = any(place.is_dir() or place.with_suffix(".py").exists() for place in places)
    return exists and path not in CONFIGURATION


@pytest.mark.parametrize("page", PAGES, ids=shown)
def test_documented_configuration_is_known(page: Path) -> None:
    tables = {path[:-1] for path in CONFIGURATION}
    assert keys_in(page.read_text()) - CONFIGURATION.keys() - tables == set()


def test_the_check_of_keys_sees() -> None:
    text = "`rpc.tokn = 1`, `node.status`, `compute.exact`\n```toml\n[log]\nlevl = 1\n```\n"
    assert keys_in(text) == {("rpc", "tokn"), ("log", "levl")}


def reference_rows(heading: str) -> list[list[str]]:
    """The cells of the table under a heading of the page on configuration."""
    text = (ROOT / "docs/reference/configuration.md").read_text()
    section = text.partition(f"# {heading}\n")[2].partition("\n#")[0]
    return [row.split(" | ") for row in re.findall(r"^\| (`.*) \|$", section, re.M)]


def test_the_reference_has_every_key_with_its_default() -> None:
    told = {
        (*table, key.strip("`")): default
        for table in {path[:-1] for path in CONFIGURATION}
        for key, default, _ in reference_rows(".".join(table))
    }
    words = {MISSING: "required", None: "none"}
    assert told == {
        path: words.get(default, "") or f"`{json.dumps(default)}`"
        for path, default in CONFIGURATION.items()
    }
    keys = [key.strip("`") for key, _ in reference_rows("Profiles")]
    assert keys == [field.name for field in fields(Profile)]


def test_every_key_of_the_configuration_is_in_a_new_node_s_file() -> None:
    """As itself or as a comment that can be taken away; the values are the defaults."""
    wanted = NodeFolder(Path("x"), Path("y"), "/ip4/127.0.0.1/tcp/1", "127.0.0.1:1", (), True)
    lines = re.sub(r"^# (?=\[|[a-z_]+ = )", "", render_config(wanted), flags=re.M)
    told = dict(leaves(tomllib.loads(lines)))
    assert set(told) == set(CONFIGURATION)
    for_new_nodes = {("jobs", "confidential"): True}  # An existing file keeps its meaning.
    for path, default in (CONFIGURATION | for_new_nodes).items():
        if isinstance(default, bool | int):
            assert told[path] == default, path


def leaves(table: dict[str, Any], path: tuple[str, ...] = ()) -> Iterator[tuple[Any, Any]]:
    for name, value in table.items():
        if isinstance(value, dict):
            yield from leaves(value, (*path, name))
        else:
            yield (*path, name), value


def keys_of(section: Any, path: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], Any]]:
    """Path of each key, and its default."""
    hints = get_type_hints(section)
    for field in fields(section):
        inner = [
            kind for kind in (hints[field.name], *get_args(hints[field.name])) if is_dataclass(kind)
        ]
        if inner and field.default != ():  # A list of tables is one key.
            yield from keys_of(inner[0], (*path, field.name))
        else:
            yield (*path, field.name), field.default


CONFIGURATION = dict(keys_of(NodeConfig))
SECTIONS = {path[0] for path in CONFIGURATION}


def test_examples_in_help_texts_exist() -> None:
    faults, seen = {}, 0
    for path, command in all_commands():
        for line in (command.help or "").replace("\\\n", " ").splitlines():
            if not line.strip().startswith("aios "):
                continue
            for words in commands_in(line):
                seen += 1
                if fault := fault_in(words):
                    faults[f"{path}: {line.strip()}"] = fault
    assert faults == {}
    assert seen > 40


@pytest.mark.parametrize(
    ("line", "fault"),
    [
        ("aios tx send bob", "1 of the required arguments"),
        ("aios network found x --name y", "no --announce"),
        ("aios node init x --genesis=y", None),
        ("aios tx send --help", None),
        ("aios worker join --data x", None),
    ],
)
def test_the_check_sees_what_is_missing(line: str, fault: str | None) -> None:
    (words,) = commands_in(line)
    assert fault_in(words) is None
    assert fault_in(words, is_whole=True) == fault


@pytest.mark.parametrize(
    ("line", "fault"),
    [
        ("aios key nwe", "no command 'nwe'"),
        ("aios frobnicate", "no command 'frobnicate'"),
        ("x=$(aios node status --jsn)", "no option '--jsn'"),
        ("aios learn base --layers", "no value after '--layers'"),
        ("aios tx wait a b", "too many arguments: ['a', 'b']"),
        ("aios worker join --frob 3", "no option '--frob'"),
        ("aios --rpc http://x tx send bob 3 --json && ls -x", None),
        ("aios job submit aggregate a b c --base d | cat --frob", None),
        ("cd x && .venv/bin/aios verify round --task ID --round=3", None),
    ],
)
def test_the_check_sees(line: str, fault: str | None) -> None:
    (words,) = commands_in(line)
    assert fault_in(words) == fault
