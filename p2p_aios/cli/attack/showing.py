"""Prints the findings of an experiment, and writes its files."""

from pathlib import Path

from p2p_aios.cli.shell.console import TextConsole
from p2p_aios.cli.shell.display import emit_json
from p2p_aios.cli.shell.files import picture_format, write_file
from p2p_aios.cli.shell.session import current
from testnet.lab.findings import Findings, draw, table_of


def show_findings(findings: Findings, page: Path | None, picture: Path | None = None) -> None:
    if page is not None and findings.write_page is not None:
        write_file(page, findings.write_page().encode())
    if picture is not None:
        write_file(picture, draw(findings.maps, picture_format(picture)))
    if current().is_json:
        emit_json(findings.figures)
    else:
        for shown in (*map(table_of, findings.maps), *findings.remarks):
            TextConsole().print(shown)
