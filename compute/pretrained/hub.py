"""Downloads files from Hugging Face into its cache, where transformers finds them, too.

The hub's own library starts a file anew after an interruption. So it only gives the settings, the
token and the connection, and this module fills the cache in its documented layout.
"""

import hashlib
import logging
import os
import re
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from email.utils import parsedate_to_datetime
from functools import cache
from http import HTTPStatus
from io import BytesIO
from pathlib import Path
from typing import Any, BinaryIO, Final
from urllib.parse import quote

import httpx2
import huggingface_hub
from huggingface_hub import constants
from huggingface_hub.errors import HfHubHTTPError, OfflineModeIsEnabled
from huggingface_hub.utils import build_hf_headers, parse_ratelimit_headers  # type: ignore[attr-defined]
from huggingface_hub.utils._http import hf_request_event_hook

from compute.pretrained.config import malformed
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.progress import LongStep
from p2p_aios.sdk.authorities import read_authorities
from p2p_aios.system.files import replace_file, try_lock
from p2p_aios.types.pretrained import HUB_PART

DownloadReport = Callable[[str, float], None]
"""Gets the name of a step, and which share of it is done."""
TRIES_MAX: Final = 3
"""Of requests in a row that bring no byte."""
LARGE_BYTES: Final = 10**6
"""From this size on, a download is announced."""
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

    def __init__(self, name: str, is_renewed: bool, report: DownloadReport) -> None:
        """name: OWNER/NAME or an old name without an owner, perhaps with @REVISION.

        is_renewed: ask for the newest commit, and check the files of the cache against it.
        """
        if not (named := _NAME.fullmatch(name)):
            raise Invalid(
                "unknown_pretrained",
                "there is no such folder, and a model of Hugging Face is named OWNER/NAME",
            )
        self.repository, self._revision = named[1], named[2] or "main"
        self._is_renewed = is_renewed and not constants.is_offline_mode()
        self._report = report
        self._absent: list[Path] = []
        if "/" not in self.repository:
            self.repository = self._with_owner()
        self._cache = _cache_of(self.repository)
        self._reference = self._cache / "refs" / self._revision
        self.commit = self._cached_commit() or self._newest_commit()
        self.folder = self._cache / "snapshots" / self.commit

    def fetch(self, file: str) -> Path | None:
        """None if the commit has no such file."""
        # Not the library's `.no_exist`: a wrong answer of a mirror would mislead it for ever.
        path, absent = self.folder / file, self._cache / ".aios_absent" / self.commit / file
        if not self._is_renewed and (path.is_file() or absent.exists()):
            return path if path.is_file() else None
        found = self._ask(self.commit, file)
        if found is None:
            self._absent.append(absent)
            return path if path.is_file() else None
        etag, size = found.etag or "", found.size
        if not _ETAG.fullmatch(etag) or size is None:
            raise _unavailable(f"it names no hash or no size of {file}")
        if not _has_hash(path, etag):
            blob = self._cache / "blobs" / etag
            with self._open_draft(etag, file) as draft:
                if not _has_hash(blob, etag):
                    self._download(file, draft, size)
                    _keep(Path(draft.name), blob, file)
                path.parent.mkdir(parents=True, exist_ok=True)
                link = self._cache / "blobs" / f"{etag}.link"
                link.unlink(missing_ok=True)
                link.symlink_to(os.path.relpath(blob, path.parent))
                link.replace(path)
        return path

    def peek(self, file: str, size: int) -> bytes | None:
        """The first bytes of a file, which are not kept. None if the commit has no such file."""
        if self._ask(self.commit, file) is None:
            return None
        beginning = BytesIO()
        # If the fault lasts, the download meets it again, and explains it.
        with suppress(httpx2.HTTPError), self._stream(file, f"0-{size - 1}") as response:
            response.raise_for_status()
            for chunk in response.iter_bytes():
                beginning.write(chunk)
                if beginning.tell() >= size:
                    break
        return beginning.getvalue()[:size]

    def remember(self, hashes: Mapping[str, str]) -> None:
        """From now on the revision means this commit, if its files are undamaged.

        hashes: the SHA-256 of each. Raises Invalid(`pretrained_malformed`).
        """
        for file, digest in hashes.items():
            path = self.folder / file
            etag = path.readlink().name if path.is_symlink() else ""
            if _ETAG.fullmatch(etag) and etag != digest and not _has_hash(path, etag):
                raise malformed(f"{file} is damaged in the cache; `aios model pull` mends it")
        for marker in self._absent:
            marker.parent.mkdir(parents=True, exist_ok=True)
            marker.touch()
        if self._revision != self.commit and self._referenced() != self.commit:
            self._reference.parent.mkdir(parents=True, exist_ok=True)
            replace_file(self._reference, self.commit.encode(), 0o666)

    def _with_owner(self) -> str:
        """A task must name the owner. The hub tells it by a redirection; a mirror may not."""
        noted = _cache_of(self.repository) / ".aios_name"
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
            raise self._unknown()
        if not _COMMIT.fullmatch(found.commit_hash or ""):
            raise _unavailable("it names no commit")
        return str(found.commit_hash)

    def _ask(
        self, revision: str, file: str, tries: int = 1
    ) -> huggingface_hub.HfFileMetadata | None:
        _check_proxy()
        try:
            return huggingface_hub.get_hf_file_metadata(
                self._url(revision, file), timeout=constants.HF_HUB_DOWNLOAD_TIMEOUT
            )
        except HfHubHTTPError as fault:
            response = fault.response
            has_cause = response.headers.get("X-Error-Code") in _CAUSES
            if response.status_code == HTTPStatus.NOT_FOUND and not has_cause:
                return None
            self._wait_after(response, tries)
            return self._ask(revision, file, tries + 1)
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

    def _download(self, file: str, draft: BinaryIO, size: int) -> None:
        tries, why = 0, "it sent too little"
        while (start := draft.tell()) < size:
            if tries == TRIES_MAX:
                raise _unavailable(f"{why}; the next try goes on from byte {start} of {file}")
            time.sleep(PAUSE_S * tries)
            try:
                self._receive(file, draft, size)
            except httpx2.HTTPStatusError as fault:
                self._wait_after(fault.response, tries + 1)
            except httpx2.HTTPError as fault:
                why = f"the download failed ({type(fault).__name__})"
            tries = 0 if draft.tell() > start else tries + 1
        draft.flush()

    def _receive(self, file: str, draft: BinaryIO, size: int) -> None:
        step = f"downloading {file}"
        if size >= LARGE_BYTES:
            step = LongStep(f"{step} of {self.repository} ({size / 10**6:,.0f} MB)")
            log.info("%s", step)
        self._report(step, draft.tell() / size)
        with self._stream(file, f"{draft.tell()}-" if draft.tell() else "") as response:
            response.raise_for_status()
            # A server that ignores the range sends the beginning again.
            at = draft.tell() if response.status_code == HTTPStatus.PARTIAL_CONTENT else 0
            for chunk in response.iter_bytes():
                draft.write(chunk[draft.tell() - at : size - at])
                at += len(chunk)
                self._report(step, draft.tell() / size)
                if at >= size:
                    break

    def _stream(self, file: str, span: str) -> AbstractContextManager[httpx2.Response]:
        """The client leaves the token out when it follows a redirection to another host."""
        headers = build_hf_headers(headers={"Accept-Encoding": "identity"})
        if span:
            headers["Range"] = f"bytes={span}"
        url, timeout_s = self._url(self.commit, file), constants.HF_HUB_DOWNLOAD_TIMEOUT
        return huggingface_hub.get_session().stream("GET", url, headers=headers, timeout=timeout_s)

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

    def _unknown(self, cause: str = "") -> Invalid:
        why = _CAUSES.get(cause) or (
            "shows no config.json under this name and revision; a private model needs your token "
            "in HF_TOKEN"
        )
        return Invalid(
            "unknown_pretrained", f"there is no folder {self.repository}, and Hugging Face {why}"
        )


