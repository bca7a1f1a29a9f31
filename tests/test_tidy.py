"""The tree stays tidy: sizes, names, and what the sans-I/O core must not contain.

Imports between layers are import-linter's (`tests/test_layers.py`); this reads the source itself.
"""

import ast
import re
import warnings
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.sources import PACKAGES, ROOT, nodes_of, python_files, shown, tree

pytestmark = pytest.mark.xdist_group("sources")
ARCHITECTURE = ROOT / "ARCHITECTURE.md"
MAP_PAGES = (
    ARCHITECTURE,
    ROOT / "docs/developers/internals.md",
    ROOT / "docs/developers/extending.md",
)
MODULE_LINES_MAX = 500
MODULE_LINES_NOTED = 300
FUNCTION_LINES_MAX = 70
VAGUE_NAMES = {"util", "utils", "helper", "helpers", "common", "misc", "manager", "managers"}
CORE = (
    *("errors.py", "units.py", "params.py", "codec", "types", "trie", "vm", "ledger"),
    *("consensus", "mempool", "sync"),
)
UNDETERMINED = {"float", "hash", "id", "input", "open", "print", "eval", "exec", "__import__"}
"""Built-ins whose result depends on the machine or the moment, or that reach outside."""
TEXT_SUFFIXES = {
    *(".py", ".toml", ".md", ".cfg", ".ini", ".sh", ".html", ".js", ".css", ".json", ".yml"),
    *(".yaml", ".txt", ".c", ".rs", ".ts", ""),
}
SKIPPED_FOLDERS = {"build", "dist", "node_modules", "__pycache__", "vendor"}
ENTRY_POINTS = "aios.commands"
"""A dotted name that is no module."""
CODE = re.compile(r"[a-z][a-z0-9]*(_[a-z0-9]+)*")


def core_files() -> list[Path]:
    base = ROOT / "p2p_aios"
    files = [base / name for name in CORE if name.endswith(".py")]
    return files + python_files(*(f"p2p_aios/{name}" for name in CORE if "." not in name))


def text_files(folder: Path = ROOT) -> Iterator[Path]:
    for path in sorted(folder.iterdir()):
        if path.is_dir():
            if path.name not in SKIPPED_FOLDERS and (path.name[0] != "." or path.name == ".ci"):
                yield from text_files(path)
        elif (
            path.suffix in TEXT_SUFFIXES and path.name not in (".git", "uv.lock") and path.is_file()
        ):
            yield path


def fail_with(problems: list[str]) -> None:
    assert not problems, "\n" + "\n".join(problems)


def test_there_is_something_to_look_at() -> None:
    assert len(python_files(*PACKAGES)) > 50
    assert len(core_files()) > 20


def test_modules_are_short() -> None:
    lengths = {
        path: len(path.read_text().splitlines()) for path in python_files(*PACKAGES, "tests")
    }
    noted = [f"{shown(path)} ({n})" for path, n in lengths.items() if n > MODULE_LINES_NOTED]
    if noted:
        warnings.warn(f"over {MODULE_LINES_NOTED} lines: {', '.join(noted)}", stacklevel=1)
    fail_with(
        [
            f"{shown(path)} has {length} lines; split it by noun at {MODULE_LINES_MAX}"
            for path, length in lengths.items()
            if length > MODULE_LINES_MAX
        ]
    )


def test_functions_are_short() -> None:
    problems = []
    for path in python_files(*PACKAGES, "tests"):
        for node in nodes_of(path):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                length = (node.end_lineno or node.lineno) - node.lineno + 1
                if length > FUNCTION_LINES_MAX:
                    problems.append(f"{shown(path)}:{node.lineno} {node.name} has {length} lines")
    fail_with(problems)


def test_no_module_has_a_vague_name() -> None:
    fail_with(
        [
            f"{shown(path)}: name it by what it holds"
            for path in python_files(*PACKAGES, "tests")
            for part in path.relative_to(ROOT).with_suffix("").parts
            if part in VAGUE_NAMES or part.rpartition("_")[2] in VAGUE_NAMES
        ]
    )


