"""What each kind of model implements, so that it can be planned, and trained in parts."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from pkgutil import resolve_name
from typing import TYPE_CHECKING, Any, Final, Protocol, cast

from compute.exact.quantize import Int32s, Int64s
from compute.features.document import FeaturesDocument
from compute.fitting.formats import FitResult, LearnerKind, RowSplit, TrainingRecipe
from compute.fitting.options import FitOptions

if TYPE_CHECKING:
    from compute.pretrained.api import Pretrained

_LEARNERS: Final = {
    LearnerKind.TREES: "compute.fitting.tabular.trees:LEARNER",
    LearnerKind.LINEAR: "compute.fitting.tabular.linear:LEARNER",
    LearnerKind.MLP: "compute.fitting.neural.mlp:LEARNER",
    LearnerKind.LORA: "compute.fitting.neural.lora:LEARNER",
}


@dataclass(frozen=True, slots=True, eq=False)
class PreparedRows:
    """The rows that have a label, shuffled, and in the order of `split`."""

    features: FeaturesDocument
    x: Int32s = field(repr=False)
    """(rows, inputs), as in a `Shard`. Trees and linear models get codes: (rows, columns)."""
    labels: Int64s = field(repr=False)
    """As in a `Shard`."""
    groups: Int64s = field(repr=False)
    """Rows with the same number are copies, which no fold may part. They ascend from 0."""
    split: RowSplit
    documents: tuple[bytes, ...] = ()
    """With a base: the `LoraRecipe` that a learning task would have for these options."""


@dataclass(frozen=True, slots=True)
class TrialSettings:
    settings: bytes
    steps: int
    step_us: int
    """About how long one core needs for a step. It comes from counted work, never from a clock."""
    checkpoint_bytes: int
    """At most."""


class LearnerRun(Protocol):
    """A training between two steps. Its methods raise TrainingFault, and as `check_overtime`."""

    @property
    def step_us(self) -> int:
        """As in `TrialSettings`. A part that would take too long is refused."""

    @property
    def is_done(self) -> bool:
        """Whether it stops before the recipe's last step."""

    def step(self, number: int, /) -> float | None:
        """Take this step, from 0. Returns its loss, with the same bits everywhere, or None."""

    def save(self) -> bytes:
        """Make the checkpoint."""

    def finish(self) -> FitResult: ...


class Learner(Protocol):
    def write_rows(self, rows: PreparedRows) -> Sequence[bytes]:
        """Make the input blobs, which all trials share."""

    def choose(self, rows: PreparedRows, options: FitOptions, draw: int, /) -> TrialSettings:
        """Choose the default for draw 0, and else settings by `draw_setting`. Raises Invalid."""

    def describe(self, settings: bytes, /) -> dict[str, str]:
        """Name the settings for people. Raises Invalid."""

    def read_rows(self, blobs: Sequence[bytes]) -> Any:
        """Open a stranger's input blobs, for many parts and trials. Raises TrainingFault."""

    def start(
        self,
        recipe: TrainingRecipe,
        rows: Any,
        base: "Pretrained | None",
        steps: int,
        checkpoint: bytes,
        /,
    ) -> LearnerRun:
        """Go on after so many steps. All may be a stranger's. Raises TrainingFault."""


def learner_of(kind: LearnerKind) -> Learner:
    """Import only the learner that is needed."""
    return cast(Learner, resolve_name(_LEARNERS[kind]))


def draw_setting[T](seed: int, draw: int, name: str, values: Sequence[T]) -> T:
    """Choose a value for a random search (Bergstra and Bengio 2012), alike on every machine."""
    digest = sha256(f"search {seed} {draw} {name}".encode()).digest()
    return values[int.from_bytes(digest) % len(values)]
