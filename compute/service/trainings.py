"""From a call with the task `train` to a training, and from its model to one file."""

import json
import re
import shutil
from dataclasses import fields
from pathlib import Path
from typing import Final

from compute.fitting.api import FitOptions
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.system.files import flush_path, sync_folder
from p2p_aios.tables.options import AS_TEXT_ADVICE
from p2p_aios.types.node_jobs import MODEL, MODEL_ARCHIVE, JsonValue

_PRICE_ADVICE: Final = re.compile(r"(; |, so )(?:(?!, so )[^;])*--price[^;]*")
_OPTIONS: Final = tuple(field.name for field in fields(FitOptions) if field.name != "reading")
_PARAMETERS: Final = {
    **{name: name for name in (*_OPTIONS, "max_cost", "confidential", "check", "twice")},
    "public": "confidential: false",
    "worker": "workers",
    "no_dispute": "dispute: false",
}


def read_options(text: JsonValue) -> FitOptions:
    """Read the `options` of a call. Raises Invalid(`params_invalid`)."""
    given = json.loads(text)
    if not isinstance(given, dict) or given.keys() - _OPTIONS:
        raise Invalid("params_invalid", f"options is an object with any of {', '.join(_OPTIONS)}")
    if isinstance(given.get("rate"), int | float):
        given["rate"] = repr(given["rate"])
    defaults = schema.to_json(FitOptions(label="required")) | {"label": None}
    try:
        return schema.from_json(FitOptions, defaults | given)
    except Invalid as fault:
        raise Invalid("params_invalid", f"options: {name_options(fault.message)}") from None


def name_options(sentence: str) -> str:
    """Replace the flags of the command by the names that they have in a call.

    A call has no price, so advice about that goes.
    """

    def rename(flag: re.Match[str]) -> str:
        name = flag[1].replace("-", "_")
        return f"`{_PARAMETERS[name]}`" if name in _PARAMETERS else flag[0]

    sentence = AS_TEXT_ADVICE.sub(r"\g<lead> the option `text` of `aios job run`", sentence)
    sentence = _PRICE_ADVICE.sub("; only `aios job run` can choose a price", sentence)
    sentence = sentence.replace("raise it to go on", "order a new job with a higher one")
    sentence = re.sub(r"(?:here )?(with|use) --local\b", r"\1 `aios job run --local`", sentence)
    return re.sub(r"--([a-z-]+)", rename, sentence)


def pack_model(folder: Path) -> None:
    """Write the model of a job as a zip archive, which appears whole."""
    draft = Path(shutil.make_archive(str(folder / "draft"), "zip", folder, MODEL))
    flush_path(draft)
    draft.replace(folder / MODEL_ARCHIVE)
    sync_folder(folder)
