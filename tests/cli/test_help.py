"""What `--help` shows, for every command."""

import re
from collections import Counter

import pytest
import typer

from p2p_aios.cli.main import GROUPS, app, main
from tests.sources import ROOT

OPTIONS_UNDER_A_HEADING_MAX = 20


def helps(group):
    """Each command of a group with its help, and the group itself."""
    root = typer.main.get_command(app)
    commands = [root.get_command(None, group)]
    while commands:
        command = commands.pop()
        if hasattr(command, "commands"):
            commands += (command.get_command(None, name) for name in command.list_commands(None))
        yield command, command.get_help(typer.Context(command, terminal_width=80))


def test_the_first_steps_are_those_of_the_readme(run):
    steps = run("--help").out.split("First steps:\n")[1].split("\n\n")[0].splitlines()
    readme = (ROOT / "README.md").read_text()
    places = [readme.index(step.strip().split("  ")[0].removesuffix("--help")) for step in steps]
    assert len(places) > 3
    assert places == sorted(places)


@pytest.mark.parametrize("group", GROUPS)
def test_no_summary_is_cut_off(group):
    for _, text in helps(group):
        assert not re.search(r"\.\.\.$", text.partition("\nCommands:")[2], re.M)


@pytest.mark.parametrize("group", GROUPS)
def test_many_options_stand_under_headings(group):
    for command, text in helps(group):
        counts = Counter(own.rich_help_panel for own in command.params if not own.hidden)
        for heading, count in counts.items():
            assert count <= OPTIONS_UNDER_A_HEADING_MAX, (command.name, heading)
            assert heading is None or f"\n{heading}:\n" in text


def test_worker_join_begins_with_the_few_options_of_an_invited_worker(run):
    sections = re.split(r"\n\n(?=\S.*:\n)", run("worker", "join", "--help").out)
    assert sections[1].startswith("For an invited worker:")
    options = re.findall(r"^  (--[\w-]+)", sections[1], re.M)
    assert options == ["--invite", "--cpus", "--allow-batch", "--brought-mib", "--min-price"]


def test_the_usage_line_names_arguments_as_the_manual_does(capsys):
    for command, arguments in [("tx send", "ADDRESS|KEY AMOUNT"), ("study describe", "[TABLE...]")]:
        assert main([*command.split(), "--help"]) == 0
        assert capsys.readouterr().out.startswith(f"Usage: aios {command} [OPTIONS] {arguments}\n")
