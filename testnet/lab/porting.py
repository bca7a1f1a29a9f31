"""Makes the source of another version of AIOS run with the installed Python and libraries.

Benchmarks and trials run it beside this one. The releases up to 0.14.0 refuse Python 3.14.
"""

import re
import shutil
import sys
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

PACKAGES: Final = ("p2p_aios", "compute", "testnet")
PROJECT: Final = "pyproject.toml"
REPLACEMENTS: Final = (
    ("p2p_aios/system/support.py", r"PYTHONS = .*", f"PYTHONS = ({sys.version_info[:2]},)"),
    # Since Python 3.14, threads have their own attribute of that name.
    ("p2p_aios/system/background.py", r"self\._context\b", "self._variables"),
    # Typer now prefers the annotations of a function to those of its signature.
    (
        "p2p_aios/cli/bench/commands.py",
        r"(run.__signature__ = .*)",
        r"\1\n    run.__annotations__ = {}",
    ),
    # Not every build of Python has these functions.
    ("testnet/ensemble/processes.py", r"os.pidfd_open\(process.pid\)", "os.open(os.devnull, 0)"),
    ("testnet/ensemble/processes.py", r"signal.pidfd_send_signal\(handle", "os.kill(process.pid"),
    (
        "compute/contributor/data_origin.py",
        r'os.memfd_create\("rows"\)',
        '__import__("ctypes").CDLL(None).memfd_create(b"rows", 1)',
    ),
    # Since version 51, cryptography does not write a result over its input.
    (
        "p2p_aios/storage/objects/keys.py",
        r"crypt_into\(_NONCE, (.*), None",
        r"crypt_into(_NONCE, bytes(\1), None",
    ),
)
"""Files, patterns and what takes their place. None changes a result."""


@contextmanager
def open_ported_copy(source: Path) -> Iterator[Path]:
    """Yield a temporary folder of the same name, for PYTHONPATH. The source stays as it is."""
    with TemporaryDirectory(prefix="aios-version-") as folder:
        copy = Path(folder, source.resolve().name)
        copy.mkdir(exist_ok=True)
        for package in PACKAGES:
            if (source / package).is_dir():
                shutil.copytree(source / package, copy / package)
        if (source / PROJECT).is_file():
            shutil.copy(source / PROJECT, copy)
        port_in_place(copy)
        yield copy


def port_in_place(source: Path) -> None:
    """Change the files of a source that nobody else uses."""
    for name, old, new in REPLACEMENTS:
        if (path := source / name).exists():
            path.write_text(re.sub(old, new, path.read_text()))
    if (source / PROJECT).is_file():
        _declare_commands(source)


def _declare_commands(source: Path) -> None:
    """As an installation does. The entry points of this version name modules that it lacks."""
    project = tomllib.loads((source / PROJECT).read_text())["project"]
    commands = project.get("entry-points", {}).get("aios.commands", {})
    folder = source / f"p2p_aios-{project['version']}.dist-info"
    folder.mkdir()
    (folder / "METADATA").write_text(f"Name: {project['name']}\nVersion: {project['version']}\n")
    lines = "".join(f"{name} = {target}\n" for name, target in commands.items())
    (folder / "entry_points.txt").write_text(f"[aios.commands]\n{lines}")
