"""`~` means the user's home wherever a path is given, and never a folder of that name."""

from pathlib import Path
from typing import Any

import pytest
import typer

from p2p_aios.cli.main import app
from p2p_aios.cli.shell.session import open_session
from p2p_aios.system.paths import PATH_VARIABLES, expand_home
from tests.cli.conftest import Run


@pytest.fixture
def user(tmp_path: Path, home: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    assert home
    monkeypatch.setenv("HOME", str(tmp_path / "user"))
    monkeypatch.chdir(tmp_path)
    return tmp_path / "user"


def parameters(command: Any, context: Any) -> list[Any]:
    found = list(command.params)
    for name in command.list_commands(context) if hasattr(command, "commands") else ():
        below = command.get_command(context, name)
        found += parameters(below, typer.Context(below, info_name=name, parent=context))
    return found


def test_every_variable_that_names_a_path_is_known() -> None:
    root = typer.main.get_command(app)
    named = {
        param.envvar
        for param in parameters(root, typer.Context(root, info_name="aios"))
        if param.envvar and param.type_descriptor.is_path
    }
    assert named
    assert named <= set(PATH_VARIABLES)


def test_the_home_folder_of_the_command_line(
    run: Run, user: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AIOS_HOME", "~/wallet")
    assert run("key", "new", "x", "--no-passphrase").code == 0
    assert (user / "wallet" / "keys" / "x.pem").exists()
    assert run("key", "show", "~/wallet/keys/x.pem").code == 0
    assert run("learn", "example", "--out=~/wallet/task.toml").code == 0
    assert (user / "wallet" / "task.toml").exists()
    assert not Path("~").exists()


def test_no_home_is_needed_where_none_is_used(monkeypatch: pytest.MonkeyPatch, run: Run) -> None:
    def unknown() -> None:
        raise RuntimeError("Could not determine home directory.")

    monkeypatch.delenv("AIOS_HOME")
    monkeypatch.setattr(Path, "home", unknown)
    assert open_session(None, False).folder is None
    assert run("learn", "example").code == 0
    refused = run("key", "list")
    assert refused.code == 1
    assert refused.err.startswith("error [home_missing]: ")


def test_other_words_stay_as_they_are(user: Path) -> None:
    words = ["~x", "a~/b", "--memo", "x=~/y", "--out=~/y", "~"]
    assert expand_home(words) == [*words[:4], f"--out={user}/y", str(user)]
