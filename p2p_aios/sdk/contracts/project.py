"""The folder of a contract: its source, its ABI, and the module that is built from them.

C is compiled by the Clang in the package `ziglang`, and AssemblyScript by its own compiler. Nothing
of the machine gets into the module: no path, no time, no header of the system.
"""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, decode_text, read_file
from p2p_aios.errors import Invalid, Unavailable, require
from p2p_aios.sdk.contracts.abi import ABI_SECTION, parse_abi, read_abi
from p2p_aios.system.children import public_environment, python_command
from p2p_aios.system.terminal import join_lines, warn
from p2p_aios.types.contracts import CODE_BYTES_MAX
from p2p_aios.vm import loading
from p2p_aios.vm.binary import find_custom, read_function_names, with_only_custom
from p2p_aios.vm.program import LOAD_GAS_MAX, read_program

TEMPLATES: Final = Path(__file__).with_name("templates")
RUNTIME: Final = TEMPLATES / "runtime.c"
HEADER: Final = "aios.h"
MODULE: Final = "contract.wasm"
ABI: Final = "contract.abi"
SCRIPT: Final = "contract.ts"
FILE_BYTES_MAX: Final = 16 << 20
"""A module may be larger than the chain allows, as long as it has its debugging information."""
COMPILE_S_MAX: Final = 60
OUTPUT_LINES_MAX: Final = 40
INSTALL: Final = 'install AIOS with its extra `contracts`: pip install ".[contracts]" in its folder'
_CLANG: Final = (
    *("clang", "--target=wasm32", "-mcpu=mvp", "-msign-ext", "-mbulk-memory-opt", "-std=c23"),
    *("-Oz", "-ffreestanding", "-nostdinc", "-fwrapv", "-fno-strict-aliasing", "-Wall", "-Werror"),
    *("-Wdate-time", "-fno-color-diagnostics", "-c"),
)
_LINKER: Final = ("wasm-ld", "--no-entry", "--stack-first", "-z", "stack-size=16384", "-O2")
_ASC: Final = ("--runtime", "stub", "--use", "abort=", "-Oz", "--debug", "--noColors")
_STATUSES: Final = {1: "not all tests have passed", 5: "pytest has found no such test in test_*.py"}


def list_templates() -> list[str]:
    return sorted(path.parent.name for path in TEMPLATES.glob(f"*/{ABI}"))


def create_contract(folder: str | os.PathLike[str], template: str = "token") -> list[Path]:
    """Copy a template into a new or empty folder. Returns its files.

    Raises Invalid: `unknown_template`, `file_exists`; OSError.
    """
    folder, source = Path(folder), _find_template(template)
    if os.path.lexists(folder) and (not folder.is_dir() or any(folder.iterdir())):
        raise Invalid("file_exists", f"{folder} exists and is no empty folder; choose another name")
    files = sorted(path for path in source.iterdir() if path.is_file())
    files += [TEMPLATES / HEADER] if any(file.suffix == ".c" for file in files) else []
    folder.mkdir(parents=True, exist_ok=True)
    return [Path(shutil.copyfile(file, folder / file.name)) for file in files]


def build_contract(folder: str | os.PathLike[str]) -> bytes:
    """Compile a folder, and check the module as a node would. The same source gives the same bytes.

    Raises Invalid: `source_missing`, `compile_failed`, and as `read_contract`;
    Unavailable(`compiler_missing`).
    """
    folder = Path(folder).absolute()
    sources = sorted(path.name for path in folder.glob("[!.]*.c"))
    if not sources and not (folder / SCRIPT).exists():
        why = f"{folder} is no folder with a .c file or {SCRIPT}; `aios contract new` makes one"
        raise Invalid("source_missing", why)
    with tempfile.TemporaryDirectory(prefix="aios-contract-") as scratch:
        module = Path(scratch) / MODULE
        if sources:
            zig, sources = _find_zig(), [*(f"./{name}" for name in sources), str(RUNTIME)]
            objects = [f"{scratch}/{number}.o" for number in range(len(sources))]
            headers = ("-isystem", zig.parent / "lib" / "include")  # such as stdint.h
            for source, made in zip(sources, objects, strict=True):
                _compile(folder, zig, *_CLANG, *headers, source, "-o", made)
            _compile(folder, zig, *_LINKER, *objects, "-o", module)
        else:
            _compile(folder, _find_asc(folder), SCRIPT, *_ASC, "-o", module)
        return _finish(module.read_bytes(), folder / ABI)


def build_template(template: str) -> bytes:
    """The module of a template. Raises Invalid(`unknown_template`), and as `build_contract`."""
    with tempfile.TemporaryDirectory(prefix="aios-template-") as folder:
        create_contract(folder, template)
        return build_contract(folder)


