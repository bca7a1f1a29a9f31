"""Has parts calculated by a child, so that the process with the key parses no rows and no model."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from compute.contributor.piped_child import PipedChild
from p2p_aios.codec import schema
from p2p_aios.errors import Unavailable
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.types.batches import PART_BYTES_MAX, BatchArguments
from p2p_aios.types.gateway import Failure, error_of
from p2p_aios.types.pretrained import NONE_ALLOWED, AllowedBases

if TYPE_CHECKING:
    from compute.contributor.standalone.own_cluster import OwnCluster

THREAD_VARIABLES: Final = (*ONE_THREAD, "NUMBA_NUM_THREADS")


@dataclass(frozen=True, slots=True)
class BatchConsent:
    """How an owner lets batch jobs run."""

    bases: AllowedBases = NONE_ALLOWED
    """Models without a pretrained base need no entry."""
    threads: int | None = None
    """By default one. On the owner's cluster it limits the actors, by default one for each CPU."""


class BatchProcess:
    """The child starts with the first part, and keeps its model. For one thread at a time."""

    def __init__(self, consent: BatchConsent) -> None:
        self._consent = consent
        self.cluster: OwnCluster | None = None
        self._child: PipedChild | None = None

    def answer(self, arguments: BatchArguments, inputs: Sequence[bytes]) -> bytes:
        """The output of a part. Raises Unavailable(`job_failed`), and as `answer_rows`,
        `decode_rows`, `encode_results`, `RowActors.share` and `check_overtime`."""
        try:
            child = self._child or self._start()
            child.pipe.send((arguments, inputs))
            failure, output = child.receive(PART_BYTES_MAX), child.receive(PART_BYTES_MAX)
        except (OSError, EOFError):
            self.close()
            why = "the process that calculates batches has ended, perhaps for lack of memory"
            raise Unavailable("job_failed", why) from None
        except BaseException:
            self.close()
            raise
        if failure:
            raise error_of(schema.decode(Failure, failure))
        return output

    def close(self) -> None:
        """Also ends its actors."""
        child, self._child = self._child, None
        if child is not None:
            child.kill()

    def _start(self) -> PipedChild:
        threads = dict.fromkeys(THREAD_VARIABLES, str(self._consent.threads or 1))
        self._child = child = PipedChild("compute.contributor.batches.child", **threads)
        child.pipe.send((self._consent, self.cluster))
        return child