def _cache_of(repository: str) -> Path:
    return Path(constants.HF_HUB_CACHE, "models--" + repository.replace("/", "--"))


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
    except (ValueError, httpx2.InvalidURL):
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
                proxy.ssl_context = read_authorities()
        return proxies


@cache
def _trust_own_authorities() -> None:
    """The library's own client knows only $SSL_CERT_FILE. Raises as `read_authorities`."""
    hooks, tls = {"request": [hf_request_event_hook]}, read_authorities()
    huggingface_hub.set_client_factory(
        lambda: _TrustingClient(event_hooks=hooks, follow_redirects=True, timeout=None, verify=tls)
    )


def _keep(draft: Path, blob: Path, file: str) -> None:
    if not _has_hash(draft, blob.name):
        draft.unlink()
        raise _unavailable(f"{file} arrived with a wrong hash, and was deleted")
    draft.replace(blob)


def _has_hash(path: Path, etag: str) -> bool:
    if not path.is_file():
        return False
    header = b"blob %d\0" % path.stat().st_size
    digest = hashlib.sha1(header) if _COMMIT.fullmatch(etag) else hashlib.sha256()
    with path.open("rb") as file:
        return hashlib.file_digest(file, lambda: digest).hexdigest() == etag


def _unavailable(why: str) -> Unavailable:
    return Unavailable("hub_unavailable", f"cannot get the model from Hugging Face: {why}")
