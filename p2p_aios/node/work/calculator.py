"""Where a validator calculates: the results of learning rounds, and the jobs that it audits.

It uses its Ray cluster if it has one, and if that works. Otherwise it uses a gateway without Ray,
which is started when the first work comes. Both run the same code, and give the same bytes.
"""

import logging
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TypeVar

import trio

from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.node.work.gateway import CALL_S, Gateway, GatewayConfig, Inputs
from p2p_aios.types.gateway import Answered, WorkAnswer, WorkRequest
from p2p_aios.types.learning_work import JudgeRound

A = TypeVar("A", bound=WorkAnswer)

log = logging.getLogger(__name__)


@asynccontextmanager
async def open_calculator(ray: Gateway, local: GatewayConfig) -> AsyncIterator["Calculator"]:
    """local: of the gateway without Ray. If it was started, it is killed at the end."""
    calculator = Calculator(ray, Gateway(local))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(calculator.run)
        try:
            yield calculator
        finally:
            nursery.cancel_scope.cancel()


class Calculator:
    """Passes each call to one of two gateways. Either may be without configuration."""

    def __init__(self, ray: Gateway, local: Gateway) -> None:
        self._ray = ray
        self.local = local
        self._needed = trio.Event()
        self._is_ray_missed = False
        self.unscored: Counter[str] = Counter()
        """How often a task could not be scored, by the code of the error."""

    async def run(self) -> None:
        """Keep the gateway without Ray running, from its first use on, until cancelled."""
        await self._needed.wait()
        await self.local.supervise()

    def prepare(self) -> None:
        """Work will come soon."""
        if not self._ray.status().is_up:
            self._needed.set()

    async def store(self, inputs: Inputs) -> None:
        """Send blobs ahead to the gateway that will probably need them. Raises as `ask`."""
        self.prepare()
        for gateway in (self._ray, self.local):
            if gateway.status().is_up:
                await gateway.store(inputs)
                return

    async def ask(
        self,
        request: WorkRequest,
        expected: type[A],
        inputs: Inputs | None = None,
        timeout_s: float = CALL_S,
    ) -> Answered[A]:
        """As `Gateway.ask`, for a request that the gateway answers itself."""
        try:
            return await self._ask_either(request, expected, inputs, timeout_s)
        except Invalid as refusal:
            if _ends_task(request, refusal):
                self.unscored.update([refusal.code])
            raise

    async def _ask_either(
        self, request: WorkRequest, expected: type[A], inputs: Inputs | None, timeout_s: float
    ) -> Answered[A]:
        if not self._ray.is_configured:
            return await self._ask_local(request, expected, inputs, timeout_s)
        deadline = trio.current_time() + timeout_s
        try:
            answered = await self._ray.ask(request, expected, inputs, timeout_s=timeout_s)
        except Unavailable as failure:
            # A blob that nobody serves, or work that is too long or too large, is no fault of Ray.
            is_late = trio.current_time() >= deadline
            is_hopeless = is_late or failure.has(Trait.UNSERVED, Trait.FULL)
            if is_hopeless or not self.local.is_configured:
                raise
            self._note_ray(failure)
        else:
            self._note_ray(None)
            return answered
        try:
            return await self._ask_local(request, expected, inputs, timeout_s)
        except Invalid as refusal:
            if not _ends_task(request, refusal):
                raise
            # Ray may run in a Python that has the task's module.
            why = f"Ray does not work, and without it the task cannot be scored: {refusal}"
            log.warning("%s", why)
            raise Unavailable("gateway_down", why) from None

    async def _ask_local(
        self, request: WorkRequest, expected: type[A], inputs: Inputs | None, timeout_s: float
    ) -> Answered[A]:
        self._needed.set()
        with trio.move_on_after(CALL_S if self.local.is_configured else 0):
            await self.local.wait_up()
        return await self.local.ask(request, expected, inputs, timeout_s=timeout_s)

    def _note_ray(self, failure: Unavailable | None) -> None:
        """Log each change once."""
        if failure is not None and not self._is_ray_missed:
            log.warning("Ray does not work, so a child process judges: %s", failure)
        elif failure is None and self._is_ray_missed:
            log.info("Ray judges again")
        self._is_ray_missed = failure is not None


def _ends_task(request: WorkRequest, refusal: Invalid) -> bool:
    return isinstance(request, JudgeRound) and refusal.has(Trait.UNFIT)
