"""Downloads files from Hugging Face into its cache, where transformers finds them, too.

The hub's own library starts a file anew after an interruption. So it only gives the settings, the
token and the connection, and this module fills the cache in its documented layout.
"""

import errno
import hashlib
import json
import logging
import os
import re
import ssl
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from email.utils import parsedate_to_datetime
from functools import cache, cached_property
from http import HTTPStatus
from io import BytesIO
from pathlib import Path
from typing import Any, BinaryIO, Final, Literal, TypeVar
from urllib.parse import quote, urlsplit
from urllib.request import getproxies, proxy_bypass

import httpx2
import huggingface_hub
from huggingface_hub import constants
from huggingface_hub.errors import HfHubHTTPError, OfflineModeIsEnabled
from huggingface_hub.utils import build_hf_headers, parse_ratelimit_headers  # type: ignore[attr-defined]
from huggingface_hub.utils._http import hf_request_event_hook

from compute.pretrained.config import malformed
from compute.pretrained.downloads import folder_of, keep_for_user, note_blob, note_use
from compute.pretrained.hashes import FileHasher
from compute.pretrained.room import check_disk
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.progress import LongStep
from p2p_aios.system.addresses import is_this_machine
from p2p_aios.system.files import replace_file, try_lock
from p2p_aios.system.paths import is_writable
from p2p_aios.types.pretrained import HUB_PART

_T = TypeVar("_T")
TRIES_MAX: Final = 3
"""Of requests in a row that bring no byte."""
LARGE_BYTES: Final = 10**6
"""From this size on, a download is announced."""
LISTING_BYTES_MAX: Final = 16 << 20
PAUSE_S: Final = 0.5
WAIT_S_MAX: Final = 300
"""If a busy hub asks for a longer wait, the download ends."""
_OWNED: Final = rf"{HUB_PART}/{HUB_PART}"
_OWNERLESS: Final = rf"(?:(?:distil)?bert|(?:distil|xlm-)?roberta)-{HUB_PART}"
"""Old names of the supported architectures. Another word may be a mistyped folder, or a secret."""
_NAME: Final = re.compile(
    rf"({_OWNED}|{_OWNERLESS})(?:@({HUB_PART}(?:/{HUB_PART}){{0,3}}))?", re.ASCII
)
_MOVED: Final = re.compile(
    rf"/(?:api/resolve-cache/models/({_OWNED})|({_OWNED})/resolve)/", re.ASCII
)
_FILE: Final = re.compile(r"(?:\w[ -.0-~]{0,199}/){0,8}\w[ -.0-~]{0,249}", re.ASCII)
"""A name from a listing that is printable, and stays within the snapshot."""
_COMMIT: Final = re.compile(r"[0-9a-f]{40}")
_ETAG: Final = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")
"""Git's hash of a small file, or the SHA-256 of a large one."""
_REFUSALS: Final = (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND)
_PASSING: Final = (408, 429, 500, 502, 503, 504)
_CAUSES: Final = {
    "GatedRepo": "has gated this model: accept its terms on its page, with the account whose token "
    "is in HF_TOKEN",
    "RevisionNotFound": "has this model, but not this revision: check what follows the @",
}
"""By the header X-Error-Code."""

log = logging.getLogger(__name__)
# The library's log would print the server's words unescaped.
logging.getLogger("huggingface_hub").setLevel(logging.ERROR)


