"""The requests of a site and the decisions on them, in FOLDER/requests.

The contributor, the commands and the site's page share only these files. Each task or study has
one, named by its id, with its current request and the earlier ones that were decided.
"""

import fcntl
import logging
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from enum import IntEnum
from pathlib import Path
from typing import Annotated, Final, TypeVar

from compute.contributor.approval.fingerprints import fingerprint_of_key
from compute.contributor.approval.parties import KnownParties, fingerprint_of
from compute.contributor.approval.request import RequestParty, Sentences, SiteRequest
from compute.contributor.approval.standing import StandingRule, StandingRules
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.files import replace_file, sync_folder
from p2p_aios.units import Address, Hash, Millis

ID_DIGITS: Final = 12
ID_DIGITS_MIN: Final = 4

T = TypeVar("T")

log = logging.getLogger(__name__)


class RequestState(IntEnum):
    WAITING = 1
    APPROVED = 2
    REJECTED = 3
    """Also after a withdrawal. It holds for all later requests of the same task or study."""


@dataclass(frozen=True, slots=True)
class SiteDecision:
    state: RequestState
    by: Sentences
    time_ms: Millis


@dataclass(frozen=True, slots=True)
class FiledRequest:
    request: SiteRequest
    filed_ms: Millis
    is_shown: bool
    """Whether the id of the task or study may stand for it."""
    decisions: Annotated[tuple[SiteDecision, ...], Size(0, 2)] = ()
    """A second one is a withdrawal."""
    is_open: bool = True
    """False once its work has ended, or another request has replaced it."""

    @property
    def id(self) -> str:
        return self.request.digest.hex()[:ID_DIGITS]

    @property
    def state(self) -> RequestState:
        return self.decisions[-1].state if self.decisions else RequestState.WAITING

    @property
    def status(self) -> str:
        """`waiting`, `approved`, `rejected`, `withdrawn`, or `lapsed` without a decision."""
        if not self.decisions and not self.is_open:
            return "lapsed"
        return "withdrawn" if self.decisions[1:] else self.state.name.lower()


@dataclass(frozen=True, slots=True)
class WorkRequests:
    filed: Annotated[tuple[FiledRequest, ...], Size(0, 1 << 16)] = ()


