"""Who submits learns beforehand whether anybody would take it."""

from dataclasses import replace

import pytest

from p2p_aios.cli.shell.signing import is_willing
from p2p_aios.codec import cbor
from p2p_aios.ledger.compute.queries import view_worker
from p2p_aios.ledger.compute.records import Worker
from p2p_aios.ledger.compute.workers import trains_for
from p2p_aios.types.compute import JobKind, SubmitJob, Submitters
from p2p_aios.units import Amount
from tests.ledger.world import ALICE, BOB, VALIDATORS, WORKER_BOND, WORKERS, cid, make_task

TRAIN = SubmitJob(JobKind.TRAIN, (cid("base"),), cbor.encode([]), Amount(0), 9)
OTHERS = (WORKERS[0].address, ALICE.address, BOB.address)


@pytest.mark.parametrize("served", [None, (), (ALICE.address,)])
def test_the_warning_goes_by_the_ledgers_rule(served: Submitters) -> None:
    worker = Worker(
        WORKERS[0].address, VALIDATORS[0].address, 1, (JobKind.TRAIN,), 0, 0, WORKER_BOND, served
    )
    view = view_worker(worker)
    for submitter in OTHERS:
        assert is_willing(view, submitter, make_task()) == (
            served is None or submitter in trains_for(worker)
        )
        assert is_willing(view, submitter, TRAIN) == (submitter in trains_for(worker))
        assert not is_willing(view, submitter, replace(TRAIN, kind=JobKind.EVALUATE))
