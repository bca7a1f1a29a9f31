"""Drives the real ledger with a thousand simulated workers, for confidential and for public parts.

The chain's time is counted in blocks, so `parts_per_s` and `busy_cores` do not depend on the
machine. `cpu_parts_per_s` says whether one core of it would keep up, as a validator.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

import numpy as np
from numpy.typing import NDArray

from compute.contributor.offering import BATCH_CAPACITY
from compute.contributor.registration import WorkerOffer
from compute.engines import list_engines
from compute.sdk.batches import BatchTerms, Confidentiality
from compute.sdk.buying.division import divide_rows
from compute.sdk.buying.prices import JobTariff
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.ledger.compute.parts import encode_part, part_of
from p2p_aios.ledger.compute.queries import GetOffers, get_offers
from p2p_aios.ledger.compute.records import JOBS
from p2p_aios.types.compute import JobKind, RegisterWorker, SubmitJob
from p2p_aios.types.confidential import WorkerContact
from p2p_aios.types.engines import EnginePart, EngineSpec
from p2p_aios.types.pretrained import AcceptedBases, PretrainedBase
from p2p_aios.units import ZERO_HASH
from testnet.lab.bench import Measured
from testnet.lab.bench.batch.crowd import BLOCK_S, CORES, NODE, Crowd, UsualPart
from testnet.lab.bench.batch.timed_validator import PARAMS, PHASES, TimedValidator, open_validator

WORKERS: Final = 1000
BUYERS: Final = 1000
"""Each checks its samples with one core."""
WARMING_BLOCKS: Final = 28
MEASURED_BLOCKS: Final = 20
_FILE_ROWS: Final = 500_000


@dataclass(frozen=True, slots=True)
class EqualRows:
    """A large file, with the figures of its task. So the benchmark needs no model."""

    task: str
    model: str
    parameters: int
    rows_max: int
    result_bytes: int
    estimated_s: float
    """For one row, as its buyer estimates."""
    measured_s: float
    """What a core of an AMD EPYC takes, by `aios bench transformer`."""

    @property
    def spec(self) -> EngineSpec:
        engine = next(it for it in list_engines() if it.name == f"{self.task}/transformers")
        base = PretrainedBase(f"{self.model}@{40 * '0'}", ZERO_HASH, self.parameters)
        return EngineSpec(engine, base=base)

    def estimates(self) -> Iterator[tuple[NDArray[np.int64], NDArray[np.float64]]]:
        yield np.full(_FILE_ROWS, self.result_bytes), np.full(_FILE_ROWS, self.estimated_s)


WORKS: Final = (
    EqualRows(
        "chat",
        "HuggingFaceTB/SmolLM2-135M-Instruct",
        parameters=134_515_008,
        rows_max=1024,
        result_bytes=8352,
        estimated_s=3.03,
        measured_s=2.6,
    ),
    EqualRows(
        "embed",
        "sentence-transformers/all-MiniLM-L6-v2",
        parameters=22_565_376,
        rows_max=16_384,
        result_bytes=1616,
        estimated_s=0.0107,
        measured_s=0.004,
    ),
)
"""Answers of 128 tokens to questions of 200 bytes, and vectors for texts of 60 bytes."""


async def measure_scale(validators: int, report: Callable[[str], None]) -> Measured:
    """Run each work on a new chain with confidential parts, and on another with public ones."""
    figures: dict[str, float] = {}
    peers: dict[str, float] = {}
    for rows in WORKS:
        for into, title, terms in (
            (figures, rows.task, BatchTerms(confidential=Confidentiality())),
            (peers, f"public_{rows.task}", BatchTerms(confidential=False)),
        ):
            measured = await _run(validators, rows, terms)
            report(f"{title}: {measured['parts_per_s']:.0f} parts a second")
            into.update({f"{title}_{figure}": value for figure, value in measured.items()})
    return figures, peers


async def _run(seats: int, rows: EqualRows, terms: BatchTerms) -> dict[str, float]:
    workers, buyers = ([generate_key() for _ in range(count)] for count in (WORKERS, BUYERS))
    async with open_validator(seats, workers + buyers) as validator:
        await _register(validator, workers)
        usual = _plan_part(validator, rows, terms)
        crowd = Crowd(validator, workers, buyers, usual)
        for blocks in (WARMING_BLOCKS, MEASURED_BLOCKS):
            before, paid_before = dict(validator.spent), len(crowd.paid)
            for _ in range(blocks):
                crowd.act()
                crowd.follow(await validator.make_block())
        with validator.chain.state() as state:
            key = JOBS.prefix + crowd.paid[-1]
            state_bytes = len(key) + len(state.get(key) or b"")
    parts = len(crowd.paid) - paid_before
    each = {name: (total - before[name]) / parts for name, total in validator.spent.items()}
    parts_per_s, cpu_ms = parts / (MEASURED_BLOCKS * BLOCK_S), sum(each[it] for it in PHASES)
    return {
        "parts_per_s": parts_per_s,
        "cpu_parts_per_s": 1000 / cpu_ms,
        "busy_cores": parts_per_s * usual.work_s,
        "block_execute_ms": each["execute_ms"] * parts / MEASURED_BLOCKS,
        "part_rows": part_of(usual.order).rows,
        "part_work_s": usual.work_s,
        "part_cpu_ms": cpu_ms,
        **{f"part_{name}": value for name, value in each.items()},
        "part_state_bytes": state_bytes,
    }


async def _register(validator: TimedValidator, workers: Sequence[KeyPair]) -> None:
    """With the bond and the places that a worker on its own Ray has by default."""
    home, bond = validator.committee[0].address, PARAMS.worker_bond_min
    places = WorkerOffer(home, BATCH_CAPACITY, cores=CORES, may_grow=True).choose_capacity(bond)
    offer = RegisterWorker(home, places, (JobKind.BATCH,), bond, cores=CORES, arithmetic=2)
    offer = replace(offer, batches=AcceptedBases((ZERO_HASH,)), engines=list_engines())
    for key in workers:
        validator.send(key, replace(offer, contact=WorkerContact(key.public_key, NODE)))
    while validator.waiting.total():
        await validator.make_block()


def _plan_part(validator: TimedValidator, rows: EqualRows, terms: BatchTerms) -> UsualPart:
    """Choose its rows, price and window with the code of the real buyer."""
    spec, asked = rows.spec, GetOffers(rows.spec.base)
    with validator.chain.state() as state:
        offers = get_offers.require(get_offers.answer(state, PARAMS, asked), asked).workers
    part = divide_rows(rows, offers, terms)[0]
    tariff = JobTariff(PARAMS, validator.chain.genesis.chapters)
    arguments = encode_part(EnginePart(spec, part.rows, ZERO_HASH, 0))
    window = tariff.usual_window(spec.base, part.work_ms)
    order = SubmitJob(JobKind.BATCH, (), arguments, terms.payment(part), window)
    order = replace(order, payment=tariff.usual_payment(order, offers[0].cover))
    return UsualPart(order, part.rows * rows.measured_s, bool(terms.confidential))
