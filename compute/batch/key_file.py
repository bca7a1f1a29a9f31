"""Writes and reads `OUTPUT.job.key`, from which all keys of a confidential batch follow."""

import re
from dataclasses import replace
from pathlib import Path
from typing import Final

from compute.batch.record import JobRecord
from p2p_aios.crypto.hashing import sha256
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file
from p2p_aios.errors import Invalid
from p2p_aios.storage.objects.keys import decrypt_for_readers, encrypt_for_readers
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.system.files import make_parents, replace_file
from p2p_aios.system.refusal import attempting
from p2p_aios.tables.s3 import exists, is_s3, local_copy, uploading
from p2p_aios.units import ZERO_HASH

KEY_SUFFIX: Final = ".job.key"
KEY_FILE_BYTES_MAX: Final = 4096
_KIND: Final = "aios-job-key-"
_VERSION: Final = "1"
_TEXT: Final = re.compile(_KIND + r"([0-9]{1,4}):(.*)")


def write_key(out: str | Path, key: JobKey) -> str:
    """Write the key beside an output, for the user alone. Returns the name of the file."""
    name = f"{out}{KEY_SUFFIX}"
    with uploading(name) as path, attempting("file_unwritable", f"write {name}"):
        make_parents(path)
        replace_file(path, f"{_KIND}{_VERSION}:{_spell(key.secret)}\n".encode())
    return name


def read_key(out: str | Path) -> JobKey:
    """Read the key of an output. Raises Invalid: `job_key_missing`, `job_key_unfit`."""
    name = f"{out}{KEY_SUFFIX}"
    missing = Invalid(
        "job_key_missing",
        f"{name} is missing, and no node can replace it. If you still have the batch's journal, "
        "repeating its `aios job run` restores the key. Otherwise put the file back, or calculate "
        "the rows with `aios job run --local` and compare",
    )
    if is_s3(name) and not exists(name):
        raise missing
    with local_copy(name) as path:
        try:
            return _parse(name, read_file(path, KEY_FILE_BYTES_MAX))
        except FileMissing:
            raise missing from None
        except (FileMalformed, FileUnreadable) as fault:
            raise Invalid("job_key_unfit", f"{name} cannot be read: {fault}") from None


def name_key(record: JobRecord, key: JobKey) -> JobRecord:
    """Mark a record as that of a confidential batch with this key."""
    return replace(record, is_confidential=True, key_id=key.identify(ZERO_HASH))


def read_recorded_key(out: str | Path, record: JobRecord) -> JobKey:
    """Read the key of an output, and refuse that of another batch. Raises as `read_key`."""
    key = read_key(out)
    if record.key_id not in (None, name_key(record, key).key_id):
        why = "is the key of another job; each run that orders anew has its own"
        raise Invalid("job_key_unfit", f"{out}{KEY_SUFFIX} {why}")
    return key


def seal_key(record: JobRecord, key: JobKey, rows_digest: bytes) -> JobRecord:
    """Put the key into the record, for the caller of a node's job, who gets no key file.

    A record passes for harmless, so only somebody who knows all rows gets the key out.
    rows_digest: as for `identify_batch`.
    """
    if not record.parts:
        return record
    purpose = _KIND.encode() + record.parts[0].job
    return replace(record, sealed_key=encrypt_for_readers(rows_digest, purpose, key.secret))


def unseal_key(record: JobRecord, rows_digest: bytes) -> JobKey | None:
    """Get the key out of a record with parts. None if it was sealed with other rows."""
    purpose = _KIND.encode() + record.parts[0].job
    try:
        return JobKey(decrypt_for_readers(rows_digest, purpose, record.sealed_key or b""))
    except Invalid:
        return None


def _spell(secret: bytes) -> str:
    """The checksum tells a damaged key from that of another job."""
    return (secret + sha256(_KIND.encode() + secret)[:4]).hex()


def _parse(name: str, content: bytes) -> JobKey:
    # Only visible ASCII counts, so blanks, line breaks, a BOM and UTF-16 do no harm.
    text = re.sub(rb"[^!-~]", b"", content).decode().lower()
    if not (match := _TEXT.fullmatch(text)):
        raise Invalid("job_key_unfit", f"{name} is no key of a job, which begins with {_KIND}1:")
    version, digits = match.groups()
    if version != _VERSION:
        raise Invalid("job_key_unfit", f"{name} has version {version}; update AIOS")
    if re.fullmatch("[0-9a-f]{72}", digits):
        secret = bytes.fromhex(digits[:64])
        if _spell(secret) == digits:
            return JobKey(secret)
    raise Invalid("job_key_unfit", f"{name} is damaged; restore it from a copy")