def test_every_module_says_what_it_is() -> None:
    fail_with(
        [
            f"{shown(path)} has no docstring"
            for path in python_files(*PACKAGES)
            if not ast.get_docstring(tree(path))
        ]
    )


def core_problem(node: ast.AST) -> str | None:
    """What is wrong with one node of the core's source, if anything."""
    match node:
        case ast.AsyncFunctionDef() | ast.Await() | ast.AsyncFor() | ast.AsyncWith():
            return "async: the core is called, it never waits"
        case ast.Constant(value=float() | complex()):
            return "a float: what validators agree on is integers and bytes"
        case ast.BinOp(op=ast.Div()) | ast.AugAssign(op=ast.Div()):
            return "true division: use // and name the rounding"
        case ast.Call(func=ast.Name(id=name)) if name in UNDETERMINED:
            return f"{name}() is not determined by its arguments, or reaches outside"
        case ast.For(iter=iterated) | ast.comprehension(iter=iterated) if is_set(iterated):
            return "iteration over a set: its order differs between processes; sort it"
    return None


def is_set(node: ast.expr) -> bool:
    is_call = isinstance(node, ast.Call) and isinstance(node.func, ast.Name)
    return isinstance(node, ast.Set | ast.SetComp) or (
        is_call and node.func.id in {"set", "frozenset"}  # type: ignore[attr-defined]
    )


def test_jumping_clocks_jump() -> None:
    """pytest-trio only sees the clock among a test's own arguments; elsewhere the test sleeps."""
    named = re.compile(r"usefixtures\([^)]*_clock")
    fail_with(
        [
            f"{shown(path)}: make the clock an argument of the test"
            for path in python_files("tests")
            if named.search(path.read_text())
        ]
    )


ANY_REFUSAL = {"AiosError", "Invalid", "Unavailable", "Corrupt", "Exception", "BaseException"}
"""Expected without a code, they hide that something else went wrong."""


def names_in(node: ast.AST) -> set[str]:
    return {each.id for each in ast.walk(node) if isinstance(each, ast.Name)}


def weaknesses(function: ast.FunctionDef | ast.AsyncFunctionDef) -> Iterator[tuple[int, str]]:
    """Line and description of what makes a test pass whatever happens."""
    read = {
        each.id
        for each in ast.walk(function)
        if isinstance(each, ast.Name) and isinstance(each.ctx, ast.Load)
    }
    for node in ast.walk(function):
        match node:
            case ast.For(body=[ast.Pass()]) | ast.AsyncFor(body=[ast.Pass()]):
                yield node.lineno, "a loop that looks at nothing"
            case ast.Assert(test=ast.Constant(value=value)) if value:
                yield node.lineno, "an assertion of a constant"
            case ast.Assert(test=ast.Lambda() | ast.GeneratorExp() | ast.JoinedStr()):
                yield node.lineno, "an assertion of what is always true"
            case ast.withitem(context_expr=ast.Call() as call, optional_vars=target):
                is_read = target is not None and bool(names_in(target) & read)
                if not is_read and (why := unread_outcome(call, function.name)):
                    yield call.lineno, why


def unread_outcome(call: ast.Call, function: str) -> str | None:
    """What nobody learns of a context whose result is not looked at."""
    name = ast.unparse(call.func)
    expected = {part for each in call.args for part in names_in(each)}
    is_narrow = any(each.arg in ("match", "check") for each in call.keywords)
    if name == "pytest.raises" and expected & ANY_REFUSAL and not is_narrow:
        return f"any {'/'.join(sorted(expected & ANY_REFUSAL))} passes: say which code"
    if name.endswith("suppress") and expected & {"AiosError", "Exception", "BaseException"}:
        return "every fault is swallowed"
    if name.startswith("trio.move_on_") and function.startswith("test_"):
        return "nobody looks whether the time passed: use fail_after, or read cancelled_caught"
    return None


