"""Work that takes no time: a result is one byte, and a state is the list of its steps.

Nothing is encrypted. An output begins with the id of its job, and is unreadable without that.
"""

from collections.abc import Mapping
from random import Random

from p2p_aios.codec.cid import cid_of
from p2p_aios.types.engines import EngineId, EngineSpec
from p2p_aios.types.trainings import TRAINING_ENGINE
from p2p_aios.units import Hash

ENGINE = EngineId("count/abacus", 1, 1)
BATCH_SPEC = EngineSpec(ENGINE, b"", (cid_of(b"model"),))
TRAINING_SPEC = EngineSpec(TRAINING_ENGINE, b"", (cid_of(b"rows"),))
NODE = "/ip4/127.0.0.1/tcp/9645/p2p/16Uiu2HAm"
STEP, POISON, FAILURE = b"+", b"!", b"?"
"""A right step; a false one that looks right, but cannot be continued; the step after that."""


def right_results(number: int, rows: int) -> bytes:
    """Small letters, which differ from part to part. Lies are capitals."""
    return bytes(ord("a") + (5 * number + row) % 26 for row in range(rows))


def first_state(trial: int, parts: int) -> bytes:
    return b"%d%d" % (trial, parts)


def is_state(results: bytes) -> bool:
    return results[:1].isdigit()


def next_state(state: bytes) -> bytes:
    return state + (FAILURE if state.endswith(POISON) else STEP)


def is_last(state: bytes) -> bool:
    return is_failure(state) or len(state) - 2 == int(state[1:2])


def is_failure(state: bytes) -> bool:
    return state.endswith(FAILURE)


def write_output(job: Hash, results: bytes, assignment: int) -> bytes:
    return job + bytes([assignment]) + results


def read_output(job: Hash, output: bytes) -> bytes | None:
    """None if it is garbage."""
    return output[len(job) + 1 :] if output.startswith(job) else None


def check_rows(
    right: bytes, copies: Mapping[Hash, bytes], sample_rows: int, random: Random
) -> tuple[dict[Hash, int], int]:
    """Repeat a sample and all rows that differ. Returns a false row by copy, and their number."""
    rows = set(random.sample(range(len(right)), sample_rows))
    rows |= {row for row in range(len(right)) if len({it[row] for it in copies.values()}) > 1}
    wrong: dict[Hash, int] = {}
    for row in sorted(rows):
        for job, results in copies.items():
            if results[row] != right[row]:
                wrong.setdefault(job, row)
    return wrong, len(rows)


def check_states(
    right: bytes, copies: Mapping[Hash, bytes], sample_rows: int
) -> tuple[dict[Hash, int], int]:
    """As `check_rows`. A state is taken on trust if two agree on it, and it is no failure."""
    first, *others = copies.values()
    if others and {*others} == {first} and not sample_rows and not is_failure(first):
        return {}, 0
    return {job: 0 for job, state in copies.items() if state != right}, 1
