"""Files in S3, named `s3://BUCKET/KEY`. They pass through a temporary file, so that readers and
writers need not know of S3. Other names pass through as they are.

All functions raise Invalid: `data_address_wrong`, `password_in_address`, `s3_refused`,
`proxy_malformed`; and Unavailable(`s3_silent`).
"""

import configparser
import os
import re
import shutil
from base64 import b64decode
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import FIRST_COMPLETED, CancelledError, Future, ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from functools import lru_cache, partial
from itertools import islice
from pathlib import Path
from secrets import token_hex
from tempfile import TemporaryDirectory
from threading import Event
from typing import Any, Final

from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.system.proxies import ProxyRoute, find_proxy, host_and_port
from p2p_aios.system.refusal import attempting
from p2p_aios.system.terminal import warn

BLOCK_BYTES: Final = 8 << 20
CONNECT_S_MAX: Final = 5
LOOKUP_S_MAX: Final = 8
SILENCE_S_MAX: Final = 300
"""A server may say nothing while it copies a large object."""
ATTEMPTS_MAX: Final = 3
DOWNLOADS_MAX: Final = 8
"""At the same time."""
REPORT_S: Final = 0.2
_OnShare = Callable[[float], None]
_PASSING: Final = re.compile(
    r"NETWORK|TIMEOUT|SLOW_DOWN|THROTTL|UNAVAILABLE|INTERNAL|status (5|429)"
)
_KIND: Final = re.compile(r"AWS Error (\w+( \(HTTP status \d+\))?)")
_ELSEWHERE: Final = re.compile(r"the bucket is located in '([a-z0-9-]{1,40})'")
_AwsVariables = frozenset[tuple[str, str]]
_regions: Final[dict[tuple[_AwsVariables, str], str]] = {}
"""For each bucket that was used: its region, or nothing if that is the configured one."""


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


def full_name(name: str | Path) -> str:
    """Name a file or an object independently of the working folder."""
    return f"s3://{object_key(name)}" if is_s3(name) else str(Path(name).absolute())


def is_prefix(name: str | Path) -> bool:
    """Whether this name in S3 is like that of a folder."""
    with open_s3(name, LOOKUP_S_MAX) as (s3, key):
        return bool(s3.get_file_info(key).type.name == "Directory")


def list_objects(prefix: str | Path) -> list[str]:
    """List all objects below a prefix, by the rest of their keys."""
    from pyarrow import fs

    with open_s3(prefix) as (s3, key):
        entries = s3.get_file_info(fs.FileSelector(key, allow_not_found=True, recursive=True))
    return [entry.path.removeprefix(f"{key}/") for entry in entries if entry.is_file]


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
def local_copy(name: str | Path, on_share: _OnShare = lambda _: None) -> Iterator[Path]:
    """A file to read, with the same last name. Raises also Invalid(`data_file_missing`)."""
    with _stand_in(name) as path:
        if is_s3(name):
            download(name, path, on_share)
        yield path


@contextmanager
def uploading(name: str | Path, *, overwrite: bool = True) -> Iterator[Path]:
    """Where to write a file. It becomes the object if the block ends without an error."""
    with _stand_in(name) as path:
        yield path
        if is_s3(name):
            upload(path, name, overwrite=overwrite)


def download(name: str | Path, path: Path, on_share: _OnShare = lambda _: None) -> None:
    """Raises also Invalid(`data_file_missing`); Unavailable: `file_changed`, `file_unwritable`."""
    if not exists(name):
        raise Invalid("data_file_missing", f"there is no object {full_name(name)}")
    with (
        attempting("file_unwritable", f"copy {full_name(name)} to this machine"),
        open_s3(name) as (s3, key),
        s3.open_input_file(key) as source,
        path.open("wb") as file,
    ):
        while block := source.read(BLOCK_BYTES):
            file.write(block)
            on_share(file.tell() / source.size())
        # Each block is a request of its own, so they could be of two versions.
        with s3.open_input_file(key) as now:
            if now.metadata().get("ETag") != source.metadata().get("ETag"):
                raise Unavailable("file_changed", f"s3://{key} changed while it was read")


def download_all(places: Mapping[str, Path], on_share: _OnShare) -> None:
    """Download objects, several at a time. `on_share` runs in this thread, and may raise."""
    shares, has_ended = dict[str, float](), Event()

    def note(name: str, share: float) -> None:
        if has_ended.is_set():
            raise CancelledError
        shares[name] = share

    waiting, running, done = iter(places.items()), dict[Future[None], str](), 0
    with ThreadPoolExecutor(DOWNLOADS_MAX) as pool:
        try:
            while done < len(places):
                for name, path in islice(waiting, DOWNLOADS_MAX - len(running)):
                    path.parent.mkdir(exist_ok=True)
                    running[pool.submit(download, name, path, partial(note, name))] = name
                for future in wait(running, REPORT_S, FIRST_COMPLETED).done:
                    future.result()
                    del running[future]
                    done += 1
                begun = sum(shares.get(name, 0) for name in running.values())
                on_share((done + begun) / len(places))
        finally:
            has_ended.set()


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
            try:
                with suppress(FileNotFoundError):
                    s3.delete_file(draft)
            except OSError:
                _warn_of_drafts(key.rpartition("/")[0])


