"""`aios node run` on a slow disk: it votes on time, but its clients see each final block late."""

import sys
import time

from p2p_aios.cli.main import main
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.snapshot import FinalizedBatch

LAG_S = 0.2
prompt = ChainStore.commit


def commit(self: ChainStore, batch: FinalizedBatch) -> None:
    time.sleep(LAG_S)
    prompt(self, batch)


if __name__ == "__main__":
    ChainStore.commit = commit  # type: ignore[method-assign]
    sys.exit(main())