class HubSnapshot:
    """The files of one commit. What the cache has is used without asking the hub.

    Its methods raise Invalid(`unknown_pretrained`), Unavailable(`hub_unavailable`), and OSError.
    """

    def __init__(self, name: str, hasher: FileHasher) -> None:
        """name: OWNER/NAME or an old name without an owner, perhaps with @REVISION.

        If the hasher is renewed, ask for the newest commit, and check the cache against it.
        """
        if not (named := _NAME.fullmatch(name)):
            raise Invalid(
                "unknown_pretrained",
                "there is no such folder, and a model of Hugging Face is named OWNER/NAME[:TYPE]",
            )
        self.repository, self._revision = named[1], named[2] or "main"
        self._is_renewed = hasher.is_renewed and not constants.is_offline_mode()
        self._hasher, self._report = hasher, hasher.report
        self._offers: dict[str, tuple[str, int] | None] = {}
        self._listing: bytes | None = None
        self._absent: list[Path] = []
        if "/" not in self.repository:
            self.repository = self._with_owner()
        self._cache = folder_of(self.repository)
        self._reference = self._cache / "refs" / self._revision
        if hasher.is_renewed:
            keep_for_user(self.repository)
        note_use(self.repository)

    @cached_property
    def commit(self) -> str:
        return self._cached_commit() or self._newest_commit()

    @property
    def folder(self) -> Path:
        return self._cache / "snapshots" / self.commit

    def list_files(self, is_enough: Callable[[list[str]], bool] = bool) -> list[str]:
        """Name all files. It also finds the commit, for which it needs no config.json.

        is_enough: whether what other programs have left in the cache will do without the hub.
        """
        commit = self._cached_commit()
        if commit:
            with suppress(OSError, Unavailable):
                return _parse_listing((self._cache / ".aios_files" / commit).read_bytes())[1]
        try:
            self.commit, files = _parse_listing(
                listing := self._get_listing(commit or self._revision)
            )
            self._listing = listing
        except Unavailable:
            cached = self.folder.rglob("*") if commit else ()
            if not is_enough(files := [str(path.relative_to(self.folder)) for path in cached]):
                raise
        return files

    def size(self, file: str) -> int | None:
        """Tell the bytes of a file without its download. None if the commit has no such file."""
        if offer := self._offer(file):
            return offer[1]
        path = self.folder / file
        return path.stat().st_size if path.is_file() else None

    def check_disk(self, files: Iterable[str]) -> None:
        """Raises Unavailable(`disk_full`) unless the rest of these files fits into the cache."""
        blobs, needed = self._cache / "blobs", 0
        for etag, size in filter(None, map(self._offer, files)):
            present = filter(Path.is_file, (blobs / etag, blobs / f"{etag}.incomplete"))
            needed += max(0, size - sum(path.stat().st_size for path in present))
        check_disk(blobs, needed)

    def fetch(self, file: str) -> Path | None:
        """None if the commit has no such file."""
        path = self.folder / file
        if (offer := self._offer(file)) is None:
            return path if path.is_file() else None
        etag, size = offer
        if not self._has_hash(path, etag, file):
            if not is_writable(self._cache):
                why = "the cache of models is read-only; set HF_HUB_CACHE to a writable folder"
                raise PermissionError(errno.EACCES, why, str(self._cache))
            blob = self._cache / "blobs" / etag
            note_blob(self.repository, etag)
            with self._open_draft(etag, file) as draft:
                if not self._has_hash(blob, etag, file):
                    self._download(file, draft, size)
                    self._keep(Path(draft.name), blob, file)
                path.parent.mkdir(parents=True, exist_ok=True)
                link = self._cache / "blobs" / f"{etag}.link"
                link.unlink(missing_ok=True)
                link.symlink_to(os.path.relpath(blob, path.parent))
                link.replace(path)
        return path

    def beginning(self, file: str) -> Callable[[int], bytes]:
        """Give a function that reads the first so many bytes of a file, and asks for each once."""
        received = BytesIO()

        def read(size: int) -> bytes:
            self._download(file, received, size, is_header=True)
            return received.getvalue()[:size]

        return read

    def peek(self, file: str, size: int) -> bytes | None:
        """The first bytes of a file, which are not kept. None if the commit has no such file."""
        if (whole := self.size(file)) is None:
            return None
        return self.beginning(file)(min(size, whole))

    def remember(self, hashes: Mapping[str, str]) -> None:
        """From now on the revision means this commit, if its files are undamaged.

        hashes: the SHA-256 of each. Raises Invalid(`pretrained_malformed`).
        """
        for file, digest in hashes.items():
            path = self.folder / file
            etag = path.readlink().name if path.is_symlink() else ""
            if _ETAG.fullmatch(etag) and etag != digest and not self._has_hash(path, etag, file):
                raise malformed(f"{file} is damaged in the cache; `aios model pull` mends it")
        for marker in self._absent:
            marker.parent.mkdir(parents=True, exist_ok=True)
            marker.touch()
        if self._listing is not None:
            with suppress(OSError):  # A cache that is only readable still serves.
                (self._cache / ".aios_files").mkdir(exist_ok=True)
                replace_file(self._cache / ".aios_files" / self.commit, self._listing, 0o666)
        if self._revision != self.commit and self._referenced() != self.commit:
            self._reference.parent.mkdir(parents=True, exist_ok=True)
            replace_file(self._reference, self.commit.encode(), 0o666)

    def _offer(self, file: str) -> tuple[str, int] | None:
        """Ask for the hash and the size of a file. None if it is absent, or the cache has it."""
        # Not the library's `.no_exist`: a wrong answer of a mirror would mislead it for ever.
        absent = self._cache / ".aios_absent" / self.commit / file
        is_absent = absent.exists() or (self._noted_files and file not in self._noted_files)
        if not self._is_renewed and ((self.folder / file).is_file() or is_absent):
            return None
        if file not in self._offers:
            if (found := self._ask(self.commit, file)) is None:
                self._absent.append(absent)
                self._offers[file] = None
            elif not _ETAG.fullmatch(etag := found.etag or "") or found.size is None:
                raise _unavailable(f"it names no hash or no size of {file}")
            else:
                self._offers[file] = etag, found.size
        return self._offers[file]

    @cached_property
    def _noted_files(self) -> list[str]:
        """All files of the commit, if `remember` has stored their list."""
        with suppress(OSError, Unavailable):
            return _parse_listing((self._cache / ".aios_files" / self.commit).read_bytes())[1]
        return []

    def _get_listing(self, revision: str) -> bytes:
        def get() -> bytes:
            place, body = f"{self.repository}/revision/{quote(revision, safe='')}", bytearray()
            with _stream(f"{constants.ENDPOINT}/api/models/{place}") as response:
                response.raise_for_status()
                for chunk in response.iter_bytes():
                    body += chunk
                    if len(body) > LISTING_BYTES_MAX:
                        raise _unavailable("its list of files is too long")
            return bytes(body)

        if (listing := self._request(get)) is None:
            raise self._unknown()
        return listing

    def _with_owner(self) -> str:
        """A task must name the owner. The hub tells it by a redirection; a mirror may not."""
        noted = folder_of(self.repository) / ".aios_name"
        name = noted.read_text(errors="replace") if noted.is_file() else ""
        if (named := _NAME.fullmatch(name)) and not self._is_renewed:
            return named[1]
        if (found := self._ask(self._revision, "config.json")) is None:
            raise self._unknown()
        moved = _MOVED.match(found.location.removeprefix(constants.ENDPOINT).partition("?")[0])
        name = (moved[1] or moved[2]) if moved else self.repository
        # Without this folder, the library takes the cache for damaged.
        noted.with_name("snapshots").mkdir(parents=True, exist_ok=True)
        replace_file(noted, name.encode(), 0o666)
        return name

    def _referenced(self) -> str:
        is_there = self._reference.is_file()
        return self._reference.read_text(errors="replace").strip() if is_there else ""

    def _cached_commit(self) -> str | None:
        commit = self._revision if _COMMIT.fullmatch(self._revision) else self._referenced()
        is_there = _COMMIT.fullmatch(commit) and (self._cache / "snapshots" / commit).is_dir()
        return commit if is_there and not self._is_renewed else None

    def _newest_commit(self) -> str:
        found = self._ask(self._revision, "config.json")
        if found is None:
            raise self._unknown(missing="config.json")
        if not _COMMIT.fullmatch(found.commit_hash or ""):
            raise _unavailable("it names no commit")
        return str(found.commit_hash)

    def _ask(self, revision: str, file: str) -> huggingface_hub.HfFileMetadata | None:
        url, timeout_s = self._url(revision, file), constants.HF_HUB_DOWNLOAD_TIMEOUT
        ask = huggingface_hub.get_hf_file_metadata
        return self._request(lambda: ask(url, token=_choose_token(), timeout=timeout_s))

    def _request(self, send: Callable[[], _T], tries: int = 1) -> _T | None:
        """Ask until the hub is not busy. None if it has no such thing."""
        _check_proxy()
        try:
            return send()
        except (HfHubHTTPError, httpx2.HTTPStatusError) as fault:
            response = fault.response
            has_cause = response.headers.get("X-Error-Code") in _CAUSES
            if response.status_code == HTTPStatus.NOT_FOUND and not has_cause:
                return None
            self._wait_after(response, tries)
            return self._request(send, tries + 1)
        except OfflineModeIsEnabled:
            raise _unavailable(
                f"HF_HUB_OFFLINE is set, and {self.repository} is no folder, and not whole in "
                "the cache; run `aios model pull` without this variable"
            ) from None
        except (httpx2.HTTPError, httpx2.InvalidURL, UnicodeError) as fault:
            # Their texts can hold the token, or the password of a proxy.
            raise _unavailable(
                f"it cannot be reached ({type(fault).__name__}); check the network, HTTPS_PROXY "
                "and HF_ENDPOINT"
            ) from None

    @contextmanager
    def _open_draft(self, etag: str, file: str) -> Iterator[BinaryIO]:
        """What has arrived of a file. One process at a time has it."""
        lock = self._cache.parent / ".locks" / self._cache.name / f"{etag}.lock"
        path = self._cache / "blobs" / f"{etag}.incomplete"
        for needed in (lock, path):
            needed.parent.mkdir(parents=True, exist_ok=True)
        with lock.open("ab") as held:
            while not try_lock(held.fileno(), lock):
                self._report(f"waiting for another download of {file}", 0)
                time.sleep(PAUSE_S)
            with path.open("ab") as draft:
                yield draft
            path.unlink(missing_ok=True)

    def _download(self, file: str, draft: BinaryIO, size: int, is_header: bool = False) -> None:
        tries, why = 0, "it sent too little"
        while (start := draft.tell()) < size:
            if tries == TRIES_MAX:
                kept = "" if is_header else f"; the next try goes on from byte {start} of {file}"
                raise _unavailable(why + kept)
            time.sleep(PAUSE_S * tries)
            try:
                self._receive(file, draft, size, is_header)
            except httpx2.HTTPStatusError as fault:
                self._wait_after(fault.response, tries + 1)
            except httpx2.HTTPError as fault:
                why = f"the download failed ({type(fault).__name__})"
            tries = 0 if draft.tell() > start else tries + 1
        draft.flush()

    def _receive(self, file: str, draft: BinaryIO, size: int, is_header: bool) -> None:
        step, span = f"downloading {file}", f"{draft.tell()}-" if draft.tell() else ""
        if is_header:
            step, span = f"reading the header of {file}", f"{draft.tell()}-{size - 1}"
        elif size >= LARGE_BYTES:
            step = LongStep(f"{step} of {self.repository} ({size / 10**6:,.0f} MB)")
            log.info("%s", step)
        self._report(step, draft.tell() / size)
        with _stream(self._url(self.commit, file), span) as response:
            response.raise_for_status()
            # A server that ignores the range sends the beginning again.
            at = draft.tell() if response.status_code == HTTPStatus.PARTIAL_CONTENT else 0
            for chunk in response.iter_bytes():
                draft.write(chunk[draft.tell() - at : size - at])
                at += len(chunk)
                self._report(step, draft.tell() / size)
                if at >= size:
                    break

    def _keep(self, draft: Path, blob: Path, file: str) -> None:
        if not self._has_hash(draft, blob.name, file):
            draft.unlink()
            raise _unavailable(f"{file} arrived with a wrong hash, and was deleted")
        self._hasher.move(draft, blob)

    def _has_hash(self, path: Path, etag: str, file: str) -> bool:
        if not path.is_file():
            return False
        if not _COMMIT.fullmatch(etag):
            return self._hasher.hash(path, file) == etag
        digest = hashlib.sha1(b"blob %d\0" % path.stat().st_size)
        with path.open("rb") as content:
            return hashlib.file_digest(content, lambda: digest).hexdigest() == etag

    def _url(self, revision: str, file: str) -> str:
        place = f"{quote(revision, safe='')}/{quote(file)}"
        return f"{constants.ENDPOINT}/{self.repository}/resolve/{place}"

    def _wait_after(self, response: httpx2.Response, tries: int) -> None:
        """Wait as long as a busy hub asks. Raises if no further try is worth it."""
        status, wait_s = response.status_code, _asked_wait_s(response.headers)
        if status in _REFUSALS:
            raise self._unknown(response.headers.get("X-Error-Code", ""))
        if status not in _PASSING or tries >= TRIES_MAX or wait_s > WAIT_S_MAX:
            when = f"in {wait_s:.0f} s" if wait_s else "later"
            raise _unavailable(f"it answers {status}; try again {when}")
        self._report("waiting for Hugging Face, which is busy", 0)
        time.sleep(wait_s + PAUSE_S * tries)

    def _unknown(self, cause: str = "", **details: str) -> Invalid:
        why = _CAUSES.get(cause) or (
            f"shows no {details.get('missing', 'model')} under this name and revision; a private "
            "model needs your token in HF_TOKEN"
        )
        if _choose_token() is False:
            why += "; a token is sent only if HF_ENDPOINT begins with https://"
        return Invalid(
            "unknown_pretrained",
            f"there is no folder {self.repository}, and Hugging Face {why}",
            **details,
        )