@lru_cache(maxsize=16)
def _warn_of_drafts(prefix: str) -> None:
    """Warn only once, although a dataset has a draft for each chunk."""
    warn(
        f"warning: could not delete s3://{prefix}/.aios-draft-…, so a second copy of the data may "
        "stay there: remove it, and ask for the right to delete objects"
    )


@contextmanager
def open_s3(name: str | Path, silence_s: int = SILENCE_S_MAX) -> Iterator[tuple[Any, str]]:
    """pyarrow's file system, and the path in it. Of a server's error only the kind is passed on,
    because its text can quote the signed request."""
    key = object_key(name)
    variables = frozenset(pair for pair in os.environ.items() if pair[0].startswith("AWS_"))
    bucket = key.partition("/")[0]
    try:
        if (region := _regions.get((variables, bucket))) is None:
            region = _regions[variables, bucket] = _ask_region(variables, bucket, key)
        yield _connect(variables, silence_s, bucket, region), key
    except OSError as error:
        region = _regions.pop((variables, bucket), "")
        if not (kind := _KIND.search(str(error))):
            raise
        proxy = _find_route(_read_settings(variables, region), bucket)
        way = f"; {proxy.describe('is on the way')}" if proxy else ""
        if _PASSING.search(kind[1]):
            advice = "check the server, its certificate and AWS_ENDPOINT_URL"
            if re.search("429|SLOW_DOWN|THROTTL", kind[1]):
                advice = "the server gets too many requests, so try again later"
            raise Unavailable(
                "s3_silent", f"no answer for s3://{key} ({kind[1]}): {advice}{way}"
            ) from None
        raise Invalid(
            "s3_refused",
            f"the server refuses s3://{key} ({kind[1]}): check the bucket, AWS_REGION, and the "
            f"credentials in AWS_PROFILE, or in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY{way}",
        ) from None


def _ask_region(variables: _AwsVariables, bucket: str, key: str) -> str:
    """Ask the user's own server: pyarrow's `resolve_s3_region` would always ask Amazon."""
    try:
        _connect(variables, LOOKUP_S_MAX, bucket, "").get_file_info(key)
    except OSError as error:
        if elsewhere := _ELSEWHERE.search(str(error)):
            return elsewhere[1]
        if (kind := _KIND.search(str(error))) and _PASSING.search(kind[1]):
            raise
    return ""


@lru_cache(maxsize=8)
def _connect(variables: _AwsVariables, silence_s: int, bucket: str = "", region: str = "") -> Any:
    """pyarrow finds the credentials itself, but neither the endpoint nor the proxy."""
    from pyarrow import fs

    settings = _read_settings(variables, region)
    proxy = _find_route(settings, bucket)
    return fs.S3FileSystem(
        **settings,
        proxy_options=_proxy_options(proxy) if proxy else None,
        connect_timeout=CONNECT_S_MAX,
        request_timeout=silence_s,
        retry_strategy=fs.AwsDefaultS3RetryStrategy(ATTEMPTS_MAX - 1),
        background_writes=False,  # They would queue the whole file in memory.
    )


def _read_settings(variables: _AwsVariables, bucket_region: str) -> dict[str, str | None]:
    """Find the server in the variables and the profile, as arguments of pyarrow."""
    given = dict(variables).get
    profile = _read_profile(given("AWS_PROFILE") or given("AWS_DEFAULT_PROFILE") or "default").get
    endpoint = given("AWS_ENDPOINT_URL_S3") or given("AWS_ENDPOINT_URL") or profile("endpoint_url")
    region = given("AWS_REGION") or given("AWS_DEFAULT_REGION") or profile("region")
    return {
        "endpoint_override": endpoint,
        "region": bucket_region or region or ("us-east-1" if endpoint else None),
        "tls_ca_file_path": given("AWS_CA_BUNDLE") or profile("ca_bundle"),
    }


def _find_route(settings: dict[str, str | None], bucket: str) -> ProxyRoute | None:
    amazon = f"{bucket}.s3.{settings['region'] or 'us-east-1'}.amazonaws.com"
    server = settings["endpoint_override"] or amazon
    return find_proxy(server if "://" in server else f"https://{server}")


def _proxy_options(proxy: ProxyRoute) -> dict[str, object]:
    host, port = host_and_port(proxy.url)
    login = b64decode(proxy.login.get("Proxy-Authorization", "").removeprefix("Basic "))
    name, _, password = login.partition(b":")
    return {
        "scheme": proxy.url.partition(":")[0],
        "host": f"[{host}]" if ":" in host else host,
        "port": port,
        "username": name,
        "password": password,
    }


def _read_profile(name: str) -> dict[str, str]:
    """A profile that cannot be read is an error: without its endpoint, rows would go to Amazon."""
    config = configparser.RawConfigParser(strict=False)
    for variable, file in ("CONFIG", "config"), ("SHARED_CREDENTIALS", "credentials"):
        path = os.path.expanduser(os.environ.get(f"AWS_{variable}_FILE", f"~/.aws/{file}"))
        try:
            with suppress(FileNotFoundError):
                config.read_string(Path(path).read_text("utf-8-sig"))
        except configparser.Error, UnicodeError, OSError:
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
