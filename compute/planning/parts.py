"""Makes the parts of a task one by one: its features, rows, base model and test shard.

Numpy and Arrow are imported where they are used, because `aios learn --help` loads this file.
"""

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from compute.planning import tables
from compute.planning.tables import OnWarning
from compute.planning.wishes import TaskWishes
from p2p_aios.system.files import open_result
from p2p_aios.tables.options import TableOptions
from p2p_aios.types.model import ModelSpec

if TYPE_CHECKING:
    from compute.features.api import FittedFeatures
    from compute.features.document import FeaturesDocument


def write_features(
    out: Path,
    sample: Path,
    label: str,
    wishes: TaskWishes,
    reading: TableOptions,
    may_replace: bool,
    warn: OnWarning,
) -> "FittedFeatures":
    """Choose features from a sample, and save them."""
    from compute.features.api import format_features
    from compute.planning.steps import fit_sample
    from p2p_aios.tables.reader import TablePurpose

    tables.refuse_overwriting(out, sample)
    loaded = tables.load_rows(sample, reading, purpose=TablePurpose(label=label))
    tables.warn_of_reading(loaded, warn)
    fitted = fit_sample(loaded, label, wishes)
    tables.warn_of_text(fitted.document, loaded, warn)
    for note in fitted.notes:
        warn(note)
    text = format_features(fitted.document)
    if not may_replace:
        tables.refuse_replacing(out, text)
    with open_result(out) as file:
        file.write(text)
    return fitted


def write_rows(
    out: Path, table: Path, chosen: "FeaturesDocument", reading: TableOptions, warn: OnWarning
) -> dict[str, int]:
    """Save the inputs and labels of a table as an .npz file. Returns their sizes."""
    from compute.features.api import check_types, inputs_of, transform_labelled
    from compute.models.local_data import LocalData, write_prepared
    from compute.planning.split import locating

    loaded = tables.read_noted(table, reading, warn, chosen)
    with locating(loaded) as cells:
        check_types(chosen, cells, with_label=True)
        data = transform_labelled(chosen, cells)
    tables.warn_of_unknown(chosen, loaded, warn)
    inputs = inputs_of(chosen)
    for note in inputs.describe_cut(data.x):
        warn(note)
    if data.unlabelled:
        what = f"rows without {chosen.label.name!r}" if inputs.is_by_row else inputs.unlabelled
        warn(f"{table}: {what} are left out: {data.unlabelled}")
    with open_result(out) as file:
        write_prepared(file, LocalData(data.x, data.y, data.groups), chosen.cid)
    return {"rows": len(data.y), "columns": data.x.shape[1]}


def encode_base(spec: ModelSpec, module: str, seed: str) -> tuple[bytes, int]:
    """Make a base model, and count its parameters. The code of `module` runs, if one is named."""
    from compute.exact.parameters import write_parameters
    from compute.models.initial import initial_parameters
    from compute.models.permission import allowing
    from compute.models.torch_module import count_module_parameters

    with allowing([module]):
        if module:
            spec = replace(spec, module=module, size=count_module_parameters(module))
        parameters = initial_parameters(spec, seed.encode())
    return write_parameters(parameters), len(parameters)


def encode_shard(data: Path) -> tuple[bytes, dict[str, int]]:
    """Make a test shard of an .npz file. Returns it with its sizes."""
    from compute.exact.shard import make_shard, write_shard
    from compute.models.local_data import load_local_data, read_prepared

    rows = load_local_data(data)
    blob = write_shard(make_shard(rows.x, rows.y, read_prepared(data)[0].groups))
    return blob, {"rows": len(rows.y), "columns": rows.x.shape[1], "classes": int(rows.y.max()) + 1}
