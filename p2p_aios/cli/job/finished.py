"""Writes the finished rows of a batch that has ended early, and says which are missing.

Nothing here raises: what has ended the batch is what the command reports.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from p2p_aios.cli.job.result import describe_missing, tell_notes
from p2p_aios.cli.shell.progress import open_phases
from p2p_aios.cli.shell.session import ask
from p2p_aios.errors import AiosError
from p2p_aios.system.refusal import tell_refusal
from p2p_aios.system.terminal import warn

if TYPE_CHECKING:
    from compute.pretrained.api import OnStep
    from compute.sdk.batches import FileBatch


def save_finished(
    reopen: Callable[["OnStep"], AbstractContextManager["FileBatch"]],
) -> dict[str, Any] | None:
    """Write the rows and tell people. Returns the same for JSON, or None if nothing is written."""
    try:
        with open_phases("fetching the finished rows") as phases, reopen(phases.show) as batch:
            batch.on_step = phases.show
            saved = ask(batch.save_finished)
            tell_notes(batch.notes)
    except (AiosError, OSError) as fault:
        _, code, message = tell_refusal(fault)
        warn(f"note: the finished rows were not written [{code}]: {message}")
        return None
    if saved is None:
        return None
    warn(
        f"The finished rows are in {saved.out}.",
        describe_missing(saved.missing_rows, saved.missing),
    )
    missing = [{"first": first, "last": last} for first, last in saved.missing]
    return asdict(saved) | {"missing": missing}
