"""Warns the operator of a validator if its seat does not vote, or if its clock is wrong."""

import logging
from collections.abc import Callable
from typing import Final

from p2p_aios.consensus.events import Now
from p2p_aios.consensus.simplex import Simplex
from p2p_aios.types.views import SeatState

JUMP_MS: Final = 1_000
"""If the clock jumps by at least this time, somebody has set it. Time synchronization changes it in
smaller steps."""
AHEAD_MS: Final = 1_000
"""If the last block is at least this far ahead of the clock, the clock may be wrong."""
REPEAT_MS: Final = 60_000

log = logging.getLogger(__name__)


def seat_state(core: Simplex) -> SeatState:
    """Whether this validator votes, and if not, why."""
    if core.instance.seat is None:
        return SeatState.NONE
    if core.instance.is_silenced:
        return SeatState.SILENCED
    return SeatState.LISTENING if core.is_silent else SeatState.VOTING


class Watch:
    """Checks seat and clock after each step of consensus, and writes changes to the log."""

    def __init__(self, now: Now, is_behind: Callable[[], bool]) -> None:
        """is_behind: whether the node is fetching old blocks. A silent seat is normal then."""
        self._is_behind = is_behind
        self._seat = SeatState.VOTING
        self._offset_ms = now.wall_ms - now.monotonic_ms
        self._warned_ms = now.monotonic_ms - REPEAT_MS
        self._has_told_original = False

    def look(self, core: Simplex, now: Now) -> None:
        state = seat_state(core)
        if state is not self._seat and state is not SeatState.NONE and not self._is_behind():
            self._seat = state
            _tell_seat(core, state)
        watch = core.instance.memory.watch
        if watch is not None and watch.signed is not None and not self._has_told_original:
            self._has_told_original = True
            log.error(
                "epoch=%d view=%d the original of this restored validator still votes: our seat"
                " signs nothing while it does; stop one of the two nodes for good",
                *watch.signed,
            )
        self._look_at_clock(core.tip.timestamp_ms - now.wall_ms, now)

    def _look_at_clock(self, ahead_ms: int, now: Now) -> None:
        offset_ms = now.wall_ms - now.monotonic_ms
        jump_ms, self._offset_ms = offset_ms - self._offset_ms, offset_ms
        if abs(jump_ms) >= JUMP_MS:
            way = "forward" if jump_ms > 0 else "back"
            log.warning("this machine's clock was set %s by %.1f s", way, abs(jump_ms) / 1000)
        if ahead_ms >= AHEAD_MS and now.monotonic_ms >= self._warned_ms + REPEAT_MS:
            self._warned_ms = now.monotonic_ms
            log.warning(
                "the last block is dated %.1f s ahead of this machine's clock; if the clock is"
                " wrong, start chrony, systemd-timesyncd or ntpd",
                ahead_ms / 1000,
            )


def _tell_seat(core: Simplex, state: SeatState) -> None:
    epoch = core.epoch
    match state:
        case SeatState.VOTING:
            log.info("epoch=%d our seat votes from view %d on", epoch, core.view)
        case SeatState.SILENCED:
            log.error(
                "epoch=%d somebody else votes with our validator key: our seat signs nothing until"
                " epoch %d; does another node use this key?",
                epoch,
                epoch + 1,
            )
        case SeatState.LISTENING if core.instance.memory.is_unused:
            log.info(
                "epoch=%d our seat is new: it begins when validators with more than 2/3 of the"
                " weight, itself included, are in its view",
                epoch,
            )
        case SeatState.LISTENING:
            # Before the first final block this is normal, and no reason for a warning.
            log.log(
                logging.WARNING if core.tip.height else logging.INFO,
                "epoch=%d the journal does not know what our seat signed before: it signs nothing"
                " until the other members are heard and certify another view; if the chain stands"
                " still without it, see `aios node resume --help`",
                epoch,
            )