def test_tests_can_fail() -> None:
    fail_with(
        sorted(
            {
                f"{shown(path)}:{line} {why}"
                for path in python_files("tests")
                for function in nodes_of(path)
                if isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef)
                for line, why in weaknesses(function)
            }
        )
    )


@pytest.mark.parametrize(
    ("body", "count"),
    [
        ("for each in found: pass", 1),
        ("assert 'no comparison'", 1),
        ("assert (each > 1 for each in found)", 1),
        ("with pytest.raises(Invalid): run()", 1),
        ("with pytest.raises((OSError, Unavailable)) as caught: run()", 1),
        ("with suppress(AiosError): run()", 1),
        ("with trio.move_on_after(1): run()", 1),
        ("with pytest.raises(Invalid, match='code'): run()", 0),
        ("with pytest.raises(Invalid) as caught: run()\nassert caught.value.code == 'code'", 0),
        ("with trio.move_on_after(1) as scope: run()\nassert scope.cancelled_caught", 0),
        ("for each in found: assert each", 0),
    ],
)
def test_the_check_of_tests_sees(body: str, count: int) -> None:
    function = ast.parse("def test_it():\n" + "\n".join(f"    {x}" for x in body.splitlines()))
    assert isinstance(function.body[0], ast.FunctionDef)
    assert len(list(weaknesses(function.body[0]))) == count


def test_the_core_is_determined() -> None:
    problems = []
    for path in core_files():
        for node in nodes_of(path):
            if (problem := core_problem(node)) is not None:
                line = getattr(node, "lineno", 0)
                problems.append(f"{shown(path)}:{line} {problem}")
    fail_with(problems)


@pytest.mark.parametrize(
    "source",
    [
        "async def f(): pass",
        "x = 0.5",
        "x = 1 / 2",
        "x /= 2",
        "x = hash(y)",
        "for x in {1, 2}: pass",
        "y = [x for x in set(z)]",
        "open('file')",
    ],
)
def test_the_core_check_sees(source: str) -> None:
    assert any(core_problem(node) for node in ast.walk(ast.parse(source)))


@pytest.mark.parametrize("source", ["x = 1 // 2", "for x in sorted({1}): pass", "x.hash(1)"])
def test_the_core_check_lets_pass(source: str) -> None:
    assert not any(core_problem(node) for node in ast.walk(ast.parse(source)))


@pytest.mark.parametrize("page", MAP_PAGES, ids=shown)
def test_the_map_names_what_there_is(page: Path) -> None:
    """Dotted names are modules, or something a module defines."""
    named = re.findall(r"`([a-z][a-z0-9_]*(?:\.[a-zA-Z0-9_]+)+)`", page.read_text())
    assert len(named) > 20
    fail_with([f"{shown(page)}: there is no {name}" for name in named if not is_there(name)])


def test_each_equation_that_is_built_has_a_test_that_names_it() -> None:
    row = re.compile(r"^\|.*eq\. \((\d+)\).*\|.*\|(.*)\|$", re.MULTILINE)
    rows = row.findall(ARCHITECTURE.read_text())
    assert {int(number) for number, _ in rows} == set(range(1, 11))
    sources = "\n".join(path.read_text() for path in python_files("tests"))
    fail_with(
        [
            f"eq. ({number}) is in the map, but no test is called test_eq_{number}_…"
            for number, module in rows
            if not module.strip().startswith("not yet")
            and not re.search(rf"def test_eq(uation)?_{number}_", sources)
        ]
    )


def is_there(name: str) -> bool:
    parts = name.split(".")
    for base in (ROOT, *(ROOT / package for package in PACKAGES)):
        if base.joinpath(*parts).is_dir() or base.joinpath(*parts).with_suffix(".py").is_file():
            return True
        module = base.joinpath(*parts[:-1]).with_suffix(".py")
        if module.is_file() and re.search(rf"\b{parts[-1]}\b", module.read_text()):
            return True
    return name == ENTRY_POINTS


