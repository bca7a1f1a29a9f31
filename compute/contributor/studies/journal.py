"""What a site stores of a study, in FOLDER/studies. Only its owner can read it.

| file | is on disk |
|---|---|
| `open/ID/rows`, `open/ID/start` | before the site joins, or asks its owner |
| `open/ID/request`, `open/ID/decision` | if the owner must agree |
| `open/ID/join`, `open/ID/answer-N` | before any byte of them leaves |
| `keys/ID` | from step 1 on, and after the end |
| `keys/ID.result` | before the site signs it, and after the end |
"""

import shutil
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated, Final, TypeVar

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.system.files import replace_file, sync_folder
from p2p_aios.types.studies import StudyId, SubmitStudy
from p2p_aios.units import Address, Hash

OPEN: Final = Path("studies", "open")
KEYS: Final = Path("studies", "keys")

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class StudyRequest:
    """A study that waits for the owner's agreement."""

    study: StudyId
    submitter: Address
    spec: SubmitStudy
    snapshot: Hash
    reason: Annotated[str, Size(1, 1 << 20)]


@dataclass(frozen=True, slots=True)
class StudyDecision:
    request: Hash
    """It holds only for the `StudyRequest` with this hash."""
    is_approved: bool


@dataclass(frozen=True, slots=True)
class KeptStudyKey:
    key: Hash = field(repr=False)


class StudyJournal:
    """All methods raise OSError, and Invalid(`study_state_lost`) for a damaged file."""

    def __init__(self, folder: Path, study: StudyId) -> None:
        """folder: of the contributor."""
        self.study = study
        self.place = folder / OPEN / study.hex()
        self._key_file = folder / KEYS / study.hex()

    def create(self) -> None:
        if self._key_file.exists():  # A node may show an old state.
            raise state_lost("the site has begun this study before")
        for folder in (self.place.parents[1], self._key_file.parent, self.place.parent, self.place):
            folder.mkdir(mode=0o700, exist_ok=True)
            sync_folder(folder.parent)

    def read(self, name: str, kind: type[T]) -> T | None:
        return _read(self.place / name, kind)

    def write(self, name: str, entry: object) -> None:
        _write(self.place / name, entry)

    def keep_key(self, key: bytes) -> None:
        if not self._key_file.exists():
            _write(self._key_file, KeptStudyKey(Hash(key)))

    def keep_result(self, message: bytes) -> None:
        """The owner can upload it again, if all nodes have lost it."""
        replace_file(self._key_file.with_suffix(".result"), message)

    def decision_on(self, request: StudyRequest) -> bool | None:
        decision = self.read("decision", StudyDecision)
        if decision is None or decision.request != sha256(schema.encode(request)):
            return None
        return decision.is_approved

    def find_waiting(self) -> StudyRequest | None:
        request = self.read("request", StudyRequest)
        if request is None or (self.place / "join").exists():
            return None
        return request if self.decision_on(request) is None else None

    def decide(self, *, is_approved: bool) -> StudyRequest:
        """Also raises Invalid(`study_not_waiting`)."""
        if (request := self.find_waiting()) is None:
            why = "no such study waits for your decision; see `aios worker requests`"
            raise Invalid("study_not_waiting", why)
        self.write("decision", StudyDecision(sha256(schema.encode(request)), is_approved))
        return request

    def erase(self) -> None:
        shutil.rmtree(self.place)


def list_journals(folder: Path) -> list[StudyJournal]:
    places = sorted((folder / OPEN).glob("[0-9a-f]" * 64))
    return [StudyJournal(folder, StudyId(bytes.fromhex(place.name))) for place in places]


def list_known_studies(folder: Path) -> set[StudyId]:
    places = (place for part in (OPEN, KEYS) for place in (folder / part).glob("[0-9a-f]" * 64))
    return {StudyId(bytes.fromhex(place.name)) for place in places}


def read_study_key(folder: Path, study: StudyId) -> bytes:
    """The key to all totals. Raises Invalid(`study_key_missing`), and as `StudyJournal`."""
    if (kept := _read(folder / KEYS / study.hex(), KeptStudyKey)) is None:
        raise Invalid("study_key_missing", f"the site in {folder} has no key of this study")
    return kept.key


def state_lost(what: str) -> Invalid:
    return Invalid("study_state_lost", f"{what}; submit the study again")


def _write(path: Path, entry: object) -> None:
    data = schema.encode(entry)
    replace_file(path, sha256(data) + data)


def _read(path: Path, kind: type[T]) -> T | None:
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        return None
    if sha256(data[32:]) != data[:32]:
        raise state_lost("the site's journal is damaged")
    return schema.decode(kind, data[32:])
