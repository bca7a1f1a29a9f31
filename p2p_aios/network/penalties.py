"""Counts penalty points of peers, and bans peers with too many points.

The points of a peer are halved every `SCORE_HALF_LIFE_S`. At `BAN_SCORE` the peer is banned. Each
ban is twice as long as the one before, up to a limit. The caller passes the time.
"""

from dataclasses import dataclass
from typing import Final

GARBAGE: Final = 100
"""Points for data that no honest node sends. This is an immediate ban."""
REJECTED: Final = 30
"""Points for a message that was rejected."""
NUISANCE: Final = 5
"""Points for something that a slow or old peer may sometimes do."""
CROWDING: Final = 1
"""Points for a stream that was refused because the peer has too many. To refuse it costs us more
than it costs the peer to open it."""

BAN_SCORE: Final = 100
SCORE_HALF_LIFE_S: Final = 60.0
BAN_S: Final = 60.0
BAN_S_MAX: Final = 3600.0
RECORDS_MAX: Final = 4096
"""Largest number of peers. Above it, the one with the oldest penalty is removed."""


@dataclass(slots=True)
class _Record:
    score: float = 0.0
    scored_at_s: float = 0.0
    bans: int = 0
    banned_until_s: float = 0.0


class Penalties:
    """The penalties of all peers. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._records: dict[bytes, _Record] = {}
        self.bans = 0
        """Number of bans since the start."""

    def penalize(self, peer: bytes, points: int, now_s: float) -> bool:
        """Add points. Returns whether the peer is now banned."""
        record = self._records.pop(peer, None) or _Record(scored_at_s=now_s)
        self._records[peer] = record
        if len(self._records) > RECORDS_MAX:
            del self._records[next(iter(self._records))]
        age_s = max(0.0, now_s - record.scored_at_s)
        record.score = record.score * 0.5 ** (age_s / SCORE_HALF_LIFE_S) + points
        record.scored_at_s = now_s
        if record.score < BAN_SCORE or now_s < record.banned_until_s:
            return False
        record.score = 0.0
        record.banned_until_s = now_s + min(BAN_S_MAX, BAN_S * 2 ** min(record.bans, 16))
        record.bans += 1
        self.bans += 1
        return True

    def is_banned(self, peer: bytes, now_s: float) -> bool:
        record = self._records.get(peer)
        return record is not None and now_s < record.banned_until_s
