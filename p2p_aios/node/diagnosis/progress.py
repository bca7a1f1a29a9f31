"""Whether a node follows the chain, and if not, why. The caller passes all that is measured."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from p2p_aios.crypto.keys import format_address
from p2p_aios.node.diagnosis.problems import name_some
from p2p_aios.system.names import with_names
from p2p_aios.types.committee import Member, is_quorum
from p2p_aios.types.views import NodeProblem

QUIET_S: Final = 10.0
"""Time without a block after which missing connections are a problem. A start takes less."""
STALL_S: Final = 30.0
"""The same if nothing is missing. Leaders that are off, or a busy machine, can take that long."""
QUIET_BLOCKS: Final = 4
"""On a chain with long intervals, both times are at least so many of them."""
CLOCK_BEHIND_S: Final = 1.0
CLOCK_AHEAD_S: Final = 5.0
"""If every new block looks older than this, the clock is ahead."""
SET_CLOCK: Final = "set the clock: start chrony, systemd-timesyncd or ntpd"


@dataclass(frozen=True, slots=True)
class ChainProgress:
    """What a node knows of its place in the chain."""

    height: int
    interval_s: float
    quiet_s: float
    """Time since the node got its last block, or since it started."""
    tip_age_s: float
    """Age of the last block by this machine's clock. Negative if it lies in the future."""
    late_s: float
    """For how long all blocks have looked older than `CLOCK_AHEAD_S`."""
    peers: int
    highest: int
    """Largest height that a peer claims."""
    is_behind: bool
    unreachable: tuple[str, ...] = ()
    """Configured peers, with the reasons."""
    members: tuple[Member, ...] = ()
    """The committee, if this node has a seat in it."""
    missing: tuple[Member, ...] = ()
    """The other members that are not connected."""
    is_silent: bool = False
    """Whether this node has a seat, but does not vote."""

    @property
    def is_quiet(self) -> bool:
        return self.quiet_s >= max(QUIET_S, QUIET_BLOCKS * self.interval_s)

    @property
    def has_quorum(self) -> bool:
        """Whether this node and the connected members can finalize blocks."""
        total = _weight(self.members)
        return is_quorum(total - _weight(self.missing), total)


def check_progress(seen: ChainProgress) -> Iterator[NodeProblem]:
    if (problem := _find_standstill(seen)) is not None:
        yield problem
    elif seen.is_behind and seen.late_s >= QUIET_S:
        # Not for the claim of a peer alone: anybody could take the node out of service.
        message = f"the node is at height {seen.height}, and its peers are at {seen.highest}"
        yield NodeProblem("behind", message, True, "wait: it fetches the missing blocks")
    elif not seen.is_behind and seen.late_s >= STALL_S and seen.quiet_s < CLOCK_AHEAD_S:
        message = f"new blocks look {seen.tip_age_s:.0f} s old: this machine's clock is ahead"
        yield NodeProblem("clock_wrong", f"{message}, or it is overloaded", False, SET_CLOCK)
    if seen.height > 0 and seen.tip_age_s < -CLOCK_BEHIND_S:
        message = f"the last block is dated {-seen.tip_age_s:.1f} s ahead of this machine's clock"
        yield NodeProblem("clock_wrong", message, False, SET_CLOCK)


def _find_standstill(seen: ChainProgress) -> NodeProblem | None:
    if not seen.is_quiet:
        return None
    since = f"no block after height {seen.height} for {_duration(seen)}"
    if not seen.peers and not seen.has_quorum:
        why = f"; cannot reach {name_some(seen.unreachable)}" if seen.unreachable else ""
        return NodeProblem(
            "no_peers",
            f"the node has no peers, and {since}{why}",
            True,
            "put the address of a running node into network.peers (`aios node address` prints"
            " it), and check the firewalls",
        )
    if seen.members and not seen.has_quorum:
        return NodeProblem(
            "cut_off",
            f"{since}: blocks need more than 2/3 of the weight, and {_tell_missing(seen)}",
            True,
            "if these validators are off, ask their operators to start them; otherwise check"
            " the firewalls and network.announce, here and there",
        )
    if seen.quiet_s < STALL_S:
        return None
    return NodeProblem("stalled", *_explain_stall(seen, since))


def _explain_stall(seen: ChainProgress, since: str) -> tuple[str, bool, str]:
    if seen.height == 0 and seen.tip_age_s < 0:
        message = f"the genesis is dated {-seen.tip_age_s:.0f} s ahead of this machine's clock"
        return message, True, f"wait for that time, or {SET_CLOCK}"
    if seen.is_behind:
        message = f"{since}, although peers claim height {seen.highest}"
        return message, True, "add a node that has these blocks to network.peers"
    if seen.members:
        message = f"{since}; {_tell_missing(seen)}" if seen.missing else since
        if seen.is_silent:
            message += "; this validator does not vote, and its log says why"
        return message, True, "run `aios doctor` on each validator: check clocks, seats and load"
    remedy = "ask the validators whether the chain has stopped; if not, add one to network.peers"
    return f"{since}, and no peer has one", True, remedy


def _tell_missing(seen: ChainProgress) -> str:
    heaviest = sorted(seen.missing, key=lambda member: -member.weight)
    percent = 100 * _weight(seen.missing) / _weight(seen.members)
    names = with_names(name_some([format_address(member.address) for member in heaviest], ", "))
    count = f"{len(seen.missing)} of {len(seen.members)} validators"
    return f"the node is not connected to {count}, with {percent:.0f} % of the weight: {names}"


def _duration(seen: ChainProgress) -> str:
    """Also the time before the node started."""
    seconds = int(max(seen.quiet_s, seen.tip_age_s if seen.height else 0))
    if seconds < 120:
        return f"{seconds} s"
    return f"{seconds // 60} min" if seconds < 7200 else f"{seconds // 3600} h"


def _weight(members: tuple[Member, ...]) -> int:
    return sum(member.weight for member in members)
