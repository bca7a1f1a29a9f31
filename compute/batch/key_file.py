"""Writes and reads `OUTPUT.job.key`, from which all keys of a confidential batch follow."""

import re
from pathlib import Path
from typing import Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, decode_text, read_file
from p2p_aios.errors import Invalid
from p2p_aios.storage.objects.part_keys import JobKey
from p2p_aios.system.files import make_parents, replace_file
from p2p_aios.system.refusal import attempting
from p2p_aios.tables.s3 import exists, is_s3, local_copy, uploading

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
        f"{name} is missing; `aios job run` wrote it, and no node can replace it. Put it back "
        "beside the output, or calculate the rows with `aios job run --local` and compare",
    )
    if is_s3(name) and not exists(name):
        raise missing
    with local_copy(name) as path:
        try:
            return _parse(name, decode_text(read_file(path, KEY_FILE_BYTES_MAX)))
        except FileMissing:
            raise missing from None
        except (FileMalformed, FileUnreadable) as fault:
            raise Invalid("job_key_unfit", f"{name} cannot be read: {fault}") from None


def _spell(secret: bytes) -> str:
    """The checksum tells a damaged key from that of another job."""
    return (secret + sha256(_KIND.encode() + secret)[:4]).hex()


def _parse(name: str, text: str) -> JobKey:
    if not (match := _TEXT.fullmatch("".join(text.lower().split()))):
        raise Invalid("job_key_unfit", f"{name} is no key of a job, which begins with {_KIND}1:")
    version, digits = match.groups()
    if version != _VERSION:
        raise Invalid("job_key_unfit", f"{name} has version {version}; update AIOS")
    if re.fullmatch("[0-9a-f]{72}", digits):
        secret = bytes.fromhex(digits[:64])
        if _spell(secret) == digits:
            return JobKey(secret)
    raise Invalid("job_key_unfit", f"{name} is damaged; restore it from a copy")
