"""Looks for the named classes, and for stray spellings, in the user's own files."""

from compute.features.api import TableColumns
from compute.features.cells import class_key, read_texts
from compute.studies.own_tables import OwnStudy
from compute.studies.training.own_spellings import note_spellings
from compute.studies.training.settings import TrainSettings
from compute.studies.training.table import CLASSES_MAX
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted


def check(study: OwnStudy[TrainSettings]) -> None:
    """Raises Invalid(`wish_malformed`)."""
    settings = study.settings
    weighted = (wish.rpartition("=")[0] for wish in settings.class_weight)
    if named := [*filter(None, (settings.positive, *weighted))]:
        tables = (TableColumns(table.read()) for table in study.tables)
        labels = (read_texts(*table.require([settings.label])) for table in tables)
        found = {class_key(text) for label in labels for text in label.texts} - {""}
        wrong = [name for name in named if class_key(name) not in found]
        if wrong and len(found) <= CLASSES_MAX:
            why = f"{quoted(settings.label)} has no class {listed(wrong)}"
            raise Invalid("wish_malformed", f"{why}, only {listed(sorted(found))}")
    note_spellings(study, settings)