def _asked_wait_s(headers: Mapping[str, str]) -> float:
    """Retry-After has seconds or a date (RFC 9110, 10.2.3). The hub also sends RateLimit."""
    after = headers.get("Retry-After", "").strip()
    with suppress(ValueError, OverflowError):
        if after.isdecimal():
            return float(int(after))
        if (limit := parse_ratelimit_headers(headers)) is not None and not limit.remaining:
            return float(limit.reset_in_seconds)
        return max(0, parsedate_to_datetime(after).timestamp() - time.time())
    return 0


def _check_proxy() -> None:
    """The client reads the proxies when it is made. Its errors can repeat their passwords."""
    if os.environ.get("AIOS_CA_FILE"):
        _trust_own_authorities()
    try:
        huggingface_hub.get_session()
    except ImportError:
        raise _unavailable("a SOCKS proxy is set, which needs the package socksio") from None
    except ValueError, httpx2.InvalidURL:
        raise _unavailable(
            "ALL_PROXY, HTTPS_PROXY and HTTP_PROXY take addresses that begin with http://, "
            "https://, socks5:// or socks5h://; check them, and NO_PROXY"
        ) from None


class _TrustingClient(httpx2.Client):
    """Checks an https:// proxy by our rules, too. No option does so for those of variables."""

    def _get_proxy_map(self, *given: Any, **named: Any) -> dict[str, httpx2.Proxy | None]:
        proxies = super()._get_proxy_map(*given, **named)
        for proxy in proxies.values():
            if proxy is not None and proxy.url.scheme == "https":
                proxy.ssl_context = _read_authorities()
        return proxies


