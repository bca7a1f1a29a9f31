"""Makes the receipt of a job: its program, its inputs, the environment and the output.

If two workers use the same program, their receipts have the same `code`, even if they have
different versions of AIOS. The program is `compute.jobs` with all modules of AIOS that it imports,
directly or indirectly. Only a batch can have a recipe. Its program is all of both `PACKAGES`.
"""

import ast
import hashlib
import platform
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from importlib.metadata import PackageNotFoundError, packages_distributions, version
from pathlib import Path
from typing import Final

from compute.jobs import run_job
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import invariant
from p2p_aios.types.compute import JobKind, JobReceipt, input_digest
from p2p_aios.types.job_work import RunJob
from p2p_aios.units import Cid, Hash

SOURCES: Final = Path(__file__).parent.parent
"""The folder with the packages of AIOS. After an installation, the libraries are there, too."""
PACKAGES: Final = ("compute", "p2p_aios")
"""The packages of AIOS that a job can import."""
BATCH_LIBRARIES: Final = (
    "cbor2",
    "llguidance",
    "minijinja",
    "numba",
    "numpy",
    "pyarrow",
    "tokenizers",
)


@dataclass(frozen=True, slots=True)
class Program:
    """A module with all its imports."""

    modules: tuple[Path, ...]
    """Source files of AIOS, relative to `SOURCES`, ascending."""
    libraries: tuple[str, ...]
    """Names of other packages, without the standard library, ascending."""


def make_receipt(request: RunJob, output: Cid, units: int) -> JobReceipt:
    """Make the receipt that the worker signs."""
    program = batch_program if request.kind is JobKind.BATCH else job_program
    return JobReceipt(
        job=request.job,
        nonce=request.assignment,
        code=code_digest(program),
        input=input_digest(request.inputs, request.arguments),
        environment=environment_digest(program),
        output=output,
        units=units,
    )


@cache
def job_program() -> Program:
    return read_program(SOURCES, run_job.__module__)


@cache
def batch_program() -> Program:
    """All sources: it imports model families by name, and following imports would take seconds."""
    files = (it.relative_to(SOURCES) for name in PACKAGES for it in (SOURCES / name).rglob("*.py"))
    return Program(tuple(sorted(files, key=Path.as_posix)), BATCH_LIBRARIES)


@cache
def code_digest(program: Callable[[], Program] = job_program) -> Hash:
    """Digest of the modules that run jobs."""
    return digest_modules(SOURCES, program().modules)


@cache
def environment_digest(program: Callable[[], Program] = job_program) -> Hash:
    """Digest of the interpreter, the kind of machine and the libraries that run jobs."""
    return digest_environment(
        f"{platform.python_implementation()} {platform.python_version()}",
        f"{platform.system()} {platform.machine()}",
        {name: library_version(name) for name in program().libraries},
    )


def library_version(name: str) -> str:
    """Version of the library that is imported by this name. An optional one may be `absent`."""
    try:
        return version(name)
    except PackageNotFoundError:
        # It may be installed under another name: `sklearn` is scikit-learn.
        distributions = sorted(set(packages_distributions().get(name, ())))
        return ",".join(map(version, distributions)) or "absent"


def digest_modules(folder: Path, modules: tuple[Path, ...]) -> Hash:
    """sha256 over each module's name (length in 4 bytes, big-endian, then UTF-8) and the sha256 of
    its bytes."""
    digest = hashlib.sha256()
    for module in modules:
        name = module.as_posix().encode()
        digest.update(len(name).to_bytes(4, "big") + name + sha256((folder / module).read_bytes()))
    return Hash(digest.digest())


def digest_environment(interpreter: str, machine: str, libraries: dict[str, str]) -> Hash:
    """sha256 of lines: interpreter, machine, then `name==version` of each library by name."""
    named = (f"{name}=={version}" for name, version in sorted(libraries.items()))
    return sha256("\n".join((interpreter, machine, *named)).encode())


def read_program(folder: Path, name: str) -> Program:
    """Find all imports of a module in `folder`, without running the code.

    Imports are followed in its own package and in PACKAGES. All other packages are libraries.
    """
    followed = {name.partition(".")[0], *PACKAGES}
    modules: set[Path] = set()
    libraries: set[str] = set()
    waiting = [name]
    while waiting:
        name = waiting.pop()
        package = name.partition(".")[0]
        if package not in followed:
            libraries |= {package} - sys.stdlib_module_names
            continue
        for module in _modules_of(folder, name):
            if module not in modules:
                modules.add(module)
                waiting += _imports_of(folder / module)
    return Program(tuple(sorted(modules, key=Path.as_posix)), tuple(sorted(libraries)))


def _modules_of(folder: Path, name: str) -> Iterator[Path]:
    """The files that run when `name` is imported: those of its packages, then its own.

    `name` may also end with the name of a function or class in a module.
    """
    path = Path()
    for part in name.split("."):
        path /= part
        for file in (path / "__init__.py", path.with_suffix(".py")):
            if (folder / file).is_file():
                yield file


def _imports_of(file: Path) -> Iterator[str]:
    for node in ast.walk(ast.parse(file.read_bytes())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            invariant(node.level == 0, f"{file} has a relative import")
            yield from (f"{node.module}.{alias.name}" for alias in node.names)
