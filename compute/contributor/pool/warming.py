"""Warms a worker up before it registers, so that no part spends its window on that.

After an installation, compiling the kernels takes about a minute of a core. Later it takes a few
seconds to start the processes, and to load the libraries and the stored kernels.
"""

from importlib import import_module
from types import SimpleNamespace

from compute.contributor.pool.actors import ActorPool, PartRun, WorkKind
from p2p_aios.errors import AiosError


def warm_machines(pool: ActorPool, *, runs_graphs: bool = False) -> None:
    """Warm an actor on each machine. It waits only for the first, because others may be off.

    Raises as `ActorPool.wait`, and what the last actor raises if all fail.
    """
    run = PartRun(WorkKind.BATCH, None, _warm_actor)
    with pool.running(run):
        actors = [actor for own in pool.cores if (actor := pool.find_actor(run, own))]
        calls = {pool.ask(actor, run, runs_graphs) for actor in actors}
        while calls:
            for answer in pool.wait(run):
                calls.remove(answer.call)
                if not isinstance(answer.value, AiosError):
                    return
                if not calls:
                    raise answer.value


def _warm_actor(runs_graphs: bool) -> None:
    """The other actors of its machine, also those of trainings, then find the kernels on disk."""
    from compute.engines import FORMATS, load_code
    from compute.exact.transformer.known import checked_kernels
    from compute.exact.transformer.known_steps import are_steps_right
    from compute.studies.registry import find_kind

    import_module("compute.batch.calculating")
    for entry in FORMATS.values():
        load_code(entry.code)
    checked_kernels()
    for type_name in ("F32", "BF16"):  # Other types are rarer, and add only seconds.
        are_steps_right(2, type_name)
    # Training jobs have the trees and linear models of studies.
    find_kind("train").rehearse(SimpleNamespace(model="auto"))
    if runs_graphs:
        from compute.exact.graph.known import checked_loops

        checked_loops()