def read_contract(path: str | os.PathLike[str]) -> bytes:
    """A module that nodes accept: built from a folder, or read from a file.

    A file with an ABI in it stays as it is. Another one gets that of the `.abi` file beside it, if
    there is one. Raises Invalid: `file_unreadable`, `abi_malformed`, and as `vm.loading.check`.
    """
    path = Path(path)
    if path.is_dir():
        return build_contract(path)
    wasm = _read(path)
    if find_custom(wasm, ABI_SECTION) is None and path.with_suffix(".abi").exists():
        return _finish(wasm, path.with_suffix(".abi"))
    loading.check(wasm)
    return wasm


def _finish(wasm: bytes, abi_file: Path) -> bytes:
    """The module with its ABI, and without names and other custom sections."""
    try:
        abi = parse_abi(decode_text(_read(abi_file)))
    except FileMalformed as fault:
        raise Invalid("abi_malformed", f"{abi_file}: {fault}") from None
    finished = with_only_custom(wasm, ABI_SECTION, str(abi).encode())
    read_program(finished, read_function_names(wasm))
    exported, described = loading.check(finished).methods, read_abi(finished).methods
    for name in sorted({*exported} ^ {*described}):
        has, lacks = ("the code", abi_file.name)[:: 1 if name in exported else -1]
        raise Invalid("abi_malformed", f"{has} has the method `{name}`, but {lacks} does not")
    return finished


def _read(path: Path) -> bytes:
    try:
        return read_file(path, FILE_BYTES_MAX)
    except (FileMissing, FileUnreadable) as fault:
        raise Invalid("file_unreadable", str(fault)) from None
    except FileMalformed:
        why = f"{path} is far too large; a module has at most {CODE_BYTES_MAX:,} bytes"
        raise Invalid("code_too_large", why) from None


def _find_template(name: str) -> Path:
    if name not in list_templates():
        why = f"there is no template {name[:40]!r}; choose one of {', '.join(list_templates())}"
        raise Invalid("unknown_template", why)
    return TEMPLATES / name


def _find_zig() -> Path:
    package = find_spec("ziglang")
    if package is None or package.origin is None:
        raise Unavailable("compiler_missing", f"to compile C, {INSTALL}")
    return Path(package.origin).with_name("zig")


def _find_asc(folder: Path) -> str:
    places = os.pathsep.join((str(folder / "node_modules" / ".bin"), *os.get_exec_path()))
    found = shutil.which("asc", path=places)
    if found is None:
        raise Unavailable("compiler_missing", f"to compile {SCRIPT}, run `npm install` in {folder}")
    return found


def _compile(folder: Path, *command: str | Path) -> None:
    try:
        # Variables such as CPATH would change what the compiler does.
        done = subprocess.run(
            command, cwd=folder, env={"PATH": os.pathsep.join(os.get_exec_path())},
            stdin=subprocess.DEVNULL, capture_output=True, timeout=COMPILE_S_MAX, check=False,
        )  # fmt: skip
    except subprocess.TimeoutExpired:
        raise Invalid("compile_failed", f"the compiler took over {COMPILE_S_MAX} s") from None
    if done.returncode:
        said = (done.stderr or done.stdout).decode(errors="replace").expandtabs().splitlines()
        is_lacking = any("file not found" in line or "undefined symbol" in line for line in said)
        head = ("contracts have no C library; " if is_lacking else "") + "the compiler says:"
        raise Invalid("compile_failed", join_lines(head, *said[:OUTPUT_LINES_MAX]))


def run_contract_tests(folder: Path, only: str, on_line: Callable[[str], None]) -> None:
    """Build a contract, and run those of its tests that have `only` in their name.

    Raises Invalid(`tests_failed`), Unavailable(`pytest_missing`), and as `build_contract`.
    """
    build_contract(folder)
    if find_spec("pytest") is None:
        raise Unavailable("pytest_missing", f"to run tests, {INSTALL}")
    plugins = (
        "--disable-plugin-autoload",
        "-p",
        "p2p_aios.solo.fixtures",
        "-p",
        "no:cacheprovider",
    )
    command = python_command("pytest", *plugins, "-v", "--tb=short", "-k", only)
    with subprocess.Popen(
        command,
        cwd=folder,
        env=public_environment(),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    ) as run:
        for line in require(run.stdout, "it is a pipe"):
            on_line(line.decode(errors="replace").rstrip())
    if status := run.returncode:
        raise Invalid("tests_failed", _STATUSES.get(status, "pytest could not run the tests"))


def describe_module(wasm: bytes) -> dict[str, object]:
    """Hash, size, methods and gas for loading. Raises Invalid if nodes refuse it."""
    program = loading.check(wasm)
    if not read_abi(wasm).methods:
        warn("warning: it has no ABI, so the arguments of its methods are hexadecimal bytes")
    if program.full_load_gas > LOAD_GAS_MAX:
        warn(
            "warning: chains with version 2 of `contracts` refuse it, because compiling it costs "
            f"more than {LOAD_GAS_MAX:,} gas; split its longest functions"
        )
    return {
        "code": sha256(wasm).hex(),
        "bytes": len(wasm),
        "methods": list(program.methods),
        "load_gas": program.full_load_gas,
    }


def list_methods(wasm: bytes) -> list[str]:
    """The methods of a module, also of one without an ABI."""
    return list(loading.check(wasm).methods)
