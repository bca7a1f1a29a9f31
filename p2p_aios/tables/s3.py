"""Files in S3, named `s3://BUCKET/KEY`. They pass through a temporary file, so that readers and
writers need not know of S3. Other names pass through as they are.

All functions raise Invalid: `data_address_wrong`, `password_in_address`, `s3_refused`; and
Unavailable(`s3_silent`).
"""

import configparser
import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import lru_cache
from pathlib import Path
from secrets import token_hex
from tempfile import TemporaryDirectory
from typing import Any, Final

from p2p_aios.errors import AiosError, Invalid, Unavailable

BLOCK_BYTES: Final = 8 << 20
CONNECT_S_MAX: Final = 5
LOOKUP_S_MAX: Final = 8
SILENCE_S_MAX: Final = 300
"""A server may say nothing while it copies a large object."""
ATTEMPTS_MAX: Final = 3
_PASSING: Final = re.compile(r"NETWORK|TIMEOUT|SLOW_DOWN|THROTTL|UNAVAILABLE|INTERNAL|status 5")


def is_s3(name: str | Path) -> bool:
    """Also for a `Path`, which has made one slash of the two."""
    return str(name).lower().startswith("s3:/")


def object_key(name: str | Path) -> str:
    """`BUCKET/KEY`. No message repeats a wrong name, which may hold a secret."""
    key = str(name)[len("s3:") :].strip("/")
    bucket, *steps = key.split("/")
    if re.search("[:@]", bucket) or re.search(r"\?.*=", key):
        raise Invalid(
            "password_in_address",
            "write only s3://BUCKET/KEY: credentials and the server belong into an AWS profile, "
            "or into AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT_URL",
        )
    if not steps or not re.fullmatch(r"[\w.-]+", bucket) or {"", ".", ".."} & set(steps):
        raise Invalid("data_address_wrong", "write s3://BUCKET/KEY, without // or .. in the key")
    return key


def exists(name: str | Path) -> bool:
    """Whether there is such a file. A missing bucket is an error."""
    if not is_s3(name):
        return Path(name).exists()
    with open_s3(name, LOOKUP_S_MAX) as (s3, key):
        if (kind := s3.get_file_info(key).type.name) == "Directory":
            raise Invalid("data_address_wrong", f"s3://{key} is a prefix: name one object")
        if kind == "File":
            return True
        bucket = key.partition("/")[0]
        with suppress(OSError):  # Who may use only a prefix may not ask for the bucket.
            if s3.get_file_info(bucket).type.name == "NotFound":
                raise Invalid("s3_refused", f"there is no bucket {bucket}: create it first")
        return False


@contextmanager
def local_copy(name: str | Path) -> Iterator[Path]:
    """A file to read, with the same last name. Raises also Invalid(`data_file_missing`)."""
    with _stand_in(name) as path:
        if is_s3(name):
            download(name, path)
        yield path


@contextmanager
def uploading(name: str | Path, *, overwrite: bool = True) -> Iterator[Path]:
    """Where to write a file. It becomes the object if the block ends without an error."""
    with _stand_in(name) as path:
        yield path
        if is_s3(name):
            upload(path, name, overwrite=overwrite)


def download(name: str | Path, path: Path) -> None:
    """Raises also Invalid(`data_file_missing`), Unavailable(`file_changed`)."""
    if not exists(name):
        raise Invalid("data_file_missing", f"there is no object s3://{object_key(name)}")
    with open_s3(name) as (s3, key), s3.open_input_file(key) as source, path.open("wb") as file:
        shutil.copyfileobj(source, file, BLOCK_BYTES)
        # Each block is a request of its own, so they could be of two versions.
        with s3.open_input_file(key) as now:
            if now.metadata().get("ETag") != source.metadata().get("ETag"):
                raise Unavailable("file_changed", f"s3://{key} changed while it was read")


