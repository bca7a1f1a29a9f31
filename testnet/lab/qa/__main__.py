"""The first process in the namespaces of a trial: `python -m testnet.lab.qa ORDER`.

It prints one JSON object on each line: its steps, and then its result or its refusal.
"""

import json
import os
import sys
import threading
from dataclasses import asdict
from pathlib import Path
from typing import Any

import trio

from p2p_aios.errors import AiosError, first_error, invariant
from p2p_aios.system.process import spare_collector
from p2p_aios.system.refusal import tell_refusal
from testnet.lab.qa.catalogue import TRIALS
from testnet.lab.qa.logs import VOTED_TWICE, find_forks, find_lines
from testnet.lab.qa.nodes import NO_EVIDENCE
from testnet.lab.qa.results import REACHES_END, TrialFindings, TrialOrder
from testnet.lab.qa.testbed import Testbed
from testnet.lab.qa.topology import NetworkRefused


def run_trial(order: TrialOrder) -> TrialFindings:
    """A trial that cannot go on has failed. Raises NetworkRefused."""
    testbed = Testbed(order, Path.cwd(), lambda step: _print(step=step))
    result, stopped = testbed.result, []
    try:
        trio.run(TRIALS[order.trial], testbed)
        testbed.require_services()
    except* NetworkRefused as group:
        raise first_error(group, NetworkRefused) from None
    except* (AiosError, OSError) as group:
        stopped = [str(first_error(group, AiosError, OSError))]
    logs = {each.log.stem: each.output() for each in testbed.services if each.log.exists()}
    result.check("all hosts have the same blocks", find_forks(logs))
    result.check(NO_EVIDENCE, find_lines(logs, VOTED_TWICE))
    result.check("no program logs a traceback", find_lines(logs, "Traceback (most recent"))
    result.check(REACHES_END, stopped)
    return result


def _print(**line: Any) -> None:
    print(json.dumps(line), flush=True)


def _end_with_input() -> None:
    os.read(sys.stdin.fileno(), 1)
    os._exit(0)


if __name__ == "__main__":
    invariant(os.getpid() == 1, "a trial is started by `aios testnet qa`, in new namespaces")
    threading.Thread(target=_end_with_input, daemon=True).start()
    spare_collector()
    try:
        _print(result=asdict(run_trial(TrialOrder(**json.loads(sys.argv[1])))))
    except NetworkRefused as refusal:
        _print(refusal=tell_refusal(refusal))
