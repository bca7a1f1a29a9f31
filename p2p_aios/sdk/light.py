"""A light client: it checks every answer of a node with a proof from a trusted committee.

    async with Client(urls, checked=genesis) as client:
        view = await client.account(bob)              # balance and nonce are proven
        task = await client.record(TASKS, task_id)    # so is any record of the state
        schema.to_json(client.trusted)                # store it, and start with it next time

Each committee finalizes blocks that contain a hash of the next committee. So a client that was
offline can follow the committees from the last known one to the current one. It has to store only a
few hundred bytes, and needs about 10 KB of proofs per epoch. Nodes keep these proofs for the last
4,096 epochs. From a lasting checkpoint, it skips to any epoch for which known validators vouch.
"""

import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Any, Final, Protocol, TypeVar

import trio

from p2p_aios.consensus.committee import last_height
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable, require
from p2p_aios.ledger.state import StateReader
from p2p_aios.sdk.failover import Nodes
from p2p_aios.sdk.proofs import (
    TRUSTING_MS,
    Trusted,
    check_finality,
    check_succession,
    check_value,
    is_vouched,
)
from p2p_aios.types.block import Header
from p2p_aios.types.committee import Committee
from p2p_aios.types.proof import FinalityProof, StateProof
from p2p_aios.units import Epoch, Height

EPOCHS_WALK_MAX: Final = 4096
"""Largest number of committees from the trusted one to the current one. It is twice the number of
ten-minute epochs in the trusting period."""
HANDOVERS_MAX: Final = 16
"""Number of committees that are requested in one batch."""
COMMITTEES_MAX: Final = 128
"""Number of known committees that are kept, to read earlier states."""


T = TypeVar("T")
TypedCall = tuple[Any, str, dict[str, Any]]
"""Type of the answer, method, parameters."""


class ProofSource(Protocol):
    """The calls that the light client needs."""

    async def request(self, method: str, result: Any, **params: Any) -> Any: ...

    async def request_all(self, questions: Sequence[TypedCall]) -> list[Any]: ...


class LightClient:
    """Follows committees from the trusted one on, and checks proofs with them."""

    def __init__(self, source: ProofSource, trusted: Trusted) -> None:
        self._source = source
        self._first = trusted
        self._known: dict[Epoch, Trusted] = {trusted.committee.epoch: trusted}
        self._turn = trio.Lock()
        self._checked: tuple[FinalityProof, Header] | None = None
        """The last proof that was checked. Reads of the same state share it."""
        self.seen = Height(0)
        """Height of the newest proven block. A node that answers with an older one hides
        something."""

    @property
    def trusted(self) -> Trusted:
        """The newest known committee."""
        return self._known[max(self._known)]

    async def derive(
        self, project: Callable[[StateReader], T], height: Height | None = None
    ) -> tuple[T, Header]:
        """Run `project` on the state after one block. Returns the result and the block's header.

        Each record that `project` reads is proven. Raises as `read`.
        """
        state = _ProvenState(self, height)
        # In a thread, because `project` is not async, and has to wait for a proof at each read.
        answer = await trio.to_thread.run_sync(project, state)
        return answer, state.header

    async def read(self, key: bytes, height: Height | None = None) -> tuple[bytes | None, Header]:
        """The value at a state key, or None if there is none, and the header that proves it.

        Raises Invalid if the proof is wrong, Invalid(`checkpoint_needed`),
        Unavailable(`answer_stale`) if the state is older than one that was proven before, and the
        errors of the node.
        """
        seen = self.seen
        proof: StateProof = await self._source.request(
            "state.proof", StateProof, key=key.hex(), height=height
        )
        header = await self._verify(key, proof)
        if height is None:
            self._require_fresh(header, seen)
        else:
            _require_height(header, height)
        return proof.value, header

    async def accept(self, key: bytes, proof: StateProof) -> None:
        """Check a proof of the latest record at this key, whoever has sent it.

        Raises as `read`. So nobody can use a proof again after a newer one.
        """
        self._require_fresh(await self._verify(key, proof), self.seen)

    async def _verify(self, key: bytes, proof: StateProof) -> Header:
        if proof.key != key:
            raise Invalid(
                "proof_off_topic", "the node proved another key of the state", Trait.UNPROVEN
            )
        header = await self._check(proof.finality)
        check_value(header, proof)
        return header

    async def header(self, height: Height, *, seen: Height | None = None) -> Header:
        """Header of the final block at `height`.

        seen: if this is the node's latest block, the value of `self.seen` when the node was asked.

        Raises as `read`.
        """
        proof = await self._source.request("block.proof", FinalityProof, height=height)
        header = await self._check(proof)
        _require_height(header, height)
        if seen is not None:
            self._require_fresh(header, seen)
        return header

    async def _check(self, proof: FinalityProof) -> Header:
        """Check that the first header is final, and return it."""
        if self._checked is None or self._checked[0] != proof:
            if self._first.is_lasting:
                await self._skip_to(proof)
            committee = await self._committee(proof.certificate.ballot.epoch)
            header = check_finality(committee, self._first.chain_id, proof)
            self._checked = proof, header
        return self._checked[1]

    def _require_fresh(self, header: Header, seen: Height) -> None:
        """seen: the value of `self.seen` when the node was asked. Other tasks may have changed it
        since."""
        if header.height < seen:
            raise Unavailable(
                "answer_stale",
                f"the node is at height {header.height}, but {seen} was already final; try again",
                Trait.UNPROVEN,
            )
        self.seen = max(self.seen, header.height)

    async def _skip_to(self, proof: FinalityProof) -> None:
        """Learn the committee of a distant epoch in one step, if known validators have signed."""
        epoch, newest = proof.certificate.ballot.epoch, self.trusted
        if any(0 <= epoch - known <= HANDOVERS_MAX for known in self._known):
            return
        claimed, following = await self._source.request_all(
            [(Committee, "committee.get", {"epoch": epoch + n}) for n in range(2)]
        )
        proven = check_succession(replace(newest, committee=claimed), claimed, following, proof)
        if is_vouched(newest.committee, claimed, proof):
            self._remember(replace(proven, committee=claimed))

    async def _committee(self, epoch: Epoch) -> Committee:
        async with self._turn:
            first = min(self._known)
            if epoch < first:
                raise Invalid(
                    "committee_unproven",
                    f"epoch {epoch} is before the trusted epoch {first}",
                    Trait.UNPROVEN,
                )
            known = self._known[max(each for each in self._known if each <= epoch)]
            behind = epoch - known.committee.epoch
            require_recent(known)
            if behind > EPOCHS_WALK_MAX:
                raise Invalid(
                    "checkpoint_needed",
                    f"the known committee is {behind} epochs old; use a later checkpoint",
                )
            while known.committee.epoch < epoch:
                known = await self._follow(known, min(HANDOVERS_MAX, epoch - known.committee.epoch))
            return known.committee

    async def _follow(self, known: Trusted, count: int) -> Trusted:
        """Get the next `count` committees from the node and prove them. Returns the last one."""
        first = known.committee.epoch
        # The last block of an epoch is certified by the epoch's own committee.
        heights = [last_height(Epoch(first + n), known.epoch_blocks) for n in range(count)]
        committees: list[TypedCall] = [
            (Committee, "committee.get", {"epoch": first + n}) for n in range(count + 1)
        ]
        proofs: list[TypedCall] = [
            (FinalityProof, "block.proof", {"height": height}) for height in heights
        ]
        try:
            answers = await self._source.request_all(committees + proofs)
        except Unavailable as fault:
            if not fault.has(Trait.GONE):
                raise
            raise Unavailable(
                "height_pruned",
                f"no node knows the committee of epoch {first} any more; add an archive node "
                "(keep_blocks = 0), or use a later checkpoint",
                Trait.GONE,
            ) from None
        for claimed, following, proof in zip(
            answers[:count], answers[1 : count + 1], answers[count + 1 :], strict=True
        ):
            known = check_succession(known, claimed, following, proof)
            self._remember(known)
        return known

    def _remember(self, trusted: Trusted) -> None:
        self._known[trusted.committee.epoch] = trusted
        if len(self._known) > COMMITTEES_MAX:
            kept = {self._first.committee.epoch, max(self._known)}
            del self._known[next(epoch for epoch in self._known if epoch not in kept)]


