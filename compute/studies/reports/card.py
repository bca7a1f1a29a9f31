"""A report as a model card: `README.md`, with a file for each plot. `page` has the same blocks."""

from collections.abc import Iterator, Sequence

from compute.export.manifest import CARD_FILE
from compute.export.markup import plain, table
from compute.studies.reports.blocks import ReportBlock, ReportText, StudyReport, TextTable
from compute.studies.reports.page import write_picture
from compute.studies.reports.pictures import name_picture


def write_card_files(
    report: StudyReport, summary: str, warnings: Sequence[str], appendix: Sequence[TextTable]
) -> dict[str, str]:
    pictures: dict[str, str] = {}
    blocks = [*report.blocks, ReportText("Methods", [report.methods]), *appendix]
    paragraphs = [
        f"---\n{report.card_metadata}\n---",
        f"# {plain(report.title)}",
        plain(summary),
        *(f"> **Warning:** {plain(warning)}" for warning in warnings),
        *(paragraph for block in blocks for paragraph in _paragraphs(block, pictures)),
    ]
    # Before a blank, a colon begins no link.
    text = "\n\n".join(filter(None, paragraphs)).replace("\\: ", ": ")
    return {CARD_FILE: text + "\n", **pictures}


def _paragraphs(block: ReportBlock, pictures: dict[str, str]) -> Iterator[str]:
    yield f"## {plain(block.title)}"
    match block:
        case TextTable():
            yield table([[*map(plain, row)] for row in (block.head, *block.rows)])
            yield plain(block.note)
        case ReportText():
            yield from [block.markdown] if block.markdown else map(plain, block.paragraphs)
        case _:
            name = f"{name_picture(block)}.svg"
            pictures[name] = write_picture(block)
            yield f"![{plain(block.title)}]({name})"
