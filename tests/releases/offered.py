"""Prints `offered-a59466b.txt`. Run it in an installation of that commit.

That release is older than the structure on which `surface` relies, so this lists only names.
"""

import ast
from dataclasses import fields, is_dataclass
from importlib import import_module
from pathlib import Path

import typer

import p2p_aios
from p2p_aios.cli.main import app
from p2p_aios.rpc.methods import METHODS

PACKAGE = Path(p2p_aios.__file__).parent
DOCUMENTED = ("errors.py", "units.py", "crypto/keystore.py", "codec/schema.py")


def python_names():
    files = [*PACKAGE.glob("sdk/*.py"), *PACKAGE.glob("types/*.py")]
    for file in [*files, *(PACKAGE / name for name in DOCUMENTED)]:
        parts = file.relative_to(PACKAGE.parent).with_suffix("").parts
        module = import_module(".".join(parts).removesuffix(".__init__"))
        names = set(getattr(module, "__all__", ()))
        for node in ast.parse(file.read_text()).body:
            target = getattr(node, "target", None) or getattr(node, "targets", [None])[0]
            names.add(getattr(node, "name", None) or getattr(target, "id", "_"))
        for name in names:
            value = getattr(module, name, None)
            if len(name) > 1 and name[0] != "_":
                members = dir(value) if isinstance(value, type) else ()
                inherited = dir(value.__mro__[-2]) if members and issubclass(value, int) else ()
                own = [each for each in members if each[0] != "_" and each not in inherited]
                yield " ".join(("python", f"{module.__name__}:{name}", *own))


def commands(command, line):
    options = [name for given in command.params for name in (*given.opts, *given.secondary_opts)]
    yield " ".join(("command", line, *(name for name in options if name.startswith("-"))))
    context = typer.Context(command)
    for name in command.list_commands(context) if hasattr(command, "list_commands") else ():
        yield from commands(command.get_command(context, name), f"{line}/{name}")


def methods():
    for name, method in METHODS.items():
        assert is_dataclass(method.parameters)
        yield " ".join(("rpc", name, *(field.name for field in fields(method.parameters))))


if __name__ == "__main__":
    lines = [*python_names(), *commands(typer.main.get_command(app), "aios"), *methods()]
    print(*sorted(lines), sep="\n")
