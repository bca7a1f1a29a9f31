"""Options that are the fields of a dataclass."""

from dataclasses import dataclass
from typing import Annotated

import typer

from p2p_aios.cli.shell.optiongroup import spread


@dataclass
class Tables:
    data: Annotated[list[str], typer.Option()]


def test_a_field_without_a_default_is_a_required_option() -> None:
    app = typer.Typer(add_completion=False)

    @app.command()
    @spread
    def join(tables: Tables) -> None: ...

    assert [option.required for option in typer.main.get_command(app).params] == [True]
