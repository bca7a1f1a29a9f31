"""`python -m compute.cluster.afresh`: does one computation in a process of its own, and ends.

That process has new hash seeds and addresses, nothing in its caches, and weights of its own. So it
shows whether a result follows from the inputs alone (`p2p_aios.node.work.confirming`).
"""

import os
import pickle
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from compute.cluster.computing import Compute, ComputingActor, no_result, open_result, pack_order
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.system.children import public_environment, python_command
from p2p_aios.system.copies.folder import forbid_copies
from p2p_aios.system.process import ONE_THREAD, collect_rarely
from p2p_aios.types.gateway import Answered, WorkRequest

WATCH_S: Final = 1.0


@dataclass(frozen=True, slots=True)
class FreshWork:
    """A `Compute` that has `work` done by a new child of the calling process."""

    work: Compute
    timeout_s: float

    def __call__(self, request: WorkRequest, inputs: Sequence[bytes]) -> Answered[Any]:
        """Raises what `work` raises, and Unavailable: `compute_timeout`, `compute_failed`."""
        order, end_s = pack_order(self.work, request), time.monotonic() + self.timeout_s
        try:
            return self._ask_child(order, inputs, end_s)
        except Unavailable as fault:
            if not fault.has(Trait.FULL):
                raise
        # A cheat must not escape because its model fits into this machine only once.
        from compute.batch.calculating import without_models

        with without_models():
            return self._ask_child(order, inputs, end_s)

    def _ask_child(self, order: bytes, inputs: Sequence[bytes], end_s: float) -> Answered[Any]:
        with subprocess.Popen(
            python_command(__name__, os.getpid()),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=ONE_THREAD | public_environment() | {"PYTHONHASHSEED": "random"},
        ) as child:
            assert child.stdin is not None
            try:
                with suppress(BrokenPipeError):
                    pickle.dump((order, *inputs), child.stdin, pickle.HIGHEST_PROTOCOL)
                result, _ = child.communicate(timeout=end_s - time.monotonic())
            except subprocess.TimeoutExpired:
                raise no_result(self.timeout_s) from None
            finally:
                child.kill()
        if child.returncode != 0:
            why = f"a fresh process ended with status {child.returncode}, perhaps without memory"
            raise Unavailable("compute_failed", why, Trait.FULL)
        return open_result(result)


def main(parent: int) -> None:
    collect_rarely()
    forbid_copies()
    threading.Thread(target=_end_with, args=(parent,), daemon=True).start()
    with open(os.dup(1), "wb") as result:
        os.dup2(2, 1)  # Whatever a library prints goes to the log.
        result.write(ComputingActor().compute(*pickle.load(sys.stdin.buffer)))


def _end_with(parent: int) -> None:
    while os.getppid() == parent:
        time.sleep(WATCH_S)
    os._exit(1)


if __name__ == "__main__":
    main(int(sys.argv[1]))