def test_error_codes_are_snake_case() -> None:
    problems = []
    for path in python_files(*PACKAGES):
        for node in nodes_of(path):
            if not isinstance(node, ast.Call) or not isinstance(node.func, ast.Name):
                continue
            if node.func.id not in {"Invalid", "Unavailable", "Corrupt"} or not node.args:
                continue
            code = node.args[0]
            if isinstance(code, ast.Constant) and not CODE.fullmatch(str(code.value)):
                problems.append(f"{shown(path)}:{node.lineno} {code.value!r} is no snake_case code")
            elif isinstance(code, ast.Constant) and str(code.value).endswith("_unknown"):
                problems.append(f"{shown(path)}:{node.lineno} {code.value!r}: say unknown_…")
    fail_with(problems)


RAW_OUTPUT = re.compile(
    r"p?print|(typer|click)\.(s?echo|confirm)|(rich\.)?(print|Console)|sys\.std(out|err)\.write"
    r"|logging\.(basicConfig|StreamHandler|Formatter)|traceback\.print_\w+"
)
MAY_PRINT = {
    "p2p_aios/system/terminal.py",
    "compute/cluster/parent_watch.py",  # it imports nothing of ours
    *("p2p_aios/bitcoin/pool.py", "testnet/lab/attack/player.py"),  # JSON into pipes
}


def prints_raw(node: ast.AST) -> bool:
    """`print(json.dumps(…))` is how a child process answers its parent: that is ASCII."""
    match node:
        case ast.Call(args=[ast.Call(func=ast.Attribute(attr="dumps"), keywords=[])]):
            return False
        case ast.Call(func=ast.Name() | ast.Attribute() as called):
            return RAW_OUTPUT.fullmatch(ast.unparse(called)) is not None
    return False


def test_all_output_is_escaped() -> None:
    assert prints_raw(ast.parse("typer.echo(name)", mode="eval").body)
    fail_with(
        [
            f"{shown(path)}:{node.lineno} use say, warn or start_log of p2p_aios.system.terminal, "
            "or TextConsole"
            for path in python_files(*PACKAGES)
            if shown(path) not in MAY_PRINT
            for node in nodes_of(path)
            if prints_raw(node)
        ]
    )


def test_nothing_is_left_for_later() -> None:
    # Spelled apart, so that this file does not find itself.
    marks = re.compile(r"\b(" + "|".join(("TO" + "DO", "FIX" + "ME", "X" + "XX")) + r")\b")
    fail_with(lines_with(marks, "finish it, or open an issue"))


def test_nothing_cites_a_document_that_readers_lack() -> None:
    names = "|".join(("DES" + "IGN", "STY" + "LE", "REV" + "IEW", "FIND" + "INGS"))
    cited = re.compile(rf"\b({names})( \u00a7|\.md| rules)|\b[Tt]he des[i]gn\b")
    fail_with(lines_with(cited, "give the reason in place"))


def test_no_stubs() -> None:
    problems = []
    for path in python_files(*PACKAGES):
        for node in nodes_of(path):
            if isinstance(node, ast.Name) and node.id == "NotImplementedError":
                problems.append(f"{shown(path)}:{node.lineno} something is not built")
    fail_with(problems)


def test_no_paths_or_hosts_of_the_machine_it_was_built_on() -> None:
    foreign = (
        "/wo" + "rk/",
        "/ro" + "ot/",
        "/ho" + "me/",
        "pythonhos" + "ted.org",
        "pypi" + ".org",
    )
    fail_with(lines_with(re.compile("|".join(map(re.escape, foreign))), "means nothing elsewhere"))


def lines_with(pattern: re.Pattern[str], why: str) -> list[str]:
    return [
        f"{shown(path)}:{number} {line.strip()[:60]!r}: {why}"
        for path in text_files()
        for number, line in enumerate(path.read_text(errors="replace").splitlines(), start=1)
        if pattern.search(line)
    ]
