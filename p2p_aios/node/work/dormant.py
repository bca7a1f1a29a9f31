"""The duties of a validator to measure dormant bitcoin, and to report it (`ledger.oracle`).

A node without bitcoin data does not have these duties. Its validator abstains, and loses nothing.
"""

import json
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import ClassVar, Final

from p2p_aios.bitcoin.order import ReportOrder
from p2p_aios.crypto.hashing import signing_digest
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.ledger.activation.records import read_parameters
from p2p_aios.ledger.oracle.records import (
    NAME,
    ORACLE,
    Oracle,
    OracleParameters,
    OraclePhase,
    Reporter,
)
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.node.config import BitcoinSection
from p2p_aios.node.work.kinds import DutyKind, Kinds, Seen, Source, Tools
from p2p_aios.system.children import ask_child, python_command
from p2p_aios.types.oracle import DormantReport, ReportDormant, SealDormant, dormant_seal
from p2p_aios.units import Amount, Epoch, Hash

FREE: Final = Amount(0)
SCAN_REST_S_MAX: Final = 300.0
"""An attempt starts a process that may read all headers. The operator may need hours to make the
snapshot."""


@dataclass(frozen=True, slots=True)
class SealDormantDuty:
    """Scan bitcoin, and seal the report."""

    opened: Epoch
    worker: ClassVar[None] = None


@dataclass(frozen=True, slots=True)
class ReportDormantDuty:
    """Publish the report."""

    opened: Epoch
    worker: ClassVar[None] = None


def _own(seen: Seen[Oracle], phase: OraclePhase) -> list[Reporter]:
    """The validator's own entry, if the oracle is in this phase."""
    reporters = seen.record.reporters if seen.record.phase is phase else ()
    return [each for each in reporters if each.validator == seen.validator]


def _find_seal(seen: Seen[Oracle]) -> list[SealDormantDuty]:
    own = _own(seen, OraclePhase.SEALING)
    return [SealDormantDuty(seen.record.opened) for each in own if each.seal is None]


def _find_report(seen: Seen[Oracle]) -> list[ReportDormantDuty]:
    own = _own(seen, OraclePhase.REPORTING)
    due = [each for each in own if each.seal is not None and each.report is None]
    return [ReportDormantDuty(seen.record.opened) for _ in due]


def _list_oracle(reader: StateReader) -> Iterator[tuple[bytes, Oracle]]:
    oracle = State(reader).get(ORACLE)
    if oracle is not None:
        yield b"", oracle


OPEN_ORACLE: Final = Source(ORACLE, _list_oracle)


@dataclass(frozen=True, slots=True)
class BitcoinWork:
    """Measures dormant bitcoin with the data of one operator."""

    section: BitcoinSection
    folder: Path
    """For unfinished scans."""

    def kinds(self) -> Kinds:
        """The duties of a node with bitcoin data."""
        return (
            DutyKind(
                SealDormantDuty,
                "scan",
                OPEN_ORACLE,
                _find_seal,
                self._seal,
                needs_gateway=False,
                rest_s_max=SCAN_REST_S_MAX,
            ),
            DutyKind(
                ReportDormantDuty,
                "report",
                OPEN_ORACLE,
                _find_report,
                self._report,
                needs_gateway=False,
            ),
        )

    async def _seal(self, tools: Tools, duty: SealDormantDuty) -> Hash:
        report = await self._measure(tools)
        where = tools.chain.chain_id, duty.opened, tools.key.address
        seal = dormant_seal(*where, report, _salt(tools, duty.opened))
        return await tools.transactions.submit_own(tools.key, SealDormant(duty.opened, seal), FREE)

    async def _report(self, tools: Tools, duty: ReportDormantDuty) -> Hash:
        # The report was found before, so this takes no time.
        report = await self._measure(tools)
        action = ReportDormant(duty.opened, report, _salt(tools, duty.opened))
        return await tools.transactions.submit_own(tools.key, action, FREE)

    async def _measure(self, tools: Tools) -> DormantReport:
        """Raises as `find_report`, and Unavailable(`scan_process_ended`)."""
        with tools.chain.state() as reader:
            state = State(reader)
            parameters = read_parameters(state, NAME, OracleParameters)
            date_s = parameters.date_s(state.require(ORACLE).update)
        section = self.section
        order = ReportOrder(
            date_s,
            parameters.depth_blocks,
            str(self.folder),
            str(section.snapshots),
            str(section.blocks or ""),
            section.core or "",
            str(section.cookie or ""),
            network=section.network or "",
        )
        command = python_command("p2p_aios.bitcoin.reporter", json.dumps(asdict(order)))
        if (answer := await ask_child(command)) is None:
            raise Unavailable("scan_process_ended", "the scan of bitcoin was ended", Trait.AGAIN)
        found = answer["report"]
        block = Hash(bytes.fromhex(found["block_hash"])[::-1])
        return DormantReport(found["height"], block, found["dormant_sat"])


def _salt(tools: Tools, opened: Epoch) -> Hash:
    """Only this validator can know it, and it is the same after a restart."""
    where = opened.to_bytes(8, "big")
    return signing_digest("dormant-salt", tools.chain.chain_id, tools.key.secret + where)
