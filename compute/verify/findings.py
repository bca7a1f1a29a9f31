"""The verdicts that the check of a folder collects, for a model and for a study alike."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Annotated, Any, Final

from compute.export.manifest import MANIFEST_FILE
from p2p_aios.codec.limits import Size
from p2p_aios.types.datasets import Sources
from p2p_aios.types.studies import StudySite
from p2p_aios.units import Hash

Sentences = Annotated[tuple[Annotated[str, Size(0, 1 << 16)], ...], Size(0, 1 << 16)]
BASE_MISSING: Final = f"'embedding' in {MANIFEST_FILE}: the base is not here"


@dataclass(frozen=True, slots=True)
class TrainingChecks:
    """What the folder of a training job names, and how much of it was calculated again."""

    data: Hash
    parts: int
    """Of all trials."""
    chain: Hash | None = None
    id: Hash | None = None
    """Of the best trial. This and the chain are None unless the folder has proofs."""
    datasets: Sources = ()
    """As its submitter has stated."""
    repeated: int = 0

    @property
    def is_repeated(self) -> bool:
        return self.repeated == self.parts


@dataclass(slots=True)
class FolderFindings:
    """The fields that `FolderVerification` and `StudyVerification` share, while they grow."""

    trusts: str = "folder"
    sites: tuple[StudySite, ...] = ()
    checked: list[str] = field(default_factory=list)
    differences: list[str] = field(default_factory=list)
    unchecked: list[str] = field(default_factory=list)

    @contextmanager
    def checking(self, subject: str) -> Iterator[None]:
        """The subject counts as checked only if the block ends without a new difference."""
        before = len(self.differences)
        yield
        if len(self.differences) == before:
            self.checked.append(subject)

    def end_at(self, *differences: str) -> None:
        """Note differences after which the check cannot go on."""
        self.differences.extend(differences)
        self.unchecked.append("the rest of the folder: a difference has ended the check")

    def add_doubts(self, doubts: Mapping[str, object]) -> None:
        """Note what is taken on trust. Each doubt comes with whether it applies."""
        if self.trusts == "folder":
            self.unchecked.append("that the proofs come from a real chain: give --checkpoint")
        self.unchecked.extend(doubt for doubt, applies in doubts.items() if applies)

    def as_fields(self) -> dict[str, Any]:
        return {
            "trusts": self.trusts,
            "sites": self.sites,
            "checked": tuple(self.checked),
            "differences": tuple(self.differences),
            "unchecked": tuple(self.unchecked),
        }
