"""What the submitter of a study with rounds does beside the request."""

from typing import Any, Final

import trio

from compute.studies.algorithm import Algorithm
from compute.studies.rounds.parcels import StartFile
from compute.studies.rounds.terms import count_node_bytes
from compute.studies.rounds.transfer import RoundSlot
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.progress import ProgressEvent, ProgressListener
from p2p_aios.sdk.client import Client
from p2p_aios.types.rounds import START_SLOT
from p2p_aios.types.studies import CancelStudy, StudyId

WAIT_S: Final = 600.0
"""So long a step waits for the other sites once a quorum has answered, unless the user says."""
LINE_S: Final = 5.0
PAUSES_S: Final = (0.5, 2.0, 10.0, 30.0)
"""Between the attempts to upload the first weights."""
CANCELLING_S: Final = 5.0


class TransferLines:
    """Tells how far a long transfer is. A short one stays silent."""

    def __init__(self, what: str, tell: ProgressListener) -> None:
        self._what, self._tell, self._told_s = what, tell, trio.current_time()

    def __call__(self, share: float) -> None:
        if trio.current_time() >= self._told_s + LINE_S:
            self._told_s = trio.current_time()
            self._tell(
                ProgressEvent("note", f"{self._what}: {100 * share:.0f} %", {"share": share})
            )


def check_quorum(algorithm: Algorithm[Any], sites: int, quorum: int, wait_s: float | None) -> None:
    """Raises Invalid(`wish_malformed`)."""
    if wait_s is not None and not quorum:
        raise Invalid("wish_malformed", "--wait needs --quorum")
    if quorum and algorithm.plan_rounds is None:
        why = "--quorum is for neural networks and Flower apps; other studies need all sites"
        raise Invalid("wish_malformed", why)
    if quorum and not 2 <= quorum < sites:
        why = f"--quorum must be at least 2, and less than the {sites} sites"
        raise Invalid("wish_malformed", why)


async def check_room(client: Client, start: StartFile, sites: int, quorum: int) -> None:
    """Each site asks its own node, too. Raises Invalid(`study_too_large`)."""
    needed = start.parcel.size + count_node_bytes(start.parcel.size, sites, quorum)
    if (free := (await client.round_store.room()).free_bytes) < needed:
        why = (
            f"with {sites} sites, the model needs {-(-needed >> 20):,} MiB on the node, which has "
        )
        raise Invalid("study_too_large", f"{why}{free >> 20:,} MiB free (store.round_quota_bytes)")


async def upload_start(
    client: Client, key: KeyPair, id: StudyId, start: StartFile, tell: ProgressListener
) -> None:
    """A node takes the weights only for a study that is on the chain. If they cannot be uploaded,
    the study is cancelled, because its sites would wait for them in vain."""
    slot = RoundSlot(client, id, START_SLOT, tell=TransferLines("uploading the weights", tell))
    try:
        for pause_s in PAUSES_S:
            try:
                return await slot.put_parcel(start.parcel, start.path)
            except Unavailable:
                await trio.sleep(pause_s)
        return await slot.put_parcel(start.parcel, start.path)
    except BaseException:
        text = (
            f"the weights were not uploaded; end the study with `aios study cancel {id.hex()[:12]}`"
        )
        with trio.CancelScope(deadline=trio.current_time() + CANCELLING_S, shield=True):
            try:
                await client.send(key, CancelStudy(id))
                text = "the weights were not uploaded, so the study is being cancelled"
            except AiosError:
                pass
        tell(ProgressEvent("note", text))
        raise
