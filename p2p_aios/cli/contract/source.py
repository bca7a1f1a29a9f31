"""`aios contract new`, `build`, `check` and `test`. They need no node."""

import subprocess
from importlib.util import find_spec
from pathlib import Path
from typing import Annotated, Final

import typer

from p2p_aios.cli.shell.display import emit_fields, warn
from p2p_aios.cli.shell.files import write_file
from p2p_aios.cli.shell.session import current
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Unavailable, require
from p2p_aios.system.children import public_environment, python_command
from p2p_aios.system.terminal import say

ProjectArgument = Annotated[Path, typer.Argument(metavar="FOLDER", help="Folder of the contract.")]
CodeArgument = Annotated[
    Path, typer.Argument(metavar="FOLDER|FILE", help="A folder, which is built, or a .wasm file.")
]
_STATUSES: Final = {1: "not all tests have passed", 5: "pytest has found no such test in test_*.py"}


def new(
    folder: ProjectArgument,
    template: Annotated[
        str,
        typer.Option(
            "--from",
            metavar="TEMPLATE",
            help="token, escrow, fairness-gate, licence-gate, privacy-gate, reviewers, or "
            "counter-ts in AssemblyScript.",
        ),
    ] = "token",
) -> None:
    """Make a folder with the source, the ABI and the tests of a contract.

    \b
    aios contract new coin
    aios contract new prize --from escrow
    """
    from p2p_aios.sdk.contracts.project import create_contract

    files = create_contract(folder, template)
    emit_fields({"folder": str(folder), "files": [file.name for file in files]})


def build(folder: ProjectArgument) -> None:
    """Compile a folder to contract.wasm. The same source always gives the same bytes.

    \b
    aios contract build coin
    """
    from p2p_aios.sdk.contracts.project import MODULE, build_contract

    wasm = build_contract(folder)
    write_file(folder / MODULE, wasm)
    emit_fields({"file": str(folder / MODULE), **_describe(wasm)})


def check(code: CodeArgument) -> None:
    """Tell whether nodes accept a module. If not, name the cause and the function.

    \b
    aios contract check coin
    aios contract check coin/contract.wasm
    """
    from p2p_aios.sdk.contracts.project import read_contract

    emit_fields({"verdict": "accepted", **_describe(read_contract(code))})


def run_tests(
    folder: ProjectArgument,
    only: Annotated[
        str, typer.Option(metavar="WORD", help="Run only the tests with this word in their name.")
    ] = "",
) -> None:
    """Build a contract, and run its Python tests against a chain in one process.

    \b
    aios contract test coin
    aios contract test coin --only allowance
    """
    from p2p_aios.sdk.contracts.project import INSTALL, build_contract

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
            say(line.decode(errors="replace").rstrip(), is_aside=current().is_json)
    status = run.returncode
    if status:
        raise Invalid("tests_failed", _STATUSES.get(status, "pytest could not run the tests"))
    if current().is_json:
        emit_fields({"verdict": "passed"})


def _describe(wasm: bytes) -> dict[str, object]:
    from p2p_aios.sdk.contracts.abi import read_abi
    from p2p_aios.vm.loading import check

    program = check(wasm)
    if not read_abi(wasm).methods:
        warn("warning: it has no ABI, so the arguments of its methods are hexadecimal bytes")
    return {
        "code": sha256(wasm).hex(),
        "bytes": len(wasm),
        "methods": list(program.methods),
        "load_gas": program.load_gas,
    }
