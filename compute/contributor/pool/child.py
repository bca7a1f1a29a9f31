"""The child of a `WorkPool`, and its only Ray driver. It calculates nothing by itself."""

from collections.abc import Sequence
from pathlib import Path
from threading import Lock
from typing import TYPE_CHECKING

from compute.cluster.joining import join_cluster
from compute.contributor.batches.activity import ActivityWriter
from compute.contributor.batches.kept_models import KeptModels
from compute.contributor.batches.sharing import share_part
from compute.contributor.pool.actors import ActorPool, PoolMachines
from compute.contributor.pool.own_machine import OwnMachine
from compute.contributor.pool.pipes import serve_calls
from compute.contributor.pool.process import BatchConsent, JoinedMachine
from compute.contributor.pool.warming import warm_machines
from compute.contributor.trainings.placing import TrainingPlacer
from compute.contributor.trainings.store import TrainingStore
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.storage.objects.part_keys import PartKey
from p2p_aios.types.engines import EnginePart
from p2p_aios.types.job_work import TrainingPart
from p2p_aios.types.trainings import is_training_part
from p2p_aios.units import Cid

if TYPE_CHECKING:
    from compute.contributor.standalone.own_cluster import OwnCluster


class PoolChild:
    """Has a method for each kind of work. Each also raises as `join_cluster`."""

    def __init__(
        self,
        consent: BatchConsent,
        cluster: "OwnCluster | None",
        machine: JoinedMachine | None,
        folder: Path,
        actor_module: str,
    ) -> None:
        self._consent, self._cluster, self._machine = consent, cluster, machine
        self._activity, self._joining = ActivityWriter(folder), Lock()
        self._trainings = TrainingPlacer(TrainingStore(folder), consent.bases)
        self._actor_module = actor_module
        self._models = KeptModels()
        self._pool: ActorPool | None = None

    def warm_up(self) -> None:
        warm_machines(self._open_pool(), runs_graphs=bool(self._consent.bases.brought_mib))

    def answer(
        self, part: EnginePart, inputs: Sequence[bytes], key: PartKey | None = None
    ) -> bytes:
        if key is not None and is_training_part(part):
            return self._trainings.answer(self._open_pool(), part, inputs, key)
        if part.spec.brought_mib:
            inputs = (inputs[0], *self._recall_model(part.spec.blobs, inputs[1:]))
        consent = self._consent
        return share_part(self._open_pool(), part, inputs, consent.bases, key, consent.draft)

    def train(self, part: TrainingPart) -> None:
        self._trainings.calculate(self._open_pool(), part)

    def end_trainings(self) -> None:
        self._trainings.rest(self._open_pool())

    def _recall_model(self, cids: tuple[Cid, ...], given: Sequence[bytes]) -> list[bytes]:
        """Raises Unavailable(`blob_missing`) if it is neither given nor kept."""
        kept = self._models.blobs_of(cids)
        for cid, blob in zip(cids, given, strict=False):
            kept.setdefault(cid, blob)
        if not all(cid in kept for cid in cids):
            raise Unavailable("blob_missing", "ask again, with the part's model", Trait.GONE)
        return [kept[cid] for cid in cids]

    def _open_pool(self) -> ActorPool:
        with self._joining:
            self._pool = self._pool or ActorPool(self._find_machines(), self._activity)
            return self._pool

    def _find_machines(self) -> PoolMachines:
        cluster, machine = self._cluster, self._machine
        if cluster is None:
            return OwnMachine(self._consent.threads or 1, self._actor_module)
        join_cluster(cluster.address, cluster.token_file, machine.node_ip if machine else None)
        from compute.contributor.pool.ray_machines import RayMachines

        return RayMachines(self._consent.threads, machine.contributor if machine else None)


if __name__ == "__main__":
    serve_calls(PoolChild)