class _ProvenState:
    """The state after one block. Each record is proven when it is read for the first time.

    It is read in a worker thread, while the event loop of the light client asks the node.
    """

    def __init__(self, light: LightClient, height: Height | None) -> None:
        self._light = light
        self._height = height
        self._header: Header | None = None
        self._values: dict[bytes, bytes | None] = {}

    @property
    def header(self) -> Header:
        """Header of the block. It is known after the first read."""
        return require(self._header, "every projection reads something")

    def get(self, key: bytes, /) -> bytes | None:
        if key not in self._values:
            at = self._height if self._header is None else self._header.height
            value, header = trio.from_thread.run(self._light.read, key, at)
            if self._header not in (None, header):
                raise Invalid(
                    "proof_off_topic",
                    f"two blocks at height {at} were proven final",
                    Trait.UNPROVEN,
                )
            self._values[key], self._header = value, header
        return self._values[key]


def require_recent(trusted: Trusted) -> None:
    """Raises Invalid(`checkpoint_needed`)."""
    age_ms = int(time.time() * 1000) - trusted.timestamp_ms
    if age_ms > TRUSTING_MS and not trusted.is_lasting:
        raise Invalid(
            "checkpoint_needed",
            f"the committee of epoch {trusted.committee.epoch} is "
            f"{age_ms // 86_400_000} days old, but trusted for only {TRUSTING_MS // 86_400_000}; "
            "use a later checkpoint, or correct the clock of this machine",
        )


async def checked_anywhere[T](read: Callable[[], Awaitable[T]], nodes: Nodes) -> T:
    """Call `read`. If a node cannot prove its answer, try the next one.

    Raises the error of the last node.
    """
    for _ in range(nodes.count - 1):
        try:
            return await read()
        except AiosError as fault:
            if not fault.has(Trait.UNPROVEN):
                raise
        nodes.leave()
    return await read()


def _require_height(header: Header, height: Height) -> None:
    if header.height != height:
        why = f"the node proved height {header.height}, not {height}"
        raise Invalid("proof_off_topic", why, Trait.UNPROVEN)
