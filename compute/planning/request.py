"""What a user gives to the planner: tables, the column to learn, and wishes."""

import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from compute.planning.wishes import TaskWishes
from p2p_aios.tables.options import DEFAULT_OPTIONS, TableOptions


@dataclass(frozen=True)
class TaskRequest:
    tables: tuple[Any, ...] = field(repr=False)
    """Paths, or what `compute.export.model.as_table` takes."""
    label: str
    wishes: TaskWishes
    test: Any = field(default=None, repr=False)
    """Like one of `tables`. None: rows of `tables` are held back, unless `is_test_only`."""
    test_share: float | None = None
    """Share of the rows that is held back."""
    contributors: int | None = None
    """How many there are. They divide a single table. None: one for each table."""
    reading: TableOptions = DEFAULT_OPTIONS
    start_from: Path | None = None
    """A model folder with the features, the shape and the first weights."""
    device: str = "cpu"
    is_sample: bool = False
    """Whether the one table only resembles those of the contributors. Otherwise, they train on
    these very tables, and all belong to the user."""
    rows: int | None = None
    """With a sample: about how many a contributor has. None: as many as the sample."""

    @property
    def is_test_only(self) -> bool:
        """Whether the features and all else that the task publishes come only from `test`."""
        return self.is_sample or self.wishes.is_private

    @property
    def has_test_as_sample(self) -> bool:
        """Whether one file or table was given for both. A copy is somebody's rows."""
        given = self.tables[0], self.test
        if all(isinstance(table, str | os.PathLike) for table in given):
            return self.is_sample and len(set(map(os.path.abspath, given))) == 1
        return self.is_sample and self.tables[0] is self.test

    @property
    def code(self) -> tuple[str, ...]:
        """Import paths of the user's own code that may run."""
        return tuple(path for path in (self.wishes.module, self.wishes.function) if path)
