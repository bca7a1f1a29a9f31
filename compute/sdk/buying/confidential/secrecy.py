"""Keeps the key of a confidential job, and sees that no later run gives it more readers."""

import json
import secrets
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict
from pathlib import Path
from typing import Final

from compute.batch.api import KEY_SUFFIX, read_key, write_key
from compute.sdk.buying.confidential.terms import Confidentiality, Secrecy
from compute.sdk.buying.journal import PartJournal
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, require
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.system.refusal import attempting
from p2p_aios.tables.s3 import exists, is_s3, local_copy, upload

PAID_ANEW: Final = (
    "the finished output, its record or its options have changed, and no node keeps confidential "
    "results; so the batch has to be paid anew"
)
GOES_ON_IN_PUBLIC: Final = "this job has begun in public, so it goes on in public"


def read_job_key(journal: PartJournal) -> JobKey | None:
    """Read the key from which all others of a job follow. None for a public job."""
    return JobKey(journal.read("fact", "key")) if journal.is_confidential else None


def require_job_key(journal: PartJournal) -> JobKey:
    """Read the key of a confidential job that has begun."""
    return require(read_job_key(journal), "the job has begun")


def read_choices(journal: PartJournal) -> Confidentiality | None:
    """Read those of the last run. None for a public batch."""
    if not journal.is_confidential:
        return None
    stored = json.loads(journal.read("fact", "choices"))
    return Confidentiality(**stored | {"workers": tuple(map(bytes.fromhex, stored["workers"]))})


def note_secrecy(journal: PartJournal, key: JobKey, choices: Confidentiality) -> None:
    """Store the key and the choices of a run, before it sends anything."""
    with journal.together():
        journal.note_fact("key", key.secret)
        journal.note_fact("choices", json.dumps(asdict(choices), default=bytes.hex).encode())


def require_same_secrecy(journal: PartJournal, wanted: Secrecy) -> None:
    """Refuse a run that lacks an option of the last one. Other values are taken as meant.

    This also holds after the end, since the next batch for an output mostly has similar rows.
    Raises Invalid(`confidentiality_differs`).
    """
    if not journal.has_orders:
        return
    cancel = "" if journal.has_ended else "end it with `aios job cancel`, and "
    anew = f"{cancel}delete {journal.path} or name another output"
    if (begun := read_choices(journal)) is None:
        if wanted and not journal.has_ended:
            raise Invalid(
                "confidentiality_differs",
                "the unfinished batch for this output is public, and its sent rows stay so; finish "
                "it with --public, or end it with `aios job cancel`",
            )
    elif not wanted:
        raise Invalid(
            "confidentiality_differs",
            "the job for this output is confidential; leave out --public. To order a public one, "
            f"{anew}",
        )
    elif lacking := _list_lacking(begun, wanted):
        raise Invalid(
            "confidentiality_differs",
            f"the job for this output was ordered with {' '.join(lacking)}; add that. To order "
            f"anew without it, {anew}",
        )


def require_uncancelled(journal: PartJournal) -> None:
    """Refuse to guess how a cancelled public batch goes on: its unsent rows are still secret.

    Raises Invalid(`confidentiality_differs`).
    """
    if journal.read("fact", "cancelled") and not journal.read("fact", "written"):
        raise Invalid(
            "confidentiality_differs",
            "the cancelled batch for this output was public; give --public to buy only its missing "
            "rows, which publishes them, or --confidential to buy all rows anew",
        )


def require_quoted_secrecy(quoted: Secrecy, wanted: Secrecy) -> None:
    """Refuse a run that lacks an option of its quote. Raises Invalid(`confidentiality_differs`)."""
    if quoted and (lacking := _list_lacking(quoted, wanted) if wanted else ["a confidential job"]):
        why = f"the last quote was for {' '.join(lacking)}; give `run` those terms, or quote anew"
        raise Invalid("confidentiality_differs", why)


def describe_change(journal: PartJournal, wanted: Secrecy) -> list[str]:
    """Say that new choices cannot change what has happened."""
    if not (journal.has_orders and wanted) or (begun := read_choices(journal)) == wanted:
        return []
    if begun is None:
        return ["the rows that the earlier job for this output has sent stay public"]
    return ["the changed options do not apply to parts that are already ordered or checked"]


def name_readers(choices: Confidentiality, *, is_private: bool, is_trusting: bool) -> str:
    """Say who can get parts. is_trusting: the client takes its node's word without proofs."""
    if choices.workers:
        return f"Parts go only to {', '.join(map(format_address, choices.workers))}."
    who = "Members can be workers" if is_private else "Anybody can become a worker"
    who += "; --worker limits the job to those that you trust."
    return f"{who} Your node is trusted to name the true workers." if is_trusting else who


@contextmanager
def naming_open_parts(journal: PartJournal) -> Iterator[None]:
    """Add to a refusal how the open parts can still be checked, before the chain pays them."""
    try:
        yield
    except Invalid as fault:
        if not (journal.is_confidential and journal.cost().locked):
            raise
        remedy = "`aios job cancel` checks and settles the parts that are open"
        raise Invalid(fault.code, f"{fault.message}; {remedy}") from None


def keep_key(out: str, key: JobKey) -> list[str]:
    """Write the key file, unless it is there. Returns a note if another had to make way."""
    name, notes = out + KEY_SUFFIX, []
    if exists(name):
        with suppress(Invalid):
            if read_key(out) == key:
                return []
        aside = f"{out}.{secrets.token_hex(4)}{KEY_SUFFIX}"
        with local_copy(name) as path, attempting("file_unwritable", f"write {aside}"):
            if is_s3(name):
                upload(path, aside)
            else:
                Path(name).rename(aside)
        notes.append(f"{name} was not the key of this batch, and is kept as {aside}")
    write_key(out, key)
    return notes


def _list_lacking(begun: Confidentiality, wanted: Confidentiality) -> list[str]:
    lacking = []
    if not wanted.workers:
        lacking += [f"--worker {format_address(worker)}" for worker in begun.workers]
    if wanted.may_dispute and not begun.may_dispute:
        lacking.append("--no-dispute")
    if begun.twice and not wanted.twice and wanted.row_share < 1:
        lacking.append("--twice")
    if wanted.check is None and begun.row_share > wanted.row_share:
        lacking.append(f"--check {begun.check:g}")
    return lacking