class RequestDesk:
    """All methods raise OSError and Unavailable(`requests_damaged`). Those that take an id raise
    Invalid: `unknown_site_request`, `request_settled`. by: who decides, for the record."""

    def __init__(self, folder: Path) -> None:
        """folder: of the contributor."""
        self._place = folder / "requests"

    def consider(self, request: SiteRequest) -> RequestState:
        """File a request if it is new, and apply the standing rules. It is cheap to repeat."""
        with self._locked():
            filed = self.latest(request.work)
            if filed and (filed.state is RequestState.REJECTED or not filed.is_open):
                return RequestState.REJECTED
            if filed is None or filed.request != request:
                earlier = self.filed_for(request.work)
                decided = (replace(old, is_open=False) for old in earlier if old.decisions)
                filed = FiledRequest(request, _now_ms(), is_shown=not earlier)
                self._write(request.work.hex(), WorkRequests((*decided, filed)))
                if not self._find_rule(request):
                    text = "request %s waits (%s, for %s); see `aios worker requests`"
                    log.warning(text, filed.id, request.kind, request.submitter)
            if not filed.decisions and (rule := self._find_rule(request)):
                if rule.uses_max is not None:
                    self._write("rules", self.standing().after(rule, request.work))
                filed = self._decide(filed, RequestState.APPROVED, f"rule {rule.id} ({rule})")
            return filed.state

    def filed_for(self, work: Hash) -> tuple[FiledRequest, ...]:
        """The requests of a task or study, the oldest first."""
        return self._read(work.hex(), WorkRequests).filed

    def latest(self, work: Hash) -> FiledRequest | None:
        return next(reversed(self.filed_for(work)), None)

    def may_release(self, work: Hash) -> bool:
        """Whether a request of this work was approved, and none was rejected or withdrawn."""
        states = {filed.state for filed in self.filed_for(work)}
        return states - {RequestState.WAITING} == {RequestState.APPROVED}

    def check_not_rejected(self, task: Hash) -> None:
        """Raises Invalid(`task_not_approved`)."""
        if (filed := self.latest(task)) and filed.state is RequestState.REJECTED:
            raise Invalid("task_not_approved", f"the request is {filed.status}")

    def keep_required(self, needs_approval: bool) -> None:
        """A lost option or profile must not end approvals. Raises Invalid(`task_not_approved`)."""
        mark = self._place / "required"
        if mark.exists() and not needs_approval:
            why = "this site has run with approvals: add --require-approval, or switch them off "
            raise Invalid("task_not_approved", f"{why}by deleting {mark}")
        if needs_approval and not mark.exists():
            with self._locked():
                replace_file(mark, b"")

    def close(self, work: Hash) -> None:
        """Note that no decision can change a task or study any more. Its requests are kept."""
        with self._locked():
            if (filed := self.latest(work)) and filed.is_open:
                self._update(replace(filed, is_open=False))

    def list_requests(self) -> list[FiledRequest]:
        """All that are kept, the oldest first."""
        works = (self._read(path.name, WorkRequests) for path in self._place.glob("[0-9a-f]" * 64))
        return sorted((filed for work in works for filed in work.filed), key=lambda f: f.filed_ms)

    def find(self, id: str) -> FiledRequest:
        """id: the beginning of a request's digest, or of the id of its task or study."""
        matches = {
            filed.request.work: filed
            for filed in sorted(self.list_requests(), key=lambda filed: filed.is_open)
            if _begins(filed.request.digest, id) or _begins(filed.request.work, id)
        }
        if len(matches) != 1:
            why = f"{len(matches) or 'no'} requests have this ID, which needs {ID_DIGITS_MIN} "
            why += "digits or more, and changes with the table; see `aios worker requests`"
            raise Invalid("unknown_site_request", why)
        return matches.popitem()[1]

    def note_shown(self, filed: FiledRequest) -> None:
        with self._locked():
            if not filed.is_shown and filed == self.latest(filed.request.work):
                self._update(replace(filed, is_shown=True))

    def approve(
        self, id: str, by: str, fingerprint: str | None = None, of_submitter: str | None = None
    ) -> FiledRequest:
        """The fingerprints are those that the owner has heard from the partners and the submitter.
        That of the submitter can also come after the approval.

        Also raises Invalid: `request_changed`, `partners_unconfirmed`, `fingerprint_differs`.
        """
        with self._locked():
            filed = self.find(id)
            request = filed.request
            if filed.status == "approved" and of_submitter is not None:
                self._confirm(request.submitter, of_submitter)
                return filed
            _require_status(filed, "waiting")
            if not filed.is_shown and not _begins(request.digest, id):
                why = "the request has changed; read it again with `aios worker requests`"
                raise Invalid("request_changed", why)
            if fingerprint is not None:
                _compare(fingerprint, fingerprint_of(request.chain_id, request.sites), "a partner")
            elif names := ", ".join(map(str, self.known().unconfirmed(request))):
                why = f"not confirmed yet: {names}. Have each read you the fingerprint of this "
                why += f'request by telephone, then `aios worker approve {id} --fingerprint "..."`'
                raise Invalid("partners_unconfirmed", why)
            if of_submitter is not None:
                self._confirm(request.submitter, of_submitter)
            return self._decide(filed, RequestState.APPROVED, by)

    def reject(self, id: str, by: str) -> FiledRequest:
        with self._locked():
            filed = _require_status(self.find(id), "waiting")
            return self._decide(filed, RequestState.REJECTED, by)

    def withdraw(self, id: str, by: str) -> FiledRequest:
        """End the site's part in the whole task or study, whichever of its requests is named."""
        with self._locked():
            named = self.find(id)
            filed = _require_status(self.latest(named.request.work) or named, "approved", "waiting")
            return self._decide(filed, RequestState.REJECTED, by)

    def known(self) -> KnownParties:
        return self._read("parties", KnownParties)

    def give_partners(self, addresses: Iterable[Address]) -> None:
        """These need no fingerprint. They replace those of the last start."""
        if (given := tuple(sorted(addresses))) != self.known().given:
            with self._locked():
                self._write("parties", replace(self.known(), given=given))

    def standing(self) -> StandingRules:
        return self._read("rules", StandingRules)

    def rules(self) -> tuple[StandingRule, ...]:
        return self.standing().rules

    def add_rule(self, rule: StandingRule) -> None:
        """A rule that is there already keeps the count of its uses."""
        with self._locked():
            rules = tuple(dict.fromkeys((*self.rules(), rule)))
            self._write("rules", replace(self.standing(), rules=rules))

    def remove_rule(self, rule_id: str) -> None:
        """What it has approved stays approved. Raises Invalid(`unknown_standing_rule`)."""
        with self._locked():
            if (kept := self.standing().without(rule_id)).rules == self.rules():
                raise Invalid("unknown_standing_rule", "no such rule; see `aios worker rules`")
            self._write("rules", kept)

    def _confirm(self, submitter: RequestParty, heard: str) -> None:
        _compare(heard, fingerprint_of_key(submitter.address), "the submitter")
        self._write("parties", self.known().after_confirming(submitter))

    def _find_rule(self, request: SiteRequest) -> StandingRule | None:
        known = self.known()
        if request.concerns or known.unconfirmed(request) or known.with_new_keys(request):
            return None
        return self.standing().find(request)

    def _decide(self, filed: FiledRequest, state: RequestState, by: str) -> FiledRequest:
        if state is RequestState.APPROVED:
            self._write("parties", self.known().after(filed.request))
        filed = replace(filed, decisions=(*filed.decisions, SiteDecision(state, by, _now_ms())))
        self._update(filed)
        return filed

    def _update(self, latest: FiledRequest) -> None:
        name = latest.request.work.hex()
        self._write(name, WorkRequests((*self._read(name, WorkRequests).filed[:-1], latest)))

    @contextmanager
    def _locked(self) -> Iterator[None]:
        if not self._place.exists():
            self._place.mkdir(0o700, parents=True, exist_ok=True)
            sync_folder(self._place.parent)
        with (self._place / "lock").open("ab") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield

    def _read(self, name: str, kind: type[T]) -> T:
        try:
            data = (self._place / name).read_bytes()
        except FileNotFoundError:
            return kind()
        if sha256(data[32:]) != data[:32]:
            why = f"{self._place / name} is damaged; restore it, or remove it and decide again"
            raise Unavailable("requests_damaged", why)
        return schema.decode(kind, data[32:], len(data))

    def _write(self, name: str, content: object) -> None:
        data = schema.encode(content)
        schema.decode(type(content), data, len(data))  # Only decoding checks the limits.
        replace_file(self._place / name, sha256(data) + data)


def _require_status(filed: FiledRequest, *wanted: str) -> FiledRequest:
    if not filed.is_open:
        why = f"request {filed.id} has ended or has been replaced, or its result has left"
        raise Invalid("request_settled", why)
    if filed.status not in wanted:
        hint = "; `aios worker withdraw` takes that back" if filed.status == "approved" else ""
        raise Invalid("request_settled", f"request {filed.id} is {filed.status} already{hint}")
    return filed


def _compare(heard: str, own: str, who: str) -> None:
    heard, own = "".join(filter(str.isalnum, heard)), own.replace(" ", "")
    if len(heard) != len(own):
        why = f"a fingerprint has {len(own)} digits, and you have given {len(heard)}"
        raise Invalid("fingerprint_differs", why)
    if heard != own:
        why = "this site has another fingerprint. Unless you have mistyped it, "
        raise Invalid("fingerprint_differs", f"{why}somebody poses as {who}")


def _begins(whole: Hash, id: str) -> bool:
    return len(id) >= ID_DIGITS_MIN and whole.hex().startswith(id.lower())


def _now_ms() -> Millis:
    return Millis(time.time_ns() // 1_000_000)
