"""Reads the parts of a dataset on all machines of an operator's Ray cluster.

Each part is a task of Ray. It reads the snapshot that the pump has opened, or the same file, and
returns its rows as Parquet files, which are small. The pump stores them. A task that was lost with
its machine runs again on another one.

The machines get the password of the database. All members of a cluster trust each other anyway.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from compute.cluster.joining import join_cluster
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.pump.parts import DatasetPart, PartReader, RowFile, read_part
from p2p_aios.pump.source import FILES, DataSource
from p2p_aios.system.refusal import read_refusal, tell_refusal

ATTEMPTS: Final = 3
SHARED: Final = ("postgresql", *FILES)
"""Sources that can show the same state to several machines. MySQL shows a state to one connection,
and SQLite should not be read from a shared folder while others write to it."""


def open_part_reader(address: str, token_file: Path | None, dialect: str) -> PartReader:
    """Connect this process to the cluster at host:port, to read a source of this dialect.

    Raises Invalid(`pump_option_unfit`), and as `join_cluster`.
    """
    if dialect not in SHARED:
        raise Invalid(
            "pump_option_unfit",
            "--ray is for PostgreSQL, CSV, JSON Lines and Parquet: MySQL and SQLite cannot show "
            "the same state to several machines; leave --ray out",
        )
    join_cluster(address, token_file)
    import ray

    run = ray.remote(read_shared).options(
        num_cpus=1, max_retries=ATTEMPTS - 1, scheduling_strategy="SPREAD"
    )
    shared: dict[int, Any] = {}

    def read(source: DataSource, part: DatasetPart) -> Sequence[RowFile]:
        if id(source) not in shared:
            shared[id(source)] = ray.put(source)
        return _await_files(run.remote(shared[id(source)], part))

    return read


def _await_files(task: Any) -> Sequence[RowFile]:
    import ray

    try:
        found = ray.get(task)
    except ray.exceptions.RayError as error:
        raise Unavailable(
            "ray_failed",
            f"a part was lost {ATTEMPTS} times ({type(error).__name__}), perhaps because memory "
            "ran out",
            Trait.AGAIN,
        ) from None
    if isinstance(found, tuple):
        raise read_refusal(found)
    files: Sequence[RowFile] = found
    return files


def read_shared(source: DataSource, part: DatasetPart) -> list[RowFile] | tuple[str, str, str]:
    """Read a part on any machine of the cluster. Returns its files, or what `tell_refusal` says."""
    try:
        if not source.is_protected:
            raise Invalid(
                "source_changed",
                "the file is not the same on all machines of the cluster, or it has changed: put "
                "it into a folder that they share",
            )
        return [RowFile(each.rows, bytes(each.data)) for each in read_part(source, part)]
    except (AiosError, OSError) as error:
        return tell_refusal(error)
    finally:
        source.close()
