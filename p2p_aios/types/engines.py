"""Engines: the programs that calculate the parts of batches.

An engine is a task, run on a format of models. The ledger only matches its name and its versions
with those that workers list. So a new one needs no vote.
"""

import re
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.action import Action
from p2p_aios.types.batches import AVOIDED_MAX, PART_BYTES_MAX, PART_ROWS_MAX
from p2p_aios.types.brought import BROUGHT_FORMATS, BROUGHT_MIB_MAX, BroughtMib
from p2p_aios.types.confidential import Envelope
from p2p_aios.types.pretrained import AllowedBases, PretrainedBase
from p2p_aios.units import Address, Cid, Hash

ENGINES_MAX: Final = 32
"""In the list of a worker or a validator."""
SETTINGS_BYTES_MAX: Final = 2048
MODEL_BLOBS_MAX: Final = 16
ENGINE_NAME: Final = re.compile(r"[a-z][a-z0-9-]{0,19}/[a-z][a-z0-9-]{0,19}")


@dataclass(frozen=True, slots=True, order=True)
class EngineId:
    """The name and the version of an engine. Who lists it also runs its earlier versions."""

    name: Annotated[str, Size(3, 41)]
    """TASK/FORMAT."""
    task_version: Annotated[int, Range(1, 255)]
    """Of the rules by which rows are read, answered and refused."""
    format_version: Annotated[int, Range(1, 255)]
    """Of the model's files and its arithmetic."""

    @property
    def task(self) -> str:
        return self.name.partition("/")[0]

    @property
    def format(self) -> str:
        return self.name.partition("/")[2]

    @property
    def title(self) -> str:
        return f"{self.name} {self.task_version}.{self.format_version}"

    @property
    def is_brought(self) -> bool:
        """Whether its models need the opt-in of `types.brought`."""
        return self.format in BROUGHT_FORMATS

    def covers(self, wanted: "EngineId") -> bool:
        """Tell whether a program that lists this engine can run the wanted one."""
        return (
            self.name == wanted.name
            and self.task_version >= wanted.task_version
            and self.format_version >= wanted.format_version
        )


ListedEngines = Annotated[tuple[EngineId, ...], Size(0, ENGINES_MAX)]
"""Ascending, with each name once."""


@dataclass(frozen=True, slots=True)
class EngineSpec:
    """An engine with its model. With a row, it determines the result."""

    engine: EngineId
    settings: Annotated[bytes, Size(0, SETTINGS_BYTES_MAX)] = b""
    """Only the engine reads them."""
    blobs: Annotated[tuple[Cid, ...], Size(0, MODEL_BLOBS_MAX)] = ()
    """The files of the model that travel with the job."""
    base: PretrainedBase | None = None
    """A model that workers and validators get by themselves. For a brought one, only a size."""
    brought_mib: Annotated[BroughtMib, Since(5)] = 0
    """From `count_brought_mib`. The ledger believes it, and whoever opens the model checks it."""

    @property
    def fetched_base(self) -> PretrainedBase | None:
        """The base that workers and validators must have accepted."""
        return None if self.brought_mib else self.base


@dataclass(frozen=True, slots=True)
class EnginePart:
    """Arguments of BATCH; inputs: (rows, *spec.blobs), output: a result for each row, units: rows.

    `ledger.compute.parts` encodes and decodes them.
    """

    spec: EngineSpec
    rows: Annotated[int, Range(1, PART_ROWS_MAX)]
    batch: Hash
    """The same for all parts of a file. The submitter chooses it."""
    part: Annotated[int, Range(0, 2**32)]
    avoided: Annotated[tuple[Address, ...], Size(0, AVOIDED_MAX)] = ()
    """Workers that shall not get this part."""
    in_columns: bool = False
    """Whether its blob of rows names each column once. AIOS 0.13.1 cannot read that."""
    envelope: Envelope | None = None
    """Only for a confidential part. Its `spec` then has no settings, and names encrypted blobs."""


@dataclass(frozen=True, slots=True)
class ListEngines(Action, tag=30, since=5):
    """A validator says with which engines it audits parts."""

    engines: ListedEngines
    brought_mib: Annotated[BroughtMib, Since(5)] = 0
    """The largest brought model that it audits. 0: none."""


def brought_inputs_max(brought_mib: int = BROUGHT_MIB_MAX) -> int:
    """Bound the bytes of a part's rows and brought model, with room for their encryption."""
    return ((brought_mib + 1) << 20) + PART_BYTES_MAX


def check_opt_in(spec: EngineSpec, allowed: AllowedBases) -> None:
    """Refuse a brought model beyond an operator's size. Raises Invalid(`model_not_accepted`)."""
    if spec.brought_mib > allowed.brought_mib:
        why = f"the brought model has {spec.brought_mib} MiB, and {allowed.brought_mib} are allowed"
        raise Invalid("model_not_accepted", why)
