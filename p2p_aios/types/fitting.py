"""Holds only aliases. What was here is in `types.blob_checks`."""

from p2p_aios.types.blob_checks import (
    BYTES_MAX,
    check_job,
    check_parameters,
    check_shard,
    check_task,
)

__all__ = ["BYTES_MAX", "check_job", "check_parameters", "check_shard", "check_task"]
