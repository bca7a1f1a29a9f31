"""What all sites know between two rounds, and the folder in which a site has its arrays.

| file | is |
|---|---|
| `arrays-HASH` | an array file that the state names |
| `turn-N-HASH/` | the site's turn N on the weights with this hash: `TRAINED`, `OWN` and `reply` |
| `draft-NAME` | not finished, and of no use after a restart |
"""

import json
import os
import shutil
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from compute.flower.array_files import ArrayFile
from compute.studies.rounds.parcels import hash_file
from compute.studies.rounds.training import (
    OWN,
    TRAINED,
    JudgedTurn,
    LocalReply,
    RoundMetric,
    RoundsOutcome,
    Verdict,
)
from p2p_aios.system.files import flush_path, sync_folder

WEIGHTS: Final = "weights"
MOMENTS: Final = "moments"
MEAN_CHANGE: Final = "mean change"
BEST: Final = "best"
_REPLY: Final = "reply"


@dataclass(frozen=True, slots=True)
class RoundState:
    """It has the same bytes at every site."""

    files: Mapping[str, str]
    """The SHA-256 of `WEIGHTS`, and perhaps of `MOMENTS`, `MEAN_CHANGE` and `BEST`."""
    rounds: int = 0
    """Those that have finished."""
    turns: tuple[JudgedTurn, ...] = field(default=(), repr=False)
    warnings: tuple[str, ...] = ()
    """Of the averaging."""
    last_warning: str = ""
    """One that holds only for the last weights."""
    is_over: bool = False

    @property
    def all_warnings(self) -> list[str]:
        judged = (text for turn in self.turns for text in turn.verdict.warnings)
        return [*filter(None, dict.fromkeys([*judged, *self.warnings, self.last_warning]))]

    def to_json(self) -> list[Any]:
        turns = [
            [turn.number, turn.roster, it.metrics, it.warnings, it.notes, it.is_best, it.is_over]
            for turn in self.turns
            for it in [turn.verdict]
        ]
        return [self.files, self.rounds, turns, self.warnings, self.last_warning, self.is_over]

    @staticmethod
    def from_json(parts: list[Any]) -> "RoundState":
        """Raises TypeError, ValueError."""
        files, rounds, turns, warnings, last_warning, is_over = parts
        judged = tuple(
            JudgedTurn(number, tuple(roster), Verdict([RoundMetric(*it) for it in rows], *rest))
            for number, roster, rows, *rest in turns
        )
        return RoundState(files, rounds, judged, tuple(warnings), last_warning, is_over)


class RoundFolder:
    """Its methods raise OSError. What they keep is on disk when they return."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def draft(self, name: str) -> Path:
        """A place without a file."""
        _remove(place := self.path / f"draft-{name}")
        return place

    def keep(self, draft: Path, digest: str = "") -> str:
        """Take over an array file. Returns its hash."""
        digest = digest or hash_file(draft).hex()
        flush_path(draft)
        os.replace(draft, self.place_of(digest))
        sync_folder(self.path)
        return digest

    def place_of(self, digest: str) -> Path:
        return self.path / f"arrays-{bytes.fromhex(digest).hex()}"

    def open(self, state: RoundState, role: str) -> ArrayFile | None:
        return ArrayFile(self.place_of(state.files[role])) if role in state.files else None

    def open_weights(self, state: RoundState) -> ArrayFile:
        return ArrayFile(self.place_of(state.files[WEIGHTS]))

    def conclude(self, state: RoundState) -> RoundsOutcome:
        files = self.open_weights(state), self.open(state, BEST)
        return RoundsOutcome(state.rounds, state.turns, state.all_warnings, *files)

    def take_turn(
        self, state: RoundState, work: Callable[[Path], LocalReply]
    ) -> tuple[LocalReply, Path]:
        """Do the turn that follows this state, unless it is stored. work: gets an empty folder.

        Returns its reply, and the place of `TRAINED`.
        """
        place = self.path / f"turn-{state.rounds + 1}-{state.files[WEIGHTS]}"
        if not place.exists():
            (draft := self.draft("turn")).mkdir(0o700)
            reply = work(draft)
            sums = [format(int(value), "x") for value in reply.sums]  # JSON limits its digits.
            stored = [float(reply.share), sums, reply.whole_only, reply.step]
            (draft / _REPLY).write_text(json.dumps(stored))
            for file in draft.iterdir():
                flush_path(file)
            sync_folder(draft)
            draft.rename(place)
            sync_folder(self.path)
        for earlier in set(self.path.glob("turn-*")) - {place}:
            _remove(earlier)
        share, sums, *rest = json.loads((place / _REPLY).read_text())
        return LocalReply(share, [int(text, 16) for text in sums], *rest), place / TRAINED

    def find_own(self) -> tuple[int, Path | None]:
        """The number of the site's latest turn, and its file `OWN`."""
        turns = {int(place.name.split("-")[1]): place for place in self.path.glob("turn-*")}
        if not turns:
            return 0, None
        own = turns[max(turns)] / OWN
        return max(turns), own if own.exists() else None

    def sweep(self, state: RoundState) -> None:
        """Remove the arrays of all earlier states. This one must be stored."""
        needed = set(map(self.place_of, state.files.values()))
        for place in {*self.path.glob("arrays-*"), *self.path.glob("draft-*")} - needed:
            _remove(place)
        for place in self.path.glob("turn-*"):
            if int(place.name.split("-")[1]) <= state.rounds:
                _remove(place / TRAINED)


def _remove(place: Path) -> None:
    if place.is_dir():
        shutil.rmtree(place)
    place.unlink(missing_ok=True)
