"""What the tasks of AIOS that give texts to an encoder share: their versions."""

import json
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Self

from compute.batch.record import ReadingOptions
from compute.batch.task import TableTask
from p2p_aios.errors import Invalid


class EncoderTask(TableTask):
    """Its versions are those of answers. Version 4 reads `[SEP]` in a text as that token."""

    older_difference = "which reads the name of a special token in some texts as plain text"

    @property
    def answers(self) -> int:
        return self.version

    def with_oldest_rules(self, path: Path, options: ReadingOptions) -> Self:
        return super().with_oldest_rules(path, options).in_oldest_version(path, options)

    def in_oldest_version(self, path: Path, options: ReadingOptions) -> Self:
        """Choose version 4 only if a row of this input needs it."""
        differs = getattr(self.skill, "differs_in_4", None)
        with suppress(Invalid):  # Reading the rows for workers tells what is wrong.
            rows = (row for block in self.read(path, options, []) for row in block.questions)
            if differs and any(differs(json.loads(row)) for row in rows):
                return replace(self, version=4)
        return replace(self, version=self.older_versions[-1])
