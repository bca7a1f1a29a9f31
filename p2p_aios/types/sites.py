"""What a site tells researchers about itself. The chapter `studies` keeps it."""

from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.action import Action

TABLES_MAX: Final = 16
COLUMNS_MAX: Final = 1024
DESCRIPTION_BYTES_MAX: Final = 32 << 10
PRESENCE_MS: Final = 5 * 60_000
"""The time between two signs of life."""
DEFAULT_TABLE: Final = "main"
"""Of a table that its owner has not named. Names of files differ, and may be private."""

TableName = Annotated[str, Size(0, 64)]
"""Which of a site's tables a task or study uses. Empty: its first one."""
RequestPurpose = Annotated[str, Size(0, 1024)]
"""Why a submitter asks, for the people who approve."""


@dataclass(frozen=True, slots=True)
class OfferedTable:
    name: TableName
    columns: Annotated[tuple[Annotated[str, Size(0, 256)], ...], Size(0, COLUMNS_MAX)]
    """By their common names. Empty if the site does not list them."""


@dataclass(frozen=True, slots=True)
class DescribeSite(Action, tag=177, since=3):
    tables: Annotated[tuple[OfferedTable, ...], Size(0, TABLES_MAX)]
    """Without any, and without `needs_approval`, the site withdraws its description."""
    needs_approval: bool
    """Whether it gets seats only in the tasks that it has approved."""


@dataclass(frozen=True, slots=True)
class ReportPresence(Action, tag=178, since=3):
    """A site that has described itself is still running."""
