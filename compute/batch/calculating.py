"""Joins a task and a model to an engine, and runs it for workers, validators and local runs."""

import logging
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import lru_cache
from pathlib import Path
from typing import Final
from weakref import WeakSet

from compute.answers.api import ModelUse, OpenedModel, load_spec, open_model
from compute.batch.concealing import is_concealing
from compute.batch.parts import RowResult
from compute.batch.task import RowTask, one_for_each
from compute.engines import find_format, find_task, load_code, require_engine
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.compute.windows import is_large
from p2p_aios.system.memory import release_memory, require_memory
from p2p_aios.types.brought import count_brought_mib
from p2p_aios.types.engines import EngineSpec, check_opt_in
from p2p_aios.types.pretrained import AllowedBases

LOADED_MAX: Final = 2
"""Models that a process keeps. Only one large model has its weights."""
_TURN: Final = threading.Lock()
_LARGE_TURN: Final = threading.Lock()
"""A row of a large model takes minutes, for which no other audit can wait."""
_WITH_WEIGHTS: Final = WeakSet[RowTask]()
_LARGE_WITH_WEIGHTS: Final = WeakSet[RowTask]()
_LESS_MEMORY: Final = "stop other programs, or use a smaller model"
_DEFECTS: Final = (
    ArithmeticError,
    AssertionError,
    AttributeError,
    LookupError,
    NameError,
    TypeError,
    ValueError,
)
log = logging.getLogger(__name__)


def choose_model(
    task: str,
    name: str | Path,
    on_progress: Callable[[str, float], None] = lambda _step, _share: None,
    size_max: int | None = None,
) -> RowTask:
    """Open the model that a user names, for the newest version of a task.

    size_max: the most parameters to download. Raises as `find_task` and `open_model`.
    """
    entry = find_task(task)
    model = open_model(str(name), ModelUse(entry.skill, on_progress, size_max))
    return make_task(task, entry.version, model)


def make_task(name: str, version: int, model: OpenedModel) -> RowTask:
    """Give a task its model. Raises Invalid(`pretrained_misfit`), and as `find_task`."""
    format = find_format(model.format)
    if not (format.takes_other_tasks or name in format.own_tasks):
        raise Invalid("pretrained_misfit", f"the format {model.format} has no task {name}")
    code = format.own_tasks.get(name) or find_task(name).code
    task: RowTask = load_code(code)(name, version, model)
    return task


@lru_cache(LOADED_MAX)
def open_engine(
    spec: EngineSpec, blobs: tuple[bytes, ...], allowed: AllowedBases | None
) -> RowTask:
    """Open the engine of a part. It may download a base, but does not load its weights.

    blobs: those of `spec.blobs`. Raises Invalid(`job_inputs`) for a false size, and as
    `require_engine`, `check_opt_in` and `load_spec`.
    """
    require_engine(spec.engine)
    if allowed is not None:
        check_opt_in(spec, allowed)
        if spec.brought_mib != count_brought_mib(spec.engine.format, blobs):
            raise Invalid("job_inputs", "the model has another size than its order says")
    with _naming_defects(spec):
        model = load_spec(spec, blobs, allowed)
        return make_task(spec.engine.task, spec.engine.task_version, model)


def check_rows(
    spec: EngineSpec, blobs: Sequence[bytes], count: int, allowed: AllowedBases | None
) -> None:
    """Refuse a part with too many rows. Raises Invalid(`part_too_large`), and as `open_engine`."""
    if not open_engine(spec, tuple(blobs), allowed).takes_rows(count):
        raise Invalid("part_too_large", f"{count:,} such rows are too much work for one part")


def answer_rows(
    spec: EngineSpec,
    blobs: Sequence[bytes],
    rows: Sequence[bytes],
    allowed: AllowedBases | None,
    draft: str | None = None,
) -> Sequence[RowResult]:
    """Calculate rows. A bad one gets an error as its result. draft: as in `RowTask.offer_draft`.

    Raises Invalid only if this machine cannot run the model, and Unavailable as `open_engine` and
    `check_overtime`. Unavailable(`memory_exhausted`) has `Trait.UNFIT`, and is never a result.
    """
    task = open_engine(spec, tuple(blobs), allowed)
    with _LARGE_TURN if is_large(spec.base) else _TURN, _naming_defects(spec):
        task.offer_draft(draft)
        if is_large(spec.base):
            _load_alone(task)
        elif task not in _WITH_WEIGHTS:
            if spec.brought_mib:  # Loading copies its blobs, and unpacks them.
                require_memory(2 * spec.brought_mib << 20, "the model", _LESS_MEMORY)
            task.load()
            _WITH_WEIGHTS.add(task)
        return one_for_each(rows, task.answer(rows))


@contextmanager
def without_models() -> Iterator[None]:
    """Leave the memory of the kept models to another process. No large one loads meanwhile."""
    with _LARGE_TURN:
        _unload_large()
        open_engine.cache_clear()
        release_memory()
        yield


def _unload_large() -> None:
    while _LARGE_WITH_WEIGHTS:
        _LARGE_WITH_WEIGHTS.pop().unload()


def _load_alone(task: RowTask) -> None:
    if task in _LARGE_WITH_WEIGHTS:
        return
    _unload_large()
    require_memory(task.loading_bytes, task.title, _LESS_MEMORY)
    task.load()
    _LARGE_WITH_WEIGHTS.add(task)


@contextmanager
def _naming_defects(spec: EngineSpec) -> Iterator[None]:
    """A defect or a lack of memory would only repeat itself, so a worker hands the part back."""
    try:
        yield
    except MemoryError:
        why = "this machine has too little memory for the model with these rows"
        raise Unavailable("memory_exhausted", why, Trait.FULL, Trait.UNFIT) from None
    except Unavailable as fault:
        if fault.has(Trait.FULL):
            fault.mark(Trait.UNFIT)
        raise
    except _DEFECTS as defect:
        why = f"the engine {spec.engine.title} has a defect"
        log.error(why, exc_info=not is_concealing())
        raise Invalid("engine_broken", f"{why}: {type(defect).__name__}") from defect
