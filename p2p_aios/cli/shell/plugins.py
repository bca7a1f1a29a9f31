"""Loads command groups when they are used, also those of other packages.

Our group NAME is `app` in `p2p_aios.cli.NAME.commands`.

An entry point of the group `aios.commands` is a Typer app, or a callable that returns one. Its name
is the name of the command: `audit` adds a new group. The groups `learn` and `worker` can be
extended: `worker` adds all commands of the app to that group, and `worker.greet` adds one.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any, ClassVar, Final

import typer
from typer.core import TyperCommand, TyperGroup

from p2p_aios.cli.shell.help import arrange_help
from p2p_aios.cli.shell.repeats import refuse_repeats
from p2p_aios.errors import Invalid

if TYPE_CHECKING:
    from importlib.metadata import EntryPoint

ENTRY_POINT_GROUP: Final = "aios.commands"
NAME_COLUMNS: Final = 9
"""Width of the longest name of a group, so that the help is aligned across its headings."""


class PluginGroup(TyperGroup):
    """A command group that plugins can extend. Its own commands come first."""

    def list_commands(self, ctx: Any) -> list[str]:
        own = super().list_commands(ctx)
        return own + [name for name in self._plugged() if name not in own]

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        own = super().get_command(ctx, cmd_name)
        if own is not None:
            return own
        # Try an entry point for this one command first: it loads less.
        dotted = find_plugin(f"{self.name}.{cmd_name}")
        if dotted is not None:
            return load_or_explain(dotted)
        return self._whole().get(cmd_name)

    def _plugged(self) -> list[str]:
        prefix = f"{self.name}."
        dotted = [n.removeprefix(prefix) for n in plugin_names() if n.startswith(prefix)]
        return dotted + list(self._whole())

    def _whole(self) -> dict[str, Any]:
        """Commands of the plugin with the same name as this group."""
        plugin = find_plugin(str(self.name))
        if plugin is None:
            return {}
        command = load_or_explain(plugin)
        return dict(getattr(command, "commands", {str(command.name): command}))


class RootGroup(TyperGroup):
    """The command `aios` itself. It imports the module of a group when the group is used."""

    headings: ClassVar[dict[str, dict[str, str]]] = {}
    """For each heading of the help: the names of our groups, each with its line in the help."""

    def format_commands(self, _ctx: Any, formatter: Any) -> None:
        for heading, lines in self._summaries().items():
            if lines:
                with formatter.section(heading):
                    formatter.write_dl([(name.ljust(NAME_COLUMNS), lines[name]) for name in lines])

    def shell_complete(self, ctx: Any, incomplete: str) -> Any:
        commands: dict[str, Any] = {
            name: TyperCommand(name, help=line)
            for lines in self._summaries().values()
            for name, line in lines.items()
        }
        shown = TyperGroup(name=self.name, params=self.params, commands=commands)
        return shown.shell_complete(typer.Context(shown, parent=ctx.parent), incomplete)

    def list_commands(self, _ctx: Any) -> list[str]:
        return [*self._own(), *self._plugged()]

    def get_command(self, _ctx: Any, cmd_name: str) -> Any:
        if cmd_name in self._own():
            return make_command(import_module(f"p2p_aios.cli.{cmd_name}.commands").app, cmd_name)
        plugin = find_plugin(cmd_name)
        if plugin is None or "." in cmd_name:
            return None
        return load_or_explain(plugin)

    def _summaries(self) -> dict[str, dict[str, str]]:
        """`headings`, and one more for the plugins. It loads no module of ours."""
        plugged = (self.get_command(None, name) for name in self._plugged())
        lines = {c.name: c.short_help for c in plugged if not c.hidden}
        return {**self.headings, "From other packages": lines}

    def _own(self) -> list[str]:
        return [name for lines in self.headings.values() for name in lines]

    def _plugged(self) -> list[str]:
        return [name for name in plugin_names() if "." not in name and name not in self._own()]


def new_group(help: str, kind: type[TyperGroup] | None = None) -> typer.Typer:
    """An empty group of ours. Without a command, it prints its help."""
    return typer.Typer(cls=kind, help=help, no_args_is_help=True, add_completion=False)


def plugin_names() -> list[str]:
    """Names of the plugins of all installed packages."""
    from importlib.metadata import entry_points

    return sorted({plugin.name for plugin in entry_points(group=ENTRY_POINT_GROUP)})


def find_plugin(name: str) -> "EntryPoint | None":
    # Imported here, because it reads the metadata of all packages. Our own groups do not need it.
    from importlib.metadata import entry_points

    return next(iter(entry_points(group=ENTRY_POINT_GROUP, name=name)), None)


def load_or_explain(plugin: "EntryPoint") -> Any:
    """The plugin's command. If it does not load: a command that says why.

    So the help still works if one plugin is broken.
    """
    try:
        return load_plugin(plugin)
    except Invalid as fault:
        return make_command(_broken(fault), plugin.name.rpartition(".")[2])


def load_plugin(plugin: "EntryPoint") -> Any:
    """The plugin's command. Raises Invalid(`plugin_broken`)."""
    try:
        found = plugin.load()
        app = found if isinstance(found, typer.Typer) else found()
        if not isinstance(app, typer.Typer):
            raise TypeError(f"{plugin.value} gives {type(app).__name__}, no typer.Typer")
        return make_command(app, plugin.name.rpartition(".")[2])
    except Exception as error:
        # The code of another package can fail in any way. The user must learn which package it is.
        owner = plugin.dist.name if plugin.dist else "an unknown package"
        raise Invalid(
            "plugin_broken",
            f"command {plugin.name!r} of {owner} ({plugin.value}) does not load: {error!r}; "
            "reinstall that package",
        ) from error


def make_command(app: typer.Typer, name: str) -> Any:
    # Plain help: it wraps text to the terminal, keeps options whole, and imports nothing large.
    app.rich_markup_mode = None
    command = arrange_help(refuse_repeats(typer.main.get_command(app)))
    command.name = name
    return command


def _broken(fault: Invalid) -> typer.Typer:
    """A command that accepts all arguments and says why the plugin does not load."""
    app = typer.Typer(add_completion=False)

    @app.command(
        help="Broken: does not load.",
        context_settings={
            "allow_extra_args": True,
            "ignore_unknown_options": True,
            "help_option_names": [],
        },
    )
    def explain() -> None:
        raise fault

    return app
