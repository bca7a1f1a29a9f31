"""Compares the tables, the report and the model card of a study with its figures.

The sites sign figures, and no page. But to compare only the numbers on a page would let a forger
swap two labels, or hide a line. So the pages are written again from the figures, in today's words
and then in those of each earlier release, and must equal one of these as a whole. Nothing that a
folder says about itself chooses the comparison.
"""

from collections.abc import Iterator
from pathlib import Path

from compute.studies.folder import PresentedStudy, read_study_file
from compute.verify.findings import FolderFindings
from compute.verify.legacy.wordings import word_as_before
from p2p_aios.errors import Invalid


def compare_presented(
    folder: Path, shown: PresentedStudy, source: str, findings: FolderFindings
) -> set[str]:
    """Compare the files that follow from the result in `source`, and return their names."""
    why = f"does not follow from {source}"
    if shown.figure_files:
        with findings.checking(f"{', '.join(shown.figure_files)}, against {source}"):
            findings.differences.extend(_compare(folder, shown.figure_files, why))

    why += ", in any wording that this release of AIOS knows"
    pages, wording = shown.page_files, None
    differences = list(_compare(folder, pages, why))
    # The closest wording counts, so that only the changed files of an old folder are named.
    for earlier, worded in word_as_before(shown.pages) if differences else ():
        files = worded.write()
        if len(others := list(_compare(folder, files, why))) < len(differences):
            pages, wording, differences = files, earlier, others
    subject = f"each word and figure of {', '.join(pages)}, against {source}"
    if wording:
        subject += f", as AIOS {wording.release} worded it"
        findings.unchecked.extend(wording.withdrawn)
    with findings.checking(subject):
        findings.differences.extend(differences)
    return {*shown.figure_files, *pages}


def _compare(folder: Path, expected: dict[str, bytes], why: str) -> Iterator[str]:
    for name, content in expected.items():
        try:
            given = read_study_file(folder / name, 2 * len(content))
        except Invalid as fault:
            yield fault.message
            continue
        # git may have changed the ends of the lines.
        is_text = not name.endswith(".safetensors")
        if given != content and not (is_text and given.splitlines() == content.splitlines()):
            yield f"{folder / name} {why}"