def upload(path: Path, name: str | Path, *, overwrite: bool = True) -> None:
    """The object is complete, or stays as it was. Raises also Invalid(`file_exists`)."""
    with open_s3(name) as (s3, key), path.open("rb") as file:
        # pyarrow cannot abort an upload: after an error, it publishes what it has.
        draft = f"{key.rpartition('/')[0]}/.aios-draft-{token_hex(8)}"
        target = s3.open_output_stream(draft, compression=None)
        try:
            with target:
                shutil.copyfileobj(file, target, BLOCK_BYTES)
            if not overwrite and exists(name):
                raise Invalid("file_exists", f"s3://{key} exists already")
            s3.copy_file(draft, key)
        finally:
            with suppress(OSError):
                s3.delete_file(draft)


@contextmanager
def open_s3(name: str | Path, silence_s: int = SILENCE_S_MAX) -> Iterator[tuple[Any, str]]:
    """pyarrow's file system, and the path in it. Of a server's error only the kind is passed on,
    because its text can quote the signed request."""
    key = object_key(name)
    variables = frozenset(pair for pair in os.environ.items() if pair[0].startswith("AWS_"))
    try:
        yield _connect(variables, silence_s), key
    except OSError as error:
        if not (kind := re.search(r"AWS Error (\w+( \(HTTP status \d+\))?)", str(error))):
            raise
        if _PASSING.search(kind[1]):
            advice = "check the server, its certificate and AWS_ENDPOINT_URL"
            raise Unavailable(
                "s3_silent", f"no answer for s3://{key} ({kind[1]}): {advice}"
            ) from None
        raise Invalid(
            "s3_refused",
            f"the server refuses s3://{key} ({kind[1]}): check the bucket, AWS_REGION, and the "
            "credentials in AWS_PROFILE, or in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        ) from None


@lru_cache(maxsize=2)
def _connect(variables: frozenset[tuple[str, str]], silence_s: int) -> Any:
    """pyarrow finds the credentials itself, but not the endpoint."""
    from pyarrow import fs

    given = dict(variables).get
    profile = _read_profile(given("AWS_PROFILE") or given("AWS_DEFAULT_PROFILE") or "default").get
    endpoint = given("AWS_ENDPOINT_URL_S3") or given("AWS_ENDPOINT_URL") or profile("endpoint_url")
    region = given("AWS_REGION") or given("AWS_DEFAULT_REGION") or profile("region")
    return fs.S3FileSystem(
        endpoint_override=endpoint,
        region=region or ("us-east-1" if endpoint else None),
        tls_ca_file_path=given("AWS_CA_BUNDLE") or profile("ca_bundle"),
        connect_timeout=CONNECT_S_MAX,
        request_timeout=silence_s,
        retry_strategy=fs.AwsDefaultS3RetryStrategy(ATTEMPTS_MAX - 1),
        background_writes=False,  # They would queue the whole file in memory.
    )


def _read_profile(name: str) -> dict[str, str]:
    """A profile that cannot be read is an error: without its endpoint, rows would go to Amazon."""
    config = configparser.RawConfigParser(strict=False)
    for variable, file in ("CONFIG", "config"), ("SHARED_CREDENTIALS", "credentials"):
        path = os.path.expanduser(os.environ.get(f"AWS_{variable}_FILE", f"~/.aws/{file}"))
        try:
            with suppress(FileNotFoundError):
                config.read_string(Path(path).read_text("utf-8-sig"))
        except (configparser.Error, UnicodeError, OSError):
            raise Invalid("s3_refused", f"cannot read the AWS profiles in {path}") from None
    sections = [config[title] for title in (f"profile {name}", name) if title in config]
    if not sections and name != "default":
        raise Invalid("s3_refused", f"there is no AWS profile {name!r}")
    settings = {key: value for section in sections for key, value in section.items()}
    service = config.get(f"services {settings.get('services')}", "s3", fallback="")
    return settings | dict(re.findall(r"(endpoint_url)\s*=\s*(\S+)", service))


@contextmanager
def _stand_in(name: str | Path) -> Iterator[Path]:
    """A temporary place for an object. Errors name the object instead."""
    if not is_s3(name):
        yield Path(name)
        return
    prefix, _, last = object_key(name).rpartition("/")
    with TemporaryDirectory(prefix="aios-s3-") as folder:
        try:
            yield Path(folder, last)
        except AiosError as fault:
            fault.message = fault.message.replace(folder, f"s3://{prefix}")
            raise
