"""What a user can say about a training."""

from dataclasses import dataclass
from pathlib import Path
from typing import Final

from compute.planning.api import TaskRequest
from p2p_aios.errors import Invalid

CONTRIBUTORS_MAX: Final = 32
"""On Ray, each needs about 400 MB of memory besides its rows, and 5 s of a core to start."""
VALIDATORS_MAX: Final = 16


@dataclass(frozen=True)
class TrainingRequest(TaskRequest):
    """Adds what concerns the network and the result. Raises Invalid(`wish_malformed`)."""

    out: Path | None = None
    """The model folder. None: the model is only in memory."""
    may_replace: bool = False
    with_rounds: bool = False
    validators: int = 1
    keep: Path | None = None
    """A folder in which the network goes on running."""
    ray: bool = False
    """Run the contributors on Ray, which takes longer to start. With `keep`, they always do."""

    def __post_init__(self) -> None:
        files, count = len(self.tables), self.contributors
        if not 1 <= files <= CONTRIBUTORS_MAX:
            raise _wrong(f"give 1 to {CONTRIBUTORS_MAX} tables")
        if count is not None and not _is_count(count, CONTRIBUTORS_MAX):
            raise _wrong(f"--contributors must be a whole number from 1 to {CONTRIBUTORS_MAX}")
        if files > 1 and count not in (None, files):
            raise _wrong("--contributors divides a single table; of several, each gets its own")
        if not _is_count(self.validators, VALIDATORS_MAX):
            raise _wrong(f"--validators must be a whole number from 1 to {VALIDATORS_MAX}")
        if not isinstance(self.label, str):
            raise _wrong("the label must be the name of a column, as text")
        if self.test is not None and self.test_share is not None:
            raise _wrong("--test-share holds rows back, so leave out --test")
        if self.device != "cpu" and not (self.wishes.module or self.wishes.base or self.start_from):
            raise _wrong("--device is for PyTorch, so it needs --module or --base")
        if self.with_rounds and self.out is None:
            raise _wrong("the rounds are saved in the model folder, so name one with `out`")
        if any(path.startswith("__main__:") for path in self.code):
            raise _wrong("other processes import the module, so define it in a file of its own")


def _is_count(value: object, most: int) -> bool:
    return isinstance(value, int) and 1 <= value <= most


def _wrong(why: str) -> Invalid:
    return Invalid("wish_malformed", why)