@cache
def _trust_own_authorities() -> None:
    """The library's own client knows only $SSL_CERT_FILE. Raises as `read_authorities`."""
    hooks, tls = {"request": [hf_request_event_hook]}, _read_authorities()
    huggingface_hub.set_client_factory(
        lambda: _TrustingClient(event_hooks=hooks, follow_redirects=True, timeout=None, verify=tls)
    )


def _read_authorities() -> ssl.SSLContext:
    # Imported here: its package brings the whole ledger, which would delay each start.
    from p2p_aios.sdk.authorities import read_authorities

    return read_authorities()


def _choose_token() -> Literal[False] | None:
    """None lets the library send the user's token, and False keeps it from a plain connection."""
    with suppress(ValueError):
        hub = urlsplit(constants.ENDPOINT)
        # Unlike our own clients, the library's one also takes a proxy to this machine.
        is_proxied = {"http", "all"} & {*getproxies()} and not proxy_bypass(hub.netloc)
        if hub.scheme == "https" or (is_this_machine(hub.hostname or "") and not is_proxied):
            return None
    return False


def _stream(url: str, span: str = "") -> AbstractContextManager[httpx2.Response]:
    """The client leaves the token out when it follows a redirection to another host."""
    headers = build_hf_headers(token=_choose_token(), headers={"Accept-Encoding": "identity"})
    if span:
        headers["Range"] = f"bytes={span}"
    timeout_s = constants.HF_HUB_DOWNLOAD_TIMEOUT
    return huggingface_hub.get_session().stream("GET", url, headers=headers, timeout=timeout_s)


def _parse_listing(listing: bytes) -> tuple[str, list[str]]:
    """Read the commit and the files from the hub's description of a model."""
    with suppress(ValueError, LookupError, TypeError, RecursionError):
        model = json.loads(listing)
        files = (sibling["rfilename"] for sibling in model["siblings"])
        if _COMMIT.fullmatch(model["sha"]):
            return model["sha"], list(filter(_FILE.fullmatch, files))
    raise _unavailable("it names no commit, or no files")


def _unavailable(why: str) -> Unavailable:
    return Unavailable("hub_unavailable", f"cannot get the model from Hugging Face: {why}")
