"""The words that earlier releases had in the reports and model cards of studies and trainings.

To reword a report, change its text, and add the phrase to the entry of the last release. If that
release has none yet, put a new one first. Neither the algorithm nor the folder gets a new version.
`tests/releases/test_stored_wording.py` names each phrase that is missing here.

A phrase is replaced in every text of a report. So take enough words that it occurs nowhere else,
and that no column or category is called so.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, fields, is_dataclass, replace
from typing import Any, Final

from compute.studies.folder import StudyPages
from compute.studies.reports.predictors import COEFFICIENTS
from compute.verify.legacy import weight_sizes


@dataclass(frozen=True, slots=True)
class EarlierWording:
    release: str
    """The last one that wrote it."""
    phrases: Mapping[str, str]
    """From the words of the next release to its own."""
    withdrawn: tuple[str, ...] = ()
    """What its words claim, and no check can confirm."""
    lacking: tuple[str, ...] = ()
    """The titles of blocks that the next release has added to the report of the same result."""

    def restore(self, part: Any) -> Any:
        """A text, or any part of a report, in these words."""
        if isinstance(part, str):
            for later, own in self.phrases.items():
                part = part.replace(later, own)
        elif isinstance(part, list | tuple):
            part = [self.restore(item) for item in part]
        elif is_dataclass(part) and not isinstance(part, type):
            names = [field.name for field in fields(part) if field.compare]
            restored = {name: self.restore(getattr(part, name)) for name in names}
            part = replace(part, **restored)
        return part


WORDINGS: Final = (
    EarlierWording(
        "0.13.0",
        {
            "sites sent masked sums, and combined them": "sites kept their rows, and combined sums",
            "standard deviations of what the columns add to a linear model": (
                "sizes of the scaled weights"
            ),
        },
        withdrawn=("that the sites “kept their rows”: exact sums can show single rows",),
        lacking=(COEFFICIENTS,),
    ),
)
"""The newest comes first."""
TRAINING_WORDING: Final = EarlierWording(
    "0.13.1",
    {
        "bought as a public job, proofs.cbor has the chain's record,": (
            "bought on a network, proofs.cbor has the chain's record of it,"
        )
    },
)


def word_as_before(pages: StudyPages) -> Iterator[tuple[EarlierWording, StudyPages]]:
    """Today's pages as each earlier release wrote them."""
    for wording in WORDINGS:
        withdrawn = wording.withdrawn
        if wording.release == "0.13.0" and (earlier := weight_sizes.restore_importances(pages)):
            pages, withdrawn = earlier, (*withdrawn, weight_sizes.WITHDRAWN)
        blocks = [block for block in pages.report.blocks if block.title not in wording.lacking]
        pages = wording.restore(replace(pages, report=replace(pages.report, blocks=blocks)))
        yield replace(wording, withdrawn=withdrawn), pages
