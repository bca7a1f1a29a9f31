"""Looks at a running node again and again, and reports what is wrong."""

import time
from collections import Counter
from collections.abc import Iterator
from typing import Final

import trio

from p2p_aios.ledger.activation.queries import list_chapters
from p2p_aios.ledger.lookup import read_committee, read_validator
from p2p_aios.ledger.query import NoParameters
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.network.node import Network
from p2p_aios.network.turns import sleep_in_step
from p2p_aios.node.config import NodeConfig
from p2p_aios.node.diagnosis import abilities
from p2p_aios.node.diagnosis.connections import check_connections, count_peers
from p2p_aios.node.diagnosis.problems import Problems
from p2p_aios.node.diagnosis.progress import CLOCK_AHEAD_S, ChainProgress, check_progress
from p2p_aios.node.parts import Parts
from p2p_aios.node.voting.watch import seat_state
from p2p_aios.types.activation import Edition
from p2p_aios.types.committee import Member
from p2p_aios.types.views import NodeProblem, SeatState

LOOK_S: Final = 1.0
ABILITIES_S: Final = 5.0
RAY_AWAY_S: Final = 60.0
"""A gateway needs some time to join its cluster."""
UNSCORED_S: Final = 3600.0
"""For how long a round that could not be scored is reported."""
_SILENT: Final = (SeatState.LISTENING, SeatState.SILENCED)


async def watch_connections(network: Network, problems: Problems) -> None:
    """Report wrong peers until cancelled. For a node that has no chain yet."""
    try:
        while True:
            await trio.sleep(LOOK_S)
            problems.report("first peers", *check_connections(network, is_stuck=True))
    finally:
        problems.report("first peers")


class Checkup:
    """Keeps `parts.problems` up to date. It asks no peer anything."""

    def __init__(self, parts: Parts, config: NodeConfig, rulebook: Rulebook) -> None:
        self._parts = parts
        self._config = config
        self._editions = {Edition(each.name, each.version) for each in rulebook.chapters}
        now_s = trio.current_time()
        self._first_height = self._height = parts.chain.tip.height
        self._moved_s = self._timely_s = self._ray_up_s = now_s
        self._is_behind = False
        self._unscored: Counter[str] = Counter()
        self._unscored_s: dict[str, float] = {}

    async def run(self) -> None:
        """Run until cancelled."""
        report, abilities_s = self._parts.problems.report, 0.0
        if self._parts.key is not None:
            report("installation", *abilities.check_installation(self._config))
        while True:
            await sleep_in_step(LOOK_S)
            seen = self._measure()
            is_idle = seen.is_quiet or seen.height == self._first_height
            is_stuck = is_idle and not seen.has_quorum
            wrong = list(check_connections(self._parts.network, is_stuck=is_stuck))
            # A fatal one is the cause of the standstill, so other advice would mislead.
            is_explained = any(each.is_fatal for each in wrong)
            report("progress", *wrong, *([] if is_explained else check_progress(seen)))
            if trio.current_time() >= abilities_s:
                abilities_s = trio.current_time() + ABILITIES_S
                report("abilities", *self._check_chain(seen), *self._check_work())

    def _measure(self) -> ChainProgress:
        parts, now_s = self._parts, trio.current_time()
        tip = parts.chain.tip
        tip_age_s = time.time() - tip.timestamp_ms / 1000
        interval_s = parts.chain.params.block_interval_ms / 1000
        if tip.height != self._height:
            self._height, self._moved_s = tip.height, now_s
        was_behind, self._is_behind = self._is_behind, parts.catchup.is_behind
        # If no blocks come, none comes late. Those that were fetched say nothing about the clock.
        is_late = now_s - self._moved_s < CLOCK_AHEAD_S + interval_s <= tip_age_s
        if not is_late or was_behind != self._is_behind:
            self._timely_s = now_s
        members = self._members()
        present = {parts.network.peer, *parts.network.committee.joined()}
        return ChainProgress(
            height=tip.height,
            interval_s=interval_s,
            quiet_s=now_s - self._moved_s,
            tip_age_s=tip_age_s,
            late_s=now_s - self._timely_s,
            peers=count_peers(parts.network),
            highest=max(parts.catchup.heights.values(), default=tip.height),
            is_behind=self._is_behind,
            unreachable=tuple(each.message for each in parts.network.peers.failures()),
            members=members,
            missing=tuple(member for member in members if member.peer_id not in present),
            is_silent=parts.voting is not None and seat_state(parts.voting.core) in _SILENT,
        )

    def _members(self) -> tuple[Member, ...]:
        """The committee, if this node has a seat in it."""
        parts = self._parts
        if parts.voting is None or parts.key is None:
            return ()
        with parts.chain.state() as state:
            committee = read_committee(state, parts.voting.core.epoch)
        members = () if committee is None else committee.members
        seats = {(member.address, member.peer_id) for member in members}
        return members if (parts.key.address, parts.network.peer) in seats else ()

    def _check_chain(self, seen: ChainProgress) -> Iterator[NodeProblem]:
        chain, key = self._parts.chain, self._parts.key
        with chain.state() as reader:
            chapters = list_chapters.answer(reader, chain.params, NoParameters())
            registered = None if key is None else read_validator(reader, key.address)
        if chapters is not None:
            yield from abilities.check_chapters(chapters, self._editions)
        # An old state may not have the registration yet.
        is_fresh = seen.height > 0 and seen.tip_age_s < CLOCK_AHEAD_S + seen.interval_s
        is_current = is_fresh or (seen.is_quiet and seen.peers > 0)
        if key is not None and not seen.is_behind and (is_current or registered is not None):
            peer = None if registered is None else registered.peer_id
            yield from abilities.check_registration(key.address, self._parts.network.peer, peer)

    def _check_work(self) -> Iterator[NodeProblem]:
        parts, now_s = self._parts, trio.current_time()
        yield from abilities.check_space(self._config.node.data)
        yield from abilities.check_addresses(self._config)
        if parts.gateway is None or parts.gateway.status().is_up:
            self._ray_up_s = now_s
        elif now_s - self._ray_up_s >= RAY_AWAY_S:
            yield abilities.RAY_DOWN
        if parts.calculator is not None:
            self._unscored_s |= dict.fromkeys(parts.calculator.unscored - self._unscored, now_s)
            self._unscored = parts.calculator.unscored.copy()
            recent = [code for code, at_s in self._unscored_s.items() if now_s - at_s < UNSCORED_S]
            yield from abilities.check_scoring(recent)
        storage = parts.storage
        if storage is not None and storage.section is not None and not storage.node:
            yield abilities.NO_PROVIDER_ADDRESS
