"""The pretrained models that this process has opened, and finding the one that a task names."""

import os
import threading
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Final

from compute.pretrained.downloads import downloading_for_others, note_use
from compute.pretrained.files import open_pretrained
from compute.pretrained.gguf.names import TYPED_NAME, is_gguf_name
from compute.pretrained.model import CheckModel, Pretrained
from compute.pretrained.text import TextCoder
from p2p_aios.errors import Invalid
from p2p_aios.progress import OnStep as OnStep
from p2p_aios.progress import quietly as quietly
from p2p_aios.types.pretrained import BASES_MAX, AcceptedBases, AllowedBases, PretrainedBase

FOLDERS_VARIABLE: Final = "AIOS_BASES"
_BY_NAME: Final[dict[str, Pretrained]] = {}
_TURN: Final = threading.RLock()


def open_base(
    name: str,
    on_progress: OnStep = quietly,
    size_max: int | None = None,
    check: CheckModel | None = None,
) -> Pretrained:
    """As `open_pretrained`, but a name is opened only once."""
    key = _plain_name(name)
    with _TURN:
        if key not in _BY_NAME or _is_deleted(_BY_NAME[key]):
            _BY_NAME[key] = open_pretrained(
                key, on_progress=on_progress, parameters_max=size_max, check=check
            )
        elif check is not None:
            check(_BY_NAME[key])
        if not _BY_NAME[key].hub_name:
            _BY_NAME[key] = _BY_NAME.pop(key)  # See `_opened`.
        return _BY_NAME[key]


def is_local(name: str) -> bool:
    """Tell whether a name would open a file or folder of this machine, and not one of the hub."""
    return os.path.lexists(_plain_name(name))


def remote_name(name: str) -> str:
    """Pass on a stranger's name of a model, unless it is local. Raises Invalid(`base_missing`)."""
    if is_local(name):
        why = f"{name} is not fetched, because a local path has that name; work in another folder"
        raise Invalid("base_missing", why)
    return name


def accept_bases(allowed: AllowedBases, on_progress: OnStep = quietly) -> AcceptedBases:
    """Open the models that an operator names. Raises as `open_pretrained`."""
    opened = [open_base(name, on_progress) for name in allowed.models]
    ids = {one.base.id for one in opened}
    former = sorted({reading.base.id for one in opened for reading in one.readings} - ids)
    ids.update(former[: max(0, BASES_MAX - len(ids))])
    owners = allowed.owners
    return AcceptedBases(tuple(sorted(ids)), owners, allowed.parameters_max if owners else 0)


def named_bases(ids: Iterable[bytes]) -> tuple[PretrainedBase, ...]:
    """Those of these models that this process has opened by a name of Hugging Face."""
    # Without the lock, which a download may hold for minutes.
    bases = [reading.base for one in _BY_NAME.copy().values() for reading in one.readings]
    named: dict[bytes, PretrainedBase] = {base.id: base for base in bases if base.name}
    return tuple(named[id] for id in sorted(ids) if id in named)


def find_base(
    wanted: PretrainedBase, allowed: AllowedBases | None = None, on_progress: OnStep = quietly
) -> Pretrained:
    """allowed: None if the user has asked for this model. Then any may be downloaded.

    Raises Invalid: `base_not_allowed`, `base_missing`, `base_differs`, and as `open_pretrained`.
    """
    if allowed is not None and not _is_allowed(wanted, allowed):
        raise Invalid("base_not_allowed", f"nobody has allowed {wanted.title} on this machine")
    folders = os.environ.get(FOLDERS_VARIABLE, "").split(os.pathsep)
    pretrained = find_opened(wanted, folders if allowed is None else (), on_progress)
    if pretrained is None and allowed is None and wanted.name:
        pretrained = open_base(remote_name(wanted.name), on_progress, wanted.parameters)
    elif pretrained is None and allowed and _may_download(wanted, allowed):
        # Not the task's commit: anybody can add one to a repository, by a pull request.
        with downloading_for_others(wanted.title.partition(":")[0]):
            pretrained = open_base(remote_name(wanted.title), on_progress, wanted.parameters)
    if pretrained is None:
        raise Invalid(
            "base_missing",
            "this model needs the folder or GGUF file of the pretrained model whose id is "
            f"{wanted.id.hex()}; set {FOLDERS_VARIABLE} to it",
        )
    pretrained = pretrained.with_id(wanted.id) or pretrained
    if pretrained.hub_name:
        note_use(pretrained.hub_name)
    if allowed is not None and pretrained.needs_naming and not _is_named(wanted, allowed):
        raise Invalid(
            "base_not_allowed",
            f"the architecture of {wanted.title} has run only with random weights, so OWNER/* "
            "does not cover it; allow it by its own name",
        )
    if (pretrained.base.id, pretrained.base.parameters) != (wanted.id, wanted.parameters):
        raise Invalid("base_differs", f"{wanted.title} has other files than the task names")
    return pretrained


def find_copy(wanted: PretrainedBase, title: str, on_progress: OnStep = quietly) -> Pretrained:
    """Find the model for a check that also takes it as --model. Raises as `find_base`."""
    try:
        return find_base(wanted, None, on_progress)
    except Invalid as fault:
        if fault.code != "base_missing":
            raise
    raise Invalid(
        "base_missing",
        f"{title} is missing; name its folder or GGUF file with --model, or in "
        f"{FOLDERS_VARIABLE}; its id is {wanted.id.hex()}",
    )


def find_coder(wanted: PretrainedBase) -> TextCoder:
    """If the base is open, it touches no file: a sandbox cannot. Raises as `find_base`."""
    return (next(iter(_opened(wanted)), None) or find_base(wanted)).coder


def find_opened(
    wanted: PretrainedBase, folders: Iterable[str] = (), on_progress: OnStep = quietly
) -> Pretrained | None:
    """Among those that are open, and else in these folders or GGUF files.

    Raises as `open_pretrained`.
    """
    if present := [one for one in _opened(wanted) if one.path.exists()]:
        return present[0]
    named = (open_base(folder, on_progress) for folder in folders if _is_model(folder))
    return next((own for one in named if (own := one.with_id(wanted.id))), None)


def _is_allowed(wanted: PretrainedBase, allowed: AllowedBases) -> bool:
    return accept_bases(allowed).covers(wanted) or _is_named(wanted, allowed)


def _is_named(wanted: PretrainedBase, allowed: AllowedBases) -> bool:
    """Also by a former id for which the statement to the chain has no room."""
    return any(open_base(name).with_id(wanted.id) for name in allowed.models)


def _may_download(wanted: PretrainedBase, allowed: AllowedBases) -> bool:
    return replace(accept_bases(allowed), ids=()).covers(wanted)


def _opened(wanted: PretrainedBase) -> list[Pretrained]:
    """The copy that the user named last comes first, since a model folder notes its place."""
    with _TURN:
        return [own for one in reversed(_BY_NAME.values()) if (own := one.with_id(wanted.id))]


def _is_deleted(pretrained: Pretrained) -> bool:
    """Whether a download is gone from the cache, so that it must be fetched again."""
    return bool(pretrained.hub_name) and not pretrained.path.exists()


def _is_model(place: str) -> bool:
    if os.path.isfile(place):
        return is_gguf_name(place)
    return bool(place) and os.path.isfile(Path(place, "config.json"))


def _plain_name(name: str) -> str:
    if os.path.exists(name):
        return os.path.abspath(name)
    typed = TYPED_NAME.fullmatch(name)
    return f"{typed[1]}:{typed[2].upper()}{typed[3]}" if typed else name
