"""The result of a study in the terminal."""

from typing import TYPE_CHECKING

from compute.studies.api import ResultTable, TextTable
from p2p_aios.cli.shell.display import emit_json, print_table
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
    print_table(block.head, block.rows, has_fields=False)
    if block.note:
        say(block.note)
