"""`aios` in the process of the test, where its own process is not the subject.

A new process needs a second or more for its imports.
"""

import io
import json
from collections.abc import Mapping
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass, field
from typing import Any

import pytest

from p2p_aios.cli.main import main


@dataclass(frozen=True)
class AiosHere:
    """One command at a time. An async test calls it in a thread."""

    variables: Mapping[str, str] = field(repr=False)

    def __call__(self, *words: object) -> Any:
        """The last value that a command prints with `--json`. It must succeed."""
        status, out, errors = self.run("--json", *words)
        assert status == 0, out + errors
        return json.loads(out.splitlines()[-1])

    def run(self, *words: object) -> tuple[int, str, str]:
        """Exit status, standard output and standard error."""
        out, errors = io.StringIO(), io.StringIO()
        with pytest.MonkeyPatch.context() as patch, redirect_stdout(out), redirect_stderr(errors):
            for name, value in self.variables.items():
                patch.setenv(name, value)
            status = main([str(word) for word in words])
        return status, out.getvalue(), errors.getvalue()
