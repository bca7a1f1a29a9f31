"""Makes the workers of this process train on rows in which one label is changed. Not for Ray."""

from collections.abc import Sequence
from contextlib import AbstractContextManager
from unittest.mock import patch

from compute.contributor.pool.actor import WorkActor
from compute.contributor.pool.pipes import serve_calls
from compute.contributor.pool.process import WorkPool
from compute.exact.quantize import Int32s, Int64s
from compute.fitting import matrices
from compute.fitting.matrices import read_matrix


def changing_a_label(only: WorkPool | None = None) -> AbstractContextManager[object]:
    """Let this module take the place of the actors. only: as for `faking_rows`."""
    return patch.object(only or WorkPool, "actor_module", __name__)


def _read_falsely(blobs: Sequence[bytes], *, by_columns: bool = False) -> tuple[Int32s, Int64s]:
    x, labels = read_matrix(blobs, by_columns=by_columns)
    labels[0] = labels.min() if labels[0] == labels.max() else labels.max()
    return x, labels


if __name__ == "__main__":
    # Learners are imported with their first part, and so get the false reader.
    with patch.object(matrices, "read_matrix", _read_falsely):
        serve_calls(WorkActor)
