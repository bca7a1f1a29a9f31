"""`aios contract new`, `build`, `check` and `test`. They need no node."""

from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.files import write_file
from p2p_aios.cli.shell.session import current
from p2p_aios.sdk.contracts.project import (
    MODULE,
    build_contract,
    create_contract,
    describe_module,
    read_contract,
    run_contract_tests,
)
from p2p_aios.system.terminal import say

ProjectArgument = Annotated[Path, typer.Argument(metavar="FOLDER", help="Folder of the contract.")]
CodeArgument = Annotated[
    Path, typer.Argument(metavar="FOLDER|FILE", help="A folder, which is built, or a .wasm file.")
]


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
    files = create_contract(folder, template)
    emit_fields({"folder": str(folder), "files": [file.name for file in files]})


def build(folder: ProjectArgument) -> None:
    """Compile a folder to contract.wasm. The same source always gives the same bytes.

    \b
    aios contract build coin
    """
    wasm = build_contract(folder)
    write_file(folder / MODULE, wasm)
    emit_fields({"file": str(folder / MODULE), **describe_module(wasm)})


def check(code: CodeArgument) -> None:
    """Tell whether nodes accept a module. If not, name the cause and the function.

    \b
    aios contract check coin
    aios contract check coin/contract.wasm
    """
    emit_fields({"verdict": "accepted", **describe_module(read_contract(code))})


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
    run_contract_tests(folder, only, partial(say, is_aside=current().is_json))
    if current().is_json:
        emit_fields({"verdict": "passed"})
