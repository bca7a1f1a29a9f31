"""Repeats a job for a committee member: the gateway's answer to `RepeatJob`."""

import hashlib
from collections.abc import Sequence

from compute.exact.quantize import Int32s
from compute.jobs import run_job
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.types.audit import AUDITED_KINDS
from p2p_aios.types.gateway import Answered
from p2p_aios.types.job_work import JobRepeated, RepeatJob
from p2p_aios.units import Hash


def repeat_job(asked: RepeatJob, inputs: Sequence[bytes]) -> Answered[JobRepeated]:
    """Raises Invalid: `kind_not_repeatable`, and as `run_job` if the inputs do not fit."""
    if asked.kind not in AUDITED_KINDS:
        raise Invalid("kind_not_repeatable", f"{asked.kind.name} depends on the worker's own data")
    trail = hashlib.sha256()

    def watch(found: Int32s) -> None:
        trail.update(found.astype("<i4").tobytes())

    output = run_job(asked, inputs, None, watch)
    return Answered(JobRepeated(cid_of(output.blob), Hash(trail.digest())))
