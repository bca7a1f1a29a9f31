"""Which node a standalone contributor asks, with which trust, and when it changes to the next one.

It uses one node at a time. It leaves a node that fails, is silent, sends a wrong proof, or proves
only states that are older than those of another node.
"""

import logging
import math
import random
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

import trio

from compute.contributor.registration import PASSING
from compute.contributor.trust import ChainSource, choose_start, prolong_on_testnet
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.proofs import Trusted, trust_genesis
from p2p_aios.types.block import Header

PATIENCE_S: Final = 2.0
"""Time for an answer, if there are other nodes. It doubles each time that all of them failed."""
PATIENCE_S_MAX: Final = 16.0
BYTES_PER_S_MIN: Final = 1 << 17
"""Slowest transfer of a blob."""
LAG_S_MAX: Final = 3.0
"""A node is left if its latest block is so much older than that of another node was."""
STEADY_S: Final = 30.0
"""After so long with one node, earlier failures are forgotten."""
PAUSE_S: Final = 0.25
PAUSE_S_MAX: Final = 2.0
"""Pause after all nodes have failed. It is short, because a reveal may be due."""
UNREACHED: Final = ("node_unreachable", "proxy_unreachable", "proxy_refused")
"""Any proof shows that such a fault is over. Others can last while proofs arrive."""

log = logging.getLogger(__name__)


class NodeContact:
    """The nodes of one contributor."""

    def __init__(self, source: ChainSource, key: KeyPair) -> None:
        self._source = source
        self._key = key
        self.urls = tuple(dict.fromkeys((source.url, *source.others)))
        self.url = source.url
        """The node in use."""
        self.is_established = False
        """Whether the contributor has started well. From then on, only a removal ends it."""
        self._failures = 0
        self._since_s = trio.current_time()
        self._ages_s: dict[str, float] = {}
        """How old the latest block of each node was, by the clock of this machine."""
        self._refusing: set[str] = set()
        self._removing: set[str] = set()
        self._unreached: set[str] = set()
        self._told: dict[str, str] = {}

    @property
    def is_removed(self) -> bool:
        """A removed member gets no proofs, so it believes the majority of its nodes."""
        return 2 * len(self._removing) > len(self.urls)

    async def open(self, trusted: Trusted | None) -> Client:
        """A client of the node in use, which checks proofs and signs in.

        trusted: the newest committee that this process has checked. Raises Invalid:
        `chain_differs`, `checkpoint_malformed`; and as `Client.record`.
        """
        self._since_s = trio.current_time()
        start = trusted or await self._find_start()
        if start.chain_id != self._source.chain_id:
            raise Invalid(
                "chain_differs", f"{self.url} or the checkpoint has chain {start.chain_id.hex()}"
            )
        return self._client(start)

    def open_others(self) -> Iterator[Client]:
        """Make a client for each node that is not in use. It checks blobs, but no proofs."""
        return (self._client(None, url) for url in self.urls if url != self.url)

    def _client(self, trusted: Trusted | None, url: str | None = None) -> Client:
        url = url or self.url
        token = self._source.token if url == self._source.url else None
        ca_file = self._source.ca_file
        return Client(url, token, checked=trusted, tries=1, signer=self._key, ca_file=ca_file)

    async def _find_start(self) -> Trusted:
        if (stored := choose_start(self._source)) is None:
            return await self._meet()
        async with self._client(None) as plain:
            with self.patiently(PATIENCE_S_MAX):
                return await prolong_on_testnet(stored, self._source, plain)

    async def _meet(self) -> Trusted:
        """The first committee: that of the genesis if proofs still lead on from it."""
        async with self._client(None) as plain:
            with self.patiently(PATIENCE_S_MAX):
                founders = trust_genesis((await plain.chain())[1])
                founders = await prolong_on_testnet(founders, self._source, plain)
                claimed = await plain.checkpoint()
        if founders.chain_id != self._source.chain_id:
            return founders
        try:
            async with self._client(founders) as client:
                with self.patiently(PATIENCE_S_MAX):
                    await client.record(CHAIN)
                return client.trusted or founders
        except AiosError as fault:
            is_old = isinstance(fault, Invalid) and not fault.traits
            if not self._source.trusts_first or not (is_old or fault.has(Trait.GONE)):
                raise
        log.warning(
            "the chain is too old to be checked from its genesis, so the committee of epoch %d is "
            "taken from %s without proof; if you do not trust this node, use --checkpoint",
            claimed.committee.epoch,
            self.url,
        )
        return replace(claimed, is_lasting=claimed.is_lasting or founders.is_lasting)

    @contextmanager
    def patiently(self, more_s: float = 0, size_bytes: int = 0) -> Iterator[None]:
        """Limit the time of a call. Raises Unavailable(`node_unreachable`)."""
        tours = min(self._failures // len(self.urls), 8)
        patience_s = PATIENCE_S * 2**tours if len(self.urls) > 1 else math.inf
        limit_s = min(patience_s, PATIENCE_S_MAX) + more_s + size_bytes / BYTES_PER_S_MIN
        with trio.move_on_after(limit_s) as scope:
            yield
        if scope.cancelled_caught:
            raise Unavailable("node_unreachable", f"no answer within {limit_s:.0f} s")

    def check_pace(self, header: Header) -> None:
        """header: of the node's latest block. Raises Unavailable(`answer_stale`) if another node
        may have a much later one.

        The ages of nodes are compared with each other, so a wrong clock only costs one tour.
        """
        age_s = self._ages_s[self.url] = time.time() - header.timestamp_ms / 1000
        others = (self._ages_s.get(url, 0.0) for url in self.urls if url != self.url)
        if age_s > min(others, default=math.inf) + LAG_S_MAX:
            raise Unavailable("answer_stale", "its latest block is old")
        self._removing.discard(self.url)
        if self.url in self._unreached:
            self._unreached.remove(self.url)
            self._told.pop(self.url, None)
            log.info("%s answers again, at height %d", self.url, header.height)
        if trio.current_time() > self._since_s + STEADY_S:
            self._failures = 0
            self._told.clear()

    async def leave(self, fault: AiosError) -> None:
        """Change to the next node. Raises `fault` if none lets it start, or it `is_removed`."""
        if "is_removed" in fault.details:
            self._removing.add(self.url)
        if fault.code in UNREACHED:
            self._unreached.add(self.url)
        is_final = isinstance(fault, Invalid) and not fault.has(*PASSING, Trait.EARLY)
        if is_final or fault.has(Trait.GONE):
            self._refusing.add(self.url)
        if self.is_removed or (not self.is_established and self._refusing.issuperset(self.urls)):
            raise fault
        left, self.url = self.url, self.urls[(self.urls.index(self.url) + 1) % len(self.urls)]
        if self._told.get(left) != str(fault):
            then = "trying again" if left == self.url else f"changing to {self.url}"
            log.warning("%s: %s; %s", left, fault, then)
        self._told[left] = str(fault)
        self._failures += 1
        tours, rest = divmod(self._failures, len(self.urls))
        pause_s = 0 if rest else min(PAUSE_S * tours, PAUSE_S_MAX)
        await trio.sleep(pause_s * random.uniform(0.5, 1))
