"""`aios study KIND`: makes the command of each kind of study from the options that it declares."""

from collections.abc import Callable, Sequence
from dataclasses import make_dataclass, replace
from typing import Annotated, Any, Final

import typer
from typer.core import TyperGroup

from compute.planning.api import FLAGS
from compute.studies.api import KINDS, DeclaredOption, Flag, Kind, refuse_unsupported, spell_flag
from p2p_aios.cli.learn.options import parse_widths
from p2p_aios.cli.shell.arguments import split_names
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import make_command
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.cli.study.flower import AppSites, AppStudyOptions, run_app
from p2p_aios.cli.study.running import StudyOptions
from p2p_aios.cli.worker.studies import DisclosureOptions

_WRITTEN: Final = {Sequence[str]: list[str], Sequence[int]: str}
"""Texts come from a repeated option, and numbers as in 128,64."""


class KindGroup(TyperGroup):
    """Imports the options of a kind only when its command is used."""

    def list_commands(self, _ctx: Any) -> list[str]:
        return list(dict.fromkeys([*_by_command(), *self.commands]))

    def get_command(self, _ctx: Any, cmd_name: str) -> Any:
        if cmd_name not in self.commands:
            kinds = _by_command()
            # For an unknown name, Typer suggests a similar one among `commands`.
            for name in [cmd_name] if cmd_name in kinds else kinds:
                app = typer.Typer(add_completion=False)
                app.command()(_declare_command(kinds[name]))
                self.commands[name] = make_command(app, name)
        return self.commands.get(cmd_name)

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:
        """Say that a method is not supported, where Typer would suggest a similar option."""
        for word in args if args[0] in _by_command() else ():
            if (flag := word.partition("=")[0]).startswith("--"):
                refuse_unsupported(flag[2:].replace("-", "_"), flag)
        return super().resolve_command(ctx, args)


def _by_command() -> dict[str, Kind]:
    return {kind.name: kind for kind in KINDS if not kind.variant_of}


def _declare_command(kind: Kind) -> Callable[..., None]:
    options = kind.command_options

    def on_tables(
        own: Any, study: StudyOptions, rules: DisclosureOptions, reading: TableReading
    ) -> None:
        from compute.sdk.studies import choose_kind

        given = _parse(options, own)
        # --text is an option for tables, and also names the column that a base reads.
        if given.get("base") and (texts := reading.texts_besides(given.get("label", ""))):
            given["text"] = texts[0]
            reading = replace(reading, text=None) if study.site else reading
        name, asked = choose_kind(kind.name, given, reading.options())
        study.run(name, rules, reading, **asked)

    def on_app(own: Any, local: AppSites, study: AppStudyOptions) -> None:
        run_app(kind, _parse(options, own), local, study)

    command = on_app if kind.runs_app else on_tables
    fields = [
        _declare(name, option, option.flag) for name, option in options.items() if option.flag
    ]
    command.__annotations__["own"] = make_dataclass("Options", fields, kw_only=True)
    command.__doc__ = kind.load("options").OPTIONS.__doc__
    return spread(command)


def _declare(name: str, option: DeclaredOption, flag: Flag) -> Any:
    """A field for `spread`. It is None unless the user gives it, so the kind's default holds."""
    shown = FLAGS[name] if flag.is_of_tasks else flag
    declared = typer.Option(
        flag.name or spell_flag(name),
        metavar=shown.metavar or None,
        help=shown.help,
        min=flag.least,
        show_default=False,
        rich_help_panel=flag.heading,
    )
    hint = Annotated[_WRITTEN.get(option.type, option.type), declared]  # type: ignore[valid-type]
    return (name, hint) if option.is_required else (name, hint, None)


def _parse(options: dict[str, DeclaredOption], own: Any) -> dict[str, Any]:
    given = {name: value for name, value in vars(own).items() if value not in (None, [])}
    for name, value in given.items():
        if options[name].type == Sequence[int]:
            given[name] = parse_widths(value)
        elif (flag := options[name].flag) and flag.has_commas:
            given[name] = split_names(value)
    return given
