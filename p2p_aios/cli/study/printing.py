"""The result of a study in the terminal."""

import shutil
import sys
from typing import TYPE_CHECKING

from compute.studies.api import ResultTable, TextTable
from p2p_aios.cli.shell.display import COLUMN_GAP, emit_json, print_table
from p2p_aios.cli.shell.session import current
from p2p_aios.system.terminal import say, warn

if TYPE_CHECKING:
    from compute.sdk.study_folder import SavedStudy
    from compute.studies.model_folder import PresentedStudy


def print_report(saved: "SavedStudy | PresentedStudy") -> None:

    say(saved.report.title, saved.summary)
    for block in saved.report.blocks:
        if isinstance(block, TextTable) and block.is_printed:
            _print_block(block)
    say()
    for warning in saved.result.warnings:
        warn(f"warning: {warning}")


def print_comparison(table: ResultTable) -> None:
    from compute.studies.model_folder import compare_sites

    if current().is_json:
        emit_json({"event": "comparison", "comparison": table.records()})
    elif table.rows:
        _print_block(compare_sites(table))
    else:
        say("this site has too few held-back rows for a comparison")


def _print_block(block: TextTable) -> None:
    say("", block.title)
    for number, places in enumerate(_split_panels(block)):
        if number:
            say()
        head, *rows = ([row[place] for place in places] for row in (block.head, *block.rows))
        print_table(head, rows, has_fields=False)
    if block.note:
        say(block.note)


def _split_panels(block: TextTable) -> list[list[int]]:
    """Group the columns so that they fit the terminal. Each panel repeats the first one."""
    if not (block.rows and sys.stdout.isatty()):
        return [list(range(len(block.head)))]
    gap, panels = len(COLUMN_GAP), [[0]]
    room = shutil.get_terminal_size().columns + gap
    widths = [gap + max(map(len, cells)) for cells in zip(block.head, *block.rows, strict=True)]
    for place in range(1, len(widths)):
        if len(panels[-1]) > 1 and sum(widths[shown] for shown in (*panels[-1], place)) > room:
            panels.append([0])
        panels[-1].append(place)
    return panels
