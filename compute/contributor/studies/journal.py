"""What a site stores of a study, in FOLDER/studies. Only its owner can read it.

| file | is on disk |
|---|---|
| `open/ID/rows`, `open/ID/start` | before the site joins, or asks its owner |
| `open/ID/join`, `open/ID/answer-N` | before any byte of them leaves |
| `open/ID/witness`, `open/ID/witness-*` | if its answers may vary: anew before each one leaves |
| `open/ID/rounds/` | see `compute.contributor.studies.rounds` |
| `keys/ID` | from step 1 on, and after the end |
| `keys/ID.result`, `keys/ID.plain` | before the site signs it, and after the end |
| `keys/ID.model.safetensors` | likewise, if the result names weights; or with the next |
| `keys/ID.last-round` | after a study has ended early in its rounds |
| `keys/ID.NAME` | when the algorithm has something for the owner alone, and after the end |
"""

import shutil
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, TypeVar

from compute.studies.result import ResultTable, decode_result
from p2p_aios.codec import schema
from p2p_aios.codec.tagged import Vocabulary
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.system.files import flush_path, replace_file, sync_folder
from p2p_aios.types.studies import AnswerStep, SignResult, StudyId
from p2p_aios.units import Hash

_ANSWERS: Final = Vocabulary((AnswerStep, SignResult))
"""Without it, a kept answer would come back as an opaque action, and count as another one."""
OPEN: Final = Path("studies", "open")
KEYS: Final = Path("studies", "keys")
PLAIN_RESULT: Final = "plain"
LAST_ROUND: Final = "last-round"

T = TypeVar("T")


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
        self._written: tuple[bytes, object] = b"", None
        """The latest file and its entry. An answer is read often, and may have megabytes."""

    def create(self) -> None:
        if self.has_key:  # A node may show an old state.
            raise state_lost("the site has begun this study before")
        for folder in (self.place.parents[1], self._key_file.parent, self.place.parent, self.place):
            folder.mkdir(mode=0o700, exist_ok=True)
            sync_folder(folder.parent)

    def has(self, name: str) -> bool:
        return (self.place / name).exists()

    def read(self, name: str, kind: type[T]) -> T | None:
        return _read(self.place / name, kind, self._written)

    def write(self, name: str, entry: object) -> None:
        self._written = _write(self.place / name, entry), entry

    @property
    def has_key(self) -> bool:
        """Whether sums may have left. Unlike the answers, the key stays when a study is erased."""
        return self._key_file.exists()

    def keep_key(self, key: bytes) -> None:
        if not self.has_key:
            _write(self._key_file, KeptStudyKey(Hash(key)))

    def keep_result(self, message: bytes, salted: bytes) -> None:
        """The owner can upload the message again, if all nodes have lost it."""
        self.keep_file("result", message)
        self.keep_file(PLAIN_RESULT, salted)

    def keep_file(self, name: str, data: bytes) -> None:
        replace_file(self.kept_file(name), data)

    def keep_weights(self, source: Path) -> None:
        """source: a file that is on disk, and that nobody changes."""
        draft = self.place / "copy"
        draft.unlink(missing_ok=True)
        try:
            draft.hardlink_to(source)
        except OSError:
            shutil.copy(source, draft)
            flush_path(draft)
        draft.replace(self.weights_file)
        sync_folder(self._key_file.parent)

    def list_answered(self) -> set[int]:
        """The steps outside the rounds."""
        return {int(place.name.removeprefix("answer-")) for place in self.place.glob("answer-*")}

    @property
    def weights_file(self) -> Path:
        return self.kept_file("model.safetensors")

    def kept_file(self, name: str) -> Path:
        return self._key_file.with_suffix(f".{name}")

    def read_comparison(self) -> ResultTable | None:
        """Of a training: the site's scores alone, joint and adapted."""
        try:
            data = self.kept_file("comparison.json").read_bytes()
            return decode_result(data).tables["comparison"]
        except FileNotFoundError:
            return None
        except LookupError, TypeError, ValueError:
            raise state_lost("the site's comparison is damaged") from None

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


def _write(path: Path, entry: object) -> bytes:
    data = schema.encode(entry)
    replace_file(path, content := sha256(data) + data)
    return content


def _read[T](path: Path, kind: type[T], known: tuple[bytes, object] = (b"", None)) -> T | None:
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        return None
    if isinstance(known[1], kind) and data == known[0]:
        return known[1]
    if sha256(data[32:]) != data[:32]:
        raise state_lost("the site's journal is damaged")
    return schema.decode(kind, data[32:], bytes_max=len(data), vocabulary=_ANSWERS)
