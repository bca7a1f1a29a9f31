"""The result of a study in the terminal."""

from typing import TYPE_CHECKING

from p2p_aios.cli.shell.display import print_table
from p2p_aios.system.terminal import say, warn

if TYPE_CHECKING:
    from compute.sdk.study_folder import SavedStudy


def print_report(saved: "SavedStudy") -> None:
    from compute.studies.reports.blocks import TextTable

    say(saved.report.title, saved.summary)
    for block in saved.report.blocks:
        if isinstance(block, TextTable) and block.is_printed:
            say("", block.title)
            print_table(block.head, block.rows, has_fields=False)
            if block.note:
                say(block.note)
    say()
    for warning in saved.result.warnings:
        warn(f"warning: {warning}")
    if not saved.has_steps:
        warn("the folder lacks the messages of the steps, so nobody can repeat them from it")
