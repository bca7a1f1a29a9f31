"""The two duties of a member of a jury (`ledger.jury`): seal a finding, and then publish it."""

from collections.abc import Awaitable, Callable
from dataclasses import astuple, dataclass
from typing import Any, Final, Protocol

from p2p_aios.ledger.jury import Jury, answer_seal, jury_weights
from p2p_aios.ledger.state import State
from p2p_aios.node.work.kinds import DutyKind, Seen, Source, Tools, seal_salt
from p2p_aios.node.work.panel import FREE
from p2p_aios.types.action import Action
from p2p_aios.units import Hash

REST_S_MAX: Final = 16.0
"""If nobody has the blobs of a case, every member keeps asking until its time is over."""


class JuryCase(Protocol):
    @property
    def id(self) -> Hash: ...

    @property
    def is_open(self) -> bool: ...

    @property
    def jury(self) -> Jury: ...


@dataclass(frozen=True, slots=True)
class JuryWork[C: JuryCase]:
    """For one kind of case. A duty has one field: the id of its case."""

    source: Source[C]
    calculate: Callable[[Tools, Hash], Awaitable[object]]
    """The finding. After a restart, it is calculated again, and is the same."""
    seal: Callable[[Hash, Hash], Action]
    report: Callable[[Hash, Any, Hash], Action]

    def sealing(self, duty: type[Any], name: str) -> DutyKind[Any, C]:
        def find(seen: Seen[C]) -> list[Any]:
            case, jury = seen.record, seen.record.jury
            is_unsealed = jury.unsealed is None and jury.juror(seen.validator).seal is None
            return [duty(case.id)] if case.is_open and is_unsealed and _is_member(seen) else []

        return DutyKind(duty, name, self.source, find, self._seal, False, REST_S_MAX)

    def publishing(self, duty: type[Any], name: str) -> DutyKind[Any, C]:
        def find(seen: Seen[C]) -> list[Any]:
            case, juror = seen.record, seen.record.jury.juror(seen.validator)
            # Who has sealed its finding is also paid for it after the verdict.
            is_wanted = case.is_open or juror.seal is not None
            is_due = is_wanted and case.jury.unsealed is not None and juror.answer is None
            return [duty(case.id)] if is_due and _is_member(seen) else []

        return DutyKind(duty, name, self.source, find, self._publish, needs_gateway=False)

    async def _seal(self, tools: Tools, duty: Any) -> Hash:
        id, finding, salt = await self._find(tools, duty)
        seal = answer_seal(tools.chain.chain_id, id, tools.key.address, finding, salt)
        return await tools.transactions.submit_own(tools.key, self.seal(id, seal), FREE)

    async def _publish(self, tools: Tools, duty: Any) -> Hash:
        report = self.report(*await self._find(tools, duty))
        return await tools.transactions.submit_own(tools.key, report, FREE)

    async def _find(self, tools: Tools, duty: Any) -> tuple[Hash, object, Hash]:
        (id,) = astuple(duty)
        if (finding := tools.findings.find(id)) is None:
            tools.calculator.prepare()
            finding = await self.calculate(tools, id)
            tools.findings.keep(id, finding)
        return id, finding, seal_salt(tools.key, tools.chain.chain_id, id)


def _is_member[C: JuryCase](seen: Seen[C]) -> bool:
    return seen.validator in jury_weights(State(seen.state), seen.record.jury)
