"""`--start-from`: earlier weights take the place of the app's own start weights."""

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import numpy as np

from compute.flower.array_files import ArrayFile, ArrayForm, ArrayWriter
from compute.studies.rounds.blocks import MAGNITUDE_MAX
from compute.studies.rounds.parcels import WEIGHTS_FILE
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted

PIECE_VALUES: Final = 1 << 20


@dataclass(frozen=True, slots=True)
class EarlierWeights:
    file: ArrayFile
    is_result: bool
    """A result has only the arrays that the app has returned. The others then begin anew."""


def open_earlier(place: Path) -> EarlierWeights:
    """place: a result's folder, or a safetensors file. Raises Invalid(`flower_start_unfit`)."""
    place = Path(os.path.expanduser(place))
    try:
        path = place / WEIGHTS_FILE if place.is_dir() else place
        if not path.is_file():
            raise _unfit(path, "there is no such file")
        file = ArrayFile(path)
    except OSError as fault:
        raise _unfit(place, fault.strerror or "it cannot be read") from None
    except ValueError as fault:
        raise _unfit(path, str(fault)) from None
    return EarlierWeights(file, (path.parent / "metrics.csv").is_file() and path != place)


def replace_start(path: Path, earlier: EarlierWeights) -> int:
    """Rewrite the app's array file, in its order. Returns how many arrays were replaced.

    Raises Invalid(`flower_start_unfit`), OSError.
    """
    own, given = ArrayFile(path), earlier.file
    _check_forms(own, earlier)
    sources = {name: given if name in given.forms else own for name in own.forms}
    forms = {name: _widen(form, sources[name].forms[name]) for name, form in own.forms.items()}
    with ArrayWriter(draft := path.with_suffix(".draft"), forms) as writer:
        for name, form in forms.items():
            for start in range(0, form.size, PIECE_VALUES):
                piece = name, start, min(PIECE_VALUES, form.size - start)
                is_finite = np.isfinite(values := sources[name].read(*piece))
                if not is_finite.all() and np.isfinite(own.read(*piece)[~is_finite]).any():
                    raise _unfit(given.path, f"{quoted(name)} has infinite or NaN values")
                writer.write(name, start, values)
    draft.replace(path)
    return len(given.forms)


def check_range(path: Path) -> None:
    """Refuse start weights that no site can average. Raises Invalid(`flower_start_unfit`)."""
    file = ArrayFile(path)
    for name, form in file.forms.items():
        for start in range(0, form.size if form.kind == "f8" else 0, PIECE_VALUES):
            sizes = np.abs(file.read(name, start, min(PIECE_VALUES, form.size - start)))
            if (np.isfinite(sizes) & (sizes >= MAGNITUDE_MAX)).any():
                why = f"the start weights {quoted(name)} have values beyond ±3.4e38"
                raise Invalid("flower_start_unfit", f"{why}, the most that a study can average")


def _check_forms(own: ArrayFile, earlier: EarlierWeights) -> None:
    given = earlier.file
    if unknown := [name for name in given.forms if name not in own.forms]:
        why = f"the app has no array {listed(unknown)}; it has {listed([*own.forms])}"
        raise _unfit(given.path, why)
    lacking = [name for name in own.forms if name not in given.forms]
    if lacking and not (earlier.is_result and given.forms):
        raise _unfit(given.path, f"it lacks the app's {listed(lacking)}")
    for name, form in given.forms.items():
        if form.shape != (shape := own.forms[name].shape):
            why = f"{quoted(name)} has the shape {form.shape}, and in the app {shape}"
            raise _unfit(given.path, why)


def _widen(own: ArrayForm, given: ArrayForm) -> ArrayForm:
    """Choose a type that holds both, as when a mean has turned integers into floats."""
    return ArrayForm(np.promote_types(own.kind, given.kind).str[1:], own.shape)


def _unfit(path: Path, why: str) -> Invalid:
    return Invalid("flower_start_unfit", f"a study cannot start from {path}: {why}")
