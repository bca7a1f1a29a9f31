"""What `aios model show` and `fairness` print about the folder of a training, or an adapted one."""

from dataclasses import replace
from pathlib import Path
from typing import Final

from compute.export.api import ModelManifest
from compute.export.manifest import IMPORTANCES_PLOT
from compute.features.api import FeaturesDocument
from compute.studies.api import TextTable
from compute.studies.model_folder import present_folder
from p2p_aios.cli.shell.display import emit_fields, emit_json
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.study.printing import print_report
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import say, warn

_STATED: Final = "The sites state these figures, from their held-back rows."
_WRONG_CARD: Final = (
    "The importances in this folder's card and report are wrong, as for all linear models of "
    "AIOS 0.13.0. Its predictions and scores are not affected."
)


def tell_studied(
    folder: str, manifest: ModelManifest, features: FeaturesDocument, title: str
) -> None:
    shown = present_folder(Path(folder))
    result = shown.result
    if IMPORTANCES_PLOT not in shown.files and Path(folder, IMPORTANCES_PLOT).exists():
        warn(f"warning: {_WRONG_CARD}")
    if current().is_json:
        tables = {name: table.records() for name, table in result.tables.items()}
        stated = {"facts": result.facts, "tables": tables, "warnings": result.warnings}
        columns = schema.to_json(features)
        emit_json({"folder": folder, **schema.to_json(manifest), "columns": columns, **stated})
        return
    fields = {
        "folder": folder,
        "model": title,
        "predicts": features.label.name,
        "study": manifest.study and manifest.study.hex(),
        "weights": format_cid(manifest.best.cid),
        "adapted_from": manifest.adapted_from and format_cid(manifest.adapted_from),
    }
    emit_fields({name: text for name, text in fields.items() if text})
    say()
    print_report(shown)


def tell_stated_fairness(folder: Path) -> None:
    """Raises Invalid(`unknown_report`), and as `present_folder`."""
    shown = present_folder(folder)
    tables = shown.result.tables
    if not tables.keys() >= {"groups", "gaps"}:
        raise Invalid("unknown_report", "no groups were compared for it; give a table and --group")
    if current().is_json:
        emit_json({name: tables[name].records() for name in ("groups", "gaps")})
    else:
        blocks = [
            replace(block, is_printed=block.title in ("Groups", "Fairness"))
            for block in shown.report.blocks
            if isinstance(block, TextTable)
        ]
        print_report(replace(shown, report=replace(shown.report, blocks=blocks), summary=_STATED))
